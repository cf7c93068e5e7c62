"""Reads a system file, and finds the mistakes that show without a cluster. Reading it executes nothing, and needs no variable."""

from __future__ import annotations

import contextlib
import posixpath
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.settings.client_arguments import ARGUMENTS
from splitbrain.harness.core.settings.durations import AssumedSeconds, parse_seconds
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.steps.bodies import check_files
from splitbrain.harness.steps.templates import MAX_FILE_BYTES, HttpTemplate, StepError, suggest
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.targets.system_file.client_command import ClientCommand, read_client
from splitbrain.targets.system_file.commands import Command
from splitbrain.targets.system_file.item_defaults import add_defaults
from splitbrain.targets.system_file.options import check_option_names, read_options
from splitbrain.targets.system_file.ports import EVERY_NODE, Ports, read_ports
from splitbrain.targets.system_file.saved_values import check_saved_names
from splitbrain.targets.system_file.steps import KINDS, PRIMARY, Step, check_keys, get_typed, read_step, read_texts

DOCS_PAGE = "docs/reference/system-files.md"
SETTINGS = (
    "services",
    "port",
    "tls",
    "headers",
    "env",
    "consistency",
    "failover_s",
    "majority_outage_s",
    "data",
    "unpromised",
    "snapshot_logs",
    "client",
    "options",
    "workload",
)
LOAD_STEPS = ("write", "read", "list", "cas")
TLS_FILES = ("ca", "cert", "key")
DEFAULT_FAILOVER_S = 5.0


class SystemFile(NamedTuple):
    """A system file. `tls` has the paths of TLS_FILES, and is None for plain HTTP. `consistency` is "" if it promises no model."""

    path: Path
    services: Sequence[str]
    ports: Ports
    tls: Mapping[str, Path] | None
    consistency: str
    failover_s: float
    majority_outage_s: float | None
    write_step: Step | None
    read: Step | None
    cas: Step | None
    primary: Step | None
    ready: Step | None
    setup: Sequence[Step]
    cleanup: Sequence[Step]
    data: Sequence[str] = ()  # the folders in which the nodes keep their data
    unpromised: Sequence[str] = ()  # the faults that the system need not survive
    maintenance: Mapping[str, Step] = {}  # an operator's actions, by name
    snapshot_logs: SnapshotLogs | None = None
    listing: Step | None = None  # the step `list`
    login: Sequence[Step] = ()
    tls_name: str = ""  # the server name of the TLS handshake
    client: ClientCommand | None = None  # it replaces LOAD_STEPS
    options: Mapping[str, Option] = {}  # with those of `client`
    workload: str = ""

    @property
    def write(self) -> Step:
        """The step `write` of a file without a client program."""
        assert self.write_step is not None
        return self.write_step

    @property
    def port(self) -> int:
        """The port of the first node, or 0 if there is none."""
        return next(iter(self.ports.values()), 0)

    @property
    def reads_by_id(self) -> bool:
        """Whether `read` needs the id that the server has assigned."""
        return self.read is not None and "id" in self.read.uses

    @property
    def reads_whole_list(self) -> bool:
        """Whether a key can be found only in the list of all items."""
        return self.read is None and self.listing is not None and "key" not in self.listing.uses

    @property
    def removes_by_id(self) -> bool:
        """Whether `cleanup` needs such ids."""
        return any("id" in step.uses for step in self.cleanup)

    @property
    def removes_singly(self) -> bool:
        """Whether `cleanup` needs a list of the run's keys."""
        return any(step.is_for_one_key for step in self.cleanup)

    @property
    def has_items(self) -> bool:
        """Whether each write creates an item, which is recognized by the key in it."""
        return self.listing is not None or self.reads_by_id or (self.read is not None and "key" in self.read.finds)

    @property
    def steps(self) -> list[Step]:
        """All of its steps."""
        single = filter(None, (self.write_step, self.read, self.listing, self.cas, self.primary, self.ready))
        return [*single, *self.login, *self.setup, *self.cleanup, *self.maintenance.values()]

    @property
    def loads_by_command(self) -> bool:
        """Whether some operation of the load is a command."""
        return any(isinstance(step.action, Command) for step in (self.write_step, self.read or self.listing, self.cas) if step)

    def make_error(self, problem: str, hint: str) -> UsageError:
        """Return an error that names this file."""
        return UsageError(escape_line(f"{self.path.name}: {problem}"), way_out=escape_line(hint))


