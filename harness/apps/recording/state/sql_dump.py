"""The complete copy of a SQL server: a script for each database, by the server's own dump program, and one for its accounts.

The server's own client loads these files without Splitbrain. An index beside them has a checksum of each, so that no database is dropped
for a damaged file, and each database's definition, which shows whether its schema has changed since. Since a dump can omit objects, it
also has each database's inventory, which is read from the catalog.
"""

from __future__ import annotations

import hashlib
import secrets
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from splitbrain.harness.apps.recording.state.journal import create_private
from splitbrain.harness.apps.recording.state.programs import NOT_FOUND_CODES, Exit
from splitbrain.harness.apps.recording.state.restorable import INSTRUCTIONS, RestoreError, Site
from splitbrain.harness.apps.recording.state.sql_server import Refusal
from splitbrain.harness.apps.recording.state.timeline import split_batches

FOLDER = "dump"
INDEX = "index.json"
ACCOUNTS = "accounts.sql"
ERRORS = "load-errors.txt"
MAX_PARALLEL_PROGRAMS = 4
MAX_NAME_CHARS = 100
MAX_ERROR_CHARS = 300
NO_ACCOUNTS = b"-- The accounts were not copied, since the login may not read them.\n"
MAX_NAMED_OBJECTS = 3
SERVER_VERSION = "the version of the server"  # in an inventory; those of two versions cannot be compared
Write = Callable[[bytes], object]
Inventory = dict[str, str]  # a phrase such as "the index public.a" -> a digest of that object


class DumpError(RestoreError):
    """A program of the server is missing or has failed."""


class IncompleteCopy(RestoreError):
    """A database was left in place, since its copy lacks something that it has. `seen` says what, and quotes no rows."""


class Load(NamedTuple):
    """A database to load, its script, and its definition at that time.

    tables     those that are to be replaced although their definition is unchanged, with "" for all
    is_retry   a first attempt has failed, so it is worth more care
    inventory  its inventory at that time; the copies of earlier releases have none
    """

    database: str
    script: Path
    definition: bytes
    tables: Collection[str]
    is_retry: bool
    inventory: Inventory | None = None


class Dumper(ABC):
    """A server's own programs, and the statements of an administrator. It keeps no connection, so it needs no particular database."""

    def __init__(self, site: Site) -> None:
        self.site = site

    @abstractmethod
    def find_programs(self) -> None:
        """Find the dump program and the client, and how they log in. Raise DumpError if they cannot be used."""

    @abstractmethod
    def find_outsider(self) -> Refusal | None:
        """Return a client, replica or source of the server that is not known to be part of the project."""

    @abstractmethod
    def list_data_paths(self) -> list[str]:
        """Return the folders of its container that hold its data."""

    @abstractmethod
    def end_sessions(self) -> None:
        """End the sessions of all clients, and with them their locks. Replicas stay connected."""

    @abstractmethod
    def list_databases(self) -> list[str]:
        """Return the databases that are not the server's own."""

    @abstractmethod
    def read_definition(self, database: str) -> bytes:
        """Return all of a database that the copy of its rows and counters does not cover, always as the same text."""

    @abstractmethod
    def dump(self, database: str, write: Write, skips_broken_views: bool = False) -> None:
        """Write the script that creates a database."""

    @abstractmethod
    def load(self, load: Load) -> str:
        """Replace a database, or at least what has changed in it, by its script. Return the client's errors, or "" if it had none.

        Raise IncompleteCopy if that would destroy something. If the server can, it keeps the old database until `settle_loads`, or
        until `undo_load`, which must follow any exception.
        """

    @abstractmethod
    def drop(self, database: str) -> None:
        """Drop a database."""

    @abstractmethod
    def dump_accounts(self) -> bytes:
        """Return the script that creates the users and roles, always as the same text; or NO_ACCOUNTS."""

    @abstractmethod
    def restore_accounts(self, script: bytes) -> None:
        """Make the users and roles those of a script, as far as the server allows that now."""

    @abstractmethod
    def describe_loading(self, files: dict[str, str]) -> list[str]:
        """Return the shell commands that load ACCOUNTS and each database's file."""

    def list_inexact(self) -> list[str]:
        """Return the columns whose definition the dump program does not write correctly."""
        return []

    def explain_gaps(self, database: str) -> list[str]:
        """Return a clause for each known reason for which the script of a database may not bring it back. This changes nothing."""
        return []

    def read_inventory(self, database: str) -> Inventory:
        """Return the objects of a database, or nothing if its definition shows them all."""
        return {}

    def list_kept(self, folder: Path) -> dict[str, str]:
        """Return database -> the present name of the old one, for the loads from a copy's folder that are not settled."""
        return {}

    def undo_load(self, folder: Path, database: str) -> None:
        """Give the old database its place back, if it is still kept. This can be repeated after it was interrupted."""
        return

    def settle_loads(self, folder: Path, damaged: Mapping[str, Collection[str]]) -> list[str]:
        """Drop the old databases. One with a table that is `damaged` in the loaded one gets its place back instead; return those."""
        return []

    def list_stranded(self, database: str, originals: Collection[str]) -> list[str]:
        """If a new database is one of the `originals` that an earlier release has set aside, return the objects that only it has."""
        return []

    def _run(self, argv: Sequence[str], env: dict[str, str], write: Write = len, stdin: Iterable[bytes] = ()) -> Exit:
        if self.site.run_program is None:
            return Exit(NOT_FOUND_CODES[0])
        return self.site.run_program(argv, env, write, _join_lines(stdin))

    def _build_missing_error(self, program: str) -> DumpError:
        return DumpError(f"the container of {self.site.service} has no {program}", way_out="use an image that has it")

    def _check(self, program: str, ended: Exit) -> None:
        """Raise DumpError if a program has failed. This is not for loading, whose errors quote rows."""
        if ended.code in NOT_FOUND_CODES:
            raise self._build_missing_error(program)
        if ended.code:
            lines = [line for line in ended.errors.splitlines() if line and "warning" not in line.lower()]
            reason = lines[0][:MAX_ERROR_CHARS] if lines else f"exit code {ended.code}"
            raise DumpError(f"{program} failed in {self.site.service}: {reason}")


