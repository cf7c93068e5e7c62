"""Drafts a system file for a project in which no known system was detected. `look` prints it."""

from __future__ import annotations

import json
import os.path
import re
import shlex
from collections import defaultdict
from collections.abc import Iterable, Sequence

from splitbrain.harness.clusters.survey.entry_points import find_entry_program
from splitbrain.harness.clusters.survey.known_stores import STORE_OF_PROGRAM, KnownStore
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.util.launchers import INIT_PROGRAMS, SHELLS

LAUNCHERS = frozenset({*SHELLS, *INIT_PROGRAMS, "sleep"})
# These run somebody else's program, so their names say nothing about the system.
RUNTIME = re.compile(r"beam(\.smp)?|epmd|erl_child_setup|java|node|dotnet|(python|ruby|php)[\d.]*")
PEER_PORTS = frozenset({22, 4369, 25672})  # SSH, Erlang's port mapper, and RabbitMQ's port for Erlang nodes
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
PROGRAM_GUIDE = "docs/guides/any-language.md"
ADDRESS_ADVICE = "It must connect only to the addresses that it is given: in a copy, one that a server advertises may be the original's."


def format_starting_file(containers: Iterable[Container], project_options: Sequence[str]) -> list[str]:
    """Return the lines that show a system file for the program that most containers run, or [] if none listens on a port."""
    by_program: dict[str, list[Container]] = defaultdict(list)
    proxies: set[str] = set()
    for container in containers:
        if find_entry_program(container):
            proxies.add(container.service or container.name)
        elif container.ports:
            by_program[_name_program(container)].append(container)
    if not by_program:
        return []
    program, members = max(by_program.items(), key=lambda each: len(each[1]))
    known = _find_server_without_http(members)
    if known is not None and known.workload:
        return _advise_on_broker(known)
    name = _name_system(program, members[0])
    services = sorted({each.service or each.name for each in members})
    if known is None:
        steps = [_format_port(members), *HTTP_STEPS]
        alternatives = [f"To send HTTP requests through {proxy}, add --via {proxy}:PORT" for proxy in sorted(proxies)]
    else:
        port = f"port = {known.port}" if all(known.port in member.ports for member in members) else _format_port(members)
        steps = [port, f"# The clients of {known.name} do not speak HTTP. These commands run in each node's container:", *COMMAND_STEPS]
        alternatives = [f"If its image has no client, write a client program ({PROGRAM_GUIDE}).", ADDRESS_ADVICE]
    lines = [f"services = {json.dumps(services)}", *steps]
    fault = "partition" if len(members) > 1 else "pause"  # one node has no peers to be partitioned from
    command = shlex.join(["splitbrain", "run", f"{name}.toml", *project_options, "--nemesis", fault])
    return [
        f"To test {name} as a data store, save this as {name}.toml and fill in its requests (docs/guides/any-system.md):",
        "",
        *(f"  {line}" for line in lines),
        "",
        f"Then run: {command}",
        *alternatives,
    ]


def _find_server_without_http(members: Sequence[Container]) -> KnownStore | None:
    """Only Java's arguments count, since another program's may just name a host."""
    for argv in (argv for member in members for argv in member.processes if argv):
        program, *arguments = map(os.path.basename, argv)
        for name in [word for word in arguments if "." in word] if program == "java" else [program]:
            if name in SERVERS_WITHOUT_HTTP:
                return SERVERS_WITHOUT_HTTP[name]
    return None


def _advise_on_broker(broker: KnownStore) -> list[str]:
    return [
        f"To test {broker.name}, write a client program for the workload {broker.workload} and port {broker.port} ({PROGRAM_GUIDE}).",
        ADDRESS_ADVICE,
        "Let it create its topics or queues with replicas, and remove them: those that a broker creates by itself may have only one.",
    ]


def _format_port(members: Sequence[Container]) -> str:
    """Return the line with the lowest port that may serve clients: one for all, or one for each if they share none."""
    candidates = {each.service or each.name: set(each.ports) - PEER_PORTS or set(each.ports) for each in members}
    if not (shared := set.intersection(*candidates.values())):
        entries = (f"{json.dumps(name)} = {min(ports)}" for name, ports in sorted(candidates.items()))
        return f"port = {{ {', '.join(entries)} }}"
    port, *others = sorted(shared)
    return f"port = {port}" + (f"  # also open: {', '.join(map(str, others))}" if others else "")


def _name_system(program: str, container: Container) -> str:
    """Return the program's name or, for a language's runtime, the service's without its number."""
    name = (container.service or container.name).rstrip("0123456789") if RUNTIME.fullmatch(program) else program
    return re.sub(r"[^A-Za-z0-9]+", "-", name).strip("-") or "system"


def _name_program(container: Container) -> str:
    programs = (os.path.basename(argv[0]).rstrip(":") for argv in container.processes if argv)
    return next((program for program in programs if program not in LAUNCHERS), "")
