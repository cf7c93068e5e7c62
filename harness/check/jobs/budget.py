"""Runs each checker in a forked child with a time and memory limit, so that one that fails does not affect the others.

A checker may raise, run for hours inside C code, or use all memory. Each of these gives `unknown` with the reason. The child shares the
history and its columns without copying, and sends its verdict back through a pipe.

The time and memory that a child spends on compiling kernels do not count, so that a verdict does not depend on what is cached.
"""

from __future__ import annotations

import contextlib
import gc
import os
import resource
import selectors
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec

from splitbrain.harness.compiled import policy
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.util import memory
from splitbrain.harness.core.util.child_process import fork_with_pipe
from splitbrain.harness.core.util.platforms import is_linux
from splitbrain.harness.core.verdicts.verdict import Verdict

MEMORY_POLL_S = 0.2  # interval between checks of free memory
IN_PROCESS_TIMEOUT_S = 2.0  # for a job that runs without a child, in an expendable process
STOPPED = "checker-stopped"  # the code of every reason why a checker did not finish
OUT_OF_MEMORY, MEMORY_HINT = "the checker exceeded its memory limit of {} MB", "raise it with --memory"
# A child sends these before its verdict. JSON never contains such bytes.
COMPILING, COMPILED, NOT_COMPILED = b"\x01", b"\x02", b"\x03"
_while_waiting: ContextVar[Callable[[], None]] = ContextVar("called while jobs run", default=lambda: None)
expendable = False  # True in a worker of many_files.py that may die instead of giving a verdict, because another worker then retries


class Job(NamedTuple):
    """A checker to run: its name in results.json, and the call (`judge`). If `pure`, it changes nothing that a later job could see."""

    name: str
    judge: Callable[[], Verdict]
    pure: bool = False


@dataclass
class _Child:
    """A running job: its process, its deadline on the monotonic clock, and the bytes of its verdict received so far."""

    job: Job
    pid: int
    deadline: float
    chunks: list[bytes] = field(default_factory=list)
    time_left: float = 0.0  # while it compiles and has no deadline
    base_bytes: int = 0  # resident memory that does not count, for `_exceeds_memory`; 0 until it is measured

    def receive(self, chunk: bytes) -> None:
        """Take what the child has sent. Raise NotCompiled if it lacks a kernel."""
        while (message := chunk[:1]) in (COMPILING, COMPILED, NOT_COMPILED):
            chunk = chunk[1:]
            if message == NOT_COMPILED:
                raise policy.NotCompiled
            if message == COMPILING:
                self.time_left, self.deadline = self.deadline - time.monotonic(), float("inf")
            else:
                self.deadline = time.monotonic() + self.time_left
                self.base_bytes = 0 if is_linux() else memory.measure_resident_memory(self.pid)
        self.chunks.append(chunk)


@contextlib.contextmanager
def call_while_waiting(callback: Callable[[], None]) -> Iterator[None]:
    """Have `run_jobs` call `callback` every MEMORY_POLL_S. If it raises, the jobs are killed."""
    token = _while_waiting.set(callback)
    try:
        yield
    finally:
        _while_waiting.reset(token)


def run_jobs(jobs: Sequence[Job], timeout_s: float, memory_mb: int, at_once: int = 2) -> dict[str, Verdict]:
    """Run each job in its own child, `at_once` at a time, and return the verdicts by name in the order given.

    Each child gets `timeout_s` of wall time and `memory_mb` beyond the shared memory. A job that raises or is stopped gets `unknown`.
    """
    if expendable and all(job.pure for job in jobs):
        return {job.name: _run_in_process(job, min(timeout_s, IN_PROCESS_TIMEOUT_S), memory_mb) for job in jobs}
    return _run_in_children(jobs, timeout_s, memory_mb, at_once)


def _run_in_children(jobs: Sequence[Job], timeout_s: float, memory_mb: int, at_once: int) -> dict[str, Verdict]:
    queued, verdicts = list(jobs)[::-1], {}
    with selectors.DefaultSelector() as selector:
        try:
            # The selector holds one pipe for each running child.
            while queued or selector.get_map():
                while queued and len(selector.get_map()) < at_once:
                    _start_child(queued.pop(), timeout_s, memory_mb, selector)
                for name, verdict in _collect(selector, timeout_s, memory_mb):
                    verdicts[name] = verdict
                _while_waiting.get()()
        finally:  # the caller may survive Ctrl-C, as pytest does, so no child may be left
            for key in list(selector.get_map().values()):
                os.kill(key.data.pid, signal.SIGKILL)
                _reap_child(selector, key.fd, key.data, Verdict("unknown"), memory_mb)
    return {job.name: verdicts[job.name] for job in jobs}


