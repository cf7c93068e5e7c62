"""Translates between a checker's own verdict and rulings: what it contributes to the decision, and what is left of it afterwards."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from splitbrain.harness.core.verdicts.rulings import ALL, Decision, Doubt, Finding, Scope, Waiver, is_voided_by, is_waived_by
from splitbrain.harness.core.verdicts.verdict import OTHER_REASON, Anomaly, Reason, Verdict

CRASH = "unexpected-exit"
OCCURRENCES = "occurrences"  # in the witness of the first crash of a kind, since not all repeats are reported


def list_violations(verdict: Verdict) -> list[Anomaly]:
    """Return the reported anomalies that make a checker's verdict invalid."""
    if verdict.valid is not False:
        return []
    return [each for each in verdict.anomalies if not each.allowed and each.type in (verdict.broken or [each.type])]


def list_rulings(name: str, verdict: Verdict) -> list[Finding | Doubt]:
    """Return the findings and doubts of a checker. An invalid one has doubts too if it may have missed a further loss."""
    if verdict.valid is True:
        return []
    if verdict.valid is False:
        doubts = [Doubt(name, reason) for counts in verdict.at_end if counts.may_hide_loss for reason in counts.doubts]
        return [*list_findings(name, verdict), *doubts]
    reasons = verdict.list_reasons() or [Reason(OTHER_REASON, f"the checker {name} reached no verdict")]
    return [Doubt(name, reason) for reason in reasons]


def list_findings(name: str, verdict: Verdict) -> Iterator[Finding]:
    """Yield a finding for each type that the checker's model forbids, and for each kind of crash."""
    if verdict.valid is not False:
        return
    types = verdict.broken or list(verdict.counts)
    violations = list_violations(verdict)
    if not types:  # a user's checker need not name one
        yield Finding(name, Reason(name, verdict.reason or f"the checker {name} found a violation"))
    for type_ in types:
        examples = [anomaly for anomaly in violations if anomaly.type == type_]
        count = verdict.counts.get(type_, 1)
        if type_ == CRASH:  # who accepts one crash must still hear of another
            kinds = Counter(anomaly.kind for anomaly in examples if anomaly.kind)
            for kind, reported in kinds.items():
                first = next(anomaly for anomaly in examples if anomaly.kind == kind)
                own_count = first.witness.get(OCCURRENCES, reported)
                count -= own_count
                yield Finding(name, Reason(type_, first.message), own_count, kind)
            examples = [anomaly for anomaly in examples if not anomaly.kind]
            if kinds and count <= 0:
                continue
        yield Finding(name, Reason(type_, examples[0].message if examples else f"the checker {name} found {type_}"), count)


def apply_decision(name: str, verdict: Verdict, decision: Decision, waivers: Sequence[Waiver]) -> Verdict:
    """Return a checker's verdict as the results show it: without what is voided, and with what is waived marked as allowed."""
    own_doubts = [doubt.reason for doubt in decision.doubts if doubt.rule == name]
    if discarding := [doubt.reason for doubt in decision.doubts if ALL in doubt.voids or Scope(name) in doubt.voids]:
        return Verdict("unknown", reasons=list(dict.fromkeys([*discarding, *own_doubts])))  # its figures prove nothing either
    standing = [finding for finding in decision.findings if finding.rule == name]
    voided = [finding for finding in decision.voided if finding.rule == name]
    waived = [ruling for ruling in decision.waived if ruling.rule == name]
    if not voided and not waived and (standing or own_doubts == verdict.list_reasons() or (verdict.valid is True and not own_doubts)):
        return verdict

    voiding = [doubt.reason for doubt in decision.doubts if any(is_voided_by(finding, doubt) for finding in voided)]
    waiving = [waiver.reason for waiver in waivers if any(is_waived_by(ruling, waiver) for ruling in waived)]
    left = _drop_voided(verdict, voided, standing)
    left.anomalies = [replace(each, allowed=True) if _is_among(each, waived) else each for each in left.anomalies]
    left.facts = verdict.facts | {reason.code: reason.headline for reason in waiving}
    left.broken = list(dict.fromkeys(finding.reason.code for finding in standing))
    if standing:
        gone = {ruling.reason.code for ruling in (*voided, *waived)} - set(left.broken)
        left.set_reasons(*(reason for reason in verdict.list_reasons() if reason.code not in gone), *waiving)
    elif voiding or own_doubts:
        left = replace(left, valid="unknown", holds=[])
        left.set_reasons(*dict.fromkeys([*voiding, *own_doubts, *waiving]))
    else:
        left = replace(left, valid=True)
        left.set_reasons(*waiving)
    return left


def _drop_voided(verdict: Verdict, voided: Sequence[Finding], standing: Sequence[Finding]) -> Verdict:
    if voided and not standing:
        return replace(verdict, anomalies=[], counts={}, not_models=[])
    counts = Counter(verdict.counts)
    for finding in voided:
        counts[finding.reason.code] -= finding.count
    anomalies = [anomaly for anomaly in verdict.anomalies if not _is_among(anomaly, voided)]
    return replace(verdict, anomalies=anomalies, counts=dict(+counts))


def _is_among(anomaly: Anomaly, rulings: Sequence[Finding | Doubt]) -> bool:
    """Return whether the anomaly is an example of one of these findings."""
    kind = (anomaly.kind or "") if anomaly.type == CRASH else ""
    return any(isinstance(each, Finding) and (each.reason.code, each.kind) == (anomaly.type, kind) for each in rulings)
