"""Reads what all containers of a copy print, whether or not they are nodes of a run."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import NamedTuple

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.labels import PROJECT, SERVICE
from splitbrain.harness.clusters.docker.nodes.watch import DOCKER_ERRORS
from splitbrain.harness.core.colours import strip_colours
from splitbrain.harness.core.secrets.masking import mask_output

MAX_LINES = 300  # of one container, at one reading


class Printed(NamedTuple):
    """A line of a service, without secrets and colours. `time` is a Unix time on our clock."""

    service: str
    time: float
    text: str


class CopyOutput:
    """The output of one copy. The constructor lets Docker's exceptions propagate.

    hosts  the names and addresses under which its containers reach each other
    """

    def __init__(self, engine: Engine, project: str) -> None:
        self._engine = engine
        listed = engine.api.containers(all=True, filters={"label": [f"{PROJECT}={project}"]})
        self._services = {each["Id"]: each["Labels"][SERVICE] for each in listed if SERVICE in each["Labels"]}
        self._read_until = dict.fromkeys(self._services, 0.0)
        self.hosts = set(self._services.values())
        for container in self._services:
            for network in (engine.api.inspect_container(container)["NetworkSettings"]["Networks"] or {}).values():
                self.hosts.update(filter(None, [network.get("IPAddress"), *(network.get("Aliases") or ())]))

    def read(self) -> Iterator[Printed]:
        """Yield the lines since the last call. Of a flood, that is only the end."""
        for container, service in self._services.items():
            since, output = self._read_until[container], b""
            with contextlib.suppress(*DOCKER_ERRORS):  # its logging driver may keep nothing
                output = self._engine.api.logs(container, timestamps=True, tail=MAX_LINES)
            for line in output.decode(errors="replace").split("\n"):
                stamp, _, text = line.partition(" ")
                if (time := self._engine.to_local_time(stamp)) > since:
                    self._read_until[container] = max(time, self._read_until[container])
                    yield Printed(service, time, strip_colours(mask_output(text)).strip())
