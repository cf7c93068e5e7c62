"""Scenarios against examples/market in Docker: the planted bugs, the Python API, the block on outside hosts, and what a dead run leaves."""

import json
import os
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

import splitbrain as sb
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.market import ALSO_EARLY_ACK, BUGS, FOLDER, describe_state, list_containers, list_findings, run_docker, start_project

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.timing,
    pytest.mark.slow,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]
SPLITBRAIN = [sys.executable, "-P", "-m", "splitbrain"]


@pytest.fixture(scope="module")
def market():
    with start_project("all") as name:
        yield name


def run_file(project, store, *options, file=FOLDER / "market.toml"):
    command = [
        *SPLITBRAIN,
        "run",
        str(file),
        "--compose",
        project,
        "--yes-outside",
        "--allow-faults=kill",
        "--store",
        str(store),
        "--json",
        *options,
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=560)
    assert done.stdout, done.stderr
    return done.returncode, json.loads(done.stdout)


def test_a_lost_update_is_found_and_its_trial_can_be_replayed(market, tmp_path):
    before = describe_state(market)
    code, results = run_file(market, tmp_path, "--trial", "wallet")
    assert code == 1 and list_findings(results) == {BUGS["lost-update"]}
    witness = results["anomalies"][0]["witness"]
    assert witness["values"] == "ok = 2, now.balance = 1, unsure = 0" and "api -> postgres: UPDATE wallets" in witness["cause"]
    code, replayed = run_file(market, tmp_path, *witness["replay"].split()[-2:])
    assert code == 1 and replayed["checkers"]["scenarios"]["facts"]["coverage"]["cases"] == 1
    assert replayed["anomalies"][0]["witness"]["cause"] == witness["cause"]
    assert describe_state(market) == before and market not in run_docker("volume", "ls", "--format={{.Labels}}")
    assert not [path for path in tmp_path.rglob("*") if path.is_file() and b"market-password" in path.read_bytes()]


def test_a_worker_that_starts_late_is_not_taken_for_part_of_a_trial(market, tmp_path):
    [worker] = list_containers(market, "worker")

    def start_worker(trial):  # a scenario's `given` first runs after the background traffic was learned
        run_docker("kill", "--signal=CONT", worker)
        return call(trial, "POST", "/wallets")

    do = {"a": 'POST /wallets/{wallet.id}/deposits {"amount": 1}'}
    scenario = sb.Scenario("wallet", given={"wallet": start_worker}, do=do, rule={"anything": "ok >= 0"})
    run_docker("kill", "--signal=STOP", worker)
    try:
        judged = sb.run_scenarios(
            scenario,
            compose=market,
            yes_outside=True,
            allow_faults="kill",
            service="nginx",
            ready="GET /health",
            within=1,
            time_limit=1,
            store=tmp_path,
        )
    finally:
        run_docker("kill", "--signal=CONT", worker)
    points = json.loads((judged.folder / "trials.json").read_text())["scenarios"][0]["points"]["a"]
    assert {point["sender"] for point in points} == {"nginx", "api"}


@pytest.mark.long
def test_all_six_bugs_are_found_with_their_causes(market, tmp_path):
    code, results = run_file(market, tmp_path)
    assert code == 1 and list_findings(results) == {*BUGS.values(), ALSO_EARLY_ACK}


@pytest.mark.long
def test_the_fixed_shop_is_valid(tmp_path):
    with start_project("none") as project:
        code, results = run_file(project, tmp_path)
    coverage = results["checkers"]["scenarios"]["facts"]["coverage"]
    assert code == 0 and coverage["cases_tried"] == coverage["cases"] > 50


def call(trial, method, path, body=None):
    request = urllib.request.Request(trial.url("nginx") + path, json.dumps(body).encode() if body else None, method=method)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10) as answer:
        return json.load(answer)


