"""Tells a finding or a warning on the screen, in as much depth as there is room for."""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import IntEnum

from splitbrain.harness.core.util.node_labels import LOGGED_MARKER, label_nodes, split_quoted_output
from splitbrain.harness.core.verdicts.fixes import Fix, Override
from splitbrain.harness.report.assessment.findings import (
    CLIENT_FIX_LABEL,
    COST_LABEL,
    NEW_LINES_LABEL,
    NO_FIX_LABEL,
    NOT_PROVOKED,
    PROJECT_FIX_LABEL,
    WHAT_LABEL,
    WHY_LABEL,
    ToldFinding,
)
from splitbrain.harness.report.assessment.fitting import Screen, Text
from splitbrain.harness.report.assessment.rehearsal import list_withdrawn

MAX_FIXES, MAX_QUOTES = 3, 2
MAX_FIX_LINES = 6  # no built-in fix is longer, and half of one could do harm
MAX_RISK_LINES = 4
NO_CAUSE = "not known"
CONSEQUENCE = re.compile(r", so |; |\. (?=[A-Z])")  # what follows a cause in its sentence


class Depth(IntEnum):
    """How much is told. Each adds to the one before."""

    CAUSE = 0
    FIX = 1
    COST = 2
    EVIDENCE = 3


def tell_briefly(finding: ToldFinding, depth: Depth, override: Override | None, screen: Screen) -> Text:
    """Return the finding's text for its slot."""
    if depth is Depth.CAUSE and dict(finding.parts)[WHAT_LABEL][0] == NOT_PROVOKED:  # its title names no harm, so its cause must
        return [(finding.label, screen.shorten(f"{finding.title}: {finding.fixes[0].says}", MAX_RISK_LINES))]
    if depth is Depth.CAUSE:
        return [(finding.label, screen.shorten(f"{finding.title}: {_name_cause(finding)}", 3 if finding.fails else 2))]
    parts = [(finding.label, finding.title, 2)]
    if depth is Depth.EVIDENCE or not finding.fixes:  # without a cause, that is all that the reader has
        parts += _tell_evidence(finding, depth)
    parts += _tell_fixes(finding, depth, override) if finding.fixes else _tell_leads(finding, depth)
    return [(label, screen.shorten(text, lines)) for label, text, lines in dict.fromkeys(parts)]


def _name_cause(finding: ToldFinding) -> str:
    if not finding.fixes:
        happened = dict(finding.parts)[WHAT_LABEL]
        return f"the cause is {NO_CAUSE}; {next((line for line in happened if LOGGED_MARKER in line), happened[0])}"
    causes = (fix.says if LOGGED_MARKER in fix.says else CONSEQUENCE.split(fix.says)[0] for fix in finding.fixes)
    return "; ".join(dict.fromkeys(causes))


def _tell_evidence(finding: ToldFinding, depth: Depth) -> Iterator[tuple[str, str, int]]:
    """Yield what happened in the worst failure, and what the nodes logged."""
    worst, *others = dict(finding.parts)[WHAT_LABEL]
    if worst != NOT_PROVOKED:
        yield WHAT_LABEL, worst, 4 if depth is Depth.EVIDENCE else 2
    yield from [(WHAT_LABEL, line, 3) for line in others if LOGGED_MARKER in line][:MAX_QUOTES]


def _tell_fixes(finding: ToldFinding, depth: Depth, override: Override | None) -> Iterator[tuple[str, str, int]]:
    withdrawn = list_withdrawn(override)
    fixes = sorted(finding.fixes, key=lambda fix: fix.action in withdrawn)[:MAX_FIXES]
    yield from ((WHY_LABEL, says, 4) for says in {split_quoted_output(fix.says)[0]: fix.says for fix in fixes}.values())
    for fix in fixes:
        action = label_nodes(fix.action, finding.names)
        text = f"withdrawn after its rehearsal: {action}" if fix.action in withdrawn else action + _locate(fix, override)
        yield CLIENT_FIX_LABEL if fix.client else PROJECT_FIX_LABEL, text, MAX_FIX_LINES
        if depth >= Depth.COST and fix.cost and fix.action not in withdrawn:
            yield COST_LABEL, fix.cost, 3
    if more := len(finding.fixes) - len(fixes):
        yield NO_FIX_LABEL, f"and {more} more in --details", 1


def _locate(fix: Fix, override: Override | None) -> str:
    """Return a suffix that says whether the override has a fix, and what its rehearsal has shown."""
    if override is None:
        return ""
    facts = []
    if override.file and not fix.client:
        facts.append(f"in {override.file}" if fix.action in override.applied else f"not in {override.file}")
    proofs = override.rehearsal.proofs if override.rehearsal is not None else []
    for proof in proofs:
        if proof.action == fix.action and proof.outcome != "not tried":
            facts.append(f"rehearsal: {proof.outcome}{', but passed rows not tried' if proof.not_replayed else ''}")
    return f" ({'; '.join(facts)})" if facts else ""


def _tell_leads(finding: ToldFinding, depth: Depth) -> Iterator[tuple[str, str, int]]:
    parts = dict(finding.parts)
    yield WHY_LABEL, NO_CAUSE, 1
    yield from ((NEW_LINES_LABEL, line, 2) for line in parts.get(NEW_LINES_LABEL, [])[: None if depth is Depth.EVIDENCE else 1])
    yield NO_FIX_LABEL, parts[NO_FIX_LABEL][0], MAX_FIX_LINES
