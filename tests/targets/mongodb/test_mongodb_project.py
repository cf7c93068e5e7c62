"""On a Compose project, a run's concerns are those that an application gets. The server is imitated."""

from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.containers import Survey
from splitbrain.harness.core.protocols.promise import OBJECTS
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import get_limitations
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.mongodb import Mongodb, topology
from splitbrain.targets.mongodb.connection import ARBITER, PRIMARY, STANDALONE, UNAUTHORIZED, Refused
from splitbrain.targets.mongodb.preflight import ServerState, add_members
from splitbrain.targets.mongodb.reach import ServerFacts
from testkit.harness.described_containers import describe, survey

SITE = SimpleNamespace(nodes=[Node("n1", 0)], run_id="abc123")
THREE_MEMBERS, WITH_ARBITER = {"hosts": ["a", "b", "c"]}, {"hosts": ["a", "b"], "arbiters": ["c"]}


class Server:
    """One connection. It refuses each command for which it has no reply."""

    broken = False

    def __init__(self, version, members=None, **replies):
        self.role = STANDALONE if members is None else PRIMARY
        build_info = {"version": version, "versionArray": list(map(int, version.split(".")))}
        handshake = {"maxWireVersion": 9 if version.startswith("4.") else 13, **(members or {})}
        self._replies = {"buildInfo": build_info, "isMaster": handshake, **replies}

    async def open(self):
        pass

    async def close(self):
        pass

    def describe(self):
        return SimpleNamespace(role=self.role, election="", set_name="")

    async def ask(self, database, command):
        name = next(iter(command))
        if name not in self._replies:
            raise Refused(UNAUTHORIZED, "not authorized")
        return {"ok": 1, **self._replies[name]}


def plan_target(**options):
    plan = Plan("mongodb", compose="shop", target_options=options)
    return Mongodb(read_target_options(Mongodb, decide(Request(plan), Facts(plan)).make_plan().target_options))


@pytest.fixture
def attach(monkeypatch):
    async def attach(server, **options):
        """Return the target of a new plan on the project, once it has read the settings."""
        monkeypatch.setattr(topology, "new_connection", lambda access: server)
        target = plan_target(**options)
        await target.read_settings(access_node(target))
        return target

    return attach


def access_node(target):
    return target.access(SITE.nodes[0], SITE)


def set_default(**concern):
    return {"getDefaultRWConcern": {"defaultWriteConcern": concern}}


@pytest.mark.parametrize(
    ("server", "sent", "assumed"),
    [
        (Server("8.3.7"), {"w": 1}, []),
        (Server("8.3.7", THREE_MEMBERS, **set_default(w="majority")), {"w": "majority"}, []),
        (Server("8.3.7", THREE_MEMBERS, **set_default(w=2, j=True)), {"w": 2, "j": True}, []),
        (Server("8.3.7", THREE_MEMBERS, **set_default(w="twoSites")), {"w": "twoSites"}, []),
        (Server("5.0.0", WITH_ARBITER, getDefaultRWConcern={}), {"w": 1}, []),
        (Server("4.4.0", THREE_MEMBERS, getDefaultRWConcern={}), {"w": 1}, []),
        (Server("8.3.7", WITH_ARBITER), {"w": 1}, []),
        (Server("8.3.7", THREE_MEMBERS), {"w": "majority"}, ['w: "majority"']),
        (Server("8.3.7", {"hosts": list("abcd"), "arbiters": ["e"]}), {"w": "majority"}, ['w: "majority"']),
        (Server("4.2.6", THREE_MEMBERS, replSetGetConfig={"config": {"settings": {"getLastErrorDefaults": {"w": 2}}}}), {"w": 2}, []),
    ],
)
async def test_clients_send_the_default_write_concern(attach, server, sent, assumed):
    target = await attach(server)
    concern = target.client(access_node(target)).write_concern
    assert {name: value for name, value in concern.items() if name != "wtimeout"} == sent
    assert (target.report_settings().assumptions, target.report_settings().overrides, target.opt["read_concern"]) == (assumed, [], "local")


@pytest.mark.parametrize(("default", "sent"), [("majority", "majority"), ("local", "local"), ("available", "local")])
async def test_clients_read_with_the_default_read_concern_which_may_be_stale(attach, default, sent):
    target = await attach(Server("8.3.7", THREE_MEMBERS, getDefaultRWConcern={"defaultReadConcern": {"level": default}}))
    assert target.opt["read_concern"] == sent
    assert target.promise(OBJECTS).model == "eventual-consistency"