class DumpedFile(msgspec.Struct, frozen=True):
    """A script's name and SHA-256."""

    name: str
    checksum: str


class Index(msgspec.Struct, frozen=True):
    """What a complete copy holds. `files`, `definitions` and `inventories` are by database."""

    accounts: DumpedFile
    files: dict[str, DumpedFile]
    definitions: dict[str, bytes]
    inexact: list[str]
    inventories: dict[str, Inventory] = msgspec.field(default_factory=dict)


class CompleteCopy:
    """The complete copy in a part's folder. Raises FileNotFoundError if there is none."""

    def __init__(self, part_folder: Path) -> None:
        self.folder = part_folder / FOLDER
        try:
            self.index = msgspec.json.decode((self.folder / INDEX).read_bytes(), type=Index)
        except msgspec.DecodeError as error:
            raise RestoreError(f"the copy {self.folder / INDEX} is damaged") from error

    def verify(self, file: DumpedFile) -> Path:
        """Return the path of a script. Raise RestoreError if it is not as it was written."""
        path = self.folder / file.name
        if not path.is_file() or _describe_file(path) != file:
            raise RestoreError(f"the copy {path} is damaged")
        return path

    def record_errors(self, errors: str) -> Path:
        """Keep a client's errors in this private folder, since they may quote rows. Return the file."""
        path = self.folder / f"{secrets.token_hex(2)}-{ERRORS}"
        with create_private(path) as file:
            file.write(errors.encode())
        return path


def write_complete_copy(dumper: Dumper, part_folder: Path, gaps: str = "") -> None:
    """Write the scripts, and then the index that makes them a `CompleteCopy`. The instructions warn of the `gaps`."""
    folder = part_folder / FOLDER
    names = write_scripts(dumper, folder, gaps=gaps)
    files = {database: _describe_file(folder / name) for database, name in names.items()}
    inventories = {database: dumper.read_inventory(database) for database in names}
    index = Index(_describe_file(folder / ACCOUNTS), files, read_definitions(dumper, list(names)), dumper.list_inexact(), inventories)
    with create_private(folder / INDEX) as file:
        file.write(msgspec.json.encode(index))


def write_scripts(dumper: Dumper, folder: Path, skips_broken_views: bool = False, gaps: str = "") -> dict[str, str]:
    """Dump the whole server into a new folder, with instructions. Return database -> the name of its file."""
    # The number keeps names apart that were cut, or that differ only in letter case.
    numbered = enumerate(dumper.list_databases(), 1)
    names = {database: f"{number}-{quote(database, safe='')[:MAX_NAME_CHARS]}.sql" for number, database in numbered}

    def write_script(database: str) -> None:
        with create_private(folder / names[database]) as file:
            dumper.dump(database, file.write, skips_broken_views)

    folder.mkdir(mode=0o700, exist_ok=True)
    with ThreadPoolExecutor(MAX_PARALLEL_PROGRAMS) as pool:
        accounts = pool.submit(dumper.dump_accounts)
        list(pool.map(write_script, names))
    with create_private(folder / ACCOUNTS) as file:
        file.write(accounts.result())
    lines = [
        f"# A complete copy of {dumper.site.service}. It is not masked.",
        "# To load it, stop the application, and run these commands in this folder. They replace the databases.",
        *(f"# Warning: {line}" for line in gaps.splitlines()),
        *dumper.describe_loading(names),
    ]
    with create_private(folder / INSTRUCTIONS) as file:
        file.write("\n".join([*lines, ""]).encode())
    return names


def read_definitions(dumper: Dumper, databases: Sequence[str], may_fail: bool = False) -> dict[str, bytes]:
    """Return database -> its definition. With `may_fail`, that is empty for a database that cannot be dumped."""

    def read(database: str) -> bytes:
        try:
            return dumper.read_definition(database)
        except DumpError:
            if may_fail:
                return b""
            raise

    with ThreadPoolExecutor(MAX_PARALLEL_PROGRAMS) as pool:
        return dict(zip(databases, pool.map(read, databases), strict=True))


def describe_differences(earlier: Inventory, present: Inventory) -> list[str]:
    """Return a phrase for each object that is gone, changed or new."""
    if earlier.get(SERVER_VERSION) != present.get(SERVER_VERSION):
        return []
    gone = [f"{phrase} (gone)" for phrase in earlier if phrase not in present]
    changed = [f"{phrase} (changed)" for phrase, digest in earlier.items() if present.get(phrase, digest) != digest]
    return gone + changed + [f"{phrase} (new)" for phrase in present if phrase not in earlier]


def name_some(phrases: Sequence[str]) -> str:
    """Return the first few phrases, and the number of the others."""
    named = ", ".join(phrases[:MAX_NAMED_OBJECTS])
    others = len(phrases) - MAX_NAMED_OBJECTS
    return f"{named} and {others} more" if others > 0 else named


def _join_lines(lines: Iterable[bytes]) -> Iterator[bytes]:
    """Yield larger pieces, which saves a system call for each row."""
    return map(b"".join, split_batches(lines))


def _describe_file(path: Path) -> DumpedFile:
    with path.open("rb") as file:
        return DumpedFile(path.name, hashlib.file_digest(file, "sha256").hexdigest())
