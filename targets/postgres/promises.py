"""The consistency models that PostgreSQL promises, according to its manual.

The model depends on the isolation level of the run's sessions, and on where they read.
"""

from __future__ import annotations

from splitbrain.harness.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.targets.postgres.wire import DOCS
from splitbrain.targets.sql_client import OVERWRITTEN, READERS

LEVELS, STANDBYS = f"{DOCS}/transaction-iso.html", f"{DOCS}/hot-standby.html"
ASYNCHRONOUS = f"{DOCS}/wal-async-commit.html"
UNSYNCED = (
    "The manual documents that a crash loses commits that did not wait for the disk. A run reports them as invalid, to show what this "
    "option costs; -o commit=on -o fsync=true prevents them."
)
PROMISES = (
    Promise(
        "list-append",
        "read-uncommitted",
        f"{LEVELS}#XACT-READ-COMMITTED",
        OVERWRITTEN,
        {"appends": "computed", "isolation": "read-committed"},
    ),
    Promise(
        TRANSACTIONS,
        "serializable",
        f"{LEVELS}#XACT-SERIALIZABLE",
        "Committed transactions have the effect of some serial order.",
        {"isolation": "serializable", "reads": "primary"},
    ),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        f"{STANDBYS}#HOT-STANDBY-CAVEATS",
        "A standby has no SERIALIZABLE: transactions there use REPEATABLE READ.",
        {"isolation": "serializable"},
    ),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        f"{LEVELS}#XACT-REPEATABLE-READ",
        "REPEATABLE READ is snapshot isolation, which allows write skew.",
        {"isolation": "repeatable-read"},
    ),
    Promise(
        TRANSACTIONS,
        "read-committed",
        f"{LEVELS}#XACT-READ-COMMITTED",
        "Each statement sees what was committed before it began: lost updates, read skew and write skew are allowed.",
    ),
    Promise(
        READERS,
        "eventual-consistency",
        f"{STANDBYS}#HOT-STANDBY-USERS",
        "Data on a standby is eventually consistent with the primary.",
        {"reads": "any"},
    ),
    Promise(OBJECTS, "linearizable", ASYNCHRONOUS, UNSYNCED, {"commit": ("off", "mixed")}, waived=True),
    Promise(OBJECTS, "linearizable", ASYNCHRONOUS, UNSYNCED, {"fsync": False}, waived=True),
    Promise(
        OBJECTS,
        "linearizable",
        f"{LEVELS}#XACT-READ-COMMITTED",
        "A single statement on the primary sees all that was committed before it began, and writers of a row wait for each other. "
        "The manual allows a failover to an asynchronous standby to lose commits; a run still reports that as invalid.",
    ),
)
