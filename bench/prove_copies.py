"""Measures what the copies and the final check cost a recording, with a SQL server in Docker.

    ./dev prove copies [postgres|mariadb]... [ROWS]...

The server has 50 small tables, and one with ROWS rows of about 70 bytes (default: 1,000, and then two million). Each figure is the median
of three rounds. Between the start and the end, ten rows change. A checksum of the large table confirms each restore.
"""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

from validation import TOP

from splitbrain.harness.clusters.detection import detect_systems
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.recording.state.ownership import Project
from splitbrain.harness.recording.state.project import import_kind
from splitbrain.harness.recording.state.restorable import Site
from splitbrain.harness.scenarios.containers import ContainerApplication
from splitbrain.harness.scenarios.stores.discovery import locate_server

sys.path.append(str(TOP))
from testkit.harness.wallet import SERVERS, Wallet, start_wallet

ROUNDS, SMALL_TABLES = 3, 50
SERIES = {"postgres": "generate_series(1, {}) seq", "mariadb": "seq_1_to_{}"}
WRITE, MIGRATION = "UPDATE large SET n = n + 1 WHERE id <= 10", "ALTER TABLE large ADD extra int"
CHECKSUM = "SELECT COUNT(*), SUM(n) FROM large; SELECT * FROM large WHERE id = 1"


def fill(wallet: Wallet, rows: int) -> None:
    """Create the tables."""
    sizes = {f"t{number}": 20 for number in range(SMALL_TABLES)} | {"large": rows}
    statements = []
    for table, size in sizes.items():
        statements.append(f"CREATE TABLE {table} (id int PRIMARY KEY, n int, note varchar(80))")
        statements.append(f"INSERT INTO {table} SELECT seq, 0, repeat('x', 60) FROM {SERIES[wallet.target].format(size)}")
    wallet.call("sql", "; ".join(statements))


def measure(wallet: Wallet, site: Site) -> None:
    """Print the seconds at the start and at the end of a run."""
    cases = {
        "rows only": (site._replace(run_program=None), WRITE),
        "with the complete copy": (site, WRITE),
        "and after a migration": (site, f"{WRITE}; {MIGRATION}"),
    }
    before, starts, ends = wallet.call("sql", CHECKSUM), defaultdict(list), defaultdict(list)
    for label, (chosen, change) in list(cases.items()) * ROUNDS:
        with tempfile.TemporaryDirectory() as folder, contextlib.closing(import_kind(wallet.target).open_state(chosen)) as state:
            begun = time.monotonic()
            state.begin(Path(folder))
            starts[label].append(time.monotonic() - begun)
            wallet.call("sql", change)
            begun = time.monotonic()
            remarks = state.finish()
            assert not state.is_erased()  # the check after the application's restart
            ends[label].append(time.monotonic() - begun)
        assert (remarks, wallet.call("sql", CHECKSUM)) == ([], before)
    for label in cases:
        print(f"  {label:24} start {statistics.median(starts[label]):5.1f} s   end {statistics.median(ends[label]):5.1f} s", flush=True)


async def attach_and_measure(wallet: Wallet) -> None:
    """Find the server as a run does."""
    application = ContainerApplication(Engine(), Attach(compose=wallet.name), "copies")
    [system] = detect_systems(application.containers)
    site = Project(application, "copies").build_site(wallet.db, partial(locate_server, application, system, wallet.db))
    await asyncio.to_thread(measure, wallet, site)


if __name__ == "__main__":
    for target in [word for word in sys.argv[1:] if word in SERVERS] or SERVERS:
        for count in [int(word) for word in sys.argv[1:] if word.isdigit()] or (1000, 2_000_000):
            with tempfile.TemporaryDirectory() as scratch, start_wallet(target, Path(scratch)) as started:
                print(f"{target}, {count:,} rows", flush=True)
                fill(started, count)
                asyncio.run(attach_and_measure(started))
