"""A real Swarm and the copy's row agree on whether a stack loses the writes that it had acknowledged before a failure."""

import json
import os
import subprocess
import time

import pytest

from splitbrain.harness.check.remedies.hosts import MECHANISM
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from testkit.harness.copies import run_splitbrain, write_compose
from testkit.harness.official_images import build_stand_in
from testkit.programs import require_program
from testkit.swarm_lab import HOSTS, get_address, open_lab, wait_for

pytestmark = [pytest.mark.cluster, pytest.mark.docker, pytest.mark.slow, pytest.mark.long, pytest.mark.timing, pytest.mark.timeout(900)]
DURABLE = "redis-server --appendonly yes --appendfsync always"
WRITES = 100
ANY_WORKER = "node.role == worker"  # the only manager must outlive the failure


@pytest.fixture(scope="module")
def images():
    return {name: build_stand_in(name) for name in ("redis", "postgres")}


@pytest.fixture(scope="module")
def lab(images):
    if os.geteuid():
        pytest.skip("the Swarm lab needs root")
    require_program("dockerd")
    with open_lab(list(images.values())) as opened:
        yield opened


def place(constraint, **deploy):
    return {"endpoint_mode": "dnsrr", "placement": {"constraints": [constraint] if constraint else []}, **deploy}


def write_stack(folder, services):
    for name, service in services.items():
        service["volumes"] = [f"{name}:{service.pop('data', '/data')}"]
    return write_compose(folder, services, "stack.yaml", version="3.8", volumes={name: {} for name in services})


def play_row(file, failure):
    """Return the copy's row, and whether its finding blames the new task."""
    run_splitbrain(file.parent, "run", "--compose", file, "--nemesis", f"assess,{failure}")
    results = json.loads((file.parent / "store/latest/results.json").read_text())
    (row,) = results["assessment"]
    return row, any(fix["mechanism"] == MECHANISM for fix in results["fixes"])


def fill_redis(lab, service):
    def add():
        return next((task for task in lab.list_tasks(service) if lab.call(task, "redis-cli", "sadd", "s", *range(WRITES)).isdigit()), None)

    return wait_for(service, add)


def count_members(lab, service):
    def count():
        return next(filter(str.isdigit, (lab.call(task, "redis-cli", "scard", "s") for task in lab.list_tasks(service))), None)

    return int(wait_for(service, count))


@pytest.mark.parametrize(("constraint", "failure", "kept"), [(ANY_WORKER, "reschedule", 0), ("node.hostname == h2", "host-crash", WRITES)])
def test_one_redis_whose_host_dies(lab, images, tmp_path, constraint, failure, kept):
    file = write_stack(tmp_path, {"db": {"image": images["redis"], "command": DURABLE, "deploy": place(constraint)}})
    with lab.deploy(file) as stack:
        host, began = fill_redis(lab, f"{stack}_db").host, time.monotonic()
        lab.crash(host)
        if kept:
            time.sleep(25)
            assert not lab.list_tasks(f"{stack}_db")
            lab.boot(host)
        found = count_members(lab, f"{stack}_db")
        print(f"Swarm: {found} of {WRITES} writes, {time.monotonic() - began:.0f} s after the crash")
    row, is_blamed = play_row(file, failure)
    assert (found, row["valid"], is_blamed) == (kept, bool(kept), not kept)


def describe_sentinels(image, down_after_ms, is_pinned):
    settings = ["resolve-hostnames yes", "announce-hostnames yes", "monitor main redis1 6379 2"]
    lines = " ".join(f"'sentinel {each}'" for each in (*settings, f"down-after-milliseconds main {down_after_ms}"))
    script = f"until getent hosts redis1; do sleep 1; done; [ -e s.conf ] || printf '%s\\n' {lines} > s.conf"
    services = {}
    for number, host in enumerate(("h2", "h3", "h1"), 1):
        role = "" if number == 1 else " --replicaof redis1 6379"
        command = f"{DURABLE} --replica-announce-ip redis{number}{role}"
        own_host = place(f"node.hostname == {host}")
        services[f"redis{number}"] = {"image": image, "command": command, "deploy": own_host if is_pinned or role else place(ANY_WORKER)}
        command = ["sh", "-c", f"{script}; exec redis-server s.conf --sentinel"]
        services[f"sentinel{number}"] = {"image": image, "command": command, "deploy": own_host}
    return services


def fill_sentinels(lab, stack):
    """Return the primary's task, once all Sentinels know each other and the replicas have its writes."""

    def knows_all():
        answers = [lab.call(task, "redis-cli", "-p", 26379, "info") for n in "123" for task in lab.list_tasks(f"{stack}_sentinel{n}")]
        return sum("slaves=2,sentinels=3" in answer for answer in answers) == 3

    primary = fill_redis(lab, f"{stack}_redis1")
    wait_for("the Sentinels", lambda: knows_all() and count_members(lab, f"{stack}_redis3") == WRITES)
    return primary


