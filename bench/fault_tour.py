"""Measures faults on whole clusters by what their nodes observe, and adds rows to the table of faults.

    ./dev bench fault_tour [local|relays|docker|attached|ssh [FAULT ...]]

It runs testkit/nemeses/tour.py, which injects each fault the way a run does. Other scripts add figures for links and clocks on `local` and
`docker`, and for upgrades and membership changes (change_figures.py).
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile

from fault_table import add_fault_row
from validation import TOP

PROCESS_FAULTS = ("kill", "stop", "pause", "slow_cpu", "memory", "fds", "scheduling", "restart", "rolling")
LINK_AND_CLOCK_FAULTS = ("partition", "flap", "dns", "clock, 5 s ahead", "clock, drift, rate 3")
CLIENT_FAULTS = ("clients", "partition, clients with n1", "partition, clients with their nodes")
FAULTS_BY_CLUSTER = {
    "local": ("dns", *CLIENT_FAULTS, *PROCESS_FAULTS),
    "relays": CLIENT_FAULTS,
    "docker": (*CLIENT_FAULTS, *PROCESS_FAULTS),
    "attached": CLIENT_FAULTS,
    "ssh": (*LINK_AND_CLOCK_FAULTS, *CLIENT_FAULTS, *PROCESS_FAULTS),
}


def main() -> int:
    """Run the requested tours. Return 1 if one did not finish."""
    chosen = (
        {sys.argv[1]: tuple(sys.argv[2:])}
        if sys.argv[2:]
        else {name: FAULTS_BY_CLUSTER[name] for name in sys.argv[1:] or FAULTS_BY_CLUSTER}
    )
    failed = 0
    for cluster, faults in chosen.items():
        with tempfile.TemporaryDirectory() as folder:
            argv = [sys.executable, "-P", "-m", "testkit.nemeses.tour", cluster, folder, *faults]
            done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, stdout=subprocess.PIPE, text=True)
        for row in [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]:  # skips the output of image builds
            add_fault_row(**row)
        failed += done.returncode != 0
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
