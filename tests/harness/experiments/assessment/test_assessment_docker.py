"""Assessments of real containers. The README's first example is another."""

import json
import signal
import subprocess
import sys
import time
from pathlib import Path
from xml.etree import ElementTree

import pytest

from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness.copies import REDIS, assert_nothing_remains, prepare_image, run_splitbrain, write_compose
from testkit.harness.official_images import build_stand_in

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.long, pytest.mark.timeout(900)]
PATRONI = Path(__file__).parents[4] / "examples" / "patroni" / "compose.yaml"
IN_MEMORY = ["redis-server", "--save", "", "--protected-mode", "no"]
FIRST_START_ONLY = "while ! pg_basebackup -h one -R -c fast -D $$PGDATA; do sleep 1; done; chmod 700 $$PGDATA; exec postgres"


def read_rows(folder):
    return json.loads((folder / "store/latest/results.json").read_text())["assessment"]


def test_a_replica_that_stays_broken_hides_no_row(tmp_path):
    image = build_stand_in("postgres")
    one = {"image": image, "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust\nhost replication all all trust"}}
    write_compose(tmp_path, {"one": one, "two": {"image": image, "user": "postgres", "entrypoint": ["sh", "-c", FIRST_START_ONLY]}})
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--nemesis", "assess,replica-restart,primary-stop")
    assert done.returncode == 1
    assert [(row["valid"], row["not_recovered"]) for row in read_rows(tmp_path)] == [(False, ["two"]), (True, [])]
    assert "is not empty" in " ".join(done.stdout.split())


def test_the_loss_of_a_cache_is_shown_and_fails_nothing(tmp_path):
    image = prepare_image()
    services = {"db": {"image": image, "command": REDIS, "volumes": ["/data"]}, "cache": {"image": image, "command": IN_MEMORY}}
    write_compose(tmp_path, services)
    done = run_splitbrain(tmp_path, "run", "--nemesis", "assess,power-cut", "--junit", "rows.xml")
    assert done.returncode == 0
    assert [(row["service"], row["valid"], row["lost"] > 0) for row in read_rows(tmp_path)] == [("db", True, False), ("cache", True, True)]
    assert sum(case.find("skipped") is None for case in ElementTree.parse(tmp_path / "rows.xml").iter("testcase")) == 2


def test_a_running_project_keeps_the_data_in_its_memory(tmp_path):
    file = write_compose(tmp_path, {"db": {"image": prepare_image(), "command": IN_MEMORY}})
    projects = ComposeProjects()
    try:
        name = projects.up(file)
        container = subprocess.check_output(["docker", "ps", "-qf", f"label=com.docker.compose.project={name}"], text=True).strip()
        client = ["docker", "exec", container, "redis-cli"]
        subprocess.run([*client, "set", "order", "paid"], check=True)
        assert (
            run_splitbrain(tmp_path, "run", "--compose", name, "--nemesis", "assess", "--allow-faults", "stop,kill,partition").returncode
            == 0
        )
        assert [row["failure"] for row in read_rows(tmp_path)] == ["primary-isolation"]
        assert subprocess.check_output([*client, "keys", "*"], text=True).split() == ["order"]
    finally:
        projects.down()


@pytest.mark.slow
@pytest.mark.parametrize("is_pinned", [False, True])
def test_rows_side_by_side_keep_their_order_and_leave_nothing(tmp_path, is_pinned):
    db = {"image": prepare_image(), "command": [*IN_MEMORY, "--dir", "/data"], "volumes": ["/data"]}
    if is_pinned:
        db["networks"] = {"default": {"ipv4_address": "198.19.231.10"}}
    write_compose(tmp_path, {"db": db}, networks={"default": {"ipam": {"config": [{"subnet": "198.19.231.0/24"}]}} if is_pinned else {}})
    losses = {"primary-stop": True, "primary-kill": True, "primary-isolation": False, "power-cut": True}
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--nemesis", ",".join(["assess", *losses]), "--jobs", "3")
    assert "playing up to 3 rows at once" in done.stderr
    assert "no further copy" not in done.stderr
    assert [(row["failure"], row["lost"] > 0) for row in read_rows(tmp_path)] == list(losses.items())


