"""Compares the isolation table with the results of Martin Kleppmann's Hermitage, cell by cell.

    ./dev bench isolation [CASE ...] [--again]

Each case starts a primary and a replica on loopback, runs `splitbrain run URL URL --isolation-table` as a user who may only create tables,
and passes if that is valid within two minutes, leaves nothing behind, and differs from Hermitage exactly where `differs` says.
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from sweep_systems import install, start_as_usual
from validation import TOP, Validation, run_splitbrain, select_cases

from splitbrain.harness.clusters.install.recipes import local_programs
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.mariadb import topology as mariadb_topology
from splitbrain.targets.mysql import Mysql
from splitbrain.targets.postgres import Postgres
from splitbrain.targets.postgres import topology as postgres_topology

sys.path.append(str(TOP))
from testkit.lab import Lab, LoopbackSite

# Hermitage's columns -> our rows. Where it has two tests, the second has a write and the first only reads.
COLUMNS = {
    "G0": ["dirty-write"],
    "G1a": ["dirty-read"],
    "G1b": ["intermediate-read"],
    "G1c": ["circular-read"],
    "OTV": ["vanishing-write"],
    "PMP": ["phantom", "phantom-write"],
    "P4": ["lost-update"],
    "G-single": ["fractured-read", "fractured-write"],
    "G2-item": ["write-skew"],
    "G2": ["predicate-write-skew"],
}
OTHER_COLUMNS = {
    "non-repeatable-read": "P2",
    "non-repeatable-write": "P2 in a write",
    "long-fork": "long fork",
    "stale-read": "stale read",
}
# The results in the README of github.com/ept/hermitage at 000346ff, for PostgreSQL 9.3.5 and MySQL 5.6.21.
# yes: prevented; no: occurs; R/O: prevented only in transactions that do not write
PUBLISHED = {
    "postgresql": {
        "read-committed": "yes yes yes yes yes no no no no no",
        "repeatable-read": "yes yes yes yes yes yes yes yes no no",
        "serializable": "yes yes yes yes yes yes yes yes yes yes",
    },
    "mysql": {
        "read-uncommitted": "yes no no no no no no no no no",
        "read-committed": "yes yes yes yes yes no no no no no",
        "repeatable-read": "yes yes yes yes yes R/O no R/O no no",
        "serializable": "yes yes yes yes yes yes yes yes yes yes",
    },
}
LIMIT_S = 120.0
GRANTS = {
    "postgresql": ("create user app password 'pw'", "create schema app", "grant usage, create on schema app to app"),
    "mysql": ("create database shop", "create user app identified by 'pw'", "grant all on shop.* to app"),
}
LIST_TABLES_SQL = "select table_schema, table_name from information_schema.tables order by 1, 2"


class Case(NamedTuple):
    """A server, the arguments of the command, and the cells that must differ from Hermitage."""

    target: type
    conda: str = ""
    arguments: tuple[str, ...] = ()
    differs: tuple[str, ...] = ()

    @property
    def scheme(self) -> str:
        """The scheme of its URLs, which also selects Hermitage's rows: MariaDB is compared with MySQL."""
        return "postgresql" if self.target is Postgres else "mysql"


CASES = {
    "postgres-15": Case(Postgres),
    "postgres-18": Case(Postgres, "postgresql"),
    "mysql-9": Case(Mysql),
    "mariadb": Case(Mariadb),
    "mariadb-snapshot": Case(
        Mariadb,
        arguments=("-o", "innodb_snapshot_isolation=on"),
        differs=("repeatable-read PMP", "repeatable-read P4", "repeatable-read G-single"),
    ),
}


def summarize(outcomes: list[str]) -> str:
    """Return the outcomes of one column's tests in Hermitage's terms, or the outcomes themselves if it has no such term."""
    if set(outcomes) in ({"prevented"}, {"occurred"}):
        return "yes" if outcomes[0] == "prevented" else "no"
    return "R/O" if outcomes == ["prevented", "occurred"] else "/".join(outcomes)


def compare(case: Case, table: Mapping[str, Any]) -> dict[str, Any]:
    """Return our results in Hermitage's columns, and the cells that differ from its own."""
    cells = {(cell["level"], cell["anomaly"]): cell["outcome"] for cell in table["cells"]}
    levels = [level["name"] for level in table["levels"]]
    ours = {level: [summarize([cells[level, name] for name in names]) for names in COLUMNS.values()] for level in levels}
    pairs = [
        (f"{level} {column}", mine == theirs)
        for level, published in PUBLISHED[case.scheme].items()
        for column, mine, theirs in zip(COLUMNS, ours[level], published.split(), strict=True)
    ]
    return {
        "system": " ".join([table["system"], *case.arguments[1:]]),
        "ours": {level: " ".join(results) for level, results in ours.items()},
        "others": {level: {name: cells[level, name] for name in OTHER_COLUMNS} for level in levels},
        "compared": len(pairs),
        "differs": [name for name, is_same in pairs if not is_same],
    }


async def measure(case: Case, folder: Path) -> dict[str, Any]:
    """Start the servers, run the command, and return the figures."""
    lab = Lab(case.target, LoopbackSite(folder, 2))
    lab.site.programs = local_programs(lab.target.recipe(), False, print)
    if case.conda:
        lab.target.service = partial(start_as_usual, install(case.conda), lab.target)
    connect = partial((postgres_topology if case.target is Postgres else mariadb_topology).connect, lab.access("n1", 30))
    lab.start()
    try:
        await lab.ready(limit_s=LIMIT_S)
        await lab.target.form_cluster(lab.site)
        async with connect() as connection:
            for statement in GRANTS[case.scheme]:
                await connection.ask(statement)
            before = await connection.ask(LIST_TABLES_SQL)
        while await lab.target.ready(lab.access("n2")) or await lab.target.in_sync(lab.access("n2")):
            await asyncio.sleep(0.1)
        database = "postgres" if case.target is Postgres else "shop"
        urls = [f"{case.scheme}://app:pw@{lab.site.address(node)}/{database}" for node in lab.site.nodes]
        words = ["run", *(url.replace("mysql:", f"{case.target.name}:") for url in urls), "--isolation-table", "--yes", *case.arguments]
        code, output, seconds = run_splitbrain(*words, "--json", "--store", str(TOP / "store" / "isolation"))
        async with connect() as connection:
            is_clean = before == await connection.ask(LIST_TABLES_SQL)
    finally:
        lab.kill()
    table = next((json.loads(line) for line in output.splitlines() if line.startswith("{")), None)
    if table is None:
        return {"passed": False, "exit": code, "said": output[-400:]}
    figures = compare(case, table)
    passed = code == 0 and seconds < LIMIT_S and is_clean and figures["differs"] == list(case.differs)
    return {"passed": passed, "exit": code, "command_s": round(seconds, 1), "as_it_was": is_clean, **figures}


def run_case(case: Case) -> dict[str, Any]:
    """Run one case in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="splitbrain-isolation-", ignore_cleanup_errors=True) as folder:
        Path(folder).chmod(0o755)  # the servers may run as another user
        return asyncio.run(measure(case, Path(folder)))


def main() -> int:
    """Exit code 0 if every case passed."""
    validation = Validation("isolation")
    for name in select_cases(CASES):
        validation.run_case(name, partial(run_case, CASES[name]))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
