"""What a node of MariaDB or MySQL logs if it stays broken after a fault, and what repairs it."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.repairs import FULL_DISK, RESTART, TORN_FILE, Repair
from splitbrain.harness.core.verdicts.fixes import Change

REPAIRS = (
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
    Repair(  # https://galeracluster.com/documentation-webpages/restartingcluster.html
        re.compile("It may not be safe to bootstrap the cluster from this node"),
        RESTART,
        "a member is told to bootstrap a new cluster at each start, as by --wsrep-new-cluster, "
        "which Galera refuses unless that member was the last to leave",
        "Bootstrap only the cluster's very first start, and start that member like the others from then on. After all members have "
        "stopped, bootstrap once from the one with the highest seqno, which grastate.dat or --wsrep-recover shows; "
        "never set safe_to_bootstrap on another",
        Change(obstacle="the first start still needs that flag"),
        "after all members have stopped, somebody may have to choose the one that starts first",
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
)
