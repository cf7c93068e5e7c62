"""Whole assessments of replicated projects, held against what each row must show."""

import json
import tomllib
from pathlib import Path

import pytest

from splitbrain.harness.core.failures import FAILURES
from testkit.harness.assessed_projects import write_etcd, write_mongodb, write_sentinel, write_synchronous_patroni
from testkit.harness.copies import assert_nothing_remains, run_splitbrain
from tests.ci.retries import WrongVerdict

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.long, pytest.mark.timing, pytest.mark.timeout(1200)]
TOP = Path(__file__).parents[4]
CASES = tomllib.loads((TOP / "bench" / "assessment.toml").read_text())


def assess(folder, file, must=(), may=(), lacks=()):
    """Play all rows, and return them by name. Those in `must` have to be invalid, and those in `may` can be."""
    with assert_nothing_remains():
        done = run_splitbrain(folder, "run", "--compose", file, "--nemesis", "assess")
    results = json.loads((folder / "store/latest/results.json").read_text())
    rows = {row["failure"]: row for row in results["assessment"]}
    missed = [name for name, row in rows.items() if row["valid"] is True and name in must]
    false_alarms = [name for name, row in rows.items() if row["valid"] is False and name not in (*must, *may)]
    if missed or false_alarms:
        raise WrongVerdict(f"missed: {missed}; false alarms: {false_alarms}")
    on_one_host = [failure.name for failure in FAILURES if not failure.needs_hosts]
    assert list(rows) == [name for name in on_one_host if name not in ("apply", "odd-member", "controller-kill", *lacks)]
    assert [name for name, row in rows.items() if row["valid"] == "unknown" or None in (row["lost"], row["writes_down_s"])] == []
    assert done.returncode == (1 if must else 0)
    return rows


def assess_case(folder, file, case, lacks=()):
    """Assess a project that has labels in bench/assessment.toml."""
    (label,) = CASES[case]["services"]
    return assess(folder, file, label["must"], label["may"], lacks)


@pytest.mark.smoke
def test_etcd(tmp_path):
    rows = assess(tmp_path, write_etcd(tmp_path), lacks=["replica-absence", "coordinator-down", "proxy-restart"])
    assert all(rows[name]["new_primary"] for name in ("primary-kill", "primary-isolation", "primary-freeze"))
    assert rows["primary-isolation"]["stale_reads"] == 0
    assert [rows[name]["lost"] for name in ("restart-while-away", "restart-after-failover")] == [0, 0]


def test_a_sound_mongodb_replica_set(tmp_path):
    rows = assess(tmp_path, write_mongodb(tmp_path), lacks=["replica-absence", "coordinator-down", "proxy-restart"])
    assert all(rows[name]["new_primary"] for name in ("primary-kill", "primary-isolation", "primary-freeze"))


def test_synchronous_patroni_behind_haproxy(tmp_path):
    rows = assess(tmp_path, write_synchronous_patroni(tmp_path))
    assert all(rows[name]["new_primary"] for name in ("primary-kill", "primary-isolation", "primary-freeze"))
    assert tomllib.loads((tmp_path / "store/latest" / rows["primary-kill"]["part"] / "plan.toml").read_text())["via"] == "haproxy:5432"


@pytest.mark.gate
def test_redis_with_sentinel(tmp_path):
    lacks = ["primary-crash", "proxy-restart"]  # it has no restart policy, and no proxy
    rows = assess_case(tmp_path, write_sentinel(tmp_path), "example-sentinel", lacks)
    assert rows["primary-kill"]["new_primary"]
    assert rows["primary-kill"]["writes_down_s"] > 4, "the Sentinels wait for 5 s"
    assert rows["primary-isolation"]["two_primaries_s"] > 1
    assert rows["primary-isolation"]["stale_s"] > 1
    assert "appendonly" in (tmp_path / "store/latest/fix.yaml").read_text()


@pytest.mark.gate
def test_postgres_with_patroni(tmp_path):
    rows = assess_case(tmp_path, TOP / CASES["example-patroni"]["path"], "example-patroni")
    assert rows["primary-kill"]["new_primary"]
    assert rows["primary-isolation"]["lost"] > 0
    assert (
        tomllib.loads((tmp_path / "store/latest" / rows["primary-isolation"]["part"] / "plan.toml").read_text())["via"] == "pgbouncer:6432"
    )
