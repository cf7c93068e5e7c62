"""Confirms findings while the run goes on.

Trials overlap while they wait for their deadlines, so one trial's fault can delay, damage or repair another's work. A trial that seems to
have gone wrong in a new way therefore gets the application to itself: it is watched until it comes right or its deadline has come, and is
then repeated and watched again. A difference that a random value could explain is repeated several times, in turn with fault-free trials.
Warnings, and what shows only at a deadline, are repeated at the end of the run.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Protocol

from splitbrain.harness.apps.scenarios.points import Plan
from splitbrain.harness.apps.scenarios.stale_reads import mark_stale_reads
from splitbrain.harness.apps.scenarios.stored_log import mask_log
from splitbrain.harness.apps.scenarios.trials import RECOVERY_S, TrackedTrial, TrialRunner
from splitbrain.harness.apps.verdict.effects import HALF_DONE, LATER_ANSWERS, PENDING, VIOLATIONS
from splitbrain.harness.apps.verdict.findings import Finding, group_findings
from splitbrain.harness.apps.verdict.judge import Broken, Judge
from splitbrain.harness.apps.verdict.verdict import describe_finding
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.store.trials import TrialLog, TrialRecord

MAX_REPEATS = 3  # for one finding, while the sweep goes on and again after it
MAX_RERUNS, MIN_LINGER_S = 5, 2.0


class FaultFree(Protocol):
    """The source of a scenario's fault-free trials (learning.py)."""

    has_late_work: bool

    async def refresh(self, steps: tuple[str, ...], watches_idle: bool) -> None:
        """Run these steps without a fault again."""

    async def rerun(self, steps: tuple[str, ...], linger_s: float = 0.0) -> None:
        """Run these steps without a fault once more, in this order, and send their probes after `linger_s`."""


@dataclass
class Suspicion:
    """A way in which a scenario's trials go wrong, and how many more of them may be repeated."""

    scenario: str
    broken: Broken
    pattern: str
    repeats_left: int = MAX_REPEATS


