"""Scenarios and recordings on a copy in Docker: no mail leaves, and no request reaches the original."""

import json
import socket
from pathlib import Path

import pytest

import splitbrain as sb
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import list_containers, run_docker
from testkit.programs import needs_programs
from testkit.url_servers import find_free_port
from tests.harness.apps.recorded_shop import REDIS, WEB, run_command, start

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
    needs_programs("curl"),
]
SERVE = """import contextlib, http.server, socket, redis
store = redis.Redis('redis')

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        store.set('balance', int(store.get('balance') or 0) + 1)
        store.rpush('outbox', 'a mail for tomorrow')
        with contextlib.suppress(OSError):
            socket.gethostbyname('smtp.provider.test')
        with open('/uploads/receipts', 'a') as file:
            file.write('paid')
        self.wfile.write(b'HTTP/1.0 200 OK\\r\\nContent-Length: 0\\r\\n\\r\\n')

http.server.ThreadingHTTPServer(('', 8000), Handler).serve_forever()
"""


@pytest.fixture
def shop(tmp_path, monkeypatch):
    """Yield a running project with a published port, a bind mount and an outbox. Check that it gets no mail and no receipt."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)
    Path("uploads").mkdir()
    port = find_free_port()
    web = {**WEB, "command": ["python3", "-c", SERVE], "environment": {}, "ports": [f"127.0.0.1:{port}:8000"]}
    with start(tmp_path, {"web": {**web, "volumes": ["./uploads:/uploads"]}, "redis": REDIS}) as project:
        project.port = port
        yield project
        run_docker("start", *list_containers(project.name))
        assert project.execute("redis", "until redis-cli dbsize; do sleep 0.1; done 2> /dev/null") == "0"
    assert not list(Path("uploads").iterdir()) and not list(Path("state").glob("*/snapshots/*"))


def test_a_recording_reaches_only_the_copy_at_the_usual_address(shop):
    tests = ["--scope", "likely-races", "--", "curl", "-fsS", "--noproxy", "*", "-X", "POST", f"http://localhost:{shop.port}/deposit"]
    for where in (["--compose", shop.name, "--yes"], [*shop.run[1:], "--yes"], ["compose.yaml"]):
        code, output = run_command("run", *where, *tests)
        assert code == 254 and "docker stop " in output
    run_docker("stop", *list_containers(shop.name))
    assert run_command("run", "compose.yaml", *tests)[0] == 1
    results = json.loads(Path("store/latest/results.json").read_text())
    assert "balance" in results["anomalies"][0]["witness"]["names"][0]
    assert results["checkers"]["scenarios"]["facts"]["blocked"] == [["web", "smtp.provider.test", 0]]


def test_a_step_in_python_cannot_reach_the_original(shop):
    def deposit_at_usual_address(_trial):
        with pytest.raises(ConnectionRefusedError, match="outside the copy"):
            socket.create_connection(("127.0.0.1", shop.port), 5)
        refusals.append(True)

    refusals = []
    scenario = sb.Scenario("deposit", given={"try": deposit_at_usual_address}, do={"pay": "POST /deposit"})
    sb.run_scenarios(scenario, compose="compose.yaml", service="web:8000", within=0.5, time_limit=1)
    assert refusals
