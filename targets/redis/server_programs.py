"""What Redis and Valkey show of themselves in a container, and where they keep their data."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import ClassVar

from splitbrain.harness.core.events.projects import ServiceLaunch
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.server_programs import (
    PlannedStart,
    ReadText,
    RunningContainer,
    ServerProgram,
    StepLogin,
)
from splitbrain.targets.redis.config import PROGRAMS, list_redis_words, read_redis_config

TITLE = re.compile(r"(?:\S*/)?((?:redis|valkey)-server) \S*:(\d+)(?: \[cluster\])?\s*")
CALL = re.compile(r"(?:\S*/)?((?:redis|valkey)-server)(?!\S)(?!.*sentinel)")  # with `set-proc-title no`, or only a Unix socket
WITH_DATA = frozenset({"redis-server", "valkey-server", "keydb-server"})  # they keep it in their working folder
WITHOUT_DATA = frozenset({"--sentinel", "redis-sentinel", "valkey-sentinel", "redis-cli", "valkey-cli"})  # other uses of their images
REDIS_PASSWORD = "REDISCLI_AUTH"  # valkey-cli reads it too
REDIS_USER = "REDISCLI_USER"  # only the steps read it
SENTINEL_NAMES = (
    "Names are the worse choice, since Sentinel may not fail over while a lookup is slow; for those, set "
    "`resolve-hostnames yes`, `announce-hostnames yes` and a name in `sentinel monitor`, and `replica-announce-ip NAME` on each server"
)


class RedisServer(ServerProgram):
    """A server or a Sentinel."""

    name = "redis"
    images: ClassVar[Mapping[str, str]] = {"redis": "redis-server", "valkey": "valkey-server"}
    inner_folder = "/appendonlydir"
    joining_tools = ("redis-cli", "valkey-cli")
    bitnami_apps = ("redis", "redis-cluster", "valkey", "valkey-cluster")
    address_advice: ClassVar[Mapping[str, str]] = {"sentinel": SENTINEL_NAMES}
    rollback_advice = (
        "Keep the configuration files of the servers and of the Sentinels in volumes, write each only if it is missing, "
        "and put `replicaof` into the file instead of the command, so that a failover outlasts a restart"
    )
    step_login = StepLogin("redis", REDIS_USER, REDIS_PASSWORD, ("NOAUTH", "WRONGPASS", "AUTH failed"))

    def read_login_files(self, container: Container, argv: Sequence[str], read: ReadText) -> None:
        if posixpath.basename(argv[0]) in PROGRAMS:
            read_redis_config(list_redis_words(container, argv), read, is_sentinel=False)

    def complete_launch(self, launch: ServiceLaunch, container: RunningContainer) -> None:
        if title := next(filter(None, map(TITLE.fullmatch, container.processes)), None):
            launch.server, launch.port = title[1], int(title[2])
        elif untitled := next(filter(None, map(CALL.match, container.processes)), None):
            launch.server = untitled[1]

    def guess_folders(self, start: PlannedStart) -> list[str] | None:
        # The image's own command counts too, since the service's may be a script, or only options for the entry point.
        has_server = not WITH_DATA.isdisjoint((*start.programs, *start.image_command))
        return [start.working_folder] if has_server and WITHOUT_DATA.isdisjoint(start.programs) else None


SERVER_PROGRAMS = (RedisServer(),)
