"""Plain-language descriptions of consistency models and anomalies, for readers who do not know their names.

"G-single" means little to someone who must decide, but "a transaction missed a write" does. The keys are the names in results.json, and a
name without an entry is shown alone. A checker's module declares its own anomalies in MEANS.
"""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.core.settings.registry import collect_declarations
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.verdict import Anomaly

MODELS: dict[str, str] = {
    "linearizable": "each operation takes effect at one instant between its request and its response",
    "sequential": "all clients see the same order of operations, and it respects each client's own order",
    "causal": "a client that sees a write also sees every write that it depends on",
    "PRAM": "every client sees each client's writes in the order they were made",
    "read-your-writes": "a client sees its own writes",
    "monotonic-reads": "a client never sees an older state than before",
    "monotonic-writes": "a client's writes take effect in the order they were made",
    "writes-follow-reads": "a client's write is ordered after the writes that it has read",
    "strict-serializable": "transactions behave as if run one at a time, in real-time order",
    "strong-session-serializable": "transactions behave as if run one at a time, respecting each client's order",
    "serializable": "transactions behave as if run one at a time, in some order",
    "strong-snapshot-isolation": "a transaction reads one snapshot, the latest at its start",
    "strong-session-snapshot-isolation": "a transaction reads one snapshot, which includes its client's earlier transactions",
    "snapshot-isolation": "a transaction reads one snapshot, and never overwrites a write that it has not seen",
    "repeatable-read": "values that a transaction has read do not change before it ends",
    "consistent-view": "a transaction sees a consistent state",
    "cursor-stability": "no update overwrites another one that it has not seen",
    "read-atomic": "a transaction's writes are visible all together or not at all",
    "read-committed": "a transaction reads only committed data",
    "read-uncommitted": "writes of different transactions are not interleaved",
}
WORKLOAD_RULES: dict[str, str] = {  # what these workloads require when their model is linearizable, which alone says little about them
    "total-queue": "every acknowledged element is dequeued, in any order",
    "lock": "only the client that acquired a lock last may hold or use it",
    "mutex": "a lock never has two holders at once",
    "set": "a read returns every element whose add was acknowledged before the read began",
    "counter": "a read includes every increment that was acknowledged before the read began",
    "queue": "elements are dequeued once each, in the order they were enqueued",
    "unique-ids": "no id is issued twice",
    "watch": "a watcher gets every write once and in order, also after it resumes",
}
# What the checkers test that can refute a consistency model, but cannot show that it holds.
CHECKER_RULES: dict[str, str] = {
    "bank": "every read shows the right total, and no forbidden debt",
    "causal": "each operation of a chain sees those before it",
    "causal-reverse": "a read that sees an insert also sees those that had completed before it began",
    "counter": "a read lies between the least and the most that can have been added",
    "echo": "every value comes back as it was sent",
    # Whatever the model is called, a log's polls may be stale, and the sends of its transactions may interleave.
    "log": "no acknowledged record is lost, duplicated, skipped or reordered, and no aborted one is polled",
    "long-fork": "no two reads see two writes in opposite orders",
    "monotonic": "a value that is only incremented never decreases",
    "orders": "each unit is sold once, and nothing that was acknowledged is lost",
    "predicate-g2": "at most one of the inserts that find a key free succeeds",
    "replicas": "all nodes hold the same data at the end",
    "set-full": "no acknowledged element is lost, duplicated or invented",
    "staleness": "no read is older than the bound, if one is given",
    "total-queue": WORKLOAD_RULES["total-queue"],
    "unique-ids": WORKLOAD_RULES["unique-ids"],
    "watch": WORKLOAD_RULES["watch"],
}
CYCLE_MEANINGS: dict[str, str] = {
    "G0": "transactions overwrote each other's writes in conflicting orders",
    "G1c": "transactions each depend on another's writes, so none can have come first",
    "G-single": "a transaction missed a write of another one that must have come before it",
    "G-nonadjacent": "transactions read snapshots that fit no single order",
    "G2": "transactions missed each other's writes, so no serial order explains them",
}
ANOMALY_MEANINGS: dict[str, str] = {
    # registers and objects; after the slash: the kind
    "nonlinearizable": "no order of the operations explains their results",
    "nonlinearizable/stale-read": "a read returned a value that had already been overwritten",
    "nonlinearizable/future-read": "a read returned a value before it was written",
    "nonlinearizable/unwritten-value": "a read returned a value that was never written",
    "nonlinearizable/lost-update": "an update overwrote another one that it had not seen",
    "nonlinearizable/contradictory-reads": "two reads contradict each other",
    "nonlinearizable/fresh": "an element was removed that was never added",
    "nonlinearizable/repeat": "an element was removed twice",
    "nonlinearizable/order": "an element was removed out of order",
    "nonlinearizable/empty": "a collection was reported as empty while it had elements",
    "nonlinearizable/lost": "an element was missing although it had been added",
    "nonlinearizable/held-twice": "a lock was granted to a second client while the first still held it",
    "nonlinearizable/held-twice-lost": "two clients held a lock at once, and one overwrote the other's update",
    "nonlinearizable/lost-change": "an update to data protected by a lock was lost",
    "nonsequential": "no single order that respects each client's own order explains the results",
    "noncausal": "a client saw a write, but not an earlier write that it depends on",
    "nonpram": "a client saw another client's writes out of order",
    "nonconvergent": "clients permanently disagree about the order of writes",
    "read-your-writes": "a client did not see its own write",
    "monotonic-reads": "a client saw an older state than before",
    "monotonic-writes": "a client's writes took effect out of order",
    "writes-follow-reads": "a write was ordered before a write that its client had already read",
    "too-stale": "a read was older than allowed",
    # sets, queues, logs
    "lost-write": "an acknowledged write is missing",
    "stale-read": "a read missed a write that had been acknowledged",
    "duplicate-element": "an element appeared twice",
    "phantom-element": "an element appeared that was never added",
    "resurrected": "a removed element reappeared",
    "duplicate": "a message was in the log twice",
    "inconsistent-offsets": "two messages had the same offset in the log",
    "poll-skip": "a consumer skipped messages",
    "nonmonotonic-poll": "a consumer received messages again or out of order",
    "nonmonotonic-send": "a producer's messages are out of order in the log",
    "unseen": "a message was acknowledged, but no consumer received it",
    "precommitted-read": "a consumer saw a message before it was committed",
    # transactions
    **CYCLE_MEANINGS,
    "G-single-item-realtime": "a transaction missed a write that came before it in real time, as in a stale read",
    "G-single-item-process": "a transaction missed a write that came before it by the order of a client's own requests",
    "G1a": "a transaction read a write of an aborted transaction",
    "G1b": "a transaction read an intermediate value that its writer later overwrote",
    "internal": "a transaction's read contradicts its own earlier reads or writes",
    "future-read": "a value was read before it was written",
    "dirty-update": "a transaction built on a write of an aborted transaction",
    "duplicate-elements": "an append took effect twice",
    "incompatible-order": "two reads show the same appends in different orders",
    "lost-update": "two transactions read the same value and both updated it, so one missed the other's update",
    "cyclic-versions": "no order of a key's versions explains the reads",
    "garbage-read": "a read returned a value that was never written",
    "fractured-read": "a transaction saw only some of another transaction's writes",
    "fractured-read-process": "a transaction saw only some of another's writes, or missed an earlier write of its client",
    "non-monotonic-read": "a transaction saw an older state than before",
    "causality-violation": "a transaction saw a write, but not an earlier write that it depends on",
    "nonserializable": "no order of the transactions explains what they read",
    "not-snapshot-isolated": "no sequence of snapshots explains what transactions read",
    "long-fork": "transactions saw two writes in opposite orders",
    "causal-reverse": "a later write was visible while an earlier one was not",
    "duplicate-id": "an id was issued twice",
    "replica-divergence": "replicas hold different data",
    # runs
    "not-recovered": "a node or an operation did not recover after all faults were healed",
    "stays-down": "a needed service does not come back by itself after a reboot or a restart",
    "erases-data": "a node empties its data folder when it starts, even if the primary is away",
    "step-failed": "a step of the applied override failed",
    "chore-failed": "a healthy server fails at its background work, such as archiving or saving",
    "login-removed": "after the change, a server no longer demands a password",
    "latency-too-high": "the p99 latency exceeded the limit",
    "outage-too-long": "writes or reads were down for longer than the limit",
    "majority-outage": "the system stopped serving for longer than it promises, although a majority of its nodes was healthy",
    "unexpected-exit": "a node's process exited although no fault had killed it",
    "log-pattern": "a node's log has a line that matches a forbidden pattern",
}
NOUNS: dict[str, str] = {  # the usual names of types, for counting them; other types are counted as violations
    "lost-write": "lost write",
    "lost-update": "lost update",
    "stale-read": "stale read",
    "fractured-read": "fractured read",
    "fractured-read-process": "violation",  # it includes a client that misses its own write, where nothing is fractured
    "dirty-update": "dirty update",
    "long-fork": "long fork",
    "G1a": "aborted read",
    "G1b": "intermediate read",
    "internal": "internal inconsistency",
    "unexpected-exit": "unexpected exit",
    **dict.fromkeys(CYCLE_MEANINGS, "dependency cycle"),
}
OWN_WRITE_TYPES = ("fractured-read-process", "causality-violation-process")  # what the checkers call a missed own write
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
    if misses_own_write(anomaly):
        return ANOMALY_MEANINGS["read-your-writes"]
    return describe_anomaly_type(anomaly.type, anomaly.kind)


