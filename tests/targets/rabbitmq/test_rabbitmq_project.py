"""On a Compose project, a run's queues are like the application's. The servers are imitated."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target_records import PlannedLoad
from splitbrain.harness.run.preparation.decision import decide
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.plan import Plan
from splitbrain.targets.rabbitmq import RabbitMQ, client, preflight, topology
from splitbrain.targets.rabbitmq.connection import RabbitConnection

MEMBERS = [{"name": "rabbit@a", "running": True, "net_ticktime": 60}]


def make_queue(kind, name="orders", **more):
    return {"name": name, "vhost": "/", "type": kind, "durable": True, **more}


def make_policy(pattern, definition):
    return {"name": "ha", "vhost": "/", "pattern": pattern, "apply-to": "queues", "priority": 0, "definition": definition}


class Broker:
    """A cluster of three nodes. With `policies` as None, it has no management plugin."""

    def __init__(self):
        self.version, self.default_type, self.queues, self.policies = "4.2.5", "classic", [], []
        self.site = SimpleNamespace(nodes=[Node(f"n{at + 1}", at) for at in range(3)], run_id="abc123")
        self.declarations, self.operator_policies = [], []

    def connect_to(self, access):
        async def find_default_type(queue):
            return self.default_type

        async def declare(queue, kind, dead_letters, is_local=False):
            self.declarations.append((queue, getattr(access.site, "backend", access.node.name), kind, is_local))

        async def accept(*_):
            return ""

        methods = dict.fromkeys(("find_refusal", "publish", "open", "close"), accept)
        return SimpleNamespace(
            server={"version": self.version}, broken=False, find_default_type=find_default_type, declare=declare, **methods
        )

    async def query(self, nodes, site, options, path):
        answers = {preflight.NODES_PATH: MEMBERS, preflight.QUEUES_PATH: self.queues, "/api/policies": self.policies}
        answers["/api/operator-policies"] = self.operator_policies
        return [] if self.policies is None else [answers.get(path, [])]

    async def attach(self, planned_replicas=0, **options):
        """Return the target of a new plan on the project, and its survey."""
        plan = Plan("rabbitmq", compose="shop", target_options=options)
        target = RabbitMQ(read_target_options(RabbitMQ, decide(Request(plan), Facts(plan)).make_plan().target_options))
        target.planned_load = PlannedLoad(replicas=planned_replicas)
        return target, await target.survey(self.site)

    async def list_mechanisms(self, target):
        risks = await target.read_client_risks(target.access(self.site.nodes[0], self.site))
        assert all(risk.options == ("queue=quorum",) and risk.cost for risk in risks)
        return [mechanism for risk in risks for mechanism in risk.mechanisms]


@pytest.fixture
def broker(monkeypatch):
    broker = Broker()
    for module in (topology, client):
        monkeypatch.setattr(module, "new_connection", broker.connect_to)
    monkeypatch.setattr(preflight, "_query_management_api", broker.query)
    return broker


@pytest.mark.parametrize(
    ("default_type", "queues", "kind", "caveat"),
    [
        ("classic", [], "classic", ""),
        ("quorum", [], "quorum", ""),
        ("classic", [make_queue("quorum")], "quorum", ""),
        ("quorum", [make_queue("classic")], "classic", ""),
        ("classic", [make_queue("quorum"), make_queue("classic", "mails")], "classic", "mails"),
        ("quorum", [make_queue("classic", exclusive=True), make_queue("classic", durable=False, auto_delete=True)], "quorum", ""),
        ("quorum", [make_queue("classic", auto_delete=True)], "quorum", ""),
        ("classic", [make_queue("quorum"), make_queue("classic", "mails", durable=False)], "quorum", "mails"),
        ("quorum", [make_queue("classic", "splitbrain.012345-set")], "quorum", ""),
        ("stream", [], "quorum", "-o queue=stream"),
    ],
)
async def test_the_run_gets_the_type_of_the_projects_queues(broker, default_type, queues, kind, caveat):
    broker.default_type, broker.queues = default_type, queues
    target, _ = await broker.attach()
    assert target.opt["queue"] == kind
    assert [caveat in text for text in target.report_settings().caveats] == ([True] if caveat else [])
    assert "quorum queues" not in target.report_settings().assumptions


async def test_a_type_that_the_user_gives_is_kept_and_assumed(broker):
    target, survey = await broker.attach(queue="quorum")
    assert (target.opt["queue"], survey.replicas, can_name_primary(target)) == ("quorum", 0, False)
    assert list(target.report_settings().assumptions) == ["publisher confirms", "persistent messages", "quorum queues"]
    assert await broker.list_mechanisms(target) == []


@pytest.mark.parametrize("has_proxy", [False, True])
async def test_classic_queues_are_created_on_the_node_that_the_failures_hit(broker, has_proxy):
    target, survey = await broker.attach()
    site = SimpleNamespace(run_id="abc123", backend="n2") if has_proxy else broker.site  # all its addresses lead to that backend
    await target.client(target.access(broker.site.nodes[2], site)).enqueue("abc123-set", 1)
    first, again = [declaration[1:] for declaration in broker.declarations if declaration[0].endswith("-set")]
    assert [first[0]] == list(await target.primaries(broker.site)) == list(survey.roles)
    assert first[1:] == again[1:] == ("classic", True)
    assert (survey.replicas, survey.fails_over, can_name_primary(target)) == (1, False, True)


@pytest.mark.parametrize(
    ("version", "policies", "has_one_copy", "has_caveat", "mechanisms"),
    [
        ("4.2.5", None, True, False, ["power-cut", "outage"]),
        ("4.2.5", [make_policy(".*", {"queue-leader-locator": "balanced"})], False, True, ["power-cut", "outage"]),
        ("3.10.8", [], True, False, ["outage"]),
        ("3.10.8", [make_policy("^", {"ha-mode": "all"})], False, False, ["partition"]),
        ("3.10.8", [make_policy("^ha\\.", {"ha-mode": "all"})], True, True, ["outage"]),
        ("3.13.7", None, False, True, ["power-cut", "partition"]),
    ],
)
async def test_only_queues_without_mirrors_have_one_copy(broker, version, policies, has_one_copy, has_caveat, mechanisms):
    broker.version, broker.policies = version, policies
    target, survey = await broker.attach()
    assert (survey.replicas == 1, bool(target.report_settings().caveats)) == (has_one_copy, has_caveat)
    assert await broker.list_mechanisms(target) == mechanisms


@pytest.mark.parametrize(("version", "mechanisms"), [("4.2.5", ["power-cut"]), ("3.10.8", [])])
@pytest.mark.parametrize("options", [{}, {"queue": "classic"}])
async def test_one_node_has_no_partition_to_warn_of(broker, version, mechanisms, options):
    broker.version, broker.policies = version, None
    del broker.site.nodes[1:]
    target, _ = await broker.attach(**options)
    assert await broker.list_mechanisms(target) == mechanisms
    assert not target.report_settings().caveats


async def test_streams_are_a_risk_in_a_power_cut(broker):
    target, _ = await broker.attach(queue="stream")
    assert await broker.list_mechanisms(target) == ["power-cut"]


async def test_a_run_keeps_the_queues_for_which_its_faults_were_chosen(broker):
    broker.queues = [make_queue("quorum")]
    target, survey = await broker.attach(planned_replicas=1)
    assert (target.opt["queue"], survey.replicas, len(target.report_settings().caveats)) == ("classic", 1, 1)


async def test_an_operators_policy_mirrors_queues_too(broker):
    broker.version, broker.operator_policies = "3.12.14", [make_policy("^", {"ha-mode": "all"})]
    _, survey = await broker.attach()
    assert survey.replicas == 0


def open_connection(version, queue_declare):
    connection = RabbitConnection(("rabbit", 5672), {}, 5.0)
    connection.server, connection._channel = {"version": version}, SimpleNamespace(is_closed=False, queue_declare=queue_declare)
    return connection


@pytest.mark.parametrize(("version", "locator"), [("3.13.7", "x-queue-master-locator"), ("4.2.5", "x-queue-leader-locator")])
async def test_a_local_queue_overrides_the_servers_choice_of_a_node(version, locator):
    declare = AsyncMock()
    await open_connection(version, declare).declare("splitbrain.q", "classic", is_local=True)
    assert declare.await_args.kwargs["arguments"] == {"x-queue-type": "classic", locator: "client-local"}


class ChannelPreconditionFailed(Exception):
    pass


@pytest.mark.parametrize(
    ("checked", "kind"), [("x-queue-mode", "classic"), ("x-quorum-initial-group-size", "quorum"), ("x-max-age", "stream")]
)
async def test_the_argument_that_the_server_refuses_shows_its_default_type(checked, kind):
    async def declare(queue, durable, arguments):
        assert "x-queue-type" not in arguments and checked in arguments
        raise ChannelPreconditionFailed(f"PRECONDITION_FAILED - invalid arg '{checked}' for queue '{queue}' in vhost '/'")

    assert await open_connection("4.2.5", declare).find_default_type("splitbrain.check") == kind
