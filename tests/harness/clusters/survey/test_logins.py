"""How a login is chosen among those that containers offer. The servers are imitated; they record each login that they get."""

import pickle
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.survey import logins
from splitbrain.harness.clusters.survey.detection import adopt_instance_options, detect_instances
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import AccessError, SetupError
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.experiments.single_run import HistoryRun
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.mariadb import Mariadb
from splitbrain.targets.nats import Nats
from splitbrain.targets.nats import preflight as nats_preflight
from splitbrain.targets.redis import Redis
from testkit.harness.described_containers import LoopbackProject, describe, survey

ROOT, OLD_ROOT, APP = ("root", "Root-Pw-1"), ("root", "Root-Pw-2"), ("app", "App-Pw-3")
VARIABLES = {
    "MARIADB_ROOT_PASSWORD": ROOT[1],
    "MYSQL_ROOT_PASSWORD": OLD_ROOT[1],
    "MARIADB_USER": APP[0],
    "MARIADB_PASSWORD": APP[1],
    "MARIADB_DATABASE": "shop",
}


class Servers:
    """`accepted` maps each running container to its login, and `got` has all attempts."""

    def __init__(self):
        self.accepted, self.got = {}, []

    def add(self, login, **env):
        container = describe("mariadbd", port=3306, **env)
        self.accepted[container.name] = login
        return container

    async def check_login(self, access, port):
        name, login = access.node.label, (access.options["user"], access.options["password"])
        if name not in self.accepted:
            raise SetupError(f"{name} does not answer")
        self.got.append((name, login))
        if login != self.accepted[name]:
            raise AccessError(f"{name} rejects {login[0]}")

    def list_logins(self, container):
        return [login for name, login in self.got if name == container.name]


@pytest.fixture
def servers(monkeypatch):
    servers = Servers()

    async def inspect(target, site):
        for node in site.nodes:
            await servers.check_login(target.access(node, site), "client")
        return Survey()

    monkeypatch.setattr(Mariadb, "check_login", servers.check_login)
    monkeypatch.setattr(Mariadb, "survey", inspect)
    monkeypatch.setattr(logins, "_rejections", {})
    return servers


async def attach(*containers, **given):
    project, target = LoopbackProject(*containers), Mariadb({**read_target_options(Mariadb, {}), **given})
    instances = detect_instances(target, project.seen)
    adopt_instance_options(target, instances)
    return target, await project.site(instances, target.ports, target.opt)


async def choose(*containers, **given):
    target, site = await attach(*containers, **given)
    await logins.settle_logins(target, site)
    assert site.options == target.opt
    return target.opt["user"], target.opt["password"], target.opt["database"]


@pytest.mark.parametrize(("valid", "database", "tried"), [(ROOT, "", [ROOT]), (APP, "shop", [ROOT, OLD_ROOT, APP])])
async def test_the_first_accepted_login_is_used_and_all_are_masked(servers, valid, database, tried):
    container = servers.add(valid, **VARIABLES)
    assert await choose(container) == (*valid, database)
    assert servers.list_logins(container) == tried
    assert "Pw" not in mask(f"{ROOT} {OLD_ROOT} {APP}")
    assert "Pw" not in repr((await attach(container))[1].nodes)


def test_a_password_in_the_file_of_redis_is_used_and_masked():
    container = describe("redis-server *:6379", ["redis-server", "/etc/redis.conf"], {"/etc/redis.conf": "requirepass Filed-Pw-4\n"})
    target = Redis(read_target_options(Redis, {}))
    adopt_instance_options(target, detect_instances(target, {"n1": container}))
    assert target.opt["password"] == "Filed-Pw-4"
    assert "Pw" not in mask("AUTH Filed-Pw-4")


async def test_a_login_inherits_nothing_from_a_rejected_one(servers):
    container = servers.add(ROOT, **VARIABLES, MARIADB_ROOT_HOST="localhost")
    assert await choose(container) == (*ROOT, "")
    assert servers.list_logins(container) == [APP, ROOT]


async def test_later_runs_do_not_repeat_a_rejected_login(servers, monkeypatch):
    container = servers.add(APP, **VARIABLES)
    await choose(container)
    for_child = pickle.dumps(HistoryRun(set_up(Plan(target="mariadb", time_limit=10), None), quiet=True))
    await choose(container)
    monkeypatch.setattr(logins, "_rejections", {})
    pickle.loads(for_child)
    await choose(container)
    assert servers.list_logins(container) == [ROOT, OLD_ROOT, APP, APP, APP]


async def test_if_all_are_rejected_the_error_is_about_the_likeliest_and_nothing_more_is_sent(servers):
    container = servers.add(("other", "x"), **VARIABLES)
    (report,) = await survey(container)
    assert report.refused and report.wrong.endswith("rejects root")
    assert servers.list_logins(container) == [ROOT, OLD_ROOT, APP]
    (report,) = await survey(container)
    assert report.refused and report.wrong.endswith("rejects root")
    assert servers.list_logins(container) == [ROOT, OLD_ROOT, APP]


@pytest.mark.parametrize("given", [{}, {"password": "env:WRONG"}])
async def test_a_single_wrong_login_is_sent_once(servers, monkeypatch, given):
    monkeypatch.setenv("WRONG", "mine")
    monkeypatch.setenv("RIGHT", APP[1])
    container = servers.add(APP, MARIADB_ROOT_PASSWORD=ROOT[1])
    for _ in range(3):
        (report,) = await survey(container, **given)
        assert report.refused and report.wrong.endswith("rejects root")
    with pytest.raises(AccessError):  # as a run begins
        await logins.await_logins(*await attach(container, **read_target_options(Mariadb, given)))
    assert len(servers.got) == 1
    (report,) = await survey(container, user=APP[0], password="env:RIGHT")
    assert report.answered


