"""Makes PostgreSQL need a new WAL segment. At a run's rate, the current one of 16 MB would last for many minutes."""

from __future__ import annotations

from splitbrain.harness.core.protocols.target import Access
from splitbrain.targets.postgres import topology

MAY_SWITCH_SQL = "select has_function_privilege('pg_switch_wal()', 'execute')"
# Every user may write such a message. It goes only into the log, and fills a quarter of a segment.
FILL_SQL = "select pg_logical_emit_message(true, 'splitbrain', repeat('x', 4 * 1024 * 1024))"


async def use_up_segment(access: Access) -> None:
    """End the current segment, or else fill a part of it. The next writes then need another."""
    async with topology.connect(access) as connection:
        ((may_switch,),) = await connection.ask(MAY_SWITCH_SQL)
        await connection.ask("select pg_switch_wal()" if may_switch else FILL_SQL)
