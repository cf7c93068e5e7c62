"""Drafts a system file for a project in which no known system was detected. `look` prints it, and `run` writes it."""

from __future__ import annotations

import itertools
import json
import os.path
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.cli.diagnostics.client_ports import find_peer_ports, rank_client_ports
from splitbrain.harness.cli.diagnostics.draft import write_new_file
from splitbrain.harness.cli.system_files import is_system_file
from splitbrain.harness.clusters.survey.entry_points import find_entry_program
from splitbrain.harness.clusters.survey.known_stores import STORE_OF_PROGRAM, KnownStore
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.launchers import INIT_PROGRAMS, SHELLS
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import format_file_command
from splitbrain.harness.run.preparation.selection import UnknownSystemError

LAUNCHERS = frozenset({*SHELLS, *INIT_PROGRAMS, "sleep"})
# These run somebody else's program, so their names say nothing about the system.
RUNTIME = re.compile(r"beam(\.smp)?|epmd|erl_child_setup|java|node|dotnet|(python|ruby|php)[\d.]*")
COMMAND_STEPS = (
    "write = { run = 'CLIENT put {key} {value}', ok = 0 }",
    "read = { run = 'CLIENT get {key}', ok = 0, missing = { exit = 1, text = 'not found' } }",
)
HTTP_STEPS = (
    """write = { http = 'PUT /PATH/{key} {"value": {value}}', ok = 200 }""",
    """read = { http = 'GET /PATH/{key}', ok = 200, value = "value", missing = 404 }""",
    "# primary = { http = 'GET /PATH', ok = { status = 200, json.role = \"leader\" } }",
    "# ready = 'GET /PATH'",
    "# cleanup = 'DELETE /PATH/{key}'",
    '# headers.Authorization = "Bearer {env.TOKEN}"',
    "# Or commands, which run in each node's container:",
    *(f"# {step}" for step in COMMAND_STEPS),
)
SERVERS_WITHOUT_HTTP = {program: store for program, store in STORE_OF_PROGRAM.items() if store.port}
FILE_GUIDE, PROGRAM_GUIDE = "docs/guides/any-system.md", "docs/guides/any-system.md#use-a-client-program"
ADDRESS_ADVICE = "It must connect only to the addresses that it is given: in a copy, one that a server advertises may be the original's."


MODEL_LINE = '# consistency = "linearizable"  # if it promises that; otherwise stale reads pass'
PROGRAM_STEPS = (
    f"# Or, in place of `write` and `read`, a client program in any language ({PROGRAM_GUIDE}):",
    '# client = "./client"',
    f"# {ADDRESS_ADVICE}",
)


class Draft(NamedTuple):
    """A system file to start from. `task` is what the user must do before it can run."""

    name: str
    lines: Sequence[str]
    task: str = f"fill in its requests ({FILE_GUIDE})"


def format_starting_file(containers: Iterable[Container], request: Request) -> list[str]:
    """Return the lines that show a draft, or [] if there is none."""
    if (draft := draft_system_file(containers)) is None:
        return []
    file = f"{draft.name}.toml"
    introduction = f"To test {draft.name} as a data store, save this as {file} and {draft.task}:"
    return [introduction, "", *(f"  {line}" for line in draft.lines), "", f"Then run: {format_file_command(file, request)}"]


def write_starting_file(refusal: UnknownSystemError, request: Request) -> SetupError:
    """Write a draft into the current folder, under a name that no file has. Return the refusal with the next command.

    If an earlier draft is there, the user may have filled it in, so that is named instead.
    """
    if (draft := draft_system_file(refusal.containers)) is None:
        return refusal
    names = itertools.chain([draft.name], (f"{draft.name}-{number}" for number in itertools.count(2)))
    path = next(path for name in names if not os.path.lexists(path := Path(f"{name}.toml")) or is_system_file(str(path)))
    command = format_file_command(str(path), request)
    if path.exists():
        outcome, hint = f"{path} is a system file already, and was not changed", f"if it describes this system, run: {command}"
    else:
        try:
            write_new_file(path, "".join(f"{line}\n" for line in draft.lines))
        except UsageError as error:
            return SetupError(refusal.seen, error.seen, refusal.way_out)
        outcome, hint = f"a draft of its system file is now in {path}", f"{draft.task}, then run: {command}"
    return SetupError(refusal.seen, f"nothing was tested; {outcome}", "; or ".join([hint, *refusal.alternatives]))


