"""The settings and versions with which etcd loses writes or gives stale reads.

The versions are from the change logs and tests/robustness/README.md in https://github.com/etcd-io/etcd.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.database import serving_nodes
from splitbrain.targets.etcd.client import EtcdClient

INCONSISTENT_VERSIONS = ("3.5.0", "3.5.1", "3.5.2")  # https://github.com/etcd-io/etcd/issues/13766
# For each minor version, the patch releases that have the bug.
SINGLE_MEMBER_LOSS = {(3, 4): range(21), (3, 5): range(5)}  # issue 14370
STALE_AFTER_PAUSE = {(3, 4): range(20, 42), (3, 5): range(28), (3, 6): range(9)}  # issue 20418
UPGRADE = "Upgrade to the latest patch release"
REPAIR_GUIDE = "https://etcd.io/docs/v3.5/op-guide/data_corruption/"
NEWEST_BUILD = ("version=3.5.16",)  # the newest that a run can start; of these bugs it has only the stale reads
NO_FSYNC = Risk(
    ("power-cut",),
    "etcd runs with --unsafe-no-fsync, so a power cut loses writes that are not yet on disk",
    "Remove that flag",
    ("unsafe_no_fsync=false",),
    cost="each write waits for the disk",
)
SERIALIZABLE_READS = Risk(
    ("replica-read",),
    "reads are serializable, so a member answers from its own state, which may lag behind",
    "Have clients use linearizable reads",
    ("reads=linearizable",),
    cost="each read waits for a majority of the members, and fails without one",
)


async def read_server_risks(access: Access) -> list[Risk]:
    """Return the risks in a member's version and flags. No request shows the flags: `detect_etcd` takes them from its process."""
    risks = [NO_FSYNC] if access.options["unsafe_no_fsync"] else []
    with contextlib.closing(EtcdClient(access)) as client:
        await client.open()
        version = (await client.status())["version"]
    return risks + list_version_risks(version, len(serving_nodes(access.site)), access.options["reads"])


def list_version_risks(version: str, members: int, reads: str) -> list[Risk]:
    """Return the known bugs of this version that can show with so many members and this kind of read."""
    risks = []
    cost = "a restart of one member after the other" if members > 2 else "an outage while a member restarts"
    if members > 1 and version in INCONSISTENT_VERSIONS:
        says = f"etcd {version} has a bug by which a member that is killed under load skips committed writes"
        action = f"{UPGRADE}, and restore each member that has diverged ({REPAIR_GUIDE})"
        risks.append(Risk(("replica-crash",), says, action, NEWEST_BUILD, cost))
    if members == 1 and _is_affected(version, SINGLE_MEMBER_LOSS):
        says = f"etcd {version} has a bug by which a single member acknowledges a write before it is on disk"
        risks.append(Risk(("crash",), says, UPGRADE, NEWEST_BUILD, cost))
    if members > 1 and reads != "serializable" and _is_affected(version, STALE_AFTER_PAUSE):
        says = f"etcd {version} has a bug by which a linearizable read can be stale after a member was paused"
        risks.append(Risk(("paused-read",), says, UPGRADE, cost=cost))
    return risks


def _is_affected(version: str, patches: Mapping[tuple[int, int], range]) -> bool:
    match = re.match(r"(\d+)\.(\d+)\.(\d+)", version)
    return match is not None and int(match[3]) in patches.get((int(match[1]), int(match[2])), ())


async def read_client_risks(access: Access) -> list[Risk]:
    """Return the risk in how clients read, if there is one."""
    return [SERIALIZABLE_READS] if access.options["reads"] == "serializable" else []
