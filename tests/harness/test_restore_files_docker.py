"""The files and the Redis of a compose project, through ProjectState and the helper container."""

import asyncio
import json
import secrets

import pytest

from splitbrain.harness.clusters.docker.images import helper_tag
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.recording.state.project import ProjectState
from splitbrain.harness.scenarios.attaching import open_application
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import FOLDER, list_containers, run_docker, start_project
from testkit.url_servers import wait_until

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
SERVE = """import os, sqlite3, sys, time
os.makedirs(sys.argv[1], exist_ok=True)
database = sqlite3.connect(sys.argv[1] + '/shop.db', isolation_level=None)
database.execute('CREATE TABLE IF NOT EXISTS t (n)')
time.sleep(999)
"""
QUERY = "import sqlite3, sys; print(sqlite3.connect(sys.argv[1], isolation_level=None).execute(sys.argv[2]).fetchall())"
LIST = "find /uploads /named /mnt /created -not -name 'shop.db*' -printf '%p %y %m %U %G %n %l\n' | sort; cat /uploads/a /named/a"
DATABASES = {"web": "/uploads/shop.db", "worker": "/created/shop.db"}


@pytest.fixture
def project(tmp_path):
    (folder := tmp_path / "files").mkdir()
    for name in ("named", "unnamed"):
        (folder / name).mkdir()
    python = {"image": helper_tag(), "stop_signal": "SIGKILL"}
    volumes = ["uploads:/uploads", "./named:/named", "./unnamed:/unnamed", "cache:/cache-data"]
    services = {
        "web": {**python, "command": ["python3", "-c", SERVE, "/uploads"], "volumes": volumes},
        "worker": {**python, "command": ["python3", "-c", SERVE, "/created"]},
        "redis": {"build": str(FOLDER / "redis"), "volumes": ["cache:/data"], "stop_signal": "SIGKILL"},
    }
    (folder / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"uploads": {}, "cache": {}}}))
    with start_project("none", folder) as name:
        yield name


async def test_files_are_restored_and_only_the_projects(project, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    names, run_id = {each: list_containers(project, each)[0] for each in ("web", "worker", "redis")}, secrets.token_hex(3)

    def run(service, script):
        return run_docker("exec", names[service], "sh", "-c", script)

    def query(sql):
        return [run_docker("exec", names[service], "python3", "-c", QUERY, path, sql) for service, path in DATABASES.items()]

    def read_all():
        return run("web", LIST.replace(" /created", "")), run("worker", "ls -l /created/a"), run("redis", "redis-cli get a")

    def use(state):
        described = "\n".join(state.describe())
        assert all(each in described for each in ("web:/uploads (the volume", "web:/named", "web:/mnt", "worker:/created", "Redis"))
        assert "unnamed" not in described and "cache" not in described and "/unnamed are not restored" in state.notes[0]
        state.begin()
        run("web", "rm /uploads/a; ln -s /etc /uploads/a2; echo 2 | tee /uploads/a /named/a /mnt/a /unnamed/a /cache-data/a /opt/a")
        run("worker", "rm /created/a; echo 22 > /created/a")
        run("redis", "redis-cli set a 2")
        changed, first = read_all(), state.save()
        query("INSERT INTO t VALUES (1)")
        assert "SQLite" in state.explain_unrestorable(first, state.save()) and not state.explain_unrestorable(0, first)
        for checkpoint, expected in ((0, original), (first, changed)):
            state.restore(checkpoint)
            assert read_all() == expected

    wait_until(lambda: all(run(service, f"test -s {path} && echo yes || true") for service, path in DATABASES.items()))
    run("web", "echo 1 | tee /uploads/a /named/a; chown 5:6 /uploads/a; chmod 4750 /uploads/a; ln /uploads/a /uploads/b")
    run("worker", "echo 1 > /created/a")
    original = read_all()
    async with open_application(Attach(compose=project), run_id, [], False, print) as application:
        state = await asyncio.to_thread(ProjectState, application, run_id, [str(tmp_path / "files" / "named"), "web:/mnt"])
        try:
            await asyncio.to_thread(use, state)
        finally:
            left = await asyncio.to_thread(state.close)
    assert len(left) == 1 and "such as /opt/a" in left[0] and not application.left_behind
    assert read_all() == original and query("SELECT * FROM t") == ["[]", "[]"]
    assert run("web", "cat /unnamed/a /cache-data/a") == "2\n2" and not run_docker("ps", "-aq", f"--filter=name=sb-{run_id}")
