"""The consistency models that MariaDB and MySQL promise, according to their manuals.

The model depends not only on the isolation level, but also on the product, its settings and the kind of cluster. The conditions refer to
`Mariadb.settings`, which adds these to the options: product, cluster (none, galera, single-primary or multi-primary), stale_reads,
lost_updates, and the servers' own innodb_snapshot_isolation.
"""

from __future__ import annotations

from splitbrain.harness.core.protocols.promise import OBJECTS, TRANSACTIONS, Promise
from splitbrain.targets.sql.client import OVERWRITTEN_APPENDS_NOTE, STALE_READ_SUBJECTS

MARIADB_URL = "https://mariadb.com/docs/server/reference/sql-statements/administrative-sql-statements/set-commands/set-transaction"
GALERA_URL = (
    "https://mariadb.com/docs/galera-cluster/reference/mariadb-galera-cluster-known-limitations#consistency-and-isolation-anomalies"
)
MYSQL_URL = "https://dev.mysql.com/doc/refman/en"
ISOLATION_LEVELS_URL, CONSISTENT_READ_URL = (
    f"{MYSQL_URL}/innodb-transaction-isolation-levels.html",
    f"{MYSQL_URL}/innodb-consistent-read.html",
)
GROUP_CONSISTENCY_URL = f"{MYSQL_URL}/group-replication-configuring-consistency-guarantees.html"
REPEATABLE, SERIALIZABLE = {"isolation": "repeatable-read"}, {"isolation": "serializable"}
IN_MYSQL, IN_MARIADB = {"product": "mysql"}, {"product": "mariadb"}
ONE_WRITER = {"cluster": ("none", "single-primary")}
OVERWRITES = {"appends": "computed", "lost_updates": True}
AT_REPLICAS = {"cluster": "none", "reads": "any"}
ONE_SNAPSHOT_NOTE = "The plain SELECTs of a REPEATABLE READ transaction read one snapshot, and this workload's readers do not write."
READ_COMMITTED_NOTE = "At READ COMMITTED each statement reads a fresh snapshot: lost updates, read skew and write skew are allowed."
SHARED_LOCKS_NOTE = "At SERIALIZABLE every SELECT of a transaction takes shared locks."
LATEST_ROWS_NOTE = (
    "A single statement on the primary reads and changes the latest committed rows. The manual allows a failover to an asynchronous "
    "replica to lose commits; a run still reports that as invalid."
)
UNFLUSHED_COMMITS_NOTE = (
    "The manual documents that a crash (0) or a power cut (2) can erase the last second of transactions. A run reports that as "
    "invalid, to show what this option costs; -o flush=1 prevents it."
)

