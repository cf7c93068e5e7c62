"""Finds out which Compose projects the runs on this Engine were attached to, so that `splitbrain heal` can keep to one project.

A record names its projects. Those of older versions name only containers, whose present labels tell the project. A container's name never
decides: shop_eu_db_1 can belong to `shop` or to `shop_eu`.
"""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from splitbrain.harness.clusters.docker.attached.attach import list_all_containers, map_projects
from splitbrain.harness.clusters.docker.cleanup.marker import FILE_LABEL, list_copies
from splitbrain.harness.clusters.docker.engine.engine import ATTACHED, RUN, Engine, is_owner_alive
from splitbrain.harness.clusters.docker.nodes.record import HALTED_LABEL, PROJECTS_LABEL


@dataclass
class Attachment:
    """The names of a run's containers, and their projects as far as they are known. "" stands for a container without a project."""

    containers: set[str] = field(default_factory=set)
    projects: set[str] = field(default_factory=set)


class ProjectRuns:
    """The attachment of each run, by its id. `project_of` maps each existing container, running or not, to its project."""

    def __init__(self, project_of: Mapping[str, str]) -> None:
        self.project_of = project_of
        self.runs: dict[str, Attachment] = {}

    def add(self, run_id: str, containers: Collection[str], recorded_projects: Collection[str]) -> None:
        """Add what one record of a run says."""
        attachment = self.runs.setdefault(run_id, Attachment())
        attachment.containers.update(containers)
        attachment.projects.update(recorded_projects)
        # Healing finds containers by name, so it also reaches a project that has taken over such a name.
        attachment.projects.update(self.project_of[name] for name in containers if name in self.project_of)

    def list_projects(self) -> set[str]:
        """Return the projects that have a container or a run."""
        recorded = {project for attachment in self.runs.values() for project in attachment.projects}
        return {*self.project_of.values(), *recorded} - {""}


def read_project_runs() -> ProjectRuns:
    """Return the attached runs that have an object on the Engine. Raise SetupError if no Engine answers."""
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for the project's runs"):
        containers = list_all_containers(engine)
        records = engine.api.volumes(filters={"label": [ATTACHED]})["Volumes"] or []
    found = ProjectRuns(map_projects(containers))
    for listed in (*records, *containers):  # a helper names its run's containers too
        labels = listed.get("Labels") or {}
        if labels.get(ATTACHED) and labels.get(RUN):
            found.add(labels[RUN], labels[ATTACHED].split(","), json.loads(labels.get(PROJECTS_LABEL, "[]")))
    return found


def find_halting_runs(containers: Collection[str]) -> set[str]:
    """Return the runs that have halted one of these containers to restore its files. Raise SetupError if no Engine answers."""
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for halted containers"):
        records = engine.api.volumes(filters={"label": [HALTED_LABEL]})["Volumes"] or []
    return {record["Labels"][RUN] for record in records if record["Labels"][HALTED_LABEL] in containers}


def find_copies(file: str, only_abandoned: bool = False) -> set[str]:
    """Return the ids of the copies of a Compose file, or of those whose command has ended. Raise SetupError if no Engine answers."""
    with contextlib.closing(Engine()) as engine, engine.translate_errors("looking for copies"):
        copies = {copy_id: labels for copy_id, labels in list_copies(engine).items() if labels[FILE_LABEL] == os.path.realpath(file)}
    return {copy_id for copy_id, labels in copies.items() if not (only_abandoned and is_owner_alive(labels))}
