"""One line of a history: an operation's invocation or its completion.

Checkers, reports and replays use only these records. Index order is real-time order; `time` is for display, not for sorting.

A client op is invoked once and completes at most once: `ok` means that it happened, `fail` that it certainly did not, and `info` that this
is unknown (it may still happen at any later time). Nemesis ops have the same four types, with `ok` meaning injected *and* verified.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

INVOKE: Final = "invoke"
OK: Final = "ok"
FAIL: Final = "fail"
INFO: Final = "info"
COMPLETIONS: Final = frozenset({OK, FAIL, INFO})
NEMESIS: Final = "nemesis"
TIMED_OUT: Final = "timeout"  # the error of an operation that got no answer within --op-timeout
SKIPPED_PROCESS: Final = "nemesis:skipped"  # the process of a file's ops that the check leaves out
FACT: Final = "fact"  # the process of notifications to generators (a new primary, ...), which are not recorded
MISSING_ID = "missing_id"  # a key of `ext`: the answer to a write that reported success, but named no item
DOUBTFUL_REPLY = "doubtful_reply"  # in the `ext` of an acknowledged write: the reply, if it looks like an error


class Op(msgspec.Struct, gc=False):
    """An invocation or a completion, in the field order of `history.jsonl`.

    index    position in the history, dense from 0
    time     ns since the run's start on the controller's monotonic clock
    process  int for clients; "nemesis" or "nemesis:<line>" (a line of the schedule) for faults
    type     invoke | ok | fail | info
    f        the operation: read, write, cas, txn, add, partition, heal, ...
    value    JSON; the completion carries the completed value
    error    JSON; why a completion is fail or info
    node     the node that a client op was sent to
    ext      the workload's additional data (consistency level, revision, token)
    """

    index: int
    time: int
    process: int | str
    type: str
    f: str
    value: Any = None
    error: Any = None
    node: str | None = None
    ext: Any = None

    @property
    def is_client(self) -> bool:
        """True for a client's op, False for a nemesis's."""
        return isinstance(self.process, int)
