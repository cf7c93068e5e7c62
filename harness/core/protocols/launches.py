"""What a Compose override must know about a container, and what the project's files do not say. It has no secret."""

from __future__ import annotations

import msgspec


class ServiceLaunch(msgspec.Struct, omit_defaults=True):
    """How a container was started.

    entrypoint, command  those of its image; None for one with a secret
    variables        the names of those that have a value
    config_path      the main configuration that a server program was started with
    config_text      that file without comments, if a changed copy may be mounted over it
    config_obstacle  what keeps an override from changing that configuration, as a predicate
    program          the server program that has `config_path`
    mounts           mount point -> whether it is in memory
    image_volumes    the VOLUMEs of its image
    unlisted_volumes  those that Compose 1 does not hand on: it reads them from a record that only the classic builder fills
    server, port     the name of a server's executable, and its port, if its target needs them and its process shows them
    has_shell        whether it has /bin/sh
    has_tools        false for a build of the server that comes without its command-line tools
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