@pytest.mark.parametrize(("w", "members", "rolls_back"), [(1, "abc", True), (2, "abc", False), (2, "abcde", True), (3, "abcde", False)])
async def test_a_default_below_the_majority_is_a_risk_in_a_failover(attach, w, members, rolls_back):
    target = await attach(Server("8.3.7", {"hosts": list(members)}, **set_default(w=w, j=True)))
    risks = await target.read_client_risks(access_node(target))
    assert [(risk.mechanisms, risk.options) for risk in risks] == ([(("failover",), ("w=majority",))] if rolls_back else [])
    assert all(f"w: {w}" in risk.says for risk in risks)


async def test_concerns_that_the_user_gives_are_kept_and_assumed(attach):
    target = await attach(Server("8.3.7"), w="majority", journal=True, read_concern="linearizable")
    assert target.report_settings().overrides == ["w=majority", "read_concern=linearizable", "journal=true"]
    assert target.report_settings().assumptions == ['w: "majority"', "j: true"]


@pytest.mark.parametrize(
    ("version", "options", "is_risk", "blames_server"),
    [
        ("5.3.2", {}, True, False),
        ("5.3.2", {"w": "majority"}, False, False),
        ("8.3.7", {}, True, True),
        ("8.3.7", {"w": "majority", "journal": True}, True, True),
        ("8.3.7", {"w": "1", "journal": True}, False, False),
    ],
)
async def test_the_fix_for_a_standalone_server_is_the_journal_alone(attach, version, options, is_risk, blames_server):
    target = await attach(Server(version), topology="standalone", **options)
    risks = await target.read_client_risks(access_node(target))
    assert [(risk.mechanisms, risk.options) for risk in risks] == ([(("crash",), ("w=1", "journal=true"))] if is_risk else [])
    assert any(version in risk.says for risk in risks) is blames_server
    assert "w=majority" not in get_limitations(target).write_loss
    assert bool(get_limitations(target).write_loss) == (not options)


async def test_a_sound_replica_set_has_no_risk(attach):
    target = await attach(Server("8.3.7", THREE_MEMBERS, **set_default(w="majority")))
    assert await target.read_client_risks(access_node(target)) == []
    assert not get_limitations(target).write_loss


def test_rows_are_not_planned_for_current_reads_before_the_default_is_known():
    assert plan_target().promise(OBJECTS).model == "eventual-consistency"


async def test_a_given_write_concern_replaces_the_whole_default(attach):
    target = await attach(Server("8.3.7", THREE_MEMBERS, **set_default(w=2, j=True)), w="1")
    assert "j" not in target.client(access_node(target)).write_concern


async def test_the_defaults_are_read_from_the_primary_and_not_from_an_arbiter(monkeypatch):
    servers = {"n1": Server("8.3.7", WITH_ARBITER), "n2": Server("8.3.7", WITH_ARBITER, **set_default(w="majority"))}
    servers["n1"].role = ARBITER
    monkeypatch.setattr(topology, "new_connection", lambda access: servers[access.node.name])
    target, site = plan_target(), SimpleNamespace(nodes=[Node("n1", 0), Node("n2", 1)], run_id="abc123")
    await target.read_settings(target.access(site.nodes[0], site))
    assert target.opt["w"] == "majority"


@pytest.mark.parametrize(
    ("members", "stops_writes"),
    [
        ({"hosts": ["a"], "passives": ["b", "c"]}, True),
        ({"hosts": ["a", "b"], "passives": ["c"]}, False),
        ({"hosts": ["a"]}, False),
        (None, False),
    ],
)
async def test_secondaries_that_cannot_be_elected_explain_an_outage(attach, members, stops_writes):
    target = await attach(Server("7.0.1", members))
    risks = await target.read_server_risks(access_node(target))
    assert [risk.mechanisms for risk in risks] == [("outage",)] * stops_writes


@pytest.mark.parametrize(("member", "is_named"), [("0a1b2c3d4e5f:27017", True), ("db:27017", False)])
async def test_a_set_that_has_stored_a_generated_host_name_depends_on_it(monkeypatch, member, is_named):
    async def survey_set(target, site):
        state = ServerState(Server("7.0.0", {}).describe(), facts=ServerFacts("db", {"hosts": [member]}, {}, [], True))
        return add_members(Survey(), {site.nodes[0]: state}, site)

    monkeypatch.setattr(Mongodb, "survey", survey_set)
    (system,) = await survey(msgspec.structs.replace(describe("mongod --replSet rs0"), generated_host_name="0a1b2c3d4e5f"))
    assert [row.names_data_by_host for row in system.nodes] == [is_named]
