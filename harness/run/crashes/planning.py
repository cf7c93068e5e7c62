"""Turns recorded calls into the cases of a sweep, and adds the cases that only a crash can reveal.

Which states a power cut can leave depends on what is really unsynced, including what was written through mmap. So each such point first
gets one power cut that loses all of that data, and reports the states that there were (nemeses/agent/disks/states.py).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from random import Random

from msgspec.structs import replace

from splitbrain.harness.core.protocols.points import Call
from splitbrain.harness.core.sweep import Case, Sweep
from splitbrain.harness.run.crashes.coverage import MAX_NAMED_FILES
from splitbrain.harness.run.crashes.learning import MIN_SHARE, PASSIVE_CALLS, Gap, Planned, PointLearner, measure_wait
from splitbrain.harness.run.crashes.outcome import CrashOutcome
from splitbrain.harness.run.crashes.recoveries import Recoveries
from splitbrain.harness.run.crashes.runner import FEW_OPS
from splitbrain.harness.run.crashes.watch import CallWatch
from splitbrain.harness.store.crashes import BLOCK, FAULTS, Aim, Crash, Role, SweepSettings

MAX_FIRST_START_POINTS = 30  # each case needs a new data folder, which takes seconds for a system with more points than this
PATIENCE = 3  # a point is awaited this many times as long as it ever took while it was learned
MIN_WAIT_S = 0.3
MIN_WARM_UP = 40  # operations, after which a load with few keys overwrites them
MAX_OPS_TO_EDGE = 100  # three put the end of a single file at a chosen place; shards need more
RANDOM_STATES = 2  # of each kind, at a point with several; they are optional
COSTS = {"load": 0, "maintenance": 10, "recovery": 20, "start-up": 30, "shutdown": 30, "first start": 40}
STATES_COST, FOLLOWING_COST = 1, 2  # added for the further states at a point, and for a point that only precedes another
ERROR_COST = 50  # failed calls come after all plain crashes, whose findings are simpler
TORN_PARTS = ("start", "most", "alone", "cut")
FIRST_TEARS = ("start:-1", "most:-1", "end:-1")  # after each, the first write is torn too


class Planner:
    """Adds cases to a sweep.

    needs_new_data  the points that occur only early in the life of a data folder
    notes           what was left out
    """

    def __init__(self, sweep: Sweep[Crash], settings: SweepSettings, watch: CallWatch, seed: int, has_peers: bool) -> None:
        self._sweep, self._settings, self._watch, self._has_peers = sweep, settings, watch, has_peers
        self._cuts_power = any(FAULTS[name].kind == "power" for name in settings.needs)
        self._learner, self._rng = PointLearner(watch.names, self._cuts_power), Random(seed)
        self._recoveries = Recoveries(watch.names, "torn" if "torn" in settings.faults else "reordered")
        self._planned: set[tuple[str, str, str, int, bool, bool, Crash | None]] = set()  # the keys of `_add`
        self._with_states: dict[tuple[object, ...], str] = {}  # a gap -> the one kind of operation in which its states are required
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
        phase = load if activity.during == "load" else f"{activity.during} {activity.action}"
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
        paths = [crash.point.pattern.path if crash.point else "" for crash in tears]
        for crash in (crash for crash, path in zip(tears, paths, strict=True) if path in steerable):
            self._add(replace(crash, role=role, warm_up=MIN_WARM_UP, max_ops=MAX_OPS_TO_EDGE), COSTS["load"] + FOLLOWING_COST)
        if files := " and ".join(f"`{path.removeprefix('./')}`" for path in sorted({*paths} - {*steerable})[:MAX_NAMED_FILES]):
            note = f"a tear inside a header in {files} comes only by chance, since the sweep cannot choose the size of those records"
            note += f"; give -o value_size a range that is at least {BLOCK:,} bytes wide" if is_too_narrow else ""
            self.notes += [] if note in self.notes else [note]

    def add_recovery(self, cause: Crash, outcome: CrashOutcome) -> None:
        """Add the cases for the recovery from a crash: at its new points, and at known ones where it may have more to lose than before."""
        recovery, recoveries = Crash("recovery", cause=cause, role=cause.role), self._recoveries
        calls = [call for call in outcome.recovery_calls if call.time < outcome.loaded_ns]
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
        mapped = {self._watch.names.generalize(path) for mechanism, path in self._watch.untraced if mechanism == "mmap"}
        for gap in gaps:
            place = activity.describe_point(), gap.after, gap.before, gap.aim.nth
            self._with_states[place] = gap.aim.kind if gap.aim.kind == "overwrite" else self._with_states.get(place, gap.aim.kind)
            cost = COSTS[activity.during] + (FOLLOWING_COST if gap.only == "kill" else 0)
            for planned in gap.list_faults(mapped):
                self._add(self._make_crash(activity, gap, planned, invoked_at), cost, optional or gap.is_optional)
            if not gap.only and (drop := gap.plan_drop(mapped)) is not None:
                crash = self._make_crash(activity, gap, drop, invoked_at)
                self._drops[crash.describe_point()] = crash
                if "eio" not in self._settings.faults:  # it would show whether the node goes on
                    self._add_drops(crash, cost, optional or gap.is_optional)

    def _make_crash(self, activity: Crash, gap: Gap, planned: Planned, invoked_at: Sequence[int]) -> Crash:
        aim = replace(planned.aim, temporary=self._watch.names.families)
        crash = replace(activity, fault=planned.fault, after=gap.after, before=gap.before, aim=aim, midway=planned.midway)
        if activity.during != "load":
            return replace(crash, max_ops=0, max_s=0.0)
        first_ops, most_ops, most_s = measure_wait(times := gap.list_times(planned), invoked_at)
        # A point that ceased long before the load did, such as the creation of a key's file, will not come back on this data.
        is_early = len(times) == 1 or sum(time > times[-1] for time in invoked_at) > PATIENCE * (most_ops + 1)
        self.needs_new_data.update([crash.describe_point()] if is_early else [])
        if len(gap.steps) >= MIN_SHARE * len(invoked_at) > 0 and not is_early:
            self._frequent[crash.describe_point()] = any(step.nth for step in gap.steps)
        # Where it recurs, aim at a later occurrence: the second compaction replaces what the first one wrote.
        warm_up = 0 if len(times) <= 2 else first_ops + 1 if is_early else max(first_ops + 1, MIN_WARM_UP)
        return replace(crash, warm_up=warm_up, max_ops=PATIENCE * (most_ops + 1), max_s=round(MIN_WAIT_S + PATIENCE * most_s, 2))

    def add_revealed(self, case: Case[Crash], outcome: CrashOutcome) -> None:
        """Add the cases that a crash has shown to be possible at its point."""
        crash, cost = case.plan, COSTS[case.plan.during] + STATES_COST
        # Only a node that goes on can trust data that a failed sync has dropped.
        if crash.fault == "eio" and outcome.went_on and case.point in self._drops:
            self._add_drops(replace(self._drops[case.point], cause=crash.cause), cost, case.optional)
        # The crash right after an error also wipes out what that has done to the node's memory. So go on first, or repeat the task.
        if crash.fault in ("eio", "enospc") and outcome.went_on and not (crash.goes_on or crash.retries):
            if crash.fault == "eio":
                self._add(replace(crash, goes_on=True), cost, case.optional)
            if crash.during == "maintenance" or (crash.during == "load" and crash.max_ops > PATIENCE * FEW_OPS):
                self._add(replace(crash, retries=True), cost, case.optional)
        if outcome.has_passed and case.point in self._frequent:
            self._add_first_writes(crash, case.optional or self._has_peers)
        if crash.point is None or crash.fault not in ("journal", "metadata", "kept") or crash.everywhere:
            return
        parts, aim = outcome.state.get("parts", {}), crash.aim or Aim()
        place = replace(crash, after=None, before=None, aim=None).describe_point(), crash.after, crash.before, aim.nth
        is_window = crash.cause is not None and crash.before is None and bool(aim.unsynced)  # it recurs after many first crashes
        is_repeated = is_window or self._with_states.get(place, aim.kind) != aim.kind
        for part, is_optional in parts.items():
            fault = "torn" if part.partition(":")[0] in TORN_PARTS else "reordered"
            self._add(replace(crash, fault=fault, part=part), cost, case.optional or is_optional or is_repeated)
        for number in range(RANDOM_STATES if parts and self._settings.thorough else 0):
            self._add_all((replace(crash, fault=fault) for fault in ("torn", "reordered")), cost + 1 + number, optional=True)

    def _add_first_writes(self, crash: Crash, optional: bool) -> None:
        """Repeat a crash that interrupts a write in the first operation after a restart, and after the recovery from a tear there.

        A node that has forgotten which of two copies is the newer one overwrites the only good one then.
        """
        is_torn = crash.part in FIRST_TEARS and "torn" in self._settings.faults
        is_between = crash.fault == "kill" and all(side and side.call not in PASSIVE_CALLS for side in (crash.after, crash.before))
        is_within = self._frequent[crash.describe_point()]
        if crash.aim is not None and (is_torn or (is_between and is_within)) and not crash.everywhere:
            aim = replace(crash.aim, kind="")
            first = replace(crash, restarted=True, aim=aim)
            if not is_within:  # only the side of the write itself belongs to the first operation
                first = replace(first, aim=replace(aim, nth=None), **{"after" if crash.midway else "before": None})
            first = replace(first, fault="torn", part=FIRST_TEARS[0]) if is_torn else first
            self._add(first, COSTS["start-up"], optional)
            if is_torn:
                self._add(replace(first, cause=crash), COSTS["start-up"] + STATES_COST, optional)

    def _add_drops(self, crash: Crash, cost: int, optional: bool) -> None:
        for goes_on in (False, True):  # later operations can write the dropped page again, or hide behind it
            self._add(replace(crash, goes_on=goes_on), cost, optional)

    def _add(self, crash: Crash, cost: int, optional: bool = False) -> None:
        """Add a crash once, or the nearest one that the chosen faults allow."""
        faults = self._settings.faults
        if crash.fault not in faults and crash.fault in ("journal", "metadata"):  # another one must reveal the states
            has_states = bool({"torn", "reordered"} & set(faults)) and crash.point is not None
            crash = replace(crash, fault="journal" if "journal" in faults else "kept" if has_states else "")
        elif crash.fault not in faults:
            crash = replace(crash, fault="kept" if crash.fault == "kill" and "kept" in faults else "")
        key = crash.describe_point(), crash.fault, crash.part, crash.aim.edge if crash.aim else 0, crash.goes_on, crash.retries, crash.cause
        if not crash.fault or key in self._planned:
            return
        if crash.point is not None or crash.cause is None:  # each new kind of recovery gets its own power cut
            self._planned.add(key)
        self._add_all([crash], cost, optional)
        # Peers make up for what one node loses, unless they lose it too.
        is_total = crash.during == "load" and crash.role != "follower" and crash.fault in ("kill", "lost") and not crash.everywhere
        if self._has_peers and is_total and (crash.before is not None or crash.after is None):
            self.needs_new_data.update([replace(crash, everywhere=True).describe_point()] if key[0] in self.needs_new_data else [])
            self._add(replace(crash, everywhere=True), cost, optional)

    def _add_all(self, crashes: Iterable[Crash], cost: int, optional: bool) -> None:
        for crash in crashes:
            planned = replace(crash, then=self._settings.choose_follow_up(crash.fault), seed=self._rng.randrange(1 << 31))
            words = FAULTS[crash.fault].words + (f" [{crash.part}]" if crash.part else "")
            self._sweep.add([Case(crash.describe_point(), words, cost + ERROR_COST * bool(planned.then), planned, optional)])
