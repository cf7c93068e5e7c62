"""Tests etcd on both clusters: stale serializable reads are found and explained, and linearizable reads are valid under four faults.

    ./dev prove etcd [docker|local] [--again]

It runs the README's commands, the valid one five times, and list-append over transactions.
"""

from __future__ import annotations

import sys

from validation import Validation


def expect_stale_read(code: int, output: str) -> dict[str, object]:
    """Pass if the run is invalid and its output names the stale read."""
    return {"passed": code == 1 and "nonlinearizable (stale-read)" in output}


def expect_all_faults(code: int, output: str) -> dict[str, object]:
    """Pass if the run is valid and exercised every kind of fault."""
    lines = {line.split()[0].rstrip(":"): line for line in output.splitlines() if " exercised" in line}
    kinds = {kind: kind in lines and ", 0 exercised" not in lines[kind] for kind in ("partition", "kill", "pause", "clock")}
    return {"passed": code == 0 and all(kinds.values()), **{k: v for k, v in kinds.items() if not v}}


def main() -> int:
    """Run the cases on the named cluster, or on both."""
    clusters = [name for name in ("docker", "local") if name in sys.argv[1:]] or ["docker", "local"]
    validation = Validation("etcd")
    for cluster in clusters:
        base = f"run etcd --cluster {cluster} --quiet --details"
        validation.run_command(
            f"{cluster}: serializable reads are stale",
            f"{base} -o reads=serializable --workload register --nemesis partition --time-limit 30",
            1,
            expect_stale_read,
        )
        for number in range(1, 6):
            validation.run_command(
                f"{cluster}: linearizable reads hold, run {number}",
                f"{base} -o reads=linearizable --nemesis partition,kill,pause,clock --time-limit 60",
                0,
                expect_all_faults,
            )
        validation.run_command(
            f"{cluster}: list-append over transactions", f"{base} --workload list-append --nemesis partition,kill --time-limit 30", 0
        )
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
