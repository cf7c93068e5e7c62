"""The register checker: whether some order of a key's operations respects real time and explains every answer.

If a weaker model was promised, it also asks `sequential` or `sessions`. Both build on `linearizable`, so this package lies above all three.
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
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

__getattr__ = lazy_getattr(__name__, LinearizableRegister="checker")
