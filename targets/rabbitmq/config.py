"""Reads the settings in a RabbitMQ node's rabbitmq.conf, and in the files that are mounted into its conf.d.

The syntax is described in https://www.rabbitmq.com/docs/configure#config-file
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Sequence

from splitbrain.harness.core.protocols.containers import Container

PROGRAM, BOOT_ARGUMENTS = "beam.smp", ("-s", "rabbit", "boot")
DEFAULT_FILE = "/etc/rabbitmq/rabbitmq.conf"
SETTING = re.compile(r"^[ \t]*([\w.]+)[ \t]*=[ \t]*(?:'([^'\n]*)'|([^#\n]*))", re.MULTILINE)
VARIABLE = re.compile(r"\$\((\w+)\)")
DEFINITIONS_SETTINGS = ("definitions.local.path", "load_definitions", "management.load_definitions")


def is_rabbitmq_node(argv: Sequence[str]) -> bool:
    """Return whether this process is a node. RabbitMQ's command-line tools, like all Erlang programs, have the same name."""
    if not argv or posixpath.basename(argv[0]) != PROGRAM:
        return False
    return any(tuple(argv[at : at + 3]) == BOOT_ARGUMENTS for at in range(len(argv)))


def read_rabbitmq_config(container: Container, read: Callable[[str], str | None]) -> tuple[dict[str, str], str]:
    """Return the node's settings, and the text of the definitions that it imports at its start."""
    main = container.env.get("RABBITMQ_CONFIG_FILE") or DEFAULT_FILE
    added = sorted(path for path in container.volumes if path.endswith(".conf") and posixpath.dirname(path).endswith("/conf.d"))
    settings = {}
    for path in (main if main.endswith(".conf") else f"{main}.conf", *added):
        for name, quoted, bare in SETTING.findall(read(path) or ""):
            settings[name] = VARIABLE.sub(lambda match: container.env.get(match[1], ""), quoted or bare.strip())
    definitions = next((settings[name] for name in DEFINITIONS_SETTINGS if settings.get(name, "").endswith(".json")), "")
    return settings, (read(definitions) or "") if definitions else ""
