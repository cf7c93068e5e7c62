"""A Flask application on PostgreSQL, with RQ or with Flask-Caching. SQL tells what really became of each write."""

import contextlib
import json
import secrets
import subprocess
from pathlib import Path

import pytest

from testkit.harness import copies
from testkit.harness.copies import run_splitbrain, write_compose
from testkit.programs import require_program

pytestmark = [pytest.mark.docker, pytest.mark.cluster]

SOURCE = Path(copies.__file__).with_name("flask_orders")
IMAGE = "splitbrain-test/flask-orders"
SYSTEM_FILE = """
services = "api"
port = 8000
setup = 'POST /migrate'
write = { http = 'POST /orders {"title": "{key}"}', ok = [201, 202] }
cleanup = 'DELETE /orders/{id}'
"""
READ = "read = { http = 'GET /orders/{id}', ok = 200, missing = 404 }\n"
LIST = "list = 'GET /orders'\n"
POSTGRES = "postgres -D /var/lib/postgresql/data -h * -c fsync=on"
LOSSY = " -c synchronous_commit=off -c wal_writer_delay=10s -c wal_writer_flush_after=1GB"
REDIS = {"image": IMAGE, "command": "redis-server --protected-mode no --dir /tmp"}


def docker(*words):
    return subprocess.run(["docker", *words], check=True, capture_output=True, text=True).stdout


@pytest.fixture(scope="module", autouse=True)
def image():
    docker("build", "-t", IMAGE, str(SOURCE))


def describe_service(command, **variables):
    environment = {"DATABASE_URL": "postgresql://postgres@db/postgres", **variables}
    mounted = {"volumes": ["./orders.py:/app/orders.py:ro"], "working_dir": "/app"}
    return {"image": IMAGE, "init": True, "command": command, "environment": environment, **mounted}


def write_project(folder, database, variables, **others):
    (folder / "orders.py").write_text((SOURCE / "orders.py").read_text())
    db = {"image": IMAGE, "user": "postgres", "command": database, "volumes": ["/var/lib/postgresql/data"]}
    api = describe_service("python3 -m flask --app orders run -h 0.0.0.0 -p 8000", **variables)
    return write_compose(folder, {"db": db, "api": api, **others})


def write_queue_project(folder, job_s):
    worker = describe_service("rq worker -u redis://queue -w rq.worker.SimpleWorker", JOB_S=str(job_s))
    return write_project(folder, POSTGRES, {"QUEUE_HOST": "queue"}, queue=REDIS, worker={**worker, "depends_on": ["queue"]})


@contextlib.contextmanager
def start_project(file):
    project = f"orders{secrets.token_hex(3)}"
    compose = [require_program("docker-compose"), "-p", project, "-f", file]
    try:
        subprocess.run([*compose, "up", "-d"], check=True)
        yield project
    finally:
        subprocess.run([*compose, "down", "-v", "-t", "0"], check=True)


def run_drill(folder, project, steps, fault, *options):
    (folder / "api.toml").write_text(SYSTEM_FILE + steps)
    (folder / "drill.toml").write_text(f'[[line]]\nat = "2s"\nfault = "{fault}"\ntarget = "db"\nfor = "1s"\n')
    drill = ["--schedule", "drill.toml", "--time-limit", "5", "--healthy", "2", "--rate", "20", "--yes", "--yes-outside", "--no-html"]
    run_splitbrain(folder, "run", "api.toml", "--compose", project, *drill, *options)
    return json.loads((folder / "store/latest/results.json").read_text())


def read_lines(folder, name):
    return [json.loads(line) for line in (folder / "store/latest" / name).read_text().splitlines()]


def select_titles(project):
    labels = ["-f", f"label=com.docker.compose.project={project}", "-f", "label=com.docker.compose.service=db"]
    return set(docker("exec", docker("ps", "-q", *labels).strip(), "psql", "-Atc", "SELECT title FROM orders").split())


def find_lost(folder, project):
    acknowledged = {op["value"]["key"] for op in read_lines(folder, "history.jsonl") if (op.get("type"), op.get("f")) == ("ok", "add")}
    return acknowledged - select_titles(project)


def count_lost(results):
    return sum(state["on_no_node"] for state in results["at_end"])


def test_backlog_is_no_loss_and_heal_removes_it(tmp_path):
    with start_project(write_queue_project(tmp_path, job_s=0.1)) as project:
        results = run_drill(tmp_path, project, LIST, "pause", "--final-wait", "3")
        assert (results["valid"], count_lost(results)) == ("unknown", 0)
        assert "still-arriving" in {reason["code"] for reason in results["reasons"]}
        assert results["left_behind"]
        assert any(run_splitbrain(tmp_path, "heal", "latest").returncode == 0 for _ in range(3))
        assert not select_titles(project)


def test_dropped_jobs_are_counted_after_the_backlog(tmp_path):
    with start_project(write_queue_project(tmp_path, job_s=0.06)) as project:
        results = run_drill(tmp_path, project, LIST, "kill", "--final-wait", "30", "--keep-data")
        assert results["broken"] == ["lost-write"]
        assert count_lost(results) == results["availability"][-1]["lost"] == len(find_lost(tmp_path, project))


def test_cache_of_a_running_project_leaves_the_lost_writes_undecided(tmp_path):
    variables = {"CACHE_TYPE": "RedisCache", "CACHE_REDIS_HOST": "cache"}
    with start_project(write_project(tmp_path, POSTGRES + LOSSY, variables, cache=REDIS)) as project:
        results = run_drill(tmp_path, project, READ, "kill", "--keep-data")
        assert find_lost(tmp_path, project)
    assert results["valid"] == "unknown"
    assert "conflicting-evidence" in {reason["code"] for reason in results["reasons"]}
    assert results["availability"][-1].get("lost") is None


def test_cache_of_a_copy_is_emptied_and_the_count_is_that_of_sql(tmp_path):
    file = write_project(tmp_path, POSTGRES + LOSSY, {"CACHE_TYPE": "SimpleCache"})
    try:
        results = run_drill(tmp_path, file, READ + LIST, "kill", "--keep")
        copy_id = next(event["id"] for event in read_lines(tmp_path, "events.jsonl") if event["event"] == "copy")
        assert results["broken"] == ["lost-write"]
        assert count_lost(results) == results["availability"][-1]["lost"] == len(find_lost(tmp_path, f"sb-{copy_id}"))
    finally:
        run_splitbrain(tmp_path, "heal", "--compose", file)


def test_an_assessment_counts_the_losses_of_an_application_by_failure(tmp_path):
    file = write_project(tmp_path, POSTGRES + LOSSY, {})
    (tmp_path / "api.toml").write_text(SYSTEM_FILE + READ + LIST)
    nemesis = "assess,primary-stop,primary-kill,primary-isolation,power-cut"
    run_splitbrain(tmp_path, "run", "api.toml", "--compose", file, "--yes", "--nemesis", nemesis)
    rows = json.loads((tmp_path / "store/latest/results.json").read_text())["assessment"]
    losses = {row["failure"]: row["lost"] > 0 for row in rows}
    assert losses == {"primary-stop": False, "primary-kill": True, "primary-isolation": False, "power-cut": True}
