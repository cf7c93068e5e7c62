"""Executes the runs of a series (`matrix`, `track` and others) as child processes.

A run moves its process into namespaces and owns its event loop, and a series must survive the failure of any run. Each child is an ordinary
`splitbrain run PLAN --json`, which prints one JSON object that names its run folder.

Signals (Ctrl-C, SIGTERM, a closed terminal) reach only the parent. It sends one SIGTERM to each run, which then heals and exits. A second
signal would stop a run immediately.
"""

from __future__ import annotations

import contextlib
import math
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.compiled.policy import make_command_environment
from splitbrain.harness.core.errors import (
    ERROR_PREFIX,
    EXIT_INTERNAL,
    EXIT_INTERRUPTED,
    EXIT_UNKNOWN,
    EXIT_USAGE,
    SetupError,
    strip_error_prefix,
)
from splitbrain.harness.core.settings.compose_option import split_compose_files
from splitbrain.harness.core.settings.defaults import ALLOW_FAULTS
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.core.util.formatting import escape_lines
from splitbrain.harness.core.util.hangup import interrupt_on_hangup, note_interruption
from splitbrain.harness.core.verdicts.undecided import Undecided
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan, write_plan
from splitbrain.harness.store.toml_file import load_toml

SLACK_S = 240.0  # in addition to the plan's times: cluster up and down, heal, settle, checkers
COPY_SLACK_S = 900.0  # for the start of a copy, whose steps have their own limits
MAX_THREADS = 100_000  # no real limit: a pool starts threads only as they are needed
RECOUNT_INTERVAL_S = 1.0  # how soon a new worker gets a run
SIGNALS = (signal.SIGINT, signal.SIGTERM)
SIGNAL_DEBOUNCE_S = 0.5  # signals this close together count as one: coreutils' `timeout` signals a command and then its group


class ChildResult(NamedTuple):
    """The result of one child run. If it has no verdict, `results` is {} and `says` holds the reason."""

    exit_code: int
    results: dict[str, Any]
    says: str

    @property
    def folder(self) -> Path | None:
        """The run's folder in the store."""
        return Path(self.results["path"]) if self.results else None

    @property
    def undecided(self) -> Undecided | None:
        """Why the run is neither valid nor invalid, or None if it is one of them."""
        if self.results.get("valid") in (True, False):
            return None
        return Undecided(self.results.get("reason") or self.says or f"it exited with code {self.exit_code}", str(self.folder or ""))


def raise_if_refused(exit_code: int, says: str, context: str) -> None:
    """Raise SetupError if a run ended with a usage or set-up error. Call it for a series' first run: the others would fail too."""
    if exit_code == EXIT_USAGE:
        message, _, way_out = says.partition("\nhint: ")
        raise SetupError(f"{context}: {message}", way_out=way_out)


def find_run_folder(result: ChildResult, plan: Plan) -> Path | None:
    """Return a run's folder, also if it ended without results. No other run in the plan's store may have its seed."""
    if result.folder is not None:
        return result.folder
    for path in sorted(Path(plan.store).glob("*/plan.toml"), reverse=True):
        with contextlib.suppress(OSError, ValueError):  # a parallel run's folder may be incomplete, or just being removed
            if not path.parent.is_symlink() and load_toml(path).get("seed") == plan.seed:
                return path.parent
    return None


def find_first_violation_s(result: ChildResult) -> float | None:
    """Return the seconds from the start of the load to the first reported violation, or None if there is none."""
    example = result.results.get("example")
    if not example or result.folder is None:
        return None
    load_start_s = read_events(result.folder / "events.jsonl").phase_starts.get("healthy", 0) / 1e9
    return round(float(example["between_s"][1]) - load_start_s, 1)


