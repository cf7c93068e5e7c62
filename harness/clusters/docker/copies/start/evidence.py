"""Quotes and stores the logs of a copy that failed before any run could record them."""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from splitbrain.harness.clusters.docker.copies.disks.disks import is_placeholder
from splitbrain.harness.clusters.docker.copies.start.line_endings import describe_crlf_scripts
from splitbrain.harness.clusters.docker.engine.container_files import open_files
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import NUMBER, PROJECT, SERVICE
from splitbrain.harness.clusters.docker.facts.container_settings import Inspection, describe_container, register_container_secrets
from splitbrain.harness.clusters.docker.nodes.logs import probe
from splitbrain.harness.clusters.docker.nodes.logs.files import MAX_FETCHED_BYTES, list_named_logs
from splitbrain.harness.clusters.docker.nodes.logs.output import LoggedStream
from splitbrain.harness.clusters.docker.nodes.logs.writer import LogWriter
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.secrets.masking import mask_output
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.core.util.formatting import shorten
from splitbrain.harness.core.util.private_folders import create_in_store

SERVICE_LOG = "service.log"
MAX_SEARCHED_LINES, MAX_ERROR_DISTANCE, MAX_QUOTED_CHARS, MAX_CHANGED_FILES = 300, 10, 300, 20
MAX_QUOTED_FILES = 2
ERROR = re.compile(r"(?i:\b(?:error|emerg|failed|cannot|can't|could not|denied)\b)|\wError\b")
NO_REASON = re.compile(r"(?i:\b(?:warn|warning|note|info)\b)|\bAborting$")


def quote_logs(engine: Engine, container: Inspection) -> list[str]:
    """Return clauses that quote a failed container's output and its log files, without secrets and colours."""
    register_container_secrets(engine, [container["Id"]])
    output: list[str] = []
    with contextlib.suppress(*DOCKER_ERRORS):
        output = _clean_lines(engine.api.logs(container["Id"], tail=MAX_SEARCHED_LINES))
    printed = quote_reason(output)
    clauses = [printed] if printed else []
    for path, data in list(_read_log_files(engine, container).items())[:MAX_QUOTED_FILES]:
        filed = quote_reason(_clean_lines(data))
        if filed not in ("", printed):
            clauses.append(f"in {path}, {filed}")
    with contextlib.suppress(*DOCKER_ERRORS):
        clauses += describe_crlf_scripts(engine, container, output[-MAX_ERROR_DISTANCE:])
    return clauses


def _clean_lines(data: bytes) -> list[str]:
    return strip_colours(mask_output(data.decode(errors="replace"))).splitlines()


def quote_reason(log: Sequence[str]) -> str:
    """Return a clause with a failed service's last line, and the earlier one that has the reason. It is "" for an empty log."""
    lines = [line for line in log if line.strip()][-MAX_SEARCHED_LINES:]
    if not lines:
        return ""
    ending = f"its last log line: {_quote(lines[-1])}"
    reason = find("checkers", "unexpected-exit").quote_reason(lines)
    if not reason:
        reason = next((line for line in lines[-MAX_ERROR_DISTANCE:] if ERROR.search(line) and not NO_REASON.search(line)), "")
    is_quoted = " ".join(reason.split()) in ending
    return ending if is_quoted else f"it logged {_quote(reason)}; {ending}"


def _quote(line: str) -> str:
    return f'"{shorten(" ".join(line.split()), MAX_QUOTED_CHARS)}"'


@contextlib.contextmanager
def store_logs_on_failure(engine: Engine, copy: Copy, store: Path) -> Iterator[None]:
    """If the block raises SetupError, store the logs of all the copy's containers, and let the error say where."""
    try:
        yield
    except SetupError as error:
        folder = store / f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime())}-failed-start-{copy.id}"
        try:
            outcome = _store_logs(engine, copy, folder, error)
        except (*DOCKER_ERRORS, SplitbrainError) as failure:  # it must not replace the first error
            outcome = f"the services' logs could not be stored: {explain_error(failure)}"
        error.left = "; ".join(filter(None, [error.left, outcome]))
        raise


def register_copy_secrets(engine: Engine, copy: Copy) -> None:
    """Mask the secrets that only the copy's images and mounted files have."""
    register_container_secrets(engine, _list_started(engine, copy))


def _list_started(engine: Engine, copy: Copy) -> list[str]:
    listed = engine.api.containers(all=True, filters={"label": [f"{PROJECT}={copy.project}"]})
    return [each["Id"] for each in listed if each["State"] != "created" and not is_placeholder(each)]


def _store_logs(engine: Engine, copy: Copy, folder: Path, error: SetupError) -> str:
    """Return a clause that says where they are, or "" if no container has started."""
    started = _list_started(engine, copy)
    if not started:
        return ""
    register_container_secrets(engine, started)
    create_in_store(folder)
    for container in map(engine.api.inspect_container, started):
        labels = container["Config"]["Labels"]
        name = f"{labels.get(SERVICE, 'hook')}-{labels.get(NUMBER, container['Id'][:12])}"
        _write_log(engine, container, folder / "logs" / name / SERVICE_LOG)
    (folder / "error.txt").write_text(f"{error}\n", errors="backslashreplace")
    return f"the services' logs are in {os.path.relpath(folder / 'logs')}"


def _write_log(engine: Engine, container: Inspection, path: Path) -> None:
    """Write the container's output, and then its log files."""
    writer = LogWriter(path)
    LoggedStream(engine, container["Id"], container["Config"]["Tty"], writer, 0.0).copy(follow=False)
    for name, data in _read_log_files(engine, container).items():
        writer.write(data.splitlines(), time.time(), name)


def _read_log_files(engine: Engine, container: Inspection) -> dict[str, bytes]:
    """Return path -> the end of each log file that is not empty, the likeliest first."""
    contents = {}
    with contextlib.suppress(*DOCKER_ERRORS):  # the output is worth having without them
        named = list_named_logs(engine, container)
        for place in dict.fromkeys([*named, *_list_places_in_volumes(container), *_list_other_places(engine, container)]):
            for path, file in open_files(engine, container["Id"], place, MAX_FETCHED_BYTES):
                is_log = path in named or probe.is_log_path(path)
                if is_log and probe.has_messages(path, file.read(probe.HEAD_BYTES), named):
                    contents[path], _ = probe.read_new_lines(file, probe.Position(), is_final=True)
    return {path: data for path, data in contents.items() if data}


def _list_other_places(engine: Engine, container: Inspection) -> list[str]:
    if not container["State"]["ExitCode"]:  # listing a container's changes takes seconds
        return ["/var/log"]
    changed = [change["Path"] for change in engine.api.diff(container["Id"]) or ()]
    return list(filter(probe.is_log_path, changed))[:MAX_CHANGED_FILES]


def _list_places_in_volumes(container: Inspection) -> Iterator[str]:
    """Yield where volumes usually have logs. The Engine does not list the changes in a volume."""
    folders = [mount["Destination"] for mount in container.get("Mounts") or () if mount.get("RW")]
    if data := describe_container(container).variables.get("PGDATA"):
        folders.append(data)
    for folder in folders:
        if re.search(r"/logs?(/|$)", folder):
            yield folder
        else:
            yield from (f"{folder}/log", f"{folder}/logs", f"{folder}/{container['Config']['Hostname']}.err")
