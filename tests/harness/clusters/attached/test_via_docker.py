"""`--via` on the Patroni example, with its real HAProxy and PgBouncer."""

import json
import re
import subprocess
import sys

import pytest

import splitbrain
from splitbrain.harness.testing.compose import ComposeProjects
from testkit.harness.docker_clusters import TOP, docker_unavailable_reason

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
SHORT_RUN = {"healthy": 2, "rate": 50, "no_html": True, "options": {"T": 2}}
FIXED_BACKEND = "listen fixed\n  bind *:5433\n  server only {}:5432\n"


@pytest.fixture(scope="module")
def project():
    projects = ComposeProjects()
    yield projects.up(TOP / "examples" / "patroni" / "compose.yaml")
    projects.down()


def look(project):
    output = subprocess.check_output([sys.executable, "-P", "-m", "splitbrain", "look", "--compose", project, "--json"])
    return json.loads(output)["systems"][0]


def read_lines(path):
    return [json.loads(line) for line in path.read_text().splitlines()]


def test_load_goes_through_the_pooler_and_final_reads_to_the_servers(project, tmp_path):
    run = splitbrain.run(
        "postgres", compose=project, via="pgbouncer", workload="register", nemesis="none", time_limit=3, store=tmp_path, **SHORT_RUN
    )
    assert run.valid, run
    events = {event.get("phase", event["event"]): event for event in read_lines(run.folder / "events.jsonl")}
    roles, final_start = events["nodes"]["roles"], events["final"]["time"]
    ops = [op for op in read_lines(run.folder / "history.jsonl") if isinstance(op.get("process"), int)]
    assert [roles[node] for node in events["via"]["proxies"]] == ["pgbouncer", "haproxy"]
    assert {roles[op["node"]] for op in ops if op["time"] < final_start} == {"pgbouncer"}
    assert {roles[op["node"]] for op in ops if op["time"] > final_start} == {"pg1", "pg2", "pg3"}
    assert not any("prepared statement" in str(op.get("error")) for op in ops)


def test_proxy_that_does_not_follow_the_primary_is_invalid(project, tmp_path):
    system = look(project)
    haproxy = next(entry for entry in system["entry_points"] if entry["service"] == "haproxy")
    assert "--via haproxy:5432" in haproxy["commands"][0]
    services = {row["role"]: re.findall(r"pg\d|etcd", row["name"])[-1] for row in system["nodes"]}
    start = ["docker", "exec", "-i", *haproxy["containers"], "sh", "-c", "cat > /tmp/fixed.cfg && haproxy -q -D -n 100 -f /tmp/fixed.cfg"]
    subprocess.run(start, input=FIXED_BACKEND.format(services["primary"]), text=True, check=True)
    switchover = f"patronictl switchover --force --candidate {services['replica']}"
    schedule = tmp_path / "switchover.toml"
    schedule.write_text(f'[[line]]\nat = "1s"\nfault = "command"\ntarget = "primary"\nlimit = "40s"\nrun = "{switchover}"\n')

    run = splitbrain.run(compose=project, via="haproxy:5433", schedule=schedule, time_limit=15, store=tmp_path, **SHORT_RUN)

    assert run.results.valid is False, run
    assert "not-recovered" in {anomaly.type for anomaly in run.results.anomalies}, run
