"""A real replica that a restart breaks for good, and Ctrl-C while a run on a copy waits for a node."""

import json
import signal
import subprocess
import sys
import time

import pytest

from testkit.harness.copies import REDIS, prepare_image, run_splitbrain, write_compose

pytestmark = [pytest.mark.docker, pytest.mark.timing, pytest.mark.slow]
RUN = ["run", "--compose", "compose.yaml", "--schedule", "kill.toml", "--healthy", "1", "--no-html"]
KILL = 'at = 1\nfor = 1\nfault = "kill"\ntarget = "two"\n'
FIND_PROGRAMS = "PATH=$$PATH:$$(echo /usr/lib/postgresql/*/bin); "
PRIMARY = "initdb -N -A trust; printf 'host %s all all trust\\n' all replication >> $$PGDATA/pg_hba.conf; exec postgres -h '*'"
REPLICA = "while ! pg_basebackup -c fast -N -h one -R -D $$PGDATA; do sleep 2; done; exec postgres -h '*'"


def read_events(folder):
    return [json.loads(line) for line in (folder / "store/latest/events.jsonl").read_text().splitlines()]


def test_a_replica_that_retries_its_backup_forever_ends_the_episodes(tmp_path):
    environment = {"PGDATA": "/tmp/data", "POSTGRES_HOST_AUTH_METHOD": "trust"}
    shared = {"image": prepare_image("postgres"), "user": "postgres", "environment": environment}
    scripts = {"one": PRIMARY, "two": REPLICA}
    write_compose(tmp_path, {name: shared | {"entrypoint": ["sh", "-c", FIND_PROGRAMS + script]} for name, script in scripts.items()})
    (tmp_path / "once.toml").write_text(f"[[line]]\n{KILL}")
    (tmp_path / "kill.toml").write_text('[[episode]]\nschedule = "once.toml"')
    done = run_splitbrain(tmp_path, *RUN, "--time-limit", "100", "--workload", "set", "--rate", "50")
    [anomaly] = json.loads((tmp_path / "store/latest/results.json").read_text())["anomalies"]
    assert (done.returncode, anomaly["type"]) == (1, "not-recovered")
    assert "is not empty" in anomaly["witness"]["line"] and "kill" in anomaly["witness"]["after"]
    assert [event["event"] for event in read_events(tmp_path)].count("episode") == 1


def test_an_interrupted_run_on_a_copy_does_not_wait_for_its_nodes(tmp_path):
    script = f"mkdir /data/started || exec sleep 600; exec {' '.join(REDIS)}"
    health = {"test": ["CMD", "redis-cli", "ping"], "interval": "1s"}
    service = {"image": prepare_image(), "entrypoint": ["sh", "-c", script], "volumes": ["/data"], "healthcheck": health}
    write_compose(tmp_path, {"two": service})
    (tmp_path / "kill.toml").write_text(f"[[line]]\n{KILL}")
    command = [sys.executable, "-m", "splitbrain", *RUN, "--time-limit", "3"]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert any("waiting for recovery" in line for line in process.stdout)
        time.sleep(2)
        process.send_signal(signal.SIGTERM)
        print(process.stdout.read())
    times = {event.get("phase", event["event"]): event["time"] / 1e9 for event in read_events(tmp_path)}
    assert times["end"] - times["interrupted"] < 6
    assert json.loads((tmp_path / "store/latest/results.json").read_text())["valid"] == "unknown"
