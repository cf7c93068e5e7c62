"""Finds the containers that `up` would remove from a running project."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.clusters.docker.copies.isolation.networks import count_replicas
from splitbrain.harness.run.overrides.errors import Unwritable
from splitbrain.harness.run.overrides.project import Project


def check_scale(project: Project, containers: Mapping[str, int]) -> None:
    """Raise Unwritable if `up` would remove some of a running project's containers, since `--scale` has added them."""
    for name, settings in project.model["services"].items():
        running, wanted = containers.get(name, 0), count_replicas(settings)
        if running > wanted:
            why = f"{name} has {running} containers, but its files ask for {wanted}, so `up` would remove the others"
            raise Unwritable(f"{why}; set its deploy.replicas to {running} first")
