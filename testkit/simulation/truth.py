"""What really happened in one run. Times are seconds since its start, as in its results. A fault's id is its op's index in the history."""

from __future__ import annotations

from pathlib import Path

import msgspec
from msgspec.structs import replace

from splitbrain.harness.core.events.recovery import Restarted
from splitbrain.harness.store.events import read_events

TRUTH_FILE = "truth.json"  # in the run's folder
ROUNDING_S = 1e-6  # between the times of events and those of the truth


class Period(msgspec.Struct):
    """A time in one shard. `to_s` is None if it outlasted the run."""

    shard: int
    from_s: float
    to_s: float | None = None
    node: str = ""


class LostWrite(msgspec.Struct):
    """An acknowledged write that no server has in the end.

    gone_s        when its last copy was destroyed
    faults        those that destroyed that copy, or led to the election that did
    was_unsynced  a power cut destroyed one of its copies
    """

    node: str
    acknowledged_s: float
    gone_s: float
    faults: list[int]
    was_unsynced: bool


class Truth(msgspec.Struct):
    """The facts of one run.

    outages    when no server would have acknowledged a client's write
    terms      when a node held the role of primary, even if it was paused or had been replaced
    claims     the parts of those in which it would have said so
    absences   when a node did not answer
    stuck      the nodes that will never serve again
    read_ages  for each answered read but the samples: how long before it the oldest write that it missed was acknowledged, or 0.
               Lost writes do not count
    left_down  the nodes whose restart policy did not start them after a reboot
    emptied    the nodes that erased their data while their shard had no primary to copy it from
    crashed    the nodes in which a process crashed without a fault
    """

    acknowledged: int = 0
    lost: list[LostWrite] = []
    outages: list[Period] = []
    terms: list[Period] = []
    claims: list[Period] = []
    absences: list[Period] = []
    stuck: list[str] = []
    read_ages: list[float] = []
    left_down: list[str] = []
    emptied: list[str] = []
    crashed: list[str] = []


def update_periods(periods: list[Period], current: set[tuple[int, str]], now_s: float) -> None:
    """End the open periods that are not `current`, and begin the missing ones. Each of `current` is a shard and a node."""
    open_periods = {(period.shard, period.node): period for period in periods if period.to_s is None}
    for key in open_periods.keys() - current:
        open_periods[key].to_s = now_s
    periods += [Period(shard, now_s, node=node) for shard, node in sorted(current - open_periods.keys())]


def write_truth(folder: Path, truth: Truth) -> None:
    """Store the truth in a run's folder."""
    (folder / TRUTH_FILE).write_bytes(msgspec.json.encode(truth))


def read_truth(folder: Path) -> Truth:
    """Return the truth about the run in this folder. The restart after a full disk has no load, so its outage and roles are left out."""
    truth = msgspec.json.decode((folder / TRUTH_FILE).read_bytes(), type=Truth)
    for restart in read_events(folder / "events.jsonl").select(Restarted):
        end_s = restart.time / 1e9 - ROUNDING_S
        truth.outages, truth.terms, truth.claims = (_cut(periods, end_s) for periods in (truth.outages, truth.terms, truth.claims))
    return truth


def _cut(periods: list[Period], end_s: float) -> list[Period]:
    """Return the periods as they were known at this time."""
    begun = [period for period in periods if period.from_s < end_s]
    return [period if period.to_s is not None and period.to_s < end_s else replace(period, to_s=None) for period in begun]
