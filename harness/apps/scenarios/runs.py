"""A run of scenarios, in the steps of `Run` (experiments/single_run.py). It records scenarios.toml, trials.json and events.jsonl.

trials.json is stored again and again while the run goes on, so that its findings outlive a killed process. Until the run is over, the file
says that it was cut short, so it cannot give a valid verdict.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec

from splitbrain.harness.apps.scenarios.application import Application
from splitbrain.harness.apps.scenarios.attaching import open_application
from splitbrain.harness.apps.scenarios.campaign import Campaign, Settings
from splitbrain.harness.apps.scenarios.origins import NameMasker
from splitbrain.harness.apps.scenarios.scenario import Suite
from splitbrain.harness.apps.scenarios.stored_log import mask_log
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SplitbrainError, UsageError
from splitbrain.harness.core.events.base import Emit, Event
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.secrets.masking import get_registered_secrets, mask_distinctive, register_secrets
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.text_encoding import normalize_text
from splitbrain.harness.report.kinds import RunReport, make_report
from splitbrain.harness.run.preparation.consent import confirm_use, name_attached
from splitbrain.harness.run.preparation.fault_consent import FaultChoice, ask_about_faults, read_allowed_faults, settle_questions
from splitbrain.harness.run.preparation.real_effects import ask_about_real_effects
from splitbrain.harness.run.progress.live import LiveView, is_terminal
from splitbrain.harness.run.supervise import ProcessExit
from splitbrain.harness.steps.templates import suggest
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import load_cluster_class
from splitbrain.harness.store.runs import create_run_folder, mark_latest, report_write_errors
from splitbrain.harness.store.trials import INTERRUPTED, UNFINISHED, TrialLog, format_destination, read_trials, write_trials

STORE_INTERVAL_S = 1.0
MAX_STORING_SHARE = 0.03  # of the time; a long log is stored less often
CRASH_FAULT = "kill"  # the name by which a user allows the crashes of trials


class ScenarioRun:
    """Runs the scenarios against the project that `plan` attaches to. An error before the first fault gives no verdict."""

    def __init__(self, suite: Suite, plan: Plan, settings: Settings, quiet: bool) -> None:
        if not plan.attach:
            hint = "add --compose FILE; for pods, add --context NAME --namespace NAME"
            raise UsageError("scenarios need an application", way_out=hint)
        if settings.only:
            name = settings.only.partition(".")[0]
            names = [each.name for each in suite.scenarios]
            if name not in names:
                problem = f"the trial {settings.only} belongs to no scenario of {suite.source or 'this list'}"
                raise UsageError(problem, way_out=suggest(name, names))
            suite = replace(suite, scenarios=[suite.scenarios[names.index(name)]])
        self._suite = suite
        self._plan = plan
        self._settings = settings
        self.quiet = quiet
        self._log = TrialLog(
            suite.source, _list_attach_options(plan), only=settings.only, on_copy=not plan.is_borrowed, is_attached=plan.is_borrowed
        )
        source = Path(suite.source)
        self._text = normalize_text(source, source.read_bytes()).decode() if source.is_file() else ""
        self._secrets = get_registered_secrets()
        self._begun = time.monotonic()
        self._names = NameMasker()  # the campaign's, once there is one

    def prepare(self, run_id: str) -> Path:
        folder = create_run_folder(Path(self._plan.store), self._plan, run_id, is_latest=False)  # until it has attached
        with report_write_errors(folder.parent, "nothing was started"):
            write_trials(folder, msgspec.structs.replace(self._log, cut_short=UNFINISHED))
        return folder

    def enclose(self, main: Callable[[], int]) -> int:
        register_secrets(self._secrets)  # for a child that is not a fork
        return main()

    def execute(self, folder: Path, run_id: str) -> int:
        log = self._log
        events = EventLog(folder / "events.jsonl")
        cut_short = UNFINISHED
        try:
            asyncio.run(self._run_campaign(folder, run_id, events))
            cut_short = ""
        except (KeyboardInterrupt, asyncio.CancelledError):
            cut_short = INTERRUPTED
        except SplitbrainError as error:
            cut_short = f"{error.seen} (hint: {error.way_out})" if error.way_out else error.seen
            if not log.unrestored_run and not any(trial.injections for trial in log.trials):
                error.left = "; ".join(filter(None, [error.left, *log.left_behind]))
                raise _add_blocked(error, log) from None
        finally:
            with contextlib.closing(events), report_write_errors(folder.parent, "the application is as it was"):
                self._store(folder, cut_short)
                events.phase("end")
        return EXIT_INTERRUPTED if cut_short == INTERRUPTED else 0

    def remove_leftovers(self, run_id: str, say: Say) -> None:
        if (heal_run := getattr(load_cluster_class(self._plan.cluster), "heal_run", None)) is not None:
            heal_run(run_id, say)

    def check(self, folder: Path, process_exit: ProcessExit) -> tuple[RunReport | None, int]:
        log = read_trials(folder)
        code = process_exit.exit_code
        if log.cut_short == UNFINISHED:  # the child could not say why it ended
            log.cut_short = INTERRUPTED if code == EXIT_INTERRUPTED else process_exit.crash or f"it failed; see {folder / 'error.txt'}"
            with contextlib.suppress(OSError):  # a full disk must not cost the verdict
                write_trials(folder, log)
        if process_exit.code in (None, EXIT_INTERRUPTED):
            has_verdict = bool(log.trials or log.left_behind)
        else:
            has_verdict = not code or bool(log.unrestored_run) or any(trial.injections for trial in log.trials)
        return make_report(check_trials(log, str(folder))) if has_verdict else None, code

    async def _run_campaign(self, folder: Path, run_id: str, events: EventLog) -> None:
        task = asyncio.current_task()
        loop = asyncio.get_running_loop()
        plan = self._plan
        log = self._log
        is_unhandled = signal.getsignal(signal.SIGTERM) in (signal.SIG_DFL, signal.default_int_handler)
        if task is not None and threading.current_thread() is threading.main_thread() and is_unhandled:
            loop.add_signal_handler(signal.SIGTERM, task.cancel)
        events.phase("attach")
        allow = self._suite.allow if plan.is_borrowed else ()  # so a copy's attempts to reach those hosts are listed too
        async with open_application(plan.attach, run_id, allow, plan.offline, self._say) as application:
            log.services = application.count_services()
            log.notes = application.notes
            if self._suite.allow and not plan.is_borrowed:
                log.notes.append("`allow` has no effect on a copy, which reaches no outside host")
            log.left_behind = application.left_behind
            log.broken_containers = application.broken_containers
            with report_write_errors(folder.parent, "the application is as it was"):
                mark_latest(folder)
            self._say(f"intercepting the connections between {', '.join(log.services)}")
            view = LiveView(plan, text_only=self.quiet or not is_terminal(), silent=True)
            events.listeners.append(view.on_event)
            events.phase("trials")
            storing = asyncio.create_task(self._store_regularly(folder))
            try:
                async with self._open_campaign(application, run_id, partial(self._emit, events)) as campaign, view.display():
                    await campaign.run()
            finally:
                storing.cancel()

    @contextlib.asynccontextmanager
    async def _open_campaign(self, application: Application, run_id: str, emit: Emit) -> AsyncIterator[Campaign]:
        campaign = Campaign(self._suite, application, self._settings, self._log, self._say, emit)
        self._names = campaign.names
        yield campaign

    def _emit(self, events: EventLog, event: Event) -> None:
        texts = {name: value for name, value in msgspec.structs.asdict(event).items() if isinstance(value, str)}
        events.emit(msgspec.structs.replace(event, **{name: self._names.mask_sentence(text) for name, text in texts.items()}))

    async def _store_regularly(self, folder: Path) -> None:
        while True:
            begun = time.thread_time()  # on a busy machine, waiting for a core must not count
            with contextlib.suppress(OSError):  # the last attempt reports it
                self._store(folder, UNFINISHED)
            await asyncio.sleep(max(STORE_INTERVAL_S, (time.thread_time() - begun) / MAX_STORING_SHARE))

    def _store(self, folder: Path, cut_short: str) -> None:
        """Store the log and the scenario file. Each time more secrets may be known, which are masked in both."""
        log = msgspec.structs.replace(self._log, cut_short=cut_short, seconds=round(time.monotonic() - self._begun, 1))
        write_trials(folder, mask_log(log, self._names))
        if self._text and self._log.services:  # until then, the passwords in the containers are unknown
            replace_file(folder / "scenarios.toml", mask_distinctive(self._text))

    def _say(self, line: str) -> None:
        if not self.quiet:
            print(escape_line(mask_distinctive(line)), file=sys.stderr, flush=True)


def confirm_running_application(
    suite: Suite,
    plan: Plan,
    suggest_copy: Callable[[], str],
    *,
    accepts_real_effects: bool,
    allow_faults: Iterable[str] = (),
    is_confirmed: bool = True,
) -> None:
    """Raise UsageError if trials would play on a running application without the user's consent.

    That takes --yes-outside, `kill` among the allowed faults, and at a terminal --yes. An answer there stands in for each.
    """
    may_crash = CRASH_FAULT in read_allowed_faults(allow_faults, plan)
    if not plan.is_borrowed:
        return
    if accepts_real_effects:
        choice = FaultChoice([] if may_crash else [CRASH_FAULT], rows=["the trials crash the application's containers at their messages"])
        questions = settle_questions(plan, choice)
        confirm_use(plan, is_confirmed, asks_about_faults=bool(questions))
        if questions:
            ask_about_faults(name_attached(plan), choice)
        return
    risks = [
        "outside hosts are blocked only during the run, so mail or payments that the trials leave in a queue are sent after it",
        "its containers are crashed, and it keeps all that the trials change and Splitbrain does not put back, such as a server's settings",
    ]
    if suite.allow:
        risks.append(f"each request is sent many times, and what it sends to {', '.join(suite.allow)} cannot be undone")
    ask_about_real_effects(risks, suggest_copy(), [CRASH_FAULT])


def _list_attach_options(plan: Plan) -> list[str]:
    options = [
        *plan.compose_options.items(),
        ("--context", plan.context),
        ("--namespace", plan.namespace),
        ("--service", ",".join(plan.service)),
        ("--agent-namespace", plan.agent_namespace),
        *(("--label", each) for each in plan.attach.labels),
        ("--containers", ",".join(plan.containers)),
    ]
    return [word for option in options if option[1] for word in option]


def _add_blocked(error: SplitbrainError, log: TrialLog) -> SplitbrainError:
    """Point to the blocked connections, which are the likely cause if the application fails without any fault."""
    if not log.blocked or log.recorded:
        return error
    service, host, port = log.blocked[0]
    hint = f'if it may really be called, add allow = ["{host}"] at the top; otherwise put a mock of it into the project'
    if log.on_copy:
        hint = "put a mock of it into the project, since a copy reaches no outside host"
    blocked = f"A connection from {service} to {format_destination(host, port)}, outside the project, was blocked"
    return type(error)(error.seen, ". ".join(filter(None, [error.left, blocked])), hint)
