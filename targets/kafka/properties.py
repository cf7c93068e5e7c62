"""Reads the settings with which Kafka was started in a container.

Apache's, Confluent's and Bitnami's images all turn their variables into a properties file, and name it on the server's command line. That
file is what counts. The variables stand in only while it cannot be read.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import pairwise

from splitbrain.harness.core.protocols.containers import Container
from splitbrain.targets.kafka.server_programs import find_kafka_config

Properties = Mapping[str, str]
COMMENT = re.compile(r"^[ \t]*[#!].*", re.MULTILINE)
CONTINUATION = re.compile(r"\\\r?\n[ \t]*")
ASSIGNMENT = re.compile(r"^[ \t]*([^\s=:]+)[ \t]*[=:]?(.*)", re.MULTILINE)
VARIABLE_PREFIXES = ("KAFKA_", "KAFKA_CFG_")  # the second is Bitnami's, and wins


def read_properties(container: Container, argv: Sequence[str]) -> dict[str, str]:
    """Return the settings that have a value. `argv` is the server's command line, or () if it has not started yet."""
    text = get_file(container, find_kafka_config(argv))
    properties = _parse_file(text) if text else _translate_variables(container.env)
    for flag, assignment in pairwise(argv):
        if flag == "--override":
            name, _, value = assignment.partition("=")
            properties[name] = value
    return {name: value for name, value in properties.items() if value}


def get_file(container: Container, path: str) -> str:
    """Return the text of a file that an argument names, perhaps by a relative path; "" if it was not read."""
    return next((text for name, text in container.files.items() if path and name.endswith(path)), "")


def split_list(value: str) -> list[str]:
    """Return the items of a setting that is a list."""
    return [item.strip() for item in value.split(",") if item.strip()]


def _parse_file(text: str) -> dict[str, str]:
    text = CONTINUATION.sub("", COMMENT.sub("", text))
    return {name: re.sub(r"\\(.)", r"\1", value.strip()) for name, value in ASSIGNMENT.findall(text)}


def _translate_variables(env: Mapping[str, str]) -> dict[str, str]:
    properties = {}
    for prefix in VARIABLE_PREFIXES:
        for variable, value in env.items():
            if variable.startswith(prefix):
                name = variable.removeprefix(prefix).lower().replace("_", ".").replace("...", "-").replace("..", "_")
                properties[name] = value.strip()
    # Without KAFKA_LISTENERS, Apache's and Confluent's scripts bind the advertised ports on all addresses.
    properties.setdefault("listeners", re.sub(r"://[^:]*:", "://:", properties.get("advertised.listeners", "")))
    return properties
