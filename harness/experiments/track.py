"""The track record: known findings about real systems, each with a control run that must be valid.

A testing tool earns trust by finding the bugs that exist and none that do not. Findings are data (targets/track/SYSTEM.toml). Each has two
*sides*, command lines that a user can copy: `risky` must show the anomaly, and `safe`, the control, must not. A finding's *key facts*
(`key_facts.py`) also say how much must be lost, and where.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

import msgspec

from splitbrain.harness.check.known.findings import RISKY, SIDES, Finding
from splitbrain.harness.check.known.key_facts import locate_anomaly
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.experiments.batch import ChildResult, find_first_violation_s, run_arguments
from splitbrain.harness.experiments.result_rows import read_rows
from splitbrain.harness.store.results import Results

RUN_TIMEOUT_S = 900.0


class TrackResult(msgspec.Struct):
    """The result of one run of one side.

    right     the result is what this side expects
    first_s   seconds from the start of the load to the first violation
    lost, of  acknowledged items that were on no node at the end, and all acknowledged items
    node      the node where the anomaly appeared
    where     the locations that apply (see `key_facts.py`); None if not recorded
    covered   coverage passed, and each requested kind of fault was verified and exercised; None if not recorded
    mark      the finding's fingerprint when this ran
    schedule  the schedule's fingerprint; "" if not recorded
    """

    finding: str
    side: str
    seed: int
    cluster: str
    exit_code: int
    right: bool = False
    valid: bool | str | None = None
    counts: dict[str, int] = {}
    lost: int = 0
    of: int = 0
    first_s: float | None = None
    seconds: float = 0.0
    versions: list[str] = []
    says: str = ""
    run: str = ""
    mark: str = ""
    schedule: str = ""
    node: str = ""
    where: list[str] | None = None
    covered: bool | None = None

    @property
    def is_covered(self) -> bool:
        """Whether the run tested what it should. If `covered` was not recorded, a valid verdict that names no untested fault counts."""
        return self.valid is True and "was not tested" not in self.says if self.covered is None else self.covered


def run_side(finding: Finding, side: str, seed: int, cluster: str, store: str) -> TrackResult:
    """Run one side. If the run has no verdict, `valid` is None and `says` holds the reason."""
    arguments = [*finding.words(side), "--seed", str(seed), "--store", store, *(["--cluster", cluster] if cluster else [])]
    start = time.monotonic()
    result = run_arguments(arguments, RUN_TIMEOUT_S)
    return build_track_result(finding, side, seed, find_cluster_option(arguments), result, time.monotonic() - start)


def find_cluster_option(arguments: Sequence[str]) -> str:
    """Return the last --cluster in a command line, or the default."""
    clusters = [value for option, value in pairwise(arguments) if option == "--cluster"]
    return clusters[-1] if clusters else defaults.CLUSTER


def build_track_result(finding: Finding, side: str, seed: int, cluster: str, result: ChildResult, seconds: float) -> TrackResult:
    """Build the result row of a finished run."""
    row = TrackResult(
        finding.name, side, seed, cluster, result.exit_code, says=result.says, seconds=round(seconds, 1), mark=finding.mark(side)
    )
    if result.folder is None:
        return row
    results = msgspec.convert(result.results, Results)
    row.valid, row.counts, row.run, row.says = results.valid, results.counts, result.folder.name, results.reason
    row.lost, row.of = sum(counts.on_no_node for counts in results.at_end), sum(counts.acknowledged for counts in results.at_end)
    row.versions = sorted(set(results.versions.values()))
    row.first_s, row.schedule, row.covered = find_first_violation_s(result), finding.schedule_mark(side), _is_covered(results)
    row.node, row.where = locate_anomaly(result.folder, results, finding.finds)
    row.right = is_expected_result(finding, side, results) and not describe_missed_fact(finding, row)
    return row


def _is_covered(results: Results) -> bool:
    kinds = (results.coverage.get("faults") or {}).values()  # a kind that is `drawn` was only part of a random mix
    return results.checkers.get("coverage", {}).get("valid") is True and all(kind["exercised"] or kind["drawn"] for kind in kinds)


def describe_missed_fact(finding: Finding, row: TrackResult) -> str:
    """Describe the key fact that a run with the finding's anomalies fails to match, or return ""."""
    return finding.facts.describe_mismatch(row.lost, row.of, row.where or []) if row.side == RISKY and _has_anomalies(finding, row) else ""


def _has_anomalies(finding: Finding, row: TrackResult) -> bool:
    return row.valid is False and set(finding.finds) <= set(row.counts)


def is_expected_result(finding: Finding, side: str, results: Results) -> bool:
    """Return whether the results are what this side expects."""
    found_types = set(finding.finds) & set(results.counts)
    return results.valid is False and found_types == set(finding.finds) if side == RISKY else results.valid is True and not found_types


def read_track_results(path: Path, findings: Sequence[Finding]) -> list[TrackResult]:
    """Read the stored runs of these findings, skipping those whose finding or schedule has changed. Apply the current key facts."""
    sides = {
        (known_finding.name, side): (known_finding, known_finding.mark(side), known_finding.schedule_mark(side))
        for known_finding in findings
        for side in SIDES
    }
    rows = []
    for row in read_rows(path, TrackResult):
        if row.valid is None or (row.finding, row.side) not in sides:
            continue
        finding, mark, schedule = sides[row.finding, row.side]
        lacks_location = row.side == RISKY and finding.facts.node and row.where is None
        if row.mark in (mark, finding.same_runs.get(mark)) and row.schedule in ("", schedule) and not lacks_location:
            row.right = _has_anomalies(finding, row) and not describe_missed_fact(finding, row) if row.side == RISKY else row.right
            rows.append(row)
    return rows