def test_ctrl_c_gives_the_rows_so_far(tmp_path):
    write_compose(tmp_path, {"db": {"image": prepare_image(), "command": REDIS, "volumes": ["/data"]}})
    with assert_nothing_remains(), subprocess.Popen([sys.executable, "-m", "splitbrain", "run"], cwd=tmp_path) as process:
        while not any('"kill"' in file.read_text() for file in tmp_path.glob("store/latest/parts/*/history.jsonl")):
            assert process.poll() is None
            time.sleep(0.1)
        began = time.monotonic()
        process.send_signal(signal.SIGINT)
    print(f"it ended {time.monotonic() - began:.1f} s after Ctrl-C")
    assert process.returncode == 130
    assert [(row["failure"], row["valid"]) for row in read_rows(tmp_path)] == [("primary-stop", True)]


def test_the_fix_for_a_loss_is_seen_to_cure_it(tmp_path):
    unsynced = ["redis-server", "--dir", "/data", "--appendonly", "yes", "--appendfsync", "no", "--protected-mode", "no"]
    db = {"image": prepare_image(), "command": unsynced, "volumes": ["data:/data"], "restart": "unless-stopped"}
    write_compose(tmp_path, {"db": db}, volumes={"data": {}})
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--nemesis", "assess,default,power-cut", "--json")
    proofs = json.loads(done.stdout)["assessed"]["override"]["rehearsal"]["proofs"]
    assert (done.returncode, [proof["outcome"] for proof in proofs]) == (1, ["cured"])
    assert "always" in (tmp_path / "store/latest/fix.yaml").read_text()


def test_a_row_goes_through_a_proxy(tmp_path):
    done = run_splitbrain(tmp_path, "run", "--compose", PATRONI, "--via", "haproxy", "--nemesis", "assess,replica-restart,primary-stop")
    restart, stop = read_rows(tmp_path)
    assert "haproxy" in (tmp_path / "store/latest" / stop["part"] / "plan.toml").read_text()
    assert (restart["lost"], stop["lost"]) == (0, 0)
    assert stop["writes_down_s"] > restart["writes_down_s"]
    assert done.returncode == 0


def test_the_load_finds_a_pooler_that_does_not_survive_its_restart(tmp_path):
    (tmp_path / "config").mkdir()
    (tmp_path / "config/users.txt").write_text('"postgres" "example"\n')
    settings = "listen_addr = *\nauth_type = scram-sha-256\nauth_file = /config/users.txt\npidfile = /tmp/pool.pid\n"
    (tmp_path / "config/pool.ini").write_text(f"[databases]\n* = host=db\n[pgbouncer]\n{settings}")
    image = subprocess.check_output(["docker", "build", "--quiet", PATRONI.parent], text=True).strip()
    pool = {"image": image, "user": "postgres", "command": ["pgbouncer", "/config/pool.ini"]}
    pool |= {"stop_signal": "SIGUSR2", "stop_grace_period": "1s"}  # so it is killed, and leaves a pid file that names its next process too
    db = {"image": build_stand_in("postgres"), "environment": {"POSTGRES_PASSWORD": "example"}}
    write_compose(tmp_path, {"db": db, "pool": pool | {"volumes": ["./config:/config:ro"]}})
    with assert_nothing_remains():
        done = run_splitbrain(tmp_path, "run", "--nemesis", "assess,proxy-restart", "-o", "ready_timeout=20")
    (row,) = read_rows(tmp_path)
    assert (done.returncode, row["not_recovered"], row["lost"]) == (1, ["pool"], 0)
    assert 'via = "pool:6432"' in (tmp_path / "store/latest" / row["part"] / "plan.toml").read_text()
    assert "pidfile exists" in " ".join(done.stdout.split())
