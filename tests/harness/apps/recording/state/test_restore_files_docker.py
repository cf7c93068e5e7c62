"""The files and the Redis of a compose project, through ProjectState and the helper container."""

import asyncio
import json
import secrets
import subprocess

import pytest

from splitbrain.harness.apps.recording.state.project import ProjectState
from splitbrain.harness.apps.scenarios.attaching import open_application
from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.core.protocols.cluster import Attach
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
        "redis": {
            "build": str(FOLDER / "redis"),
            "volumes": ["cache:/var/lib/redis"],
            "stop_signal": "SIGKILL",
        },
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
        assert "unnamed" not in described and "cache" not in described and "/unnamed are not restored" in "".join(state.notes)
        state.begin()
        run("web", "rm /uploads/a; ln -s /etc /uploads/a2; echo 2 | tee /uploads/a /named/a /mnt/a /unnamed/a /cache-data/a /opt/a")
        run("worker", "rm /created/a; echo 22 > /created/a")
        run("redis", "redis-cli set a 2")
        changed, first = read_all(), state.save()
        query("INSERT INTO t VALUES (1)")
        last = state.save()
        assert not state.explain_unrestorable(0, last)
        for checkpoint, expected in ((0, original), (first, changed)):
            state.restore(checkpoint)
            assert read_all() == expected and query("SELECT * FROM t") == ["[]", "[]"]
        state.restore(last)
        assert query("SELECT * FROM t") == ["[(1,)]", "[(1,)]"]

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
    assert not left.losses and len(left.remarks) == 1 and "such as /opt/a" in left.remarks[0] and not application.left_behind
    assert read_all() == original and query("SELECT * FROM t") == ["[]", "[]"]
    assert run("web", "cat /unnamed/a /cache-data/a") == "2\n2" and not run_docker("ps", "-aq", f"--filter=name=sb-{run_id}")


UNKNOWN_SERVER = """import fcntl, socket, sys, time
listener, lock = socket.create_server(('', 9000)), open('/store/lock', 'w')
fcntl.flock(lock, fcntl.LOCK_EX)
while True:
    print(1, file=lock, flush=True)
    time.sleep(float(sys.argv[1]))
"""


async def test_a_new_container_a_shared_volume_and_unknown_servers(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    python = {"image": helper_tag(), "stop_signal": "SIGKILL"}
    serve = f"import socket; listener = socket.create_server(('', 80))\n{SERVE}"
    web = {"volumes": ["files:/files", "shared:/shared", "/anonymous"], "environment": {"STORE_HOST": "called"}}
    services = {
        "web": {**python, "command": ["python3", "-c", serve, "/files"], **web},
        "called": {**python, "command": ["python3", "-c", UNKNOWN_SERVER, "999"], "volumes": ["/store"]},
        "busy": {**python, "command": ["python3", "-c", UNKNOWN_SERVER, "0.1"], "volumes": ["/store"]},
        "redis": {"build": str(FOLDER / "redis"), "volumes": ["shared:/import"], "stop_signal": "SIGKILL"},
    }
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": services, "volumes": {"files": {}, "shared": {}}}))

    def run(service, script):
        return run_docker("exec", names[service], "sh", "-c", script)

    def query(sql):
        return run_docker("exec", names["web"], "python3", "-c", QUERY, "/files/shop.db", sql)

    def read_all():
        return run("web", "stat -c '%n %a %u %g %s' /shared /shared/* /anonymous/*"), query("SELECT * FROM t")

    def change():
        run("web", "rm /shared/a /anonymous/a")
        query("INSERT INTO t VALUES (1)")

    def use(state):
        assert all("was not recognized" in state.unrestored[service] for service in ("called", "busy"))
        assert "/store" not in "".join(state.describe())
        state.begin()
        change()
        archive = min((tmp_path / "state").rglob("*.tar"))  # their numbers depend on the random names of volumes
        lines = (archive.parent / "HOW-TO-LOAD.txt").read_text().splitlines()
        subprocess.run(["sh", "-ec", "\n".join(line for line in lines if line.startswith(" "))], cwd=archive.parent, check=True)
        assert read_all() == original
        change()
        run("called", "touch /store/new")
        subprocess.run([*choose_program(), "-p", project, "up", "-d", "--force-recreate", "-V", "web"], cwd=tmp_path, check=True)
        wait_until(lambda: "shop.db" in run("web", "ls -l /proc/1/fd || true"))
        state.restore(0)
        assert read_all()[0] == original[0]

    with start_project("none", tmp_path) as project:
        names, run_id = {service: list_containers(project, service)[0] for service in services}, secrets.token_hex(3)
        for service, path in (("web", "/files/shop.db"), ("called", "/store/lock"), ("busy", "/store/lock")):
            run(service, f"until test -s {path}; do sleep 0.05; done")
        run("web", "echo 1 | tee /shared/a /anonymous/a; chown 5:6 /shared/a")
        original = read_all()
        started = run_docker("inspect", "-f", "{{.State.StartedAt}}", names["called"], names["busy"])
        async with open_application(Attach(compose=project), run_id, [], False, print) as application:
            state = await asyncio.to_thread(ProjectState, application, run_id)
            try:
                await asyncio.to_thread(use, state)
            finally:
                ending = await asyncio.to_thread(state.close)
        assert ending == ([], []) and read_all() == original
        assert run("called", "ls /store").split() == ["lock", "new"]
        assert run_docker("inspect", "-f", "{{.State.StartedAt}}", names["called"], names["busy"]) == started
