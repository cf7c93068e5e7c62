"""Finds the containers that have no server yet, but will probably get one. None is contacted here."""

from __future__ import annotations

import os.path
from collections.abc import Iterable, Sequence

import msgspec

from splitbrain.harness.clusters.attached.data_folders import is_within
from splitbrain.harness.clusters.survey.detection import find_proxy_program
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.decisions.target_loading import list_usable_targets, load_target_class
from splitbrain.harness.core.protocols.cluster import ExcludedContainer
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import list_server_programs
from splitbrain.harness.core.util.launchers import is_idle, name_program, strip_launchers
from splitbrain.harness.core.util.shell_words import SHELL_SCRIPT_FLAG, split_calls


def may_get_server(container: Container) -> bool:
    """Return False for a container that has found its job: it is a proxy, or another system's server, or it only stays alive."""
    if find_proxy_program(container) or is_idle(" ".join(argv) for argv in container.processes):
        return False
    # If a target was named, the running servers of all other systems are among the unknown containers.
    return not any(load_target_class(name).recognise(container) for name in list_usable_targets())


def runs_starter(container: Container) -> bool:
    """Return whether a program runs there that prepares or starts a server."""
    return any(name_program(argv) in program.starters for argv in container.processes for program in list_server_programs())


def will_start_server(container: Container, targets: Iterable[str]) -> bool:
    """Return whether one of these targets would detect a program that the container's command has yet to start."""
    commands = [container.command]
    for flag, script in zip(container.command, container.command[1:], strict=False):
        if SHELL_SCRIPT_FLAG.fullmatch(flag):
            commands += map(tuple, split_calls(script, container.env, container.secrets))
    later = msgspec.structs.replace(container, processes=tuple(filter(None, map(strip_launchers, commands))))
    return any(load_target_class(name).recognise(later) for name in targets)


def is_like(container: Container, node: Container) -> bool:
    """Return whether the container is set up as this node is. Compose builds one image for each service, so images may differ in name."""
    if node.ports and set(node.ports) <= set(container.ports):  # its server is up, so the target has left it out on purpose
        return False
    if container.ports and node.ports and set(container.ports).isdisjoint(node.ports):  # it is another kind of server
        return False
    if not container.command or container.command != node.command:
        return container.image == node.image and not set(container.ports).isdisjoint(node.ports)
    return container.image == node.image or container.env.keys() == node.env.keys()


def list_stopped_members(nodes: Sequence[Container], left_out: Iterable[ExcludedContainer]) -> list[str]:
    """Return the containers that are down, and have the image of one of these nodes and a volume where that keeps its data."""
    signs = {(node.image, path) for node in nodes for path in node.volumes if any(is_within(each, path) for each in node.data_folders)}
    return [container.name for container in left_out if not signs.isdisjoint(container.down_with)]


def selects_by_name(target: str) -> bool:
    """Return whether the target is a system file with `services`. No other container can become its node, whatever that runs."""
    cls = load_target_class(target)
    return issubclass(cls, FileTarget) and bool(cls.disks.services)


def runs_unread_script(container: Container, nodes: Sequence[Container]) -> bool:
    """Return whether it has a node's image and runs a script file, which may be a client's, or may end by starting a server."""
    has_script = any(os.path.splitext(word)[1] == ".sh" for argv in container.processes for word in argv[:3])
    return has_script and any(container.image == node.image for node in nodes)
