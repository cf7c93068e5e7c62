"""What a node of PostgreSQL logs if it stays broken after a fault, and what repairs it."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.repairs import FULL_DISK, REJOIN, RESTART, Repair
from splitbrain.harness.core.verdicts.fixes import Change

REPAIRS = (
    Repair(
        re.compile(r'pg_basebackup: (error: )?directory ".*" exists but is not empty'),
        RESTART,
        "a replica runs pg_basebackup at every start, which fails once it has data",
        "Run pg_basebackup only if the data directory has no global/pg_control",
        Change("pg_basebackup"),
        "a restart no longer gives a replica a fresh copy; to rebuild one, you must empty its data directory",
        is_fatal=False,
    ),
    Repair(  # https://repmgr.org/docs/current/repmgr-node-rejoin.html
        re.compile('monitoring cluster primary "'),
        REJOIN,
        "repmgrd never demotes a former primary, so one that returns takes writes beside its successor",
        "Before a node starts PostgreSQL, let it ask its peers for a newer primary, and if there is one, run "
        "`repmgr node rejoin -d PEER --force-rewind` instead. A former primary that still runs must first be stopped",
        Change(obstacle="it is a change to your start script"),
        "the rewind discards the writes that only that node has, and needs wal_log_hints or data checksums, and a clean shutdown",
    ),
    Repair(
        re.compile(r'PANIC: +could not open file "pg_wal/[0-9A-F]{24}": No such file'),
        FULL_DISK,
        "the full disk tore a WAL record at a segment's end, and PostgreSQL has a bug by which a standby then crashes after the failover",
        "Alert on the disks' use; if that standby was restarted and follows again, as with Patroni, accept this finding",
        Change(obstacle="no setting prevents it"),
        "the crash can still happen, and that standby is then down until it has been restarted",
        is_fatal=False,
    ),
)
