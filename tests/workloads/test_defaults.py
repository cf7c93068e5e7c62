"""Default options meet each workload's conditions, even on one node and on a system that answers faster than requests come."""

import pytest

from splitbrain.harness.core.settings.registry import list_registered
from testkit.twins.defaults import CAUGHT, REPORTED, SILENT, play_defaults, try_broken, try_correct
from testkit.twins.table import TWINS
from tests.ci.sampling import list_seeds


def test_every_workload_has_a_twin():
    assert {row[0] for row in TWINS.values()} == set(list_registered("workloads"))


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [1, 3, 5])
@pytest.mark.parametrize("name", [name for name, row in TWINS.items() if name == row[0] != "set"])
def test_defaults_exercise_all_that_the_workload_declares(name, nodes):
    verdict = try_correct(name, nodes, 1)
    if (name, nodes) == ("replicas", 1):
        assert verdict.valid == "unknown" and "a comparison needs two" in verdict.reason
        return
    assert (verdict.valid, verdict.facts["not_exercised"]) == (True, []), verdict.reason


@pytest.mark.parametrize("seed", list_seeds([1, 2, 3]))
@pytest.mark.parametrize("name", ["register, racy cas", "lock", "predicate-g2"])
def test_a_race_on_one_node_is_caught(name, seed):
    assert try_broken(name, 1, seed)[0] == CAUGHT


@pytest.mark.costly_after(5)
@pytest.mark.parametrize("name", ["register, racy cas", "list-append", "write-skew", "bank", "mutex", "lock", "predicate-g2"])
def test_one_client_gives_unknown_and_the_suggested_concurrency_gives_valid(name):
    verdict = play_defaults(name, 1, 1, broken=False, threads=1)
    assert verdict.valid == "unknown" and verdict.reason.endswith("hint: use more clients: --concurrency 2n")
    assert play_defaults(name, 1, 1, broken=False, threads=2).valid is True


@pytest.mark.costly
def test_a_cas_with_a_single_writer_is_unknown():
    verdict = play_defaults("register, racy cas", 3, 1, broken=True, parts="w,r")
    assert verdict.valid == "unknown" and "no cas overlapped any cas or write on the same key" in verdict.reason
    assert play_defaults("register, racy cas", 3, 1, broken=False, parts="w,w,r").valid is True


@pytest.mark.costly
def test_set_without_reads_reports_that_it_cannot_detect_stale_reads():
    outcome, said = try_broken("set", 3, 1)
    assert outcome == REPORTED and "-w reads=0.02" in said
    assert play_defaults("set", 3, 1, broken=True, reads=0.02).valid is False


@pytest.mark.long
@pytest.mark.parametrize("nodes", [1, 3, 5])
@pytest.mark.parametrize("name", TWINS)
def test_no_broken_twin_passes_silently_and_each_correct_one_is_valid(name, nodes):
    outcome, remark = try_broken(name, nodes, 2)
    assert outcome != SILENT, remark
    expected = "unknown" if (name, nodes) == ("replicas", 1) else True  # one replica has nothing to be compared with
    verdict = try_correct(name, nodes, 2)
    assert verdict.valid == expected, verdict.reason
