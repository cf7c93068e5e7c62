"""The monotonic checker: a value that is only incremented must never decrease.

`read` returns the value, and `inc` raises it and may return the new value. The checker reports an op that began after another had completed
but returned less (for an inc: not more), two incs that returned the same value, and timestamps that order the values differently. Each op
returns the value of some moment during its call, so it is enough to compare it with the greatest earlier value, of all processes and of its
own.

A decrease rules out linearizable and, within one process, the session guarantee for that pair of ops (monotonic reads, read your writes,
monotonic writes, writes follow reads). Two incs with one value are a lost update, which also rules out sequential, cursor stability and
update atomic. A wrong order by timestamps is an error under every model. The verdict is unknown if fewer than two ops have a value.

Source: Jepsen's monotonic tests (CockroachDB, FaunaDB).
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.op import INVOKE, OK
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.history.seen import Seen

NONMONOTONIC_VALUE, DUPLICATE_VALUE, NONMONOTONIC_TIMESTAMP = "nonmonotonic-value", "duplicate-value", "nonmonotonic-timestamp"


def _has_returning_incs(seen: Seen) -> bool:
    """Return whether incs take no argument and return the new value. Otherwise the history belongs to the counter checker."""
    asked, given = (seen.values("inc", type_) for type_ in (INVOKE, OK))
    return "inc" in seen.fs and all(value is None for value in asked) and (not given or any(value is not None for value in given))


MEANS = {
    "nonmonotonic-value": "a monotonic value decreased",
    "duplicate-value": "two increments returned the same value",
    "nonmonotonic-timestamp": "timestamps contradict the order of values",
}
MODELS = {"monotonic": Model("linearizable", [CheckerSpec("monotonic")], fits=_has_returning_incs)}

__getattr__ = lazy_getattr(__name__, "checker")