class Confirmer:
    """Keeps the trials of a run, and repeats the suspicious ones. `learners` has each scenario's, which can run it without faults again."""

    def __init__(self, runner: TrialRunner, log: TrialLog, say: Callable[[str], None], is_replay: bool) -> None:
        self._runner, self._log, self._say, self._is_replay = runner, log, say, is_replay
        self.learners: dict[str, FaultFree] = {}
        self._kept: dict[int, tuple[Plan, TrackedTrial]] = {}
        self._suspicions: list[Suspicion] = []
        self._announced: set[tuple[str, str, str]] = set()

    def keep(self, plan: Plan, trial: TrackedTrial) -> None:
        """Add a trial to the log."""
        if trial.record.injections:
            mark_stale_reads(trial.record, self._log.trials)
        self._runner.keep(trial)
        self._kept[trial.record.number] = plan, trial

    def list_broken(self, trial: TrackedTrial) -> list[Broken]:
        """Return what is wrong with a trial so far."""
        return self._make_judge(trial).list_broken(trial.record, trial.latest)

    async def examine(self, plan: Plan, trial: TrackedTrial) -> bool:
        """Follow up the latest trial if it is suspicious. Return True if that has confirmed a finding that is not accepted."""
        await self._supply_references(plan, trial)
        if self.list_broken(trial):
            self._runner.expect_late_messages(trial)
        if not self._find_suspicion(trial):
            return False
        await self._runner.follow(trial, lambda: not self._find_suspicion(trial), self._choose_patience(plan, trial))
        if not (suspicion := self._find_suspicion(trial)):
            return False
        if self._is_replay and not suspicion.broken.difference:
            return False
        if suspicion.broken.difference and suspicion.broken.check not in (*VIOLATIONS, PENDING):
            suspicion.repeats_left = 0  # a warning is confirmed at the end, so that it does not delay the findings
            return False
        suspicion.repeats_left -= 1
        return await self._confirm(trial, suspicion)

    def _choose_patience(self, plan: Plan, trial: TrackedTrial) -> float:
        """Return for how long a suspicious trial is watched before it is repeated. Its repeat still waits for the whole deadline."""
        if self._is_plain_race(plan):
            return RECOVERY_S
        for broken in self.list_broken(trial):
            has_done_too_much = broken.difference is not None and broken.difference.amount == "more"
            if _may_come_right(broken) and not has_done_too_much:
                return math.inf
        return RECOVERY_S

    def _is_plain_race(self, plan: Plan) -> bool:
        """Return True for a race without late work, which waiting rarely helps."""
        return plan.faults[0][0] == "race" and not self.learners[plan.scenario.name].has_late_work

    async def _confirm(self, trial: TrackedTrial, suspicion: Suspicion) -> bool:
        """Repeat a suspicious trial. Return True if that has confirmed a finding that is not accepted."""
        if not (repeat := await self._repeat(trial.record.number, suspicion.broken)):
            return False
        if not any(suspicion.broken.overlaps(each) for each in self.list_broken(repeat)):
            return False
        # The repeat's messages are complete, so it may have another pattern; and it settles all that is wrong with it.
        for each in (suspicion, *self._list_suspicions(repeat)):
            each.repeats_left = 0
        return any(trial.record.number in each.broken and not (each.is_warning or each.reason) for each in self._announce())

    async def confirm_rest(self) -> None:
        """Repeat a trial of each finding that is not confirmed yet, now that no fault is in effect."""
        await self._observe_again()
        if self._is_replay:
            return
        for _ in range(MAX_REPEATS):
            wanted: dict[int, Finding] = {}
            for finding in group_findings(self._log):
                if trial := _choose_trial_to_repeat(finding):
                    wanted.setdefault(trial.number, finding)
            if not wanted:
                break
            for number, finding in wanted.items():
                with contextlib.suppress(UsageError):  # its scenario has stopped working, so it stays unconfirmed
                    await self._repeat(number, finding.broken[number])
            await self._runner.finish()
            await self._observe_again()
            self._announce()

    async def _supply_references(self, plan: Plan, trial: TrackedTrial) -> None:
        """Run the fault-free trials with which a trial's answers and probes are compared. Most scenarios never need them."""
        if not any(request.shown for request in trial.record.requests):
            return
        for _ in range(MAX_RERUNS):
            if (order := self._make_judge(trial).find_wanted_order(trial.record, trial.latest)) is None:
                return
            await self.learners[plan.scenario.name].rerun(order)

    def _make_judge(self, trial: TrackedTrial) -> Judge:
        return Judge(self._log, next(each for each in self._log.scenarios if each.name == trial.scenario.name))

    def _list_suspicions(self, trial: TrackedTrial) -> list[Suspicion]:
        judge, found = self._make_judge(trial), []
        for broken in judge.list_broken(trial.record, trial.latest):
            is_race = trial.record.injections[0].fault == "race"  # one race has many places to be held at
            pattern = "race" if is_race else broken.select_pattern(judge.recognize(trial.record))
            same = (each for each in self._suspicions if (each.scenario, each.pattern) == (trial.scenario.name, pattern))
            if (suspicion := next((each for each in same if each.broken.covers(broken)), None)) is None:
                self._suspicions.append(suspicion := Suspicion(trial.scenario.name, broken, pattern))
            found.append(suspicion)
        return found

    def _find_suspicion(self, trial: TrackedTrial) -> Suspicion | None:
        return next((each for each in self._list_suspicions(trial) if each.repeats_left), None)

    async def _repeat(self, number: int, broken: Broken) -> TrackedTrial | None:
        """Repeat a trial as often as it needs, or until it comes right. Return the last repeat."""
        plan, repeat = self._kept[number][0], None
        self._say(self._runner.tracker.names.mask_sentence(f'  confirming "{broken.rule}" ({plan.name})'))
        patience_s = 0.0
        if broken.difference and broken.difference.rests_on == LATER_ANSWERS and broken.check in VIOLATIONS:
            # What a page says about the time that has passed must show in a reference too. And a cache may expire before the deadline.
            await self.learners[plan.scenario.name].rerun(plan.steps, max(MIN_LINGER_S, self._kept[number][1].latest.at_s))
            patience_s = self._make_judge(self._kept[number][1]).scenario.within
        for left in reversed(range(broken.repeats)):
            is_over = left and self._is_plain_race(plan)
            limit_s = math.inf if _may_come_right(broken) else RECOVERY_S
            if 0 < left < broken.repeats - 1:
                # In strict alternation, a timer of the application's can fire in every reference and in no repeat.
                await self.learners[plan.scenario.name].refresh(plan.steps, watches_idle=False)
            repeat = await self._repeat_once(number, broken, 0.0 if is_over else limit_s, patience_s)
            patience_s = 0.0  # only the first repeat waits
            if not (left and repeat and any(map(broken.overlaps, self.list_broken(repeat)))):
                break
        return repeat

    async def _repeat_once(self, number: int, broken: Broken, limit_s: float, linger_s: float) -> TrackedTrial | None:
        """Repeat a trial and watch it for at most `limit_s`, unless fresh fault-free trials explain it after all."""
        plan, original = self._kept[number]
        if broken.difference and plan.faults and broken.check in VIOLATIONS:
            await self.learners[plan.scenario.name].refresh(plan.steps, watches_idle=not broken.difference.is_linked)
            if not self.list_broken(original):
                return None
        for attempt in range(2):
            trial = await self._runner.run(replace(plan, linger_s=linger_s), attempt)
            if all(each.evidence for each in trial.record.injections):
                trial.record.repeats = number
                break
        if any(each.at_s is None for each in trial.record.injections[:1]):
            return None
        self.keep(plan, trial)
        await self._runner.follow(trial, lambda: False, limit_s)
        await self._supply_references(plan, trial)
        is_worse = broken.check not in VIOLATIONS and any(each.check in VIOLATIONS for each in self.list_broken(trial))
        if is_worse and plan.faults:  # the references may be old, and a value may follow the clock slowly
            await self.learners[plan.scenario.name].refresh(plan.steps, watches_idle=False)
        return trial

    async def _observe_again(self) -> None:
        """Evaluate the trials that went wrong once more."""
        for number in {record.number for finding in group_findings(self._log) for record in finding.trials}:
            trial = self._kept[number][1]
            trial.record.final = await self._runner.observe(trial, patient=True)

    def _list_stored_findings(self, log: TrialLog) -> list[Finding]:
        """Return the findings with the names that the verdict will give them."""
        return group_findings(mask_log(log, self._runner.tracker.names))

    def _announce(self) -> list[Finding]:
        """Print the findings that have been confirmed since the last call, and return all confirmed ones."""
        confirmed = [each for each in self._list_stored_findings(self._log) if each.is_confirmed and each.stands]
        for finding in confirmed:
            if (key := (finding.scenario.name, finding.rule, finding.pattern)) not in self._announced:
                self._announced.add(key)
                label = "accepted" if finding.reason else "warning" if finding.is_warning or finding.check == PENDING else "found"
                self._say(f"{label} in {finding.scenario.name}: {describe_finding(finding)}")
        return confirmed


