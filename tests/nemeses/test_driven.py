"""An end-to-end test of the package: a random schedule is generated, run, healed, recorded in the history, and read back for replay."""

import asyncio
import time
import tomllib
from random import Random

import pytest

from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.core.generators import any_of, on_threads, phases, sleep
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.history.history import History
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal
from splitbrain.nemeses.schedule.worker import NemesisWorker
from testkit.nemeses.lab import Lab, needs_lab
from tests.nemeses.schedule_drivers import make_driver

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

S = 1_000_000_000
KINDS = ["partition", "kill", "pause", "clock"]


@pytest.fixture
def lab():
    made = Lab()
    yield made
    made.close()


@pytest.mark.slow
@needs_lab
async def test_four_kinds_overlap_are_exercised_healed_recorded_and_replayed(lab, tmp_path):
    plane = AgentBackend(lab, lambda *_: None, lambda line: None)
    await plane.open()
    plan = {"interval_s": 3.0, "seed": 5, "failover_s": 0.5, "time_limit_s": 6.0, "nodes": ["n1", "n2", "n3"]}
    driver = make_driver(nemesis=KINDS, schedule="", **plan)

    async def no_primaries():
        return []

    view = View(plan["nodes"], {}, no_primaries, Random(5), 0.5)
    workers = {**driver.workers(plane, view), "nemesis": NemesisWorker(plane, driver.clearance, view, {})}
    origin, ops = time.monotonic_ns(), []
    journal = Journal(tmp_path / "history.jsonl", {"splitbrain": 1})
    interpreter = Interpreter(workers, journal, clock=lambda: time.monotonic_ns() - origin, op_timeout_s=2.0, observe=ops.append)
    heal = on_threads(lambda thread: thread == "nemesis", phases(sleep(6.0), {"f": "heal", "value": {"of": "all"}}))
    await interpreter.run(any_of(driver.generator(0, 6 * S), heal), deadline_s=30)
    await interpreter.close()
    journal.close()
    await plane.close()
    intervals = fault_intervals(History(ops))
    for kind in KINDS:
        mine = [each for each in intervals if each.kind == kind]
        assert any(each.in_place and each.exercised for each in mine), (kind, [(each.in_place, each.why) for each in mine])
        assert all(each.in_place or each.skipped for each in mine), [each.why for each in mine]
    assert any(a.start < b.start < (a.end or 0) for a in intervals for b in intervals if a.kind != b.kind)
    assert lab.hears("n1") == {"2", "2v6", "3", "3v6"} and all(abs(lab.ask(n)["skew"]) < 2e6 for n in plan["nodes"])
    text = driver.recorded(ops, 0)
    (tmp_path / "schedule.toml").write_text(text)
    again = make_driver(nemesis=[], schedule=str(tmp_path / "schedule.toml"), **plan)
    assert len(again.lines) == len(tomllib.loads(text)["line"]) == sum(each.in_place for each in intervals)
    await asyncio.sleep(0)
