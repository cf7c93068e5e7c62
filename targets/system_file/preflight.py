"""The checks of a system file that write nothing: it must select running containers, and they must have its programs."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from fnmatch import fnmatchcase

from splitbrain.harness.clusters.survey.entry_points import find_entry_program
from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.system_file.commands import NOT_FOUND_EXIT_CODES, Command, can_run_commands, run_command
from splitbrain.targets.system_file.file import SystemFile
from splitbrain.targets.system_file.ports import select_port
from splitbrain.targets.system_file.runner import name_node

LIST_MISSING_SCRIPT = 'for program; do command -v "$program" >/dev/null || printf "%s\\n" "$program"; done'


def is_member(file: SystemFile, container: Container) -> bool:
    """Return whether the container is one of the system's nodes."""
    if file.services:
        return any(fnmatchcase(name, pattern) for pattern in file.services for name in (container.service, container.name))
    if find_entry_program(container):
        return False
    return not file.port or select_port(file.ports, container.service, container.name) in container.ports


async def check_nodes(file: SystemFile, accesses: Sequence[Access]) -> None:
    """Raise UsageError if a service of the file is not there, or a node lacks a program."""
    nodes = [access.node for access in accesses]
    for pattern in file.services:
        if not any(fnmatchcase(name, pattern) for node in nodes for name in (node.role, node.label)):
            hint = "start it, or correct `services`; `splitbrain look` lists the containers"
            raise file.make_error(f"`services` has {pattern}, but no such service is among the running containers", hint)
    if not any(node.instance for node in nodes):
        hint = "give the port inside the containers, not a published one; `splitbrain look` lists them"
        raise file.make_error(f"no container listens on port {file.port}", hint)
    for access in accesses:
        for ports in filter(None, [file.ports, *(step.ports for step in file.steps)]):
            if access.node.instance and not select_port(ports, access.node.role, access.node.label):
                raise file.make_error(f"`port` has no entry for {name_node(access)}", "add one, or leave that node out of `services`")
    step_by_program = {step.action.words[0]: step.name for step in reversed(file.steps) if isinstance(step.action, Command)}
    if step_by_program and can_run_commands(accesses[0].site):
        problems = await asyncio.gather(*(_find_missing_program(step_by_program, access) for access in accesses))
        if problem := next(filter(None, problems), ""):
            raise file.make_error(problem, "install it there, or correct the step; if that container is no node, list those in `services`")


async def _find_missing_program(step_by_program: dict[str, str], access: Access) -> str:
    with contextlib.suppress(Indefinite):  # the wait for `ready` reports a node that does not answer
        reply = await run_command(Command(["/bin/sh", "-c", LIST_MISSING_SCRIPT, "sh", *step_by_program]), access, str)
        if reply.code in NOT_FOUND_EXIT_CODES:
            return f"commands need /bin/sh, which is missing from the image of {name_node(access)}"
        if (program := reply.output.partition("\n")[0]) in step_by_program:
            return f"`{step_by_program[program]}` runs {program}, which is missing from the image of {name_node(access)}"
    return ""
