"""All trials of a run.

1. Listen while the application is idle, to learn its background work.
2. For each scenario, run its steps without faults: each alone, twice, to learn the points, and in every order, to have outcomes to
   compare with. Then try its likeliest races at once.
3. Sweep: the other faults, with scenarios and kinds of fault in turn; then pairs of faults while there is time.

A trial that seems to have gone wrong is repeated before the next one begins (confirming.py).
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.confirming import Confirmer
from splitbrain.harness.apps.scenarios.learning import Learner
from splitbrain.harness.apps.scenarios.observer import Observer, call_in_thread
from splitbrain.harness.apps.scenarios.origins import NameMasker
from splitbrain.harness.apps.scenarios.points import Plan, plan_cases, plan_pairs
from splitbrain.harness.apps.scenarios.scenario import Scenario, Suite
from splitbrain.harness.apps.scenarios.stores.discovery import Opened, open_stores
from splitbrain.harness.apps.scenarios.tracker import ChangeTracker
from splitbrain.harness.apps.scenarios.trials import TrialRunner
from splitbrain.harness.apps.verdict.scope import ALL
from splitbrain.harness.core.decisions.sweep import Case, Sweep
from splitbrain.harness.core.errors import SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.store.trials import Injection, ScenarioRecord, TrialLog

PAIRS_UNTIL_S = 60.0  # without a time limit, pairs are tried only this early in the run
READY_STREAK = 10  # the relay's start resets pooled connections, and each may fail one request
ENDED_FIRST = "the run ended first"


@dataclass
class Settings:
    """`only` names the one trial or scenario to run. If `exhaustive`, faults that are equivalent to others are tried too.

    `scope` and `shard` are the options of those names, which apply only to recorded requests.
    """

    time_limit_s: float | None = None
    only: str = ""
    exhaustive: bool = False
    scope: str = ALL
    shard: str = ""


class Campaign:
    """Runs a suite against an application, and fills `log`. `say` gets a line of progress, and `emit` an event for the live view."""

    def __init__(
        self, suite: Suite, application: Application, settings: Settings, log: TrialLog, say: Callable[[str], None], emit: Emit
    ) -> None:
        self._suite = suite
        self._application = application
        self._settings = settings
        self._log = log
        self._say = say
        log.data = list(suite.data)
        self._observer = Observer(suite, application)
        self._tracker = ChangeTracker(log, application.clock_ahead_s)
        self._runner = TrialRunner(suite, application, self._observer, self._tracker, log, say)
        self._is_replay = "." in settings.only  # of one trial, as opposed to one scenario
        self._confirmer = Confirmer(self._runner, log, say, self._is_replay)
        self._sweep: Sweep[Plan] = Sweep(emit)
        self._begun = time.monotonic()

    @property
    def names(self) -> NameMasker:
        """What masks the names in the log and in the events."""
        return self._runner.tracker.names

    async def run(self) -> None:
        """Run all trials. The log is complete as far as the run got, even if this raises."""
        try:
            await self._application.wait_for_workers()
            await self._observer.wait_until_ready(READY_STREAK)
            self._tracker.watch(opened := await call_in_thread(open_stores, self._application))
            await self._runner.listen()
            await self._observer.log_in()
            errors = [await self._try_to_learn(scenario, opened) for scenario in self._suite.scenarios]
            if errors[0] and all(errors):
                raise errors[0]
            await self._sweep.run(self._try_case, self._has_time)
            await self._account()
            self._say("waiting for the last deadlines")
            await self._runner.finish()
            await self._confirmer.confirm_rest()
        finally:
            self._tracker.close()
            await self._account()

    async def _account(self) -> None:
        """Bring the log's coverage and blocked connections up to date. A blocked one may excuse a rule that fails without any fault."""
        self._log.coverage = self._sweep.measure_coverage(ENDED_FIRST)
        with contextlib.suppress(SplitbrainError):
            report = await self._application.call("report", is_copy=self._log.on_copy)
            self._log.blocked = [(service, host, port) for service, host, port in report["blocked"]]

    async def _try_to_learn(self, scenario: Scenario, opened: Opened) -> SplitbrainError | None:
        """Learn a scenario and try its likeliest races, or return why it does not work."""
        rules = {words: rule if isinstance(rule, str) else "" for words, rule in scenario.rule.items()}
        record = ScenarioRecord(scenario.name, list(scenario.do), rules, self._suite.get_within(scenario), has_effects=True)
        record.ignore = [*self._suite.ignore, *scenario.ignore]
        record.accept = dict(scenario.accept)
        self._log.scenarios.append(record)
        limit_s = self._settings.time_limit_s
        if len(self._log.scenarios) > 1 and limit_s is not None and time.monotonic() - self._begun > limit_s:
            record.problem = "the time limit ended the run first (hint: raise --time-limit or leave it out)"
            return None
        self._say(f"{scenario.name}: running it without faults")
        try:
            await self._learn(scenario, record, opened)
        except (UsageError, SetupError) as error:
            self._runner.discard(scenario.name)
            self._note_problem(record, error)
            return error
        await self._sweep.run(self._try_case, lambda case: not (case.cost or case.optional) and self._has_time(case))
        return None

    def _note_problem(self, record: ScenarioRecord, error: SplitbrainError) -> None:
        record.problem = self._tracker.masker.mask_text(f"{error.seen} (hint: {error.way_out})" if error.way_out else error.seen)
        if len(self._suite.scenarios) > 1:
            self._say(f"{record.name} is left out: {record.problem}")

    async def _learn(self, scenario: Scenario, record: ScenarioRecord, opened: Opened) -> None:
        learner = Learner(self._suite, scenario, self._runner, self._observer, self._confirmer.keep, self._log)
        self._confirmer.learners[scenario.name] = learner
        if (learned := await learner.learn(opened.unseen)) is None:
            self._say(f"{scenario.name}: a rule is broken without any fault")
            return
        record.points = {step: [message.point for message in messages] for step, messages in learned.messages.items()}
        planned = list(plan_cases(scenario, learned, self._may_crash, self._runner.proxies))
        cases = [case for case, is_equivalent in planned if not is_equivalent or self._settings.exhaustive or self._is_replay]
        self._sweep.add(case for case in cases if self._is_wanted(case))
        self._sweep.equivalent += len(planned) - len(cases)
        points = format_count(len({case.point for case in cases}), "point")
        rest = len(planned) - len(cases)
        line = f"{scenario.name}: {points}, {format_count(len(cases), 'fault')} to try"
        if rest:
            line += f", {rest} more are equivalent"
        self._say(line)

    def _may_crash(self, service: str) -> bool:
        why = self._application.explain_no_crash(service)
        is_read = self._application.is_among(service, self._suite.list_witnesses())
        if not why and is_read and not self._application.has_volumes(service):
            why = "the `see` steps read it, and without a volume it may keep what they read only in memory"
        if why and (note := f"{service} was not crashed: {why}") not in self._log.notes:
            self._log.notes.append(note)
        return not why

    def _describe_progress(self) -> str:
        is_planned = len(self._log.scenarios) == len(self._suite.scenarios)
        return self._sweep.describe_progress() if is_planned else "early"

    def _is_wanted(self, case: Case[Plan]) -> bool:
        return not self._is_replay or f"{self._settings.only}.".startswith(f"{case.plan.name}.")

    def _has_time(self, case: Case[Plan]) -> bool:
        limit_s = self._settings.time_limit_s
        if limit_s is None and (not case.optional or self._is_replay):
            return True
        return time.monotonic() - self._begun < (PAIRS_UNTIL_S if limit_s is None else limit_s)

    async def _try_case(self, case: Case[Plan], attempt: int) -> str:
        self._log.coverage = self._sweep.measure_coverage(ENDED_FIRST)  # in case the process is killed
        record = next(each for each in self._log.scenarios if each.name == case.plan.scenario.name)
        try:
            if not record.problem:
                return await self._try_plan(case.plan, attempt)
        except (UsageError, SetupError) as error:  # such as a `given` that has used up a stock
            if len(self._suite.scenarios) == 1:
                raise
            self._note_problem(record, error)
        return "its scenario had stopped working"

    async def _try_plan(self, plan: Plan, attempt: int) -> str:
        trial = await self._runner.run(plan, attempt)
        injections = trial.record.injections
        why = _explain_unverified(injections)
        self._report_trial(plan, injections, why)
        if injections[0].at_s is None:
            return why
        self._confirmer.keep(plan, trial)  # whatever was done to the application, its rules must hold
        is_confirmed = await self._confirmer.examine(plan, trial)
        if is_confirmed and plan.transaction is not None and not self._settings.exhaustive:
            self._sweep.drop(lambda case: _is_in_same_transaction(case.plan, plan) and not _may_show_more(case.plan))
        if why:
            return why  # without its fault, a trial says nothing about other cases
        if trial.has_blocked_rival and not self._settings.exhaustive:
            self._sweep.skip_equivalent(lambda case: _is_under_same_lock(case.plan, plan))
        if not self._confirmer.list_broken(trial):
            self._sweep.add(pair for pair in plan_pairs(plan, trial.record) if self._is_wanted(pair))
        return ""

    def _report_trial(self, plan: Plan, injections: list[Injection], why: str) -> None:
        """Print the line of progress for a trial. `why` says why a fault was not verified, if one was not."""
        faults = ", then ".join(f"{injection.fault} at {injection.point}" for injection in injections)
        tried = self.names.mask_sentence(f"{plan.scenario.name}.{plan.steps[0]}: {faults}")
        line = f"  [{self._describe_progress()}] {tried}"
        self._say(f"{line}: {why}" if why else line)


def _explain_unverified(injections: list[Injection]) -> str:
    """Return why the first fault without evidence has none, or "" if all have."""
    for injection in injections:
        if not injection.evidence:
            return "it did not occur" if injection.at_s is None else "the fault could not be verified"
    return ""


def _is_in_same_transaction(one: Plan, other: Plan) -> bool:
    return one.scenario is other.scenario and (one.steps, one.transaction) == (other.steps, other.transaction)


def _may_show_more(race: Plan) -> bool:
    return race.is_last_write or race.awaits_worker


def _is_under_same_lock(race: Plan, blocked: Plan) -> bool:
    """Return True for a later hold at which the rival would wait for the same lock as in the race `blocked`."""
    if race.scenario is not blocked.scenario or (race.steps, race.unlocked_at) != (blocked.steps, blocked.unlocked_at):
        return False
    return race.faults[0][1].at_s > blocked.faults[0][1].at_s and not race.awaits_worker
