"""The undo record of an attached run: which containers were running, at which addresses and ports, and how to restore that.

Containers that a fault stopped must be started again even if the harness and all its helpers were killed. So the record is kept in the
labels of an empty Docker volume, which outlives every process.

Invariant: the record is written before the first fault and removed only when nothing is left to restore. It describes the original state
rather than a list of changes, so restoring is idempotent and any process may do it: the run's pipe process, or `splitbrain heal`.

For example, a run records {redis_1: 172.18.0.2, redis_2: 172.18.0.3}, a fault kills redis_2, and the harness gets a kill -9.
`restore_containers` finds redis_2 down, and the run's claim on that exit (`stop_claims.py`), and starts it at 172.18.0.3. Had it exited by
itself, or had its owner run `docker stop redis_2`, it would stay down.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

import requests
from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.attached.restart_risks import describe_moved_ports, explain_failing_start, read_host_ports, suggest_repair
from splitbrain.harness.clusters.docker.engine.engine import ATTACHED, LABEL, ROLE, RUN, Engine, format_api_error, run_labels
from splitbrain.harness.clusters.docker.facts.orchestrators import find_orchestrator
from splitbrain.harness.clusters.docker.network.address_restore import (
    AddressRestorer,
    NetworkAddresses,
    describe_address_change,
    read_addresses,
)
from splitbrain.harness.clusters.docker.nodes.stop_claims import CLAIMS_LABEL, RECORD_ROLE, claim_any_exit, describe_own_exit, is_claimed

CONTAINERS_LABEL, PORTS_LABEL = f"{LABEL}.found", f"{LABEL}.ports"
HALTED_LABEL, KILL_TIMEOUT_S = f"{LABEL}.halted", 30
PROJECTS_LABEL = f"{LABEL}.projects"  # by which `heal --compose` finds the record after the containers are gone
SIGNALLED_EXIT_CODES = (0, 137, 143)  # what a kill or a stop leaves


class RecordedContainer(NamedTuple):
    """The state of a running container when the run attached: its id (`ident`) and its addresses (`homes`)."""

    ident: str = ""
    homes: tuple[NetworkAddresses, ...] = ()


class RestoreResult(NamedTuple):
    """Messages about the containers that were started, those that failed to start, and anything else of note."""

    started: list[str]
    failed: list[str]
    notes: list[str]


def write_record(
    engine: Engine, run_id: str, owner_pid: int, names: Sequence[str], more: Mapping[str, str] | None = None, suffix: str = ""
) -> str:
    """Record the current state of these containers, with `more` as additional labels. Docker's exceptions propagate.

    Return the name of the record's volume, which ends in `suffix`.
    """
    recorded_containers, ports = {}, {}
    projects: set[str] = set()
    for name in names:
        inspected = engine.api.inspect_container(name)
        container_labels = inspected.get("Config", {}).get("Labels") or {}
        projects.add(container_labels.get("com.docker.compose.project", ""))
        if inspected["State"]["Running"]:
            recorded_containers[name] = RecordedContainer(inspected["Id"], read_addresses(inspected))
            ports[name] = read_host_ports(inspected)
    labels = {
        **run_labels(run_id, owner_pid, RECORD_ROLE),
        ATTACHED: ",".join(names),
        CONTAINERS_LABEL: json.dumps(recorded_containers),
        PROJECTS_LABEL: json.dumps(sorted(projects)),
        CLAIMS_LABEL: "{}",  # a record without this label is from a version that did not claim exits
        **(more or {}),
    }
    engine.api.create_volume(volume := f"sb-{run_id}-{RECORD_ROLE}{suffix}", labels={**labels, PORTS_LABEL: json.dumps(ports)})
    return volume


@contextlib.contextmanager
def record_halt(engine: Engine, run_id: str, owner_pid: int, name: str) -> Iterator[None]:
    """Keep a second record during a block that kills or pauses a container and starts it anew. After an error, the record stays.

    `restore_containers` kills such a container if it is paused: its files may have been replaced, so it must not resume.
    """
    with engine.translate_errors(f"recording the state of {name}"):
        volume = write_record(engine, run_id, owner_pid, [name], {HALTED_LABEL: name, **claim_any_exit([name])}, f"-{name}")
    yield
    with engine.translate_errors(f"removing the record of {name}"):
        engine.api.remove_volume(volume)


def read_record(labels: Mapping[str, str]) -> dict[str, RecordedContainer]:
    """Return name -> recorded state from a record's labels. Records of older versions hold only the names of running containers."""
    if CONTAINERS_LABEL not in labels:
        return {name: RecordedContainer() for name in labels.get(ATTACHED, "").split(",") if name}
    return {
        name: RecordedContainer(
            ident,
            tuple(
                NetworkAddresses(network, network_name, tuple(addresses), tuple(fixed))
                for network, network_name, addresses, fixed in attachments
            ),
        )
        for name, (ident, attachments) in json.loads(labels[CONTAINERS_LABEL]).items()
    }


