"""The `port` of a system file or of a step: one number for all nodes, or a table with one for each service."""

from __future__ import annotations

import re
from collections.abc import Mapping
from fnmatch import fnmatchcase
from typing import Any

from splitbrain.harness.steps.templates import StepError, shorten_value

Ports = Mapping[str, int]  # a pattern for services or containers -> their port
EVERY_NODE = "*"


def read_ports(table: Mapping[str, Any]) -> Ports:
    """Return a table's `port`, which is empty if it has none."""
    if "port" not in table:
        return {}
    given = table["port"]
    ports = given if isinstance(given, dict) and given else {EVERY_NODE: given}
    for port in ports.values():
        if not re.fullmatch(r"[0-9]{1,9}", str(port).strip()) or int(port) not in range(1, 65536):
            hint = "give the port inside the containers, such as port = 8200, or port = { db1 = 8001, db2 = 8002 }"
            raise StepError(f"has port = {shorten_value(given)}", hint)
    return {name: int(port) for name, port in ports.items()}


def select_port(ports: Ports, service: str, container: str) -> int:
    """Return a node's port, or 0 if it has none. The first entry that matches decides."""
    return next((port for pattern, port in ports.items() if fnmatchcase(service, pattern) or fnmatchcase(container, pattern)), 0)
