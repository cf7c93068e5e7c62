"""Makes PostgreSQL need a new WAL segment. At a run's rate, the current one of 16 MB would last for many minutes."""

from __future__ import annotations

from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.postgres import topology

MAX_MESSAGE_BYTES, MIN_MESSAGE_BYTES = 4 * 1024 * 1024, 2048
FILLED_SHARE = 0.9  # of a segment's rest; the remainder is for the pages' headers, and for the load's writes meanwhile
REST_SQL = """
    select size - mod(pg_current_wal_insert_lsn() - '0/0', size)
    from pg_size_bytes(current_setting('wal_segment_size')) as size"""


def choose_message_bytes(rest_bytes: int) -> int:
    """Return the size of the next message. Only a small one crosses the segment's end, as an ordinary write would.

    The full disk tears that record. After a failover, the former primary then follows only once its successor's log has passed the
    segment's end, which a large record would put minutes away.
    """
    return max(MIN_MESSAGE_BYTES, min(MAX_MESSAGE_BYTES, int(rest_bytes * FILLED_SHARE)))


async def use_up_segment(access: Access) -> None:
    """Fill a part of the current segment with a message that goes only into the log. Every user may write one.

    pg_switch_wal() would be quicker. But a crash right after it has cost a standby its segment, although it had a slot.
    """
    async with topology.connect(access) as connection:
        ((rest_bytes,),) = await connection.ask(REST_SQL)
        size = choose_message_bytes(int(rest_bytes))
        await connection.ask(f"select pg_logical_emit_message(true, 'splitbrain', repeat('x', {size}))")
