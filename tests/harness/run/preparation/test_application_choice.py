"""Which database a run finds behind an application, and when it tests the target's own containers instead."""

import contextlib
import time
from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.clusters.survey.application_map import ApplicationMap
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.run.preparation import consent, database
from splitbrain.harness.run.preparation.real_effects import Original
from splitbrain.harness.run.preparation.startup import await_startup
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from tests.harness.prepared import prepare

ACCEPTING = {"accepts_real_effects": True}
STEPS = """
port = 8000
write = { http = 'PUT /{key} {value}', ok = 200 }
read = { http = 'GET /{key}', ok = 200, missing = 404 }
"""


def make_container(name, port, *commands, **facts):
    return Container(name=name, service=name, processes=tuple(tuple(each.split()) for each in commands), ports=(port,), **facts)


def make_api(*calls, name="api", **facts):
    return make_container(name, 8000, "python3 app.py", calls=calls, **facts)


ETCD, CACHE = make_container("etcd", 2379, "etcd"), make_container("cache", 6379, "redis-server *:6379")
SERVERS = [make_container(name, 5432, "python3 /usr/bin/patroni /p.yml", "postgres -D /data", calls=("etcd",)) for name in ("pg1", "pg2")]
PATRONI = [*SERVERS, ETCD, make_container("haproxy", 5432, "haproxy -f /h.cfg", files={"/h.cfg": "server one pg1:5432"})]


@pytest.fixture
def choose(tmp_path, monkeypatch):
    """Return a function that completes a plan for these containers. `survey` has the fields of the database's report."""

    def complete(containers, options=(), services="api*", extra="", is_new=True, count=1, asked=ACCEPTING, **survey):
        def inspect(attach, options, target):
            return ProjectReport([SystemReport(target, target, [], **{"answered": True, **survey})] * count, {})

        project = SimpleNamespace(seen={each.name: each for each in containers})
        monkeypatch.setattr(database, "open_project", lambda attach: contextlib.nullcontext(project))
        monkeypatch.setattr(database, "inspect_project", inspect)
        monkeypatch.setattr("splitbrain.harness.run.preparation.facts.inspect_project", lambda *_: ProjectReport([], {}))
        monkeypatch.setattr(consent, "find_original", lambda _: Original([], ["--compose", "shop.yaml"]))
        (tmp_path / "api.toml").write_text(f'services = ["{services}"]{STEPS}{extra}')
        plan = Plan(str(tmp_path / "api.toml"), cluster="docker", compose="shop", target_options=dict(options))
        return prepare(plan, is_stored=not is_new, explicit=frozenset({"nemesis"}), **asked)

    return complete


@pytest.mark.parametrize(
    ("containers", "settings", "faulted"),
    [
        ([make_api("haproxy"), *PATRONI], {}, "postgres"),
        ([make_api(env={"DATABASE_URL": "postgresql://haproxy/shop"}), *PATRONI], {}, "postgres"),
        ([make_api("cache", "haproxy"), CACHE, *PATRONI], {}, "postgres"),
        ([make_api("cache"), CACHE, *PATRONI], {}, "redis"),
        ([make_api("cache", "haproxy"), CACHE, *PATRONI], {"options": {"database": "cache"}}, "redis"),
        ([make_container("web", 8000, "nginx"), make_api("haproxy"), *PATRONI], {"services": "web"}, "postgres"),
        ([make_api("etcd"), ETCD], {}, "etcd"),
        ([make_api("etcd"), make_api("etcd", name="api2"), ETCD], {}, "api"),
        ([make_api("api2", "cache"), make_api(name="api2"), CACHE], {}, "api"),
        ([make_api(), *PATRONI], {}, "api"),
        (PATRONI, {"services": "pg*"}, "api"),
        (PATRONI, {"services": "haproxy"}, "api"),
        ([make_api("haproxy"), *PATRONI], {"extra": "primary = { http = 'GET /leader', ok = 200 }"}, "api"),
        ([make_api("haproxy"), *PATRONI], {"is_new": False}, "api"),
        ([make_api("haproxy"), *PATRONI], {"options": {"database": "none"}}, "api"),
    ],
)
def test_faults_go_to_the_database_only_if_the_target_is_an_application(choose, containers, settings, faulted):
    setup = set_up(choose(containers, **settings))
    assert (setup.load_target.name, setup.target.name) == ("api", faulted)


@pytest.mark.parametrize(
    ("containers", "settings"),
    [
        ([make_api("haproxy"), *PATRONI], {}),
        ([make_api("haproxy"), *PATRONI], {"options": {"database": "none"}}),
        ([make_api("haproxy"), *PATRONI], {"is_new": False}),
        ([make_api("api2", "cache"), make_api(name="api2"), CACHE], {}),
        ([make_api()], {}),
    ],
)
@pytest.mark.parametrize("is_series", [False, True])
@pytest.mark.promise(name="no-real-mail")
def test_yes_is_no_consent_to_what_a_running_application_may_send(choose, containers, settings, is_series):
    with pytest.raises(UsageError, match="real mail") as refusal:
        choose(containers, **settings, asked={"confirmed": True, "is_series": is_series})
    assert "--compose shop.yaml" in refusal.value.way_out


