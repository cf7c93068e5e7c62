"""Turns recorded calls into the cases of a sweep, and adds the cases that only a crash can reveal.

A case is one fault at one point. `learning.py` finds the points, and `gaps.py` the first faults of each. Each activity also gets a power
cut a few operations after its end. The outcome of a case can add more:

    states        Which states a power cut can leave depends on what is really unsynced, including what was written through mmap. So each
                  such point first gets one power cut that loses all of that data, and reports the states that there were
                  (nemeses/agent/disks/states.py). Each of them is then tried, as `torn` or `reordered`.
    errors        A failed call is followed by a crash. If the node survives the error, it is also crashed later: after more operations,
                  and after it has repeated the failed task. A sync that it survives also fails in the way that drops the data.
    first writes  A frequent write is also interrupted as the first one after a restart, and as the first one after a tear.
    recoveries    The recovery from a crash has points too; `recoveries.py` says when they are tried again.

In a cluster, the leader and a follower have their own points. Under load, each of the leader's points also gets a kill and a power cut of
all nodes at once.

Optional cases are tried only with the time that `--for` leaves: rare interleavings, further and random states, further recoveries, and a
first start with many points.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from random import Random
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.decisions.sweep import Case, Sweep
from splitbrain.harness.core.protocols.points import Call, CallPattern
from splitbrain.harness.store.crashes import BLOCK, FAULTS, Aim, Crash, Role, SweepSettings
from splitbrain.harness.sweeps.crashes.coverage import MAX_NAMED_FILES
from splitbrain.harness.sweeps.crashes.gaps import MIN_SHARE, PASSIVE_CALLS, Gap, Planned
from splitbrain.harness.sweeps.crashes.learning import PointLearner, measure_wait
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome
from splitbrain.harness.sweeps.crashes.recoveries import Recoveries
from splitbrain.harness.sweeps.crashes.runner import FEW_OPS
from splitbrain.harness.sweeps.crashes.watch import CallWatch

MAX_FIRST_START_POINTS = 30  # each case needs a new data folder, which takes seconds for a system with more points than this
PATIENCE = 3  # a point is awaited this many times as long as it ever took while it was learned
MIN_WAIT_S = 0.3
MIN_WARM_UP = 40  # operations, after which a load with few keys overwrites them
MAX_OPS_TO_EDGE = 100  # three put the end of a single file at a chosen place; shards need more
RANDOM_STATES = 2  # of each kind, at a point with several; they are optional
COSTS = {"load": 0, "maintenance": 10, "recovery": 20, "start-up": 30, "shutdown": 30, "first start": 40}
STATES_COST = 1  # added for the further states at a point
FOLLOWING_COST = 2  # added for a point that only precedes another
ERROR_COST = 50  # failed calls come after all plain crashes, whose findings are simpler
TORN_PARTS = ("start", "most", "alone", "cut")
FIRST_TEARS = ("start:-1", "most:-1", "end:-1")  # after each, the first write is torn too


class CaseKey(NamedTuple):
    """What tells two cases apart. How long their point is awaited does not, and neither does their seed."""

    point: str
    fault: str
    part: str
    edge: int
    goes_on: bool
    retries: bool
    cause: Crash | None


class Occurrence(NamedTuple):
    """The nth occurrence of a gap in an activity, in any kind of operation and whatever is unsynced."""

    activity: str
    after: CallPattern | None
    before: CallPattern | None
    nth: int | None


class Planner:
    """Adds cases to a sweep.

    needs_new_data  the points that occur only early in the life of a data folder
    notes           what was left out
    """

    def __init__(self, sweep: Sweep[Crash], settings: SweepSettings, watch: CallWatch, seed: int, has_peers: bool) -> None:
        self._sweep = sweep
        self._settings = settings
        self._watch = watch
        self._has_peers = has_peers
        self._cuts_power = any(FAULTS[name].kind == "power" for name in settings.needs)
        self._learner = PointLearner(watch.names, self._cuts_power)
        self._rng = Random(seed)
        self._recoveries = Recoveries(watch.names, "torn" if "torn" in settings.faults else "reordered")
        self._planned: set[CaseKey] = set()
        self._with_states: dict[Occurrence, str] = {}  # the one kind of operation in which its states are required
        self._drops: dict[str, Crash] = {}  # point -> its failed sync that drops data
        self._frequent: dict[str, bool] = {}  # a point that many operations of the load pass -> whether both its calls are in one
        self.needs_new_data: set[str] = set()
        self.notes: list[str] = []

    def add_idle(self, activity: Crash, optional: bool = False) -> None:
        """Add the crashes between two operations, which for another activity than the load come soon after it."""
        crash = replace(activity, max_ops=0, max_s=0.0)
        for fault in ("kill", "lost") if activity.during == "load" else ("lost", "journal"):
            self._add(replace(crash, fault=fault), COSTS[activity.during] - 1, optional)

    def add_points(self, activity: Crash, calls: Sequence[Call], outcome: CrashOutcome, invoked_at: Sequence[int] = ()) -> bool:
        """Add the cases for the new points among an activity's calls. Return whether there were any."""
        load = f"load {activity.role}"  # the roles differ under load; a node that starts or stops has none
        phase = load if activity.during == "load" else f"{activity.during} {activity.action}".rstrip()
        gaps = self._learner.learn(
            calls, phase, outcome.beginnings, outcome.kinds, (load, outcome.loaded_ns) if outcome.loaded_ns else None
        )
        is_slow = activity.during == "first start" and len(gaps) > MAX_FIRST_START_POINTS
        if is_slow and not self._settings.thorough:
            self.notes.append(f"the {len(gaps)} points of the first start, before any data exists, are tried only with --for")
        if activity.during in ("load", "maintenance"):
            self._recoveries.note_data_files(calls)
        self._add_gaps(activity, gaps, invoked_at, is_slow)
        return bool(gaps)

    def add_edge_tears(self, role: Role, tears: Sequence[Crash], steerable: Collection[str], is_too_narrow: bool = False) -> None:
        """Add the tears in the headers and trailers of records, for the files in which the load can place a record. Note the others."""
        left_out = set()
        for crash in tears:
            path = crash.point.pattern.path if crash.point else ""
            if path in steerable:
                self._add(replace(crash, role=role, warm_up=MIN_WARM_UP, max_ops=MAX_OPS_TO_EDGE), COSTS["load"] + FOLLOWING_COST)
            else:
                left_out.add(path)
        if not left_out:
            return
        files = " and ".join(f"`{path.removeprefix('./')}`" for path in sorted(left_out)[:MAX_NAMED_FILES])
        note = f"a tear inside a header in {files} comes only by chance, since the sweep cannot choose the size of those records"
        if is_too_narrow:
            note += f"; give -o value_size a range that is at least {BLOCK:,} bytes wide"
        if note not in self.notes:
            self.notes.append(note)

    def add_recovery(self, cause: Crash, outcome: CrashOutcome) -> None:
        """Add the cases for the recovery from a crash: at its new points, and at known ones where it may have more to lose than before."""
        recovery = Crash("recovery", cause=cause, role=cause.role)
        recoveries = self._recoveries
        calls = [call for call in outcome.recovery_calls if call.time < outcome.loaded_ns]
        # In a cluster, or if the recovery is long, its points are required only after the first crash that showed them.
        is_slow = self._has_peers or recoveries.is_long(calls)
        if is_new := self.add_points(recovery, outcome.recovery_calls, outcome):
            self.add_idle(recovery)
        if recoveries.is_new_repair(cause, outcome.state, calls):
            gaps = PointLearner(self._watch.names, self._cuts_power).learn(calls, "recovery", outcome.beginnings, outcome.kinds)
            self._add_gaps(recovery, [gap for gap in gaps if gap.only != "kill"], (), is_slow)
            if not is_new:
                self.add_idle(recovery, is_slow)
        for window, is_optional in recoveries.list_new_windows(cause, outcome.state, calls):
            aim = replace(window.aim, temporary=self._watch.names.families)
            self._add(replace(recovery, fault=window.fault, after=window.after, aim=aim), COSTS["recovery"], is_slow or is_optional)

    def _add_gaps(self, activity: Crash, gaps: Sequence[Gap], invoked_at: Sequence[int], optional: bool) -> None:
        """Add the first faults of each point."""
        mapped = {self._watch.names.generalize(path) for mechanism, path in self._watch.untraced if mechanism == "mmap"}
        for gap in gaps:
            # The states are required in one kind of operation: an overwrite, which has the most to lose, or else the first one seen.
            occurrence = Occurrence(activity.describe_point(), gap.after, gap.before, gap.aim.nth)
            if gap.aim.kind == "overwrite" or occurrence not in self._with_states:
                self._with_states[occurrence] = gap.aim.kind
            cost = COSTS[activity.during]
            if gap.only == "kill":
                cost += FOLLOWING_COST
            is_optional = optional or gap.is_optional
            for planned in gap.list_faults(mapped):
                self._add(self._make_crash(activity, gap, planned, invoked_at), cost, is_optional)
            if not gap.only and (drop := gap.plan_drop(mapped)) is not None:
                crash = self._make_crash(activity, gap, drop, invoked_at)
                self._drops[crash.describe_point()] = crash
                # Usually the drop waits until a plain EIO has shown that the node goes on.
                if "eio" not in self._settings.faults:
                    self._add_drops(crash, cost, is_optional)

    def _make_crash(self, activity: Crash, gap: Gap, planned: Planned, invoked_at: Sequence[int]) -> Crash:
        """Return the crash for a fault at a point. Under load, say how long to wait for it, and note whether it is early or frequent."""
        aim = replace(planned.aim, temporary=self._watch.names.families)
        crash = replace(activity, fault=planned.fault, after=gap.after, before=gap.before, aim=aim, midway=planned.midway)
        if activity.during != "load":
            return replace(crash, max_ops=0, max_s=0.0)
        times = gap.list_times(planned)
        first_ops, most_ops, most_s = measure_wait(times, invoked_at)
        max_ops = PATIENCE * (most_ops + 1)
        # A point that ceased long before the load did, such as the creation of a key's file, will not come back on this data.
        later_ops = sum(time > times[-1] for time in invoked_at)
        is_early = len(times) == 1 or later_ops > max_ops
        if is_early:
            self.needs_new_data.add(crash.describe_point())
        elif invoked_at and len(gap.steps) >= MIN_SHARE * len(invoked_at):
            self._frequent[crash.describe_point()] = any(step.nth for step in gap.steps)
        warm_up = _choose_warm_up(len(times), first_ops, is_early)
        return replace(crash, warm_up=warm_up, max_ops=max_ops, max_s=round(MIN_WAIT_S + PATIENCE * most_s, 2))

    def add_revealed(self, case: Case[Crash], outcome: CrashOutcome) -> None:
        """Add the cases that a crash has shown to be possible at its point."""
        crash = case.plan
        cost = COSTS[crash.during] + STATES_COST
        if crash.fault in ("eio", "enospc") and outcome.went_on:
            self._add_after_survived_error(case, cost)
        if outcome.has_passed and case.point in self._frequent:
            self._add_first_writes(crash, case.optional or self._has_peers)
        reveals_states = crash.fault in ("journal", "metadata", "kept")
        if reveals_states and crash.point is not None and not crash.everywhere:
            self._add_states(case, outcome.state.get("parts", {}), cost)

    def _add_after_survived_error(self, case: Case[Crash], cost: int) -> None:
        """Add the cases that make sense only for a node that goes on after this failed call."""
        crash = case.plan
        # Only a node that goes on can trust data that a failed sync has dropped.
        if crash.fault == "eio" and case.point in self._drops:
            self._add_drops(replace(self._drops[case.point], cause=crash.cause), cost, case.optional)
        if crash.goes_on or crash.retries:  # this is one of the cases below
            return
        # The crash right after an error also wipes out what that has done to the node's memory. So go on first, or repeat the task.
        if crash.fault == "eio":  # after a failed write, the runner always goes on
            self._add(replace(crash, goes_on=True), cost, case.optional)
        if _is_in_rare_task(crash):
            self._add(replace(crash, retries=True), cost, case.optional)

    def _add_states(self, case: Case[Crash], parts: Mapping[str, bool], cost: int) -> None:
        """Add a power cut for each state that was revealed at a point. `parts` maps the name of each to whether it is optional."""
        crash = case.plan
        are_optional = case.optional or self._has_states_elsewhere(crash)
        for part, is_optional in parts.items():
            fault = "torn" if part.partition(":")[0] in TORN_PARTS else "reordered"
            self._add(replace(crash, fault=fault, part=part), cost, are_optional or is_optional)
        if parts and self._settings.thorough:
            # Without a `part`, the seed chooses the state, so these are no duplicates of each other.
            for number in range(RANDOM_STATES):
                for fault in ("torn", "reordered"):
                    self._enqueue(replace(crash, fault=fault), cost + 1 + number, optional=True)

    def _has_states_elsewhere(self, crash: Crash) -> bool:
        """Return whether another case stands for the states of this crash's point."""
        aim = crash.aim or Aim()
        # A window of a recovery (`recoveries.py`) recurs after many first crashes.
        if crash.cause is not None and crash.before is None and aim.unsynced:
            return True
        activity = replace(crash, after=None, before=None, aim=None)
        occurrence = Occurrence(activity.describe_point(), crash.after, crash.before, aim.nth)
        return self._with_states.get(occurrence, aim.kind) != aim.kind

    def _add_first_writes(self, crash: Crash, optional: bool) -> None:
        """Repeat a crash that interrupts a write in the first operation after a restart, and after the recovery from a tear there.

        A node that has forgotten which of two copies is the newer one overwrites the only good one then.
        """
        if crash.aim is None or crash.everywhere:
            return
        is_within_operation = self._frequent[crash.describe_point()]
        first = replace(crash, restarted=True, aim=replace(crash.aim, kind=""))
        if crash.part in FIRST_TEARS and "torn" in self._settings.faults:
            first = replace(first, fault="torn", part=FIRST_TEARS[0])
            if not is_within_operation:  # only the side of the write itself belongs to the first operation
                first = replace(first, aim=replace(crash.aim, kind="", nth=None))
                first = replace(first, after=None) if crash.midway else replace(first, before=None)
            self._add(first, COSTS["start-up"], optional)
            self._add(replace(first, cause=crash), COSTS["start-up"] + STATES_COST, optional)
        elif crash.fault == "kill" and is_within_operation and _is_between_changes(crash):
            self._add(first, COSTS["start-up"], optional)

    def _add_drops(self, crash: Crash, cost: int, optional: bool) -> None:
        for goes_on in (False, True):  # later operations can write the dropped page again, or hide behind it
            self._add(replace(crash, goes_on=goes_on), cost, optional)

    def _add(self, crash: Crash, cost: int, optional: bool = False) -> None:
        """Add a crash once, or the nearest one that the chosen faults allow."""
        crash = replace(crash, fault=self._choose_fault(crash))
        if not crash.fault:
            return
        edge = crash.aim.edge if crash.aim else 0
        key = CaseKey(crash.describe_point(), crash.fault, crash.part, edge, crash.goes_on, crash.retries, crash.cause)
        if key in self._planned:
            return
        # Each new kind of recovery gets its own power cut a few operations later, so those are not remembered.
        is_after_recovery = crash.point is None and crash.cause is not None
        if not is_after_recovery:
            self._planned.add(key)
        self._enqueue(crash, cost, optional)
        # Peers make up for what one node loses, unless they lose it too.
        if self._has_peers and _should_hit_all_nodes(crash):
            everywhere = replace(crash, everywhere=True)
            if key.point in self.needs_new_data:
                self.needs_new_data.add(everywhere.describe_point())
            self._add(everywhere, cost, optional)

    def _choose_fault(self, crash: Crash) -> str:
        """Return the crash's fault if the sweep may use it, or else one that can stand in for it, or ""."""
        allowed = self._settings.faults
        if crash.fault in allowed:
            return crash.fault
        # A power cut that keeps everything leaves what a kill does.
        if crash.fault == "kill" and "kept" in allowed:
            return "kept"
        # Another power cut must reveal the states.
        if crash.fault in ("journal", "metadata"):
            if "journal" in allowed:
                return "journal"
            if crash.point is not None and ("torn" in allowed or "reordered" in allowed):
                return "kept"
        return ""

    def _enqueue(self, crash: Crash, cost: int, optional: bool) -> None:
        """Give a crash its seed and, if it is a failed call, the crash that follows. Then hand it to the sweep."""
        planned = replace(crash, then=self._settings.choose_follow_up(crash.fault), seed=self._rng.randrange(1 << 31))
        if planned.then:
            cost += ERROR_COST
        words = FAULTS[crash.fault].words
        if crash.part:
            words += f" [{crash.part}]"
        self._sweep.add([Case(crash.describe_point(), words, cost, planned, optional)])


