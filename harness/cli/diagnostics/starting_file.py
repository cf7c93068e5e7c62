"""Drafts a system file for a project in which no known system was detected. `look` prints it."""

from __future__ import annotations

import json
import os.path
import re
import shlex
from collections import defaultdict
from collections.abc import Iterable, Sequence

from splitbrain.harness.clusters.entry_points import find_entry_program
from splitbrain.harness.core.protocols.containers import Container

LAUNCHERS = frozenset({"sh", "bash", "dash", "ash", "tini", "docker-init", "dumb-init", "sleep"})
HTTP_STEPS = (
    """write = { http = 'PUT /PATH/{key} {"value": {value}}', ok = 200 }""",
    """read = { http = 'GET /PATH/{key}', ok = 200, value = "value", missing = 404 }""",
    "# primary = { http = 'GET /PATH', ok = { status = 200, json.role = \"leader\" } }",
    "# ready = 'GET /PATH'",
    "# cleanup = 'DELETE /PATH/{key}'",
    '# headers.Authorization = "Bearer {env.TOKEN}"',
    "# Or commands, which run in each node's container:",
    "# write = { run = 'CLIENT put {key} {value}', ok = 0 }",
    "# read = { run = 'CLIENT get {key}', ok = 0, missing = { exit = 1, text = 'not found' } }",
)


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
    name = re.sub(r"[^A-Za-z0-9]+", "-", program).strip("-") or "system"
    services = sorted({each.service or each.name for each in members})
    shared_ports = set(members[0].ports).intersection(*(each.ports for each in members))
    port, *others = sorted(shared_ports or members[0].ports)
    other_ports = f"  # also open: {', '.join(map(str, others))}" if others else ""
    lines = [f"services = {json.dumps(services)}", f"port = {port}{other_ports}", *HTTP_STEPS]
    fault = "partition" if len(members) > 1 else "pause"  # one node has no peers to be partitioned from
    command = shlex.join(["splitbrain", "run", f"{name}.toml", *project_options, "--nemesis", fault])
    return [
        f"To test {name} as a data store, save this as {name}.toml and fill in its requests (docs/guides/any-system.md):",
        "",
        *(f"  {line}" for line in lines),
        "",
        f"Then run: {command}",
        *(f"To send HTTP requests through {proxy}, add --via {proxy}:PORT" for proxy in sorted(proxies)),
    ]


def _name_program(container: Container) -> str:
    programs = (os.path.basename(argv[0]).rstrip(":") for argv in container.processes if argv)
    return next((program for program in programs if program not in LAUNCHERS), "")