def is_record(volume: Mapping[str, Any]) -> bool:
    """Return True if the volume is a run's record."""
    return (volume["Labels"] or {}).get(ROLE) == RECORD_ROLE


def restore_containers(engine: Engine, run_id: str, names: Collection[str], image: str) -> RestoreResult:
    """Restart the containers that a dead run's faults have stopped, at their previous addresses.

    `image` is the helper image, which placeholder containers use.
    """
    result = RestoreResult([], [], [])
    recorded_containers: dict[str, RecordedContainer] = {}
    ports: dict[str, dict[str, list[str]]] = {}
    volumes = engine.api.volumes(filters={"label": [f"{RUN}={run_id}", f"{ROLE}={RECORD_ROLE}"]})["Volumes"] or ()
    for volume in sorted(volumes, key=lambda each: HALTED_LABEL not in each["Labels"]):  # the earliest state wins
        recorded_containers |= read_record(volume["Labels"])
        ports |= json.loads(volume["Labels"].get(PORTS_LABEL, "{}"))
        if (halted := volume["Labels"].get(HALTED_LABEL)) in names:
            _kill_if_paused(engine, halted)
    has_claims = any(CLAIMS_LABEL in volume["Labels"] for volume in volumes)
    down = {
        name: recorded
        for name, recorded in recorded_containers.items()
        if name in names and _needs_start(engine, run_id, name, has_claims, result)
    }
    restorer = AddressRestorer(engine, run_labels(run_id, 0, "holds"), image)
    failed = restorer.start(
        {name: recorded.homes for name, recorded in down.items()}, lambda name: _start(engine, name, down[name], result)
    )
    result.failed.extend(f"container {name}: {format_api_error(error)}" for name, error in failed.items() if isinstance(error, APIError))
    for name in sorted(ports.keys() & set(names)):  # also of containers that the run itself had restarted
        with contextlib.suppress(NotFound):
            result.notes.extend(
                filter(None, [describe_moved_ports(name, ports[name], read_host_ports(engine.api.inspect_container(name)))])
            )
    return result


def remove_record(engine: Engine, run_id: str) -> int:
    """Remove the run's record, and return how many record volumes there were."""
    volumes = engine.api.volumes(filters={"label": [f"{RUN}={run_id}", f"{ROLE}={RECORD_ROLE}"]})["Volumes"] or ()
    for volume in volumes:
        with contextlib.suppress(NotFound):
            engine.api.remove_volume(volume["Name"])
    return len(volumes)


def _kill_if_paused(engine: Engine, name: str) -> None:
    with contextlib.suppress(NotFound):
        if engine.api.inspect_container(name)["State"]["Paused"]:
            engine.api.kill(name)
            engine.api.wait(name, timeout=KILL_TIMEOUT_S)


def _needs_start(engine: Engine, run_id: str, name: str, has_claims: bool, result: RestoreResult) -> bool:
    """Return whether a fault keeps a container down. If something else does, add a note to the result.

    Unless the run's record `has_claims`, only the exit code can tell.
    """
    try:
        inspected = engine.api.inspect_container(name)
    except NotFound:  # removed by its owner since
        return False
    if inspected["State"]["Running"]:
        return False
    if was_stopped_by_user(engine, name, inspected["State"]):
        result.notes.append(f"{name} stays down: it was stopped by `docker stop`, not by the run")
        return False
    if not has_claims and inspected["State"]["ExitCode"] in SIGNALLED_EXIT_CODES and find_orchestrator(inspected) is None:
        return True
    if not is_claimed(engine, run_id, name, inspected):
        result.notes.append(describe_own_exit(name, inspected))
        return False
    return True


def was_stopped_by_user(engine: Engine, name: str, state: Mapping[str, Any]) -> bool:
    """Return True if `docker stop` stopped the container, and False if not or if the Engine has forgotten the event.

    Runs send signals instead, which leave no `stop` event.
    """
    with contextlib.suppress(APIError, requests.RequestException, KeyError, ValueError):
        since, now = (datetime.fromisoformat(each).timestamp() for each in (state["FinishedAt"], engine.api.info()["SystemTime"]))
        filters = {"type": "container", "container": name, "event": "stop"}
        return bool(list(engine.api.events(since=f"{since:.6f}", until=f"{now:.6f}", filters=filters, decode=True)))
    return False


def _start(engine: Engine, name: str, recorded: RecordedContainer, result: RestoreResult) -> None:
    if engine.api.inspect_container(name)["State"]["Running"]:
        return  # another process was first: the helper of a killed harness, or a second `heal`
    engine.api.start(name)
    result.started.append(f"{name} was down")
    result.notes.append(f"{name} had been down since the run, and was restarted")
    inspected = engine.api.inspect_container(name)
    if breaks := explain_failing_start(name, inspected):
        result.notes.append(f"{breaks}; to repair it, {suggest_repair(name, inspected)}")
    if inspected["Id"] == recorded.ident and (change := describe_address_change(recorded.homes, read_addresses(inspected))):
        result.notes.append(f"{name} has {change}")
