"""The steps of a whole run of any kind, in order: prepare, execute in a child process, check, report.

Only the run folder passes from the executing process to the checking one, so a run that is killed at any moment is checked by the same
code.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import shutil
import sys
import traceback
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import NamedTuple, Protocol

import msgspec

from splitbrain.harness.clusters.survey.logins import Rejections, add_rejections, get_rejections
from splitbrain.harness.core.errors import (
    EXIT_INTERNAL,
    EXIT_INTERRUPTED,
    EXIT_UNKNOWN,
    EXIT_USAGE,
    SplitbrainError,
    format_error,
    summarize_error,
)
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.load import LoadEnded
from splitbrain.harness.core.events.run import RunCrashed
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.secrets.masking import get_registered_secrets, mask, register_secrets
from splitbrain.harness.core.util.acknowledgement import answer_with
from splitbrain.harness.core.util.command_record import create_run_id
from splitbrain.harness.core.util.formatting import escape_lines
from splitbrain.harness.core.util.hangup import defer_hangup
from splitbrain.harness.core.util.live_runs import mark_run_as_live
from splitbrain.harness.core.util.user_code import to_user_error
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.kinds import RunReport, make_report
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.run.planning.tracing import read_start_failure
from splitbrain.harness.run.preflight.commands import announce_commands
from splitbrain.harness.run.preflight.fault_notices import confirm_named_faults
from splitbrain.harness.run.preparation.copies import provide_copy
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.supervise import ProcessExit, supervise
from splitbrain.harness.store.crashes import SweepSettings
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import mask_files, replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import create_run_folder

ERROR_FILE = "error.txt"  # in the run folder: why there is no verdict
CRASH_FILE = "crash.txt"  # the traceback of a crash or an internal error
SHOW_CURSOR = "\x1b[?25h"


class RunEnd(NamedTuple):
    """How a run ended. `results` is None if there is no verdict. `is_interrupted` is set even if the signal did not decide the code."""

    folder: Path
    results: Results | None
    exit_code: int
    is_interrupted: bool = False

    @property
    def error(self) -> str:
        """The message that was printed about why there is no verdict, or ""."""
        path = self.folder / ERROR_FILE
        return path.read_text().strip() if path.is_file() else ""


class Run(Protocol):
    """What a kind of run does in each step. Except on Linux, it is pickled for the child process. `quiet` hides its progress."""

    quiet: bool

    def prepare(self, run_id: str) -> Path:
        """Create the folder that the run records into, and return it. Raise SplitbrainError if the run cannot start."""

    def enclose(self, main: Callable[[], int]) -> int:
        """In the child: run `main` in the environment that the cluster needs."""

    def execute(self, folder: Path, run_id: str) -> int:
        """In the child: do the test, and return the exit code."""

    def remove_leftovers(self, run_id: str, say: Say) -> None:
        """Clean up after a child that has crashed."""

    def check(self, folder: Path, process_exit: ProcessExit) -> tuple[RunReport | None, int]:
        """Return the report on what was recorded, or None if that allows no verdict; and the exit code of the run itself."""


def complete_run(run: Run, in_child: bool = True, meanwhile: Callable[[Path], None] | None = None) -> RunEnd:
    """Take a run through all steps. An invalid verdict takes precedence over any error, and an interruption gives exit code 130.

    Raise UsageError or SetupError for problems found before anything is started; later errors set the exit code. Unless `in_child` is set,
    the run is executed in this process, and raises those too. `meanwhile` is called with the run's folder again and again while the child
    runs.
    """
    with mark_run_as_live(), defer_hangup(False):  # this may be a confirming run within a sweep's check
        run_id = create_run_id()
        folder = run.prepare(run_id)
        execute = partial(run.execute, folder, run_id)
        watch = partial(meanwhile, folder) if meanwhile else None
        with contextlib.nullcontext() if run.quiet else answer_with(""):  # a run that shows its progress answers there
            process_exit = supervise(run.enclose, partial(_run_guarded, execute, folder), watch) if in_child else ProcessExit(execute())
    with defer_hangup():  # without a terminal, the stored results are all that the user gets
        # The child crashed, so it could not clean up or mask passwords itself.
        if process_exit.code is None:
            _report_crash(process_exit, folder, run.quiet)
            _remove_leftovers(run, folder, run_id)
            mask_files(folder)
        return _check_and_report(run, folder, process_exit)._replace(is_interrupted=process_exit.interrupted)


class HistoryRun:
    """A run that records a history. Unless `confirmed`, a run by URL needs the user's consent.

    `create_folder` takes the run's id, and gives it another folder than the usual one in the plan's store.
    """

    def __init__(
        self,
        setup: Setup,
        quiet: bool,
        confirmed: bool = False,
        decision: Decision | None = None,
        create_folder: Callable[[str], Path] | None = None,
    ) -> None:
        self.setup, self.quiet, self.confirmed = setup, quiet, confirmed
        self.decision = decision
        self._create_folder = create_folder

    def __reduce__(self) -> tuple[Callable[..., HistoryRun], tuple[object, ...]]:
        """A child that is not a fork gets the plan, and resolves it again."""
        return _restore_run, (self.setup.plan, self.setup.sweep, get_registered_secrets(), get_rejections(), self.quiet, self.decision)

    def prepare(self, run_id: str) -> Path:
        setup, plan = self.setup, self.setup.plan
        setup.cluster.prepare(setup.target, plan.offline, _say, attach=bool(plan.attach))
        if "version" in setup.effects:
            for version in setup.target.versions:  # everything is fetched and built before the run begins
                setup.cluster.prepare(setup.target.at(version), plan.offline, _say)
        if plan.urls:
            from splitbrain.harness.run.preflight.url_runs import admit_run

            self.setup = admit_run(setup, run_id, self.confirmed)
        if self._create_folder is not None:
            return self._create_folder(run_id)
        folder = create_run_folder(Path(plan.store), self.setup.plan, run_id, setup.target)
        if not self.quiet:
            _say(f"run {folder.name}, seed {plan.seed}")
        return folder

    def enclose(self, main: Callable[[], int]) -> int:
        return self.setup.cluster.enclose(main)

    def execute(self, folder: Path, run_id: str) -> int:
        from splitbrain.harness.run.orchestrator import orchestrate_run

        target = self.setup.target
        if isinstance(target, MessageTarget) and (code := target.conduct(self.setup, folder)) is not None:
            return code
        return orchestrate_run(self.setup, folder, run_id, self.quiet, self.decision)

    def remove_leftovers(self, run_id: str, say: Say) -> None:
        """Fault agents heal on their own when the child dies, and ssh hosts stop their nodes."""
        if self.setup.plan.urls and not self.setup.plan.keep_data:
            from splitbrain.harness.clusters.url.session import remove_data_or_warn

            asyncio.run(remove_data_or_warn(self.setup.target, run_id))
        else:
            self.setup.cluster.heal_run(run_id, say)

    def check(self, folder: Path, process_exit: ProcessExit) -> tuple[RunReport | None, int]:
        from splitbrain.harness.check.checking import read_and_check
        from splitbrain.harness.check.jobs.case import Budget, CheckRequest, read_case
        from splitbrain.harness.check.rules.cut_short import make_early_end_doubt
        from splitbrain.harness.compiled.policy import run_without_compiling

        code, history = process_exit.exit_code, folder / "history.jsonl"
        no_verdict = None, code if code in (EXIT_INTERRUPTED, EXIT_UNKNOWN, EXIT_USAGE) else EXIT_INTERNAL
        if not history.is_file() or history.stat().st_size == 0:
            return no_verdict
        request = CheckRequest(budget=Budget(self.setup.plan.check_timeout, self.setup.plan.check_memory_mb))
        try:
            if code in (EXIT_USAGE, EXIT_INTERNAL) and not run_without_compiling(lambda: read_case(folder, request).history.operations):
                return no_verdict
            case, results = read_and_check(folder, request)
        except SplitbrainError as error:
            if code != EXIT_USAGE:  # otherwise the cause was already printed
                _say(escape_lines(format_error(str(error))))
            return None, code or EXIT_UNKNOWN
        # After a usage error only a violation is worth reporting. After a lost cluster, a history without one proves nothing.
        if code == EXIT_USAGE and results.valid is not False:
            return no_verdict
        if process_exit.code == EXIT_UNKNOWN and results.valid is True:
            results.add_doubt(make_early_end_doubt(f"see {folder / 'harness.log'}"))
        return make_report(results, case), code


def _restore_run(
    plan: Plan, sweep: SweepSettings | None, masked: set[str], rejections: Rejections, quiet: bool, decision: Decision | None
) -> HistoryRun:
    register_secrets(masked)
    add_rejections(rejections)
    return HistoryRun(set_up(plan, sweep), quiet, decision=decision)


def run_plan(
    plan: Plan,
    quiet: bool = False,
    allow_commands: bool = True,
    confirmed: bool = False,
    decision: Decision | None = None,
    discard_copy: Callable[[], None] = lambda: None,
) -> RunEnd:
    """Complete a run with a history. If `allow_commands` is false, a schedule with commands is shown and refused.

    `decision` is the one that made the plan. The run revises it if the system was not ready to be surveyed.
    If the nodes do not start under a tracer that the run can do without, it is made again, after `discard_copy`.
    """
    setup = set_up(plan)
    announce_commands(setup, allow_commands)
    setup = confirm_named_faults(setup, confirmed)
    end = complete_run(HistoryRun(setup, quiet, confirmed, decision))
    untraced = give_up_tracing(end)
    if not untraced:
        return end
    discard_copy()
    first_copy, admission = plan.copy, msgspec.structs.replace(setup.plan.admission, untraced=untraced)
    with provide_copy(msgspec.structs.replace(setup.plan, admission=admission, copy=None, reuse_images=True)) as plan:
        if plan.copy is not None and first_copy is not None:  # the survey has added to its notes
            plan = msgspec.structs.replace(plan, copy=msgspec.structs.replace(plan.copy, notes=first_copy.notes))
        return complete_run(HistoryRun(set_up(plan), quiet, confirmed, decision))


def preload_runs() -> None:
    """Import what the child process of every run needs, so that each of a series of forks inherits it."""
    from splitbrain.harness.run.progress.early_end import CRASH_WATCH

    for module in ("splitbrain.harness.run.orchestrator", "splitbrain.harness.run.load.driver", CRASH_WATCH.partition(":")[0]):
        importlib.import_module(module)


def give_up_tracing(end: RunEnd) -> str:
    """If a run's nodes did not start under the tracer, say so, remove its folder, and return the reason. Otherwise return ""."""
    if end.exit_code != EXIT_USAGE or end.is_interrupted:
        return ""
    why = read_start_failure(end.folder)
    if why:
        _say(escape_lines(f"note: {why}; starting again without tracing"))
        shutil.rmtree(end.folder, ignore_errors=True)
    return why