def misses_own_write(anomaly: Anomaly) -> bool:
    """Return whether a cycle rests on one missed write, which the reader's own process had made before."""
    if anomaly.type not in OWN_WRITE_TYPES:
        return False
    misses = [edge for edge in anomaly.witness.get("edges", ()) if edge["kind"] in ("rw", "forced")]
    if len(misses) != 1:
        return False
    (miss,) = misses
    # An rw edge leads from the reader to the writer. A forced edge begins at the writer, and names the reader.
    names = (miss["from"], miss.get("reader", miss["to"]))
    processes = [txn["process"] for txn in anomaly.witness["txns"] if txn["name"] in names]
    return len(processes) == 2 and processes[0] == processes[1]


def describe_anomaly_type(type_: str, kind: str | None = None) -> str:
    """Return the description of an anomaly type as a lower-case sentence, or "" if it has none."""
    table = ANOMALY_MEANINGS | {name: text for texts in collect_declarations("checkers", "MEANS").values() for name, text in texts.items()}
    return table.get(f"{type_}/{kind}") or table.get(type_) or table.get(_get_base_type(type_), "")


def format_anomaly_count(type_: str, count: int) -> str:
    """Count anomalies by their usual name: `1 lost update`, `14 dependency cycles`, `3 violations`."""
    noun = NOUNS.get(type_) or NOUNS.get(_get_base_type(type_), "violation")
    return format_count(count, noun, f"{noun[:-1]}ies" if noun.endswith("y") else "")


def name_guarantee(model: str) -> str:
    """Return a model's name as a noun: `linearizability`, `causal consistency`, `snapshot-isolation`."""
    if model.endswith("izable"):
        return f"{model.removesuffix('able')}ability"
    return f"{model} consistency" if model in ("sequential", "causal", "eventual", "PRAM") else model


def _get_base_type(type_: str) -> str:
    base_type = type_.removeprefix("int-")
    for suffix in SUFFIXES:
        base_type = base_type.removesuffix(suffix)
    return base_type
