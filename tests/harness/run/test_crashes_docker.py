"""Real crashes in copies of Compose projects: PostgreSQL's backends, and an application that exits without its database."""

import json

import pytest

from testkit.harness.copies import REDIS, prepare_image, run_splitbrain, write_compose
from testkit.harness.docker_clusters import TOP, docker_unavailable_reason

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
PATRONI = TOP / "examples" / "patroni"
SHORT_RUN = ("--schedule", "faults.toml", "--healthy", 2, "--rate", 15, "--no-html")
# Stands for a bug. It waits for a file, so that the crash comes during the load, but after the command that creates the file.
CRASH_BACKEND = """
( until [ -f /tmp/crash ]; do sleep 0.3; done; sleep 3
  kill -SEGV $$(grep -als '^postgres: .*([0-9]*) idle' /proc/[0-9]*/cmdline | head -n 1 | cut -d/ -f3); exec sleep infinity ) &
"""
ARM_CRASH = '[[line]]\nat = "1s"\nfault = "command"\ntarget = "primary"\nrun = "touch /tmp/crash"\n'
POSTGRES = """
[ -f $$PGDATA/PG_VERSION ] || { initdb --no-sync -A trust; echo 'host all all all trust' >> $$PGDATA/pg_hba.conf; }
exec postgres -c listen_addresses='*'
"""
APPLICATION = """
import json, os, socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

def ask(command):
    try:
        with socket.create_connection((os.environ["REDIS_HOST"], 6379), 1) as connection:
            connection.sendall(command.encode() + b"\\r\\n")
            return int(connection.recv(100)[1:])
    except (OSError, ValueError):
        os._exit(1)

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        key = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["title"]
        ask(f"SADD orders {key}")
        self.answer(200, key)

    def do_GET(self):
        key = self.path.removeprefix("/orders/")
        self.answer(200 if ask(f"SISMEMBER orders {key}") else 404, key)

    def answer(self, status, key):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps({"id": key, "title": key} if status == 200 else {}).encode())

ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""
SYSTEM_FILE = """
services = "api"
port = 8000
write = { http = 'POST /orders {"title": "{key}"}', ok = 200 }
read = { http = 'GET /orders/{id}', ok = 200, missing = 404 }
"""


def assert_crashed_backend_is_reported(folder, files):
    (folder / "faults.toml").write_text(ARM_CRASH)
    done = run_splitbrain(folder, "run", "--compose", files, "--workload", "set", "--time-limit", 10, *SHORT_RUN)
    run = folder / "store/latest"
    assert done.returncode == 1 and "Segmentation fault" in " ".join(done.stdout.split())
    (witness,) = [each["witness"] for each in json.loads((run / "results.json").read_text())["anomalies"]]
    lines = (run / "logs" / witness["node"] / witness["file"]).read_text().split("\n")
    assert "terminated by signal 11" in lines[witness["line"] - 1]
    assert witness["code"] is None, "the container has survived"


def test_a_crashed_backend_of_a_single_server_is_reported_with_its_line(tmp_path):
    service = {
        "build": str(PATRONI),
        "user": "postgres",
        "environment": {"PGDATA": "/var/lib/postgresql/data", "POSTGRES_HOST_AUTH_METHOD": "trust"},
        "command": ["sh", "-c", CRASH_BACKEND + POSTGRES],
    }
    assert_crashed_backend_is_reported(tmp_path, write_compose(tmp_path, {"db": service}))


def test_a_crashed_backend_under_patroni_is_reported_with_its_line(tmp_path):
    service = {"command": ["sh", "-c", CRASH_BACKEND + "exec patroni /config/patroni.yml"]}
    override = write_compose(tmp_path, dict.fromkeys(("pg1", "pg2", "pg3"), service), "crash.yaml")
    assert_crashed_backend_is_reported(tmp_path, f"{PATRONI / 'compose.yaml'},{override}")


@pytest.mark.parametrize(("policy", "code"), [("always", 0), ("no", 1)])
def test_an_application_may_exit_without_its_database_if_docker_restarts_it(tmp_path, policy, code):
    api = {"build": str(PATRONI), "command": ["python3", "-c", APPLICATION], "environment": {"REDIS_HOST": "redis"}, "restart": policy}
    redis = {"image": prepare_image(), "command": REDIS, "volumes": ["/data"]}
    compose = write_compose(tmp_path, {"redis": redis, "api": {**api, "depends_on": ["redis"]}})
    (tmp_path / "api.toml").write_text(SYSTEM_FILE)
    (tmp_path / "faults.toml").write_text('[[line]]\nat = "1s"\nfault = "kill"\ntarget = "primary"\nfor = "3s"\n')
    done = run_splitbrain(tmp_path, "run", "api.toml", "--compose", compose, "--time-limit", 10, *SHORT_RUN)
    assert done.returncode == code
    assert "api exited while its database was down" in " ".join(done.stdout.split())
