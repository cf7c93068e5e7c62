"""A layout passes the rows of hosts only if the loss of any one host leaves something that can choose a primary."""

import pytest

from splitbrain.harness.core.protocols.failover_managers import NO_FAILOVER
from testkit.simulation.running import assess, run
from testkit.simulation.stores import Store


def play(folder, failure, store):
    assessment = run(folder, store, "--nemesis", f"assess,{failure}", "--rate", "10")
    return assessment.rows[failure], assessment.results


@pytest.mark.parametrize("failure", ["host-crash", pytest.param("host-isolation", marks=pytest.mark.costly)])
def test_three_hosts_pass(tmp_path, failure):
    row, _ = play(tmp_path, failure, Store(hosts=("a", "b", "c")))
    assert (row.valid, bool(row.new_primary)) == (True, True)


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("store", [Store(hosts=("a", "a", "b")), Store(hosts=("a", "b", "b")), Store(controller=True, hosts=tuple("abcd"))])
def test_a_host_with_the_majority_fails_whether_or_not_it_has_the_primary(tmp_path, store):
    row, results = play(tmp_path, "host-crash", store)
    assert (row.valid, [finding.type for finding in row.findings]) == (False, [NO_FAILOVER])
    (fix,) = results.fixes
    assert fix.says.startswith(f"the host {max(reversed(store.hosts), key=store.hosts.count)} has ")


@pytest.mark.costly
def test_a_majority_that_is_cut_off_may_carry_on(tmp_path):
    assert play(tmp_path, "host-isolation", Store(hosts=("a", "a", "b")))[0].valid is True


@pytest.mark.costly
def test_a_primary_that_is_cut_off_and_keeps_taking_writes_loses_them(tmp_path):
    row, _ = play(tmp_path, "host-isolation", Store(hosts=("a", "b", "c"), waits_for_replicas=False, steps_down=False))
    assert (row.valid, bool(row.lost)) == (False, True)


@pytest.mark.costly
def test_without_labels_the_rows_are_not_even_listed(tmp_path):
    results = assess(tmp_path, Store(nodes=1), "--nemesis", "assess,primary-kill").results
    assert "host-crash" not in [part.failure for part in results.assessed.not_played]
