"""Keeps a check from waiting for the compiler when the plain path is faster, and from taking the plain path when compiling is faster.

The kernels for one kind of history take 10 to 30 s to compile, and the plain path takes about a second for 10 MB. Neither time can be
predicted within 20 %, so both are tried at once:

1. The check starts with cached kernels. Usually they are all there, and that is all.
2. If one is missing, a child process (the *compiler*) does the same check, and compiles what it needs. Each finished kernel stays cached.
   It compiles at a low priority, so as to slow neither the plain path nor another test.
3. Meanwhile this process starts again on the plain path. The first to decide the history answers, and the compiler is killed.

Invariant: the verdict is the one that compiled code gives. The two paths differ only in what they can decide within the budget, so if the
plain path leaves anything undecided, it waits for the compiler's results.

A short check ends before a large kernel is finished, so a series of them would never get it. Such a check requests a compiler that works
after the command has ended (background_compiler.py). No compiler runs beside a run's load, unless a verdict needs it.
"""

from __future__ import annotations

import os
import resource
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from selectors import EVENT_READ, DefaultSelector
from typing import TypeVar

from splitbrain.harness.check.jobs import background_compiler, budget
from splitbrain.harness.check.jobs.background_compiler import COMPILER_MEMORY
from splitbrain.harness.check.jobs.case import STATS, Case
from splitbrain.harness.compiled import policy
from splitbrain.harness.compiled.policy import NotCompiled, Policy, apply_policy
from splitbrain.harness.core.errors import HistoryError, UsageError
from splitbrain.harness.core.util import live_runs, memory
from splitbrain.harness.core.util.child_process import fork_with_pipe
from splitbrain.harness.history.pipes import get_kept_bytes, keep_pipes
from splitbrain.harness.store.results import Results

# Sizes are those of `_estimate_size`.
MAX_PLAIN_BYTES = 400 * memory.MB  # from here on, compiling is faster than the plain path for every kind of history
MIN_TAKEOVER_BYTES = 100 * memory.MB  # from here on, compiling may be faster, so the check's compiler replaces the background compiler
BYTES_PER_LINE = 100  # a shorter line costs the plain path as much as one of this length
RACE_MEMORY_FACTOR = 20  # both paths together need this multiple of the size, plus COMPILER_MEMORY
MIN_PLAIN_TIME_S = 1.0  # kernels would not speed up a shorter check
EXIT_TIMEOUT_S = 2.0  # for the checkers of a killed compiler to end
# These reasons for `unknown` lie in what was recorded, so compiled code would give them too.
RECORDING_REASONS = frozenset(
    {
        "ambiguous-history",
        "malformed-history",
        "no-final-read",
        "no-real-time",
        "not-healed",
        "nothing-observed",
        "other-model",
        "replicas-not-compared",
        "replicas-unsettled",
    }
)
T = TypeVar("T")


class _Overtaken(BaseException):
    """The compiler has decided the history, so the plain path can stop."""


def check_soonest(
    path: Path, read: Callable[[], Case], check: Callable[[Case], Results], precheck: Callable[[Case], Results | None] | None
) -> tuple[Case, Results]:
    """Return `read()` and its `check`, whichever way is faster. Either may be called more than once.

    The compiler calls `precheck` instead of `check`, which may return None to only compile. Without it, no compiler is started.
    """
    if (mode := policy.get_mode()) not in policy.MODES:
        raise UsageError(f"{policy.MODE_VARIABLE} is {mode!r}", way_out=f"unset it, or set it to one of {', '.join(policy.MODES)}")
    policy.set_policy(None)

    def read_and_check() -> tuple[Case, Results]:
        case = read()
        return case, check(case)

    if not _may_choose_path(path):
        return read_and_check()
    with keep_pipes():
        with suppress(NotCompiled), apply_policy(Policy.TRY):
            return read_and_check()
        if (size := _estimate_size(path)) < MAX_PLAIN_BYTES:
            races = precheck is not None and _should_race(size)
            if races and background_compiler.is_running():
                background_compiler.stop()
            with closing(_Compiler(read, precheck if races else None)) as compiler:
                if (outcome := _race(read, check, compiler)) is not None:
                    return outcome
        return read_and_check()


