"""Linearizable registers: whether some order of a key's operations respects real time and explains every answer.

This covers read/write/cas registers, and string appends in key-value stores. Linearizability is local (Herlihy & Wing 1990, theorem 1): a
history is linearizable exactly if the operations on each key are. So each key is checked separately:

- If its written values are unique, by the zone algorithm of Gibbons & Korach 1997, in O(n log n) (zones.py).
- Otherwise by a complete search, the just-in-time linearization of Lowe 2017 (search.py; compiled.py has two compiled versions).

fast.py decides the keys of a large history on arrays, and passes on only those that are not linearizable.
window.py shrinks a violation to a few operations, and verifier.py verifies those by brute force. A violation rules out linearizable and
strict-serializable. The verdict is `unknown` if a key's search exceeds its budget of configurations, never because of a time limit.
A *configuration* is one candidate that the search tracks: a value of the register, and which operations have taken effect.

A *crashed* operation is one with an unknown outcome: it may take effect at any time after its invocation, or never.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.history.seen import Seen


def _is_register(seen: Seen) -> bool:
    """Return whether the history looks like a register: values are read as written or, without writes, none is a list or a map."""
    if seen.versioned or seen.keyed_txns:
        return False
    if seen.fs == {"read"}:
        return not any(isinstance(value, list | dict) for value in seen.found)
    return (
        bool(seen.fs) and seen.fs <= {"read", "write"} and not seen.writes_micro_ops and not seen.changes(list) and not seen.changes(dict)
    )


MODELS = {
    "register": Model("linearizable", [CheckerSpec("linearizable-register", {"model": "register"})], fits=_is_register),
    "cas-register": Model(
        "linearizable",
        [CheckerSpec("linearizable-register", {"model": "cas-register"})],
        fits=lambda seen: "cas" in seen.fs <= {"read", "write", "cas"} and not seen.versioned,
    ),
    "kv": Model(
        "linearizable",
        [CheckerSpec("linearizable-register", {"model": "kv"})],
        fits=lambda seen: seen.fs <= {"get", "put", "append"},
    ),
}

__getattr__ = lazy_getattr(__name__, verify_witness="verifier")
