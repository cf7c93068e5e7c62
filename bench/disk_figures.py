"""Measures every disk fault on each cluster from outside: records acknowledged and kept, errors, and speed.

    ./dev bench disk_figures [local|docker|ssh]

Three nodes append numbered records to two files, one synced after each record and one never synced. The faults are injected one at a time
(testkit/nemeses/disk_clusters.py). The rows go to bench/figures/faults.jsonl, for the table of faults.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from typing import Any

from fault_table import add_fault_row
from validation import TOP

CLUSTERS = ("local", "docker", "ssh")


def describe_effect(fault: str, measured: dict[str, Any]) -> str:
    """Return a sentence that describes the measured effect of a fault."""
    if fault == "power":
        return (
            f"of {measured['acknowledged']} acknowledged records {measured['synced_kept']} synced ones were kept, "
            f"{measured['unsynced_kept']} unsynced ones; two nodes' disks were shut down {measured['apart_ms']:g} ms apart"
        )
    if fault == "disk_slow":
        return f"a synced record takes {measured['sync_ms']:g} ms instead of {measured['sync_ms_before']:g} ms (8 operations a second)"
    if "errors" in measured:
        return f"writes fail: {', '.join(measured['errors'])}"
    return f"{measured['bits_differ']} bits differ, {measured['bytes_missing']} bytes are missing"


def describe_recovery(after: dict[str, Any]) -> str:
    """Return a sentence that describes the state after the fault is healed."""
    if "damage_stays" in after:
        return "the damage stays, the node runs" if after["damage_stays"] else "the damage is gone"
    return f"{', '.join(after['errors']) or 'no error'}; a synced record takes {after['sync_ms']:g} ms"


def run_tour(tour: str, cluster: str) -> tuple[list[dict[str, Any]], int]:
    """Run the module testkit/nemeses/`tour` on a cluster. Return the rows it printed and its exit code."""
    with tempfile.TemporaryDirectory() as folder:
        argv = [sys.executable, "-P", "-m", f"testkit.nemeses.{tour}", cluster, folder]
        done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, stdout=subprocess.PIPE, text=True)
    return [json.loads(line) for line in done.stdout.splitlines()], done.returncode


def main() -> int:
    """Measure on the requested clusters. Return 1 if a measurement did not finish."""
    failed = 0
    for cluster in sys.argv[1:] or CLUSTERS:
        found, code = run_tour("disk_clusters", cluster)
        for row in found:
            add_fault_row(
                row["fault"],
                row["cluster"],
                row["mechanism"],
                describe_effect(row["fault"], row["measured"]),
                describe_recovery(row["after_heal"]),
            )
        failed += code != 0
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
