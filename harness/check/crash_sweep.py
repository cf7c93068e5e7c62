"""Turns the stored result of a crash sweep into `Results`, as every other run has.

A sweep deletes the histories that passed, so its verdict cannot be computed again. Each finding has a run of its own that can be.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from pathlib import Path

import msgspec

from splitbrain.harness.check.known_findings import summarize_settings
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.masking import mask_urls
from splitbrain.harness.core.sweep import Coverage
from splitbrain.harness.core.verdict import SCHEMA_VERSION, Anomaly
from splitbrain.harness.store.crashes import SweepResult
from splitbrain.harness.store.files import read_regular_file
from splitbrain.harness.store.kinds import CRASH_SWEEP, SWEEP_FILE, find_plan
from splitbrain.harness.store.plan import read_plan
from splitbrain.harness.store.results import Results


def check_sweep(folder: Path) -> Results:
    """Return the results of the sweep in a folder. Raise UsageError if its file is damaged."""
    path = folder / SWEEP_FILE
    sweep = SweepResult(str(folder), "unknown", "the sweep was killed, or is still going on", 0.0, Coverage(), [], {}, [])
    try:
        sweep = msgspec.json.decode(mask_urls(read_regular_file(path).decode()), type=SweepResult) if path.exists() else sweep
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{path} cannot be read: {error}", way_out="give the folder of a complete sweep") from error
    return convert_sweep(sweep, folder)


def convert_sweep(sweep: SweepResult, folder: Path) -> Results:
    """Return a sweep's results. Its bugs are the anomalies, and the whole of sweep.json is the facts of its checker."""
    results = Results(SCHEMA_VERSION, str(folder), sweep.valid, sweep.reason, notes=sweep.notes)
    bugs = [finding for finding in sweep.findings if finding.is_bug]
    results.anomalies = [Anomaly(bug.anomaly, bug.summary, witness={"run": Path(bug.run).name}) for bug in bugs]
    results.counts = dict(Counter(bug.anomaly for bug in bugs))
    results.broken = list(results.counts)
    results.checkers = {CRASH_SWEEP.checker: {"valid": sweep.valid, "counts": results.counts, "facts": msgspec.to_builtins(sweep)}}
    with contextlib.suppress(SplitbrainError):  # the verdict needs no plan
        plan = read_plan(find_plan(folder), of_run=True)
        results.tested, results.seed = summarize_settings(plan) | {"seconds": sweep.seconds}, plan.seed
    return results
