"""Measures faults on whole clusters from outside, by nodes and members: rows for the table of faults.

./dev bench fault_tour [local|relays|docker|attached|ssh [FAULT ...]]: uses testkit/nemeses/tour.py, which makes each fault
as a run does.
Other benches have more figures for links and clocks of `local` and `docker`, and for versions and members (change_figures.py).
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile

from fault_table import add
from proof import TOP

PROCESSES = ("kill", "stop", "pause", "slow_cpu", "memory", "fds", "scheduling", "restart", "rolling")
LINKS = ("partition", "flap", "dns", "clock, 5 s ahead", "clock, drift, rate 3")
CLIENTS = ("clients", "partition, clients with n1", "partition, clients with their nodes")
FAULTS = {
    "local": ("dns", *CLIENTS, *PROCESSES),
    "relays": CLIENTS,
    "docker": (*CLIENTS, *PROCESSES),
    "attached": CLIENTS,
    "ssh": (*LINKS, *CLIENTS, *PROCESSES),
}


def main() -> int:
    """Make the tours asked for; 1 if one did not come to its end."""
    chosen = {sys.argv[1]: tuple(sys.argv[2:])} if sys.argv[2:] else {name: FAULTS[name] for name in sys.argv[1:] or FAULTS}
    failed = 0
    for cluster, faults in chosen.items():
        with tempfile.TemporaryDirectory() as folder:
            argv = [sys.executable, "-P", "-m", "testkit.nemeses.tour", cluster, folder, *faults]
            done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, stdout=subprocess.PIPE, text=True)
        for row in [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]:  # an image may be built before
            add(**row)
        failed += done.returncode != 0
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