@pytest.mark.smoke
def test_steps_and_rules_can_be_functions_and_queries(market, splitbrain_scenarios):
    def deposit(trial):
        call(trial, "POST", f"/wallets/{trial.wallet['id']}/deposits", {"amount": 1})

    scenario = sb.Scenario(
        "wallet",
        given={"wallet": lambda trial: call(trial, "POST", "/wallets")},
        do={"first": deposit, "second": deposit},
        see={"rows": "SQL postgres: SELECT balance FROM wallets WHERE id = {wallet.id}", "jobs": "REDIS redis: LLEN jobs"},
        rule={"no deposit is lost": lambda trial: trial.rows[0]["balance"] >= trial.ok, "no job is queued": "jobs == 0"},
    )
    judged = splitbrain_scenarios(scenario, compose=market, yes_outside=True, allow_faults="kill", within=1, time_limit=20)
    assert judged.results.valid is False and list_findings(json.loads(judged.results.to_json())) == {
        ("no deposit is lost", "read-modify-write")
    }
    assert 'rows = [{"balance": 1}]' in str(judged)


@pytest.mark.parametrize(("allow", "is_reached"), [([], False), (["other.test"], False), (["*.outside.test"], True)])
def test_connections_that_leave_the_project_are_blocked_and_listed(market, tmp_path, allow, is_reached):
    [worker], reached = list_containers(market, "worker"), []
    image, network = run_docker("inspect", "-f", "{{.Config.Image}} {{.HostConfig.NetworkMode}}", worker).split()
    server = ["timeout", "300", "python3", "-m", "http.server", "8080"]
    outside = run_docker("run", "-d", "--rm", "--network", network, "--network-alias", "pay.outside.test", image, *server)
    connect = ["docker", "exec", worker, "python3", "-c", "import socket; socket.create_connection(('pay.outside.test', 8080), 2.5)"]

    def can_connect():
        return subprocess.run(connect, capture_output=True).returncode == 0

    try:
        assert any(can_connect() or time.sleep(0.2) for _ in range(50))
        scenario = sb.Scenario("pay", do={"call": lambda _: reached.append(can_connect())}, rule={"anything": "ok >= 0"})
        results = sb.run_scenarios(
            scenario, compose=market, yes_outside=True, allow_faults="kill", within=0.1, allow=allow, store=tmp_path
        ).results
        assert set(reached) == {is_reached} and can_connect()
    finally:
        run_docker("rm", "-f", outside)
    assert results.checkers["scenarios"]["facts"]["blocked"] == ([] if is_reached else [["worker", "pay.outside.test", 8080]])
    assert results.valid == "unknown" and "no fault was injected" in results.reason


@pytest.mark.parametrize("victim", ["harness", "child", "relay", "interrupt"])
def test_the_project_is_as_it_was_after_a_death_in_the_middle_of_a_crash(market, tmp_path, victim):
    (file := tmp_path / "one.toml").write_text(
        'service = "nginx"\nready = "GET /health"\nwithin = 1\n[w]\ngiven.w = "POST /wallets"\n'
        """do.a = 'POST /wallets/{w.id}/deposits {"amount": 1}'\nrule.any = "ok <= 1"\n"""
    )
    before = describe_state(market)
    watching = ["docker", "events", "--filter=event=die", f"--filter=label=com.docker.compose.project={market}"]
    command = [
        *SPLITBRAIN,
        "run",
        str(file),
        "--compose",
        market,
        "--yes-outside",
        "--allow-faults=kill",
        "--store",
        str(tmp_path),
        "--quiet",
        "--no-html",
    ]
    with subprocess.Popen(watching, stdout=subprocess.PIPE) as events, subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as run:
        try:
            assert events.stdout.readline()
        finally:
            events.kill()
        child = int(Path(f"/proc/{run.pid}/task/{run.pid}/children").read_text())
        if victim == "child":
            os.kill(child, signal.SIGKILL)
        elif victim == "relay":
            run_docker("kill", *run_docker("ps", "-q", f"--filter=label=splitbrain.owner={child}").split())
        else:
            run.send_signal(signal.SIGKILL if victim == "harness" else signal.SIGINT)
        output = run.communicate(timeout=120)[0]
    assert run.returncode == {"harness": -9, "child": 2, "relay": 2, "interrupt": 130}[victim], output
    assert victim == "harness" or output.startswith("UNKNOWN")
    assert sb.check(tmp_path / "latest").unknown
    deadline = time.monotonic() + 60
    while (state := describe_state(market)) != before and time.monotonic() < deadline:
        time.sleep(0.5)
    assert state == before
    subprocess.run([*SPLITBRAIN, "heal"], check=True, capture_output=True)  # removes a killed run's record
    assert run_file(market, tmp_path, "--time-limit", "1", file=file)[0] == 2  # the application works, and can be tested again
