"""The consistency models that PostgreSQL promises, according to its manual.

The model depends on the isolation level of the run's sessions, and on where they read.
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.targets.postgres.connection import DOCS_URL
from splitbrain.targets.sql.client import OVERWRITTEN_APPENDS_NOTE, STALE_READ_SUBJECTS

ISOLATION_LEVELS_URL, HOT_STANDBY_URL = f"{DOCS_URL}/transaction-iso.html", f"{DOCS_URL}/hot-standby.html"
ASYNC_COMMIT_URL = f"{DOCS_URL}/wal-async-commit.html"
UNSYNCED_COMMITS_NOTE = (
    "The manual documents that a crash loses commits that did not wait for the disk. A run reports them as invalid, to show what this "
    "option costs; -o commit=on -o fsync=true prevents them."
)
READ_COMMITTED = ("read-committed", "read-uncommitted")  # the second behaves like the first, and may be a server's own level
PROMISES = (
    Promise(
        "list-append",
        "read-uncommitted",
        f"{ISOLATION_LEVELS_URL}#XACT-READ-COMMITTED",
        OVERWRITTEN_APPENDS_NOTE,
        {"appends": "computed", "isolation": READ_COMMITTED},
        overwrites=True,
    ),
    Promise(
        TRANSACTIONS,
        "serializable",
        f"{ISOLATION_LEVELS_URL}#XACT-SERIALIZABLE",
        "Committed transactions have the effect of some serial order.",
        {"isolation": "serializable", "reads": "primary"},
    ),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        f"{HOT_STANDBY_URL}#HOT-STANDBY-CAVEATS",
        "A standby does not support SERIALIZABLE: transactions there use REPEATABLE READ.",
        {"isolation": "serializable"},
    ),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        f"{ISOLATION_LEVELS_URL}#XACT-REPEATABLE-READ",
        "REPEATABLE READ is snapshot isolation, which allows write skew.",
        {"isolation": "repeatable-read"},
    ),
    Promise(
        TRANSACTIONS,
        "read-committed",
        f"{ISOLATION_LEVELS_URL}#XACT-READ-COMMITTED",
        "Each statement sees what was committed before it began: lost updates, read skew and write skew are allowed.",
    ),
    Promise(
        STALE_READ_SUBJECTS,
        "eventual-consistency",
        f"{HOT_STANDBY_URL}#HOT-STANDBY-USERS",
        "Data on a standby is eventually consistent with the primary.",
        {"reads": "any"},
    ),
    Promise(OBJECTS, "linearizable", ASYNC_COMMIT_URL, UNSYNCED_COMMITS_NOTE, {"commit": ("off", "mixed")}, waived=True, loses_writes=True),
    Promise(OBJECTS, "linearizable", ASYNC_COMMIT_URL, UNSYNCED_COMMITS_NOTE, {"fsync": False}, waived=True, loses_writes=True),
    Promise(
        OBJECTS,
        "linearizable",
        f"{DOCS_URL}/sql-createtable.html#SQL-CREATETABLE-UNLOGGED",
        "The manual documents that a crash or a failover empties unlogged tables. A run reports that as invalid; omit -o unlogged=true.",
        {"unlogged": True},
        waived=True,
        loses_writes=True,
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{ISOLATION_LEVELS_URL}#XACT-READ-COMMITTED",
        "A single statement on the primary sees all that was committed before it began, and writers of a row wait for each other. "
        "The manual allows a failover to an asynchronous standby to lose commits; a run still reports that as invalid.",
        ends_at_failover=True,
    ),
)