def draft_system_file(containers: Iterable[Container]) -> Draft | None:
    """Return a draft for the program that most containers run, or None if none listens on a port."""
    by_program: dict[str, list[Container]] = defaultdict(list)
    proxies: set[str] = set()
    for container in containers:
        if find_entry_program(container):
            proxies.add(container.service or container.name)
        elif container.ports:
            by_program[_name_program(container)].append(container)
    if not by_program:
        return None
    program, members = max(by_program.items(), key=lambda each: len(each[1]))
    name, known = _name_system(program, members[0]), _find_server_without_http(members)
    services = f"services = {json.dumps(sorted({each.service or each.name for each in members}))}"
    if known is None:
        vias = [f"# To send the load through {json.dumps(proxy)}, run with --via SERVICE:PORT." for proxy in sorted(proxies)]
        return Draft(name, [services, _format_port(members), MODEL_LINE, *HTTP_STEPS, *PROGRAM_STEPS, *vias])
    port = f"port = {known.port}" if all(known.port in member.ports for member in members) else _format_port(members)
    if known.workload:
        return Draft(name, [services, port, *_list_broker_lines(known)], f"write its client program ({PROGRAM_GUIDE})")
    explanation = f"# The clients of {known.name} do not speak HTTP. These commands run in each node's container:"
    return Draft(name, [services, port, MODEL_LINE, explanation, *COMMAND_STEPS, *PROGRAM_STEPS])


def _find_server_without_http(members: Sequence[Container]) -> KnownStore | None:
    """Only Java's arguments count, since another program's may just name a host."""
    for argv in (argv for member in members for argv in member.processes if argv):
        program, *arguments = map(os.path.basename, argv)
        for name in [word for word in arguments if "." in word] if program == "java" else [program]:
            if name in SERVERS_WITHOUT_HTTP:
                return SERVERS_WITHOUT_HTTP[name]
    return None


def _list_broker_lines(broker: KnownStore) -> list[str]:
    return [
        f'workload = "{broker.workload}"',
        'client = "./client"',
        f"# {ADDRESS_ADVICE}",
        "# Let its `setup` create topics or queues with replicas: those that a broker creates by itself may have only one.",
    ]


def _format_port(members: Sequence[Container]) -> str:
    """Return the line with the port that most likely serves clients: one for all, or one for each if they share none."""
    candidates = {each.service or each.name: rank_client_ports(each, members) for each in members}
    first, *others = candidates.values()
    if shared := [port for port in first if all(port in ports for ports in others)]:
        value, chosen = str(shared[0]), {shared[0]}
    else:
        entries = (f"{json.dumps(name)} = {ports[0]}" for name, ports in sorted(candidates.items()))
        value, chosen = f"{{ {', '.join(entries)} }}", {ports[0] for ports in candidates.values()}
    remarks = {"also open:": shared[1:], "the nodes connect to each other at": sorted(find_peer_ports(members) - chosen)}
    comment = "; ".join(f"{words} {', '.join(map(str, ports))}" for words, ports in remarks.items() if ports)
    return f"port = {value}" + (f"  # {comment}" if comment else "")


def _name_system(program: str, container: Container) -> str:
    """Return the program's name or, for a language's runtime, the service's without its number."""
    name = (container.service or container.name).rstrip("0123456789") if RUNTIME.fullmatch(program) else program
    name = re.sub(r"[^A-Za-z0-9]+", "-", name).strip("-")
    return "system" if name in ("", "plan") else name  # plan.toml is never read as a system file


def _name_program(container: Container) -> str:
    programs = (os.path.basename(argv[0]).rstrip(":") for argv in container.processes if argv)
    return next((program for program in programs if program not in LAUNCHERS), "")