async def test_a_single_login_that_has_worked_is_used_again_after_a_refusal(servers):
    container = servers.add(ROOT, MARIADB_ROOT_PASSWORD=ROOT[1])
    answered = []
    for valid in (ROOT, APP, ROOT):
        servers.accepted[container.name] = valid
        answered += [report.answered for report in await survey(container)]
    assert answered == [True, False, True]


async def test_on_a_copy_the_likeliest_login_gets_another_chance(servers):
    container = servers.add(("other", "x"), **VARIABLES)
    await survey(container)
    target, site = await attach(container)
    await logins.await_logins(target, site, is_copy=True)  # a set-up script may since have finished
    assert (target.opt["user"], target.opt["password"]) == ROOT


@pytest.mark.parametrize(
    ("given", "login"),
    [
        ({"user": "own", "password": "mine"}, ("own", "mine", "")),
        ({"password": "mine"}, ("root", "mine", "")),
        ({"user": "app"}, (*APP, "shop")),
        ({"user": "app", "database": "other"}, (*APP, "other")),
    ],
)
async def test_a_given_login_is_the_only_one(servers, given, login):
    assert await choose(servers.add(OLD_ROOT, **VARIABLES), **given) == login
    assert not servers.got and "Pw" not in mask(f"{ROOT} {OLD_ROOT} {APP}")


async def test_a_given_database_stays_with_each_login(servers):
    assert await choose(servers.add(APP, **VARIABLES), database="other") == (*APP, "other")


async def test_a_login_is_tried_only_where_it_is_offered(servers):
    replica, primary = servers.add(APP), servers.add(APP, **VARIABLES)
    assert await choose(replica, primary) == (*APP, "shop")
    assert not servers.list_logins(replica)


async def test_a_run_waits_for_a_server_that_is_starting(servers, monkeypatch):
    container = describe("mariadbd", **VARIABLES)
    target, site = await attach(container)

    async def start(_):
        servers.accepted[container.name] = APP

    monkeypatch.setattr(logins.asyncio, "sleep", start)
    await logins.await_logins(target, site)
    assert (target.opt["user"], target.run_facts.untried_logins) == ("app", [])


async def test_a_run_does_not_wait_longer_than_its_ready_timeout(servers):
    target, site = await attach(describe("mariadbd", **VARIABLES), ready_timeout=0.01)
    await logins.await_logins(target, site)
    assert target.opt["password"] == ROOT[1]


@pytest.mark.parametrize("valid", [OLD_ROOT, ("other", "x")])
async def test_independent_services_do_not_get_each_others_passwords(servers, valid):
    one, other = servers.add(ROOT, MARIADB_ROOT_PASSWORD=ROOT[1]), servers.add(valid, MARIADB_ROOT_PASSWORD=OLD_ROOT[1])
    assert [report.answered for report in await survey(one, other)] == [True, valid == OLD_ROOT]
    assert (set(servers.list_logins(one)), set(servers.list_logins(other))) == ({ROOT}, {OLD_ROOT})


async def test_a_replica_without_variables_or_connections_stays_with_its_primary(servers):
    (report,) = await survey(servers.add(ROOT), servers.add(ROOT, MARIADB_ROOT_PASSWORD=ROOT[1]))
    assert report.answered and len(report.nodes) == 2


async def test_a_replica_that_is_down_stays_with_its_primary_although_it_has_a_further_password(servers):
    replica = describe("mariadbd", port=3306, **VARIABLES)
    (report,) = await survey(servers.add(ROOT, MARIADB_ROOT_PASSWORD=ROOT[1]), replica)
    assert report.silent and len(report.nodes) == 2


async def test_a_nats_that_stores_nothing_needs_no_usable_login(monkeypatch):
    monkeypatch.setattr(nats_preflight, "read_server_info", AsyncMock(return_value={"tls_required": True}))
    files = {"/nats.conf": "authorization {user: app, password: one}"}
    (report,) = await survey(describe("nats-server -c /nats.conf", files=files))
    assert not report.refused and "JetStream" in report.wrong


async def test_what_one_service_has_rejected_is_still_tried_at_another(servers):
    await choose(servers.add(APP, **VARIABLES))
    assert await choose(servers.add(ROOT, **VARIABLES)) == (*ROOT, "")


def adopt(target_class, *containers, **given):
    target = target_class({**read_target_options(target_class, {}), **given})
    adopt_instance_options(target, detect_instances(target, LoopbackProject(*containers).seen))
    return target.opt


def test_a_given_secret_is_not_sent_together_with_an_offered_one():
    options = adopt(Nats, describe("nats-server --auth offered"), user="app", password="mine")
    assert (options["password"], options["token"]) == ("mine", "")


def test_a_given_password_leaves_the_sentinel_its_own():
    sentinel = describe("redis-sentinel *:26379 [sentinel]", REDIS_SENTINEL_PASSWORD="watch", REDIS_PASSWORD="other")
    server = describe("redis-server *:6379", REDIS_PASSWORD="other")
    assert adopt(Redis, server, sentinel, password="mine")["sentinel_password"] == "watch"
    assert adopt(Redis, server, sentinel, sentinel_password="mine")["password"] == "other"
