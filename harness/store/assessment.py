"""assessment.json: what an assessment has played, and what it has not.

An assessment plays each ordinary failure in a run of its own, so that every figure belongs to one failure. These runs are its parts.
They are complete run folders, below `parts/` in the assessment's folder. The file is rewritten before and after each part.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Literal

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.subject import UntestedService
from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.core.verdicts.fixes import Override
from splitbrain.harness.store.files import is_regular_file, list_regular_files, read_regular_file, replace_file

ASSESSMENT_FILE, PARTS_FOLDER = "assessment.json", "parts"
OWN_FILES = ("results.json", "report.md", "report.html", "error.txt")  # those of a part say nothing about the whole
FORMAT_VERSION = 1
EPISODES = "episodes"  # in place of a failure: the part that plays the default episodes after the rows
Obstacle = Literal["", "machine", "guard"]


class AssessedService(msgspec.Struct, omit_defaults=True):
    """One data service of the project.

    name         its Compose service, or what the names of its services share
    title        such as "PostgreSQL 15.8 with Patroni"
    nodes        how many have its data
    cache        what makes it a cache, whose losses fail nothing; "" for any other store
    no_takeover  why nothing takes over from its primary, as a clause; "" if something should
    application  the application through which the load went, if any
    """

    name: str
    title: str
    nodes: int
    cache: str = ""
    no_takeover: str = ""
    application: str = ""


class Part(msgspec.Struct, omit_defaults=True):
    """One failure of one service.

    says          the failure as a clause that fits the system, such as "the primary is killed" or "a node is killed"
    folder        its run, relative to the assessment's folder; "" if none has begun
    not_played    why it was not played, or why its run has no verdict
    is_missing    it applies to the system and was allowed, but has no verdict; the assessment then cannot be valid
    obstacle      what has kept it from being played although it applies: the machine, or a guard of a running project
    unhealthy     what was still wrong with the system after its run; its row then cannot be valid
    other_trouble  if two primaries remained, which is a finding of its own: what was wrong besides that
    steps         the fault of each step, if the failure has several
    set_aside     for a first try, and for its row if no second try began: why the row was to be played again
    was_overloaded  for a first try: the machine was overloaded during it
    """

    service: str
    failure: str
    says: str
    folder: str = ""
    not_played: str = ""
    is_missing: bool = False
    unhealthy: str = ""
    steps: list[str] = []
    obstacle: Obstacle = ""
    set_aside: str = ""
    was_overloaded: bool = False
    other_trouble: str = ""

    @property
    def awaits_replay(self) -> bool:
        """Whether its first try was set aside, and no second one has begun."""
        return bool(self.set_aside) and not self.folder


class Acceptance(msgspec.Struct, omit_defaults=True):
    """Why the user accepts a finding, and the bounds within which they do."""

    reason: str
    max_count: int | None = None
    max_loss_s: float | None = None
    max_outage_s: float | None = None


class AssessmentRecord(msgspec.Struct):
    """The contents of the file.

    notes     on Splitbrain's own work, such as starting a fresh copy
    accepted  the lines of --accept, by the name of their finding
    nemesis   the values of --nemesis
    finished  false while the command runs, and if it was killed
    leading   once it is finished: the part whose files are also at the top of the folder
    first_tries  the runs of rows that were played again; what they have seen counts too
    errors    those that the healthy copy kept logging
    """

    services: list[AssessedService]
    parts: list[Part]
    version: int = FORMAT_VERSION
    interrupted: bool = False
    notes: list[str] = []
    override: Override | None = None
    accepted: dict[str, Acceptance] = {}
    finished: bool = False
    leading: str = ""
    untested: list[UntestedService] = []
    nemesis: list[str] = []
    first_tries: list[Part] = []
    errors: list[RepeatingError] = []

    def is_cache(self, name: str) -> bool:
        """Return whether this service may lose writes."""
        return any(service.name == name and service.cache for service in self.services)


def write_assessment(folder: Path, record: AssessmentRecord) -> None:
    """Store the record in the assessment's folder."""
    replace_file(folder / ASSESSMENT_FILE, msgspec.json.format(msgspec.json.encode(record)).decode() + "\n")


def read_assessment(folder: Path) -> AssessmentRecord:
    """Return the record of a stored assessment. Raise UsageError if it cannot be used."""
    path = folder / ASSESSMENT_FILE
    try:
        record = msgspec.json.decode(read_regular_file(path), type=AssessmentRecord)
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{path} is damaged: {error}", way_out=f"give one of the runs in {folder / PARTS_FOLDER}") from error
    if record.version > FORMAT_VERSION:
        raise UsageError(f"{path} was written by a later release", way_out="upgrade Splitbrain")
    return record


def locate_part(folder: Path, name: str) -> Path | None:
    """Return the folder of a part, or None if there is none. A stored name is data, and must not lead out of `parts/`."""
    steps = Path(name).parts
    if len(steps) < 2 or steps[0] != PARTS_FOLDER or os.pardir in steps:
        return None
    path = folder
    for step in steps:
        path /= step
        if os.path.islink(path) or not os.path.isdir(path):
            return None
    return path


def list_part_folders(folder: Path) -> list[Path]:
    """Return the folders of all parts that have begun, oldest first, even those that the record does not have yet."""
    names = sorted(str(plan.parent.relative_to(folder)) for plan in folder.glob(f"{PARTS_FOLDER}/*/plan.toml"))
    return [path for name in names if (path := locate_part(folder, name)) is not None]


def find_leading_part(folder: Path) -> Path:
    """Return the run of an assessment's worst row, or the path itself if it is no assessment. Raise UsageError if no part has begun."""
    if not os.path.isfile(folder / ASSESSMENT_FILE):
        return folder
    if (leading := locate_part(folder, read_assessment(folder).leading)) is not None:
        return leading
    # The command was killed before it chose one.
    parts = list_part_folders(folder)
    if not parts:
        raise UsageError(f"{folder} is an assessment in which no failure was played", way_out="run the assessment again")
    return next(filter(_is_invalid, parts), parts[-1])


def _is_invalid(part: Path) -> bool:
    try:
        return msgspec.json.decode(read_regular_file(part / "results.json"), type=dict).get("valid") is False
    except (ValueError, RecursionError):
        return False


def link_part_files(folder: Path, part: Path, names: Sequence[str] = ()) -> None:
    """Give the assessment's folder these files of a part, or all, unless it has its own. Raise OSError if that fails."""
    for source in [part / name for name in names] or list_regular_files(part):
        name = source.relative_to(part)
        destination = folder / name
        if str(name) in OWN_FILES or os.path.lexists(destination) or not is_regular_file(source):
            continue
        destination.parent.mkdir(parents=True, exist_ok=True)
        try:
            os.link(source, destination)
        except OSError:  # the file system has no hard links
            shutil.copyfile(source, destination)
