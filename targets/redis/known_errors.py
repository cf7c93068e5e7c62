"""What an error means that Redis or a Sentinel keeps logging while it is healthy."""

from __future__ import annotations

import re

from splitbrain.harness.core.records.repeated_errors import KnownError
from splitbrain.targets.redis.chores import SNAPSHOT

ERRORS = (
    KnownError(SNAPSHOT.local_cause, "Redis may not write to its folder, so each snapshot fails", SNAPSHOT.action),
    KnownError(
        re.compile("Unable to AUTH to (?:MASTER|PRIMARY)|(?:MASTER|PRIMARY) aborted replication with an error: NOAUTH"),  # Redis, Valkey
        "the primary refuses the login of a replica",
        "Set masterauth on every server to the password in requirepass",
    ),
    KnownError(
        re.compile("Sentinel was not able to save the new configuration"),
        "a Sentinel cannot replace its configuration file, so it forgets each failover when it restarts",
        "Mount a writable folder that has the file, and not the file itself; each Sentinel needs its own",
    ),
)
