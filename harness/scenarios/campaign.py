"""All trials of a run, in four phases.

1. Listen while the application is idle, to learn its background traffic.
2. For each scenario, run its steps without faults: each alone, twice, to learn the points, and in every order, to have outcomes to
   compare with.
3. Sweep: one trial for each fault at each point, then pairs of faults while there is time.
4. Confirm. Trials overlap while they wait for their deadlines, so one trial's fault can delay or damage another's work. A rule that was
   broken is therefore evaluated again once all is calm, and one trial of each finding is repeated to confirm its cause.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass

from splitbrain.harness.check.scenarios.findings import Finding, group_findings
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import Emit
from splitbrain.harness.core.sweep import Case, Sweep
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.scenarios.application import Application
from splitbrain.harness.scenarios.learning import Learner
from splitbrain.harness.scenarios.observer import Observer, OpenTrial
from splitbrain.harness.scenarios.points import Plan, plan_cases, plan_pairs
from splitbrain.harness.scenarios.scenario import Scenario, Suite
from splitbrain.harness.scenarios.trials import TrialRunner
from splitbrain.harness.store.trials import ScenarioRecord, TrialLog, TrialRecord

PAIRS_UNTIL_S = 60.0  # without a time limit, pairs are tried only this early in the run
READY_STREAK = 10  # the relay's start resets pooled connections, and each may fail one request
CONFIRMATION_ROUNDS = 2
ENDED_FIRST = "the run ended first"


@dataclass
class Settings:
    """`only` names the one trial or scenario to run. Without `time_limit_s`, every single fault is tried."""

    time_limit_s: float | None = None
    only: str = ""


class Campaign:
    """Runs a suite against an application, and fills `log`. `say` gets a line of progress, and `emit` an event for the live view."""

    def __init__(
        self, suite: Suite, application: Application, settings: Settings, log: TrialLog, say: Callable[[str], None], emit: Emit
    ) -> None:
        self._suite, self._application, self._settings, self._log, self._say = suite, application, settings, log, say
        self._observer = Observer(suite, application)
        self._runner = TrialRunner(suite, application, self._observer, log, say)
        self._sweep: Sweep[Plan] = Sweep(emit)
        self._kept: dict[int, tuple[Plan, OpenTrial]] = {}
        self._is_replay = "." in settings.only  # of one trial, as opposed to one scenario
        self._begun = time.monotonic()

    async def run(self) -> None:
        """Run the four phases. The log is complete as far as the run got, even if this raises."""
        try:
            await self._application.wait_for_workers()
            await self._observer.wait_until_ready(READY_STREAK)
            await self._runner.listen()
            await self._observer.log_in()
            for scenario in self._suite.scenarios:
                await self._learn(scenario)
            await self._sweep.run(self._try_case, self._has_time)
            await self._account()
            self._say("waiting for the last deadlines")
            await self._runner.finish()
            await self._confirm()
        finally:
            await self._account()

    async def _account(self) -> None:
        """Bring the log's coverage and blocked connections up to date. A blocked one may excuse a rule that fails without any fault."""
        self._log.coverage = self._sweep.measure_coverage(ENDED_FIRST)
        with contextlib.suppress(SplitbrainError):
            self._log.blocked = [(service, host, port) for service, host, port in (await self._application.call("report"))["blocked"]]

    def _keep(self, plan: Plan, trial: OpenTrial) -> None:
        self._runner.keep(trial)
        self._kept[trial.record.number] = plan, trial

    async def _learn(self, scenario: Scenario) -> None:
        rules = {words: rule if isinstance(rule, str) else "" for words, rule in scenario.rule.items()}
        record = ScenarioRecord(scenario.name, list(scenario.do), rules, self._suite.get_within(scenario))
        self._log.scenarios.append(record)
        learned = await Learner(self._suite, scenario, self._runner, self._observer, self._keep, self._log.notes).learn()
        if learned is None:
            self._say(f"{scenario.name}: a rule is broken without any fault")
            return
        record.points = {step: [message.point for message in messages] for step, messages in learned.messages.items()}
        cases = list(plan_cases(scenario, learned.messages, learned.request_s, self._may_crash))
        self._sweep.add(case for case in cases if self._is_wanted(case))
        points = format_count(len({case.point for case in cases}), "point")
        self._say(f"{scenario.name}: {points}, {format_count(len(cases), 'fault')} to try")

    def _may_crash(self, service: str) -> bool:
        why = self._application.explain_no_crash(service)
        is_read = self._application.is_among(service, self._suite.list_witnesses())
        if not why and is_read and not self._application.has_volumes(service):
            why = "the `see` steps read it, and without a volume it may keep what they read only in memory"
        if why and (note := f"{service} was not crashed: {why}") not in self._log.notes:
            self._log.notes.append(note)
        return not why

    def _is_wanted(self, case: Case[Plan]) -> bool:
        return not self._is_replay or f"{self._settings.only}.".startswith(f"{case.plan.name}.")

    def _has_time(self, case: Case[Plan]) -> bool:
        limit_s = self._settings.time_limit_s
        if limit_s is None and (not case.optional or self._is_replay):
            return True
        return time.monotonic() - self._begun < (PAIRS_UNTIL_S if limit_s is None else limit_s)

    async def _try_case(self, case: Case[Plan], attempt: int) -> str:
        self._log.coverage = self._sweep.measure_coverage(ENDED_FIRST)  # in case the process is killed
        trial = await self._runner.run(case.plan, attempt)
        injections = trial.record.injections
        if injections[0].at_s is not None:  # whatever was done to the application, its rules must hold
            self._keep(case.plan, trial)
        why = next(
            ("it did not occur" if each.at_s is None else "the fault could not be verified" for each in injections if not each.evidence), ""
        )
        if not why and not trial.latest.broken:
            self._sweep.add(pair for pair in plan_pairs(case.plan, trial.record) if self._is_wanted(pair))
        outcome = why or (f"false for now: {', '.join(trial.latest.broken)}" if trial.latest.broken else "ok so far")
        faults = ", then ".join(f"{each.fault} at {each.point}" for each in injections)
        self._say(f"  {case.plan.scenario.name}.{case.plan.steps[0]}: {faults}: {outcome}")
        return why

    async def _confirm(self) -> None:
        await self._observe_again()
        for _ in range(0 if self._is_replay else CONFIRMATION_ROUNDS):
            wanted: dict[int, Finding] = {}
            for finding in group_findings(self._log):
                # A trial is repeated once, unless that repeat broke the rule but was disturbed itself.
                cleared = {each.repeats for each in finding.clean_repeats}
                fresh = [each for each in finding.trials if each.number not in cleared and each.repeats is None]
                fresh.sort(key=lambda each: _rank_example(each, finding.pattern))
                if fresh and not (finding.is_confirmed and finding.stands):
                    wanted.setdefault(fresh[0].number, finding)
            # A finding that went away later may be due to other trials' faults, so its repeat waits for its deadline alone.
            for number, finding in sorted(wanted.items(), key=lambda each: not each[1].is_lasting):
                await self._repeat(number, finding)
            if wanted:
                await self._runner.finish()
                await self._observe_again()

    async def _observe_again(self) -> None:
        """Evaluate the trials that broke a rule once more, now that no fault is in effect."""
        for number in {record.number for finding in group_findings(self._log) for record in finding.trials}:
            trial = self._kept[number][1]
            trial.record.final = await self._observer.observe(trial, patient=True)

    async def _repeat(self, number: int, finding: Finding) -> None:
        plan, _ = self._kept[number]
        self._say(f'  confirming "{finding.rule}" ({plan.name})')
        if not finding.is_lasting:
            await self._runner.finish()
        for attempt in range(2):
            trial = await self._runner.run(plan, attempt)
            if all(each.evidence for each in trial.record.injections):
                trial.record.repeats = number
                break
        await self._runner.follow(trial, finding.rule if finding.rule in trial.scenario.rule and not finding.check else "")
        if all(each.at_s is not None for each in trial.record.injections[:1]):
            self._keep(plan, trial)
        if not finding.is_lasting:
            await self._runner.finish()


def _rank_example(trial: TrialRecord, pattern: str) -> list[tuple[int, bool, bool]]:
    """Return a key that puts the clearest trial first: one fault, after a job has really arrived; for an early acknowledgement, a crash."""
    wants_crash = pattern == "early-acknowledgement"
    return [(len(trial.injections), each.point.on == "answer", wants_crash and "crash" not in each.fault) for each in trial.injections]
