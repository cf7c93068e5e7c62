"""What a node of Redis logs if it stays broken after a fault or cannot save, and what repairs it."""

from __future__ import annotations

import re

from splitbrain.harness.check.remedies import addresses
from splitbrain.harness.core.protocols.repairs import FAILED_SAVE, FULL_DISK, RESTART, TORN_FILE, Repair
from splitbrain.harness.core.verdicts.fixes import Change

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
        re.compile(">>> 'sentinel known-replica "),
        RESTART,
        "a Sentinel has saved a replica twice, or without an address, and cannot read its own file again",
        "If the Sentinels monitor a name, set `announce-hostnames yes`, or monitor a fixed IP address instead; "
        "delete that line to start such a Sentinel",
        Change(obstacle="it is a change to the Sentinels' own files"),
        "fixed addresses need a subnet; with names, the clients must be able to resolve them",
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
    Repair(  # https://redis.io/docs/latest/commands/shutdown/
        re.compile("Failed opening the (temp )?RDB file .* for saving: (Permission denied|Read-only file system)"),
        FAILED_SAVE,
        "Redis may not write to its folder, so it cannot save its data, and refuses to exit until it is killed",
        "Let the server's user write to that folder, and keep other services from changing its owner. "
        "Before the next stop, see that a BGSAVE succeeds",
        Change(obstacle="only you know who must own that folder"),
        "none, unless another service needs the same folder",
        needs="appendonly=yes",
    ),
)