class _ChildProcesses:
    """The running child processes, started by any thread."""

    def __init__(self) -> None:
        self.lock = threading.RLock()  # the signal handler may interrupt its own thread while it holds the lock
        self.children: set[subprocess.Popen[str]] = set()
        self.stopping = False

    def start(self, command: list[str], cwd: str | None = None) -> subprocess.Popen[str] | None:
        """Start a child in its own process group, which the terminal does not signal; None if the series is over."""
        with self.lock:
            if self.stopping:
                return None
            pipe, devnull = subprocess.PIPE, subprocess.DEVNULL
            child = subprocess.Popen(
                command, stdin=devnull, stdout=pipe, stderr=pipe, text=True, process_group=0, cwd=cwd, env=make_command_environment()
            )
            self.children.add(child)
            return child

    def unregister(self, child: subprocess.Popen[str]) -> None:
        """Unregister a child that has exited."""
        with self.lock:
            self.children.discard(child)

    def stop_all(self) -> None:
        """Send SIGTERM to all children, and start no more."""
        with self.lock:
            self.stopping = True
            for child in self.children:
                child.terminate()


_children = _ChildProcesses()
_remote_runner: Callable[[Sequence[str], float], ChildResult] | None = None
_count_slots: Callable[[], int] = int


def is_stopping() -> bool:
    """Return whether the series is being stopped."""
    return _children.stopping


@contextlib.contextmanager
def use_runner(run: Callable[[Sequence[str], float], ChildResult], count_slots: Callable[[], int] = int) -> Iterator[None]:
    """Execute runs with `run` instead of local child processes while the context is active. Used for Dask clusters.

    `count_slots` returns how many runs the cluster can take at the moment, or 0 to leave that to --jobs.
    """
    global _remote_runner, _count_slots
    _remote_runner, _count_slots = run, count_slots
    try:
        yield
    finally:
        _remote_runner, _count_slots = None, int


def count_parallel_runs(jobs: int) -> int:
    """Return how many runs to execute at once now: `jobs`, or more if a cluster's workers can take more."""
    return max(jobs, _count_slots())


def run_in_parallel(tasks: Iterable[Callable[[], None]], jobs: int, admit: Callable[[int], bool] | None = None) -> None:
    """Call the tasks in threads, taking each from the iterable only when it can start. After an error, wait for the running ones.

    `admit` replaces `jobs`. It gets the number of running tasks about once a second, and returns whether another may start.
    """
    admit = admit or (lambda count: count < count_parallel_runs(jobs))
    waiting = iter(tasks)
    running: set[Future[None]] = set()
    with ThreadPoolExecutor(MAX_THREADS) as pool:
        while True:
            while admit(len(running)) and (task := next(waiting, None)) is not None:
                running.add(pool.submit(task))
            if not running:
                return
            finished, running = wait(running, RECOUNT_INTERVAL_S, FIRST_COMPLETED)
            for future in finished:
                future.result()


@contextlib.contextmanager
def forward_signals() -> Iterator[None]:
    """Make termination signals stop all child runs and then raise KeyboardInterrupt. Use only in the main thread."""
    last_s = -math.inf

    def stop_runs(_number: int, _frame: object) -> None:
        nonlocal last_s
        note_interruption()
        previous_s, last_s = last_s, time.monotonic()
        if last_s - previous_s > SIGNAL_DEBOUNCE_S:
            _children.stop_all()
            raise KeyboardInterrupt

    handled = [number for number in SIGNALS if signal.getsignal(number) is not signal.SIG_IGN]  # keeps signals ignored under `&`
    old_handlers = {number: signal.signal(number, stop_runs) for number in handled}
    try:
        with interrupt_on_hangup():
            yield
    finally:
        for number, handler in old_handlers.items():
            signal.signal(number, handler)
        _children.stopping = False


