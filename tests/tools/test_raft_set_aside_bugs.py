"""The proofs for the Raft store's bugs that are set aside. Do not read this file if you work on the schedules."""

from random import Random

import pytest

from testkit.consensus.catalog import list_bugs
from testkit.consensus.histories import find_violations
from testkit.consensus.raft.node import Raft
from testkit.consensus.raft.proofs import play_script, write_keys
from testkit.consensus.raft.replication import SNAPSHOT_ENTRIES
from testkit.consensus.random_runs import play_random

BUGS = {bug.name: bug for bug in list_bugs("raft") if bug.set_aside}


def depose_with_tail(simulation, leader):
    """Isolate the leader with uncommitted writes, and return its successor and the third node."""
    simulation.isolate(leader)
    for number in range(5):
        simulation.submit(leader, "write", "y", value=100 + number)
    successor = simulation.wait_for_primary(simulation.list_others(leader))
    return successor, *simulation.list_others(leader, successor)


def rejoin_with_tail(simulation, a, b, c):
    successor, _ = depose_with_tail(simulation, a)
    write_keys(simulation, successor, 5)
    simulation.run(3)


def cut_repair_short(simulation, a, b, c):
    successor, third = depose_with_tail(simulation, a)
    simulation.kill(a)
    simulation.run(0.1)
    simulation.cut(successor, third)
    simulation.submit(successor, "write", "x", value=1)
    simulation.join(a, successor)
    simulation.start(a)
    assert simulation.run_until(lambda: simulation.machines[successor].core.progress[a].match_index > 0)
    simulation.kill(successor)
    simulation.heal()
    simulation.run(3)


def write_to_isolated_leader(simulation, a, b, c):
    simulation.isolate(a)
    simulation.ask(a, "write", "x", value=1)
    simulation.run(3)


def cut_all_power(simulation, a, b, c):
    simulation.ask(a, "write", "x", value=1)
    simulation.cut_power(a, b, c)


def restart_after_snapshot(simulation, a, b, c):
    write_keys(simulation, a, SNAPSHOT_ENTRIES + 2)
    simulation.kill(b)


def overwrite_waiting_write(simulation, a, b, c):
    simulation.isolate(a)
    simulation.submit(a, "write", "x", value=1)
    simulation.wait_for_primary([b, c])
    simulation.run(0.05)


PROOFS = {  # bug -> (script, seed)
    "commit-past-match": (rejoin_with_tail, 0),
    "ack-own-last-index": (cut_repair_short, 0),
    "match-on-send": (write_to_isolated_leader, 0),
    "lazy-fsync": (cut_all_power, 0),
    "snapshot-index-ahead": (restart_after_snapshot, 0),
    "answer-by-index": (overwrite_waiting_write, 0),
}
NAMES = sorted(BUGS)
IDS = range(len(NAMES))  # test ids appear in reports and tables that everyone reads


@pytest.mark.costly
@pytest.mark.parametrize("name", NAMES, ids=IDS)
def test_bug_is_visible_to_clients(name):
    script, seed = PROOFS[name]
    assert play_script(script, BUGS[name].core, seed)
    assert play_script(script, Raft, seed) == []


@pytest.mark.costly
@pytest.mark.parametrize("name", NAMES, ids=IDS)
def test_bug_is_harmless_without_faults(name):
    simulation = play_random(BUGS[name].core, seed=1, faults=(), seconds=2, rate=400)
    assert find_violations(simulation) == []


def test_bugs_were_set_aside_by_lot():
    names = sorted(bug.name for bug in list_bugs("raft"))
    assert sorted(Random(57).sample(names, 6)) == NAMES
