"""The user's side of a trial: waits for the application, creates the data, sends the requests and evaluates the rules."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

import msgspec

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.file import report_at
from splitbrain.harness.apps.scenarios.rules import evaluate_rule, parse_rule
from splitbrain.harness.apps.scenarios.scenario import Scenario, Step, Suite, Trial
from splitbrain.harness.apps.scenarios.steps import Session
from splitbrain.harness.core.errors import SetupError, UsageError, summarize_error
from splitbrain.harness.core.secrets.masking import mask, mask_value
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.steps.answers import Answer
from splitbrain.harness.steps.host_headers import REJECTED, Hosts, list_host_names
from splitbrain.harness.steps.templates import StepError, shorten_value
from splitbrain.harness.store.trials import ALL_OR_NOTHING, SERIAL, Observation, Request, TrialRecord

T = TypeVar("T")
AfterStep = Callable[[Session, str], Awaitable[None]]
READY_TIMEOUT_S = 20.0
FUNCTION_TIMEOUT_S = 60.0
RETRY_S = 0.2
CALL_THREAD = "splitbrain-call"
MAX_STORED_BYTES = 1 << 16  # of one observation
UNAUTHORIZED = 401
NOT_FOUND = (404, 410)
TEMPORARY = (423, 424, 425, 429)  # refusals that pass: locked, a failed dependency, too early, too many requests
REFUSED_READY_S = 3.0  # how long any other refusal of `ready` is repeated, if it has never succeeded


@dataclass(eq=False)
class OpenTrial:
    """A trial whose rules may still be evaluated. Its times are those of `time.monotonic`."""

    scenario: Scenario
    session: Session
    record: TrialRecord
    values: list[str]
    begun: float = 0.0
    due: float = 0.0  # its deadline
    latest: Observation = field(default_factory=lambda: Observation(0.0))  # while it was watched


async def call_in_thread(function: Callable[..., T], *arguments: Any) -> T:
    """Like asyncio.to_thread, but a user's function that never returns does not keep the process alive."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[T] = loop.create_future()

    def work() -> None:
        outcome: tuple[Callable[[Any], None], Any]
        try:
            outcome = future.set_result, function(*arguments)
        except BaseException as error:
            outcome = future.set_exception, error
        with contextlib.suppress(RuntimeError):  # the loop has closed
            loop.call_soon_threadsafe(lambda: future.done() or outcome[0](outcome[1]))

    threading.Thread(target=work, name=CALL_THREAD, daemon=True).start()
    return await future


def count_outcomes(trial: OpenTrial) -> None:
    """Set the values `ok`, `refused`, `unsure` and `did` from the trial's recorded requests."""
    values = trial.session.trial.values
    requests = trial.record.requests
    values |= {outcome: sum(each.outcome == outcome for each in requests) for outcome in ("ok", "refused", "unsure")}
    values["did"] = dict.fromkeys(trial.scenario.do, False) | {each.step: each.outcome == "ok" for each in requests}


