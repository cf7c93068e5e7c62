"""Makes InnoDB need new space. Its redo log has a fixed size, and a table's file has spare pages."""

from __future__ import annotations

from splitbrain.harness.core.protocols.full_disk import BALLAST_BYTES
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.mariadb import tables, topology
from splitbrain.targets.sql.client import schema_name

ROWS_PER_WRITE = 2  # a file grows by up to 4 MB at a time


async def write_ballast(access: Access) -> None:
    """Insert large rows."""
    await _insert(access, ROWS_PER_WRITE, BALLAST_BYTES)


async def await_commit(access: Access) -> None:
    """Return once a small row is committed. A write of the binary log that lacked space holds up all commits for a minute."""
    await _insert(access, 1, 1)


async def _insert(access: Access, rows: int, size: int) -> None:
    """Insert rows of this size into a table among the run's own."""
    database, prefix = tables.locate(schema_name(access.site.run_id), access.options["database"])
    table = f"{prefix}ballast"
    async with topology.connect(access) as connection:
        await connection.ask(f"use {tables.quote(database)}")
        if (table,) not in await connection.ask(tables.LIST_TABLES_SQL, database):  # in a group, each CREATE stalls all members
            await connection.ask(f"create table {table} (id int auto_increment primary key, filler mediumblob) engine=InnoDB")
        for _ in range(rows):
            await connection.ask(f"insert into {table} (filler) values (repeat('x', {size}))")
