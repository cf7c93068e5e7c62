"""What the Sentinels and Patroni report is told apart: a setting that forbids a failover, a passing state, and a rightful refusal."""

import asyncio
from types import SimpleNamespace

import pytest

from splitbrain.targets.postgres.patroni_failover import Patroni, diagnose_cluster
from splitbrain.targets.redis.sentinels import View, diagnose

NO_QUORUM = "NOQUORUM 2 usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master"
REPLICA = {"name": "10.0.0.3:6379", "flags": "slave", "slave-priority": "100"}
OBSTACLE_S, RETRIES_S = 8, 64  # for the timers below


def ask_sentinels(running=3, surviving=3, known=None, quorum=2, host="10.0.0.2", replica=REPLICA, no_quorum="", tilt=False, silent=0):
    timers = {"down-after-milliseconds": "2000", "failover-timeout": "6000"}
    settings = {"name": "shop", "ip": host, "quorum": str(quorum), "num-other-sentinels": str((known or running) - 1), **timers}
    view = View(settings, [replica], [], no_quorum, tilt)
    return diagnose([settings] * running, {f"n{number}": None if number < silent else view for number in range(surviving)}, running)


@pytest.mark.parametrize(
    ("state", "cause", "action"),
    [
        ({"running": 2, "surviving": 2, "quorum": 3, "no_quorum": NO_QUORUM}, NO_QUORUM, "SENTINEL SET shop quorum 2"),
        ({"running": 2, "surviving": 2, "quorum": 3, "silent": 2}, "too few Sentinels", "SENTINEL SET shop quorum 2"),
        ({"running": 2, "surviving": 1, "quorum": 1}, "too few Sentinels", "at least 3 Sentinels"),
        ({"running": 1, "surviving": 0, "quorum": 1}, "too few Sentinels", "at least 3 Sentinels"),
        ({"replica": REPLICA | {"slave-priority": "0"}}, "replica-priority 0", "replica-priority above 0"),
    ],
)
def test_a_setting_of_the_sentinels_is_certain(state, cause, action):
    diagnosis = ask_sentinels(**state)
    assert diagnosis.is_certain
    assert cause in diagnosis.cause
    assert action in diagnosis.fix.action


@pytest.mark.parametrize(
    ("state", "cause", "action", "needs_s"),
    [
        ({"known": 7, "no_quorum": NO_QUORUM}, NO_QUORUM, "SENTINEL RESET shop", OBSTACLE_S),
        ({"replica": REPLICA | {"flags": "s_down,slave"}}, "10.0.0.3:6379 as down", "auth-pass", OBSTACLE_S),
        ({"tilt": True, "host": "redis"}, "TILT", "resolve-hostnames no", RETRIES_S),
    ],
)
def test_a_state_of_the_sentinels_may_pass(state, cause, action, needs_s):
    diagnosis = ask_sentinels(**state)
    assert (diagnosis.is_certain, diagnosis.needs_s) == (False, needs_s)
    assert cause in diagnosis.cause
    assert action in diagnosis.fix.action


@pytest.mark.parametrize("state", [{}, {"known": 1}, {"surviving": 2}, {"no_quorum": NO_QUORUM, "silent": 1}, {"tilt": True}])
def test_sentinels_that_may_yet_fail_over_get_their_retries(state):
    diagnosis = ask_sentinels(**state)
    assert (diagnosis.is_certain, diagnosis.needs_s, diagnosis.fix) == (False, RETRIES_S, None)


def ask_patroni(members, pause=False, **settings):
    named = [{"name": f"pg{number}", "role": "replica", "lag": 0, **member} for number, member in enumerate(members)]
    return diagnose_cluster({"ttl": 20, "loop_wait": 2, **settings}, {"members": named, "pause": pause}, ("n2", "n3"))


def test_a_pause_or_a_tag_on_every_replica_is_certain():
    paused = ask_patroni([{}], pause=True)
    barred = ask_patroni([{"tags": {"nofailover": True}}, {"tags": {"failover_priority": 0}}])
    assert paused.is_certain and "patronictl resume" in paused.fix.action
    assert barred.is_certain and "nofailover" in barred.cause


def test_lag_counts_only_after_the_race_for_the_leader_key():
    diagnosis = ask_patroni([{"lag": 101}, {"tags": {"nofailover": True}}], maximum_lag_on_failover=100)
    assert (diagnosis.is_certain, diagnosis.is_intended, diagnosis.needs_s) == (False, False, 42)
    assert "maximum_lag_on_failover" in diagnosis.cause


def test_patroni_rightly_refuses_without_a_synchronous_standby():
    assert ask_patroni([{}, {}], synchronous_mode=True).is_intended


@pytest.mark.parametrize(
    ("members", "settings"),
    [
        ([{"tags": {"nofailover": True}}, {}], {}),
        ([{"role": "sync_standby"}, {}], {"synchronous_mode": True}),
        ([{"lag": 100}, {"lag": 101}], {"maximum_lag_on_failover": 100}),
        ([{"lag": "unknown"}], {"maximum_lag_on_failover": 0}),
    ],
)
def test_one_candidate_leaves_patroni_no_obstacle(members, settings):
    diagnosis = ask_patroni(members, **settings)
    assert (diagnosis.cause, diagnosis.is_certain, diagnosis.is_intended, diagnosis.needs_s) == ("", False, False, 42)


def test_a_leader_that_holds_its_key_gets_the_time_to_restart():
    assert ask_patroni([{"role": "leader"}, {}]).needs_s == 342


@pytest.mark.parametrize(
    ("settings", "version", "action"),
    [({}, "3.0.1", "--set failsafe_mode=true"), ({}, "2.1.4", "Upgrade"), ({"failsafe_mode": True}, "4.0.0", "restapi.connect_address")],
)
def test_the_cure_of_a_demotion_fits_the_settings(settings, version, action):
    patroni = Patroni(SimpleNamespace(nodes=[]), settings, version, [])
    assert action in asyncio.run(patroni.advise_on_demotion()).action
