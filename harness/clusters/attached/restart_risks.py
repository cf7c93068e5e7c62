"""Works out from a container's settings what a restart would break or change.

Many projects are only ever started once. A kill can delete a container, leave it unable to start, or move its host ports, and users must
know that before the fault. Only `docker inspect` is used, so finding no risk proves nothing.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping
from typing import Any, NamedTuple

from splitbrain.harness.core.protocols.containers import Container, find_option_value

Inspected = Mapping[str, Any]
ENDING_EFFECTS = frozenset({"process", "limit:memory", "limit:fds", "disk:damage"})  # faults that end a container, or may do so
INITIALIZER = re.compile(r"\b(pg_basebackup|initdb|mysqld(?=[^;&|\n]*--initialize))\b([^;&|\n]*)(&&)?")  # fails on a directory with data
GUARD = re.compile(r"\b(if|test|case|rm|find|mv)\s|\[\[?\s|\|\|")
LOOP = re.compile(r"\b(until|while\s+!)\s[^;\n]*$")
DATA_PATH = re.compile(r"^/(var/lib|bitnami)/|data(/|$)")
EXITS_ON_ERROR = re.compile(r"\bset\s+-\w*e|\b(ba|da)?sh\s+(-\w+\s+)*-\w*e")


class RestartRisks(NamedTuple):
    """What a restart does to one container, as sentences.

    `breaks` says why it would not come back, or only without its data, and is "" if nothing suggests that. `changes` lists what would
    differ afterwards.
    """

    breaks: str
    changes: list[str]


def assess_restart(name: str, inspected: Inspected) -> RestartRisks:
    """Return the risks of restarting a container, given its `docker inspect` output."""
    if is_auto_removed(inspected):
        breaks = f"{name} was started with --rm, so Docker deletes it when it exits"
    elif folder := _find_volatile_data(inspected):
        breaks = f"{name} keeps {folder} in a tmpfs, which a restart empties"
    else:
        breaks = explain_failing_start(name, inspected)
    ports = list_assigned_ports(inspected)
    changes = [f"a restart of {name} changes the host port that Docker assigned to it ({ports})"] if ports else []
    return RestartRisks(breaks, changes)


def explain_failing_start(name: str, inspected: Inspected) -> str:
    """Return why a container's command works only once, or "" if nothing suggests that."""
    initializer = None if _find_volatile_data(inspected) else _find_initializer(inspected)
    if initializer is None:
        return ""
    return (
        f"{name} would fail to restart: its command runs {initializer[1]} at every start, which fails once the data directory is not empty"
    )


def _find_volatile_data(inspected: Inspected) -> str:
    """Return the path of a tmpfs mounted where servers keep their data, or "" if there is none."""
    mounted = [str(each["Destination"]) for each in inspected.get("Mounts") or () if each.get("Type") == "tmpfs"]
    return next((path for path in [*((inspected.get("HostConfig") or {}).get("Tmpfs") or ()), *mounted] if DATA_PATH.search(path)), "")


def is_auto_removed(inspected: Inspected) -> bool:
    """Return True if Docker deletes the container and its anonymous volumes when it exits."""
    return bool((inspected.get("HostConfig") or {}).get("AutoRemove"))


def read_host_ports(inspected: Inspected) -> dict[str, list[str]]:
    """Return published port ("5432/tcp") -> its ports on the host. A stopped container has none."""
    ports = (inspected.get("NetworkSettings") or {}).get("Ports") or {}
    return {port: sorted({str(each["HostPort"]) for each in bindings}) for port, bindings in ports.items() if bindings}


def list_assigned_ports(inspected: Inspected) -> str:
    """Describe the host ports that Docker chose: those configured without a number, as a range, or by -P."""
    bindings = (inspected.get("HostConfig") or {}).get("PortBindings") or {}
    assigned = []
    for port, host_ports in read_host_ports(inspected).items():
        fixed = {each.get("HostPort") for each in bindings.get(port) or ()}
        assigned += [f"{host} for {port.removesuffix('/tcp')}" for host in host_ports if host not in fixed]
    return ", ".join(assigned)


def describe_moved_ports(name: str, before: Mapping[str, list[str]], now: Mapping[str, list[str]]) -> str:
    """Return a sentence, with a hint, about the host ports that changed, or "" if none did."""
    moved = [
        f"its port {port.removesuffix('/tcp')} is now published on {' and '.join(now[port])}, not {' and '.join(host_ports)}"
        for port, host_ports in before.items()
        if port in now and not set(host_ports) <= set(now[port])
    ]
    hint = f"`docker port {name}` shows the current ones, and a fixed host port in its settings survives restarts"
    return f"{name} got a different host port when it restarted: {', '.join(moved)}; {hint}" if moved else ""


def suggest_repair(name: str, inspected: Inspected) -> str:
    """Return advice for a container that does not come back. It suggests deleting data only if that is a copy of a primary's."""
    initializer = _find_initializer(inspected)
    if initializer is None:
        return f"read `docker logs --tail 30 {name}`, fix the cause, then `docker restart {name}`"
    permanent_fix = f"change its command to skip {initializer[1]} if the data directory is not empty"
    container = Container(name=name, env=dict(text.partition("=")[::2] for text in inspected["Config"].get("Env") or ()))
    words = container.split(initializer[2])
    folder = find_option_value(words, "-D", "--pgdata").rstrip("/")
    mounts = [str(each["Destination"]).rstrip("/") for each in inspected.get("Mounts") or ()]
    on_volume = any(f"{folder}/".startswith(f"{mount}/") for mount in mounts)
    creates_slot = {"-C", "--create-slot"} & set(words)  # a second copy would fail on the existing slot
    if initializer[1] != "pg_basebackup" or not on_volume or creates_slot or not re.fullmatch(r"(/\w[\w.-]*)+", folder):
        return f"{permanent_fix}, then recreate it"
    find_command = [
        "docker",
        "run",
        "--rm",
        "--user",
        "0",
        "--volumes-from",
        name,
        "--entrypoint",
        "find",
        str(inspected["Config"]["Image"]),
        folder,
    ]
    command = f"docker stop {name} && {shlex.join([*find_command, '-mindepth', '1', '-delete'])} && docker start {name}"
    return f"{permanent_fix}; or delete its data, so that it resynchronizes from the primary: `{command}`"


def _find_initializer(inspected: Inspected) -> re.Match[str] | None:
    """Find a step of the start command that needs an empty directory, is unguarded, and stops the server if it fails.

    The groups of the match are the program, its arguments, and a following `&&`.
    """
    script = " ".join([str(inspected.get("Path") or ""), *map(str, inspected.get("Args") or ())]).replace("\\\n", " ")
    # Drop shell comments.
    script = re.sub(r"(?m)(^|\s)#.*$", "", script)
    initializer = INITIALIZER.search(script)
    if initializer is None:
        return None
    before, after = script[: initializer.start()], script[initializer.end() :]
    # No risk if a test or a deletion precedes the step, if its failure is handled, or if the name is merely echoed or
    # part of a path.
    if GUARD.search(before) or after.startswith("||") or re.search(r"(\becho\s[^;&\n]*|/docker-entrypoint-)$", before):
        return None
    # Its failure stops the server if `&&` follows, if it is retried in a loop, or if the shell exits on errors.
    return initializer if initializer[3] or LOOP.search(before) or EXITS_ON_ERROR.search(before) else None
