"""Objects of any model: whether there is an order of the operations that respects real time and fits the model.

This decides whether a history of queues, locks, sets, counters or a user's own object is linearizable. A model (model.py) is the object's
sequential specification. Linearizability is local (Herlihy & Wing 1990, theorem 1), so each object is checked separately, by a complete
search (search.py) that follows the just-in-time linearization of Lowe 2017.

A violation rules out linearizable and strict-serializable. The verdict is `unknown` if an object's search exceeds its budget of
configurations, never because of a time limit. A *crashed* operation is one with an unknown outcome: it may take effect at any time after
its invocation, or never.
"""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.history.history import History
from splitbrain.harness.history.keys import split_keyed_txn
from splitbrain.harness.history.values import encode_canonically


def _describe_model(model: str, *words: str, own: Iterable[str] = (), reads: Iterable[str] = (), never_guessed: bool = False) -> Model:
    """Describe a name for `--as` that is checked with one of the built-in object models. The other arguments are fields of `Model`."""
    return Model(
        "linearizable",
        [CheckerSpec("linearizable", {"model": model})],
        own=frozenset(own),
        words=frozenset(words),
        reads=frozenset(reads),
        never_guessed=never_guessed,
    )


def _choose_txn_model(history: History, expected: str) -> str:
    """Return rw-register for an isolation level or a session model, which only it decides, if all written values differ, as it requires."""
    from splitbrain.checkers.models import model_named
    from splitbrain.checkers.transactions.session_models import list_prohibited_types

    level = model_named(expected)
    if level in ("strict-serializable", "linearizable") or not list_prohibited_types(level):
        return ""
    txns = (split_keyed_txn(op.value) for op in history.ops if op.is_client and op.type == INVOKE)
    mops = [[f, txn.key, key, value] for txn in txns if txn is not None for f, key, value in txn.mops if f != "r"]
    writes = {encode_canonically(mop) for mop in mops if mop[0] == "w"}
    return "rw-register" if len(writes) == len(mops) else ""


_DEQUE_OPS = [f"{verb}_{end}" for verb in ("push", "pop", "peek") for end in ("front", "back")]
_LOCK_OPS = ("acquire", "release", "lock", "unlock")
_COUNTER_OPS = ("add", "subtract", "sub", "increment", "inc", "incr", "decrement", "dec", "decr", "add-and-get", "get-and-add", "read")
MODELS = {
    "linearizable": Model("linearizable", [CheckerSpec("linearizable")], takes_models=True),
    "multi-register": Model(
        "linearizable",
        [CheckerSpec("linearizable", {"model": "multi-register"})],
        words=frozenset({"txn", "read", "write"}),
        fits=lambda seen: seen.fs <= {"txn", "read", "write"} and seen.keyed_txns,
        never_guessed=True,  # by the names alone, since a database has such transactions too
        instead=_choose_txn_model,
    ),
    "versioned-register": Model(
        "linearizable",
        [CheckerSpec("linearizable", {"model": "versioned-register", "keyed": "tuple"})],
        fits=lambda seen: seen.fs <= {"read", "write", "cas"} and seen.versioned,
    ),
    "mutex": _describe_model("mutex", *_LOCK_OPS),
    "fenced-mutex": _describe_model("fenced-mutex", *_LOCK_OPS),
    "lease": _describe_model("lease", reads=["holds"]),
    # never guessed, because it needs the number of permits
    "semaphore": _describe_model("semaphore", "acquire", "release", "decr", "incr", "down", "up", never_guessed=True),
    "counter-linearizable": _describe_model("counter", *_COUNTER_OPS),
    "unordered-queue": _describe_model("unordered-queue", "enqueue", "dequeue"),
    "deque": _describe_model("deque", *_DEQUE_OPS, own=_DEQUE_OPS, reads=[end for end in _DEQUE_OPS if not end.startswith("push")]),
}

__getattr__ = lazy_getattr(
    __name__,
    Linearizable="checker",
    judge_object="checker",
    make_model="models",
    Stuck="search",
    search_model="search",
    verify_witness="verifier",
)
