"""Works out which containers `up` replaces or removes, besides those that an override changes. That depends on the version of Compose."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from splitbrain.harness.clusters.docker.copies.blueprint import Model
from splitbrain.harness.clusters.docker.copies.leaving_out import list_needed_services
from splitbrain.harness.clusters.docker.copies.networks import count_replicas
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.project import Project

FIRST_IN_GO = (2,)
FIRST_TO_KEEP_DEPENDENTS = (2, 29, 4)  # https://github.com/docker/compose/commit/1076f1d9a


def list_recreated(project: Project, edited: Iterable[str]) -> list[str]:
    """Return the services whose containers `up` replaces: the edited ones, and those that are replaced together with another."""
    recreated = list(edited)
    for name in recreated:  # it grows meanwhile
        for other, settings in project.model["services"].items():
            if other not in recreated and _is_replaced_with(name, settings, project):
                recreated.append(other)
    return recreated


def _is_replaced_with(name: str, service: Model, project: Project) -> bool:
    """Return whether a service is replaced if the one with this name is."""
    if any(needed == name for _, needed in list_needed_services(service)):
        return True
    is_linked = any(link.partition(":")[0] == name for link in service.get("links", ()))
    if not is_linked and name not in service.get("depends_on", ()):
        return False
    version = project.compose.version
    if not version or version >= FIRST_TO_KEEP_DEPENDENTS:
        return False
    return version >= FIRST_IN_GO or bool(service.get("links"))


def check_scale(project: Project, containers: Mapping[str, int]) -> None:
    """Raise Unwritable if `up` would remove some of a running project's containers, since `--scale` has added them."""
    for name, settings in project.model["services"].items():
        running, wanted = containers.get(name, 0), count_replicas(settings)
        if running > wanted:
            why = f"{name} has {running} containers, but its files ask for {wanted}, so `up` would remove the others"
            raise Unwritable(f"{why}; set its deploy.replicas to {running} first")
