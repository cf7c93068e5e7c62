"""Inspects containers from the outside: Docker's metadata, their processes and their listening ports.

Systems are detected from these facts without changing anything: no command runs in a container, and no port is probed. Processes and
listening ports come from /proc if the Engine is on this machine. Otherwise the processes come from the Engine's `top`, and the ports from
the forwarder or another helper container, which are in the host's pid namespace.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from docker.errors import APIError

from splitbrain.harness.clusters.attached.facts import (
    add_named_files,
)
from splitbrain.harness.clusters.attached.restart_risks import assess_restart
from splitbrain.harness.clusters.attached.sockets import find_called_ports, parse_listening_ports, trace_calls
from splitbrain.harness.clusters.docker.engine.container_files import read_small_file
from splitbrain.harness.clusters.docker.engine.engine import Engine, make_once_labels
from splitbrain.harness.clusters.docker.engine.health_checks import get_health_command
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.clusters.docker.engine.images import LAUNCHER, helper_tag
from splitbrain.harness.clusters.docker.engine.local_processes import list_local_pids
from splitbrain.harness.clusters.docker.facts.health_watchers import find_health_watchers
from splitbrain.harness.clusters.docker.facts.storage import add_storage, find_uninspected_sharers, probe_files
from splitbrain.harness.clusters.docker.network.address_restore import read_addresses
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.records.restarts import read_restart_policy

TABLES = ("tcp", "tcp6")
READ_TABLES_SCRIPT = """import glob, json, sys
print(json.dumps({p: [open(path).read() for t in ('tcp', 'tcp6') for path in glob.glob(f'/proc/{p}/net/{t}')] for p in sys.argv[1:]}))"""


def inspect_containers(engine: Engine, nodes: Sequence[Node], with_data: bool = False) -> dict[str, Container]:
    """Return node -> the facts about its container. Those about its data may cost a helper container, so they need `with_data`."""
    with engine.translate_errors("inspecting the containers"):
        inspections = {node.name: engine.api.inspect_container(node.label) for node in nodes}
        processes_by_node = {name: _processes(engine, each) for name, each in inspections.items()}
        tables = _read_tables(engine, processes_by_node)
        starts = {name: engine.to_local_time(each["State"].get("StartedAt")) for name, each in inspections.items()}
    facts = {}
    for node in nodes:
        each = _container(
            node, inspections[node.name], tuple(processes_by_node[node.name].values()), parse_listening_ports(tables[node.name])
        )
        first_process = _find_first_process(inspections[node.name], processes_by_node[node.name])
        each = msgspec.structs.replace(each, started=starts[node.name], first_process=first_process)
        read = partial(read_small_file, engine, inspections[node.name]["Id"])
        facts[node.name] = add_named_files(each, read, inspections[node.name]["Config"].get("WorkingDir") or "/")
    owners = {address: name for name, container in facts.items() for address in container.networks.values() if address}
    # A container without an address has another's socket table.
    calls = trace_calls({name: tables[name] for name in owners.values()}, owners)
    for name, called in calls.items():
        callers = [facts[peer] for peer in calls if name in calls[peer] and peer != name]
        ports = {caller.name: find_called_ports(tables[name], caller.networks.values()) for caller in callers}
        facts[name] = msgspec.structs.replace(facts[name], calls=tuple(sorted(facts[peer].name for peer in called)), called_ports=ports)
    return _add_data_facts(engine, facts, inspections, processes_by_node) if with_data else facts


def _add_data_facts(
    engine: Engine,
    facts: Mapping[str, Container],
    inspections: Mapping[str, Mapping[str, Any]],
    processes_by_node: Mapping[str, Mapping[int, tuple[str, ...]]],
) -> dict[str, Container]:
    """Return the facts with where each container keeps its data, and what may restart it."""
    pids = {name: list(processes) for name, processes in processes_by_node.items()}
    with engine.translate_errors("inspecting the containers' files"):
        probed = probe_files(engine, inspections, pids, is_local=any(pids.values()) and _are_local(processes_by_node))
        watchers = find_health_watchers(engine, inspections)
        sharers = find_uninspected_sharers(engine, inspections)
        stored = {name: add_storage(engine, container, inspections[name], probed[name]) for name, container in facts.items()}
    return {
        name: msgspec.structs.replace(container, health_watcher=watchers.get(name, ""), uninspected_sharers=sharers[name])
        for name, container in stored.items()
    }


def read_listening_ports(engine: Engine, inspections: Mapping[str, Mapping[str, Any]]) -> dict[str, tuple[int, ...]]:
    """Return node -> the ports on which its container listens, given node -> its `docker inspect` output."""
    processes_by_node = {name: _processes(engine, each) for name, each in inspections.items()}
    return _ports(engine, processes_by_node)


def list_processes(engine: Engine, inspection: Mapping[str, Any]) -> list[str]:
    """Return the command line of each process of a container, given its `docker inspect` output."""
    return [" ".join(argv) for argv in _processes(engine, inspection).values()]


def _container(node: Node, inspected: Mapping[str, Any], processes: Sequence[tuple[str, ...]], ports: Sequence[int]) -> Container:
    config, state = inspected["Config"], inspected["State"]
    networks = (inspected.get("NetworkSettings") or {}).get("Networks") or {}
    risks = assess_restart(node.label, inspected)
    aliases = [alias for network in networks.values() for alias in network.get("Aliases") or ()]
    attachments = read_addresses(inspected)
    return Container(
        name=node.label,
        service=node.role,
        image=str(config.get("Image") or ""),
        command=_read_command(inspected),
        processes=tuple(processes),
        ports=tuple(ports),
        env=dict(text.partition("=")[::2] for text in config.get("Env") or ()),
        networks={name: str(each.get("IPAddress") or each.get("GlobalIPv6Address") or "") for name, each in networks.items()},
        volumes=tuple(str(each["Destination"]) for each in inspected.get("Mounts") or ()),
        mount_sources={each["Destination"]: each.get("Name") or each.get("Source", "") for each in inspected.get("Mounts") or ()},
        state=str(state["Status"]),
        health=str((state.get("Health") or {}).get("Status") or ""),
        has_restart_policy=read_restart_policy(inspected).is_set,
        no_restart=risks.breaks,
        on_restart=tuple(risks.changes),
        host_names=tuple(filter(None, [config.get("Hostname"), *aliases])),
        memory_limit=int((inspected.get("HostConfig") or {}).get("Memory") or 0),
        has_fixed_address=bool(attachments) and not any(attachment.is_movable for attachment in attachments),
        health_command=tuple(get_health_command(inspected)),
    )


def _find_first_process(inspected: Mapping[str, Any], processes: Mapping[int, tuple[str, ...]]) -> tuple[str, ...]:
    """Return the argv of a container's PID 1, or () if it is in another's pid namespace."""
    if (inspected.get("HostConfig") or {}).get("PidMode") not in (None, "", "private"):
        return ()
    return processes.get(inspected["State"].get("Pid"), ())


def _processes(engine: Engine, inspected: Mapping[str, Any]) -> dict[int, tuple[str, ...]]:
    """Return pid (on the Engine's host) -> argv for a container's processes, with the main one first.

    They are listed by pid. Once the pids have wrapped around, the lowest may be a health check that has ended a moment later.
    """
    if not inspected["State"]["Running"]:
        return {}
    main = inspected["State"].get("Pid")
    if local := list_local_pids(inspected["Id"], main):
        commands = {pid: line for pid in local if (line := _read_command_line(pid))}  # one that has just ended has none
    else:
        commands = _ask_for_commands(engine, inspected["Id"])
    return {pid: _argv(pid, commands[pid]) for pid in sorted(commands, key=lambda pid: pid != main)}


def _ask_for_commands(engine: Engine, container: str) -> dict[int, str]:
    ps_args, title = ("hpid,args", "HPID") if engine.is_podman else ("-eo pid,args", "PID")
    try:
        listed = engine.api.top(container, ps_args=ps_args)
    except APIError:  # it has ended, or there is no `ps`
        return {}
    pid_column = listed["Titles"].index(title)
    return {int(row[pid_column]): str(row[1 - pid_column]) for row in listed["Processes"] or ()}


def _read_command_line(pid: int) -> str:
    return _read(f"/proc/{pid}/cmdline").replace("\0", " ").strip()


def _argv(pid: int, text: str) -> tuple[str, ...]:
    """Return a process's exact arguments if it is on this machine. Otherwise, or if it set its own title, split `text` at spaces."""
    try:
        words = Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0").decode(errors="replace").split("\0")
    except OSError:
        words = []
    return tuple(words) if len(words) > 1 and " ".join(words).split() == text.split() else tuple(text.split())


def _ports(engine: Engine, processes_by_node: Mapping[str, Mapping[int, tuple[str, ...]]]) -> dict[str, tuple[int, ...]]:
    """Return node -> the listening ports in its network namespace."""
    return {name: parse_listening_ports(table) for name, table in _read_tables(engine, processes_by_node).items()}


def socket_tables(engine: Engine, nodes: Sequence[Node]) -> dict[str, str]:
    """Return node -> the text of /proc/net/tcp and tcp6 in its network namespace, or "" if that cannot be read."""
    with engine.translate_errors("inspecting the containers' connections"):
        return _read_tables(engine, {node.name: _processes(engine, engine.api.inspect_container(node.label)) for node in nodes})


def _read_tables(engine: Engine, processes_by_node: Mapping[str, Mapping[int, tuple[str, ...]]]) -> dict[str, str]:
    """Return node -> its socket tables, given node -> pid -> argv."""
    # Any one process shows the sockets of its container's whole network namespace.
    first_pids = {name: next(iter(processes), 0) for name, processes in processes_by_node.items()}
    tables: dict[str, list[str]] = {}
    if _are_local(processes_by_node):
        tables = {str(pid): [_read(f"/proc/{pid}/net/{table}") for table in TABLES] for pid in first_pids.values() if pid}
    elif engine.read_socket_tables is not None:
        tables = engine.read_socket_tables([pid for pid in first_pids.values() if pid])
    elif engine.image_id(helper_tag()):
        pids = [str(pid) for pid in first_pids.values() if pid]
        done = run_once(engine, ["python3", "-I", "-c", READ_TABLES_SCRIPT, *pids], make_once_labels())
        tables = json.loads(done.out) if done.code == 0 else {}
    return {name: "".join(tables.get(str(pid), ())) for name, pid in first_pids.items()}


def _are_local(processes_by_node: Mapping[str, Mapping[int, tuple[str, ...]]]) -> bool:
    return all(_is_local_process(*next(iter(processes.items()))) for processes in processes_by_node.values() if processes)


def _is_local_process(pid: int, argv: tuple[str, ...]) -> bool:
    """Return True if the Engine's pid refers to the same process on this machine."""
    return " ".join(argv).split() == _read_command_line(pid).split()


def _read(path: str) -> str:
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""


def _read_command(inspected: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the container's command, without the launcher of a traced copy."""
    command = (str(inspected.get("Path") or ""), *map(str, inspected.get("Args") or ()))
    return command[1:] if command[0] == LAUNCHER else command