def read_system_file(path: Path) -> SystemFile:
    """Read a system file. Raise UsageError, naming the file and the key, for a mistake."""
    table = _load_table(path)
    with _report_at(path.name):
        check_keys(table, [*KINDS, *SETTINGS])
        for shared in ("headers", "env"):  # a mistake in these is not that of a step
            read_texts(table, shared)
        steps = {name: _read_steps(path, table, name) for name in KINDS if name != "maintenance"}
        options = read_options(table)
        client = read_client(table, options)
        write, read, listing = _select_load_steps(steps, client)
        if client is not None:
            options[ARGUMENTS] = Option(client.arguments, "the arguments of the client program, with a shell's quoting")
        ports = read_ports(table)
        failover_s = parse_seconds(table.get("failover_s", DEFAULT_FAILOVER_S), DEFAULT_FAILOVER_S, f"{path.name}: failover_s")
        if not failover_s:
            raise StepError("has failover_s = 0", "give the seconds that an election takes, or leave it out")
        outage = table.get("majority_outage_s")
        file = SystemFile(
            path=path,
            services=_read_services(table) or ([] if EVERY_NODE in ports else list(ports)),
            ports=ports,
            tls=_read_tls(table, path.parent),
            consistency=_read_consistency(table),
            failover_s=failover_s if "failover_s" in table else AssumedSeconds(failover_s),
            majority_outage_s=None if outage is None else parse_seconds(outage, failover_s, f"{path.name}: majority_outage_s"),
            write_step=write,
            read=read,
            listing=listing,
            login=steps["login"],
            tls_name=_read_tls_name(table),
            cas=next(iter(steps["cas"]), None),
            primary=next(iter(steps["primary"]), None),
            ready=next(iter(steps["ready"]), None),
            setup=steps["setup"],
            cleanup=steps["cleanup"],
            data=_read_data_folders(table),
            unpromised=_read_unpromised(table),
            maintenance=_read_actions(path, table),
            snapshot_logs=_read_snapshot_logs(table),
            client=client,
            options=options,
            workload=_read_workload(table),
        )
    for step in file.steps:
        with _report_at(f"{path.name}: `{step.name}`"):
            _check_fit(file, step)
            _check_items(file, step)
            _check_token(file, step)
            check_saved_names(file.setup, step)
            check_option_names(step.uses, options)
    return file


@contextlib.contextmanager
def _report_at(subject: str) -> Iterator[None]:
    try:
        yield
    except StepError as error:
        raise UsageError(escape_line(f"{subject} {error}"), way_out=escape_line(error.hint or f"see {DOCS_PAGE}")) from error


def _load_table(path: Path) -> dict[str, Any]:
    try:
        if not path.is_file() or path.stat().st_size > MAX_FILE_BYTES:
            raise UsageError(escape_line(f"{path} is not a file of at most 1 MB"), way_out=f"give the path of a system file: {DOCS_PAGE}")
        return load_toml(path)
    except OSError as error:
        raise UsageError(escape_line(f"{path} cannot be read: {error.strerror}"), way_out="give the path of a system file") from error
    except tomllib.TOMLDecodeError as error:
        hint = "correct that line; put JSON and regular expressions in single quotes, and keep each { ... } on one line"
        raise UsageError(escape_line(f"{path.name} is not TOML: {error}"), way_out=hint) from error


def _read_steps(path: Path, table: Mapping[str, Any], name: str) -> list[Step]:
    if name not in table:
        return []
    is_sequence = name in ("setup", "cleanup", "login") and isinstance(table[name], list)
    with _report_at(f"{path.name}: `{name}`"):
        return [read_step(name, each, table) for each in (table[name] if is_sequence else [table[name]])]


