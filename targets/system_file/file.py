"""Reads a system file, and finds the mistakes that show without a cluster. Reading it executes nothing, and needs no variable."""

from __future__ import annotations

import contextlib
import posixpath
import re
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.harness.core.durations import AssumedSeconds, parse_seconds
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.snapshots import SnapshotLogs
from splitbrain.harness.core.registry import find, list_registered
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.scenarios.bodies import check_files
from splitbrain.harness.scenarios.file import MAX_FILE_BYTES
from splitbrain.harness.scenarios.templates import HttpTemplate, StepError
from splitbrain.harness.store.toml_file import load_toml
from splitbrain.targets.system_file.commands import Command
from splitbrain.targets.system_file.steps import KINDS, PRIMARY, Step, check_keys, get_typed, read_port, read_step, read_texts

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
)
TLS_FILES = ("ca", "cert", "key")
DEFAULT_FAILOVER_S = 5.0


class SystemFile(NamedTuple):
    """A system file. `tls` has the paths of TLS_FILES, and is None for plain HTTP. `consistency` is "" if it promises no model."""

    path: Path
    services: Sequence[str]
    port: int
    tls: Mapping[str, Path] | None
    consistency: str
    failover_s: float
    majority_outage_s: float | None
    write: Step
    read: Step
    cas: Step | None
    primary: Step | None
    ready: Step | None
    setup: Sequence[Step]
    cleanup: Sequence[Step]
    data: Sequence[str] = ()  # the folders in which the nodes keep their data
    unpromised: Sequence[str] = ()  # the faults that the system need not survive
    maintenance: Mapping[str, Step] = {}  # an operator's actions, by name
    snapshot_logs: SnapshotLogs | None = None

    @property
    def steps(self) -> list[Step]:
        """All of its steps."""
        single = filter(None, (self.write, self.read, self.cas, self.primary, self.ready))
        return [*single, *self.setup, *self.cleanup, *self.maintenance.values()]

    @property
    def loads_by_command(self) -> bool:
        """Whether some operation of the load is a command."""
        return any(isinstance(step.action, Command) for step in (self.write, self.read, self.cas) if step)

    def make_error(self, problem: str, hint: str) -> UsageError:
        """Return an error that names this file."""
        return UsageError(escape_line(f"{self.path.name}: {problem}"), way_out=escape_line(hint))


def read_system_file(path: Path) -> SystemFile:
    """Read a system file. Raise UsageError, naming the file and the key, for a mistake."""
    table = _load_table(path)
    with _report_at(path.name):
        check_keys(table, [*KINDS, *SETTINGS])
        steps = {name: _read_steps(path, table, name) for name in KINDS if name != "maintenance"}
        for name in ("write", "read"):
            if not steps[name]:
                raise StepError(f"has no `{name}` step", f"a system file needs `write` and `read`: {DOCS_PAGE}")
        failover_s = parse_seconds(table.get("failover_s", DEFAULT_FAILOVER_S), DEFAULT_FAILOVER_S, f"{path.name}: failover_s")
        if not failover_s:
            raise StepError("has failover_s = 0", "give the seconds that an election takes, or leave it out")
        outage = table.get("majority_outage_s")
        file = SystemFile(
            path=path,
            services=_read_services(table),
            port=read_port(table),
            tls=_read_tls(table, path.parent),
            consistency=_read_consistency(table),
            failover_s=failover_s if "failover_s" in table else AssumedSeconds(failover_s),
            majority_outage_s=None if outage is None else parse_seconds(outage, failover_s, f"{path.name}: majority_outage_s"),
            write=steps["write"][0],
            read=steps["read"][0],
            cas=next(iter(steps["cas"]), None),
            primary=next(iter(steps["primary"]), None),
            ready=next(iter(steps["ready"]), None),
            setup=steps["setup"],
            cleanup=steps["cleanup"],
            data=_read_data_folders(table),
            unpromised=_read_unpromised(table),
            maintenance=_read_actions(path, table),
            snapshot_logs=_read_snapshot_logs(table),
        )
    for step in file.steps:
        with _report_at(f"{path.name}: `{step.name}`"):
            _check_fit(file, step)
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
    headers, env = read_texts(table, "headers"), read_texts(table, "env")
    is_sequence = name in ("setup", "cleanup") and isinstance(table[name], list)
    with _report_at(f"{path.name}: `{name}`"):
        return [read_step(name, each, headers, env) for each in (table[name] if is_sequence else [table[name]])]


def _read_actions(path: Path, table: Mapping[str, Any]) -> dict[str, Step]:
    given, hint = table.get("maintenance", {}), "write maintenance.snapshot = 'POST /snapshot'"
    if not isinstance(given, dict) or given.keys() & {"http", "run"}:
        raise StepError("needs a name for each step of `maintenance`", hint)
    headers, env = read_texts(table, "headers"), read_texts(table, "env")
    actions = {}
    for name, step in given.items():
        if not re.fullmatch(r"[\w-]+", name):
            raise StepError(f"has {name!r} in `maintenance`, but a name has only letters, digits, - and _", hint)
        with _report_at(f"{path.name}: `maintenance.{name}`"):
            actions[name] = read_step("maintenance", step, headers, env)._replace(name=f"maintenance.{name}")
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
    check_keys(given, TLS_FILES)
    if "key" in given and "cert" not in given:
        raise StepError("has tls.key without tls.cert", 'add tls.cert = "client.pem"')
    return {name: folder / get_typed(given, name, "") for name in given}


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
    if step.name == "cleanup" and step.sends.isdisjoint({"key", "prefix", "run"}):
        raise StepError("is not limited to the run's data", "name what it removes with {key}, {prefix} or {run}")
    if step.name == "cas" and step.sends.isdisjoint({"old", "version"}):
        raise StepError("compares nothing", "use {old} for the expected value, or {version} for what read.version finds")
    if "version" in step.uses and file.read.version is None:
        raise StepError("uses {version}, but `read` does not say where that is", 'add version = "JSON.PATH" to `read`')
