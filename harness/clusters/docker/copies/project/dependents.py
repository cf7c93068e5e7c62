"""Works out which containers `up` replaces together with those whose settings have changed. That depends on the version of Compose."""

from __future__ import annotations

from collections.abc import Iterable

from splitbrain.harness.clusters.docker.compose.model import Model, list_needed_services
from splitbrain.harness.clusters.docker.compose.program import Compose

FIRST_IN_GO = (2,)
FIRST_TO_KEEP_DEPENDENTS = (2, 29, 4)  # https://github.com/docker/compose/commit/1076f1d9a


def list_recreated(compose: Compose, services: Model, edited: Iterable[str]) -> list[str]:
    """Return the services whose containers `up` replaces: the edited ones, and those that are replaced together with another."""
    recreated = list(edited)
    for name in recreated:  # it grows meanwhile
        for other, settings in services.items():
            if other not in recreated and _is_replaced_with(name, settings, compose):
                recreated.append(other)
    return recreated


def _is_replaced_with(name: str, service: Model, compose: Compose) -> bool:
    """Return whether a service is replaced if the one with this name is."""
    if any(needed == name for _, needed in list_needed_services(service)):
        return True
    is_linked = any(link.partition(":")[0] == name for link in service.get("links", ()))
    if not is_linked and name not in service.get("depends_on", ()):
        return False
    version = compose.version
    if not version or version >= FIRST_TO_KEEP_DEPENDENTS:
        return False
    return version >= FIRST_IN_GO or bool(service.get("links"))
