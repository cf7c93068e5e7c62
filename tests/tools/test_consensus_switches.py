"""The switches of the seeded servers have their effects, and leave the correct servers correct."""

import math

import pytest

from testkit.consensus.backup.replica import Replica
from testkit.consensus.core import ASSERTION_FAILED, NOT_LEADER
from testkit.consensus.raft.bugs import VoteByTermOnly
from testkit.consensus.raft.node import Raft
from testkit.consensus.random_runs import play_random
from testkit.consensus.simulation import Simulation
from testkit.consensus.switches import REALISTIC, Switches


@pytest.mark.costly
@pytest.mark.parametrize("core", [Raft, Replica])
@pytest.mark.parametrize("switches", [REALISTIC, Switches(assertions=True, snapshot_every=20)], ids=["realistic", "frequent-snapshots"])
def test_a_correct_server_follows_the_switches_and_fails_no_assertion(core, switches):
    simulation = play_random(core, 1, seconds=5, switches=switches)
    has_refused = any(call.answer == {"refused": NOT_LEADER} for call in simulation.calls)
    has_snapshot = any("saved snapshot" in line or "checkpoint at" in line for line in simulation.lines)
    assert (has_refused, has_snapshot) == (switches is REALISTIC, switches is not REALISTIC)


def test_an_assertion_turns_a_bug_into_a_crash():
    simulation = Simulation(VoteByTermOnly, switches=Switches(assertions=True))
    leader = simulation.wait_for_primary()
    lagging, current = simulation.list_others(leader)
    simulation.run(0.3)
    simulation.kill(lagging)
    simulation.submit(leader, "write", "key", value=1)
    simulation.run(0.3)
    simulation.kill(leader)
    simulation.start(lagging)
    simulation.machines[current].core.election_at = math.inf
    with pytest.raises(AssertionError, match=ASSERTION_FAILED):
        simulation.run(3)