def _say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def _run_guarded(execute: Callable[[], int], folder: Path) -> int:
    """Execute the run in the child process and return its exit code. Errors are printed and stored; none escapes the namespaces."""
    try:
        return int(execute())
    except SplitbrainError as error:
        _report_error(folder, str(error))
        return error.exit_code
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BaseException as error:  # also sys.exit() in a library
        if (user_error := to_user_error(error)) is not None:
            _report_error(folder, str(user_error))
            return EXIT_USAGE
        message = f"Splitbrain itself failed: {summarize_error(error)}"
        _record_failure(folder, message, "".join(traceback.format_exception(error)))
        way_out = f"the details are in {folder / CRASH_FILE}; please report them"
        _report_error(folder, str(SplitbrainError(message, "this is a bug in Splitbrain", way_out)))
        return EXIT_INTERNAL
    finally:
        mask_files(folder)  # here, since only this process knows the passwords that it found in containers


def _report_error(folder: Path, text: str) -> None:
    print(escape_lines(format_error(text)), file=sys.stderr, flush=True)
    with contextlib.suppress(OSError):  # a full disk
        replace_file(folder / ERROR_FILE, f"{text}\n")


def _report_crash(process_exit: ProcessExit, folder: Path, quiet: bool) -> None:
    if not quiet and sys.stdout.isatty():  # the live view had hidden the cursor
        print(SHOW_CURSOR, flush=True)
    _record_failure(folder, process_exit.crash, process_exit.traceback)
    way_out = (
        f"the Python traceback is in {folder / CRASH_FILE}; if it is in a client library, see close() in docs/guides/write-a-target.md"
    )
    _report_error(folder, str(SplitbrainError(process_exit.crash, way_out=way_out if process_exit.traceback else "")))


