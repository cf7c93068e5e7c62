"""Starts public Compose projects with `splitbrain look`, and compares its survey with the labels in public_projects.toml.

    ./dev bench public_projects --folder=FOLDER [--again] [NAME]...

FOLDER/NAME is a checkout of the project's repository at the listed commit. The output of `look` is kept in FOLDER/NAME.log.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path, PurePosixPath

import msgspec
from evidence_blocks import Row, format_source, read_rows
from validation import Validation, select_cases

NAME = "public_projects"
UNKNOWN_CLUSTER, UNKNOWN_SERVICE = "unknown cluster", "unknown service"


class Members(msgspec.Struct, forbid_unknown_fields=True):
    """Containers that are set up alike. A service is listed once for each of its containers.

    `folders` hold the data, with {service} for the service's name. If they are inside a `volume`, a survey may name that instead.
    """

    services: list[str]
    folders: list[str] = []
    volume: str = ""


class DataService(msgspec.Struct, forbid_unknown_fields=True):
    """A system as it really runs. Its members include the manager's containers, but no proxy."""

    target: str
    members: list[Members]
    manager: str = ""


class Project(msgspec.Struct, forbid_unknown_fields=True):
    """A public Compose file and its labels."""

    repository: str
    commit: str
    path: str
    layout: str
    systems: list[DataService]


def read_projects() -> dict[str, Project]:
    """Return the listed projects by name."""
    return msgspec.toml.decode(Path(__file__).with_suffix(".toml").read_bytes(), type=dict[str, Project])


def list_misses(labels: Sequence[DataService], survey: Row) -> Iterator[str]:
    """Yield each difference between the labels and the output of `look --json`. No two labels may have the same target."""
    systems = [*survey["systems"], *map(_describe_as_system, survey.get("unknown_services", []))]
    found = sorted(system["target"] for system in systems)
    expected = sorted(label.target for label in labels)
    if found != expected:
        yield f"services: {found} instead of {expected}"
    for label in labels:
        for system in systems:
            if system["target"] == label.target:
                yield from _compare_system(label, system)


def _describe_as_system(unknown: Row) -> Row:
    """Return an entry of `unknown_services` in the form of one of `systems`."""
    return {
        "target": UNKNOWN_CLUSTER if unknown["is_cluster"] else UNKNOWN_SERVICE,
        "nodes": [{"service": service, "data_folders": unknown["data_folders"]} for service in unknown["services"]],
        "manager": "",
        "wrong": "",
    }


def _compare_system(label: DataService, system: Row) -> Iterator[str]:
    """Yield the differences in one system."""
    if system["wrong"]:
        yield f"refused: {system['wrong']}"
    if system["manager"] != label.manager:
        yield f"manager: {system['manager']!r} instead of {label.manager!r}"
    found = Counter(node["service"] for node in system["nodes"])
    expected = Counter(service for members in label.members for service in members.services)
    if found != expected:
        yield f"members: {sorted(expected - found)} missing, {sorted(found - expected)} extra"
    for members in label.members:
        for node in system["nodes"]:
            if node["service"] in members.services and not _has_right_folders(node, members):
                yield f"data folders: {node['data_folders']} in {node['service']}"


def _has_right_folders(node: Row, members: Members) -> bool:
    """Return whether the survey names every folder with data, and no other."""
    reported = {PurePosixPath(folder) for folder in node["data_folders"]}
    accepted: set[PurePosixPath] = set()
    for template in members.folders:
        folder = PurePosixPath(template.format(service=node["service"]))
        names = {path for path in (folder, *folder.parents) if path.is_relative_to(members.volume or folder)}
        if not names & reported:
            return False
        accepted |= names
    return reported <= accepted


def measure_project(project: Project, checkout: Path) -> Row:
    """Run `look` in the folder of the project's Compose file, and return the case's figures."""
    file = checkout / project.path
    command = [sys.executable, "-P", "-m", "splitbrain", "look", "--compose", file.name, "--json"]
    environment = {**os.environ, "PWD": str(file.parent)}  # as in a shell: Compose files use ${PWD}
    with subprocess.Popen(command, cwd=file.parent, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as look:
        output, errors = look.communicate()  # unlike `run`, this lets `look` remove its copy after Ctrl-C
    checkout.with_suffix(".log").write_text(errors + output)
    misses = list(list_misses(project.systems, msgspec.json.decode(output))) if output else ["no survey"]
    return {"passed": not misses, "misses": misses, "exit": look.returncode, "load": round(os.getloadavg()[0], 1)}


def format_public_projects() -> Iterator[str]:
    """Yield the totals of the first and the latest tries."""
    projects, rows = read_projects(), read_rows(NAME)
    first = {row["case"]: row for row in reversed(rows)}
    latest = {row["case"]: row for row in rows}
    right_at_first, right_now = (sum(row["passed"] for row in results.values()) for results in (first, latest))
    yield f"`look` was right about **{right_at_first} of {len(projects)}** projects at the first try, and **{right_now}** after fixes."
    yield f"It first missed {', '.join(project.repository for name, project in projects.items() if not first[name]['passed']) or 'none'}."
    yield from format_source(f"./dev bench {NAME} --folder=FOLDER", NAME, [*first.values(), *latest.values()])


def main() -> int:
    """Measure the projects that the command line names, or all."""
    folder = next((word.removeprefix("--folder=") for word in sys.argv if word.startswith("--folder=")), "")
    if not folder:
        sys.exit(__doc__)
    projects = read_projects()
    checkouts = {name: Path(folder).expanduser().absolute() / name for name in select_cases(projects)}
    for name, checkout in checkouts.items():
        project = projects[name]
        if not (checkout / project.path).is_file():
            sys.exit(f"{checkout} has no {project.path}; check out {project.repository} at {project.commit} there")
    validation = Validation(NAME)
    for name, checkout in checkouts.items():
        validation.run_case(name, partial(measure_project, projects[name], checkout))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
