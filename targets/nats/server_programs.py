"""Where a NATS server has its configuration and its data."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from typing import ClassVar

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import ReadText, RunningContainer, ServerProgram
from splitbrain.targets.nats.config import find_nats_config, read_nats_config

PROGRAM = "nats-server"


class NatsServer(ServerProgram):
    """A server, with or without JetStream."""

    name = "nats"
    images: ClassVar[Mapping[str, str]] = {"nats": PROGRAM}
    inner_folder = "/jetstream/[^/]+/streams(/.*)?"
    default_folders: ClassVar[Mapping[str, str]] = {PROGRAM: "/tmp/nats"}

    def find_config(self, argv: Sequence[str]) -> str | None:
        return find_nats_config(argv) if posixpath.basename(argv[0]) == PROGRAM else None

    def read_login_files(self, container: Container, argv: Sequence[str], read: ReadText) -> None:
        if path := self.find_config(argv):
            read_nats_config(path, container.env, read)

    def complete_launch(self, launch: ServiceLaunch, container: RunningContainer) -> None:
        if any(self.find_config(argv) is not None for argv in map(str.split, container.processes) if argv):
            launch.server = PROGRAM


SERVER_PROGRAMS = (NatsServer(),)