def run_in_subprocess(plan: Plan, html: bool = True, confirmed: bool = False) -> ChildResult:
    """Run a plan in a child process. A run that exceeds its deadline is healed, stopped and reported.

    Outside the main thread, call this within `forward_signals`. `html` also writes report.html, which takes a quarter of a short run's CPU
    time. `confirmed` says that the user has agreed to the writes of a run by URL.
    """
    with tempfile.TemporaryDirectory(prefix=get_temporary_prefix()) as scratch:
        path = Path(scratch) / "plan.toml"
        write_plan(plan, path)
        # The file has the URLs without their credentials, so they are passed as the user passed them: as arguments.
        arguments = [str(path), *plan.urls, *([] if html else ["--no-html"]), *(["--yes"] if confirmed else [])]
        if plan.admission.allow_faults:  # consent is never stored in a plan's file
            arguments += [ALLOW_FAULTS, ",".join(plan.admission.allow_faults)]
        limit_s = plan.healthy + plan.max_fault_phase_s + plan.check_timeout + SLACK_S
        if plan.compose_files or split_compose_files(plan.compose):
            return run_arguments(arguments, limit_s + COPY_SLACK_S, removes_copy=not plan.keep)
        return run_arguments(arguments, limit_s)


def run_arguments(arguments: Sequence[str], limit_s: float, cwd: str | None = None, removes_copy: bool = False) -> ChildResult:
    """Execute `splitbrain run` with these arguments in the folder `cwd`, locally or through the runner set by `use_runner`."""
    if _remote_runner is not None:
        return _remote_runner(arguments, limit_s)
    if threading.current_thread() is threading.main_thread():
        # Use a helper thread. In the main thread, a signal handled between starting and registering the child would miss it.
        with forward_signals(), ThreadPoolExecutor(1) as pool:
            run = pool.submit(run_arguments, arguments, limit_s, cwd, removes_copy)
            while not run.done():
                wait([run], RECOUNT_INTERVAL_S)  # a signal that comes just before a wait is handled only after it
            return run.result()
    return run_child(arguments, limit_s, cwd, removes_copy)


def run_child(arguments: Sequence[str], limit_s: float, cwd: str | None = None, removes_copy: bool = False) -> ChildResult:
    """Execute `splitbrain run` with these arguments on this machine. Must not be called in the main thread.

    With `removes_copy`, its copy of a Compose file is removed even if the run is killed.
    """
    child = _children.start([sys.executable, "-P", "-m", "splitbrain", "run", *arguments, "--quiet", "--json"], cwd)
    if child is None:
        return ChildResult(EXIT_INTERRUPTED, {}, "interrupted before it began")
    if not removes_copy:
        return _await_child(child, limit_s)
    from splitbrain.harness.clusters.docker.copies.orphans import remove_orphans_afterwards

    with remove_orphans_afterwards(child.pid, lambda line: print(escape_lines(line), file=sys.stderr, flush=True)):
        return _await_child(child, limit_s, prints_progress=True)


def _await_child(child: subprocess.Popen[str], limit_s: float, prints_progress: bool = False) -> ChildResult:
    try:
        out, err = child.communicate(timeout=limit_s)
    except subprocess.TimeoutExpired:
        child.terminate()
        child.communicate()
        # its exit code says interrupted, but the user did not interrupt it
        return ChildResult(EXIT_UNKNOWN, {}, f"the run did not finish within {limit_s:g} s")
    finally:
        _children.unregister(child)
    lines = out.strip().splitlines()
    try:
        results = msgspec.json.decode(lines[-1]) if lines else {}
    except msgspec.DecodeError:
        results = {}
    if prints_progress and (child.returncode < 0 or ERROR_PREFIX in err):  # what came before is no part of the reason
        err = f"\n{err}".partition(f"\n{ERROR_PREFIX}")[2]
    signalled = [f"the run was killed by signal {-child.returncode}"] if child.returncode < 0 else []
    return ChildResult(
        _to_exit_code(child.returncode), results, "\n".join([*strip_error_prefix(err).strip().splitlines(), *signalled][-3:])
    )


def _to_exit_code(code: int) -> int:
    """Convert a child's return code to a run's exit code. It is negative if a signal arrived before the child installed its handler."""
    return code if code >= 0 else EXIT_INTERRUPTED if -code in SIGNALS else EXIT_INTERNAL


def merge_plans(plan: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Any]:
    """Merge `other` over a plan's mapping. Nested tables are merged one level deep."""
    merged = dict(plan)
    for key, value in other.items():
        base_value = merged.get(key)
        merged[key] = {**base_value, **value} if isinstance(value, Mapping) and isinstance(base_value, Mapping) else value
    return merged
