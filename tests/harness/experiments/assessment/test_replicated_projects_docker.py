"""Whole assessments of replicated projects, held against what each row must show."""

import json
import subprocess
import tomllib
from pathlib import Path

import pytest

from splitbrain.harness.core.failures import list_failure_names
from testkit.harness.copies import assert_nothing_remains, run_splitbrain, write_compose
from testkit.harness.official_images import build_stand_in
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
    assert list(rows) == [name for name in list_failure_names() if name not in ("apply", "odd-member", "controller-kill", *lacks)]
    assert [name for name, row in rows.items() if row["valid"] == "unknown" or None in (row["lost"], row["writes_down_s"])] == []
    assert done.returncode == (1 if must else 0)
    return rows


def assess_case(folder, file, case, lacks=()):
    """Assess a project that has labels in bench/assessment.toml."""
    (label,) = CASES[case]["services"]
    return assess(folder, file, label["must"], label["may"], lacks)


@pytest.mark.smoke
def test_etcd(tmp_path):
    # Patroni's example has etcd in its image, and CI has built that already.
    image = subprocess.check_output(["docker", "build", "--quiet", TOP / "examples" / "patroni"], text=True).strip()
    names = ["etcd1", "etcd2", "etcd3"]
    shared = ["etcd", "--data-dir=/data", "--listen-client-urls=http://0.0.0.0:2379", "--listen-peer-urls=http://0.0.0.0:2380"]
    shared.append("--initial-cluster=" + ",".join(f"{name}=http://{name}:2380" for name in names))
    services = {}
    for name in names:
        own = [f"--name={name}", f"--advertise-client-urls=http://{name}:2379", f"--initial-advertise-peer-urls=http://{name}:2380"]
        services[name] = {"image": image, "command": [*shared, *own], "volumes": [f"{name}:/data"], "restart": "unless-stopped"}
    file = write_compose(tmp_path, services, volumes={name: {} for name in names})
    rows = assess(tmp_path, file, lacks=["replica-absence", "coordinator-down", "proxy-restart"])
    assert all(rows[name]["new_primary"] for name in ("primary-kill", "primary-isolation", "primary-freeze"))
    assert rows["primary-isolation"]["stale_reads"] == 0
    assert [rows[name]["lost"] for name in ("restart-while-away", "restart-after-failover")] == [0, 0]


@pytest.mark.gate
def test_redis_with_sentinel(tmp_path):
    text = (TOP / CASES["example-sentinel"]["path"]).read_text()
    (tmp_path / "compose.yaml").write_text(text.replace("image: redis", f"image: {build_stand_in('redis')}"))
    lacks = ["primary-crash", "proxy-restart"]  # it has no restart policy, and no proxy
    rows = assess_case(tmp_path, "compose.yaml", "example-sentinel", lacks)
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
