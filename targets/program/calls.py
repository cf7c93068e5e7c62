"""The calls that `splitbrain client-check` makes for each capability, with their expected answers.

Every capability needs an entry, because one that is not tried would pass. The placeholders {name} and {other} are replaced by two fresh
names, under which the system has no data yet.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

OFFER_DURATION_S = 3600.0


class CallContext(NamedTuple):
    """The values of the placeholders {name} and {other}, and the previous call's answer (`last`)."""

    name: str
    other: str
    last: Any


class Expectation(NamedTuple):
    """An expected answer: its description (`words`) and its predicate (`holds`). If `late`, the call may be repeated until it holds."""

    words: str
    holds: Callable[[Any, CallContext], bool]
    late: bool = False


class Call(NamedTuple):
    """A call to make: a method, its arguments (`given`), and the expected value or an Expectation (`right`).

    If `token` is set, the previous answer's `ext` field of that name is passed as the last argument.
    If only a load with the option `only_for` makes the call, a client may answer it with fail.
    """

    method: str
    given: list[Any]
    right: Any
    token: str = ""
    only_for: str = ""


ANY = Expectation("anything", lambda answer, _: True)
ACQUIRED = Expectation("true, or a token", lambda answer, _: answer is not False)
WRITE_METHODS = (
    "write",
    "add",
    "enqueue",
    "push",
    "insert",
    "increment",
    "txn",
    "rw_txn",
    "log_txn",
    "send",
    "transfer",
    "insert_if_none",
    "offer",
)


def expect_balances(first: int, second: int) -> Expectation:
    """Expect these balances for the two accounts. An account that was never used may be omitted."""

    def matches(answer: Any, context: CallContext) -> bool:
        return [answer.get(context.name, 0), answer.get(context.other, 0)] == [first, second]

    return Expectation(f"an object with the balances {first} and {second}", matches)


def has_polled_value(answer: Any, context: CallContext) -> bool:
    """Return whether a poll returned exactly one record for the topic, with the value 5."""
    return [value for _, value in answer.get(context.name, [])] == [5]


