"""The proof of a clock fault is exact on a busy machine too."""

import os
import time

from splitbrain.nemeses.agent.clock import observe, vdso
from splitbrain.nemeses.agent.clock.observe import ClockReading
from splitbrain.nemeses.agent.processes.trial_child import sleeping_child
from testkit.nemeses.lab import needs_lab

HOUR_NS = 3600 * 10**9


@needs_lab
def test_a_reading_that_was_preempted_gives_way_to_an_exact_one(monkeypatch):
    preempted, exact = ClockReading(0, 20_000_000, 20_000_001), ClockReading(0, 1, 2)
    readings = iter([preempted, exact])
    monkeypatch.setattr(observe, "_take_reading", lambda _: next(readings, preempted))
    assert observe.read_clocks({1: vdso.read_vdso(os.getpid())}) == {1: exact}


def test_a_child_that_starts_slowly_keeps_its_vdso_until_it_waits(monkeypatch):
    pristine, fork = vdso.plan_patch().pristine, os.fork

    def fork_slowly():
        if (pid := fork()) == 0:
            time.sleep(0.05)
            if vdso.read_vdso(os.getpid()) != pristine:  # a fork handler that reads the clock could have crashed
                os._exit(1)
        return pid

    with sleeping_child() as pid:
        vdso.install_patch(pid, vdso.Params(offset=HOUR_NS), 1)
        patched = vdso.read_vdso(pid)
    monkeypatch.setattr(os, "fork", fork_slowly)
    reading = observe.read_clocks({1: patched})[1]
    assert reading.before <= reading.shown - HOUR_NS <= reading.after