def convert_soonest(path: Path, convert: Callable[[], T]) -> T:
    """Return `convert()`, which reads `path` and may be called again. Missing kernels are compiled only if the file is very large."""
    if not _may_choose_path(path):
        return convert()
    with keep_pipes():
        with suppress(NotCompiled), apply_policy(Policy.TRY):
            return convert()
        if _estimate_size(path) >= MAX_PLAIN_BYTES:
            return convert()
        start = _measure_cpu_time()
        with apply_policy(Policy.PLAIN):
            converted = convert()
        _request_compiler_if_slow(start, [])
        return converted


def _may_choose_path(path: Path) -> bool:
    """Return whether the user has left the choice open, and the history can be read again, which a terminal's input cannot."""
    return policy.get_mode() in ("auto", "foreground") and (path.is_file() or path.is_dir() or path.is_fifo())


def _should_race(size: int) -> bool:
    """Return whether a compiler should run beside the plain path, for a history of this size."""
    if not background_compiler.has_spare_core() or live_runs.is_any_run_live():
        return False
    if size < MIN_TAKEOVER_BYTES and background_compiler.is_running():  # it would only repeat that one's work
        return False
    return size * RACE_MEMORY_FACTOR + COMPILER_MEMORY < memory.measure_free_memory().size


def _request_compiler_if_slow(start: float, checker_names: list[str]) -> None:
    if _measure_cpu_time() - start >= MIN_PLAIN_TIME_S:
        background_compiler.request_compiler(checker_names)


def _race(read: Callable[[], Case], check: Callable[[Case], Results], compiler: _Compiler) -> tuple[Case, Results] | None:
    """Take the plain path while the compiler runs. Return None if the history must be read and checked again with kernels."""
    start, case = _measure_cpu_time(), None

    def stop_if_overtaken() -> None:
        if case is not None and (results := compiler.get_results(case, timeout_s=0)) is not None and _is_decided(case, results):
            raise _Overtaken

    try:
        with apply_policy(Policy.PLAIN), budget.call_while_waiting(stop_if_overtaken):
            case = read()
            stop_if_overtaken()
            results = check(case)
        if _is_decided(case, results):
            _request_compiler_if_slow(start, [spec.name for spec in case.specs])
            policy.set_policy(Policy.PLAIN)  # until the next check: what the command does with these results must not compile either
            return case, results
    except (_Overtaken, MemoryError):
        pass
    except HistoryError as error:
        if not isinstance(error, memory.TooLargeError) and not isinstance(error.__cause__, MemoryError):  # arrays need less memory
            raise
    if compiler.is_running():
        policy.announce_compilation()
    if case is None:
        compiler.wait(None)
    elif (compiled_results := compiler.get_results(case, timeout_s=None)) is not None:
        return case, compiled_results
    return None


def _is_decided(case: Case, results: Results) -> bool:
    """Return whether the other path could not say more. A checker of the run's faults or of counts is `unknown` for the same reasons."""
    model_checkers = {spec.name for spec in case.clients_only().specs} - {STATS.name} if results.valid is not True else set()
    for name, entry in results.checkers.items():
        if entry["valid"] != "unknown":
            continue
        codes = set(entry.get("codes", ()))
        if budget.STOPPED in codes:
            return False
        is_due_to_recording = bool(codes) and codes <= RECORDING_REASONS
        if name in model_checkers and not is_due_to_recording:
            return False
    return True


def _measure_cpu_time() -> float:
    """Return the CPU seconds of this process and its finished children. By wall time, any check would seem slow on a busy machine."""
    return sum(usage.ru_utime + usage.ru_stime for usage in map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)))


