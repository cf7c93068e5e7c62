"""`splitbrain doctor`: reports what this machine can and cannot do, and how to fix it.

Most first runs fail because of missing permissions or tools. Each cluster diagnoses itself. The exit code is 0 if at least one cluster
works, otherwise 2.
"""

from __future__ import annotations

import sys

from splitbrain.harness.cli.doctor_faults import print_diagnoses, print_faults
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Ssh
from splitbrain.harness.core.settings.registry import find, list_registered


def doctor_command(ssh: Ssh, cluster: str = "") -> int:
    """Print a diagnosis of each cluster (or of the given one) and the faults it supports. Return 0 if one cluster works.

    If ssh hosts are given, check only those, and return 0 if all of them are usable.
    """
    from rich.console import Console

    from splitbrain.harness.clusters.ssh.leftovers import diagnose_hosts

    if cluster and cluster not in list_registered("clusters"):
        raise UsageError(f"unknown cluster {cluster!r}", way_out=f"available: {', '.join(list_registered('clusters'))}")
    console = Console()
    usable = 0
    python = f"{sys.version_info.major}.{sys.version_info.minor}.{sys.version_info.micro}"
    console.print(f"Python {python} at {sys.executable}")
    selected = ["ssh"] if ssh else [cluster] if cluster else list_registered("clusters")
    working = []
    for name in selected:
        diagnoses = diagnose_hosts(ssh) if ssh else find("clusters", name).diagnose()
        print_diagnoses(console, name, diagnoses)
        # The first diagnosis says whether the cluster works at all.
        if diagnoses and diagnoses[0].good:
            usable += 1
            working.append(name)
    if clusters_to_probe := [name for name in working if name != "ssh"]:
        print_faults(console, clusters_to_probe)
    return 0 if usable else 2
