"""The run of a sweep: learns the points of each activity without a fault, then tries each fault at each point on the same cluster.

The activities are the load, the first start, each of the target's `maintenance()` actions, a shutdown and a start-up. A single node also
does each action after a restart. In a cluster, they are learned on the leader and on a follower.

The data is checked after every crash. After an anomaly it is wiped, and the sweep goes on with a new history. A recovery depends on what
the crash left, so each kill or power cut under load or maintenance that is survived may add points.
"""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.decisions.sweep import Case, Sweep
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.protocols.maintenance import list_swept_actions
from splitbrain.harness.core.protocols.points import Call
from splitbrain.harness.core.protocols.target import get_limitations
from splitbrain.harness.core.secrets.masking import mask_json
from splitbrain.harness.core.util.formatting import format_count, print_progress
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.crashes import (
    FAULTS,
    INCONCLUSIVE,
    LOG_FILE,
    NOT_INJECTED,
    NOT_PRODUCED,
    Crash,
    Failure,
    Role,
    SweepLog,
    SweepSettings,
)
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.results import Results
from splitbrain.harness.sweeps.crashes.checks import describe_effect
from splitbrain.harness.sweeps.crashes.coverage import describe_load, describe_untraced
from splitbrain.harness.sweeps.crashes.edges import list_edge_tears
from splitbrain.harness.sweeps.crashes.outcome import CrashOutcome, is_missed_as
from splitbrain.harness.sweeps.crashes.planning import COSTS, PATIENCE, Planner
from splitbrain.harness.sweeps.crashes.runner import FEW_OPS, CrashRunner

OPS_BEFORE_MAINTENANCE = 50
OCCURRENCES_FOR_A_STATE = 3  # in each attempt, since the number and size of the unsynced writes vary


class Rehearsal(NamedTuple):
    """An activity that was done without a fault, and the calls of its node."""

    activity: Crash
    calls: list[Call]
    outcome: CrashOutcome


class CrashState(NamedTuple):
    """A distinct state of the disk that was checked. `loss` says what the crash took away, and is "" if it took nothing."""

    point: str
    cause: Crash | None
    loss: str


