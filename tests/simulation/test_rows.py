"""Each row of the assessment has a store that fails it and one that passes, and its figures are true."""

from functools import cache

import pytest

from splitbrain.harness.check.assessed_row import find_main_cost
from splitbrain.harness.core.failures import FAILURES, find_failure
from testkit.simulation.comparison import ROUNDING_S, list_mismatches
from testkit.simulation.running import RATE, assess
from testkit.simulation.stores import START_S, STUCK_LINE, Store

# The first two have files of their own. The simulation has no proxies, so test_fronts.py and a Docker test have the third.
ROWS = [failure.name for failure in FAILURES if failure.name not in ("apply", "odd-member", "proxy-restart") and not failure.needs_hosts]
SOUND = Store(controller=True)
CARELESS = Store(controller=True, waits_for_replicas=False, syncs=False, hands_over=False, keeps_primary=False)
UNFENCED = Store(fences=False)
STUCK_STANDBY = Store(rejoins=False, overloaded=True)  # the overload is no excuse: it only repeats one line, and has no server
UNRESOLVING = Store(follows_names=False)
FORGETFUL = Store(keeps_log=False, resyncs=False)
VOLATILE = Store(fails_over=False, persists=False)
NOT_RESTARTED = Store(nodes=1, restart="on-failure")
SINGLE = Store(nodes=1, syncs=False)
SHARDED = Store(shards=2, waits_for_replicas=False)
MISPLACED_VOLUME = Store(mounts_data=False)
FAILED_OVER = Store(waits_for_replicas=False, syncs=False)
HASTY_CONTROLLER = Store(controller=True, waits_for_replicas=False, trusts_primary=False)
SLEEPER = Store(waits_for_replicas=False, steady_timers=False)
HEEDLESS = Store(checks_space=False)
SELF_ERASING = Store(nodes=2, fails_over=False, keeps_data=False)
FIXED_ROLES = Store(remembers_primary=False)
NEMESES = {
    FORGETFUL: "assess,replica-absence",
    MISPLACED_VOLUME: "assess,recreate",
    HASTY_CONTROLLER: "assess,coordinator-down",
    CARELESS: "assess,default",
    UNRESOLVING: "assess,new-address",
    FAILED_OVER: "assess,primary-kill,power-cut",  # after the kill, the primary is not the node that wins a tie
    VOLATILE: "assess,primary-crash",
    NOT_RESTARTED: "assess,reboot",
    STUCK_STANDBY: "assess,replica-restart,primary-stop",  # each row that restarts a follower would wait for it
    SLEEPER: "assess,clock-step",
    HEEDLESS: "assess,disk-full",
    UNFENCED: "assess,primary-freeze",
    SELF_ERASING: "assess,restart-while-away",
    FIXED_ROLES: "assess,restart-after-failover",
}

FAILING = {
    "replica-restart": STUCK_STANDBY,
    "primary-stop": CARELESS,
    "primary-kill": CARELESS,
    "primary-crash": VOLATILE,
    "primary-isolation": CARELESS,
    "primary-freeze": UNFENCED,
    "new-address": UNRESOLVING,
    "controller-kill": CARELESS,
    "replica-absence": FORGETFUL,
    "reboot": NOT_RESTARTED,
    "coordinator-down": HASTY_CONTROLLER,
    "clock-step": SLEEPER,
    "disk-full": HEEDLESS,
    "power-cut": CARELESS,
    "recreate": MISPLACED_VOLUME,
    "restart-while-away": SELF_ERASING,
    "restart-after-failover": FIXED_ROLES,
}


@pytest.fixture(scope="module")
def assessed(tmp_path_factory):
    """Return a function that assesses a store, once."""

    @cache
    def assess_once(store):
        rate = ("--rate", str(RATE * store.shards))  # the precision of a shard's downtime depends on its share
        return assess(tmp_path_factory.mktemp("assessment"), store, "--nemesis", NEMESES.get(store, "assess"), *rate)

    return assess_once


def assert_row_is_true(assessment, failure):
    row, part = assessment.rows[failure], assessment.get_part(failure)
    truth = part.truth
    assert list_mismatches(part) == []
    assert row.valid is not bool(truth.lost or truth.stuck or truth.left_down or truth.emptied)
    assert row.lost == len(truth.lost)
    assert row.not_recovered == [part.results.names[node] for node in truth.stuck]
    cost = find_main_cost(part.results)
    true_down_s = max((outage.to_s - outage.from_s for outage in truth.outages), default=0.0)
    assert row.writes_down_s == pytest.approx(true_down_s, abs=cost.writes.precision_s + ROUNDING_S)
    assert cost.writes.precision_s < 0.5, "a vague figure would fit any truth"
    first_primaries = {term.node for term in truth.terms if term.from_s == 0}
    successors = [part.results.names[term.node] for term in truth.terms if term.node not in first_primaries]
    if find_failure(failure).starts_from is None:
        assert row.new_primary == next(iter(successors), "")
    else:  # each of its steps may bring another
        assert row.new_primary in ([part.results.names[term.node] for term in truth.terms if term.from_s > 0] if successors else [""])


