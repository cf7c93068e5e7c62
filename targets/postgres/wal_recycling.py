"""Makes a primary recycle its WAL, as two full segments and their checkpoints would.

A checkpoint removes each earlier segment unless wal_keep_size, a slot or the archiver holds it. Those limits are the owner's choice, and
no standby survives their end without an archive, so they are never exceeded.
https://www.postgresql.org/docs/current/warm-standby.html#STREAMING-REPLICATION
"""

from __future__ import annotations

import asyncio
import re
from typing import NamedTuple

from splitbrain.harness.core.errors import Definite, Unsupported
from splitbrain.harness.core.protocols.log_recycling import Recycling
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.verdicts.fixes import Change, Risk
from splitbrain.targets.postgres import patroni, topology
from splitbrain.targets.postgres.connection import PostgresConnection

SEGMENTS = 2  # PostgreSQL 10 also keeps the WAL since the checkpoint before the last
MIN_TESTED_LIMIT = SEGMENTS + 2  # in segments; the standby may have lagged by one, and the load may fill another
READER_WAIT_S = 8.0  # for a standby or the archiver to get one segment
POLL_S, CHECKPOINT_EVERY_S = 0.05, 0.5
NO_PRIVILEGE = "42501"
SYMPTOM = "has already been removed"
SYNCHRONOUS_COUNT = re.compile(r"\s*(?:any|first)?\s*(\d+)\s*\(", re.IGNORECASE)  # as in ANY 2 (a, b, c)
SUGGESTED_KEEP = {"wal_keep_size": "1GB", "wal_keep_segments": "64"}  # the second is its name before PostgreSQL 13

# The limits are in MB, except for wal_keep_segments.
LIMITS_SQL = """select name, current_setting(name), case when unit is null then setting::bigint
else setting::bigint * 1048576 / pg_size_bytes(current_setting('wal_segment_size')) end
from pg_settings where name in ('wal_keep_size', 'wal_keep_segments', 'max_slot_wal_keep_size')"""
SLOTS_SQL = "select slot_name from pg_replication_slots where not active and restart_lsn is not null order by 1"
SYNCHRONOUS_SQL = """select current_setting('synchronous_standby_names'), current_setting('synchronous_commit'),
(select count(*) from pg_stat_replication where coalesce(sync_priority, 1) > 0)"""  # an ordinary user sees no priority
SEGMENT_SQL = "select pg_walfile_name(pg_current_wal_lsn())"
HAS_SEGMENT_SQL = "select exists (select from pg_ls_waldir() where name = %s)"
UNSENT_SQL = "select exists (select from pg_stat_replication where state in ('catchup', 'streaming') and sent_lsn < %s::pg_lsn)"
SLOTS_IN_SEGMENT_SQL = "select slot_name from pg_replication_slots where pg_walfile_name(restart_lsn) <= %s order by 1"


class Limit(NamedTuple):
    """A setting that bounds how much WAL is kept. `segments` is negative if it sets no bound."""

    name: str
    value: str
    segments: int

    def describe(self) -> str:
        """Return the setting as a configuration file has it."""
        return f"{self.name} = {self.value}"


class Retention(NamedTuple):
    """What a primary is set up to keep. `slots` are those whose readers are away."""

    keep: Limit
    slot_limit: Limit | None
    slots: tuple[str, ...]
    is_patroni: bool

    def describe(self) -> str:
        """Return what holds the WAL, or "" if nothing does."""
        holders = [self.keep.describe()] if self.keep.segments else []
        if self.slots:
            holders.append(f"the slot {', '.join(self.slots)} ({self._describe_slot_limit()})")
        return " and ".join(holders)

    def _describe_slot_limit(self) -> str:
        if self.is_patroni:  # with its member's key; from Patroni 4, member_slots_ttl later
            return "unless Patroni drops it, as it does that of an absent member"
        if self.slot_limit is not None:
            return f"up to {self.slot_limit.describe()}"
        return "until the disk is full"

    def is_too_small_to_test(self) -> bool:
        """Return whether a few segments could already exceed what the owner has chosen to keep."""
        limits = [self.keep.segments] if self.keep.segments else []
        if self.slots and self.slot_limit is not None:
            limits.append(self.slot_limit.segments)
        return any(limit < MIN_TESTED_LIMIT for limit in limits)


async def recycle_wal(access: Access) -> Recycling:
    """Switch segments and write checkpoints, and return whether the segment that was being written is gone."""
    is_patroni = access.node.instance is not None and access.node.instance.role == patroni.MANAGER
    async with topology.connect(access) as connection:
        retention = await _read_retention(connection, is_patroni)
        if retention.is_too_small_to_test():
            raise Unsupported(f"its WAL is held by {retention.describe()}, so little that the test itself could exceed it")
        try:
            if not retention.describe() and await _are_commits_blocked(connection):
                return Recycling(held_by="synchronous_standby_names, which stops all commits while the standby is away")
            return await _advance(connection, retention)
        except Definite as error:
            if not str(error).startswith(NO_PRIVILEGE):
                raise
            raise Unsupported(_explain_missing_privilege(retention)) from error


