"""Tries to admit the public applications of projects_in_use.toml, each with a large file in every folder that it mounts writable.

    ./dev bench projects_in_use --folder=FOLDER [--again] [NAME]...

FOLDER/NAME is a checkout of the application's repository at the listed commit. It is copied, and not changed. This needs a current Compose,
but no Engine: it designs each copy as `splitbrain run` does, and starts nothing.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from unittest import mock

import msgspec
from evidence_blocks import Row, format_source, read_rows
from validation import Validation, select_cases

from splitbrain.harness.clusters.docker.compose.model import Model
from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.isolation.binds import list_binds
from splitbrain.harness.clusters.docker.copies.isolation.host_files import MAX_BYTES
from splitbrain.harness.clusters.docker.copies.isolation.isolation import isolate_model
from splitbrain.harness.clusters.docker.copies.project.resolve import resolve_model
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.copies import CopySource

NAME = "projects_in_use"
LARGE_BYTES = 2 * MAX_BYTES


class Application(msgspec.Struct, forbid_unknown_fields=True):
    """A public Compose file, and what its owner does before the first start.

    stores     the services that its copy must have
    examples   each file that the owner copies -> its new name; both are beside the Compose file
    overrides  further Compose files there
    variables  those for which the owner chooses a value
    """

    repository: str
    commit: str
    path: str
    stores: list[str]
    examples: dict[str, str] = {}
    overrides: list[str] = []
    variables: list[str] = []


def read_applications() -> dict[str, Application]:
    """Return the listed applications by name."""
    return msgspec.toml.decode(Path(__file__).with_suffix(".toml").read_bytes(), type=dict[str, Application])


def fill_folders(model: Model, checkout: Path) -> int:
    """Put a large sparse file into each folder of the checkout that is mounted writable. Return their number."""
    paths = {Path(bind.path).resolve() for bind in list_binds(model) if not bind.mount.get("read_only")}
    folders = [path for path in paths if path.is_relative_to(checkout) and not path.is_file()]
    for folder in folders:
        folder.mkdir(parents=True, exist_ok=True)
        with (folder / "large").open("wb") as file:
            file.truncate(LARGE_BYTES)
    return len(folders)


def admit(application: Application, checkout: Path) -> Row:
    """Design the copy of a checkout that may be changed, and return the case's figures. Raise SplitbrainError if it is refused."""
    file = checkout / application.path
    for example, name in application.examples.items():
        shutil.copy(file.with_name(example), file.with_name(name))
    source = CopySource((str(file), *(str(file.with_name(name)) for name in application.overrides)))
    with mock.patch.dict(os.environ, dict.fromkeys(application.variables, "chosen"), PWD=str(file.parent)):
        model = resolve_model(Compose(), source)
    filled = fill_folders(model, checkout)
    blueprint = isolate_model(model, source, "abc123", required=())
    kept = blueprint.model["services"]
    return {
        "passed": all(store in kept for store in application.stores),
        "filled": filled,
        "emptied": len(blueprint.emptied),
        "left_out": sorted(name for name in model["services"] if name not in kept),
    }


def measure_application(application: Application, original: Path) -> Row:
    """Return the figures of one application."""
    with tempfile.TemporaryDirectory() as temporary:
        checkout = Path(temporary, original.name).resolve()
        shutil.copytree(original, checkout, symlinks=True, ignore=shutil.ignore_patterns(".git"))
        try:
            return admit(application, checkout)
        except SplitbrainError as error:
            return {"passed": False, "refusal": error.seen.replace(str(checkout), ".")}


def format_projects_in_use() -> Iterator[str]:
    """Yield the totals of the first and the latest tries."""
    applications, rows = read_applications(), read_rows(NAME)
    first = {row["case"]: row for row in reversed(rows)}
    latest = {row["case"]: row for row in rows}
    at_first, now = (sum(row["passed"] for row in results.values()) for results in (first, latest))
    yield f"**{at_first} of {len(applications)}** were admitted with all their stores at the first try, and **{now}** at the latest."
    if missed := [each.repository for name, each in applications.items() if not first[name]["passed"]]:
        yield f"The first try missed {', '.join(missed)}."
    emptied, reduced = (sum(bool(row.get(field)) for row in latest.values()) for field in ("emptied", "left_out"))
    yield f"In {emptied}, a folder starts empty, and in {reduced}, a service is left out."
    yield from format_source(f"./dev bench {NAME} --folder=FOLDER", NAME, [*first.values(), *latest.values()])


def main() -> int:
    """Measure the applications that the command line names, or all."""
    folder = next((word.removeprefix("--folder=") for word in sys.argv if word.startswith("--folder=")), "")
    if not folder:
        sys.exit(__doc__)
    applications = read_applications()
    checkouts = {name: Path(folder).expanduser().absolute() / name for name in select_cases(applications)}
    for name, checkout in checkouts.items():
        application = applications[name]
        if not (checkout / application.path).is_file():
            sys.exit(f"{checkout} has no {application.path}; check out {application.repository} at {application.commit} there")
    validation = Validation(NAME)
    for name, checkout in checkouts.items():
        validation.run_case(name, partial(measure_application, applications[name], checkout))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
