"""Makes a primary overrun its replication backlog, so that a replica which is away needs a full resync.

https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
"""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.errors import Definite, Unsupported
from splitbrain.harness.core.protocols.log_recycling import Recycling
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.targets.redis import topology
from splitbrain.targets.redis.connection import RedisConnection

MB = 1 << 20
MAX_BACKLOG_BYTES = 32 * MB  # half the default soft limit of a replica's output buffer, which the connected ones must not reach
FILLER = "0" * (64 << 10)
SLACK_BYTES = MB  # from Redis 7, the backlog is trimmed in blocks, and a little at a time
REPLICA_WAIT_S, POLL_S = 8.0, 0.05


async def overrun_backlog(access: Access, shard_key: str) -> Recycling:
    """Overwrite one key until the backlog no longer has the present offset. In a cluster, `shard_key` has a hash tag of this node."""
    key = f"{topology.KEY_PREFIX}filler-{shard_key}"  # it does not begin with the run's prefix, so no dump of a replica has it
    async with topology.connect(access) as connection:
        info = topology.parse_info(await connection.ask("INFO"))
        if "repl_backlog_first_byte_offset" not in info:
            raise Unsupported("this server does not report a replication backlog")
        size = int(info["repl_backlog_size"])
        setting = f"repl-backlog-size = {size / MB:g}mb"
        if size > MAX_BACKLOG_BYTES:
            raise Unsupported(f"{setting} is more than the {MAX_BACKLOG_BYTES // MB}mb that a run fills")
        max_memory = int(info.get("maxmemory", 0))
        if max_memory and int(info["used_memory"]) + 2 * size + SLACK_BYTES > max_memory:  # the buffers could evict the run's keys
            raise Unsupported(f"maxmemory leaves no room to fill {setting}")
        try:
            await _write_past(connection, key, int(info["master_repl_offset"]), 2 * size + SLACK_BYTES)
        except Definite as error:
            if "NOREPLICAS" not in str(error):
                raise
            return Recycling(held_by="min-replicas-to-write, which stops all writes while the replica is away")
        await connection.ask("DEL", key)
    return Recycling()


async def _write_past(connection: RedisConnection, key: str, offset: int, most_bytes: int) -> None:
    """Write until a replica that has everything up to `offset` could not continue. Raise Definite if that is not seen."""
    for _ in range(most_bytes // len(FILLER)):
        await connection.ask("SET", key, FILLER)
        if await _has_dropped(connection, offset):
            return
    # From Redis 7, a connected replica holds what it has yet to be sent. Only a later write trims that.
    deadline = Deadline(REPLICA_WAIT_S)
    while deadline.left():
        await asyncio.sleep(POLL_S)
        await connection.ask("SET", key, "0")
        if await _has_dropped(connection, offset):
            return
    raise Definite(f"its backlog still has the offset {offset} after {most_bytes // MB} MB of writes")


async def _has_dropped(connection: RedisConnection, offset: int) -> bool:
    info = topology.parse_info(await connection.ask("INFO", "replication"))
    return info["repl_backlog_active"] == "0" or int(info["repl_backlog_first_byte_offset"]) > offset + 1
