"""Lets a copy take its original's place for the requests that are recorded.

Tests and browsers send them wherever they always do, perhaps through a proxy of the host, so they cannot be told from the original's own.
Therefore the original must be stopped, and the relay listens on its published ports (nemeses/intercept/published.py).
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Sequence

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.isolation.original import survey_original
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.copies import CopySource, PublishedPort


def refuse_running_original(source: CopySource) -> None:
    """Raise UsageError if a container runs that was started from these files, or that belongs to a project of their name."""
    model = resolve_model(Compose(), source)
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for the original"):
        namesakes = survey_original(engine, model, source).namesakes
        running_names = {name.lstrip("/") for container in engine.api.containers() for name in container["Names"]}
    if running := [each for each in namesakes if each.name in running_names]:
        problem = f"the project {running[0].project} is running, so your requests could reach it instead of its copy"
        command = shlex.join(["docker", "stop", *sorted(each.name for each in running)])
        raise UsageError(problem, "nothing was started", f"stop it for the run: `{command}`")


async def take_over_ports(application: Application, ports: Sequence[PublishedPort]) -> list[str]:
    """Lead the original's TCP ports on loopback to the copy, and return a phrase for each. Raise SetupError if one is in use."""
    places = {port.host_port: port for port in ports if port.protocol == "tcp"}
    for number, port in places.items():
        answer = await application.call("publish", host_port=number, service=port.service, port=port.container_port)
        if problem := answer.get("problem"):
            seen = f"the port {number} of {port.service} cannot lead to the copy, so your requests could reach something else: {problem}"
            raise SetupError(seen, "no request was sent", f"stop what listens on port {number}, or publish another port")
    return [f"localhost:{number} leads to {port.service}" for number, port in places.items()]
