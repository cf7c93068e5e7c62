"""The bugs of the Viewstamped Replication store that were set aside are visible to clients, but only under faults."""

import pytest

from testkit.consensus.backup.proofs import play_script
from testkit.consensus.backup.replica import Replica
from testkit.consensus.backup.set_aside_proofs import SCRIPTS
from testkit.consensus.catalog import list_bugs
from testkit.consensus.histories import find_violations
from testkit.consensus.random_runs import play_random

BUGS = [bug for bug in list_bugs("backup") if bug.set_aside]  # the tests' ids do not name them


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("bug", BUGS)
def test_script_shows_the_bug_and_passes_without_it(bug):
    assert find_violations(play_script(bug.core, SCRIPTS[bug.name]))
    assert not find_violations(play_script(Replica, SCRIPTS[bug.name]))


@pytest.mark.costly
@pytest.mark.parametrize("bug", BUGS)
def test_bug_is_harmless_without_faults(bug):
    cluster = play_random(bug.core, seed=1, faults=(), seconds=1.0, rate=300)
    assert any("checkpoint" in line for line in cluster.lines)
    assert not find_violations(cluster)
