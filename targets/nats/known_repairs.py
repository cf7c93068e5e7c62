"""What a node of NATS logs if it stays broken after a fault, and what repairs it."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.repairs import FULL_DISK, Repair
from splitbrain.harness.core.verdicts.fixes import Change

REPAIRS = (
    Repair(  # https://github.com/nats-io/nats-server/issues/7654
        re.compile("critical write error: .*no space left on device|JetStream out of .*, will be DISABLED"),
        FULL_DISK,
        "after a failed write, NATS stores no more messages even if there is space, but keeps running, so Docker does not restart it",
        "Restart that server once there is space; give JetStream a disk of its own, and set max_file_store below its size",
        Change(obstacle="no setting makes it resume"),
        "a further disk, and messages are refused at that limit",
    ),
)