def test_sentinel_whose_primary_is_cut_off_with_its_host(lab, images, tmp_path):
    file = write_stack(tmp_path, describe_sentinels(images["redis"], 3000, is_pinned=True))
    with lab.deploy(file) as stack:
        old = fill_sentinels(lab, stack)

        def find_successor():
            services = [f"{stack}_redis{n}" for n in "23"]
            return next((each for each in services for task in lab.list_tasks(each) if "master" in lab.call(task, "redis-cli", "role")), "")

        with lab.cut_off(old.host):
            successor = wait_for("a new primary", find_successor)
            acknowledged = int(lab.call(old, "redis-cli", "sadd", "s", *range(WRITES, 2 * WRITES)))
        wait_for("the old primary to follow", lambda: count_members(lab, f"{stack}_redis1") == WRITES)
        found = count_members(lab, successor)
    row, _ = play_row(file, "host-isolation")
    assert (acknowledged, found) == (WRITES, WRITES)
    assert (row["valid"], bool(row["lost"]), bool(row["two_primaries_s"])) == (False, True, True)


@pytest.mark.parametrize(
    ("down_after_ms", "failure", "kept"), [(60_000, "reschedule", 0), (3000, "reschedule", WRITES), (3000, "host-crash", WRITES)]
)
def test_sentinel_whose_primary_loses_its_host(lab, images, tmp_path, down_after_ms, failure, kept):
    file = write_stack(tmp_path, describe_sentinels(images["redis"], down_after_ms, is_pinned=failure == "host-crash"))
    with lab.deploy(file) as stack:
        host = fill_sentinels(lab, stack).host
        lab.crash(host)
        began = time.monotonic()

        def find_primary():
            services = [f"{stack}_redis{n}" for n in "123"]
            return next((each for each in services for task in lab.list_tasks(each) if "master" in lab.call(task, "redis-cli", "role")), "")

        primary = wait_for("a primary", find_primary)
        print(f"Swarm: {primary} is primary after {time.monotonic() - began:.0f} s")
        if not kept:
            wait_for("the replica to copy the empty primary", lambda: count_members(lab, f"{stack}_redis3") == 0)
        found = count_members(lab, primary)
    row, is_blamed = play_row(file, failure)
    assert (found, is_blamed) == (kept, not kept)
    assert bool(row.get("new_primary")) == (not primary.endswith("redis1")) == bool(kept)


@pytest.mark.parametrize("order", ["start-first", "stop-first"])
def test_an_update_of_postgres(lab, images, tmp_path, order):
    service = {
        "image": images["postgres"],
        "data": "/var/lib/postgresql/data",
        "environment": {"POSTGRES_HOST_AUTH_METHOD": "trust"},
        "healthcheck": {"test": "pg_isready -U postgres -h 127.0.0.1", "interval": "5s", "start_period": "60s"},
        "deploy": place("node.hostname == h2", update_config={"order": order}),
    }
    file = write_stack(tmp_path, {"db": service})
    psql = ["psql", "-qAtU", "postgres", "-h", "127.0.0.1", "-v", "ON_ERROR_STOP=1"]
    with lab.deploy(file) as stack:
        name = f"{stack}_db"
        wait_for(name, lambda: lab.docker("h2", "ps", "--quiet", "--filter", f"name={name}", "--filter", "health=healthy"))
        (old,) = lab.list_tasks(name)
        lab.call(old, *psql, "-c", "create table t (n int)")
        inserts = f"while sleep 0.05; do echo 'insert into t values (1) returning n;'; done | {' '.join(psql)}"
        command = ["docker", "--host", lab.get_url(old.host), "exec", old.container, "sh", "-c", inserts]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as writer:
            time.sleep(2)
            lab.docker(HOSTS[0], "service", "update", "--detach", "--force", name)
            acknowledged = len(writer.communicate(timeout=120)[0].split())

        def count():
            return next((lab.call(task, *psql, "-c", "select count(*) from t") for task in lab.list_tasks(name) if task != old), "")

        found = int(wait_for("the new task", count))
        print(f"Swarm: {found} of {acknowledged} rows")
    row, is_blamed = play_row(file, "update")
    assert (found < acknowledged) == (row["valid"] is False) == is_blamed == (order == "start-first")
    assert row["valid"] != "unknown"


def test_a_run_on_one_host_of_a_cluster_is_not_valid(lab, images, tmp_path, monkeypatch):
    subprocess.run(f"docker save {helper_tag()} | docker --host {lab.get_url('h1')} load", shell=True, check=True)
    for host in HOSTS:
        lab.boot(host)
        role = [] if host == "h1" else ["--replicaof", get_address("h1"), 6379]
        labels = ["--label=com.docker.compose.project=shop", "--label=com.docker.compose.service=db"]
        options = ["--detach", "--name=db", "--network=host", "--restart=always", "--volume=db:/data", *labels]
        lab.docker(host, "run", *options, images["redis"], *DURABLE.split(), *role)
    wait_for("the replicas", lambda: lab.docker("h1", "exec", "db", "redis-cli", "info", check=False).count("state=online") == 2)
    monkeypatch.setenv("DOCKER_HOST", lab.get_url("h1"))
    done = run_splitbrain(
        tmp_path, "run", "--compose", "shop", "--service", "db", "--nemesis", "assess", "--allow-faults", "stop,kill", "--yes", "--offline"
    )
    results = json.loads((tmp_path / "store/latest/results.json").read_text())
    gaps = sorted(each["name"] for each in results["assessed"]["untested"] if each.get("gap"))
    assert (done.returncode, gaps) == (2, [get_address("h2"), get_address("h3")])
