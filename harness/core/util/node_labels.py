"""Replaces Splitbrain's node names in messages by the user's names for them (labels): n1 by its Compose service pg1, or its host.

Histories, schedules and results use n1, n2, ..., but users know their containers and hosts. Only names that are separate words are
replaced, and quoted output of services is left alone. Stored data keeps n1, and has the labels too.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from typing import Any, TypeVar

from splitbrain.harness.core.errors import SplitbrainError

LAST_OUTPUT_MARKER, LOGGED_MARKER = "last output: ", " logged: "  # the rest of the line is a service's output
_FORMER_LAST_OUTPUT_MARKER = "it said last: "  # in runs stored by earlier releases
_OUTPUT_MARKER = re.compile(f"({LAST_OUTPUT_MARKER}|{_FORMER_LAST_OUTPUT_MARKER}|{LOGGED_MARKER})")
_NODE = re.compile(r"(?<![\w./@-])n[1-9]\d*(?![\w-]|[./:@]\w)")  # not a part of a path, an address or another name
_NUMBER = re.compile(r"[-_](\d+)$")  # Compose names a container PROJECT-SERVICE-NUMBER
NO_SERVICE = "node"  # the role of a container that Compose did not create

Names = Mapping[str, str]
E = TypeVar("E", bound=SplitbrainError)


def label_nodes(text: str, names: Names) -> str:
    """Return the text with node names replaced by their labels."""
    return "\n".join(_label_line(line, names) for line in text.split("\n")) if names else text


def split_quoted_output(text: str) -> tuple[str, str, str]:
    """Return the message, the first marker and the service's output that follows it. The last two are "" if no output is quoted."""
    message, *rest = _OUTPUT_MARKER.split(text, maxsplit=1)
    return (message, rest[0], rest[1]) if rest else (message, "", "")


def _label_line(line: str, names: Names) -> str:
    message, marker, quoted_output = split_quoted_output(line)
    for node, name in names.items():
        message = message.replace(f"{node} ({name})", node)  # avoid repeating the name
        if name.lower() == "primary":
            message = _merge_name_and_role(message, node)
    return _NODE.sub(lambda match: names.get(match[0], match[0]), message) + marker + quoted_output


def _merge_name_and_role(message: str, node: str) -> str:
    """Avoid "primary, the primary," for a node that is named after its role."""
    for phrase in (f"{node}, the primary,", f"{node} (the primary)"):
        message = message.replace(phrase, "the primary")
    for phrase in (f"{node}, a primary,", f"{node} (a primary)"):
        message = message.replace(phrase, node)
    return message.replace(f"{node} was the primary", f"{node} had that role")


def label_nodes_in_data(value: Any, names: Names, texts: bool = True) -> Any:
    """Return nested data with node names replaced by their labels in keys and, with `texts`, also inside strings."""
    if not names:
        return value
    if isinstance(value, dict):
        return {names.get(key, key): label_nodes_in_data(item, names, texts) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [label_nodes_in_data(item, names, texts) for item in value]
    return label_nodes(value, names) if texts and isinstance(value, str) else value


def label_nodes_in_error(error: E, names: Names) -> E:
    """Replace node names by their labels in the error's message, and return the error."""
    error.seen, error.left, error.way_out = (label_nodes(part, names) for part in (error.seen, error.left, error.way_out))
    return error


def name_services(containers: Mapping[str, str], roles: Mapping[str, str]) -> dict[str, str]:
    """Return node -> its Compose service, given its container and its role: `pg2`, or `redis-2` in a scaled service.

    Schedules and options accept these names. A node is left out if its name could mean another one.
    """
    services = {node: roles[node] for node in containers if node in roles}
    sizes, names = Counter(services.values()), {}
    for node, service in services.items():
        number = _NUMBER.search(containers[node])
        if number and containers[node][: number.start()].endswith((f"-{service}", f"_{service}")):
            is_scaled = sizes[service] > 1 or number[1] != "1"
            names[node] = f"{service}-{number[1]}" if is_scaled else service
        elif service != NO_SERVICE:  # the project sets `container_name`
            names[node] = service
    meanings = Counter(name for node in containers for name in {node, containers[node], names.get(node)})
    return {node: name for node, name in names.items() if meanings[name] == 1}


def name_containers_by_service(text: str, services: Mapping[str, str]) -> str:
    """Return the text with each of these containers called as in the Compose file. `services` maps a container to its service."""
    numbered = {f"n{number}": container for number, container in enumerate(services, 1)}
    roles = {node: services[container] or NO_SERVICE for node, container in numbered.items()}
    names = {numbered[node]: name for node, name in name_services(numbered, roles).items()}
    return re.sub(r"[\w-]+(\.[\w-]+)*", lambda word: names.get(word[0], word[0]), text)
