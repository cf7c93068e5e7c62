"""A checker or a run whose process fails gets no verdict, and the reason says what happened."""

import os
import resource
import signal
import sys
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.jobs import budget
from splitbrain.harness.check.jobs.budget import Job, call_while_waiting, run_jobs
from splitbrain.harness.compiled import policy
from splitbrain.harness.core.errors import EXIT_INTERNAL, EXIT_INTERRUPTED, EXIT_UNKNOWN, EXIT_USAGE, UsageError
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict
from splitbrain.harness.run import supervise as supervising
from splitbrain.harness.run.supervise import ProcessExit, supervise

pytestmark = [pytest.mark.forks, pytest.mark.skipif(sys.platform != "linux", reason="only Linux limits a child's memory, and forks a run")]
AMPLE_S, AMPLE_MB = 600, 1000


def raise_(error):
    def fail():
        raise error

    return fail


def signal_itself(number):
    def send():
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        os.kill(os.getpid(), number)

    return send


def hang():
    time.sleep(AMPLE_S)


def judge(function, timeout_s=AMPLE_S, memory_mb=AMPLE_MB):
    return run_jobs([Job("checker", function)], timeout_s, memory_mb)["checker"]


def stop(headline, detail="", hint=""):
    return Verdict.unknown("checker-stopped", headline, detail, hint)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("function", "verdict"),
    [
        (raise_(RecursionError()), stop("the history is nested too deeply for the checker")),
        (raise_(UsageError("no such model")), Verdict.from_error("checker-refused", UsageError("no such model"))),
        (lambda: os._exit(0), stop("the checker's process ended by exit code 0 (memory limit: 1000 MB)")),
        (signal_itself(signal.SIGTERM), stop("the checker's process ended by signal 15 (memory limit: 1000 MB)")),
        (
            signal_itself(signal.SIGKILL),
            stop("the checker's process ended by signal 9, possibly from the out-of-memory killer (memory limit: 1000 MB)"),
        ),
    ],
)
def test_a_checker_that_fails_is_unknown_and_the_others_keep_their_verdicts(function, verdict):
    jobs = [Job("first", function), Job("second", lambda: Verdict(False))]
    assert list(run_jobs(jobs, AMPLE_S, AMPLE_MB, at_once=1).items()) == [("first", verdict), ("second", Verdict(False))]


@pytest.mark.parametrize("error", [KeyError("x"), SystemExit("x")])
def test_a_bug_in_a_checker_is_named_with_its_place(error):
    (reason,) = judge(raise_(error)).reasons
    assert reason == Reason("checker-stopped", "the checker failed", reason.detail)
    assert reason.detail.startswith(f"{type(error).__name__}: {error} (jobs/test_process_guards.py:")


def test_a_checker_is_stopped_when_its_time_is_over():
    assert judge(hang, timeout_s=0.01) == stop("the checker timed out after 0.01 s", hint="raise the limit with --timeout")


@pytest.mark.parametrize(
    ("size_mb", "verdict"),
    [(20, Verdict(True)), (400, stop("the checker exceeded its memory limit of 100 MB", hint="raise it with --memory"))],
)
def test_a_checker_gets_its_memory_and_no_more(size_mb, verdict):
    assert judge(lambda: Verdict(bool(bytes(size_mb << 20))), memory_mb=100) == verdict


def test_a_verdict_that_is_larger_than_a_pipe_arrives_whole():
    assert judge(lambda: stop("a" * 300_000)) == stop("a" * 300_000)


