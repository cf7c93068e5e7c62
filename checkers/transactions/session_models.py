"""What the models that include each process's order mean for transactions. Elle's table (data/models.tsv) gives them no anomalies.

linearizable        each transaction is one operation: strict-serializable
sequential          one order of the transactions keeps each process's order: strong-session-serializable
causal              causal-cerone, in which a process's earlier transactions are also causes (Biswas & Enea 2019)
PRAM, and the four  as for single operations, with each micro-op as one. They promise no isolation.
session guarantees
"""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.checkers.models import implied, load_model_table, prohibited

SEQUENTIAL, CAUSAL, PRAM = "sequential", "causal", "PRAM"
SESSION_SERIALIZABLE = "strong-session-serializable"
CAUSAL_VIOLATION = "causality-violation-process"
GUARANTEES = ("monotonic-reads", "monotonic-writes", "read-your-writes", "writes-follow-reads")
MICRO_OP_MODELS = (PRAM, *GUARANTEES)
# Each model, and the weakest isolation level that implies it.
SUFFICIENT_LEVELS = {
    **dict.fromkeys((SEQUENTIAL, PRAM), SESSION_SERIALIZABLE),
    **dict.fromkeys((CAUSAL, *GUARANTEES), "strong-session-snapshot-isolation"),
}
IMPOSSIBLE_READS = frozenset({"garbage-read", "G1a", "duplicate-elements"})


def list_prohibited_types(model: str) -> frozenset[str]:
    """Return the anomalies of transactions that violate a model, which may be any in the table."""
    if model == "linearizable":
        return prohibited("strict-serializable")
    if model == SEQUENTIAL:
        return prohibited(SESSION_SERIALIZABLE)
    if model == CAUSAL:
        missed_causes = {type_ for type_, meaning in load_model_table().meaning.items() if CAUSAL_VIOLATION in meaning}
        return prohibited("causal-cerone") | prohibited("strong-session-read-committed") | missed_causes
    if model in MICRO_OP_MODELS:
        return IMPOSSIBLE_READS | {name_violation(model)}
    return prohibited(model)


def name_violation(model: str) -> str:
    """Return the type of the anomaly that the check of causal consistency, or of one of MICRO_OP_MODELS, reports."""
    return {CAUSAL: CAUSAL_VIOLATION, PRAM: "nonpram"}.get(model, model)


def is_established(model: str, holding: Iterable[str]) -> bool:
    """Return whether a model follows from those that hold."""
    return not implied(holding).isdisjoint({model, SUFFICIENT_LEVELS.get(model)})


def list_violated_with(model: str) -> list[str]:
    """Return a violated session model, and then the isolation levels that imply it."""
    level = SUFFICIENT_LEVELS[model]
    return [model, *sorted(other for other, weaker in load_model_table().implies.items() if level in weaker)]
