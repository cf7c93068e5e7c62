"""Recognizes the containers that an orchestrator owns, and says which faults must stay away from them.

An orchestrator replaces a container that ends, and forgets the old one. So nothing can undo a kill, and a start of the old container would
leave two servers on one volume. It also ends a container that fails its health check, as a paused, slow or isolated one may.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from splitbrain.harness.clusters.attached.restart_risks import ENDING_EFFECTS, Inspected
from splitbrain.harness.clusters.backends.disks import EFFECTS_NEEDING_VOLUME
from splitbrain.harness.clusters.docker.engine.health_checks import get_health_command
from splitbrain.harness.core.protocols.log_recycling import LOG_RECYCLING
from splitbrain.harness.core.protocols.restarts import PROCESS_CRASH_EFFECT

FATAL_EFFECTS = ENDING_EFFECTS | (EFFECTS_NEEDING_VOLUME - {"disk:slow"}) | {PROCESS_CRASH_EFFECT}
COMMAND_EFFECTS = frozenset({"command", "maintenance", LOG_RECYCLING})  # these only ask the system to do something


class Orchestrator(NamedTuple):
    """`label` marks its containers. With `hides_checks`, it runs health checks of which Docker knows nothing."""

    name: str
    label: str
    hides_checks: bool
    way_out: str


ORCHESTRATORS = (
    Orchestrator("Swarm", "com.docker.swarm.task.id", False, "test a copy of the stack file instead: --compose FILE"),
    Orchestrator("Kubernetes", "io.kubernetes.docker.type", True, "attach to its pod instead: --namespace NAMESPACE"),
    Orchestrator("Nomad", "com.hashicorp.nomad.alloc_id", True, "test the same servers in a Compose file instead: --compose FILE"),
)


def find_orchestrator(inspected: Inspected) -> Orchestrator | None:
    """Return what owns a container, given its `docker inspect` output."""
    labels = (inspected.get("Config") or {}).get("Labels") or {}
    return next((each for each in ORCHESTRATORS if each.label in labels), None)


def explain_ban(effect: str, containers: Iterable[Inspected]) -> str:
    """Return why an effect must not be injected among these containers, or "" if it may."""
    for inspected in containers:
        owner = find_orchestrator(inspected)
        if owner is None or effect in COMMAND_EFFECTS:
            continue
        ownership = f"{owner.name} owns {inspected['Name'].lstrip('/')}"
        if effect in FATAL_EFFECTS:
            return f"{ownership}, and would replace it once it ends; {owner.way_out}"
        if owner.hides_checks or get_health_command(inspected):
            return f"{ownership}, and would replace it if it failed a health check; {owner.way_out}"
    return ""
