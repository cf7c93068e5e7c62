"""When a copy counts as ready, with an imitated Engine and clock. A service is a function from the time to its state."""

from typing import NamedTuple

import pytest
from docker.errors import NotFound

from splitbrain.harness.clusters.docker.copies.start import second_starts, stalls, waiting
from splitbrain.harness.clusters.docker.engine.labels import SERVICE
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.util import deadlines


class State(NamedTuple):
    status: str = "running"
    code: int = 0
    health: str = ""
    listens: bool = False
    exposes: bool = True
    restart: str = "no"
    restarts: int = 0
    network: str = "default"
    processes: tuple[str, ...] = ("server",)
    logs: str = ""  # once a second


SERVING, HEALTHY, DONE = State(listens=True), State(listens=True, health="healthy"), State("exited")
JOB_THEN_IDLE = "bash -ec form-cluster && sleep infinity"


class World:
    """The Engine, its API and the clock."""

    def __init__(self):
        self.api, self.now, self.services, self.said = self, 0.0, {}, []

    def wait(self, limit_s=None, needs_health=True, is_starting=lambda: False, **services):
        self.services = services
        readiness = waiting.ReadinessWait(self, "sb-abcdef", self.said.append, limit_s)
        readiness.wait(is_starting, needs_health)
        return readiness.notes

    def time(self):
        return self.now

    monotonic = time

    def sleep(self, _):
        self.now += 1
        assert self.now < 1000

    def to_local_time(self, _):
        return 0.0

    def get_state(self, name):
        return self.services[name](self.now)

    def logs(self, name, tail, **_):
        lines = [f"{second} {text}" for second in range(int(self.now)) if (text := self.services[name](second).logs)]
        return "\n".join(lines[-tail:]).encode()

    def containers(self, **_):
        return [{"Id": name, "State": self.get_state(name).status} for name in self.services]

    def inspect_container(self, name):
        state = self.get_state(name)
        if state.status == "removing":
            raise NotFound(name)
        status = {"Status": state.status, "Running": state.status != "exited", "ExitCode": state.code, "StartedAt": str(state.restarts)}
        path, *arguments = state.processes[0].split()
        return {
            "Id": name,
            "Path": path,
            "Args": arguments,
            "RestartCount": state.restarts,
            "State": status | {"Health": {"Status": state.health}},
            "Config": {"Labels": {SERVICE: name.partition("_")[0]}, "ExposedPorts": {"5432/tcp": {}} if state.exposes else None},
            "HostConfig": {"RestartPolicy": {"Name": state.restart}, "NetworkMode": state.network},
        }


@pytest.fixture
def world(monkeypatch):
    world = World()
    monkeypatch.setenv(deadlines.SLOWDOWN_VARIABLE, "1")
    monkeypatch.setattr(waiting, "time", world)
    monkeypatch.setattr(stalls, "time", world)
    monkeypatch.setattr(second_starts, "time", world)
    monkeypatch.setattr(second_starts, "quote_logs", lambda *_: ["first words"])
    monkeypatch.setattr(deadlines, "clock", world)
    world.is_real = lambda: True
    monkeypatch.setattr(waiting, "read_listening_ports", lambda _, found: {"": (1,) if world.get_state(found[""]["Id"]).listens else ()})
    monkeypatch.setattr(waiting, "list_processes", lambda _, found: world.get_state(found["Id"]).processes, raising=False)
    monkeypatch.setattr(waiting, "quote_logs", lambda *_: ["last words"], raising=False)
    return world


def change(before, at, after):
    return lambda now: before if now < at else after


def loop(now, code=1):
    return State("restarting", code, restart="always", restarts=int(now / 5))


STARTS = {
    "job": (State(), 30, DONE),
    "health check": (SERVING._replace(health="starting"), 100, HEALTHY),
    "official image": (State(health="healthy", processes=("bash /usr/local/bin/docker-entrypoint.sh postgres", "postgres")), 90, HEALTHY),
    "only options": (State(health="healthy", processes=("bash /docker-entrypoint.sh -c fsync=on", "postgres")), 90, HEALTHY),
    "bitnami": (SERVING._replace(processes=("/bin/bash /opt/bitnami/scripts/mongodb/setup.sh", "mongod")), 25, SERVING),
    "slow and always restarted": (State(restart="always"), 40, SERVING),
    "no start period": (State(health="unhealthy"), 45, HEALTHY),
    "job that then idles": (State(processes=(JOB_THEN_IDLE, "form-cluster")), 20, State(processes=(JOB_THEN_IDLE, "sleep infinity"))),
    "job in its server's network": (SERVING._replace(network="container:db"), 6, DONE),
}


