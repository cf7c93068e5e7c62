"""Finds out what `splitbrain fault` could destroy in each container. That command has no target, so the systems are detected."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from splitbrain.harness.core.decisions.hazards import Hazards, assume_data, merge_hazards
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.run.preparation.survey import inspect_project


def survey_containers(attach: Attach) -> dict[str, Hazards]:
    """Return the name of each container or pod -> the hazards of the system that it runs."""
    try:
        project = inspect_project(attach, {})
    except SplitbrainError:  # attaching reports the error, or else the data counts as unknown
        return {}
    unknown = {container.name: _assume_unknown_data(container.name).add_containers([container]) for container in project.unknown}
    return unknown | {row.name: system.hazards for system in project.systems for row in system.nodes}


def select_hazards(surveyed: Mapping[str, Hazards], names: Iterable[str]) -> Hazards:
    """Return what a fault on these containers or hosts could destroy."""
    return merge_hazards(surveyed.get(name, _assume_unknown_data(name)) for name in names)


def _assume_unknown_data(name: str) -> Hazards:
    return assume_data(f"no known system was detected in {name}")