class Observer:
    """Carries out the steps of a suite."""

    def __init__(self, suite: Suite, application: Application) -> None:
        self._suite = suite
        self._application = application
        self._shared: dict[str, Answer] = {}
        self._hosts = Hosts(lambda: list_host_names(self._list_environments()))
        self._was_ready = self._is_logged_out = False
        self.hints: dict[str, str] = {}  # key of an undecided step or rule -> its hint
        self.successes: dict[tuple[str, str], set[str]] = {}  # (scenario, `do` step) -> the shapes that were learned to be successes

    async def wait_until_ready(self, times: int = 1) -> None:
        """Wait until `ready` has succeeded this many times in a row. Raise SetupError or UsageError if it does not.

        A health check may report a connection that the run has reset with any status, so a refusal is repeated too.
        """
        session = self._open_session(self._suite.headers)
        streak = 0
        deadline = Deadline(READY_TIMEOUT_S)
        first_deadline = Deadline(min(READY_TIMEOUT_S, REFUSED_READY_S))
        while self._suite.ready and streak < times:
            answer = await self._perform(session, "ready", self._suite.ready)
            streak = streak + 1 if answer.outcome == "ok" or answer.status == 302 else 0
            self._was_ready |= bool(streak)
            if not streak and not (first_deadline if _is_final(answer) and not self._was_ready else deadline).left():
                raise self._explain_failure(session, "ready", self._suite.ready, answer)
            await asyncio.sleep(0 if streak else RETRY_S)

    def describe_logs(self, service: str) -> str:
        """Return the command that shows a service's logs, for a hint."""
        return self._application.describe_logs(service)

    async def log_in(self) -> None:
        """Carry out the `given` steps at the top of the file, whose answers all trials share."""
        self._shared = {}
        self._is_logged_out = False
        _, self._shared = await self._create_data("given", self._suite.given, self._suite.headers)

    async def prepare(self, scenario: Scenario, after_step: AfterStep | None = None) -> Session:
        """Create a trial's data. `after_step` is awaited after each `given` step that succeeded; after a failure, all begin anew."""
        if self._is_logged_out:
            await self.log_in()
        headers = {**self._suite.headers, **scenario.headers}
        return (await self._create_data(f"{scenario.name}.given", scenario.given, headers, after_step))[0]

    async def send(self, trial: OpenTrial, name: str) -> None:
        """Carry out a `do` step, and record how it ended."""
        step = trial.scenario.do[name]
        sent = time.monotonic()
        answer = await self._perform(trial.session, f"{trial.scenario.name}.do.{name}", step)
        text = step.partition(" | ")[0] if isinstance(step, str) else f"{getattr(step, '__name__', name)}()".replace("<lambda>", name)
        at_s, answered_s = (round(each - trial.begun, 4) for each in (sent, time.monotonic()))
        shape = trial.session.describe_shape(answer)
        successes = self.successes.get((trial.scenario.name, name), ())
        if 300 <= answer.status < 400 and shape in successes:
            answer.outcome = "ok"
        elif answer.asks_for_login():  # as after a crash that lost the sessions; even a 303 is then no success
            self._is_logged_out = True
            answer.outcome = "unsure" if successes and answer.outcome == "ok" else answer.outcome
        service = trial.session.name_service(step)
        trial.record.requests.append(Request(name, text, service, answer.outcome, answer.summary, at_s, answered_s, shape))
        trial.session.trial.values["answer"][name] = answer.value
        count_outcomes(trial)

    async def observe(self, trial: OpenTrial, patient: bool = False) -> Observation:
        """Read the `see` steps and evaluate the rules. If `patient`, a step that gets no answer is repeated for a while."""
        scenario = trial.scenario
        seen: dict[str, Any] = {}
        observation = Observation(round(time.monotonic() - trial.begun, 3))
        for name, step in scenario.see.items():
            key = f"{scenario.name}.see.{name}"
            deadline = Deadline(READY_TIMEOUT_S if patient else 0)
            while (answer := await self._perform(trial.session, key, step)).outcome == "unsure" and deadline.left():
                await asyncio.sleep(RETRY_S)
            if answer.status in NOT_FOUND or (answer.outcome == "ok" and answer.is_data and not answer.asks_for_login()):
                seen[name] = answer.value if answer.outcome == "ok" else None
                continue
            error = self._explain_failure(trial.session, key, step, answer)
            observation.undecided[key] = error.seen.removeprefix(f"{self._suite.locate(key)} ")
            self.hints[key] = error.way_out
            return observation
        trial.session.trial.values |= seen
        with contextlib.suppress(ValueError, TypeError, RecursionError):  # rules can use values that cannot be stored
            if len(encoded := msgspec.json.encode(seen, enc_hook=str)) <= MAX_STORED_BYTES:
                observation.seen = mask_value(json.loads(encoded))
        if trial.record.steps:
            await self._apply_rules(trial, observation)
        return observation

    async def _apply_rules(self, trial: OpenTrial, observation: Observation) -> None:
        """Add to an observation the rules that are broken, and those that could not be evaluated."""
        scenario = trial.scenario
        for words, rule in scenario.rule.items():
            if rule in (SERIAL, ALL_OR_NOTHING):
                continue  # the judge checks these, by comparing trials
            try:
                if values := await call_in_thread(apply_rule, scenario, trial.session.trial, rule):
                    observation.broken[words] = mask(values)
            except StepError as problem:
                key = f'{scenario.name}.rule."{words}"'
                observation.undecided[key] = str(problem)
                self.hints[key] = problem.hint

    async def _create_data(
        self, key: str, steps: Mapping[str, Step], headers: Mapping[str, str], after_step: AfterStep | None = None
    ) -> tuple[Session, dict[str, Answer]]:
        """Carry out `given` steps. If one is unsure, start over with new unique values, since it may have taken effect."""
        deadline = Deadline(READY_TIMEOUT_S)
        may_log_in = True
        while True:
            session = self._open_session(headers)
            answers: dict[str, Answer] = {}
            for name, step in steps.items():
                answer = await self._perform(session, f"{key}.{name}", step)
                if answer.asks_for_login() and session.shared_names and may_log_in:  # the shared login may have expired
                    may_log_in = False
                    await self.log_in()
                    break
                if answer.asks_for_login() or answer.form_errors:
                    raise self._explain_failure(session, f"{key}.{name}", step, answer)
                if answer.outcome != "ok" and answer.status != 302:  # a login form redirects
                    if _is_final(answer) or not deadline.left():
                        raise self._explain_failure(session, f"{key}.{name}", step, answer)
                    break
                session.keep(name, answers.setdefault(name, answer))
                if after_step is not None:
                    await after_step(session, name)
            else:
                return session, answers
            await asyncio.sleep(RETRY_S)

    def _open_session(self, headers: Mapping[str, str]) -> Session:
        return Session(self._suite, self._application, headers, self._shared, self._hosts)

    def _list_environments(self) -> Iterator[Mapping[str, str]]:
        for container in self._application.containers.values():
            yield container.env

    async def _perform(self, session: Session, key: str, step: Step, may_log_in: bool = True) -> Answer:
        """Carry out one step. If the shared login has expired, log in again and repeat the step, which was refused."""
        table = "given" if key == "ready" else key.split(".")[-2]
        with report_at(self._suite, key):
            try:
                answer = await Deadline(FUNCTION_TIMEOUT_S).run(call_in_thread(session.perform, step, table))
            except TimeoutError:
                return Answer("unsure", f"no answer within {FUNCTION_TIMEOUT_S:g} s")
        has_expired = answer.status == UNAUTHORIZED or (table == "see" and may_log_in and session.shared_names and answer.asks_for_login())
        if not has_expired or key == "ready" or (table == "do" and not session.shared_names):
            return answer
        if not (may_log_in and session.shared_names):
            raise self._explain_failure(session, key, step, answer)
        await self.log_in()
        for name, shared in self._shared.items():
            session.keep(name, shared)
        return await self._perform(session, key, step, may_log_in=False)

    def _explain_failure(self, session: Session, key: str, step: Step, answer: Answer) -> SetupError | UsageError:
        where = self._suite.locate(key)
        service = session.name_service(step)
        if answer.asks_for_login():
            hint = "log in with an earlier `given` step of the same user, and check its name and password"
            return UsageError(f"{where} got {answer.describe()}, a login page: the login is missing or has failed", way_out=hint)
        if answer.form_errors:
            return UsageError(f'{where} got its form back, which says "{answer.form_errors}"', way_out="correct the fields that it sends")
        if answer.outcome == "ok":
            return UsageError(f"{where} got an answer that is not JSON: {answer.text[:80]}", way_out="ask for JSON, or read it by SQL")
        if answer.status == UNAUTHORIZED:
            hint = "log in with a `given` at the top of the file, which is repeated when the login expires, and send it with `headers`"
            return UsageError(f"{where} got {answer.summary}: the login is missing or has expired", way_out=hint)
        if not service:
            return UsageError(f"{where} raised {answer.summary}", way_out="correct that function")
        logs = self.describe_logs(service)
        if not answer.status:
            hint = f"{service} listens on {self._application.describe_ports(service)}; `{logs}` may say more"
            return SetupError(f"{where} got {answer.summary} from {service}", way_out=hint)
        body = f": {answer.text}" if answer.text else ""
        hint = f"correct the request, or read `{logs}`"
        if answer.status in (403, 419, 422) and not answer.is_data and answer.method != "GET":
            hint += "; a form needs its CSRF token: get its page in an earlier step, and begin the body with {STEP.form}"
        elif answer.status == 406:
            hint += "; to ask for a page and not for JSON, begin the step with `as NAME:`"
        elif answer.status in REJECTED and (answer.method == "GET" or not answer.is_data):
            hint += '; if the application accepts only certain hosts, add headers.Host = "NAME" at the top'
        return UsageError(f"{where} got {answer.summary}{body}", way_out=hint)


def _is_final(answer: Answer) -> bool:
    """Return True for a refusal that waiting will not change."""
    return answer.outcome == "refused" and answer.status not in TEMPORARY


def apply_rule(scenario: Scenario, trial: Trial, rule: Step) -> str:
    """Return "" if the rule holds, or else the values that broke it. A function may also fail by `assert`."""
    values = trial.values
    if isinstance(rule, str):
        return evaluate_rule(parse_rule(rule, values, scenario.do), values)
    try:
        result = rule(trial)
    except AssertionError as error:
        return str(error).partition("\n")[0][:200] or "an assertion failed"
    except Exception as error:
        raise StepError(f"raised {summarize_error(error)}", "correct that function") from error
    if result is None or result is True:
        return ""
    if result is not False:
        raise StepError(f"returned {shorten_value(result)}, not True or False", "compare it with something")
    return ", ".join(f"{name} = {shorten_value(values[name])}" for name in (*scenario.see, "ok", "unsure"))