@pytest.mark.parametrize("start", STARTS)
def test_the_wait_ends_exactly_when_the_service_is_ready(world, start):
    assert not world.wait(db=change(*STARTS[start]))
    assert world.now == STARTS[start][1]
    assert "db" in world.said[0] and len(set(world.said)) == len(world.said)


@pytest.mark.parametrize(
    "state",
    [
        State(health="healthy"),
        State(health="healthy", processes=("/bin/sh /entrypoint.sh worker", "worker")),
        SERVING._replace(processes=("bash /entrypoint.sh mysqld", "mysqld")),
        State(processes=("/sbin/docker-init -- tail -f /dev/null", "tail -f /dev/null")),
        State(processes=("sleep 600",)),
        State(processes=("/bin/bash",)),
        State("removing"),
    ],
)
def test_nothing_is_waited_for_without_a_reason(world, state):
    world.wait(db=lambda _: state)
    assert world.now == 0


def test_compose_is_waited_for(world):
    world.wait(is_starting=lambda: world.now < 7, db=lambda _: SERVING)
    assert world.now == 7


@pytest.mark.parametrize(
    ("service", "within_s"),
    [(lambda _: State("exited", 3), 0), (lambda _: State(health="unhealthy"), 91), (lambda _: State(health="starting"), 300), (loop, 60)],
)
def test_a_failure_has_the_last_words_of_its_service(world, service, within_s):
    with pytest.raises(SetupError, match=r"db.*last words"):
        world.wait(db=service, other=lambda _: SERVING)
    assert world.now <= within_s


@pytest.mark.parametrize("data_services", [[], ["db"]])
def test_no_hint_leaves_out_a_data_service(world, data_services):
    with pytest.raises(SetupError):
        world.wait(db=lambda _: State("exited", 3))
    with pytest.raises(SetupError) as failure:
        waiting.ReadinessWait(world, "sb-abcdef", print, data_services=data_services).wait()
    assert ("--without" in failure.value.way_out) is not bool(data_services)


def test_a_client_may_exit_until_its_database_is_ready(world):
    world.wait(db=change(State(health="starting"), 101, HEALTHY), app=lambda now: loop(now) if now < 105 else SERVING)
    assert world.now == 105


def test_the_set_up_is_not_held_up_by_what_needs_it(world):
    world.wait(needs_health=False, db=lambda _: SERVING._replace(health="unhealthy"), app=loop)


def test_a_job_may_be_restarted_after_its_success(world):
    assert "job" in world.wait(job=lambda now: loop(now, code=0))


@pytest.mark.parametrize(("limit_s", "waited_s"), [(None, 60), (20, 20)])
def test_a_worker_is_noted_even_if_its_replica_is_ready(world, limit_s, waited_s):
    assert "worker" in world.wait(limit_s, worker_1=lambda _: State(), worker_2=lambda _: DONE)
    assert world.now == waited_s


def test_a_later_copy_does_not_wait_for_what_has_proved_to_be_a_worker(world):
    world.services = {"worker": lambda _: State(), "job": change(State(), 70, DONE), "db": change(State(), 70, SERVING)}
    first = waiting.ReadinessWait(world, "sb-abcdef", print)
    first.wait()
    world.now = 100
    assert first.list_workers() == {"worker"}
    world.now, world.services = 0, {"worker": lambda _: State()}
    waiting.ReadinessWait(world, "sb-abcdef", print, workers={"worker"}).wait()
    assert world.now == waiting.GRACE_S


def test_no_longer_timeout_is_offered_after_compose_has_given_up(world):
    world.services = {"db": lambda _: State(health="unhealthy")}
    with pytest.raises(SetupError, match="start_period") as raised:
        waiting.ReadinessWait(world, "sb-abcdef", print).report_failed_service()
    assert "ready_timeout" not in raised.value.way_out


@pytest.mark.parametrize(
    ("command", "early_ports", "is_ready_early"),
    [
        ("java -Dcom.sun.management.jmxremote=true Server", (46431,), False),
        ("java -Dcom.sun.management.jmxremote.port=9101 Server", (9101, 46431), False),
        ("java -Dcom.sun.management.jmxremote=true Server", (19092, 46431), True),
        ("server", (50051,), True),
    ],
)
def test_a_jmx_port_does_not_make_a_server_ready(world, monkeypatch, command, early_ports, is_ready_early):
    monkeypatch.setattr(waiting, "read_listening_ports", lambda *_: {"": early_ports if world.now < 20 else (5432, *early_ports)})
    world.wait(db=lambda now: State(processes=(command,)))
    assert world.now == (0 if is_ready_early else 20)