def _record_failure(folder: Path, message: str, details: str) -> None:
    """Store a crash as an event, so that every later check of the folder reports it too."""
    with contextlib.suppress(OSError):  # a full disk
        events = read_events(folder / "events.jsonl")
        event = RunCrashed(message, cut_short=not events.has(LoadEnded), time=events.end)
        with (folder / "events.jsonl").open("ab+") as file:
            file.seek(0)
            file.truncate(file.read().rfind(b"\n") + 1)  # drops a line that the crash left incomplete
            file.write(msgspec.json.encode(encode_event(event)) + b"\n")
        if details:
            replace_file(folder / CRASH_FILE, mask(details))


def _remove_leftovers(run: Run, folder: Path, run_id: str) -> None:
    try:
        run.remove_leftovers(run_id, _say)
    except Exception as error:  # the verdict must still be given
        problem = f"the clean-up after the run failed: {summarize_error(error)}"
        _say(format_error(str(SplitbrainError(problem, way_out=f"splitbrain heal {run_id}"))))
    shutil.rmtree(folder / "work", ignore_errors=True)


def _check_and_report(run: Run, folder: Path, process_exit: ProcessExit) -> RunEnd:
    report, code = run.check(folder, process_exit)
    if report is None:
        return RunEnd(folder, None, code)
    results = report.results
    with isolate_failure("writing the run's report", results.path):
        report.write()
    return RunEnd(Path(results.path), results, code if code == EXIT_INTERRUPTED else results.exit_code)
