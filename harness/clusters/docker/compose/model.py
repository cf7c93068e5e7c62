"""A resolved Compose file, and what its services need of each other."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

Model = dict[str, Any]  # a resolved Compose file in the long syntax; in a value, a literal $ is still written as $$
# In a service's entry for a config or secret: the file that the copy is going to write for it, or why it cannot, as a predicate.
TASK_FILE, OBSTACLE = "x-task-file", "x-obstacle"
AFTER_ANY_EXIT = "x-after-any-exit"  # marks a `restart_policy` with `on-failure` that stands for Swarm's `any` with a limit
SHARED_NAMESPACES = ("network_mode", "pid", "ipc")


def escape_dollars(text: str) -> str:
    """Return the text as a model must have it."""
    return text.replace("$", "$$")


def unescape_dollars(text: str) -> str:
    """Return the text that a string of a model stands for."""
    return text.replace("$$", "$")


def list_needed_services(service: Model) -> Iterator[tuple[str, str]]:
    """Yield each key by which a service uses another's namespaces or volumes, with that other service."""
    for key in SHARED_NAMESPACES:
        if service.get(key, "").startswith("service:"):
            yield key, service[key].removeprefix("service:")
    for entry in service.get("volumes_from", ()):
        if not entry.startswith("container:"):
            yield "volumes_from", entry.partition(":")[0]


def list_dependencies(service: Model) -> Model:
    """Return `depends_on` with the dependencies that other keys imply, which Compose 1 does not spell out."""
    implied = [other for _, other in list_needed_services(service)]
    implied += [link.partition(":")[0] for link in service.get("links", ())]
    return {**{other: {} for other in implied}, **service.get("depends_on", {})}
