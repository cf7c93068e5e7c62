"""The proof of a clock fault is exact on a busy machine too."""

import os

from splitbrain.nemeses.agent.clock import observe, vdso
from splitbrain.nemeses.agent.clock.observe import ClockReading
from testkit.nemeses.lab import needs_lab


@needs_lab
def test_a_reading_that_was_preempted_gives_way_to_an_exact_one(monkeypatch):
    preempted, exact = ClockReading(0, 20_000_000, 20_000_001), ClockReading(0, 1, 2)
    readings = iter([preempted, exact])
    monkeypatch.setattr(observe, "_take_reading", lambda _: next(readings, preempted))
    assert observe.read_clocks({1: vdso.read_vdso(os.getpid())}) == {1: exact}