def _may_come_right(broken: Broken) -> bool:
    """Return True if it is worth waiting for the deadline. A difference in bookkeeping is not."""
    return not broken.difference or broken.check in (*VIOLATIONS, PENDING, HALF_DONE)


def _choose_trial_to_repeat(finding: Finding) -> TrialRecord | None:
    """Return the clearest trial of a finding that may still be repeated, or None if the finding is settled."""
    if finding.is_confirmed and finding.stands:
        return None
    cleared = [each.repeats for each in finding.clean_repeats]
    if finding.is_warning and cleared:
        return None
    # A trial is repeated once, unless that repeat broke the rule but was disturbed itself. A race may need more tries.
    allowed = 2 if finding.check in VIOLATIONS and not finding.is_warning and len(cleared) < 2 else 1
    fresh = [each for each in finding.trials if cleared.count(each.number) < allowed and each.repeats is None]
    return min(fresh, key=lambda each: _rank_example(each, finding.pattern), default=None)


def _rank_example(trial: TrialRecord, pattern: str) -> tuple[bool, list[tuple[int, bool, bool]]]:
    """Return a key that puts the clearest trial first: one fault, after a job has really arrived; for an early acknowledgement, a crash."""
    wants_crash = pattern == "early-acknowledgement"
    faults = [(len(trial.injections), each.point.on == "answer", wants_crash and "crash" not in each.fault) for each in trial.injections]
    return trial.disturbed, faults
