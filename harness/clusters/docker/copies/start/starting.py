"""Starts the containers of a copy with Compose, and carries on where Compose gives up on a slow dependency.

A copy always makes a first start, which can take longer than a health check allows. `up` fails as soon as a dependency is unhealthy, even
if it would pass its next check. The remaining services are then started as their conditions come true. A second plain `up` would repeat
the one-shot services, and a longer `start_period` would change the containers under test.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.docker.compose.model import Model, list_dependencies
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.isolation.networks import count_replicas
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT, SERVICE
from splitbrain.harness.core.protocols.cluster import Completed, Say
from splitbrain.harness.core.protocols.copies import Copy

GAVE_UP = "is unhealthy"  # in the words of each version of Compose
POLL_INTERVAL_S = 0.5
States = Mapping[str, Sequence[Mapping[str, Any]]]  # service -> the `State` of each of its containers that has been started


def start_services(engine: Engine, compose: Compose, copy: Copy, say: Say, stop: threading.Event, options: Sequence[str] = ()) -> Completed:
    """Start all services, and return the result of Compose's last command. There is no time limit: the caller sets `stop`."""
    up = [f"--file={copy.file}", "up", "--detach", *options]  # without --file, Compose would read the current folder's .env
    completed = compose.run(up, copy.environment, stop)
    if not completed.code or GAVE_UP not in completed.stderr:
        return completed
    say("Compose gave up on a health check; waiting longer, since a first start can be slow")
    services = json.loads(Path(copy.file).read_bytes())["services"]
    while not stop.wait(POLL_INTERVAL_S):
        states = _read_states(engine, copy.project)
        if not list_unstarted(services, states):
            return Completed(0, "", "")
        if startable := list_startable(services, states):
            completed = compose.run([*up, "--no-deps", *startable], copy.environment, stop)
            if completed.code and GAVE_UP not in completed.stderr:
                break
    return completed


def _read_states(engine: Engine, project: str) -> States:
    states: dict[str, list[Mapping[str, Any]]] = {}
    for container in engine.api.containers(all=True, filters={"label": [f"{PROJECT}={project}", f"{ONEOFF}=False"]}):
        if container["State"] != "created":
            states.setdefault(container["Labels"][SERVICE], []).append(engine.api.inspect_container(container["Id"])["State"])
    return states


def list_unstarted(services: Model, states: States) -> list[str]:
    """Return the services of which a container has yet to be started."""
    return [name for name, service in services.items() if len(states.get(name, ())) < count_replicas(service)]


def list_startable(services: Model, states: States) -> list[str]:
    """Return those of them whose dependencies all meet their conditions."""
    unstarted = list_unstarted(services, states)

    def is_met(other: str, dependency: Model) -> bool:
        return other not in unstarted and all(_meets_condition(state, dependency) for state in states.get(other, ()))

    return [name for name in unstarted if all(is_met(*each) for each in list_dependencies(services[name]).items())]


def _meets_condition(state: Mapping[str, Any], dependency: Model) -> bool:
    match dependency.get("condition"):
        case "service_healthy":
            return bool((state.get("Health") or {}).get("Status") == "healthy")
        case "service_completed_successfully":
            return state["Status"] == "exited" and not state["ExitCode"]
    return True
