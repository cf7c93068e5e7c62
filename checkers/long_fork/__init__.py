"""The long-fork checker: two reads see two writes in opposite orders.

A group is a set of keys that are read together, each written at most once. Its reads must have an order in which each sees at least the
writes that the previous one saw. If two reads each see a write that the other misses, no order of the writes explains both. After sorting
the reads by the number of writes they see, it is enough to compare neighbours: n - 1 comparisons instead of all pairs.

A long fork rules out prefix consistency and repeatable read, hence snapshot isolation and everything stronger, but not parallel snapshot
isolation. A value from a failed write (`G1a`) or one never written (`garbage-read`) rules out read committed. The verdict is unknown if a
key of a group is written twice, since seeing it then shows no order, or if no successful read sees a write.

Source: Sovran, Power, Aguilera & Li, Transactional storage for geo-replicated systems, SOSP 2011, section 3; Jepsen's long-fork.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.history.seen import Seen, is_read_txn

FORK, ABORTED, GARBAGE = "long-fork", "G1a", "garbage-read"


def _has_micro_ops(seen: Seen) -> bool:
    """Return whether the history consists of reads and writes whose values are micro-ops."""
    if seen.fs == {"read"}:
        return bool(seen.answers) and all(map(is_read_txn, seen.answers))
    return seen.fs <= {"read", "write"} and seen.writes_micro_ops


MODELS = {
    "long-fork": Model(
        "strict-serializable",
        [CheckerSpec("long-fork")],
        fits=_has_micro_ops,
        stricter={"multi-register": "if all reads and writes must have one order in real time"},
    )
}

__getattr__ = lazy_getattr(__name__, "checker")