def test_compiling_counts_neither_as_time_nor_as_memory(monkeypatch):
    clock, (compiling, begun), (done, finish) = SimpleNamespace(now=0), os.pipe(), os.pipe()
    monkeypatch.setattr(budget, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(budget, "MEMORY_POLL_S", 0.005)

    def check():
        with policy.around_compilation():
            bytes(400 << 20)
            os.write(begun, b"x")
            os.read(done, 1)
        return Verdict(bool(bytes(400 << 20)))

    def pass_time():
        yield  # the parent has now read that the child compiles
        os.read(compiling, 1)
        yield
        clock.now = 1000
        yield
        os.write(finish, b"x")

    steps = pass_time()
    with call_while_waiting(lambda: next(steps, None)):
        assert judge(check, timeout_s=10, memory_mb=100).reasons[0].headline == "the checker exceeded its memory limit of 100 MB"
    for descriptor in (compiling, begun, done, finish):
        os.close(descriptor)


def test_a_missing_kernel_is_no_verdict():
    with pytest.raises(policy.NotCompiled):
        judge(raise_(policy.NotCompiled()))


def test_a_checker_is_stopped_before_the_machine_runs_out_of_memory(monkeypatch):
    monkeypatch.setattr(budget, "MEMORY_POLL_S", 0.005)
    monkeypatch.setattr(budget.memory, "is_memory_low", lambda: True)
    monkeypatch.setattr(budget.memory, "measure_free_memory", lambda: SimpleNamespace(bound="4 GB"))
    assert judge(hang) == stop(
        "the checker was stopped before memory ran out (4 GB)", hint="check a smaller history, or provide more memory"
    )


@pytest.mark.parametrize(
    ("growth_mb", "headline"), [(100, "the checker timed out after 0.05 s"), (101, "the checker exceeded its memory limit of 100 MB")]
)
def test_where_memory_cannot_be_limited_it_is_polled(monkeypatch, growth_mb, headline):
    polls, parent = [], os.getpid()
    monkeypatch.setattr(budget, "time", SimpleNamespace(monotonic=lambda: len(polls) / 100))
    monkeypatch.setattr(budget, "MEMORY_POLL_S", 0.001)
    monkeypatch.setattr(budget, "is_linux", lambda: False)
    monkeypatch.setattr(budget.memory, "measure_resident_memory", lambda pid: (50 if pid == parent else 50 + growth_mb) * budget.memory.MB)
    with call_while_waiting(lambda: polls.append(None)):
        assert judge(hang, timeout_s=0.05, memory_mb=100).reasons[0].headline == headline


def test_an_interruption_leaves_no_checker_behind(monkeypatch):
    children, fork = [], budget.fork_with_pipe
    monkeypatch.setattr(budget, "MEMORY_POLL_S", 0.001)
    monkeypatch.setattr(budget, "fork_with_pipe", lambda function: children.append(fork(function)) or children[-1])
    with pytest.raises(KeyboardInterrupt), call_while_waiting(raise_(KeyboardInterrupt())):
        run_jobs([Job(name, hang) for name in "abc"], AMPLE_S, AMPLE_MB)
    assert len(children) == 2
    for pid, _ in children:
        with pytest.raises(ChildProcessError):
            os.waitpid(pid, os.WNOHANG)


def run(main, meanwhile=None):
    return supervise(lambda enclosed: enclosed(), main, meanwhile)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("main", "code"),
    [
        (lambda: 0, 0),
        (lambda: 1, 1),
        (raise_(UsageError("no such target")), EXIT_USAGE),
        (raise_(KeyboardInterrupt()), EXIT_INTERRUPTED),
        (raise_(KeyError("a bug")), EXIT_INTERNAL),
    ],
)
def test_a_run_that_returns_or_raises_has_its_exit_code(main, code):
    ended = run(main)
    assert (ended, ended.exit_code) == (ProcessExit(code), code)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("main", "crash"),
    [
        (lambda: os._exit(0), "the run's process exited with code 0 before the run was over; a client library may have called exit()"),
        (lambda: os._exit(128), "the run's process exited with code 128 before"),
        (lambda: os._exit(EXIT_INTERRUPTED), "the run's process was killed by SIGINT"),  # but not by the user
        (signal_itself(signal.SIGKILL), "the run's process was killed by SIGKILL (Killed), possibly because memory ran out"),
        (
            signal_itself(signal.SIGSEGV),
            "the run's process was killed by SIGSEGV (Segmentation fault) in send (jobs/test_process_guards.py, line ",
        ),
    ],
)
def test_a_run_whose_process_dies_is_unknown_whatever_its_exit_code(main, crash):
    ended = run(main)
    assert (ended.code, ended.exit_code, ended.interrupted) == (None, EXIT_UNKNOWN, False)
    assert ended.crash.startswith(crash) and bool(ended.traceback) == ("SIGSEGV" in crash)


def test_the_return_of_a_fork_that_a_library_has_made_is_not_that_of_the_run():
    def main():
        if child := os.fork():
            os.waitpid(child, 0)
            os._exit(0)
        return 0

    assert run(main).code is None


def test_an_interruption_reaches_the_run_and_the_handlers_come_back(monkeypatch):
    monkeypatch.setattr(supervising, "POLL_INTERVAL_S", 0.001)
    monkeypatch.setattr(supervising, "note_interruption", lambda: None)
    handlers = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGTSTP)]
    assert run(hang, raise_(KeyboardInterrupt())) == ProcessExit(EXIT_INTERRUPTED, interrupted=True)
    assert [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGTSTP)] == handlers
    assert ProcessExit(None, interrupted=True).exit_code == EXIT_INTERRUPTED
