"""Tells how the fixes did in their rehearsal, as labelled and unescaped lines."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator

from msgspec.structs import replace

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.fixes import Fix, Override, Rehearsal
from splitbrain.harness.report.assessment.rows import get_assessed
from splitbrain.harness.report.outline import Part
from splitbrain.harness.store.results import Results

WITHDRAWN = ". This was withdrawn after its rehearsal"


def describe_rehearsal(results: Results) -> Iterator[Part]:
    """Yield what was done, and then each fix under its outcome. Yield nothing if there was no rehearsal."""
    override = get_assessed(results).override
    if override is None or (rehearsal := override.rehearsal) is None:
        return
    yield "rehearsal", [_summarize(rehearsal, override), rehearsal.applying]
    for proof in rehearsal.proofs:
        untried = f"these rows had passed, and were not tried with it: {', '.join(proof.not_replayed)}" if proof.not_replayed else ""
        yield proof.outcome, [proof.action, *proof.says, untried, "so it is withdrawn" if proof.is_withdrawn else ""]
    yield "full evidence", [shlex.join(["splitbrain", "show", os.path.join(results.path, run)]) for run in rehearsal.runs]


def list_withdrawn(override: Override | None) -> list[str]:
    """Return the actions of the fixes that a rehearsal, if there was one, has withdrawn."""
    return override.rehearsal.list_withdrawn() if override is not None and override.rehearsal is not None else []


def mark_withdrawn(own: Results, override: Override | None) -> Results:
    """Return a part's results for display. Its run ended before the rehearsal, so by itself it still advises all its fixes."""
    withdrawn = list_withdrawn(override)

    def mark(fixes: list[Fix]) -> list[Fix]:
        return [replace(fix, action=fix.action + WITHDRAWN) if fix.action in withdrawn else fix for fix in fixes]

    return replace(own, fixes=mark(own.fixes), cures=mark(own.cures))


def _summarize(rehearsal: Rehearsal, override: Override) -> str:
    if not rehearsal.runs:
        return "no fix was tried"
    summary = "the fixes were tried together on fresh copies, in the failures that they are for; the verdict stays as it is"
    if not (withdrawn := rehearsal.list_withdrawn()):
        return summary
    rest = f"{override.file} has the rest" if override.file else "no override is left"
    return f"{summary}. {format_count(len(withdrawn), 'fix was', 'fixes were')} withdrawn, and {rest}"
