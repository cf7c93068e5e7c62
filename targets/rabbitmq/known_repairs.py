"""What a node of RabbitMQ logs if it stays broken after a fault, and what repairs it."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.repairs import FULL_DISK, Repair
from splitbrain.harness.core.verdicts.fixes import Change

REPAIRS = (
    Repair(  # https://github.com/rabbitmq/ra/issues/585
        re.compile(r"failed_to_start_child,ra_log_wal,\{badmatch,\{error,enospc\}"),
        FULL_DISK,
        "the full disk stopped RabbitMQ's Raft log for good, which also holds its users if it runs Khepri, the default from 4.2; "
        "it may then delete the messages of its classic queues, but keeps running, so Docker does not restart it",
        "Restart that server once there is space, and check its queues; raise disk_free_limit, and alert on the disks' use",
        Change(obstacle="no setting makes it resume"),
        "publishers are blocked earlier, and that does not help if another program fills the disk",
        is_fatal=False,
    ),
)
