"""Monitors: decide linearizability of queues, stacks, priority queues and sets with unique values in O(n log n), whatever the concurrency.

With unique values, each remove and each read belongs to one add, so no search over orders is needed. Start with table.py, which reduces a
history to a few bounds per value. queue.py, stack.py, priority_queue.py and set_object.py each state one object's rule and why it is right.
crashed.py handles removes with an unknown outcome, and fast.py runs the same rules on arrays.

An *act* is one parsed operation (operations.py). To *have an order* is to have a linearization, and a *conflict* is a few acts that have
none. In this package a *look* is an operation that observes a value without changing anything (peek, contains), a *hole* is a remove or
peek that found the object empty, and a *missing* operation is a crashed remove: one whose outcome and value are unknown.

Each key is checked separately. A violation rules out linearizable and strict-serializable. Keys with repeated values go to the complete
search. The verdict is `unknown` if that runs out of budget, or if nothing was observed.

Sources: Henzinger, Sezgin & Vafeiadis 2013; Lee & Mathur 2025. Our own extensions are checked against brute force.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

MODELS = {
    "queue": Model(
        "linearizable",
        [CheckerSpec("queue")],
        own=frozenset({"enqueue", "dequeue", "enq", "deq", "offer"}),
        words=frozenset({"enqueue", "enq", "offer", "dequeue", "deq", "poll", "peek"}),
        reads=frozenset({"dequeue", "deq", "poll", "peek"}),  # a dequeue of an empty queue changes nothing
        rivals={"unordered-queue": "if it has no order", "total-queue": "if it has no order and may deliver an element again"},
    ),
    "stack": Model(
        "linearizable",
        [CheckerSpec("stack")],
        own=frozenset({"push", "pop"}),
        words=frozenset({"push", "pop", "peek"}),
        reads=frozenset({"pop", "peek"}),
    ),
    "priority-queue": Model(
        "linearizable",
        [CheckerSpec("priority-queue")],
        own=frozenset({"poll"}),
        words=frozenset({"insert", "add", "enqueue", "enq", "poll", "dequeue", "deq", "peek"}),
        reads=frozenset({"poll", "dequeue", "deq", "peek"}),
        rivals={"queue": "if it is first in, first out"},
    ),
    "set-object": Model(
        "linearizable",
        [CheckerSpec("set-object")],
        own=frozenset({"contains"}),  # other objects also have add and remove
        words=frozenset({"add", "insert", "remove", "contains"}),
        reads=frozenset({"contains"}),
    ),
    "linearizable-set": Model("linearizable", [CheckerSpec("set-object")]),
}

__getattr__ = lazy_getattr(
    __name__, PriorityQueue="checker", Queue="checker", SetObject="checker", Stack="checker", verify_witness="verifier"
)
