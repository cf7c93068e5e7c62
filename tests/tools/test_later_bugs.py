"""Each bug of the second batch is visible to clients, but only under faults."""

import pytest

from testkit.consensus.backup import proofs as backup_proofs
from testkit.consensus.backup.later_set_aside_proofs import SCRIPTS
from testkit.consensus.backup.replica import Replica
from testkit.consensus.catalog import LATER, list_bugs
from testkit.consensus.histories import find_violations
from testkit.consensus.raft import proofs as raft_proofs
from testkit.consensus.raft.later_set_aside_proofs import PROOFS
from testkit.consensus.raft.node import Raft
from testkit.consensus.random_runs import play_random

pytestmark = pytest.mark.costly  # the tests' ids do not name the bugs


@pytest.mark.parametrize("bug", list_bugs("raft", LATER))
def test_a_script_shows_the_raft_bug_and_passes_without_it(bug):
    script, seed = PROOFS[bug.name]
    assert raft_proofs.play_script(script, bug.core, seed)
    assert not raft_proofs.play_script(script, Raft, seed)


@pytest.mark.parametrize("bug", list_bugs("backup", LATER))
def test_a_script_shows_the_backup_bug_and_passes_without_it(bug):
    assert find_violations(backup_proofs.play_script(bug.core, SCRIPTS[bug.name]))
    assert not find_violations(backup_proofs.play_script(Replica, SCRIPTS[bug.name]))


@pytest.mark.parametrize("bug", list_bugs(batch=LATER))
def test_the_bug_is_harmless_without_faults(bug):
    assert not find_violations(play_random(bug.core, seed=1, faults=(), seconds=2, rate=400))
