"""Explains why a node could not start or rejoin after a fault, from the line that it logged."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.mechanisms import Evidence
from splitbrain.harness.check.remedies import addresses
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.fixes import Change, Fix, FoundRisk
from splitbrain.harness.store.results import Results

RESTART, TORN_FILE = "restart", "torn-file"  # the mechanisms of repairs; the second needs a power cut
FULL_DISK = "full-disk"  # likewise; it needs a disk that was full
BROKEN_NODE_TYPES = frozenset({"not-recovered", "unexpected-exit"})


class Repair(NamedTuple):
    """A known reason why a node stays broken.

    line      what such a node logs
    is_fatal  no node gets past that line; otherwise it counts only on one that did not recover
    needs     a setting that a recorded risk must ask for; the change is then to the nodes with that risk
    """

    line: re.Pattern[str]
    mechanism: str
    says: str
    action: str
    change: Change
    cost: str
    is_fatal: bool = True
    needs: str = ""


REPAIRS = (
    Repair(  # https://github.com/redis/redis/issues/5177
        re.compile("Bad file format reading the append only file"),
        TORN_FILE,
        "the power cut damaged the unsynced end of the append-only file, so Redis refuses to start",
        "Back up the append-only files, and run redis-check-aof --fix on that file, or from Redis 7 on its manifest; "
        "from Redis 8.4, aof-load-corrupt-tail-max-size does so at the start",
        Change(obstacle="it discards data, and is needed only after a power cut"),
        "the writes from the damage on are lost",
        is_fatal=False,
    ),
    Repair(
        re.compile("Got fatal error 1236 from (master|source)"),
        TORN_FILE,
        "the power cut shortened the primary's unsynced binary log, so a replica that had read further stops with error 1236",
        "Set sync_binlog = 1, and rebuild that replica from the primary",
        Change("mysql", ("sync_binlog=1",), "A replica that has already stopped with error 1236 must still be rebuilt"),
        "each commit waits for the disk a second time",
        needs="sync_binlog=1",
    ),
    Repair(
        re.compile("Failed to open the relay log|Relay log read failure|Error initializing relay log position"),
        TORN_FILE,
        "the power cut damaged a replica's relay log, so it no longer replicates",
        "Set relay_log_recovery = ON, and replicate by GTID",
        Change("mysql", ("relay_log_recovery=ON",), "Without GTIDs, a replica may apply transactions twice after a power cut"),
        "a replica that restarts discards what it had not applied, even if it had acknowledged that, and must fetch it again",
        is_fatal=False,
    ),
    Repair(
        re.compile(r'pg_basebackup: (error: )?directory ".*" exists but is not empty'),
        RESTART,
        "a replica runs pg_basebackup at every start, which fails once it has data",
        "Run pg_basebackup only if the data directory has no global/pg_control",
        Change("pg_basebackup"),
        "a restart no longer gives a replica a fresh copy; to rebuild one, you must empty its data directory",
        is_fatal=False,
    ),
    Repair(  # https://github.com/redis/redis/pull/10146
        re.compile("the Sentinels have forgotten it"),
        RESTART,
        "the Sentinels forgot the old primary, as those before Redis 7.0 may if its host name does not resolve during the failover",
        "Upgrade the Sentinels to Redis 7.0 or later, or let them monitor a fixed IP address; REPLICAOF rejoins a forgotten server",
        Change(obstacle="it needs another image or fixed addresses"),
        "each Sentinel must be restarted once; fixed addresses need a subnet, and adding one stops all services on that network",
        is_fatal=False,
    ),
    Repair(
        re.compile("looks for all other nodes at their former addresses"),
        RESTART,
        "Docker gave every node another address, and Redis Cluster keeps only addresses in nodes.conf, so no node finds any other",
        addresses.FIX_ADDRESSES,
        addresses.NEEDS_SUBNET,
        addresses.FIXED_ADDRESS_COST,
        is_fatal=False,
    ),
    Repair(
        re.compile("Bad file format reading the append only file"),
        FULL_DISK,
        "the full disk left a gap in the append-only file, which Redis notices only at its next start, and then refuses to start",
        "Set appendfsync always; until then, run BGREWRITEAOF after a disk was full, before any restart",
        Change("redis", ("appendfsync=always",), "If a disk has been full since the last rewrite, run BGREWRITEAOF before the restart"),
        "each write waits for the disk, and Redis exits if the disk is full",
        is_fatal=False,
        needs="appendfsync=always",
    ),
    Repair(
        re.compile("Inconsisten(t by consensus|cy detected)"),
        FULL_DISK,
        "a Galera member that cannot apply a write leaves the cluster, but keeps running, so no restart policy brings it back",
        "Restart that member once there is space, and alert on the disks' use and on wsrep_ready",
        Change(obstacle="no setting makes it rejoin"),
        "it copies all data from another member",
        is_fatal=False,
    ),
    Repair(
        re.compile("Turning logging off for the whole duration"),
        FULL_DISK,
        "the server could not open its next binary log, and has stopped logging, so its replicas get no more writes",
        "Restart it once there is space, and rebuild its replicas; on MySQL, set binlog_error_action = ABORT_SERVER",
        Change(obstacle="the replicas must be rebuilt"),
        "each replica copies all data again; with ABORT_SERVER, the server exits if it cannot write that log",
    ),
    Repair(
        re.compile("alarm:NOSPACE|database space exceeded"),
        FULL_DISK,
        "etcd has raised its NOSPACE alarm, and refuses writes until that is disarmed",
        "Run etcdctl compact, defrag --cluster and alarm disarm; then set --auto-compaction-retention, or raise --quota-backend-bytes",
        Change(obstacle="the alarm is stored with the data"),
        "compaction discards old revisions, and a member that is defragmented serves nothing, and needs space for a second copy",
    ),
    Repair(  # https://github.com/nats-io/nats-server/issues/7654
        re.compile("critical write error: .*no space left on device|JetStream out of .*, will be DISABLED"),
        FULL_DISK,
        "after a failed write, NATS stores no more messages even if there is space, but keeps running, so Docker does not restart it",
        "Restart that server once there is space; give JetStream a disk of its own, and set max_file_store below its size",
        Change(obstacle="no setting makes it resume"),
        "a further disk, and messages are refused at that limit",
    ),
    Repair(  # https://github.com/rabbitmq/ra/issues/585
        re.compile(r"failed_to_start_child,ra_log_wal,\{badmatch,\{error,enospc\}"),
        FULL_DISK,
        "the full disk stopped RabbitMQ's Raft log for good, which also holds its users if it runs Khepri, the default from 4.2; "
        "it may then delete the messages of its classic queues, but keeps running, so Docker does not restart it",
        "Restart that server once there is space, and check its queues; raise disk_free_limit, and alert on the disks' use",
        Change(obstacle="no setting makes it resume"),
        "publishers are blocked earlier, and that does not help if another program fills the disk",
        is_fatal=False,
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


def select_repairs(case: Case, results: Results, evidence: Evidence, risks: Sequence[FoundRisk]) -> list[Fix]:
    """Return a fix for each known reason that a node has logged since the first fault that can cause it."""
    witnesses = [anomaly.witness for anomaly in results.anomalies if anomaly.type in BROKEN_NODE_TYPES]
    broken = {witness.get("node") for witness in witnesses}
    fixes = []
    for repair in REPAIRS:
        causes = _list_causes(repair, evidence)
        at_risk = [node for found in risks if found.risk.change and repair.needs in found.risk.change.settings for node in found.nodes]
        if not causes or (repair.needs and not at_risk):
            continue
        since = min(cause.start for cause in causes)
        suspects = [node for node in sorted(evidence.serving) if repair.is_fatal or node in broken]
        quoted = {witness.get("node") for witness in witnesses if repair.line.search(str(witness.get("line", "")))}
        if nodes := [node for node in suspects if node in quoted or _has_logged(case, node, repair.line, since)]:
            fixes.append(Fix(repair.says, repair.action, repair.mechanism, cost=repair.cost, nodes=at_risk or nodes, change=repair.change))
    return fixes


def _list_causes(repair: Repair, evidence: Evidence) -> list[FaultInterval]:
    """Return the run's faults after which a repair's line means what the repair says."""
    if repair.mechanism == FULL_DISK:
        return [fault for fault in evidence.faults if fault.kind == "disk_full"]
    if any(fault.impact.disk in ("damaged", "failing") for fault in evidence.faults):  # a bad disk causes the same lines as a crash
        return []
    return [crash for crash in evidence.crashes if repair.mechanism == RESTART or crash.impact.cuts_power]


def _has_logged(case: Case, node: str, pattern: re.Pattern[str], since: int) -> bool:
    lines = case.context.service_lines
    return lines is not None and any(pattern.search(line.text) for line in lines.read_node(node, since, case.context.events[-1]["time"]))
