"""The rw-register checker: do the values that transactions read and wrote fit an order that the promised model allows?

It finds Elle's anomalies and fractured reads, and from them the violated models (checkers/data/models.tsv). It decides read committed, read
atomic, causal consistency, snapshot isolation and serializability completely.

Idea: a register shows one version at a time, so unlike with lists the version order must be inferred, and is only partly known
(version_order.py). Every anomaly is a contradiction in what was observed, so there are no false alarms. But finding none does not show
validity: for that, an order of the transactions must be found and replayed (serial_order.py), or a complete search must succeed
(complete.py).

Example: T1 writes x = 1. T2 reads x = 1 and writes x = 2, so 1 precedes 2. After T2 has completed, T3 is invoked and reads x = 1. Then T3
-rw-> T2, and T2 precedes T3 in real time: G-single-item-realtime.

The verdict is unknown if a value is written twice to a key and the complete searches do not decide the history, if no read succeeded, or if
the model lies between those that are decided.

Source: Kingsbury & Alvaro, Elle, PVLDB 2020. The differences from Elle are in version_order.py (version orders that need no assumption),
versions.py (observed writers with unknown outcome) and phenomena.py (future-read, garbage-read, dirty-update).
"""

from __future__ import annotations

from splitbrain.checkers import lazy_getattr
from splitbrain.harness.check.interface.protocol import Model
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec

_SESSION_CHECKERS = [CheckerSpec("weak-isolation"), CheckerSpec("serial")]  # if only the order within sessions is known
MODELS = {
    "rw-register": Model(
        "strict-serializable",
        [CheckerSpec("rw-register")],
        "serializable",
        _SESSION_CHECKERS,
        words=frozenset({"txn"}),
        fits=lambda seen: seen.micro_op == "w",
    )
}

__getattr__ = lazy_getattr(__name__, RwRegister="checker", verify_witness="verifier")
