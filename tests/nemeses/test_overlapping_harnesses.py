"""A project is as it was after three harnesses have injected random faults into it at once, and some of them were killed."""

import contextlib
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random

from splitbrain.harness.core.settings.registry import list_registered
from testkit.harness.market import list_containers
from tests.harness.long_runs import IN_DOCKER, LONG_RUNS, TOP, start_compose
from tests.harness.runs import splitbrain, wait_until_false
from tests.nemeses.project_state import MIN_PROCESS_AGE_S, list_differences, read_project_state

pytestmark = [*LONG_RUNS, *IN_DOCKER]

HARNESSES, FAULTS_EACH = 3, 15
KILLED_TURNS = (4, 10)
DAMAGING_FAULTS = {"bit_flip", "truncate", "chunks"}  # permanent damage, so used only on the node whose files are not needed
REFUSED_FAULTS = {"power", "disk_full", "disk_eio", "io_error", "upgrade", "membership", "delete"}  # refused on containers; chosen rarely
REFUSED_FAULTS |= {"compose_down"}
REDIS = "redis-server --protected-mode no --repl-timeout 15 --repl-ping-replica-period 5"
COMPOSE = f"""version: "2.4"
services:
  primary:
    build: {TOP}/examples/shop
    image: shop-redis
    command: {REDIS}
    restart: unless-stopped
    cpus: 0.9
    mem_limit: 300m
    ulimits: {{nofile: {{soft: 900, hard: 4000}}}}
    volumes: [first:/data]
    healthcheck: {{test: ["CMD", "redis-cli", "ping"], interval: 2s, timeout: 2s, retries: 3}}
  replica1:
    image: shop-redis
    command: {REDIS} --replicaof primary 6379
    depends_on: [primary]
    volumes: [second:/data]
  replica2:
    image: shop-redis
    command: {REDIS} --replicaof primary 6379
    depends_on: [primary]
    volumes: [third:/data]
    cpu_quota: 60000
    cpu_period: 50000
  scribe:
    image: shop-redis
    init: true
    command: sh -c 'while :; do redis-cli -h primary incr x; date >> /data/log; sleep 0.1; done > /dev/null 2>&1'
    depends_on: [primary]
    volumes: [written:/data]
volumes: {{first: {{}}, second: {{}}, third: {{}}, written: {{}}}}
"""


NOT_BY_HAND = {"command", "maintenance", "log_recycling", "host_restart", "process_crash", "release"}


def choose_fault(project, rng):
    """Return the arguments that name a fault and its nodes."""
    kinds = sorted(set(list_registered("faults")) - DAMAGING_FAULTS - REFUSED_FAULTS - NOT_BY_HAND)
    kind = rng.choice([*kinds, rng.choice(sorted(DAMAGING_FAULTS)), rng.choice(sorted(REFUSED_FAULTS))])
    if kind in DAMAGING_FAULTS:
        return [kind, "--nodes", *list_containers(project, "scribe")]
    return [kind, "--target", rng.choice(["one", "one", "minority", "majority", "all"])]


def inject_faults(project, seed):
    """Run one `splitbrain fault` after another, and return how many had their fault in place."""
    rng = Random(seed)
    in_place = 0
    for turn in range(FAULTS_EACH):
        command = ["fault", *choose_fault(project, rng), "--compose", project, "--seed", rng.randrange(1 << 30), "--yes", "--json"]
        if turn in KILLED_TURNS:
            with contextlib.suppress(subprocess.TimeoutExpired):  # the timeout sends SIGKILL
                splitbrain(*command, "--for", "60s", timeout=rng.uniform(3, 15))
            continue
        done = splitbrain(*command, "--for", rng.choice(["3s", "6s", "10s", "15s"]), timeout=180)
        if done.returncode != 254:
            result = json.loads(done.stdout)
            assert result["healed"], (command, result)
            in_place += result["in_place"]
    return in_place


def test_the_project_is_restored(tmp_path):
    (tmp_path / "compose.yaml").write_text(COMPOSE)
    with start_compose(tmp_path / "compose.yaml") as project:
        time.sleep(MIN_PROCESS_AGE_S + 2)
        before = read_project_state(project)
        with ThreadPoolExecutor(HARNESSES) as pool:
            assert all(pool.map(partial(inject_faults, project), range(HARNESSES)))
        wait_until_false(lambda: list_differences(before, read_project_state(project)), 90)
        assert not list_differences(before, read_project_state(project))
