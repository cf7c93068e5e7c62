"""Turns the stored result of a crash sweep into `Results`, as every other run has.

A sweep deletes the histories that passed, so only its findings can be checked again: each has a run of its own.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import msgspec

from splitbrain.harness.check.known.known_findings import summarize_settings
from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.secrets.masking import mask_urls
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, SCHEMA_VERSION, Anomaly, Reason, join_reasons
from splitbrain.harness.store.crashes import SweepResult
from splitbrain.harness.store.files import is_regular_file, read_regular_file
from splitbrain.harness.store.kinds import CRASH_SWEEP, HISTORY_RUN, SWEEP_FILE, find_plan, identify_run
from splitbrain.harness.store.plan import read_plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.sweeps.rules import CRASHES, decide_sweep, rule_on_findings


def check_sweep(folder: Path, check: Callable[[Path], Results] | None = None) -> Results:
    """Return the results of the sweep in a folder. `check`, if given, checks its findings' runs. Raise UsageError for a damaged file."""
    path = folder / SWEEP_FILE
    unfinished = Reason(CUT_SHORT, "the sweep was killed, or is still going on")
    sweep = SweepResult(str(folder), "unknown", unfinished.text(), 0.0, Coverage(), [], {}, [], reasons=[unfinished])
    try:
        sweep = msgspec.json.decode(mask_urls(read_regular_file(path).decode()), type=SweepResult) if path.exists() else sweep
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="give the folder of a complete sweep") from error
    if check is not None:
        _check_findings(sweep, folder, check)
    return convert_sweep(sweep, folder)


def _check_findings(sweep: SweepResult, folder: Path, check: Callable[[Path], Results]) -> None:
    """Withdraw the confirmation of each bug whose run is valid now. One whose run cannot be checked stands, with a note."""
    bugs = [finding for finding in sweep.findings if finding.is_bug]
    for finding in bugs:
        run = folder / Path(finding.run).name  # the sweep may have been moved since
        if run.is_symlink() or identify_run(run) is not HISTORY_RUN or not is_regular_file(run / "history.jsonl"):
            sweep.notes.append(f"{finding.anomaly} was not checked again, because its run {run.name} is gone")
        elif (results := check(run)).valid is True:
            finding.confirmed = False
            sweep.notes.append(f"{run.name} had confirmed {finding.anomaly}, but is valid when checked again")
        elif results.valid is not False:
            reason = (results.error or results.reason).partition("\n")[0]
            sweep.notes.append(f"{finding.anomaly} was not checked again: {reason}")
    if not all(finding.is_bug for finding in bugs):
        sweep.rulings = [*rule_on_findings(sweep.findings), *(ruling for ruling in sweep.rulings if ruling.rule != CRASHES)]
        sweep.valid, sweep.reasons = decide_sweep(sweep.rulings)
        sweep.reason = join_reasons(sweep.reasons)


def convert_sweep(sweep: SweepResult, folder: Path) -> Results:
    """Return a sweep's results. Its bugs are the anomalies, and the whole of sweep.json is the facts of its checker."""
    results = Results(
        SCHEMA_VERSION, str(folder), sweep.valid, sweep.reason, notes=sweep.notes, reasons=sweep.reasons, rulings=sweep.rulings
    )
    bugs = [finding for finding in sweep.findings if finding.is_bug]
    results.anomalies = [Anomaly(bug.anomaly, bug.summary, witness={"run": Path(bug.run).name}) for bug in bugs]
    results.counts = dict(Counter(bug.anomaly for bug in bugs))
    results.broken = list(results.counts)
    results.checkers = {CRASH_SWEEP.checker: {"valid": sweep.valid, "counts": results.counts, "facts": msgspec.to_builtins(sweep)}}
    with contextlib.suppress(SplitbrainError):  # the verdict needs no plan
        plan = read_plan(find_plan(folder), of_run=True)
        results.tested, results.seed = summarize_settings(plan) | {"seconds": sweep.seconds}, plan.seed
    return results
