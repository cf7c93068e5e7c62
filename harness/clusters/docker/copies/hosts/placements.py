"""Reads from a service's settings to which host it is tied, and what its tasks find on another."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Mapping
from typing import NamedTuple

from splitbrain.harness.clusters.docker.compose.model import Model, unescape_dollars
from splitbrain.harness.clusters.docker.copies.hosts.templates import differs_for_each_task
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.records.hosts import HOST_LABEL, STOP_FIRST, Hosting, Placement, Storage, Update

CONSTRAINT = re.compile(r"\s*([\w.-]+)\s*([=!]=)\s*(\S.*?)\s*")
NODE_LABEL = re.compile(r"((?:node|engine)\.labels\.)(.+)", re.IGNORECASE)
OTHER_ROLE = {"manager": "worker", "worker": "manager"}
NETWORK_FILE_SYSTEMS = ("nfs", "nfs4", "cifs", "smb3", "ceph", "glusterfs")
DURATION_PART, UNIT_S = re.compile(r"([\d.]+)(ns|us|ms|s|m|h)"), {"ns": 1e-9, "us": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
ONLY_HOST = "the only host"
EVERY_HOST = "every host"  # of the one task that stands for a global service without data, and so fails with no server's host


class Tie(NamedTuple):
    """The fields of the same names in `Placement`."""

    host: str = ""
    is_by_label: bool = False


def read_host_label(service: Model) -> str:
    """Return the host that the user has given a service by a label, or ""."""
    for labels in (service.get("labels") or {}, (service.get("deploy") or {}).get("labels") or {}):
        pairs = labels if isinstance(labels, Mapping) else dict(text.partition("=")[::2] for text in labels)
        if host := str(pairs.get(HOST_LABEL) or "").strip():
            return unescape_dollars(host)
    return ""


def read_labelled_hosting(model: Model, count: int) -> Hosting:
    """Return what the labels of a plain Compose file say. Raise UsageError if that does not fit the number of hosts."""
    placements = {name: Placement(name, read_host_label(service)) for name, service in model["services"].items()}
    if not any(placement.host for placement in placements.values()):
        if count > 1:
            hint = f"give each service the label {HOST_LABEL}: NAME; if Swarm runs the file, add --read-as stack"
            raise UsageError(f"--hosts is {count}, but nothing says which services share a host", "nothing was started", hint)
        return Hosting()
    return check_host_count(Hosting(count=count, placements=placements))


def check_host_count(hosting: Hosting) -> Hosting:
    """Return the hosting. Raise UsageError if it has more hosts than the user has said. A host may have several node labels."""
    hosts = {each.host for each in hosting.placements.values()} - {"", EVERY_HOST}
    named = sorted(host for host in hosts if not host.startswith("the "))  # a description may be that of a named one
    if 0 < hosting.count < len(named):
        problem = f"--hosts is {hosting.count}, but the services are on {len(named)} hosts: {', '.join(named)}"
        raise UsageError(problem, "nothing was started", "correct the number, or leave out --hosts")
    return hosting


def list_constraints(service: Model) -> tuple[str, ...]:
    """Return a service's placement constraints."""
    return tuple(((service.get("deploy") or {}).get("placement") or {}).get("constraints") or ())


def find_ties(services: Model, count: int) -> dict[str, Tie]:
    """Return the one host on which each of a stack's services can run, if there is one. `count` is the number of hosts, or 0."""
    spellings: dict[str, str] = {}

    def spell(value: str) -> str:  # Swarm compares values in any case, so the first spelling stands for all
        return spellings.setdefault(value.lower(), value)

    named = {_find_named_host(_read_constraints(service, "==", spell)) for service in services.values()} - {""}
    return {name: _find_tie(service, count, named, spell) for name, service in services.items()}


def _find_tie(service: Model, count: int, named: set[str], spell: Callable[[str], str]) -> Tie:
    if count == 1:
        return Tie(ONLY_HOST)
    wanted, avoided = (_read_constraints(service, operator, spell) for operator in ("==", "!="))
    if host := spell(read_host_label(service)) or _find_named_host(wanted):
        return Tie(host)
    if labels := sorted(f"{key.split('.', 2)[2]}={value}" for key, value in wanted.items() if NODE_LABEL.fullmatch(key)):
        return Tie(f"the host with {' and '.join(labels)}", is_by_label=True)
    if count != 2:
        return Tie()
    # A second manager would only make the Swarm less available.
    if role := wanted.get("node.role", "").lower() or OTHER_ROLE.get(avoided.get("node.role", "").lower()):
        return Tie(f"the {role}", is_by_label=role == "manager")
    if other := _find_named_host(avoided):
        return Tie(min(named - {other}, default=f"the host other than {other}"))
    return Tie()


def _read_constraints(service: Model, operator: str, spell: Callable[[str], str]) -> dict[str, str]:
    matches = filter(None, map(CONSTRAINT.fullmatch, list_constraints(service)))
    return {_normalize_key(match[1]): spell(match[3]) for match in matches if match[2] == operator}


def _normalize_key(key: str) -> str:
    """Only the name of a label is case-sensitive."""
    label = NODE_LABEL.fullmatch(key)
    return label[1].lower() + label[2] if label else key.lower()


def _find_named_host(constraints: Mapping[str, str]) -> str:
    address = constraints.get("node.ip", "")
    return constraints.get("node.hostname") or constraints.get("node.id") or ("" if "/" in address else address)


def classify_mounts(service: Model, task: Model, volumes: Model) -> dict[str, Storage]:
    """Return what a task finds at each of its mount points. `task` is the service with its templates filled in."""
    mounts = zip(service.get("volumes", ()), task.get("volumes", ()), strict=True)
    return {posixpath.normpath(unescape_dollars(filled["target"])): classify_mount(mount, volumes) for mount, filled in mounts}


def classify_mount(mount: Model, volumes: Model) -> Storage:
    """Return what a task finds at one mount. A folder of the host may be a network file system, as may a device or a plugin's volume."""
    if mount["type"] == "bind":
        return "unknown"
    if mount["type"] != "volume" or not mount.get("source"):
        return "new"
    volume = volumes.get(mount["source"], {})
    options = volume.get("driver_opts") or {}
    if options.get("type") == "tmpfs" or differs_for_each_task(volume.get("name") or ""):
        return "new"
    if options.get("type") in NETWORK_FILE_SYSTEMS:
        return "shared"
    return "unknown" if volume.get("external") or options or volume.get("driver", "local") != "local" else "local"


def read_update(service: Model) -> Update:
    """Return how Swarm updates a service."""
    deploy = service.get("deploy") or {}
    config = deploy.get("update_config") or {}
    delay_s = read_duration_s(config.get("delay", ""))
    has_host_port = any(port.get("mode") == "host" and port.get("published") for port in service.get("ports", ()))
    is_exclusive = has_host_port or int((deploy.get("placement") or {}).get("max_replicas_per_node") or 0) == 1
    return Update(config.get("order") or STOP_FIRST, int(config.get("parallelism", 1)), delay_s, is_exclusive)


def read_duration_s(duration: object) -> float:
    """Return the seconds of a duration such as 1m30s."""
    return sum(float(number) * UNIT_S[unit] for number, unit in DURATION_PART.findall(str(duration)))
