"""Shrinking a run: the sequential test, the reductions, and a simulated run that is shrunk."""

import json
import math
import random
import re

import pytest

from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.experiments.reductions import (
    ShrinkCase,
    describe_fault_line,
    parse_schedule_time,
    reduce_load,
    remove_faults,
    remove_nodes,
    shorten_faults,
    simplify_line,
    trim_idle_time,
)
from splitbrain.harness.experiments.repeats import MAX_RUNS, Rate, decide_reproduces
from splitbrain.harness.experiments.shrink_run import Attempt, RunShrinker
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.toml_file import load_toml
from testkit.simulation.running import play
from testkit.simulation.series import call, run_series
from testkit.simulation.stores import FAILOVER_S, Store
from tests.harness.runs import splitbrain

PARTITION = {"at": "1902ms", "fault": "partition", "target": ["n1"], "shape": "custom", "for": "2364ms"}
PARTITION["pairs"] = [["n1", "n2"], ["n1", "n3"], ["n2", "n1"], ["n3", "n1"]]
KILL = {"at": "9.1s", "fault": "kill", "target": ["n2"], "for": "1.5s"}


def simulate_sequential_test(rate, usual, rng):
    """Simulate the sequential test on an anomaly with this rate, and return its answer and the number of runs."""
    shown = tried = 0
    while (answer := decide_reproduces(shown, tried, usual) if tried else None) is None:
        tried, shown = tried + 1, shown + (rng.random() < rate)
    return answer, tried


@pytest.mark.parametrize("usual", [1.0, 0.6])
def test_sequential_test_decides_correctly_in_few_runs(usual):
    rng = random.Random(1)
    kept = [simulate_sequential_test(usual, usual, rng) for _ in range(500)]
    gone = [simulate_sequential_test(0.0, usual, rng) for _ in range(500)]
    assert sum(answer for answer, _ in kept) > 450 and not any(answer for answer, _ in gone)
    assert max(tried for _, tried in kept + gone) <= MAX_RUNS
    assert sum(tried for _, tried in gone) / 500 < 7


def test_rate_has_a_lower_confidence_bound():
    assert str(Rate(5, 5)) == "5 of 5 runs" and 0.6 < Rate(5, 5).lower_bound < 0.7
    assert Rate(0, 5).lower_bound == 0 and Rate(50, 50).lower_bound > 0.9 and Rate(0, 0).lower_bound == 0


def test_recorded_fault_is_simplified_and_described():
    line = simplify_line(PARTITION, ["n1", "n2", "n3"])
    assert line == {"at": "1.9s", "fault": "partition", "target": "n1", "for": "2.4s"}
    assert describe_fault_line(line) == "partition of n1 at 1.9 s for 2.4 s"
    assert simplify_line(PARTITION, ["n1", "n2", "n3", "n4"])["shape"] == "custom", "it cuts fewer pairs than the name of the node would"


def test_each_variant_is_smaller():
    case = ShrinkCase(Plan("x", nodes=5, time_limit=30.0, rate=200.0), [simplify_line(PARTITION, ["n1", "n2", "n3"]), KILL])
    assert [len(variant.case.lines) for variant in remove_faults(case)] == [1, 1]
    assert [parse_schedule_time(variant.case.lines[at]["for"]) for at, variant in enumerate(shorten_faults(case))] == [1.2, 0.8]
    assert next(shorten_faults(case)).what == "partition of n1 at 1.9 s for 1.2 s instead of 2.4 s"
    assert [variant.case.plan.time_limit for variant in trim_idle_time(case)] == [11.6, 30.0]
    assert [variant.case.plan.nodes for variant in remove_nodes(case, 1)] == [3] and not list(remove_nodes(case, 5))
    (alone, _) = remove_nodes(case.with_changes([{**KILL, "target": ["n1", "n2", "n3", "n4", "n5"]}]), 1)
    assert (alone.what, alone.case.lines[0]["target"]) == ("1 node instead of 5", ["n1"])
    assert [(v.case.plan.concurrency, v.case.plan.rate) for v in reduce_load(case, 5)] == [("5", 200.0), ("2n", 100.0)]


@pytest.mark.parametrize(("until", "faults", "rate"), [(math.inf, [KILL], Rate(5, 5)), (0.0, [], Rate(0, 0))])
def test_reductions_that_passed_by_luck_are_undone(tmp_path, until, faults, rate):
    said, lucky = [], True
    shrinking = RunShrinker("lost-write", tmp_path, 1, math.inf, said.append)
    shrinking.run_attempts = lambda case, times, before: [Attempt(lucky or bool(case.lines), 1.0)] * times
    small = shrinking.minimize(ShrinkCase(Plan("x", time_limit=11.0), [KILL]), 3)
    assert small.lines == [] and len(shrinking.steps) > 2
    lucky, shrinking.until = False, until
    small, shown = shrinking.confirm(small)
    assert (list(small.lines), shown.rate) == (faults, rate)
    assert said[-1].startswith("reverted (now 0 of 5): ") if until else shrinking.is_out_of_time


@pytest.mark.slow
def test_a_run_is_shrunk_and_its_result_repeats_it(tmp_path):
    """Only the partition loses writes, and only while it lasts longer than an election."""
    lines = [
        {"at": "1s", "fault": "partition", "target": "primary", "for": "3s"},
        {"at": "7s", "fault": "pause", "target": "n3", "for": "1s"},
    ]
    lossy = Store(waits_for_replicas=False, steps_down=False)
    original, store = play(tmp_path, lossy, lines, 10, "--healthy", "1", "--rate", "20"), tmp_path / "store"
    assert original.exit_code == 1
    done = run_series("shrink", "--for", "9m", "--store", store)
    assert done.exit_code == 0, done
    (line,) = load_toml(original.folder / "shrunk" / "schedule.toml")["line"]
    assert line["fault"] == "partition" and parse_schedule_time(line["for"]) > FAILOVER_S
    assert not list(store.glob("shrink-*"))
    (replay,) = re.findall(r"^replay  splitbrain (.+)", done.stdout, re.MULTILINE)
    again = call(*replay.split(), "--store", store, "--no-html", "--json")
    assert (again.exit_code, json.loads(again.stdout)["broken"]) == (1, ["lost-write"])


@pytest.mark.costly
def test_shrinking_without_a_stored_run_is_refused(tmp_path):
    done = splitbrain("shrink", "--store", tmp_path)
    assert done.returncode == 254 and "no run 'latest'" in done.stderr


@pytest.mark.costly
def test_missing_store_is_created_and_an_unwritable_one_is_an_error(tmp_path):
    case = ShrinkCase(Plan("nosuch"), [])
    with pytest.raises(SetupError, match="unknown target 'nosuch'"):  # the attempt was started
        RunShrinker("lost-write", tmp_path / "new" / "store", 1, math.inf, print).run_attempts(case, 1, 0)
    assert [path.name for path in (tmp_path / "new" / "store").iterdir()] == [".gitignore"]
    (tmp_path / "file").touch()
    with pytest.raises(SetupError, match=r"the store .*file cannot be written"):
        RunShrinker("lost-write", tmp_path / "file", 1, math.inf, print).run_attempts(case, 1, 0)