def _explain_missing_privilege(retention: Retention) -> str:
    held = f"its WAL is held by {retention.describe()}" if retention.describe() else "no slot or wal_keep_size holds its WAL"
    return f"only a superuser can make the primary recycle its WAL (-o user=NAME); {held}"


async def _read_retention(connection: PostgresConnection, is_patroni: bool) -> Retention:
    limits = {name: Limit(name, value, segments) for name, value, segments in await connection.ask(LIMITS_SQL)}
    slot_limit = limits.pop("max_slot_wal_keep_size", None)
    if slot_limit is not None and slot_limit.value == "-1":
        slot_limit = None
    (keep,) = limits.values()
    return Retention(keep, slot_limit, tuple(name for (name,) in await connection.ask(SLOTS_SQL)), is_patroni)


async def _are_commits_blocked(connection: PostgresConnection) -> bool:
    """Return whether commits wait for the absent standby. Then no ordinary load would fill a segment."""
    ((names, commit_mode, confirming),) = await connection.ask(SYNCHRONOUS_SQL)
    if not names.strip() or commit_mode in ("off", "local"):
        return False
    count = SYNCHRONOUS_COUNT.match(names)
    return bool(confirming < (int(count[1]) if count else 1))


async def _advance(connection: PostgresConnection, retention: Retention) -> Recycling:
    ((segment,),) = await connection.ask(SEGMENT_SQL)
    for _ in range(SEGMENTS):
        await _finish_segment(connection)
        await connection.ask("checkpoint")
    # The archiver and the readers of slots release a segment a little later, and only the next checkpoint removes it.
    deadline = Deadline(READER_WAIT_S)
    while await _is_true(connection, HAS_SEGMENT_SQL, segment):
        if holder := (await _read_retention(connection, retention.is_patroni)).describe():
            return Recycling(held_by=holder)
        if not deadline.left():
            return Recycling(held_by=await _name_slow_reader(connection, segment))
        await asyncio.sleep(CHECKPOINT_EVERY_S)
        await connection.ask("checkpoint")
    return Recycling(symptom=SYMPTOM, risk=build_risk(retention.keep, await _is_archiving(connection)))


async def _finish_segment(connection: PostgresConnection) -> None:
    """Begin a new segment. The standbys that are connected get the old one first, as they would at the pace of real traffic."""
    ((end,),) = await connection.ask("select pg_switch_wal()::text")
    deadline = Deadline(READER_WAIT_S)
    while await _is_true(connection, UNSENT_SQL, end):
        if not deadline.left():
            raise Definite("a connected standby lags, and would lose its WAL too")
        await asyncio.sleep(POLL_S)


async def _name_slow_reader(connection: PostgresConnection, segment: str) -> str:
    """Return who has not released a segment in time. Raise Definite if nobody needs it."""
    if slots := await connection.ask(SLOTS_IN_SEGMENT_SQL, segment):
        return f"the slot {', '.join(name for (name,) in slots)}, whose reader lags"
    if await _is_archiving(connection):
        return "the archiver, which did not get it archived; a copy cannot reach an archive outside the project"
    raise Definite(f"the segment {segment} is still there, although no setting keeps it")


async def _is_archiving(connection: PostgresConnection) -> bool:
    return await connection.ask("show archive_mode") != [("off",)]


async def _is_true(connection: PostgresConnection, query: str, value: str) -> bool:
    return bool((await connection.ask(query, value))[0][0])


def build_risk(keep: Limit, is_archiving: bool) -> Risk:
    """Return the risk of a primary that keeps no WAL for its standbys."""
    value = SUGGESTED_KEEP[keep.name]
    way_back = "needs a restore_command that reaches the archive" if is_archiving else "can only be rebuilt"
    action = f"Set {keep.name} = {value} on the primary"
    if keep.name == "wal_keep_size":  # before PostgreSQL 13, nothing limits a slot, so it can fill the primary's disk
        action += ", or give each standby a replication slot and set max_slot_wal_keep_size"
    return Risk(
        (),
        f"{keep.name} is {keep.value} and no slot holds the WAL, so a standby that misses one segment {way_back}; "
        "meanwhile it passes pg_isready, and answers with old data",
        action,
        cost=f"that much more disk on the primary, and a standby that misses more {way_back}",
        change=Change("postgres", (f"{keep.name}={value}",), "A standby that has already lost its WAL needs a new base backup"),
    )