PROMISES = (
    Promise(
        "list-append",
        "read-uncommitted",
        CONSISTENT_READ_URL,
        OVERWRITTEN_APPENDS_NOTE,
        {**IN_MYSQL, **OVERWRITES},
        overwrites=True,
    ),
    Promise(
        "list-append",
        "read-uncommitted",
        f"{MARIADB_URL}#traditional-locking-behavior",
        OVERWRITTEN_APPENDS_NOTE,
        {**IN_MARIADB, **OVERWRITES},
        overwrites=True,
    ),
    Promise(
        "long-fork",
        "snapshot-isolation",
        CONSISTENT_READ_URL,
        ONE_SNAPSHOT_NOTE,
        {**IN_MYSQL, **REPEATABLE, **ONE_WRITER, "reads": "primary"},
    ),
    Promise(
        "long-fork",
        "snapshot-isolation",
        f"{MARIADB_URL}#repeatable-read",
        ONE_SNAPSHOT_NOTE,
        {**IN_MARIADB, **REPEATABLE, "cluster": "none", "reads": "primary"},
    ),
    Promise(
        TRANSACTIONS,
        "read-committed",
        GALERA_URL,
        "Galera has a variant of snapshot isolation that allows lost updates, also in a healthy cluster; locks hold on one member only.",
        {"cluster": "galera"},
    ),
    Promise(
        TRANSACTIONS,
        "read-committed",
        f"{MYSQL_URL}/group-replication-limitations.html",
        "A MySQL group with several primaries ignores gap locks and does not support SERIALIZABLE; the manual recommends READ COMMITTED.",
        {"cluster": "multi-primary"},
    ),
    Promise(TRANSACTIONS, "serializable", ISOLATION_LEVELS_URL, SHARED_LOCKS_NOTE, {**IN_MYSQL, **SERIALIZABLE, "reads": "primary"}),
    Promise(
        TRANSACTIONS,
        "read-committed",
        CONSISTENT_READ_URL,
        "MySQL's snapshot applies to SELECT, not to statements that write: REPEATABLE READ allows lost updates, read skew, write skew "
        "and reads that change after a write. Isolation levels hold on one server. For stronger isolation: -o isolation=serializable -o "
        "reads=primary.",
        IN_MYSQL,
    ),
    Promise(
        TRANSACTIONS, "serializable", f"{MARIADB_URL}#serializable", SHARED_LOCKS_NOTE, {**IN_MARIADB, **SERIALIZABLE, "reads": "primary"}
    ),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        f"{MARIADB_URL}#serializable",
        "Locks hold on one server: a transaction on a replica reads an earlier state of the primary.",
        {**IN_MARIADB, **SERIALIZABLE},
    ),
    Promise(
        TRANSACTIONS,
        "snapshot-isolation",
        f"{MARIADB_URL}#snapshot-isolation-and-dml-operations",
        "MariaDB rolls back a transaction that changes a row which changed since its snapshot. This is the default since version 11.6.2.",
        {**IN_MARIADB, **REPEATABLE, "innodb_snapshot_isolation": "on"},
    ),
    Promise(
        TRANSACTIONS,
        "read-committed",
        f"{MARIADB_URL}#traditional-locking-behavior",
        "Without innodb_snapshot_isolation, MariaDB's writes work on the latest rows and not on the snapshot: REPEATABLE READ allows lost "
        "updates, read skew, write skew and reads that change after a write.",
        {**IN_MARIADB, **REPEATABLE},
    ),
    Promise(TRANSACTIONS, "read-committed", f"{MARIADB_URL}#read-committed", READ_COMMITTED_NOTE),
    Promise(
        STALE_READ_SUBJECTS,
        "eventual-consistency",
        GALERA_URL,
        "A Galera member may lack an acknowledged write unless wsrep_sync_wait makes statements wait.",
        {"cluster": "galera", "stale_reads": True},
    ),
    Promise(
        OBJECTS,
        "linearizable",
        "https://mariadb.com/docs/server/server-usage/storage-engines/innodb/innodb-system-variables#innodb_flush_log_at_trx_commit",
        UNFLUSHED_COMMITS_NOTE,
        {**IN_MARIADB, "flush": (0, 2), "reads": "primary"},
        waived=True,
        loses_writes=True,
    ),
    Promise(
        OBJECTS,
        "linearizable",
        f"{MYSQL_URL}/innodb-parameters.html#sysvar_innodb_flush_log_at_trx_commit",
        UNFLUSHED_COMMITS_NOTE,
        {**IN_MYSQL, "flush": (0, 2), "reads": "primary", "cluster": "none"},
        waived=True,
        loses_writes=True,
    ),
    Promise(OBJECTS, "linearizable", GALERA_URL, "With wsrep_sync_wait a member catches up before it answers.", {"cluster": "galera"}),
    Promise(
        STALE_READ_SUBJECTS,
        "eventual-consistency",
        GROUP_CONSISTENCY_URL,
        "A member of a MySQL group may return outdated values unless group_replication_consistency makes transactions wait.",
        {"cluster": ("single-primary", "multi-primary"), "stale_reads": True},
    ),
    Promise(
        OBJECTS,
        "linearizable",
        GROUP_CONSISTENCY_URL,
        "With group_replication_consistency=BEFORE a transaction waits for all that precede it.",
        {"cluster": ("single-primary", "multi-primary")},
    ),
    Promise(
        STALE_READ_SUBJECTS,
        "eventual-consistency",
        CONSISTENT_READ_URL,
        "A replica's snapshot contains only the transactions that it has applied.",
        {**IN_MYSQL, **AT_REPLICAS},
    ),
    Promise(OBJECTS, "linearizable", CONSISTENT_READ_URL, LATEST_ROWS_NOTE, IN_MYSQL, ends_at_failover=True),
    Promise(
        STALE_READ_SUBJECTS,
        "eventual-consistency",
        MARIADB_URL,
        "A replica's snapshot contains only the transactions that it has applied.",
        AT_REPLICAS,
    ),
    Promise(OBJECTS, "linearizable", MARIADB_URL, LATEST_ROWS_NOTE, ends_at_failover=True),
)
MYSQL_PROMISES = tuple(promise for promise in PROMISES if promise.source.startswith(MYSQL_URL))
