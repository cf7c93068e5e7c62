"""Tells the containers that a fault stopped from those that went down by themselves. Only the former may be started again.

A start runs a container's start-up code, which may erase data, and its owner may count on Docker never running that twice. So a run
*claims* an exit before it causes it. Claims are labels of the run's record volumes (`record.py`), and thus outlive the harness:

    {container: the time of its last start}   the run ends this life of the container
    {container: ANY_LIFE}                     a fault such as a memory limit may end it, for as long as the claim exists

A container has come back once it has run for STABLE_AFTER_S. If it exits sooner, perhaps because its database is not up yet, the fault
still keeps it down, and the claim holds.
"""

from __future__ import annotations

import contextlib
import json
import secrets
import threading
from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine.engine import LABEL, RUN, Engine, is_owner_alive, run_labels
from splitbrain.harness.clusters.docker.engine.states import STABLE_AFTER_S
from splitbrain.harness.clusters.docker.facts.orchestrators import explain_ban, find_orchestrator
from splitbrain.harness.core.errors import Unsupported

RECORD_ROLE, CLAIMS_LABEL = "record", f"{LABEL}.stops"
ANY_LIFE = ""


def claim_any_exit(names: Iterable[str]) -> dict[str, str]:
    """Return the label by which a record claims each exit of these containers."""
    return {CLAIMS_LABEL: json.dumps(dict.fromkeys(names, ANY_LIFE))}


def is_claimed(engine: Engine, run_id: str, name: str, inspected: Inspected) -> bool:
    """Return whether a fault of this run, or of one in progress, keeps this container down. Docker's exceptions propagate."""
    if find_orchestrator(inspected) is not None:
        return False
    lives, state = set(_list_claimed_lives(engine, run_id, name)), inspected["State"]
    return ANY_LIFE in lives or state["StartedAt"] in lives or (bool(lives) and _measure_life_s(state) < STABLE_AFTER_S)


def describe_own_exit(name: str, inspected: Inspected) -> str:
    """Say that a container stays down since no fault stopped it, and what its owner can do."""
    if owner := find_orchestrator(inspected):
        return f"{name} has ended, and only {owner.name} may replace it; `docker logs --tail 30 {name}` shows why"
    return (
        f"{name} stays down: it exited with code {inspected['State']['ExitCode']}, and no fault had stopped it; "
        f"read `docker logs --tail 30 {name}`, and if its start-up is safe for your data, run `docker start {name}`"
    )


def _list_claimed_lives(engine: Engine, run_id: str, name: str) -> Iterator[str]:
    for volume in engine.api.volumes(filters={"label": [CLAIMS_LABEL]})["Volumes"] or ():
        labels = volume["Labels"]
        claims = json.loads(labels[CLAIMS_LABEL])
        if name in claims and (labels[RUN] == run_id or is_owner_alive(labels)):
            yield claims[name]


def _measure_life_s(state: Mapping[str, str]) -> float:
    return (datetime.fromisoformat(state["FinishedAt"]) - datetime.fromisoformat(state["StartedAt"])).total_seconds()


class StopClaims:
    """The claims of one run on borrowed containers. Any thread may call its methods, which block."""

    def __init__(self, engine: Engine, run_id: str, owner_pid: int) -> None:
        self._engine, self._run_id, self._owner_pid = engine, run_id, owner_pid
        self._lock = threading.Lock()
        self._lives: dict[str, tuple[str, str]] = {}  # container -> its claimed life, and the volume that says so
        self._faults: dict[str, tuple[list[str], str]] = {}  # fault id -> the containers that it may end, and likewise

    def claim_stops(self, names: Iterable[str]) -> None:
        """Claim the exits of those that run, before they get a signal. Raise Unsupported if an orchestrator owns one."""
        with self._engine.translate_errors("recording which containers are stopped"):
            inspections = self._inspect(names)
            if why := explain_ban("process", inspections.values()):
                raise Unsupported(why)
            for name, inspected in inspections.items():
                if inspected["State"]["Running"]:
                    self._claim_life(name, inspected)

    def allow_exits(self, token: str, names: Iterable[str]) -> None:
        """Claim each exit of those that run now, until `end_exits`."""
        with self._engine.translate_errors("recording which containers may exit"):
            if running := [name for name, inspected in self._inspect(names).items() if inspected["State"]["Running"]]:
                self._faults[token] = running, self._write(claim_any_exit(running))

    def end_exits(self, token: str) -> None:
        """Withdraw a fault's claim, except on the containers that are still down."""
        if token in self._faults:
            names, volume = self._faults.pop(token)
            for name in names:
                self.take_over(name)
            with self._engine.translate_errors("removing a fault's record"):
                self._remove(volume)

    def take_over(self, name: str) -> bool:
        """Return whether a container may be started. If a fault keeps it down, the run claims that, since the fault's claim may end."""
        with self._engine.translate_errors(f"finding out what stopped {name}"):
            inspected = self._inspect([name]).get(name)
            if inspected is None or inspected["State"]["Running"]:
                return True  # a start does nothing
            if not is_claimed(self._engine, self._run_id, name, inspected):
                return False
            self._claim_life(name, inspected)
            return True

    def extend(self, name: str) -> bool:
        """Claim the exit of a container that has given up its start, if a fault made that start necessary. Return whether one did."""
        if name in self._lives:
            self.claim_exit(name)
        return name in self._lives

    def claim_exit(self, name: str) -> None:
        """Claim the end of a container's present or last life."""
        with self._engine.translate_errors(f"recording the exit of {name}"):
            for inspected in self._inspect([name]).values():
                self._claim_life(name, inspected)

    def _inspect(self, names: Iterable[str]) -> dict[str, Inspected]:
        inspections = {}
        for name in names:
            with contextlib.suppress(NotFound):
                inspections[name] = self._engine.api.inspect_container(name)
        return inspections

    def _claim_life(self, name: str, inspected: Inspected) -> None:
        life = inspected["State"]["StartedAt"]
        with self._lock:
            former_life, former_volume = self._lives.get(name, (ANY_LIFE, ""))
            if life != former_life:
                self._lives[name] = life, self._write({CLAIMS_LABEL: json.dumps({name: life})})
                if former_volume:
                    self._remove(former_volume)

    def _write(self, claims: Mapping[str, str]) -> str:
        volume = f"sb-{self._run_id}-{RECORD_ROLE}-stop-{secrets.token_hex(4)}"
        self._engine.api.create_volume(volume, labels={**run_labels(self._run_id, self._owner_pid, RECORD_ROLE), **claims})
        return volume

    def _remove(self, volume: str) -> None:
        with contextlib.suppress(NotFound):
            self._engine.api.remove_volume(volume)