def _choose_warm_up(occurrences: int, ops_before_first: int, is_early: bool) -> int:
    """Return after how many operations a point of the load is awaited."""
    # So rare a point must be taken at its first occurrence.
    if occurrences <= 2:
        return 0
    # Where it recurs, aim at a later occurrence: the second compaction replaces what the first one wrote.
    if is_early:
        return ops_before_first + 1
    return max(ops_before_first + 1, MIN_WARM_UP)


def _is_in_rare_task(crash: Crash) -> bool:
    """Return whether the crash interrupts a task, such as a compaction, that a few more operations would not repeat."""
    if crash.during == "load":
        return crash.max_ops > PATIENCE * FEW_OPS
    return crash.during == "maintenance"


def _is_between_changes(crash: Crash) -> bool:
    """Return whether the calls on both sides of the point change something, so that a kill there leaves an update half done."""
    return all(side is not None and side.call not in PASSIVE_CALLS for side in (crash.after, crash.before))


def _should_hit_all_nodes(crash: Crash) -> bool:
    """Return whether a crash of one node of a cluster is also tried on all nodes at once."""
    if crash.everywhere or crash.during != "load" or crash.role == "follower":
        return False
    # Only the points before a call are used, and the one between two operations.
    if crash.after is not None and crash.before is None:
        return False
    return crash.fault in ("kill", "lost")
