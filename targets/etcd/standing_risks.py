"""The setting with which etcd stops one day: it keeps every revision until the history is compacted, and by default nothing does that.

https://etcd.io/docs/v3.6/op-guide/maintenance/
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence

from splitbrain.harness.core.protocols.containers import Container, find_option_value
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.verdicts.fixes import Risk
from splitbrain.targets.etcd.client import EtcdClient

AUTO_COMPACTION = "auto_compaction"  # in an instance's settings: "off", if that is known
COMPACTED_METRIC = "etcd_debugging_mvcc_compact_revision"
RETENTION_FLAG, RETENTION_VARIABLE = "auto-compaction-retention", "ETCD_AUTO_COMPACTION_RETENTION"
RETENTION_IN_FILE = re.compile(rf"""^[^#\n]*{RETENTION_FLAG}["']?\s*:\s*["']?([\w.]*)""", re.MULTILINE)
NO_RETENTION = re.compile(r"(0+[a-z]*)?")
NEVER_COMPACTS = Risk(
    (),
    "etcd has no --auto-compaction-retention and has never been compacted, so its history grows until the quota is reached; "
    "it then refuses all writes",
    "Unless a client compacts it regularly, set --auto-compaction-retention=1h on each member",
    cost="older revisions can no longer be read or watched",
)


def read_compaction_setting(container: Container, argv: Sequence[str]) -> dict[str, str]:
    """Return the instance's setting AUTO_COMPACTION if the member with this command line does not compact, and else nothing."""
    retention = _find_retention(container, argv)
    return {AUTO_COMPACTION: "off"} if retention is not None and NO_RETENTION.fullmatch(retention) else {}


def _find_retention(container: Container, argv: Sequence[str]) -> str | None:
    """Return the retention as it is written, "" if there is none, or None if it may be set where it cannot be seen."""
    if path := find_option_value(argv, "--config-file", "-config-file") or container.env.get("ETCD_CONFIG_FILE"):
        if path not in container.files:
            return None
        match = RETENTION_IN_FILE.search(container.files[path])  # with a file, etcd ignores its flags and variables
        return match[1] if match else ""
    if any(RETENTION_VARIABLE in script for script in (*container.command, *container.files.values())):
        return None
    return find_option_value(argv, f"--{RETENTION_FLAG}", f"-{RETENTION_FLAG}") or container.env.get(RETENTION_VARIABLE, "")


async def read_standing_risks(access: Access) -> list[Risk]:
    """Return the risk of a member that neither compacts its history, nor has had that done by a client."""
    instance = access.node.instance
    if instance is None or AUTO_COMPACTION not in instance.settings:
        return []
    with contextlib.closing(EtcdClient(access)) as client:
        metrics = await client.read_metrics()
    return [NEVER_COMPACTS] if metrics.get(COMPACTED_METRIC, 1) <= 0 else []
