"""A copy leaves its logs behind, and none of its secrets."""

import json
import shlex

import pytest

from testkit.harness import copies
from testkit.harness.copies import REDIS, run_splitbrain, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
RUN = ["run", "redis", "--compose", "compose.yaml", "--workload", "set", "--healthy", "1", "--rate", "50", "-o", "T=0.3"]
VARIABLES = {
    "ADMIN_PASSWORD": 'MadeUp1"q&x',
    "DATABASE_URL": "postgres://app:MadeUp2@db/shop",
    "ROOT_PASSWORD_FILE": "/run/secrets/pw",
    "MYSQL_PWD": "MadeUp4",
    "ALLOW_EMPTY_PASSWORD": "true",
    "TOKEN_TTL": "3600",
    "OTHER_PASSWORD": "redis",
}
HARMLESS = '{"leader":true,"index":136001,"ttl":3600,"name":"redis"}'
# The first start ends during the load, the second panics at once, and the third works.
RESTARTS = f"""
echo x >> /starts; n=$$(wc -l < /starts); echo "start number $$n"; echo "filed by start $$n" >> /var/log/redis.log
[ $$n = 2 ] && {{ echo '{HARMLESS}'; echo 'panic: torn record MadeUp1%22q%26x MadeUp2 MadeUp3 MadeUp4 MadeUp5'; exit 2; }}
[ $$n = 1 ] && {{ until redis-cli info commandstats | grep -q 'sadd:calls=[0-9][0-9]'; do sleep 0.3; done; redis-cli shutdown; }} &
exec {shlex.join(REDIS)} --logfile /var/log/redis.log
"""


@pytest.fixture
def image():
    if why := docker_unavailable_reason():
        pytest.skip(why)
    tag = copies.prepare_image()
    with copies.assert_nothing_remains():
        yield tag


def list_leaks(folder, done):
    texts = {path.name: path.read_text(errors="replace") for path in (folder / "store").rglob("*") if path.is_file()}
    return [name for name, text in {**texts, "terminal": done.stdout + done.stderr}.items() if "MadeUp" in text]


def test_a_failed_start_is_quoted_and_stored(image, tmp_path, monkeypatch):
    use_compose("legacy", monkeypatch)
    script = r"echo begun; printf '\033[31mFATAL:  no library for MadeUp4\033[0m\nLOG:  shut down\n' > /var/log/db.log; exit 1"
    job = {"image": image, "command": ["echo", "migrated"], "environment": VARIABLES, "tty": True}
    write_compose(tmp_path, {"db": {"image": image, "command": ["sh", "-c", script], "depends_on": ["job"]}, "job": job})
    done = run_splitbrain(tmp_path, *RUN, "--nemesis", "none")
    assert done.returncode == 254
    assert "no library for ***" in done.stderr
    assert "[0m" not in done.stderr
    (logs,) = tmp_path.glob("store/*/logs")
    assert logs.parent.name in done.stderr
    assert "migrated" in (logs / "job-1/service.log").read_text()
    assert all(line in (logs / "db-1/service.log").read_text() for line in ("begun", "no library"))
    assert not list_leaks(tmp_path, done)


def test_a_run_has_each_start_and_the_log_files_without_secrets(image, tmp_path):
    (tmp_path / "store").mkdir()
    (tmp_path / "pw.txt").write_text("MadeUp3\n")
    redis = {"image": image, "command": ["sh", "-c", RESTARTS], "restart": "always", "volumes": ["/data"]}
    job = {"image": image, "command": ["true", "--password=MadeUp5"], "environment": VARIABLES, "secrets": ["pw"]}
    write_compose(tmp_path, {"redis": redis, "job": job}, secrets={"pw": {"file": "pw.txt"}})
    done = run_splitbrain(
        tmp_path, *RUN, "--nemesis", "none", "--time-limit", "6", "--junit", "store/junit.xml", "--set-up", "true MadeUp4"
    )
    run = tmp_path / "store/latest"
    log = (run / "logs/n1/service.log").read_text()
    for line in ("start number", "filed by start"):
        assert [log.count(f"{line} {number}") for number in (1, 2, 3)] == [0, 1, 1]
    assert HARMLESS in log
    assert "Ready to accept connections" in (run / "merged.log").read_text()
    events = map(json.loads, (run / "events.jsonl").read_text().splitlines())
    first, second = (event["says"] for event in events if event["event"] == "unexpected-exit")
    assert "bye bye" in first
    assert "panic" not in first
    assert "panic: torn record" in second
    assert "start number 3" not in second
    assert "torn record" in (run / "results.json").read_text()
    assert not list_leaks(tmp_path, done)


