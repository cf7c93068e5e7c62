"""What a node of etcd logs if it stays broken after a fault, and what repairs it."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.repairs import FULL_DISK, Repair
from splitbrain.harness.core.verdicts.fixes import Change

REPAIRS = (
    Repair(
        re.compile("alarm:NOSPACE|database space exceeded"),
        FULL_DISK,
        "etcd has raised its NOSPACE alarm, and refuses writes until that is disarmed",
        "Run etcdctl compact, defrag --cluster and alarm disarm; then set --auto-compaction-retention, or raise --quota-backend-bytes",
        Change(obstacle="the alarm is stored with the data"),
        "compaction discards old revisions, and a member that is defragmented serves nothing, and needs space for a second copy",
    ),
)