REGISTER_CALLS = [Call("read", ["{name}"], None), Call("write", ["{name}", 5], ANY), Call("read", ["{name}"], 5)]
SET_CALLS = [Call("elements", ["{name}"], []), Call("add", ["{name}", 5], ANY), Call("elements", ["{name}"], [5])]
QUEUE_CALLS = [
    Call("dequeue", ["{name}"], None),
    Call("enqueue", ["{name}", 5], ANY),
    Call("dequeue", ["{name}"], 5),
    Call("enqueue", ["{other}", 6], ANY),
    Call("drain", ["{other}"], [6]),
]
LOCK_CALLS = [Call("acquire", ["{name}"], ACQUIRED), Call("release", ["{name}"], ANY)]
LOG_CALLS = [
    Call("assign", [["{name}"]], ANY),
    Call("send", ["{name}", 5], Expectation("an offset", lambda answer, _: type(answer) is int)),
    Call("poll", [], Expectation("the topic with [[offset, 5]]", has_polled_value, late=True)),
    Call("seek", ["{name}", 0], ANY),
    Call("poll", [], Expectation("the topic with [[offset, 5]] again", has_polled_value, late=True)),
    Call("subscribe", [["{other}"], {"group": "{other}"}], ANY, only_for="-w subscribe=true"),
]
CALLS: Mapping[str, list[Call]] = {
    "Register": REGISTER_CALLS,
    "CasRegister": [
        Call("write", ["{name}", 5], ANY),
        Call("cas", ["{name}", 4, 6], False),
        Call("cas", ["{name}", 5, 6], True),
        Call("read", ["{name}"], 6),
    ],
    "Transactions": [Call("txn", [[["append", "{name}", 5], ["r", "{name}", None]]], [["append", "{name}", 5], ["r", "{name}", [5]]])],
    "RegisterTransactions": [
        Call("rw_txn", [[["r", "{name}", None], ["w", "{name}", 5]]], [["r", "{name}", None], ["w", "{name}", 5]]),
        Call("rw_txn", [[["r", "{name}", None]]], [["r", "{name}", 5]]),
    ],
    "Bank": [
        Call("balances", [["{name}", "{other}"]], expect_balances(0, 0)),
        Call("transfer", ["{name}", "{other}", 5], ANY),
        Call("balances", [["{name}", "{other}"]], expect_balances(-5, 5)),
    ],
    "PredicateInserts": [Call("insert_if_none", ["{name}", 0, 1], True), Call("insert_if_none", ["{name}", 1, 2], False)],
    "Set": SET_CALLS,
    "RemovableSet": [*SET_CALLS, Call("remove", ["{name}", 5], ANY), Call("elements", ["{name}"], [])],
    "ElementSet": [
        Call("contains", ["{name}", 5], False),
        Call("add", ["{name}", 5], ANY),
        Call("contains", ["{name}", 5], True),
        Call("remove", ["{name}", 5], Expectation("true, or null", lambda answer, _: answer is not False)),
        Call("contains", ["{name}", 5], False),
    ],
    "Queue": QUEUE_CALLS,
    "AckQueue": [
        Call("enqueue", ["{name}", 5], ANY),
        Call("dequeue", ["{name}"], 5),
        Call("ack", ["{name}"], ANY, token="delivery"),
        Call("drain", ["{name}"], []),
    ],
    "Stack": [
        Call("pop", ["{name}"], None),
        Call("push", ["{name}", 5], ANY),
        Call("push", ["{name}", 6], ANY),
        Call("pop", ["{name}"], 6),
        Call("pop", ["{name}"], 5),
    ],
    "PriorityQueue": [
        Call("take_largest", ["{name}"], None),
        *(Call("insert", ["{name}", value], ANY) for value in (5, 10, 9)),
        *(Call("take_largest", ["{name}"], value) for value in (10, 9, 5)),
    ],
    "Counter": [
        Call("value", ["{name}"], 0),
        Call("add", ["{name}", 2], ANY),
        Call("add", ["{name}", 3], ANY),
        Call("value", ["{name}"], 5),
    ],
    "Increments": [
        Call("current", ["{name}"], 0),
        Call("increment", ["{name}"], 1),
        Call("increment", ["{name}"], 2),
        Call("current", ["{name}"], 2),
    ],
    "Lock": LOCK_CALLS,
    "LeasedLock": [Call("acquire", ["{name}"], ACQUIRED), Call("holds", ["{name}"], True), Call("release", ["{name}"], ANY)],
    "GuardedLock": [
        Call("acquire", ["{name}"], ACQUIRED),
        Call("use", ["{name}"], 1),
        Call("use", ["{name}"], 2),
        Call("release", ["{name}"], ANY),
    ],
    "Log": LOG_CALLS,
    "TransactionalLog": [
        *LOG_CALLS,
        Call(
            "log_txn", [[["send", "{name}", 5]]], Expectation('[["send", the topic, [offset, 5]]]', lambda answer, _: answer[0][2][1] == 5)
        ),
    ],
    "UniqueIds": [
        Call("next_id", [], ANY),
        Call("next_id", [], Expectation("a new id", lambda answer, context: answer != context.last)),
    ],
    "Echo": [Call("echo", ["{name}"], "{name}")],
    "Orders": [
        Call("offer", ["{name}", 1, time.time() + OFFER_DURATION_S], ANY),
        Call("order", ["{name}", "{other}"], ANY),
        Call("change", ["{name}", "{other}", "a"], ANY),
        Call("orders", [["{name}"]], Expectation("an object with the offer", lambda answer, context: context.name in answer)),
    ],
    "Replica": [Call("dump", ["{name}"], {})],
    "ReplicatedRegister": [
        *REGISTER_CALLS,
        Call("dump", ["{name}"], Expectation("an object with one key", lambda answer, _: len(answer) == 1)),
    ],
}

# The calls that show the effect of a capability's first write. The last one gets the expected answer only if that has taken effect.
READ_BACKS: Mapping[str, list[Call]] = {
    **dict.fromkeys(("Register", "CasRegister", "ReplicatedRegister"), REGISTER_CALLS[-1:]),
    **dict.fromkeys(("Set", "RemovableSet"), SET_CALLS[-1:]),
    **{name: [Call("dequeue", ["{name}"], 5)] for name in ("Queue", "AckQueue")},
    **{name: [LOG_CALLS[0], LOG_CALLS[3], LOG_CALLS[4]] for name in ("Log", "TransactionalLog")},
    "Transactions": [Call("txn", [[["r", "{name}", None]]], [["r", "{name}", [5]]])],
    "RegisterTransactions": CALLS["RegisterTransactions"][-1:],
    "Bank": CALLS["Bank"][-1:],
    "PredicateInserts": CALLS["PredicateInserts"][-1:],
    "ElementSet": [Call("contains", ["{name}", 5], True)],
    "Stack": [Call("pop", ["{name}"], 5)],
    "PriorityQueue": [Call("take_largest", ["{name}"], 5)],
    "Counter": [Call("value", ["{name}"], 2)],
    "Increments": [Call("current", ["{name}"], 1)],
    "Orders": [  # an offer that does not exist is null
        Call("orders", [["{name}"]], Expectation("the offer's orders", lambda answer, context: answer.get(context.name) is not None))
    ],
}
