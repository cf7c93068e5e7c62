"""The limits that a checker's process sets on itself. The job runs in the test's process here, with a made-up operating system."""

import io
import os
import resource
import signal
from types import SimpleNamespace
from unittest.mock import MagicMock, call

import pytest

from splitbrain.harness.check.jobs import budget
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.compiled import policy
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.verdicts.verdict import Verdict

MB = 1 << 20
UNLIMITED = resource.RLIM_INFINITY
pytestmark = pytest.mark.forks


class Exited(BaseException):
    """The process has ended with the exit code in its argument."""


class System:
    """A process that uses `used_mb`. `limits` has each (soft, hard) limit that its data has had."""

    def __init__(self, monkeypatch):
        self.used_mb, self.limits, self.forks = 30, [(UNLIMITED, UNLIMITED)], 0
        self.signal, self.path = MagicMock(SIGALRM=signal.SIGALRM, SIG_DFL=signal.SIG_DFL, ITIMER_REAL=signal.ITIMER_REAL), MagicMock()
        limits = SimpleNamespace(RLIMIT_DATA="data", RLIM_INFINITY=UNLIMITED, getrlimit=self.get_limit, setrlimit=self.set_limit)
        processes = SimpleNamespace(**vars(os) | {"waitpid": lambda pid, options: (pid, 0), "kill": MagicMock(), "_exit": self.exit})
        replaced = {"resource": limits, "os": processes, "signal": self.signal, "Path": self.path, "gc": MagicMock()}
        for name, value in (replaced | {"fork_with_pipe": self.fork}).items():
            monkeypatch.setattr(budget, name, value)
        monkeypatch.setattr(budget, "open", self.open, raising=False)
        monkeypatch.setattr(policy, "around_compilation", policy.around_compilation)  # a child replaces it

    def get_limit(self, kind):
        assert kind == "data"
        return self.limits[-1]

    def set_limit(self, kind, limit):
        assert kind == "data"
        self.limits.append(limit)

    def open(self, path):
        assert path == "/proc/self/status"
        return io.StringIO(f"VmSize: 1 kB\nVmData: {self.used_mb * 1024} kB\nVmStk: 1 kB\n")

    def exit(self, code):
        raise Exited(code)

    def fork(self, function):
        self.forks += 1
        reading, writing = os.pipe()
        function(writing)
        os.close(writing)
        return "a pid", reading


@pytest.fixture
def system(monkeypatch):
    return System(monkeypatch)


def judge(function, timeout_s=600, pure=False):
    return run_jobs([Job("checker", function, pure)], timeout_s, 100)["checker"]


def raise_(error):
    def fail():
        raise error

    return fail


def find_nothing():
    return Verdict(True, facts={"range": range(2)})


FOUND_NOTHING = Verdict(True, facts={"range": "range(0, 2)"})  # what JSON lacks is sent as text


@pytest.mark.parametrize(("hard", "soft"), [(UNLIMITED, 130 * MB), (131 * MB, 130 * MB), (129 * MB, 129 * MB)])
def test_a_child_limits_its_further_memory_and_offers_itself_to_the_oom_killer(system, hard, soft):
    system.limits = [(hard, hard)]
    assert (judge(find_nothing), system.limits[1:]) == (FOUND_NOTHING, [(soft, hard)])
    assert system.path.mock_calls == [call("/proc/self/oom_score_adj"), call().write_text("1000")]


@pytest.mark.parametrize("error", [OSError(), ValueError(), OverflowError()])
def test_a_limit_that_cannot_be_set_does_not_stop_a_checker(system, error):
    budget.resource.setrlimit, system.path.side_effect = MagicMock(side_effect=error), OSError()
    assert judge(find_nothing) == FOUND_NOTHING


@pytest.mark.parametrize(("used_mb", "limit_mb"), [(50, 580), (131, 500)])
def test_the_memory_of_the_compiler_is_added_to_what_was_left(system, used_mb, limit_mb):
    def compile_():
        system.used_mb = used_mb
        with policy.around_compilation():
            system.used_mb = 500
        return find_nothing()

    assert judge(compile_) == FOUND_NOTHING
    assert system.limits[2:] == [(UNLIMITED, UNLIMITED), (limit_mb * MB, UNLIMITED)]


def stop(headline, detail="", hint=""):
    return Verdict.unknown("checker-stopped", headline, detail, hint)


REFUSAL = UsageError("no such model", way_out="name another")
REFUSED = Verdict.unknown("checker-refused", "no such model", hint="name another")
PLACE = f"jobs/test_checker_budget_guards.py:{raise_(None).__code__.co_firstlineno + 1}"


@pytest.mark.parametrize(
    ("error", "verdict"),
    [
        (REFUSAL, REFUSED),
        (MemoryError(), stop("the checker exceeded its memory limit of 100 MB", hint="raise it with --memory")),
        (RecursionError(), stop("the history is nested too deeply for the checker")),
        (ValueError("a \udc80"), stop("the checker failed", rf"ValueError: a \udc80 ({PLACE})")),
    ],
)
def test_a_child_sends_why_its_checker_failed(system, error, verdict):
    assert judge(raise_(error)) == verdict


def test_a_child_that_lacks_a_kernel_sends_no_verdict(system):
    with pytest.raises(policy.NotCompiled):
        judge(raise_(policy.NotCompiled()))
    budget.os.kill.assert_called_once_with("a pid", system.signal.SIGKILL)


@pytest.mark.parametrize(("timeout_s", "alarm_s"), [(600, 2), (1, 1), (0, 1e-6)])
@pytest.mark.parametrize(("function", "verdict"), [(find_nothing, FOUND_NOTHING), (raise_(REFUSAL), REFUSED)])
def test_an_expendable_process_checks_without_a_child_and_lifts_its_limits_again(
    system, monkeypatch, timeout_s, alarm_s, function, verdict
):
    monkeypatch.setattr(budget, "expendable", True)
    assert (judge(function, timeout_s, pure=True), system.forks) == (verdict, 0)
    alarms = [call.setitimer(signal.ITIMER_REAL, seconds) for seconds in (alarm_s, 0)]
    assert system.signal.mock_calls == [call.signal(signal.SIGALRM, signal.SIG_DFL), *alarms]
    assert system.limits[1:] == [(130 * MB, UNLIMITED), (UNLIMITED, UNLIMITED)]


def test_an_expendable_process_ends_at_a_bug_and_forks_for_a_users_checker(system, monkeypatch):
    assert (judge(find_nothing, pure=True), system.forks) == (FOUND_NOTHING, 1)
    monkeypatch.setattr(budget, "expendable", True)
    with pytest.raises(Exited, match="1"):
        judge(raise_(KeyError()), pure=True)
    run_jobs([Job("builtin", find_nothing, True), Job("own", find_nothing)], 600, 100)
    assert system.forks == 3
