"""Plain-language descriptions of consistency models and anomalies, for readers who do not know their names.

"G-single" means little to someone who must decide, but "a transaction missed a change" does. The keys are the names in results.json, and a
name without an entry is shown alone. A checker's module declares its own anomalies in MEANS.
"""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.core.registry import collect_declarations
from splitbrain.harness.core.verdict import Anomaly

MODELS: dict[str, str] = {
    "linearizable": "each operation takes effect at one moment between its call and its answer",
    "sequential": "all clients see one order of operations, in which each client's own are in its order",
    "causal": "who sees a change also sees all that it was based on",
    "PRAM": "all see one client's writes in its order",
    "read-your-writes": "a client sees what it has written",
    "monotonic-reads": "a client never sees an older state than before",
    "monotonic-writes": "a client's writes take effect in its order",
    "writes-follow-reads": "what a client writes comes after what it has read",
    "strict-serializable": "transactions take effect one after the other, in real time",
    "strong-session-serializable": "transactions take effect one after the other, each client's in its order",
    "serializable": "transactions take effect one after the other, in some order",
    "strong-snapshot-isolation": "a transaction reads one state of the database, the latest when it began",
    "strong-session-snapshot-isolation": "a transaction reads one state of the database, with all that its client did before",
    "snapshot-isolation": "a transaction reads one state of the database, and never overwrites a change that it has not seen",
    "repeatable-read": "what a transaction has read does not change until its end",
    "consistent-view": "what a transaction reads fits together",
    "cursor-stability": "no update overwrites another one that it has not seen",
    "read-atomic": "a transaction's changes are seen all together or not at all",
    "read-committed": "a transaction reads only what others have committed",
    "read-uncommitted": "no two transactions mix their writes",
}
CYCLE_MEANINGS: dict[str, str] = {
    "G0": "transactions mixed their writes",
    "G1c": "transactions saw each other's changes, so neither was first",
    "G-single": "a transaction saw the results of a change, but not the change itself",
    "G-nonadjacent": "transactions read states that do not fit into one history",
    "G2": "transactions decided on old values: each missed what another one wrote",
}
ANOMALY_MEANINGS: dict[str, str] = {
    # registers and objects; after the slash: the kind
    "nonlinearizable": "no order of the operations explains their answers",
    "nonlinearizable/stale-read": "a read returned a value that had been overwritten",
    "nonlinearizable/future-read": "a read returned a value before it was written",
    "nonlinearizable/unwritten-value": "a read returned a value that nobody had written",
    "nonlinearizable/lost-update": "an update overwrote another one that it had not seen",
    "nonlinearizable/contradictory-reads": "two reads contradict each other",
    "nonlinearizable/fresh": "an element came out that nobody had put in",
    "nonlinearizable/repeat": "an element came out twice",
    "nonlinearizable/order": "an element came out before its turn",
    "nonlinearizable/empty": 'the answer was "empty", but it was not',
    "nonlinearizable/lost": "an element was missing although it had been added",
    "nonlinearizable/held-twice": "a lock was given to a second client while the first still had it",
    "nonlinearizable/held-twice-lost": "two clients had a lock at once, and one overwrote the other's change",
    "nonlinearizable/lost-change": "a change of what a lock protects was lost",
    "nonsequential": "no order that respects each client's own explains the answers",
    "noncausal": "a client saw a change, but not what it was based on",
    "nonpram": "a client saw another one's writes in a wrong order",
    "nonconvergent": "clients disagree for good about the order of writes",
    "read-your-writes": "a client did not see its own write",
    "monotonic-reads": "a client saw an older state than before",
    "monotonic-writes": "a client's writes took effect in a wrong order",
    "writes-follow-reads": "a write came before the one that it was based on",
    "too-stale": "a read was older than allowed",
    # sets, queues, logs
    "lost-write": "an acknowledged write is missing",
    "stale-read": "a read missed a write that had been acknowledged",
    "duplicate-element": "an element was there twice",
    "phantom-element": "an element appeared that nobody had added",
    "resurrected": "a removed element came back",
    "duplicate": "a message was in the log twice",
    "inconsistent-offsets": "two messages had one place in the log",
    "poll-skip": "a consumer skipped messages",
    "nonmonotonic-poll": "a consumer was given messages again, or in a wrong order",
    "nonmonotonic-send": "a producer's messages are in the log in a wrong order",
    "unseen": "a message was acknowledged, and no consumer got it",
    "precommitted-read": "a consumer saw a message before it was committed",
    # transactions
    **CYCLE_MEANINGS,
    "G1a": "a transaction saw changes of one that was rolled back",
    "G1b": "a transaction saw a value that another one replaced before its end",
    "internal": "a transaction read what does not follow from its own earlier reads and writes",
    "future-read": "a value was read before it was written",
    "dirty-update": "a transaction built on changes of one that was rolled back",
    "duplicate-elements": "an append took effect twice",
    "incompatible-order": "two reads show the same appends in different orders",
    "lost-update": "two transactions changed the same value, and one did not see the other's change",
    "cyclic-versions": "no order of a key's versions explains the reads",
    "garbage-read": "a read returned a value that nobody had written",
    "fractured-read": "a transaction saw only a part of another one's changes",
    "non-monotonic-read": "a transaction saw an older state than before",
    "causality-violation": "a transaction saw a change, but not what it was based on",
    "nonserializable": "no order of the transactions explains what they read",
    "not-snapshot-isolated": "no states of the database explain what transactions read",
    "long-fork": "transactions saw two changes in different orders",
    "causal-reverse": "a later change was seen, and an earlier one was not",
    "duplicate-id": "an id was given twice",
    "replica-divergence": "replicas hold different data",
    # runs
    "not-recovered": "a node did not serve again after all faults were over",
    "unexpected-exit": "a node's process ended, and no fault had ended it",
    "log-pattern": "a node's log has a line that must not be there",
}
SUFFIXES = ("-realtime", "-process", "-item")  # variants of a cycle type, which share its description


def describe_model(name: str) -> str:
    """Return what a consistency model guarantees, or "" if it has no description."""
    return MODELS.get(name, "")


def describe_anomaly(anomaly: Anomaly, user_meanings: Mapping[str, str]) -> str:
    """Return the description of an anomaly. The given descriptions, which come from users' checkers, take precedence."""
    if anomaly.type in user_meanings:
        return user_meanings[anomaly.type]
    if anomaly.failed and anomaly.type not in ("G1a", "dirty-update"):
        return "a value was seen whose only write is recorded as failed"
    return describe_anomaly_type(anomaly.type, anomaly.kind)


def describe_anomaly_type(type_: str, kind: str | None = None) -> str:
    """Return the description of an anomaly type as a lower-case sentence, or "" if it has none."""
    table = ANOMALY_MEANINGS | {name: text for texts in collect_declarations("checkers", "MEANS").values() for name, text in texts.items()}
    base_type = type_.removeprefix("int-")
    for suffix in SUFFIXES:
        base_type = base_type.removesuffix(suffix)
    return table.get(f"{type_}/{kind}") or table.get(type_) or table.get(base_type, "")
