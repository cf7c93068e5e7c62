"""Faults on running containers whose images know nothing of Splitbrain. The containers' own programs measure each effect."""

import contextlib
import re
import signal
import statistics
import subprocess
import time
from email.utils import parsedate_to_datetime

import pytest

from testkit.harness.market import describe_state, list_containers, run_docker
from tests.harness.long_runs import IN_DOCKER, LONG_RUNS, TOP, count_exercised, run_to_verdict, start_compose
from tests.harness.runs import build_command, wait_until_false

pytestmark = [*LONG_RUNS, *IN_DOCKER]

SHOPS = ["shop-compose.yml", "shop-two-networks.yml"]
BARE_DOCKERFILE = """FROM debian:bookworm-slim AS made
RUN apt-get -qq update && apt-get -qq install -y --no-install-recommends busybox-static
FROM scratch
COPY --from=made /bin/busybox /busybox
COPY page /www/page
ENTRYPOINT ["/busybox", "httpd", "-f", "-p", "7000", "-h", "/www"]
"""
BARE_COMPOSE = """version: "2.4"
services:
  primary: &server
    build: .
    image: splitbrain-test-bare
    read_only: true
    cap_drop: [ALL]
    user: "65532:65532"
    security_opt: [no-new-privileges]
  replica1: *server
"""


class Servers:
    """A project whose `replica1` asks its `primary` for the time."""

    def __init__(self, project):
        self.project = project
        (self.primary,) = list_containers(project, "primary")
        (self.replica,) = list_containers(project, "replica1")

    def run_in_replica(self, *command, stdin=""):
        try:
            return subprocess.run(
                ["docker", "exec", "-i", self.replica, *command], input=stdin, capture_output=True, text=True, timeout=5
            ).stdout
        except subprocess.TimeoutExpired:
            return ""

    def measure_request_s(self):
        times = []
        for _ in range(5):
            began = time.monotonic()
            assert self.ask_time()
            times.append(time.monotonic() - began)
        return statistics.median(times)


class RedisServers(Servers):
    def ask_time(self):
        answer = self.run_in_replica("timeout", "3", "redis-cli", "-h", "primary", "time")
        seconds = re.match(r"\d+", answer)
        return int(seconds[0]) if seconds else None


class BareServers(Servers):
    """Static web servers in a read-only image FROM scratch, without root or capabilities."""

    def __init__(self, project):
        super().__init__(project)
        self.address = run_docker("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", self.primary)

    def ask_time(self):
        answer = self.run_in_replica("/busybox", "nc", "-w", "3", self.address, "7000", stdin="GET /page HTTP/1.0\r\n\r\n")
        date = re.search(r"Date: (.*)", answer)
        return parsedate_to_datetime(date[1].strip()).timestamp() if date else None


@pytest.fixture(scope="module", params=[*SHOPS, "bare"])
def servers(request, tmp_path_factory):
    if request.param in SHOPS:
        with start_compose(TOP / "examples" / request.param) as project:
            yield RedisServers(project)
        return
    folder = tmp_path_factory.mktemp("bare")
    (folder / "Dockerfile").write_text(BARE_DOCKERFILE)
    (folder / "page").write_text("page\n")
    (folder / "compose.yaml").write_text(BARE_COMPOSE)
    with start_compose(folder / "compose.yaml") as project:
        yield BareServers(project)


@contextlib.contextmanager
def inject_by_hand(servers, *fault):
    """Keep a fault on the primary during the block. Afterwards it must answer again, and the project must be as it was."""
    assert wait_until_false(lambda: not servers.ask_time(), 15)
    before = describe_state(servers.project)
    command = build_command("fault", *fault, "--compose", servers.project, "--nodes", servers.primary, "--for", "60s", "--quiet", "--yes")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            assert any("Ctrl-C" in line for line in process.stdout)
            yield
        finally:
            process.send_signal(signal.SIGINT)
            output = process.stdout.read()
    assert process.returncode == 0, output
    assert wait_until_false(lambda: not servers.ask_time(), 15)
    assert describe_state(servers.project) == before


@pytest.mark.parametrize(("fault", "is_running"), [("partition", "true"), ("pause", "true"), ("kill", "false")])
def test_the_server_is_silent_until_the_fault_ends(servers, fault, is_running):
    with inject_by_hand(servers, fault):
        assert servers.ask_time() is None
        assert run_docker("inspect", "--format={{.State.Running}}", servers.primary) == is_running


def test_the_clock_is_behind_until_the_fault_ends(servers):
    with inject_by_hand(servers, "clock", "-p", "offset=-100s"):
        assert servers.ask_time() == pytest.approx(time.time() - 100, abs=3)
    assert servers.ask_time() == pytest.approx(time.time(), abs=3)


def test_requests_are_slow_until_the_delay_ends(servers):
    with inject_by_hand(servers, "delay", "-p", "delay=250ms", "-p", "jitter=0ms"):
        delayed_s = servers.measure_request_s()
    assert delayed_s >= 1  # a new connection and its request are two round trips
    assert servers.measure_request_s() < delayed_s - 0.5


@pytest.mark.parametrize("servers", SHOPS, indirect=True)
def test_a_second_run_finds_nothing_of_the_first(servers, tmp_path):
    before = describe_state(servers.project)
    line = f"examples/shop_redis.py --compose {servers.project} --workload set --nemesis partition,pause,kill --time-limit 30 --yes"
    for _ in range(2):
        results = run_to_verdict(line, tmp_path)
        assert results["valid"] != "unknown", results["reason"]
        assert "phantom-element" not in results["counts"]
        exercised = count_exercised(results)
        assert all(exercised.get(fault) for fault in ("partition", "pause", "kill")), exercised
    assert describe_state(servers.project) == before