def _select_load_steps(steps: Mapping[str, Sequence[Step]], client: ClientCommand | None) -> tuple[Step | None, Step | None, Step | None]:
    """Return `write`, `read` and `list`. Raise StepError unless the load is described once: by these, or by a client program."""
    if client is not None:
        if name := next(filter(steps.get, LOAD_STEPS), ""):
            raise StepError(f"has both `client` and `{name}`", f"remove `{name}`: the client program sends the whole load")
        return None, None, None
    for name, given in (("write", steps["write"]), ("read", steps["read"] or steps["list"])):
        if not given:
            raise StepError(f"has no `{name}` step", f"a system file needs `write`, and `read` or `list`; or else `client`: {DOCS_PAGE}")
    return add_defaults(steps["write"][0], next(iter(steps["read"]), None), next(iter(steps["list"]), None))


def _read_workload(table: Mapping[str, Any]) -> str:
    name: str = get_typed(table, "workload", "")
    if name and name not in list_registered("workloads"):
        raise StepError(f"has the unknown workload {name!r}", suggest(name, list_registered("workloads")))
    return name


def _read_actions(path: Path, table: Mapping[str, Any]) -> dict[str, Step]:
    given, hint = table.get("maintenance", {}), "write maintenance.snapshot = 'POST /snapshot'"
    if not isinstance(given, dict) or given.keys() & {"http", "run"}:
        raise StepError("needs a name for each step of `maintenance`", hint)
    actions = {}
    for name, step in given.items():
        if not re.fullmatch(r"[\w-]+", name):
            raise StepError(f"has {name!r} in `maintenance`, but a name has only letters, digits, - and _", hint)
        with _report_at(f"{path.name}: `maintenance.{name}`"):
            actions[name] = read_step("maintenance", step, table)._replace(name=f"maintenance.{name}")
    return actions


def _read_services(table: Mapping[str, Any]) -> list[str]:
    given = table.get("services", [])
    services = given.split(",") if isinstance(given, str) else given
    if not isinstance(services, list) or not all(isinstance(each, str) and each.strip() for each in services):
        raise StepError("needs names for `services`", 'write services = ["db1", "db2", "db3"], or services = "db*"')
    return [each.strip() for each in services]


def _read_list(table: Mapping[str, Any], key: str, example: str) -> list[str]:
    given = table.get(key, [])
    texts = [given] if isinstance(given, str) else given
    if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
        raise StepError(f"needs a list of texts for `{key}`", f'write {key} = ["{example}"]')
    return texts


def _read_data_folders(table: Mapping[str, Any]) -> list[str]:
    folders = [posixpath.normpath(path) for path in _read_list(table, "data", "/data")]
    for folder in folders:
        if not folder.startswith("/") or not folder.strip("/") or not folder.isprintable():
            raise StepError(f"has {folder!r} in `data`, which is no absolute path of a data directory", 'write data = ["/data"]')
    return ["/" + folder.lstrip("/") for folder in folders]


def _read_unpromised(table: Mapping[str, Any]) -> list[str]:
    names = _read_list(table, "unpromised", "power")
    for name in names:
        if name not in list_registered("faults"):
            raise StepError(f"has {name!r} in `unpromised`, which is no fault", f"available: {', '.join(list_registered('faults'))}")
    return names


def _read_snapshot_logs(table: Mapping[str, Any]) -> SnapshotLogs | None:
    if "snapshot_logs" not in table:
        return None
    given = get_typed(table, "snapshot_logs", {})
    check_keys(given, ("taken", "installed"))
    taken, installed = _read_list(given, "taken", "saved snapshot"), _read_list(given, "installed", "installed snapshot")
    if not all(text.strip() for text in (*taken, *installed)):
        raise StepError("has an empty text in `snapshot_logs`, which every line would match", "give a part of the line, or remove it")
    return SnapshotLogs(taken, installed)