def _run_in_process(job: Job, timeout_s: float, memory_mb: int) -> Verdict:
    """Run a job without forking, which would take longer than checking a small history. Any unexpected failure ends the process."""
    limits = resource.getrlimit(resource.RLIMIT_DATA)
    try:
        # The default action of SIGALRM kills the process, which also stops a checker that is inside C code.
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_REAL, max(timeout_s, 1e-6))  # 0 would be no limit
        _limit_memory(memory_mb)
        return msgspec.json.decode(msgspec.json.encode(job.judge(), enc_hook=str), type=Verdict)  # as if it had come through a pipe
    except SplitbrainError as error:
        return _verdict_from_error(error)
    except BaseException:
        os._exit(1)
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_DATA, limits)


def _start_child(job: Job, timeout_s: float, memory_mb: int, selector: selectors.BaseSelector) -> None:
    pid, read_fd = fork_with_pipe(partial(_run_child, job, memory_mb))
    selector.register(read_fd, selectors.EVENT_READ, _Child(job, pid, time.monotonic() + timeout_s))


def _run_child(job: Job, memory_mb: int, write_fd: int) -> None:
    """In the child: run the job, and send its verdict."""
    try:
        _prepare_child(memory_mb)
        policy.around_compilation = partial(_suspend_limits, write_fd)
        payload = msgspec.json.encode(job.judge(), enc_hook=str)
    except policy.NotCompiled:
        payload = NOT_COMPILED
    except SplitbrainError as error:
        payload = msgspec.json.encode(_verdict_from_error(error))
    except MemoryError:
        payload = _encode_unknown(OUT_OF_MEMORY.format(memory_mb), hint=MEMORY_HINT)
    except RecursionError:
        payload = _encode_unknown("the history is nested too deeply for the checker")
    except BaseException as error:  # whatever a checker does, the others must go on
        payload = _encode_unknown("the checker failed", f"{type(error).__name__}: {error}{_format_location(error)}")
    while payload:
        payload = payload[os.write(write_fd, payload) :]


def _prepare_child(memory_mb: int) -> None:
    with contextlib.suppress(OSError):  # if memory runs out, the OOM killer should pick this process, not the parent
        Path("/proc/self/oom_score_adj").write_text("1000")
    _limit_memory(memory_mb)
    _while_waiting.set(lambda: None)
    gc.set_threshold(100_000, 50, 1000)  # millions of new objects, hardly any of them garbage


@contextlib.contextmanager
def _suspend_limits(write_fd: int) -> Iterator[None]:
    """In the child: stop the clock and lift the memory limit for a compilation. Then raise the limit by what the compiler holds."""
    os.write(write_fd, COMPILING)
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    left_mb = None
    with contextlib.suppress(OSError, ValueError):
        if soft != hard:
            left_mb = max(0, soft - _compute_data_limit(0)) >> 20
            resource.setrlimit(resource.RLIMIT_DATA, (hard, hard))
    try:
        yield
    finally:
        if left_mb is not None:
            _limit_memory(left_mb)
        os.write(write_fd, COMPILED)


def _encode_unknown(headline: str, detail: str = "", hint: str = "") -> bytes:
    return msgspec.json.encode(Verdict.unknown(STOPPED, headline, detail.encode(errors="backslashreplace").decode(), hint))


def _limit_memory(memory_mb: int) -> None:
    """Limit this process's further memory. Do nothing if there is no /proc or the limit cannot be set."""
    with contextlib.suppress(OSError, ValueError, OverflowError):
        resource.setrlimit(resource.RLIMIT_DATA, (_compute_data_limit(memory_mb), resource.getrlimit(resource.RLIMIT_DATA)[1]))


def _verdict_from_error(error: SplitbrainError) -> Verdict:
    """Return an `unknown` verdict with the error's message, on one line, as its reason."""
    return Verdict.from_error("checker-refused", error)


def _format_location(error: BaseException) -> str:
    traceback = error.__traceback__
    while traceback is not None and traceback.tb_next is not None:
        traceback = traceback.tb_next
    if traceback is None:
        return ""
    code = traceback.tb_frame.f_code
    return f" ({os.path.basename(os.path.dirname(code.co_filename))}/{os.path.basename(code.co_filename)}:{traceback.tb_lineno})"


