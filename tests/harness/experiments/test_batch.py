"""Child runs receive the command's termination signal even while starting, and a hanging run is reported as such."""

import os
import signal
import subprocess
import sys
import time

import pytest

from splitbrain.harness.core.errors import EXIT_UNKNOWN
from splitbrain.harness.experiments import batch
from splitbrain.harness.store.plan import Plan

PLAN = Plan(target="quorum_store")


@pytest.fixture
def begun(monkeypatch):
    """The started children. Each sleeps instead of executing a run."""
    children, popen = [], subprocess.Popen

    def begin(_command, **options):
        children.append(popen([sys.executable, "-c", "import time; time.sleep(60)"], **options))
        return children[-1]

    monkeypatch.setattr(subprocess, "Popen", begin)
    yield children
    for child in children:
        child.kill()
        child.wait()


def signal_process(number):
    os.kill(os.getpid(), number)


@pytest.mark.parametrize("send", [signal_process, signal.raise_signal], ids=["wakes the main thread", "leaves it waiting"])
@pytest.mark.parametrize("number", batch.SIGNALS)
def test_signal_during_child_start_is_forwarded_as_sigterm(begun, monkeypatch, number, send):
    monkeypatch.setattr(batch, "RECOUNT_INTERVAL_S", 0.01)
    begin = subprocess.Popen

    def begin_and_be_told(command, **options):
        child = begin(command, **options)
        send(number)
        time.sleep(0.05)  # the main thread is told meanwhile
        return child

    monkeypatch.setattr(subprocess, "Popen", begin_and_be_told)
    before = signal.signal(number, signal.default_int_handler)  # under nohup a signal is ignored, and so it would be here
    try:
        with pytest.raises(KeyboardInterrupt):
            batch.run_in_subprocess(PLAN)
    finally:
        signal.signal(number, before)
    assert [child.wait(5) for child in begun] == [-signal.SIGTERM]


def test_run_past_its_deadline_is_terminated_and_reported_as_unknown(begun, monkeypatch):
    monkeypatch.setattr(batch, "SLACK_S", 0.1 - PLAN.healthy - PLAN.time_limit - PLAN.check_timeout)
    assert batch.run_in_subprocess(PLAN) == (EXIT_UNKNOWN, {}, "the run did not finish within 0.1 s")
    assert [child.returncode for child in begun] == [-signal.SIGTERM]
