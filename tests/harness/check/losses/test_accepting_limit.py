"""The short verdict of a run shows the --max-loss that accepts its loss, and the run passes with it."""

from random import Random

import pytest

import splitbrain as sb
from splitbrain.harness.cli.main import main
from splitbrain.harness.report.brief import format_brief
from splitbrain.harness.report.brief_history import build_brief_parts
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate
from tests.ci.sampling import list_seeds


def store_run(folder, *lost, isolated=(5, 12), down=(20, 22)):
    """n1 is isolated, and later all nodes are down. The writes of the periods `lost` are lost."""

    def behave(at, *_):
        if down[0] <= at < down[1]:
            return REFUSE
        return LOSE if any(start <= at < end for start, end in lost) else None

    run = SimulatedRun().inject("partition", *isolated, **isolate("n1")).inject("kill", *down, nodes=NODES)
    return run.add_load(behave, rate=20).store(folder / "run")


def read_option(folder, **limits):
    results = sb.check(folder, **limits).results
    assert results.valid is False and not results.incomplete
    lines = format_brief(build_brief_parts(results))
    return next((line.split()[2:] for line in lines if line.split()[:2] == ["accept", "with"]), [])


@pytest.mark.costly
@pytest.mark.parametrize(("lost", "limit"), [([(5, 9)], "8s"), ([(5, 5.1)], "2s"), ([(0, 20)], "any"), ([(5, 30)], "any")])
def test_the_printed_option_accepts_the_loss(tmp_path, lost, limit):
    folder = store_run(tmp_path, *lost)
    assert read_option(folder) == ["--max-loss", limit]
    assert main(["check", str(folder), "--max-loss", limit]) == 0


@pytest.mark.costly
@pytest.mark.parametrize("seed", list_seeds(range(12), quick=4))
def test_it_also_accepts_the_losses_of_two_faults_that_may_adjoin(tmp_path, seed):
    rng = Random(seed)
    healed = rng.uniform(7, 14)
    killed = healed + rng.choice([0.2, 1, 5])
    lost = [(5, rng.uniform(5.5, healed)), (killed - rng.uniform(0.5, 8), killed)]
    folder = store_run(tmp_path, *lost, isolated=(5, healed), down=(killed, killed + 2))
    _, limit = read_option(folder)
    assert sb.check(folder, max_loss=limit).results.valid is True


def test_a_limit_that_is_too_low_is_raised(tmp_path):
    assert read_option(store_run(tmp_path, (5, 9)), max_loss=1) == ["--max-loss", "8s"]


def test_an_accepted_loss_needs_no_option(tmp_path):
    assert read_option(store_run(tmp_path, (5, 9)), max_loss=5, max_outage=1) == []


def test_nothing_accepts_a_loss_without_a_fault(tmp_path):
    folder = store_run(tmp_path, (1, 2), isolated=(26, 27), down=(27, 27.5))
    assert read_option(folder) == []
    assert sb.check(folder, max_loss="any").results.valid is False