def _estimate_size(path: Path) -> int:
    """Return the size of a JSON history that would take the plain path about as long as this file, folder or pipe."""
    from splitbrain.harness.history.read import JEPSEN_FILES

    if (data := get_kept_bytes(path)) is not None:
        return _weigh_lines(len(data), data[: memory.HEAD_BYTES])
    with suppress(OSError):
        files = [path] if path.is_file() else [path / name for name in ("history.jsonl", *JEPSEN_FILES) if (path / name).is_file()][:1]
        if files := files or [file for file in path.iterdir() if file.is_file()]:
            with files[0].open("rb") as file:
                head = file.read(memory.HEAD_BYTES)
            return _weigh_lines(sum(file.stat().st_size for file in files), head)
    return 0


def _weigh_lines(size: int, head: bytes) -> int:
    """Return the size that a text with this beginning would have if its lines were at least BYTES_PER_LINE long."""
    return int(size * max(1, head.count(b"\n") * BYTES_PER_LINE / (len(head) + 1)))


class _Compiler:
    """A child process that reads and checks the history with kernels. Without `check`, or if it cannot start, it has no results."""

    def __init__(self, read: Callable[[], Case], check: Callable[[Case], Results | None] | None) -> None:
        self.pid, self.pipe = 0, -1
        self.answer: tuple[int, Results | None] = (0, None)  # the length of the history that it read, and its results
        if check is not None:
            with suppress(OSError):  # a limit on processes
                self.pid, self.pipe = fork_with_pipe(partial(_run_compiler, read, check))

    def is_running(self) -> bool:
        """Return whether the child has not answered yet."""
        return self.pipe >= 0

    def get_results(self, case: Case, timeout_s: float | None) -> Results | None:
        """Return the child's results if it has some in time, and if they are about the same history: the file may be growing."""
        self.wait(timeout_s)
        length, results = self.answer
        return results if results is not None and length == len(case.history) else None

    def wait(self, timeout_s: float | None) -> None:
        """Receive the child's answer, if it begins in time."""
        if self.is_running() and _is_readable(self.pipe, timeout_s):
            import pickle

            read_fd, self.pipe = self.pipe, -1
            with os.fdopen(read_fd, "rb") as pipe, suppress(EOFError, pickle.UnpicklingError):  # it failed, or was killed
                self.answer = pickle.load(pipe)

    def close(self) -> None:
        """Kill the child, and wait until it and its checkers are gone."""
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
        if self.is_running():
            # Its checkers die with it and hold the pipe too, so the end of the file shows that they have.
            while _is_readable(self.pipe, EXIT_TIMEOUT_S) and os.read(self.pipe, 1 << 20):
                pass
            os.close(self.pipe)


def _is_readable(fd: int, timeout_s: float | None) -> bool:
    with DefaultSelector() as selector:
        selector.register(fd, EVENT_READ)
        return bool(selector.select(timeout_s))


def _exit_when_a_run_starts() -> None:
    while not live_runs.is_any_run_live():
        time.sleep(background_compiler.POLL_INTERVAL_S)
    os._exit(1)


def _run_compiler(read: Callable[[], Case], check: Callable[[Case], Results | None], write_fd: int) -> None:
    """In the child: check the history and send the results. If anything fails, send nothing: the parent meets the same error."""
    import pickle

    policy.in_background = True
    threading.Thread(target=_exit_when_a_run_starts, daemon=True).start()
    # Whatever it prints, the parent prints too. Under pytest the streams are not descriptors 1 and 2.
    with open(os.devnull, "w") as nowhere, os.fdopen(write_fd, "wb") as pipe:
        sys.stdout = sys.stderr = nowhere
        os.dup2(nowhere.fileno(), 1)
        os.dup2(nowhere.fileno(), 2)
        case = read()
        pickle.dump((len(case.history), check(case)), pipe)
