"""Makes PostgreSQL need a new WAL segment. At a run's rate, the current one of 16 MB would last for many minutes."""

from __future__ import annotations

from splitbrain.harness.core.protocols.target import Access
from splitbrain.targets.postgres import topology

# Every user may write such a message. It goes only into the log, and fills a quarter of a segment.
FILL_SQL = "select pg_logical_emit_message(true, 'splitbrain', repeat('x', 4 * 1024 * 1024))"


async def use_up_segment(access: Access) -> None:
    """Fill a part of the current segment, as ordinary writes would.

    pg_switch_wal() would be quicker. But a crash right after it has cost a standby its segment, although it had a slot.
    """
    async with topology.connect(access) as connection:
        await connection.ask(FILL_SQL)