def _compute_data_limit(memory_mb: int) -> int:
    """Return the process's current data size plus the budget, in bytes, capped by what `ulimit -d` allows."""
    used_kb = 0
    with open("/proc/self/status") as status:
        for line in status:
            if line.startswith("VmData:"):
                used_kb = int(line.split()[1])
    limit, hard = (used_kb << 10) + (memory_mb << 20), resource.getrlimit(resource.RLIMIT_DATA)[1]
    return limit if hard == resource.RLIM_INFINITY else min(limit, hard)


def _collect(selector: selectors.BaseSelector, timeout_s: float, memory_mb: int) -> list[tuple[str, Verdict]]:
    """Wait until a child sends data, exits, or exceeds its time. Return the verdicts of those that ended."""
    children = {key.fd: key.data for key in selector.get_map().values()}
    wait_s = max(0.0, min(child.deadline for child in children.values()) - time.monotonic())
    ended: list[tuple[str, Verdict]] = []
    readable = selector.select(min(wait_s, MEMORY_POLL_S))
    for key, _ in readable:
        chunk = os.read(key.fd, 1 << 20)
        if chunk:
            key.data.receive(chunk)
        else:
            # End of file: the child has exited.
            ended.append(_reap_child(selector, key.fd, key.data, None, memory_mb))
            children.pop(key.fd)
    if children and not readable and memory.is_memory_low():  # kill the largest child, but only if none is about to finish
        fd, child = max(children.items(), key=lambda pair: _measure_private_memory(pair[1].pid))
        os.kill(child.pid, signal.SIGKILL)
        limit_text = memory.measure_free_memory().bound
        reason, hint = f"the checker was stopped before memory ran out ({limit_text})", "check a smaller history, or provide more memory"
        ended.append(_reap_child(selector, fd, children.pop(fd), Verdict.unknown(STOPPED, reason, hint=hint), memory_mb))
    for fd, child in children.items():
        if time.monotonic() >= child.deadline:
            os.kill(child.pid, signal.SIGKILL)
            reason, hint = f"the checker timed out after {timeout_s:g} s", "raise the limit with --timeout"
            ended.append(_reap_child(selector, fd, child, Verdict.unknown(STOPPED, reason, hint=hint), memory_mb))
        elif not readable and not is_linux() and _exceeds_memory(child, memory_mb):
            os.kill(child.pid, signal.SIGKILL)
            verdict = Verdict.unknown(STOPPED, OUT_OF_MEMORY.format(memory_mb), hint=MEMORY_HINT)
            ended.append(_reap_child(selector, fd, child, verdict, memory_mb))
    return ended


def _exceeds_memory(child: _Child, memory_mb: int) -> bool:
    """Return whether a child has outgrown its parent by more than the budget. macOS cannot limit a process's memory, so it is polled."""
    if child.deadline == float("inf"):  # it is compiling
        return False
    child.base_bytes = child.base_bytes or memory.measure_resident_memory(os.getpid())
    return memory.measure_resident_memory(child.pid) - child.base_bytes > memory_mb * memory.MB


def _measure_private_memory(pid: int) -> int:
    """Return a process's private resident memory, in pages."""
    try:
        resident, shared = Path(f"/proc/{pid}/statm").read_text().split()[1:3]
    except (OSError, ValueError):
        return 0
    return int(resident) - int(shared)


def _reap_child(selector: selectors.BaseSelector, fd: int, child: _Child, verdict: Verdict | None, memory_mb: int) -> tuple[str, Verdict]:
    """Wait for a child that has exited or was killed. Return its job's name, and the given verdict or else the one that it sent."""
    selector.unregister(fd)
    os.close(fd)
    _, status = os.waitpid(child.pid, 0)
    if verdict is None:
        try:
            verdict = msgspec.json.decode(b"".join(child.chunks), type=Verdict)
        except msgspec.DecodeError:
            exit_cause = f"signal {os.WTERMSIG(status)}" if os.WIFSIGNALED(status) else f"exit code {os.waitstatus_to_exitcode(status)}"
            oom_note = ", possibly from the out-of-memory killer" if status == signal.SIGKILL else ""
            verdict = Verdict.unknown(STOPPED, f"the checker's process ended by {exit_cause}{oom_note} (memory limit: {memory_mb} MB)")
    return child.job.name, verdict