@pytest.mark.parametrize(
    ("containers", "settings"),
    [
        ([make_api("etcd"), make_api("etcd", name="api2"), ETCD], {}),
        ([make_api(), make_api(name="api2")], {}),
        (PATRONI, {"services": "haproxy"}),
        ([make_api()], {"extra": "primary = { http = 'GET /leader', ok = 200 }"}),
    ],
)
def test_a_data_store_needs_no_such_consent(choose, containers, settings):
    assert choose(containers, **settings, asked={}).compose == "shop"


def test_schedule_can_aim_at_the_primary_and_the_model_stays_that_of_the_file(choose):
    plan = choose([make_api("etcd"), ETCD])
    plan.schedule = "abandoned-primary"
    assert set_up(plan).plan.promised == "eventual-consistency"


@pytest.mark.parametrize(
    ("containers", "is_mentioned"),
    [
        ([make_api("rows"), make_container("rows", 7000, "rowdb")], True),
        ([make_api(), CACHE], True),
        ([make_api()], False),
        ([make_api("api2"), make_api(name="api2")], False),
    ],
)
def test_missing_database_is_mentioned_only_if_another_container_could_be_it(choose, capsys, containers, is_mentioned):
    choose(containers)
    assert ("no supported database" in capsys.readouterr().err) == is_mentioned


def test_proxy_is_on_the_side_of_the_clients_but_patronis_etcd_is_not(choose):
    containers = [make_api("haproxy", "etcd"), *PATRONI]
    project = ApplicationMap(make_target(choose(containers)), {each.name: each for each in containers})
    assert project.list_clients(["pg1", "pg2"]) == ["api", "haproxy"]


def test_refused_login_is_a_warning_unless_the_database_was_asked_for(choose, capsys):
    refusal = {"answered": False, "refused": True, "wrong": "no login", "way_out": "add -o password=env:PASSWORD"}
    assert set_up(choose([make_api("cache"), CACHE], **refusal)).application is None
    assert "-o database.password=env:PASSWORD" in capsys.readouterr().err
    with pytest.raises(UsageError, match="no login"):
        choose([make_api("cache"), CACHE], {"database": "redis"}, **refusal)


def test_database_whose_data_the_probe_would_evict_is_refused(choose):
    with pytest.raises(SetupError, match="evicts"):
        choose([make_api("cache"), CACHE], unsafe=True, wrong="it evicts keys")


def test_password_reaches_only_the_database(choose, monkeypatch):
    monkeypatch.setenv("CACHE_PASSWORD", "cache-secret")
    setup = set_up(choose([make_api("cache"), CACHE], {"database.password": "env:CACHE_PASSWORD"}))
    assert setup.target.opt["password"] == "cache-secret"
    assert "cache-secret" not in str((setup.application.opt, setup.plan))


@pytest.mark.parametrize(
    "options",
    [{"database": "own.py"}, {"database.password": "plain"}, {"database.colour": "red"}, {"database": "none", "database.user": "ann"}],
)
def test_bad_options_are_refused(choose, options):
    with pytest.raises(UsageError):
        choose([make_api("cache"), CACHE], options)


def test_running_patroni_beside_the_target_is_not_waited_for():
    reports = iter([ProjectReport([], {}, unknown=[msgspec.structs.replace(SERVERS[0], started=time.time())])])
    await_startup(Plan("api.toml"), lambda: next(reports), needs_system=False)


@pytest.mark.parametrize(("target", "is_dangerous"), [("api", True), ("one of role:api", True), ("primary", False)])
def test_gate_protects_the_application_if_a_schedule_names_it(choose, tmp_path, target, is_dangerous):
    plan = choose([make_api("cache", no_restart="it has --rm"), CACHE])
    plan.schedule = str(tmp_path / "drill.toml")
    (tmp_path / "drill.toml").write_text(f'[[line]]\nat = "1s"\nfault = "kill"\ntarget = "{target}"\n')
    hazards = prepare(plan, **ACCEPTING).admission.hazards
    assert bool(hazards.no_restart) == bool(hazards.by_consequence) == is_dangerous


def test_two_independent_servers_are_not_faulted_as_one_database(choose):
    with pytest.raises(SetupError, match="independent"):
        choose([make_api("cache"), CACHE], count=2)


def test_servers_behind_a_web_proxy_are_the_application(tmp_path):
    replicas = [make_api("haproxy", "cache", "memo", name=name) for name in ("api_1", "api_2")]
    replicas = [msgspec.structs.replace(each, service="api") for each in replicas]
    containers = [make_container("web", 8000, "nginx"), *replicas, make_container("memo", 11211, "memcached"), CACHE, *PATRONI]
    (tmp_path / "api.toml").write_text(f'services = "web"{STEPS}')
    project = ApplicationMap(make_target(Plan(str(tmp_path / "api.toml"))), {each.name: each for each in containers})
    assert project.name == "api"
    assert project.describe_layout(["pg1", "pg2"]) == (("api_1", "api_2"), ("memo",), ("cache",))
