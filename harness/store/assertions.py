"""The assertions that a run's nodes reported through an Antithesis SDK, stored in assertions.jsonl.

A run without any has no such file. Like Antithesis, Splitbrain identifies an assertion by its message, whichever node reports it.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Literal

import msgspec

from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.records import Records, read_records

ASSERTIONS_FILE = "assertions.jsonl"
Kind = Literal["always", "always_or_unreachable", "sometimes", "reachable", "unreachable"]
GOAL_KINDS = ("sometimes", "reachable")  # they name a state that a run should reach, and cannot fail


class AssertionRecord(msgspec.Struct, omit_defaults=True):
    """One report of an assertion.

    held          whether it held; None if the program only declared it. An `unreachable` that is reached does not hold.
    nodes         the node that reported it; several if they share one file
    since, time   it was written between these times, in ns since the start of the run
    source        its file and line
    details       the program's details as JSON text, shortened if they are long
    is_earlier    an attached container wrote it before the run began
    unreadable    the text of a record that could not be parsed, and may be a failure; `kind`, `message` and `held` then say nothing
    """

    kind: Kind
    message: str
    held: bool | None
    nodes: list[str]
    since: int
    time: int
    source: str = ""
    function: str = ""
    details: str = ""
    is_earlier: bool = False
    unreadable: str = ""

    @property
    def is_failure(self) -> bool:
        """Whether the program broke a rule of its own."""
        return self.held is False and self.kind not in GOAL_KINDS


def read_assertions(folder: Path) -> Records[AssertionRecord]:
    """Return the records of a run folder."""
    return read_records(folder / ASSERTIONS_FILE, AssertionRecord)


def list_satisfied_assertions(folder: Path) -> list[str]:
    """Return the sorted messages of the `sometimes` and `reachable` assertions that held during a run."""
    records = read_assertions(folder).records
    return sorted({record.message for record in records if record.kind in GOAL_KINDS and record.held and not record.is_earlier})


def list_unexercised_assertions(folder: Path) -> list[str]:
    """Return the sorted messages of the `sometimes` and `reachable` assertions that a run knows of, and that never held."""
    return [record.message for record in find_unmet_goals(read_assertions(folder).records)]


def find_unmet_goals(records: Iterable[AssertionRecord]) -> list[AssertionRecord]:
    """Return a record of each `sometimes` and `reachable` that never held, sorted by message.

    One that held before the run is left out: an SDK reports that once for each process, so it may have held again.
    """
    goals = [record for record in records if record.kind in GOAL_KINDS]
    met = {record.message for record in goals if record.held}
    unmet = {record.message: record for record in goals if record.message not in met}
    return [unmet[message] for message in sorted(unmet)]


def explain_unreadable(record: AssertionRecord) -> Reason:
    """Return why a run with this unreadable record is not valid."""
    return Reason(
        "unreadable-assertion",
        f"an assertion may have failed on {' or '.join(record.nodes)}, but its record is unreadable",
        hint=f"read its text in the run's {ASSERTIONS_FILE}, and make the program write complete JSON records",
    )
