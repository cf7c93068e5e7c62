"""The consistency models that MongoDB promises, according to its manual. They depend on the write concern and the read concern."""

from __future__ import annotations

from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise

MANUAL_URL = "https://www.mongodb.com/docs/manual"
TRANSACTIONS_URL, RECENCY_URL = f"{MANUAL_URL}/core/transactions/", f"{MANUAL_URL}/core/read-isolation-consistency-recency/"
WRITE_CONCERN_URL = f"{MANUAL_URL}/reference/write-concern/"
ROLLBACK_NOTE = (
    "The manual documents that writes acknowledged with w: 1 can be rolled back at a failover, and without j: true lost in a crash. A run "
    "reports that as invalid, to show what this option costs; -o w=majority prevents it."
)
NO_JOURNAL_NOTE = (
    "The manual documents that a standalone server acknowledges a write with w: 1 from its memory, so a crash can lose it. A run reports "
    "that as invalid, to show what this costs; -o w=1 -o journal=true prevents it."
)
REPLICATED_W1, UNJOURNALED = {"w": "1", "topology": "replica-set"}, {"w": "1", "topology": "standalone", "journal": False}
PROMISES = (
    Promise(
        TRANSACTIONS,
        "read-uncommitted",
        TRANSACTIONS_URL,
        'Read concern local "returns the most recent data available from the node but can be rolled back".',
        {"read_concern": "local"},
    ),
    Promise(
        TRANSACTIONS,
        "read-committed",
        TRANSACTIONS_URL,
        'With write concern majority, read concern majority "guarantees that operations have read majority-committed data".',
        {"read_concern": "majority", "w": "majority"},
    ),
    Promise(TRANSACTIONS, "read-committed", TRANSACTIONS_URL, ROLLBACK_NOTE, {"read_concern": "majority"}, waived=True),
    Promise(TRANSACTIONS, "snapshot-isolation", TRANSACTIONS_URL, ROLLBACK_NOTE, {"w": "1"}, waived=True),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        TRANSACTIONS_URL,
        'With write concern majority, read concern snapshot "guarantees that operations have read from a synchronized snapshot of '
        'majority-committed data". Write skew is allowed.',
    ),
    Promise(OBJECTS, "linearizable", WRITE_CONCERN_URL, ROLLBACK_NOTE, {**REPLICATED_W1, "read_concern": "linearizable"}, waived=True),
    Promise(OBJECTS, "eventual-consistency", WRITE_CONCERN_URL, ROLLBACK_NOTE, REPLICATED_W1, waived=True, loses_writes=True),
    Promise(OBJECTS, "linearizable", WRITE_CONCERN_URL, NO_JOURNAL_NOTE, {**UNJOURNALED, "read_concern": "linearizable"}, waived=True),
    Promise(OBJECTS, "eventual-consistency", WRITE_CONCERN_URL, NO_JOURNAL_NOTE, UNJOURNALED, waived=True, loses_writes=True),
    Promise(
        ("register", "visibility", "sequential", "causal", "causal-chain"),
        "causal",
        f"{MANUAL_URL}/core/causal-consistency-read-write-concerns/",
        'In causally consistent sessions, "only read operations with majority read concern and write operations with majority write '
        'concern can guarantee all four causal consistency guarantees".',
        {"causal": True, "read_concern": "majority", "w": "majority"},
    ),
    Promise(
        (OBJECTS, "sequential", "causal", "causal-chain", "causal-reverse"),
        "eventual-consistency",
        RECENCY_URL,
        "Reads with read concern local or majority may be stale, even on a member that claims to be the primary.",
        {"read_concern": ("local", "majority")},
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{MANUAL_URL}/reference/read-concern-linearizable/",
        'With write concern majority, read concern linearizable "enables multiple threads to perform reads and writes on a single '
        'document as if a single thread performed these operations in real time". On a standalone server, this client reads by a write.',
    ),
)
