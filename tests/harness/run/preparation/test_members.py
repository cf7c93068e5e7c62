"""Which containers make up a system, and which are waited for, with imitated containers and an imitated clock."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from splitbrain.harness.clusters.survey import admission
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.protocols.containers import Container, Survey
from splitbrain.harness.core.util.deadlines import SLOWDOWN_VARIABLE
from splitbrain.harness.run.preparation import startup
from splitbrain.harness.run.preparation.relations import inspect_separately, note_outside_manager
from splitbrain.harness.run.preparation.survey import NodeRow, ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan

START = 1000.0
REDIS, POSTGRES = "redis-server *:6379", "postgres -D /data"


def make_container(name, *lines, **facts):
    processes = tuple(tuple(line.split()) for line in lines)
    usual = {"command": processes[0], "image": "db", "ports": (1,), "networks": {"net": f"address-of-{name}"}, "started": START}
    return Container(name=name, service=name, host_names=(name,), processes=processes, **usual | facts)


def index(*containers):
    return {each.name: each for each in containers}


def list_members(*containers):
    return {system.target: sorted(system.instances) for system in detect_systems(index(*containers))}


@pytest.mark.parametrize(
    "lines",
    [
        ("dumb-init python3 /patroni.py node.yml", "python3 /patroni.py node.yml", POSTGRES),
        ("/usr/bin/python3.12 -u -m patroni node.yml", POSTGRES),
        ("python3 -Es /usr/bin/patroni node.yml", POSTGRES),
        ("python /src/patroni/__main__.py", POSTGRES),
        ("/opt/ha", f"{POSTGRES} --config-file=/data/postgresql.conf --cluster_name=demo --wal_log_hints=on"),
    ],
)
def test_patroni_is_one_system_with_its_etcd_however_it_is_started(lines):
    server = make_container("pg", *lines, ports=(5432, 8008), calls=("etcd",), env={"PATRONI_SUPERUSER_PASSWORD": "sesame"})
    (system,) = detect_systems(index(server, make_container("etcd", "etcd")))
    assert system.instances["pg"].options["password"] == "sesame" and not system.instances["etcd"].serves


@pytest.mark.parametrize(
    ("text", "password"), [("postgresql: {authentication: {superuser: {password: 42}}}", "42"), ("{[", ""), ("- a", "")]
)
def test_patronis_login_may_be_in_its_file(text, password):
    (system,) = detect_systems(index(make_container("pg", "patroni /p.yml", POSTGRES, files={"/p.yml": text})))
    assert system.instances["pg"].options["password"] == password


@pytest.mark.parametrize("use", [{"calls": ("e1",)}, {"calls": ("proxy",)}, {"env": {"PATRONI_ETCD3_HOSTS": "'e1:2379'"}}])
def test_only_the_store_that_patroni_uses_is_its_helper(use):
    stores = make_container("e1", "etcd"), make_container("e2", "etcd", calls=("e1",)), make_container("proxy", "haproxy", calls=("e1",))
    others = make_container("other", "etcd"), make_container("consul", "consul agent")
    found = list_members(make_container("pg", "patroni", POSTGRES, **use), *stores, *others)
    assert found == {"postgres": ["e1", "e2", "pg"], "etcd": ["other"], "consul": ["consul"]}


def test_a_server_stays_one_if_its_helper_shares_its_container():
    (postgres,) = detect_systems(index(make_container("pg", "etcd", "patroni", POSTGRES)))
    (redis,) = detect_systems(index(make_container("a", "redis-sentinel *:26379 [sentinel]", REDIS)))
    assert postgres.instances["pg"].serves and redis.instances["a"].ports == {"client": 6379, "sentinel": 26379}


@pytest.mark.parametrize(
    ("calls", "alone", "count"),
    [((), {}, 2), (("a",), {}, 1), ((), {"wrong": "no node is the primary"}, 1), ((), {"absent_members": ["a"]}, 1)],
)
async def test_servers_are_separate_systems_only_if_each_is_complete(calls, alone, count):
    containers = index(make_container("a", REDIS), make_container("b", REDIS, calls=calls))

    async def inspect(system):
        return SystemReport("redis", "Redis", [], answered=len(system.instances) == 1, **({} if "a" in system.instances else alone))

    assert len(await inspect_separately(detect_systems(containers)[0], containers, inspect)) == count


@pytest.mark.parametrize("calls", [(), ("a",)])
def test_data_is_protected_from_a_manager_in_another_container(calls):
    containers = index(make_container("a", "mariadbd"), make_container("m", "/usr/bin/maxscale -d", calls=calls))
    survey = note_outside_manager(
        Survey(roles={"a": "replica"}, holds="1 table", fails_over=False), detect_systems(containers)[0], containers
    )
    assert bool(survey.endangered_by) == bool(survey.warnings) == survey.fails_over == bool(calls)


def describe(*groups, unknown=(), **fields):
    """Return the report of a project with one Redis for each group of containers."""
    rows = [[NodeRow(each.name, each.name, "") for each in group] for group in groups]
    systems = [SystemReport("redis", "Redis", each, **{"started": START, "answered": True} | fields) for each in rows]
    return ProjectReport(systems, {}, unknown=list(unknown), containers=index(*unknown, *(each for group in groups for each in group)))


@pytest.fixture
def wait(monkeypatch):
    """Return a function that awaits a project, given age -> its report. It returns the last report and the seconds waited."""
    clock = SimpleNamespace(now=START)
    clock.time = clock.monotonic = lambda: clock.now
    clock.sleep = lambda _: setattr(clock, "now", clock.now + 1)
    monkeypatch.setenv(SLOWDOWN_VARIABLE, "1")
    for module in (startup, admission):
        monkeypatch.setattr(module, "clock", clock)

    def await_project(inspect, target="", age_s=0, **options):
        clock.now = START + age_s
        project = startup.await_startup(Plan(target, target_options=options), lambda: inspect(clock.now - START), needs_health=not target)
        return project, clock.now - START - age_s

    return await_project


A, B = make_container("a", REDIS, command=("/start",), ports=(6379, 8008)), make_container("b", REDIS)
LATE = {
    "same command": make_container("b", "sleep 5", command=("/start",), ports=()),
    "same port": make_container("b", "manager", ports=(8008,)),
    "script": make_container("b", "sleep 5", image="other", command=("sh", "-c", "sleep 5 && exec gosu redis redis-server")),
    "manager": make_container("b", "dumb-init python3 /patroni.py"),
}


@pytest.mark.costly
@pytest.mark.parametrize("target", ["", "redis"])
@pytest.mark.parametrize("late", LATE.values(), ids=LATE)
def test_a_late_member_is_waited_for(wait, late, target):
    assert wait(lambda age: describe([A], unknown=[late]) if age < 70 else describe([A, B]), target)[1] == 70


@pytest.mark.costly
@pytest.mark.parametrize(("age_s", "waited_s"), [(0, startup.FORMING_AGE_S), (500, 0)])
@pytest.mark.parametrize("late", LATE.values(), ids=LATE)
def test_a_member_that_never_appears_is_reported(wait, late, age_s, waited_s):
    project, seconds = wait(lambda _: describe([A], unknown=[late]), age_s=age_s)
    assert (project.systems[0].absent_members, seconds) == (["b"], waited_s)


@pytest.mark.parametrize(
    "early",
    [
        describe([A], unknown=[make_container("b", "init", image="other")], absent_members=["address-of-b"]),
        describe([A, B], answered=False, wrong="a, b belong to different clusters"),
        describe([A], [make_container("b", REDIS, "sleep 5")]),
    ],
    ids=["listed", "not joined", "script at work"],
)
def test_a_cluster_that_is_forming_is_waited_for(wait, early):
    assert wait(lambda age: early if age < 45 else describe([A, B]), "redis")[1] == 45


@pytest.mark.parametrize(
    ("other", "waited_s"),
    [
        (make_container("c", "sleep infinity", command=("/start",)), 0),
        (make_container("c", "node web.js", command=("/start",), image="web", ports=(3000,)), 0),
        (make_container("c", "haproxy", command=("/start",)), 0),
        (make_container("c", "sleep 1", command=("sh", "-c", "while true; do redis-cli -h redis-server ping; sleep 1; done")), 0),
        (make_container("c", "sh /backup.sh", "sleep 60"), startup.UNHEALTHY_AGE_S),
    ],
)
def test_a_client_and_an_independent_server_are_no_members(wait, other, waited_s):
    project, seconds = wait(lambda _: describe([A], unknown=[other]), ready_timeout=600)
    assert (project.systems[0].absent_members, seconds) == ([], waited_s)
    assert wait(lambda _: describe([A], [B]))[1] == 0


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("services", "absent", "waited_s"), [('services = "a"', [], 0), ("", ["b"], startup.FORMING_AGE_S)])
def test_a_worker_is_no_member_of_a_system_file_that_names_its_services(wait, tmp_path, services, absent, waited_s):
    file = tmp_path / "api.toml"
    file.write_text(f"{services}\nport = 8008\nwrite.http = 'PUT /notes/{{key}}'\nwrite.ok = 200\nlist = 'GET /notes'\n")
    report = describe([A], unknown=[make_container("b", "sh /work.sh", command=A.command, ports=())])
    report.systems[0].target = str(file)
    project, seconds = wait(lambda _: report, str(file))
    assert (project.systems[0].absent_members, seconds) == (absent, waited_s)


async def test_replicas_of_one_service_are_never_separate_systems():
    containers = index(*(replace(make_container(name, REDIS), service="redis") for name in "ab"))

    async def inspect(system):
        return SystemReport("redis", "Redis", [], answered=len(system.instances) == 1)

    assert len(await inspect_separately(detect_systems(containers)[0], containers, inspect)) == 1


RETRYING = {"wrong": "b is not replicating", "retry_s": 60.0, "is_retrying": True}


@pytest.mark.parametrize("primary_up_s", [0, 50])
def test_a_replica_gets_its_retry_interval_from_when_its_primary_answers(wait, primary_up_s):
    def inspect(age):
        if age < primary_up_s:
            return describe([A, B], wrong="a is starting up", answered=False)
        return describe([A, B], **RETRYING) if age < primary_up_s + 60 else describe([A, B])

    project, seconds = wait(inspect)
    assert (project.systems[0].wrong, seconds) == ("", primary_up_s + 60)


@pytest.mark.parametrize(
    ("fields", "options", "waited_s"),
    [({}, {}, 75), ({"retry_s": 86400.0}, {}, 300), ({}, {"ready_timeout": 135}, 135), ({"is_retrying": False}, {}, 30)],
)
def test_a_replica_that_never_connects_is_reported(wait, fields, options, waited_s):
    project, seconds = wait(lambda _: describe([A, B], **RETRYING | fields), **options)
    assert (project.systems[0].wrong, seconds) == (RETRYING["wrong"], waited_s)
