"""Rulings, and the one function that turns them into a verdict.

A rule looks at a run and returns findings, doubts and waivers. It never sees what another rule has returned, and `decide` does not depend
on the order, so one ruling cannot hide another. The classes' docstrings are part of the JSON Schema of results.json.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from splitbrain.harness.core.verdicts.verdict import Reason, Valid


class Scope(msgspec.Struct, frozen=True, omit_defaults=True):
    """Which rulings of the same part a doubt or a waiver is about. A field that is null matches any value.

    rule  the rule or checker that made them
    code  the type of a finding, or the code of a doubt's reason
    kind  the kind of a finding
    """

    rule: str | None = None
    code: str | None = None
    kind: str | None = None

    def includes(self, ruling: Finding | Doubt) -> bool:
        """Return whether the ruling matches every field."""
        kind = ruling.kind if isinstance(ruling, Finding) else ""
        return self.rule in (None, ruling.rule) and self.code in (None, ruling.reason.code) and self.kind in (None, kind)


ALL = Scope()


class Finding(msgspec.Struct, frozen=True, omit_defaults=True, tag_field="ruling", tag="finding"):
    """A lost acknowledged write or a broken promise. It makes the verdict invalid, unless it is voided or waived.

    rule    the rule or checker that found it
    reason  what was found; its code is the anomaly's type
    kind    which one of that type, if they are accepted separately, as crashes are
    part    in an assessment or a sweep: the folder of its run
    """

    rule: str
    reason: Reason
    count: int = 1
    kind: str = ""
    part: str = ""


class Doubt(msgspec.Struct, frozen=True, omit_defaults=True, tag_field="ruling", tag="doubt"):
    """Why the run might have missed a violation. It makes the verdict unknown, unless it is waived or a finding stands.

    voids  the findings that prove nothing because of it
    """

    rule: str
    reason: Reason
    voids: tuple[Scope, ...] = ()
    part: str = ""


class Waiver(msgspec.Struct, frozen=True, omit_defaults=True, tag_field="ruling", tag="waiver"):
    """What the user has allowed or left out.

    allows   the findings that fail nothing
    settles  the doubts that no longer count
    """

    rule: str
    reason: Reason
    allows: tuple[Scope, ...] = ()
    settles: tuple[Scope, ...] = ()
    part: str = ""


Ruling = Finding | Doubt | Waiver


class Decision(msgspec.Struct, frozen=True):
    """The verdict, and what became of each finding and doubt. The rulings keep the order in which they were given.

    findings  those that stand
    doubts    those that stand, also if the verdict is invalid
    """

    valid: Valid
    findings: tuple[Finding, ...]
    doubts: tuple[Doubt, ...]
    voided: tuple[Finding, ...]
    waived: tuple[Finding | Doubt, ...]


def decide(rulings: Iterable[Ruling]) -> Decision:
    """Return invalid if a finding is neither waived nor voided; otherwise unknown if a doubt is not waived; otherwise valid.

    Only a doubt that stands voids a finding. So a finding can lead to a valid verdict only through a waiver that allows it.
    """
    distinct = list(dict.fromkeys(rulings))
    waivers = [ruling for ruling in distinct if isinstance(ruling, Waiver)]
    waived = [ruling for ruling in distinct if not isinstance(ruling, Waiver) and any(is_waived_by(ruling, each) for each in waivers)]
    doubts = [ruling for ruling in distinct if isinstance(ruling, Doubt) and ruling not in waived]
    unwaived = [ruling for ruling in distinct if isinstance(ruling, Finding) and ruling not in waived]
    voided = [finding for finding in unwaived if any(is_voided_by(finding, doubt) for doubt in doubts)]
    findings = [finding for finding in unwaived if finding not in voided]
    valid: Valid = False if findings else "unknown" if doubts else True
    return Decision(valid, tuple(findings), tuple(doubts), tuple(voided), tuple(waived))


def is_waived_by(ruling: Finding | Doubt, waiver: Waiver) -> bool:
    """Return whether the waiver allows this finding, or settles this doubt."""
    scopes = waiver.allows if isinstance(ruling, Finding) else waiver.settles
    return ruling.part == waiver.part and any(scope.includes(ruling) for scope in scopes)


def is_voided_by(finding: Finding, doubt: Doubt) -> bool:
    """Return whether the doubt says that this finding proves nothing."""
    return finding.part == doubt.part and any(scope.includes(finding) for scope in doubt.voids)


def assign_part(rulings: Iterable[Ruling], part: str) -> list[Ruling]:
    """Return the rulings of one run as those of a part, so that they cover nothing in the other parts."""
    return [msgspec.structs.replace(ruling, part=part) for ruling in rulings]
