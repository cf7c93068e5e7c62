"""Format transactions for messages, and build anomalies whose witnesses quote them.

All transaction checkers quote transactions in the same way. The caller formats the micro-ops, which differ for lists and registers.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from splitbrain.checkers.models import ruled_out, weakest
from splitbrain.checkers.transactions.edges import PROCESS, REALTIME
from splitbrain.checkers.transactions.txns import Mop, Txn, to_json_value
from splitbrain.harness.core.verdicts.verdict import Anomaly


def format_txn(name: str, txn: Txn, format_mop: Callable[[Mop], str]) -> str:
    """Format a transaction with its name, micro-ops, process and op indices. `format_mop` formats one micro-op."""
    ops = "–".join(f"#{index}" for index in txn.ops)
    outcome_note = "" if txn.outcome == "ok" else f", {txn.outcome}"
    return f"{name} = ({'; '.join(map(format_mop, txn.mops))}) by process {txn.process}, {ops}{outcome_note}"


def explain_order_edge(kind: int, first: Txn, second: Txn, first_name: str, second_name: str) -> str:
    """Return the sentence that explains a process-order or real-time edge."""
    if kind == PROCESS:
        return f"process {first.process} executed {first_name} (#{first.call}) before {second_name} (#{second.call})"
    assert kind == REALTIME
    return f"{first_name} had completed (#{first.ret}) before {second_name} was invoked (#{second.call})"


def list_ruled_out(type_: str) -> list[str]:
    """Return the models that an anomaly type rules out, the weakest first."""
    models = ruled_out([type_])
    weakest_models = weakest(models)
    return weakest_models + sorted(models - set(weakest_models))


def build_anomaly(
    type_: str, message: str, txns: dict[str, Txn], mop_to_json: Callable[[Mop], Any], witness: dict[str, Any], key: Any = None
) -> Anomaly:
    """Build an anomaly whose witness quotes these transactions by name.

    `mop_to_json` returns what a micro-op wrote or read. The entries of `witness` are added to the anomaly's witness, next to "txns".
    """
    ops = sorted({index for txn in txns.values() for index in txn.ops})
    quoted_txns = [
        {
            "name": name,
            "process": txn.process,
            "ops": txn.ops,
            "outcome": txn.outcome,
            "value": [[mop.kind, to_json_value(mop.key), mop_to_json(mop)] for mop in txn.mops],
        }
        for name, txn in txns.items()
    ]
    return Anomaly(type_, message, ops, key=key, rules_out=list_ruled_out(type_), witness={"txns": quoted_txns, **witness})
