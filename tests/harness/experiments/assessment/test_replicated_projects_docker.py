"""Whole assessments of replicated projects, held against what each row must show."""

import json
import shutil
import subprocess
import tomllib
from pathlib import Path

import pytest
import yaml

from splitbrain.harness.clusters.install.recipes import python_packages
from splitbrain.harness.core.failures import FAILURES
from splitbrain.harness.core.protocols.recipe import Recipe
from testkit.harness.copies import assert_nothing_remains, prepare_image, run_splitbrain, write_compose
from testkit.harness.official_images import build_stand_in
from tests.ci.retries import WrongVerdict

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.long, pytest.mark.timing, pytest.mark.timeout(1200)]
TOP = Path(__file__).parents[4]
PATRONI = TOP / "examples" / "patroni"
INITIATE = """
import pymongo
members = [{"_id": n, "host": f"mongo{n}"} for n in (1, 2, 3)]
first = pymongo.MongoClient("mongo1", directConnection=True)
if "setName" not in first.admin.command("hello") and not first.local.system.replset.find_one():
    first.admin.command("replSetInitiate", {"_id": "rs0", "members": members, "settings": {"electionTimeoutMillis": 4000}})
"""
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


def build_patroni_image():
    """Return the image of Patroni's example, which CI has built already. It also has etcd, HAProxy and Python."""
    return subprocess.check_output(["docker", "build", "--quiet", PATRONI], text=True).strip()


def mount_package(requirement):
    """Return a volume that has a package from PyPI in /packages."""
    return python_packages(Recipe(packages=(requirement,)), False, print)["PYTHONPATH"] + ":/packages:ro"


@pytest.mark.smoke
def test_etcd(tmp_path):
    image = build_patroni_image()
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


def test_a_sound_mongodb_replica_set(tmp_path):
    names = ["mongo1", "mongo2", "mongo3"]
    command = ["mongod", "--replSet=rs0", "--bind_ip_all", "--dbpath=/data", "--wiredTigerCacheSizeGB=0.25"]
    member = {"image": prepare_image("mongodb"), "command": command, "restart": "unless-stopped"}
    services = {name: {**member, "volumes": [f"{name}:/data"]} for name in names}
    services["initiate"] = {
        "image": build_patroni_image(),
        "command": ["python3", "-c", INITIATE],
        "environment": {"PYTHONPATH": "/packages"},
        "volumes": [mount_package("pymongo")],
        "depends_on": names,
        "restart": "on-failure",
    }
    file = write_compose(tmp_path, services, volumes={name: {} for name in names})
    rows = assess(tmp_path, file, lacks=["replica-absence", "coordinator-down", "proxy-restart"])
    assert all(rows[name]["new_primary"] for name in ("primary-kill", "primary-isolation", "primary-freeze"))


def test_synchronous_patroni_behind_haproxy(tmp_path):
    settings = shutil.copytree(PATRONI / "config", tmp_path / "config") / "patroni.yml"
    config = yaml.safe_load(settings.read_text())
    config["bootstrap"]["dcs"] |= {"synchronous_mode": True, "synchronous_mode_strict": True, "failsafe_mode": True}
    settings.write_text(yaml.safe_dump(config))
    project = yaml.safe_load((PATRONI / "compose.yaml").read_text())
    services, image = project["services"], build_patroni_image()
    del services["pgbouncer"]
    for service in services.values():
        del service["build"]
        service["image"] = image
    for name in ("pg1", "pg2", "pg3"):  # Debian's Patroni 3.0.2 has a bug that loses writes when the primary freezes
        services[name]["command"] = ["python3", "/packages/bin/patroni", "/config/patroni.yml"]
        services[name]["environment"]["PYTHONPATH"] = "/packages"
        services[name]["volumes"].append(mount_package("patroni==4.1.6"))
    rows = assess(tmp_path, write_compose(tmp_path, services, volumes=project["volumes"]))
    assert all(rows[name]["new_primary"] for name in ("primary-kill", "primary-isolation", "primary-freeze"))
    assert tomllib.loads((tmp_path / "store/latest" / rows["primary-kill"]["part"] / "plan.toml").read_text())["via"] == "haproxy:5432"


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