class Campaign:
    """Runs a sweep, and stores its `SweepLog` in the run's folder, also after each anomaly. Progress goes to stderr."""

    _planner: Planner

    def __init__(self, runner: CrashRunner, settings: SweepSettings) -> None:
        self._runner = runner
        self._settings = settings
        self._plan = runner.setup.plan
        self._log = SweepLog()
        self._sweep = Sweep[Crash](runner.events.emit)
        self._begun = time.monotonic()
        self._sessions = 0
        self._renewal_s = 0.0
        self._is_used = False  # whether the session's data has been through an activity
        self._is_spoiled = False  # whether its last check was not valid, so that the next crash needs new data
        self._is_evidence = False  # whether its history must be kept
        self._previous: Crash | None = None  # the last crash of the session
        # (point, first crash) -> why the latest attempts in a row did not reach it
        self._misses: defaultdict[tuple[str, Crash | None], list[Reason]] = defaultdict(list)
        self._states: set[CrashState] = set()
        self._done: Counter[str] = Counter()  # the operations of the load that succeeded

    async def run(self) -> None:
        """Learn and sweep. The log is stored as far as the sweep got, even if this raises."""
        log = self._log
        if why := get_limitations(self._runner.target).write_loss:
            log.notes.append(f"these options give up durability: {why}")
        log.cut_short = "it was interrupted"
        self._open_session()
        try:
            await self._choose_faults()
            if await self._learn():
                await self._sweep.run(self._try_case, self._has_time)
            if not self._runner.stop.is_set():
                log.cut_short = ""
        except SplitbrainError as error:
            log.cut_short = error.seen
            raise
        finally:
            await self._close_session()
            notes, blind = describe_untraced(self._runner.watch)
            log.notes = [*log.notes, *notes]
            log.blind = [*log.blind, *(Reason("untraced-writes", text) for text in blind)]
            log.covered.load = describe_load(self._runner.target, self._done)
            self._store_log()

    def _store_log(self) -> None:
        log = self._log
        stopped = "an anomaly ended the sweep" if log.failures and self._plan.stop_on_anomaly else "the time was up"
        log.coverage = self._sweep.measure_coverage(log.cut_short or stopped)
        log.covered.states = len(self._states)
        log.covered.lossy = sum(bool(state.loss) for state in self._states)
        replace_file(self._runner.folder / LOG_FILE, mask_json(msgspec.json.encode(log).decode()))

    async def _choose_faults(self) -> None:
        """Leave out the faults that this cluster cannot inject. The kills can still find a bug, but cannot show that there is none."""
        runner = self._runner
        settings = self._settings
        mechanisms = await runner.check_faults(settings.needs, ("kill", *settings.named))
        if lacking := {FAULTS[name].kind: each for name, each in mechanisms.items() if not each.works}:
            first = next(iter(lacking.values()))
            hint = "; ".join(filter(None, (first.mend, "--nemesis kill asks for kills alone")))
            self._log.blind.append(Reason("fault-not-tested", f"{' and '.join(lacking)} could not be tried", first.why, hint))
        self._settings = settings._replace(faults=tuple(name for name in settings.faults if mechanisms[name].works))
        if any(FAULTS[name].kind == "power" and each.works for name, each in mechanisms.items()):
            self._log.covered.file_system = "ext4 with data=ordered" + (" and noauto_da_alloc" if "metadata" in settings.faults else "")
        self._planner = Planner(self._sweep, self._settings, runner.watch, self._plan.seed, len(runner.serving) > 1)

    async def _learn(self) -> bool:
        """Do each activity without a fault, and add its cases. Return False if even the load has an anomaly."""
        runner = self._runner
        await runner.sync_disks()
        roles = await self._find_roles()
        load = Crash(max_ops=FEW_OPS, max_s=self._plan.time_limit)
        loaded = await self._try(load)
        invoked_at = list(runner.session.invoked_at)
        if not runner.session.acknowledged:
            error = runner.session.describe_last_error()
            raise SetupError(f"no write succeeded without any fault{error}", way_out=f"read the logs in {runner.folder / 'logs'}")
        if self._is_spoiled:
            return False
        self._log.silent = not any(loaded.calls.values())
        can_tear = "torn" in self._settings.faults
        padder = runner.make_padder()
        steerable = await padder.list_steerable() if can_tear else set()
        await runner.sync_disks()
        # Nothing is planned until all activities are done, since each may teach another kind of temporary name.
        rehearsals = await self._rehearse(self._list_activities(roles))
        for role, node in roles.items():
            self._planner.add_idle(replace(load, role=role))
            self._planner.add_points(replace(load, role=role), loaded.calls[node], loaded, invoked_at)
            if can_tear:
                tears = list(list_edge_tears(loaded.calls[node], runner.watch.names, invoked_at))
                self._planner.add_edge_tears(role, tears, steerable, padder.is_too_narrow)
        self._plan_activities(rehearsals)
        self._log.notes += self._planner.notes
        coverage = self._sweep.measure_coverage("")
        print_progress(
            f"learned {format_count(coverage.points, 'point')}; {format_count(coverage.cases, 'crash', 'crashes')} to try at first"
        )
        return True

    def _list_activities(self, roles: Iterable[Role]) -> list[Crash]:
        """Return the activities other than the load, in the order in which they are learned."""
        actions = [
            Crash("maintenance", action=name, warm_up=OPS_BEFORE_MAINTENANCE)
            for name in list_swept_actions(self._runner.target.maintenance())
        ]
        if len(self._runner.serving) == 1:
            # After a restart, an action may replace files that it only created before.
            actions += [replace(action, restarted=True) for action in actions]
        others = [replace(activity, role=role) for role in roles for activity in (*actions, Crash("shutdown"), Crash("start-up"))]
        # The first start leaves little data, so the others are learned with as much as each of their crashes can afford.
        return [Crash("first start"), *others]

    async def _rehearse(self, activities: Iterable[Crash]) -> list[Rehearsal]:
        """Do the activities without a fault, and return those that went well. Log those that could not be done."""
        rehearsals = []
        for activity in activities:
            if self._is_over():
                break
            outcome = await self._try(activity)
            # A name that may be temporary needs a second example.
            if self._runner.watch.has_new_name and not outcome.missed and not self._is_spoiled:
                outcome = await self._try(activity)
            if outcome.missed:
                self._log.unchecked[activity.describe()] = outcome.missed.text()
            elif not self._is_spoiled:
                rehearsals.append(Rehearsal(activity, outcome.calls[self._runner.node], outcome))
        return rehearsals

    def _plan_activities(self, rehearsals: Iterable[Rehearsal]) -> None:
        """Add the cases of the activities. The cheapest come first, so that they get the points which several activities show."""
        for activity, calls, outcome in sorted(rehearsals, key=lambda rehearsal: COSTS[rehearsal.activity.during]):
            has_new_points = self._planner.add_points(activity, calls, outcome)
            if has_new_points and activity.during != "shutdown":  # no operation follows a shutdown
                self._planner.add_idle(activity)

    async def _find_roles(self) -> dict[Role, str]:
        """Return a node for each role that is crashed. Without a leader, one node stands for all."""
        runner = self._runner
        has_leader = len(runner.serving) > 1 and can_name_primary(runner.target)
        wanted: tuple[Role, ...] = ("leader", "follower") if has_leader else ()
        roles = {role: node for role in wanted if (node := await runner.find_node(role))}
        if len(runner.serving) > 1 and not roles:
            self._log.notes.append(f"no node said that it is the leader, so the points are those of {runner.serving[0]}")
        return roles or {"": runner.serving[0]}

    def _is_over(self) -> bool:
        return self._runner.stop.is_set() or (self._plan.stop_on_anomaly and bool(self._log.failures))

    def _has_time(self, case: Case[Crash]) -> bool:
        is_wanted = self._settings.thorough or not case.optional
        return is_wanted and not self._is_over() and time.monotonic() - self._begun < self._settings.limit_s

    async def _try_case(self, case: Case[Crash], attempt: int) -> Reason | str:
        """Try a case, and add the cases that it reveals. Return "" if its fault was injected and checked, or else why not."""
        crash = case.plan
        misses = self._misses[case.point, crash.cause]
        # Give up on a point that is never reached, instead of waiting for it with each of its faults.
        if len(misses) >= PATIENCE or (misses and self._runner.stop.is_set()):
            return misses[0]
        # A point that was missed may occur only early in the life of a data folder.
        is_retry = attempt > 0 and bool(misses)
        outcome = await self._try_until_produced(case, is_retry)
        if outcome.missed:
            if is_missed_as(outcome.missed, NOT_INJECTED, NOT_PRODUCED):  # the point was reached, so its other faults may work
                return outcome.missed
            misses.append(outcome.missed)
            return misses[0]
        if is_retry:
            self._planner.needs_new_data.add(case.point)
        misses.clear()
        if outcome.results is not None and outcome.results.valid == "unknown":
            return INCONCLUSIVE.with_detail(outcome.results.reason)
        self._count(case, outcome)
        self._planner.add_revealed(case, outcome)
        if not self._is_spoiled and _is_recovery_learned(crash):
            await self._learn_recovery(crash, outcome)
        return ""

    async def _try_until_produced(self, case: Case[Crash], on_new_data: bool) -> CrashOutcome:
        """Carry out a case's crash, and do so again a few times if it leaves another state than the one that it names."""
        for _ in range(OCCURRENCES_FOR_A_STATE):
            outcome = await self._try(case.plan, on_new_data or case.point in self._planner.needs_new_data)
            if not is_missed_as(outcome.missed, NOT_PRODUCED) or not self._has_time(case):
                break
        return outcome

    async def _learn_recovery(self, crash: Crash, outcome: CrashOutcome) -> None:
        if self._runner.watch.has_new_name and self._is_in_recovery(outcome):
            outcome = await self._try(crash, crash.describe_point() in self._planner.needs_new_data)
        if not outcome.missed and not self._is_spoiled:
            self._planner.add_recovery(crash, outcome)

    @staticmethod
    def _is_in_recovery(outcome: CrashOutcome) -> bool:
        return any(call.call in ("create", "mkdir") and call.time < outcome.loaded_ns for call in outcome.recovery_calls)

    def _count(self, case: Case[Crash], outcome: CrashOutcome) -> None:
        """Record a crash that was injected and checked. Power cuts that lost nothing left the same state as a kill."""
        crash = case.plan
        faults = self._log.points.setdefault(case.point, [])
        if crash.fault not in faults:
            faults.append(crash.fault)
        self._log.covered.faults[crash.fault] = self._log.covered.faults.get(crash.fault, 0) + 1
        if crash.then or crash.fault in ("torn", "reordered"):
            state = f"{crash.fault} {crash.part or crash.seed}"
        else:
            state = outcome.state.get("loss", "")
        self._states.add(CrashState(case.point, crash.cause, state))

    async def _try(self, crash: Crash, needs_new_data: bool = False) -> CrashOutcome:
        """Carry out a crash, on a new data folder if need be, and record an anomaly."""
        if self._must_renew(crash, needs_new_data):
            await self._renew(start=crash.during != "first start")
        crash = self._choose_warm_up(crash)
        self._is_used = True
        outcome = await self._runner.try_crash(crash)
        results = outcome.results
        assert results is not None
        self._is_spoiled = results.valid is not True
        if results.valid is False:
            self._is_evidence = True
            self._record_failure(_find_actual_crash(crash, outcome.missed), results)
        elif results.valid == "unknown":
            self._is_evidence = True
            self._log.unchecked.setdefault(crash.describe(), results.reason)  # a case gets a second attempt
        if crash.fault and not outcome.missed:
            self._previous = crash
        return outcome

    def _must_renew(self, crash: Crash, needs_new_data: bool) -> bool:
        """Return whether the nodes must be wiped before a crash."""
        if crash.during == "first start" or self._is_spoiled:
            return True
        # Reads and checks grow with the data, until it is cheaper to begin again.
        if self._runner.checking_s > 2 * (self._renewal_s + self._plan.time_limit):
            return True
        if not self._is_used:
            return False
        if needs_new_data:
            return True
        # The point of the first crash must be reached too.
        return crash.cause is not None and crash.cause.describe_point() in self._planner.needs_new_data

    def _record_failure(self, crash: Crash, results: Results) -> None:
        """Add an anomaly to the stored log, and print it unless the same crash has failed before."""
        session = self._runner.session
        history = f"{session.path.parent.name}/{session.path.name}"
        has_data = bool(session.acknowledged)
        failure = Failure(crash.describe(), crash, results.broken[0], describe_effect(results), history, self._previous, has_data)
        if all(other.description != failure.description for other in self._log.failures):
            print_progress(f"{failure.description}: {failure.effect}")
        self._log.failures.append(failure)
        self._store_log()

    def _choose_warm_up(self, crash: Crash) -> Crash:
        """Return the crash with the number of operations that precede it, so that a run with only this crash has as much data."""
        if crash.cause is not None:
            return replace(crash, cause=self._choose_warm_up(crash.cause))
        done = len(self._runner.session.invoked_at)
        if crash.during == "first start" or (crash.during == "load" and crash.describe_point() in self._planner.needs_new_data):
            return replace(crash, warm_up=max(done, crash.warm_up if crash.during == "load" else 0))
        return replace(crash, warm_up=max(crash.warm_up, done + FEW_OPS))

    async def _renew(self, start: bool) -> None:
        """Wipe the nodes and begin a new history."""
        begun = time.monotonic()
        await self._runner.wipe()
        await self._close_session()
        self._open_session()
        if start:
            await self._runner.start_empty()
            await self._runner.sync_disks()
            self._renewal_s = time.monotonic() - begun

    def _open_session(self) -> None:
        self._sessions += 1
        (folder := self._runner.folder / "histories").mkdir(exist_ok=True)
        self._runner.open_session(folder / f"{self._sessions}.jsonl")
        self._is_used = False
        self._is_spoiled = False
        self._is_evidence = False
        self._previous = None

    async def _close_session(self) -> None:
        session = self._runner.session
        self._done.update(op.f for op in session.ops if op.is_client and op.type == OK and op.f not in session.workload.read_only)
        await self._runner.session.close()
        if not self._is_evidence:
            self._runner.session.path.unlink()


def _is_recovery_learned(crash: Crash) -> bool:
    """Return whether the recovery from a crash gets points: only that from a plain kill or power cut under load or maintenance does."""
    return crash.during in ("load", "maintenance") and not crash.then and not crash.restarted


def _find_actual_crash(crash: Crash, missed: Reason | None) -> Crash:
    """Return the crash that an anomaly is blamed on. If the planned one was `missed`, that is what happened instead."""
    if not missed or crash.cause is not None:
        return crash
    # The fault was injected, but left another state than the one that it names.
    if is_missed_as(missed, NOT_PRODUCED):
        return replace(crash, fault="eio" if crash.then else "journal", part="")
    return replace(crash, fault="", then="")