def test_the_services_that_have_ended_are_jobs(world):
    world.services = {"db": lambda _: SERVING, "init": lambda _: DONE}
    assert waiting.ReadinessWait(world, "sb-abcdef", print).list_jobs() == ("init",)


@pytest.mark.parametrize("status", ["exited", "restarting"])
def test_a_server_that_fails_just_after_the_wait_is_no_job(world, status):
    world.services = {"db": lambda _: State(status, code=1), "init": lambda _: State(status)}
    assert waiting.ReadinessWait(world, "sb-abcdef", print).list_jobs() == ("init",)


LOOPING = State(logs="pg_basebackup: error: directory exists but is not empty")


@pytest.mark.parametrize(
    ("standby", "primary_at", "ready_at", "has_stalled"),
    [
        (lambda _: LOOPING._replace(restarts=1), 0, 19, True),
        (lambda _: LOOPING, 0, 44, True),
        (lambda _: LOOPING._replace(restarts=1), 30, 44, True),
        (change(LOOPING._replace(restarts=1), 35, SERVING), 30, 35, False),
        (change(LOOPING, 10, State()), 0, 60, False),
        (change(LOOPING, 10, State(logs="copying")), 0, 60, False),
    ],
    ids=["has died before", "never started", "late primary", "waits for its primary", "falls silent", "gets on"],
)
def test_a_repeated_error_ends_the_wait_once_all_else_is_ready(world, standby, primary_at, ready_at, has_stalled):
    world.services = {"primary": change(State(), primary_at, SERVING), "standby": standby}
    readiness = waiting.ReadinessWait(world, "sb-abcdef", world.said.append)
    readiness.wait()
    assert (world.now, "standby" in readiness.stalled) == (ready_at, has_stalled)


@pytest.mark.parametrize(
    ("standby", "ends_at", "stalled"),
    [
        (lambda _: LOOPING._replace(restarts=1), 25, ["standby"]),
        (change(LOOPING, 20, State(logs="ready")), 21, []),
        (lambda _: State(logs="copying"), 10, []),
    ],
)
def test_a_member_that_fails_after_it_counted_as_ready_is_watched_only_while_it_errs(world, monkeypatch, standby, ends_at, stalled):
    monkeypatch.setattr(stalls, "quote_logs", lambda *_: [])
    world.services, world.now = {"standby": standby}, 10.0
    assert (list(stalls.await_stalls(world, ["standby"])), world.now) == (stalled, ends_at)


def start_with_failing_replica(world, primary, second_try):
    """Return the times of the replica's further starts, and the notes on them."""
    starts = []
    world.start = lambda name: starts.append(world.now)
    world.services = {"primary": primary, "replica": lambda now: second_try if starts else State("exited", 1)}
    readiness = waiting.ReadinessWait(world, "sb-abcdef", world.said.append, followers=["replica"])
    readiness.wait()
    return starts, list(readiness.second_starts.notes.values())


@pytest.mark.parametrize(("ready_at", "started_at"), [(0, 0), (4, 4), (40, 10)])
def test_a_failed_replica_is_started_again_once_the_others_have_had_their_time(world, ready_at, started_at):
    starts, (note,) = start_with_failing_replica(world, change(State(), ready_at, SERVING), SERVING)
    assert starts == [started_at]
    assert "replica" in note and "first words" in note


def test_a_replica_gets_no_third_start(world):
    with pytest.raises(SetupError, match="replica exited with code 2"):
        start_with_failing_replica(world, lambda now: SERVING, State("exited", 2))


def test_only_a_server_that_depends_on_another_of_its_store_gets_a_second_start():
    data = [{"type": "volume", "target": "/var/lib/postgresql/data"}]
    services = {
        "cache": {"image": "redis"},
        "primary": {"image": "postgres", "volumes": data, "depends_on": ["cache"]},
        "replica": {"image": "postgres", "depends_on": ["primary"]},
        "built": {"build": "standby", "volumes": data, "depends_on": ["primary"]},
        "job": {"image": "postgres", "depends_on": ["primary"]},
    }
    assert second_starts.list_followers(services, ["cache", "primary", "replica", "built"]) == ["replica", "built"]
