"""Tells a standby that follows its primary from one that only keeps trying.

A WAL receiver whose segment is gone shows in pg_stat_wal_receiver for a moment at each attempt. One whose timeline has forked off stays
there, and waits.
"""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.postgres import topology

REFUSAL_S = 0.2  # a receiver that the primary refuses has exited by then
# A receiver starts with both times equal, and each message sets them by different clocks. Without pg_read_all_stats, only `pid` is shown.
RECEIVER_SQL = """select pid, last_msg_send_time <> last_msg_receipt_time from pg_stat_wal_receiver
where coalesce(status, 'streaming') = 'streaming'"""


async def is_primary_or_streaming(access: Access) -> bool:
    """Return whether the server is a primary, or has a WAL receiver that its primary serves."""
    async with topology.connect(access) as connection:
        if await connection.ask("select pg_is_in_recovery()") == [(False,)]:
            return True
        receivers = await connection.ask(RECEIVER_SQL)
        if not receivers:
            return False
        ((pid, has_received),) = receivers
        if has_received:
            return True
        await asyncio.sleep(REFUSAL_S)  # an idle primary sends nothing either
        return any(later_pid == pid for later_pid, _ in await connection.ask(RECEIVER_SQL))
