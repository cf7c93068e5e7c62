"""Records what a Compose override must know about each container, and what the project's files do not say. No secret is recorded."""

from __future__ import annotations

import contextlib
import posixpath
import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any

import msgspec
import yaml
from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.attached.facts import MAX_CONFIG_BYTES, find_main_config
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.clusters.docker.facts import list_processes, read_small_file
from splitbrain.harness.clusters.docker.storage import list_declared_mounts
from splitbrain.harness.core.protocols.containers import parse_start_time
from splitbrain.harness.core.protocols.target import Node
from splitbrain.harness.core.written_secrets import has_written_secret

LAUNCHES_EVENT = "launches"
REDIS_TITLE = re.compile(r"(?:\S*/)?((?:redis|valkey)-server) \S*:(\d+)(?: \[cluster\])?\s*")
REDIS_CALL = re.compile(r"(?:\S*/)?((?:redis|valkey)-server)(?!\S)(?!.*sentinel)")  # with `set-proc-title no`, or only a Unix socket
NATS_SERVER = "nats-server"
UNREADABLE = "is not a readable YAML file"
BITNAMI_KAFKA_FILE = "/bitnami/kafka/config/server.properties"  # with it, that image ignores its variables


class ServiceLaunch(msgspec.Struct, omit_defaults=True):
    """How a container was started.

    entrypoint, command  those of its image; None for one with a secret
    variables        the names of those that have a value
    config_path      the configuration that Kafka, Patroni or NATS was started with
    config_text      Patroni's, without comments, if a changed copy may be mounted over it
    config_obstacle  otherwise why not, as a predicate; for Kafka, why variables do not change it
    program          the one that has `config_path`
    mounts           mount point -> whether it is in memory
    image_volumes    the VOLUMEs of its image
    unlisted_volumes  those that Compose 1 does not hand on: it reads them from a record that only the classic builder fills
    server, port     the program of a Redis, Valkey or NATS, and the port of the first two, if its process shows them
    has_shell        whether it has /bin/sh
    has_tools        for Kafka: false for the native build, which comes without its command-line tools
    """

    service: str
    image: str = ""
    entrypoint: list[str] | None = []
    command: list[str] | None = []
    variables: list[str] = []
    config_path: str = ""
    config_text: str = ""
    config_obstacle: str = ""
    program: str = ""
    mounts: dict[str, bool] = {}
    image_volumes: list[str] = []
    unlisted_volumes: list[str] = []
    server: str = ""
    port: int = 0
    has_shell: bool = True
    has_tools: bool = True


def describe_launches(engine: Engine, nodes: Sequence[Node]) -> dict[str, Any]:
    """Return the fields of the event. A node whose container or image is gone is left out."""
    launches = {}
    for node in nodes:
        with contextlib.suppress(APIError):
            launches[node.name] = _inspect(engine, node)
    return {"nodes": msgspec.to_builtins(launches)}


def _inspect(engine: Engine, node: Node) -> ServiceLaunch:
    container = engine.api.inspect_container(node.label)
    config = container["Config"]
    inspected_image = engine.api.inspect_image(container["Image"])
    image = inspected_image.get("Config") or {}
    launch = ServiceLaunch(node.role, config["Image"], _keep_public(image.get("Entrypoint")), _keep_public(image.get("Cmd")))
    assignments = (text.partition("=") for text in config.get("Env") or ())
    launch.variables = [name for name, _, value in assignments if value]
    mounts = list_declared_mounts(engine, container)
    launch.mounts = {posixpath.normpath(point): bool(loss) for point, loss in mounts.items() if point != "/"}
    launch.image_volumes = sorted(map(posixpath.normpath, image.get("Volumes") or ()))
    listed = map(posixpath.normpath, (inspected_image.get("ContainerConfig") or {}).get("Volumes") or ())
    launch.unlisted_volumes = sorted(set(launch.image_volumes).difference(listed))
    processes = list_processes(engine, container)
    if title := next(filter(None, map(REDIS_TITLE.fullmatch, processes)), None):
        launch.server, launch.port = title[1], int(title[2])
    elif untitled := next(filter(None, map(REDIS_CALL.match, processes)), None):
        launch.server = untitled[1]
    program, path = find_main_config([line.split() for line in processes])
    if program == "nats":
        launch.server = NATS_SERVER
    launch.has_shell = _has_file(engine, container, "/bin/sh")
    if program == "kafka" and path.startswith("/opt/kafka/"):
        launch.has_tools = _has_file(engine, container, "/opt/kafka/bin/kafka-configs.sh")
    if path:
        launch.program = program
        launch.config_path = posixpath.normpath(posixpath.join(config.get("WorkingDir") or "/", path))
    if path and program == "patroni":
        launch.config_text, launch.config_obstacle = _read_yaml(engine, container, launch.config_path)
    if program == "kafka" and read_small_file(engine, container["Id"], BITNAMI_KAFKA_FILE, MAX_CONFIG_BYTES):
        launch.config_obstacle = "is copied from a mounted file"
    return launch


def _has_file(engine: Engine, container: Mapping[str, Any], path: str) -> bool:
    try:
        stream, _ = engine.api.get_archive(container["Id"], path)
    except NotFound:
        return False
    b"".join(stream)  # frees the connection
    return True


def _keep_public(words: list[str] | None) -> list[str] | None:
    words = words or []
    return None if has_written_secret(" ".join(words)) else words


def _read_yaml(engine: Engine, container: Mapping[str, Any], path: str) -> tuple[str, str]:
    """Return the text of a file that may be copied, or else the obstacle."""
    try:
        config = yaml.safe_load(read_small_file(engine, container["Id"], path, MAX_CONFIG_BYTES) or "")
    except (yaml.YAMLError, ValueError, RecursionError):
        config = None
    if not isinstance(config, dict):
        return "", UNREADABLE
    if _is_generated(engine, container, path):
        return "", "was written after the container was created"
    text = yaml.safe_dump(config, sort_keys=False)
    if has_written_secret(text):
        return "", "has a password"
    return text, ""


def _is_generated(engine: Engine, container: Mapping[str, Any], path: str) -> bool:
    """Return whether the container may have written this file. A mount over it would then break its start."""
    if any(not mount["RW"] and PurePosixPath(path).is_relative_to(mount["Destination"]) for mount in container.get("Mounts") or ()):
        return False
    stream, stat = engine.api.get_archive(container["Id"], path)
    b"".join(stream)  # frees the connection
    return parse_start_time(stat["mtime"]) > parse_start_time(container["Created"])
