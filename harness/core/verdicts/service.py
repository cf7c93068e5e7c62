"""What counts as serving a client. A run's wait for recovery and the availability checker must agree on it."""

from __future__ import annotations

import re
from typing import Any

READ_MICRO_OPS = ("r", "poll")
MIN_RECOVERY_S, RECOVERY_FAILOVERS = 5.0, 3
# The errors that a run records for its clients: an exception's type or a word such as `timeout`, and optionally a colon and a message.
_CLIENT_ERROR = re.compile(r"[\w.-]+(?::| \(|$)")


def is_answer(error: Any) -> bool:
    """Return whether the error of a `fail` is the workload's comment on an answer, as when a compare-and-set found another value."""
    return error is None or not _CLIENT_ERROR.match(str(error))


def is_read_only_txn(value: Any) -> bool:
    """Return whether a transaction's value has only micro-ops that read."""
    return isinstance(value, list) and all(isinstance(mop, list) and mop and mop[0] in READ_MICRO_OPS for mop in value)


def get_recovery_allowance_s(failover_s: float) -> float:
    """Return for how long clients must be refused after the last fault before the system counts as not recovered."""
    return max(MIN_RECOVERY_S, RECOVERY_FAILOVERS * failover_s)