def _read_tls(table: Mapping[str, Any], folder: Path) -> dict[str, Path] | None:
    given = table.get("tls")
    if not isinstance(given, dict):
        return {} if get_typed(table, "tls", False) else None
    check_keys(given, (*TLS_FILES, "name"))
    if "key" in given and "cert" not in given:
        raise StepError("has tls.key without tls.cert", 'add tls.cert = "client.pem"')
    return {name: folder / get_typed(given, name, "") for name in given if name in TLS_FILES}


def _read_tls_name(table: Mapping[str, Any]) -> str:
    given = table.get("tls")
    name: str = get_typed(given, "name", "") if isinstance(given, dict) else ""
    if name and not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*", name):
        raise StepError(f"has {name!r} for tls.name, which is no host name", 'write tls.name = "api.example"')
    return name


def _read_consistency(table: Mapping[str, Any]) -> str:
    if "consistency" not in table:
        return ""
    name = get_typed(table, "consistency", "")
    try:
        return str(find("consistency", "model")(name))
    except UsageError as error:
        raise StepError(f"promises {name!r}, which is no consistency model", error.way_out) from error


def _check_fit(file: SystemFile, step: Step) -> None:
    """Raise StepError if a step lacks something elsewhere in the file, or could reach data that is not the run's."""
    if isinstance(step.action, HttpTemplate):
        check_files(step.action, file.path.parent)
        if not file.port:
            raise StepError("is an HTTP request, but the file has no `port`", "add the port inside the containers at the top: port = 8200")
    if step.on == PRIMARY and file.primary is None:
        raise StepError("is sent to the primary, but the file has no `primary` step", "add one, or remove `on`")
    if step.name == "cleanup" and step.is_for_one_key and file.client is not None:
        raise StepError("removes single keys, but only the client program knows those", "remove them all at once, by {prefix} or {run}")
    if step.name == "cleanup" and step.sends.isdisjoint({"key", "id", "prefix", "run"}):
        raise StepError("is not limited to the run's data", "name what it removes with {key}, {id}, {prefix} or {run}")
    if step.name == "cas" and step.sends.isdisjoint({"old", "version"}):
        raise StepError("compares nothing", "use {old} for the expected value, or {version} for what read.version finds")
    if "version" in step.uses and (file.read is None or "version" not in file.read.finds):
        raise StepError("uses {version}, but `read` does not say where that is", 'add version = "JSON.PATH" to `read`')


def _check_items(file: SystemFile, step: Step) -> None:
    """Raise StepError if a step could not tell which write an answer belongs to."""
    if step.name == "write" and "value" not in step.sends:
        reads_value = any("value" in each.finds for each in (file.read, file.listing) if each)
        if reads_value or not file.has_items:
            raise StepError("does not use {value}", "put {value} where the value belongs")
    if step.name == "read" and step.sends.isdisjoint({"key", "id"}):
        raise StepError("does not use {key}", "put {key} where the key belongs, or {id} for an id that the server assigns")
    if step.name == "read" and file.reads_by_id and "key" not in step.finds:
        raise StepError("does not say which field of the item has {key}", 'add key = "JSON.PATH"')
    if step.name == "cas" and file.has_items:
        raise StepError("overwrites keys, but each `write` of this file creates an item", "remove `cas`")
    if step.name == "cleanup" and "id" in step.uses and not (file.reads_by_id or file.listing):
        raise StepError("uses {id}, but no step can check whose item has that id", "add `list`, or use {id} in `read`")
    if "cursor" in step.uses and "next" not in step.finds:
        raise StepError("uses {cursor}, but does not say where the answer has the next one", 'add next = "JSON.PATH"')
    if "next" in step.finds and not step.uses.isdisjoint({"page", "offset"}):
        raise StepError("has both `next` and a numbered page", "remove `next`, or {page} and {offset}")


def _check_token(file: SystemFile, step: Step) -> None:
    """Raise StepError if a step uses a token that no earlier step of `login` finds."""
    earlier = file.login[: file.login.index(step)] if step.name == "login" else file.login
    if "token" in step.uses and not any("token" in each.finds for each in earlier):
        raise StepError("uses {token}, but `login` does not say where that is", 'add token = "JSON.PATH" to `login`')