def list_failed(assessment):
    return [failure for failure, row in assessment.rows.items() if row.valid is not True]


@pytest.mark.parametrize("failure", ROWS)
def test_a_sound_store_passes(assessed, failure):
    assert assessed(SOUND).rows[failure].valid is True
    assert_row_is_true(assessed(SOUND), failure)


@pytest.mark.parametrize("failure", ROWS)
def test_a_store_fails(assessed, failure):
    assert failure in FAILING, "name a store that fails this row; it may need a new switch in testkit/simulation/stores.py"
    assessment = assessed(FAILING[failure])
    assert (assessment.exit_code, assessment.rows[failure].valid) == (1, False)
    assert_row_is_true(assessment, failure)


def test_a_sound_store_is_valid_and_keeps_its_copy(assessed):
    assessment = assessed(SOUND)
    assert (assessment.exit_code, list(assessment.rows)) == (0, ROWS)
    assert "a fresh start" not in assessment.printed
    assert assessment.rows["replica-restart"].recovered_s >= START_S


def test_a_finding_hides_no_row_and_needs_no_episodes(assessed):
    assessment = assessed(CARELESS)
    assert list(assessment.rows) == ROWS
    assert "a fresh start" not in assessment.printed
    assert [part.failure for part in assessment.results.assessed.not_played] == ["odd-member", "proxy-restart", "episodes"]


def test_a_row_begins_with_the_primary_that_the_last_one_left(assessed):
    stop, kill = (assessed(SOUND).get_part(failure).truth.terms for failure in ("primary-stop", "primary-kill"))
    assert stop[0].node != stop[-1].node == kill[0].node


@pytest.mark.costly
def test_only_a_freeze_exposes_a_store_without_fencing(tmp_path):
    assert list_failed(assess(tmp_path, UNFENCED)) == [failure for failure in ROWS if failure == "primary-freeze"]


@pytest.mark.parametrize(
    ("store", "failure", "actions"),
    [
        (CARELESS, "primary-kill", ["Set waits_for_replicas"]),
        (CARELESS, "primary-isolation", ["Set waits_for_replicas"]),
        # Another node returns as the primary, so neither alone would do.
        (FAILED_OVER, "power-cut", ["Set waits_for_replicas", "Set syncs"]),
    ],
)
def test_the_fix_is_the_setting_that_lost_the_writes(assessed, store, failure, actions):
    assert [fix.action for fix in assessed(store).get_part(failure).results.fixes] == actions


def test_a_standby_that_never_serves_again_is_quoted_on_a_busy_machine(assessed):
    assessment = assessed(STUCK_STANDBY)
    assert any("overloaded" in warning for warning in assessment.get_part("replica-restart").results.warnings)
    assert assessment.rows["replica-restart"].not_recovered
    assert STUCK_LINE in " ".join(assessment.printed.partition("INVALID")[2].split())


def test_a_broken_node_is_announced_on_a_line_of_its_own(assessed):
    assessment = assessed(STUCK_STANDBY)
    (node,) = assessment.rows["replica-restart"].not_recovered
    progress = assessment.printed.partition("INVALID")[0].splitlines()
    assert any(line.strip().startswith(node) and STUCK_LINE in line for line in progress)


def test_a_damaged_copy_is_replaced(assessed):
    assessment = assessed(STUCK_STANDBY)
    assert assessment.get_part("primary-stop").truth.stuck == []
    assert list_failed(assessment) == ["replica-restart"]


@pytest.mark.costly
def test_a_single_server_has_no_rows_for_others(assessed):
    assessment = assessed(SINGLE)
    assert {part.failure for part in assessment.results.assessed.not_played} == {
        "new-address",
        "replica-restart",
        "replica-absence",
        "primary-freeze",
        "odd-member",
        "controller-kill",
        "coordinator-down",
        "restart-while-away",
        "restart-after-failover",
        "proxy-restart",
    }
    assert list_failed(assessment) == ["power-cut"]
    for failure in assessment.rows:
        assert_row_is_true(assessment, failure)


@pytest.mark.costly
@pytest.mark.parametrize("rows", ["assess,primary-kill,primary-isolation", pytest.param("assess", marks=pytest.mark.costly)])
def test_the_rows_of_two_shards_are_true(tmp_path, rows):
    rate = ("--rate", str(2 * RATE))  # so that each shard's figures are as precise as those of one
    assessment = assess(tmp_path, SHARDED, "--nemesis", rows, *rate)
    assert {"primary-kill", "primary-isolation"} <= set(list_failed(assessment))
    for failure in assessment.rows:
        assert_row_is_true(assessment, failure)
