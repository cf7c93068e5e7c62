"""The Viewstamped Replication store is correct, and each of its bugs is visible to clients, but only under faults."""

import pytest

from testkit.consensus.backup.proofs import SCRIPTS, play_script
from testkit.consensus.backup.replica import Replica
from testkit.consensus.catalog import list_bugs
from testkit.consensus.histories import find_violations
from testkit.consensus.random_runs import play_random

BUGS = [pytest.param(bug, id=bug.name) for bug in list_bugs("backup") if not bug.set_aside]


@pytest.mark.costly
@pytest.mark.parametrize(("seed", "node_count"), [(1, 3), (2, 3), (3, 3), (4, 5)])
def test_correct_store_survives_random_faults(seed, node_count):
    cluster = play_random(Replica, seed, rate=50, node_count=node_count)
    assert not find_violations(cluster)
    assert sum("became primary" in line for line in cluster.lines) > 1
    assert cluster.calls[-1].is_ok
    states = [machine.core.journal.dump_checkpoint() for machine in cluster.machines.values()]
    assert all(state == states[0] for state in states)


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
def test_script_shows_the_bug_and_passes_without_it(bug):
    assert find_violations(play_script(bug.core, SCRIPTS[bug.name]))
    assert not find_violations(play_script(Replica, SCRIPTS[bug.name]))


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("bug", BUGS)
def test_bug_is_harmless_without_faults(bug):
    cluster = play_random(bug.core, seed=1, faults=(), seconds=1.0, rate=300)
    assert any("checkpoint" in line for line in cluster.lines)
    assert not find_violations(cluster)
