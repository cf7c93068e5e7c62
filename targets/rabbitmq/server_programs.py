"""Where a RabbitMQ node has its accounts and its data."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import ClassVar

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import ReadText, ServerProgram
from splitbrain.targets.rabbitmq.config import is_rabbitmq_node, read_rabbitmq_config


class RabbitmqServer(ServerProgram):
    """A node."""

    name = "rabbitmq"
    joining_tools = ("rabbitmqctl",)
    default_folders: ClassVar[Mapping[str, str]] = {"rabbitmq-server": "/var/lib/rabbitmq"}
    data_variable = r"\w*MNESIA_(BASE|DIR)"
    bitnami_apps = ("rabbitmq",)

    def is_joining(self, process: str) -> bool:
        return super().is_joining(process) or "/rabbitmqctl " in process  # Erlang runs it

    def read_login_files(self, container: Container, argv: Sequence[str], read: ReadText) -> None:
        if is_rabbitmq_node(argv):
            read_rabbitmq_config(container, read)


SERVER_PROGRAMS = (RabbitmqServer(),)
