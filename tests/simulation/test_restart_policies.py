"""A row says what Docker alone would have started. A missing policy is a cost, and one that does not do its job is a finding."""

import pytest

import splitbrain as sb
from splitbrain.harness.check.remedies.crash_loops import REMOVE_LEFTOVER
from splitbrain.harness.check.remedies.restart_policies import COST
from testkit.simulation import target
from testkit.simulation.running import assess
from testkit.simulation.stores import Store

WITHOUT_POLICY = Store(nodes=1, restart="no")
ON_FAILURE = Store(nodes=1, restart="on-failure")
SERVER = "simulation_db1_1"
CURE = "Set restart: unless-stopped on db1"


def play_rows(folder, store, rows, *words):
    return assess(folder, store, "--nemesis", f"assess,{rows}", *words)


@pytest.mark.costly
def test_without_any_policy_the_server_stays_down_and_passes(tmp_path):
    assessment = play_rows(tmp_path, WITHOUT_POLICY, "primary-stop,primary-kill,primary-crash,reboot,power-cut")
    assert assessment.exit_code == 0
    for failure in ("primary-kill", "reboot", "power-cut"):
        row = assessment.rows[failure]
        assert (row.stays_down, row.left_down, [cure.action for cure in row.cures]) == (True, [SERVER], [CURE])
    assert (assessment.results.stays_down, assessment.results.left_down) == (True, [SERVER])
    assert assessment.rows["primary-stop"].left_down == []  # whoever stops it also starts it
    assert "primary-crash (the server has no Docker restart policy)" in " ".join(assessment.printed.split())
    assert "by hand" in assessment.printed


def test_an_outage_without_an_end_exceeds_any_limit(tmp_path):
    row = play_rows(tmp_path, WITHOUT_POLICY, "reboot", "--max-outage", "1h").rows["reboot"]
    assert (row.valid, [finding.type for finding in row.findings]) == (False, ["stays-down"])


@pytest.mark.costly
def test_on_failure_survives_a_crash_but_no_reboot(tmp_path):
    assessment = play_rows(tmp_path, ON_FAILURE, "primary-kill,primary-crash,reboot")
    assert {failure: (row.valid, row.left_down) for failure, row in assessment.rows.items()} == {
        "primary-kill": (True, []),
        "primary-crash": (True, []),
        "reboot": (False, [SERVER]),
    }
    part = assessment.get_part("reboot")
    (fix,) = part.results.fixes
    assert (fix.says, fix.action) == ("on-failure does not restart db1, which exited with 0 at the shutdown", CURE)
    assert "Docker would leave db1 down after a reboot" in " ".join(assessment.printed.split())
    assert sb.check(part.folder).results.broken == ["stays-down"]


@pytest.mark.costly
def test_the_finding_can_be_accepted(tmp_path):
    accepted = tmp_path / "accept.toml"
    accepted.write_text('accept."stays-down: reboot in db1" = "systemd runs up"')
    assessment = play_rows(tmp_path, ON_FAILURE, "reboot", "--accept", str(accepted))
    assert (assessment.exit_code, [finding.accepted for finding in assessment.rows["reboot"].findings]) == (0, ["systemd runs up"])


@pytest.mark.costly
@pytest.mark.parametrize("policy", [pytest.param("always", marks=pytest.mark.costly), "unless-stopped"])
def test_a_permanent_policy_leaves_nothing_down(tmp_path, policy):
    assessment = play_rows(tmp_path, Store(nodes=1, restart=policy), "reboot,power-cut", "--max-outage", "30s")
    assert [(row.valid, row.left_down, row.cures) for row in assessment.rows.values()] == [(True, [], [])] * 2


@pytest.mark.costly
def test_the_finding_does_not_stop_the_episodes(tmp_path):
    assessment = play_rows(tmp_path, ON_FAILURE, "reboot,default")
    assert assessment.rows["reboot"].valid is False
    assert assessment.results.assessed.episodes


@pytest.mark.costly
@pytest.mark.parametrize(
    ("nodes", "mechanism", "is_cautioned"),
    [(3, "crash", True), pytest.param(3, "power-cut", False, marks=pytest.mark.costly), (1, "crash", False)],
    ids=str,
)
def test_the_cure_costs_more_where_a_quick_restart_could_empty_the_replicas(tmp_path, monkeypatch, nodes, mechanism, is_cautioned):
    monkeypatch.setattr(target, "UNSYNCED", sb.Risk((mechanism,), "writes stay in memory", "Set syncs"))
    (cure,) = play_rows(tmp_path, Store(nodes=nodes, restart="no", syncs=False), "reboot").rows["reboot"].cures
    assert (cure.cost != COST) is is_cautioned


@pytest.mark.costly
def test_a_pooler_that_a_kill_keeps_from_starting_survives_a_reboot_but_no_power_cut(tmp_path):
    assessment = play_rows(tmp_path, Store(nodes=1, clears_lock=False), "reboot,power-cut", "-o", "ready_timeout=5")
    assert {failure: (row.valid, row.left_down) for failure, row in assessment.rows.items()} == {
        "reboot": (True, []),
        "power-cut": (False, ["pooler"]),
    }
    part = assessment.get_part("power-cut")
    (fix,) = part.results.fixes
    assert (part.truth.left_down, part.results.broken, fix.action) == (["pooler"], ["stays-down"], REMOVE_LEFTOVER)
    assert "pidfile exists" in fix.says
