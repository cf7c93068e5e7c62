"""Finds what may restart a container once its health check fails, as it can during a pause or a partition.

Docker itself never does that. But any container with the Engine's socket can, in whichever project it runs. Programs on the host are not
seen.
"""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Mapping, Sequence

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.engine.engine import LABEL, Engine

ENGINE_SOCKET = re.compile(r".*/(docker|podman)[\w.]*\.sock")
WATCHER_NAME = re.compile(r"autoheal|unhealth")  # these may reach the Engine through a proxy instead
# These images have the socket for another purpose.
BYSTANDER_IMAGE = re.compile(
    r"traefik|nginx-proxy|docker-gen|acme-companion|caddy|portainer|watchtower|dozzle|cadvisor|promtail|alloy|telegraf|netdata|datadog"
    r"|filebeat|metricbeat|localstack|ryuk|gitlab-runner"
)
KILL_COMMAND = re.compile(r"\b(p?kill|killall5?)\s+(?!-0\b)")


def find_health_watchers(engine: Engine, inspections: Mapping[str, Inspected]) -> dict[str, str]:
    """Return node -> `Container.health_watcher`, for the containers that have a health check."""
    checked = {node: inspection for node, inspection in inspections.items() if (inspection["State"].get("Health") or {}).get("Status")}
    if not checked:
        return {}
    candidates = []
    for listed in filter(_may_restart_others, engine.api.containers()):
        with contextlib.suppress(NotFound):
            candidates.append(engine.api.inspect_container(listed["Id"]))
    return {node: _name_watcher(inspection, candidates) for node, inspection in checked.items()}


def _may_restart_others(listed: Inspected) -> bool:
    if LABEL in (listed.get("Labels") or {}) or listed["Id"][:12] == socket.gethostname():  # Splitbrain's own containers
        return False
    if WATCHER_NAME.search(f"{listed['Image']} {listed.get('Command')}"):
        return True
    has_socket = any(ENGINE_SOCKET.fullmatch(mount.get("Source", "")) for mount in listed.get("Mounts") or ())
    return has_socket and not BYSTANDER_IMAGE.search(listed["Image"])


def _name_watcher(inspection: Inspected, candidates: Sequence[Inspected]) -> str:
    config = inspection["Config"]
    labels = config.get("Labels") or {}
    if KILL_COMMAND.search(" ".join((config.get("Healthcheck") or {}).get("Test") or ())):
        return "the command of a health check"
    if "com.docker.swarm.task.id" in labels:
        return "Swarm"
    if config.get("HealthcheckOnFailureAction") in ("kill", "restart", "stop"):
        return "Podman"
    for candidate in candidates:
        variables = dict(text.partition("=")[::2] for text in candidate["Config"].get("Env") or ())
        selector = variables.get("AUTOHEAL_CONTAINER_LABEL") or "all"
        if selector == "all" or labels.get(selector) == "true":
            return f"the container {candidate['Name'].lstrip('/')}"
    return ""