def test_a_log_on_a_disk_is_followed_through_power_cuts(image, tmp_path):
    write_compose(tmp_path, {"redis": {"image": image, "command": [*REDIS, "--logfile", "messages"], "volumes": ["/data"]}})
    done = run_splitbrain(tmp_path, *RUN, "--nemesis", "power", "--time-limit", "6", "--no-html")
    assert done.returncode == 0
    lines = (tmp_path / "store/latest/logs/n1/service.log").read_text().splitlines()
    starts = [line.partition(" ")[2] for line in lines if "Ready to accept connections" in line]
    assert len(starts) == len(set(starts)) > 0


def test_a_run_and_its_replay_pass_over_a_rejected_password_and_show_neither(image, tmp_path):
    script = f"""
        while sleep 0.5; do echo "before: $(cut -d ' ' -f 2 /etc/login)"; done &
        exec redis-server "$1" {shlex.join(REDIS[1:])} --requirepass "$(cat /run/secrets/pw)"
    """
    files = {"start.sh": script, "redis.conf": "include /etc/login\n", "login": "requirepass MadeUp6\n", "pw.txt": "MadeUp7\n"}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    mounts = [f"./{name}:/etc/{name}:ro" for name in ("start.sh", "redis.conf", "login")]
    redis = {"image": image, "command": ["sh", "/etc/start.sh", "/etc/redis.conf"], "volumes": ["/data", *mounts], "secrets": ["pw"]}
    write_compose(tmp_path, {"redis": redis}, secrets={"pw": {"file": "pw.txt"}})
    done = run_splitbrain(tmp_path, *RUN, "--nemesis", "none", "--time-limit", "3")
    assert done.returncode == 0
    assert "before: ***" in (tmp_path / "store/latest/logs/n1/service.log").read_text()
    replayed = run_splitbrain(tmp_path, "run", "store/latest/plan.toml")
    assert replayed.returncode == 0
    assert not list_leaks(tmp_path, done) and not list_leaks(tmp_path, replayed)


def test_look_prints_no_password_of_the_set_up(image, tmp_path):
    write_compose(tmp_path, {"redis": {"image": image, "command": REDIS, "volumes": ["/data"], "environment": VARIABLES}})
    done = run_splitbrain(tmp_path, "look", "--compose", "compose.yaml", "--set-up", "true MadeUp4")
    assert "--set-up" in done.stdout
    assert not list_leaks(tmp_path, done)


def test_values_of_env_files_are_masked_whatever_they_are_called(image, tmp_path):
    (tmp_path / ".env").write_text("LICENCE=MadeUp-7Hq2Lx9\n")
    (tmp_path / "db.env").write_text("HOOK=https://chat.test/MadeUp-3Rw8Zk5\nEVICT=allkeys-lru\n")
    command = ["sh", "-c", "echo error: ${LICENCE} $$HOOK $$EVICT; exit 1"]
    write_compose(tmp_path, {"db": {"image": image, "command": command, "env_file": "db.env"}})
    done = run_splitbrain(tmp_path, *RUN, "--nemesis", "none")
    assert "error: *** *** allkeys-lru" in done.stderr
    assert not list_leaks(tmp_path, done)
    (logs,) = tmp_path.glob("store/*/logs")
    assert logs.parent.stat().st_mode & 0o777 == 0o700
