"""A recording of an application with SQLite, a GraphQL endpoint and a cache in memory, in Docker."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from testkit.harness import small_wallet
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import list_containers, run_docker, start_project
from testkit.programs import needs_programs

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
    needs_programs("curl"),
]
DOCKERFILE = """FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends python3 && rm -rf /var/lib/apt/lists/*
RUN install -d -o nobody /data
COPY small_wallet.py /
USER nobody
"""
USE = """set -e
post() { curl -fsS --noproxy '*' --retry 20 --retry-connrefused --retry-delay 1 -d "$2" "http://$0:8000$1"; }
post /deposit '{}'
post /spend '{}'
post /graphql '{"query": "mutation { redeem }"}'
post /graphql '{"query": "{ wallet { balance } }"}'
"""
DUMP = "import sqlite3; print(*sqlite3.connect('/data/app.db').iterdump())"


def record(folder, environment, options=(), **settings):
    """Return the exit code, the output and the names of the findings. The data must be as before."""
    shutil.copy(small_wallet.__file__, folder)
    (folder / "Dockerfile").write_text(DOCKERFILE)
    web = {"build": ".", "command": ["python3", "/small_wallet.py"], "environment": {"DATABASE": "/data/app.db", **environment}}
    (folder / "compose.yaml").write_text(json.dumps({"services": {"web": web | settings}, "volumes": {"data": {}}}))
    with start_project("", folder) as project:
        [container] = list_containers(project)
        address = run_docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container)
        wait = "until : < /dev/tcp/127.0.0.1/8000; do sleep 0.1; done 2> /dev/null"
        before = run_docker("exec", container, "bash", "-c", f'{wait}; python3 -c "{DUMP}"')
        words = [
            "run",
            "--compose",
            project,
            "--yes",
            "--yes-outside",
            "--allow-faults=kill",
            "--store",
            folder / "store",
            *options,
            "--",
            "sh",
            "-c",
            USE,
            address,
        ]
        done = subprocess.run([sys.executable, "-P", "-m", "splitbrain", *words], capture_output=True, text=True, timeout=300)
        print(said := done.stderr + done.stdout)
        assert run_docker("exec", container, "python3", "-c", DUMP) == before
    results = json.loads(Path(folder, "store/latest/results.json").read_text())
    return done.returncode, said, {name for anomaly in results["anomalies"] for name in anomaly["witness"]["names"]}


def test_races_in_a_file_that_is_closed_between_requests(tmp_path):
    code, said, names = record(tmp_path, {}, volumes=["data:/data"])
    assert code == 1 and {name.rpartition(" in ")[2] for name in names} == {"POST /deposit", "POST /spend", "POST /graphql (redeem)"}
    assert said.index("web:/data/app.db is SQLite") < said.index("\nrecording") < said.index("POST /spend depends on a cache in memory")


def test_no_alarm_for_an_open_file_with_a_log_in_the_container(tmp_path):
    code, said, names = record(tmp_path, {"FIXED": "1", "JOURNAL": "WAL"}, ["--restore", "web:/data"])
    assert (code, names) == (0, set()) and "3 of 3 recorded writes" in said
