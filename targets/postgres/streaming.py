"""Tells a standby that follows its primary from one that only keeps trying.

A WAL receiver whose segment is gone shows in pg_stat_wal_receiver for a moment at each attempt. One whose timeline has forked off stays
there, and waits. From PostgreSQL 19, one also shows while it tries to connect, which can take minutes behind a firewall.
"""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.postgres import topology

REFUSAL_S = 0.2  # a receiver that the primary refuses has exited by then
# A receiver starts with both times equal, and each message sets them by different clocks. Without pg_read_all_stats, only `pid` is shown.
MAY_BE_CONNECTING = "status is null and current_setting('server_version_num')::int >= 190000"
RECEIVER_SQL = f"""select pid, last_msg_send_time <> last_msg_receipt_time, {MAY_BE_CONNECTING} from pg_stat_wal_receiver
where coalesce(status, 'streaming') = 'streaming'"""
# Every user may read these.
SENT_SQL = "select (pg_current_wal_flush_lsn() - '0/0')::bigint where exists (select from pg_stat_replication)"
RECEIVED_SQL = "select coalesce(pg_last_wal_receive_lsn() - '0/0', 0)::bigint"


async def is_primary_or_streaming(access: Access) -> bool:
    """Return whether the server is a primary, or has a WAL receiver that its primary serves."""
    async with topology.connect(access) as connection:
        if await connection.ask("select pg_is_in_recovery()") == [(False,)]:
            return True
        receivers = await connection.ask(RECEIVER_SQL)
        if not receivers:
            return False
        ((pid, has_received, may_be_connecting),) = receivers
        if has_received:
            return True
        if not may_be_connecting:
            await asyncio.sleep(REFUSAL_S)  # an idle primary sends nothing either
            return any(later_pid == pid for later_pid, *_ in await connection.ask(RECEIVER_SQL))
    return await _is_seen_to_receive(access)


async def _is_seen_to_receive(access: Access) -> bool:
    """Return whether the primary has a WAL sender, and the standby has all of its log or is getting more. It needs no privilege."""
    primaries = await topology.find_primaries(access.site, access.options)
    sent = await topology.ask(access._replace(node=primaries[0]), SENT_SQL) if primaries else []
    if not sent:
        return False
    async with topology.connect(access) as connection:
        ((before,),) = await connection.ask(RECEIVED_SQL)
        if before >= sent[0][0]:
            return True
        await asyncio.sleep(REFUSAL_S)
        ((after,),) = await connection.ask(RECEIVED_SQL)
    return bool(after > before)
