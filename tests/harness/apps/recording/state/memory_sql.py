"""A SQL server in memory, with its observer and its dump programs, for quick tests of what PostgreSQL and MySQL have in common.

A row is its image. The real servers are tested in test_state_sql.py and test_state_sql_recovery.py.
"""

import contextlib
import copy
import pickle
import zlib
from collections import Counter
from dataclasses import dataclass, field
from types import SimpleNamespace
from unittest.mock import MagicMock

from splitbrain.harness.apps.recording.state.sql_dump import Dumper
from splitbrain.harness.apps.recording.state.sql_server import Conflict, Rejected, Schema
from splitbrain.harness.apps.recording.state.timeline import TableId


@dataclass
class Database:
    rows: dict[str, Counter] = field(default_factory=dict)  # by table
    columns: dict[str, str] = field(default_factory=dict)  # by table
    objects: dict[str, str] = field(default_factory=dict)
    counters: dict[str, int] = field(default_factory=dict)


class MemoryServer:
    """The data, and what a test makes go wrong."""

    def __init__(self):
        rows = {"item": Counter([b"a", b"b", b"c"]), "line": Counter([b"x", b"x"])}
        self.databases = {
            "shop": Database(rows, {"item": "id", "line": "n"}, {"the index by_id": "1"}, {"item": 4}),
            "crm": Database({"lead": Counter([b"l"])}, {"lead": "id"}, {}, {"lead": 2}),
        }
        self.accounts = b"app\nroot\n"
        self.connections = []
        self.outsider = self.obstacle = None
        self.rejected_rows = set()
        self.write_errors = []  # each is raised by one write
        self.after_write = lambda: None
        self.has_fixed_counters = False
        self.ended_transactions = []

    def connect(self, site):
        assert site.service == "db"
        self.connections.append(Connection(self))
        return self.connections[-1]

    def change(self, database, table, counts):
        """Commit a change that the observers see."""
        self.databases[database].rows[table] += Counter(counts)
        for connection in self.connections:
            connection.images.changes.setdefault((database, table), Counter()).update(counts)

    def dump(self):
        return copy.deepcopy(self.databases), self.accounts


class Connection:
    """A `SqlServer`."""

    product = "MemorySQL"

    def __init__(self, server):
        self.server, self.is_closed, self.folder = server, False, None
        self.images = SimpleNamespace(changes={}, missed=set(), is_interrupted=False)
        self.store, self.ledger = MagicMock(unseen={}), MagicMock()

    @contextlib.contextmanager
    def hold(self):
        assert not self.is_closed
        tables, objects = {}, {}
        for name, database in self.server.databases.items():
            tables |= {(name, table): TableId(name, table, columns) for table, columns in database.columns.items()}
            objects |= {(name, phrase): digest for phrase, digest in database.objects.items()}
        yield Schema(frozenset(self.server.databases), tables, objects)

    def read_rows(self, table):
        yield from self.server.databases[table.database].rows[table.name].elements()

    def sum_rows(self, table):
        images = list(self.read_rows(table))
        return len(images), sum(map(self.digest, images))

    def digest(self, image):
        return zlib.crc32(image)

    def name_table(self, name):
        return name[1]

    def read_counters(self):
        databases = self.server.databases.items()
        return {(name, table): (value, True) for name, database in databases for table, value in database.counters.items()}

    def is_ahead(self, name, counter, other):
        assert name in self.read_counters()
        return counter > other

    def exclude_writers(self, databases):
        assert "shop" in databases
        return contextlib.nullcontext()

    def end_transactions(self, min_age_s):
        self.server.ended_transactions.append(min_age_s)

    def write(self, surplus, counters, present):
        server = self.server
        assert present == self.read_counters()
        if server.write_errors:
            raise server.write_errors.pop(0)
        for table, counts in surplus.items():
            if Counter(counts) - server.databases[table.database].rows[table.name]:
                raise Conflict(table)
            if server.rejected_rows & counts.keys():
                raise Rejected("a constraint forbids it")
        for table, counts in surplus.items():
            server.change(table.database, table.name, {image: -count for image, count in counts.items()})
        if not server.has_fixed_counters:
            for (database, table), (value, _) in counters.items():
                server.databases[database].counters[table] = value
        server.after_write()

    def write_script(self, database, surplus, counters):
        yield f"use {database}".encode()
        for table, counts in surplus.items():
            for image, count in sorted(counts.items()):
                yield f"{'delete' if count > 0 else 'insert'} {abs(count)} {table.name} {image.decode()}".encode()
        for (_, table), (value, _) in counters.items():
            yield f"count {table} from {value}".encode()

    def format_csv(self, image):
        return image

    def use_folder(self, folder):
        self.folder = folder

    def save_details(self):
        (self.folder / "details").touch()

    def restore_details(self):
        assert (self.folder / "details").exists()
        return []

    def list_repairs(self):
        return []

    def find_obstacle(self):
        return self.server.obstacle

    def find_outsider(self):
        return self.server.outsider

    def list_data_paths(self):
        return ["/data"]

    def follow(self):
        pass

    def close(self):
        self.is_closed = True


class MemoryDumper(Dumper):
    """The server's programs. `load_errors` has what the next loads print instead of loading."""

    def __init__(self, site, server):
        super().__init__(site)
        self.server, self.loads, self.load_errors, self.inexact = server, [], [], []
        self.missing = self.dump_error = None
        self.has_ended_sessions = self.has_fixed_accounts = False

    def find_programs(self):
        if self.missing:
            raise self._build_missing_error(self.missing)

    def find_outsider(self):
        return self.server.outsider

    def list_data_paths(self):
        return ["/data"]

    def end_sessions(self):
        self.has_ended_sessions = True

    def list_databases(self):
        return list(self.server.databases)

    def read_definition(self, database):
        found = self.server.databases[database]
        if self.dump_error and "the view broken" in found.objects:
            raise self.dump_error
        return repr((sorted(found.columns.items()), sorted(found.objects.items()))).encode()

    def dump(self, database, write, skips_broken_views=False):
        if not skips_broken_views:
            self.read_definition(database)
        write(pickle.dumps(self.server.databases[database]))

    def load(self, load):
        self.loads.append((load.database, sorted(load.tables), load.is_retry))
        if self.load_errors:
            return self.load_errors.pop(0)
        self.server.databases[load.database] = pickle.loads(load.script.read_bytes())
        assert load.definition == self.read_definition(load.database)
        return ""

    def drop(self, database):
        del self.server.databases[database]

    def dump_accounts(self):
        return self.server.accounts

    def restore_accounts(self, script):
        if not self.has_fixed_accounts:
            self.server.accounts = script

    def describe_loading(self, files):
        return [f"load {database} < {file}" for database, file in files.items()]

    def list_inexact(self):
        return self.inexact
