"""Explains why a node could not start or rejoin after a fault, from the line that it logged."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.losses.mechanisms import Evidence
from splitbrain.harness.core.fixes import Change, Fix, FoundRisk
from splitbrain.harness.store.results import Results

RESTART, TORN_FILE = "restart", "torn-file"  # the mechanisms of repairs; the second needs a power cut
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
    cost: str = ""
    is_fatal: bool = True
    needs: str = ""


REPAIRS = (
    Repair(  # https://github.com/redis/redis/issues/5177
        re.compile("Bad file format reading the append only file"),
        TORN_FILE,
        "the power cut damaged the unsynced end of the append-only file, so Redis refuses to start",
        "Back that file up, and run redis-check-aof --fix on it; from Redis 8.4, aof-load-corrupt-tail-max-size does so at the start",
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
        "a replica that restarts must fetch again what it had not applied",
        is_fatal=False,
    ),
    Repair(
        re.compile(r'pg_basebackup: (error: )?directory ".*" exists but is not empty'),
        RESTART,
        "a replica runs pg_basebackup at every start, which fails once it has data",
        "Run pg_basebackup only if the data directory has no global/pg_control",
        Change("pg_basebackup"),
        is_fatal=False,
    ),
    Repair(  # https://github.com/redis/redis/pull/10146
        re.compile("the Sentinels have forgotten it"),
        RESTART,
        "the Sentinels forgot the old primary, as those before Redis 7.0 may if its host name does not resolve during the failover",
        "Upgrade the Sentinels to Redis 7.0 or later, or let them monitor a fixed IP address; REPLICAOF rejoins a forgotten server",
        Change(obstacle="it needs another image or fixed addresses"),
        is_fatal=False,
    ),
)


def select_repairs(case: Case, results: Results, evidence: Evidence, risks: Sequence[FoundRisk]) -> list[Fix]:
    """Return a fix for each known reason that a node has logged since the first crash."""
    has_bad_disk = any(fault.impact.disk in ("damaged", "failing") for fault in evidence.faults)  # it causes the same lines
    if not evidence.crashes or has_bad_disk:
        return []
    witnesses = [anomaly.witness for anomaly in results.anomalies if anomaly.type in BROKEN_NODE_TYPES]
    broken = {witness.get("node") for witness in witnesses}
    fixes = []
    for repair in REPAIRS:
        crashes = [crash for crash in evidence.crashes if repair.mechanism == RESTART or crash.impact.cuts_power]
        at_risk = [node for found in risks if found.risk.change and repair.needs in found.risk.change.settings for node in found.nodes]
        if not crashes or (repair.needs and not at_risk):
            continue
        since = min(crash.start for crash in crashes)
        suspects = [node for node in sorted(evidence.serving) if repair.is_fatal or node in broken]
        quoted = {witness.get("node") for witness in witnesses if repair.line.search(str(witness.get("line", "")))}
        if nodes := [node for node in suspects if node in quoted or _has_logged(case, node, repair.line, since)]:
            fixes.append(Fix(repair.says, repair.action, repair.mechanism, cost=repair.cost, nodes=at_risk or nodes, change=repair.change))
    return fixes


def _has_logged(case: Case, node: str, pattern: re.Pattern[str], since: int) -> bool:
    lines = case.context.service_lines
    return lines is not None and any(pattern.search(line.text) for line in lines.read_node(node, since, case.context.events[-1]["time"]))
