"""assessment.json: what an assessment has played, and what it has not.

An assessment plays each ordinary failure in a run of its own, so that every figure belongs to one failure. These runs are its parts.
They are complete run folders, below `parts/` in the assessment's folder. The file is rewritten before and after each part.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from splitbrain.harness.core.fixes import Override
from splitbrain.harness.store.files import replace_file

ASSESSMENT_FILE, PARTS_FOLDER = "assessment.json", "parts"
FORMAT_VERSION = 1
FAILURES = REPLICA_RESTART, PRIMARY_STOP, PRIMARY_KILL, PRIMARY_ISOLATION, POWER_CUT = (
    "replica-restart",
    "primary-stop",
    "primary-kill",
    "primary-isolation",
    "power-cut",
)
EPISODES = "episodes"  # in place of a failure: the part that plays the default episodes after the rows


class AssessedService(msgspec.Struct, omit_defaults=True):
    """One data service of the project.

    name         its Compose service, or what the names of its services share
    title        such as "PostgreSQL 15.8 with Patroni"
    nodes        how many have its data
    cache        the setting that makes it a cache, whose losses fail nothing; "" for any other store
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
    """

    service: str
    failure: str
    says: str
    folder: str = ""
    not_played: str = ""
    is_missing: bool = False


class AssessmentRecord(msgspec.Struct):
    """The contents of the file. `notes` are on Splitbrain's own work, such as starting a fresh copy."""

    services: list[AssessedService]
    parts: list[Part]
    version: int = FORMAT_VERSION
    interrupted: bool = False
    notes: list[str] = []
    override: Override | None = None


def write_assessment(folder: Path, record: AssessmentRecord) -> None:
    """Store the record in the assessment's folder."""
    replace_file(folder / ASSESSMENT_FILE, msgspec.json.format(msgspec.json.encode(record)).decode() + "\n")
