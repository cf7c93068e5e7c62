"""Rw-register: transactions that read registers and write unique values to them.

Ops        txn [["w", k, v], ["r", k, null -> v], ..]
Values     count from 1 within each key, so each is written once, and a read identifies the transaction that it saw
Load       as list-append: 1 to 4 micro-ops over 10 live keys, key i half as often as key i - 1
Final      every key is read on every node
Checker    rw-register: strict serializability and all weaker models
Needs      RegisterTransactions; with interactive=true InteractiveTransactions
"""

from __future__ import annotations

from typing import ClassVar

from splitbrain.harness.core.protocols.capabilities import RegisterTransactions
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.workloads.list_append import ListAppendWorkload

INTERACTIVE = ListAppendWorkload.options["interactive"]


class RwRegisterWorkload(ListAppendWorkload):
    """Transactions over registers."""

    name: ClassVar[str] = "rw-register"
    title: ClassVar[str] = "transactions that read and write registers; strict-serializable"
    write: ClassVar[str] = "w"
    capability: ClassVar[type] = RegisterTransactions

    def judges(self) -> list[CheckerSpec]:
        """Check for cycles and other anomalies of registers."""
        return [CheckerSpec("rw-register")]
