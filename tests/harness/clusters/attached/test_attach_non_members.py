"""Tests containers that are not members of the target: they are found by their closed port, never queried, and may exit. No Engine."""

import asyncio
import socket
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.docker.attached.non_members import find_non_members
from splitbrain.harness.clusters.docker.exits import OtherRuns, classify_exit
from splitbrain.harness.clusters.survey.reachability import try_connect
from splitbrain.harness.core.decisions.node_roles import list_serving_nodes, make_target_site
from splitbrain.harness.core.decisions.readiness import await_node
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import Target
from tests.harness.clusters.attached.fake_compose import THREE_REDIS, FakeEngine, make_container

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


class FakeEndpoints:
    """Fake node endpoints on this machine: one port each, open or closed. The nodes started `ago` seconds ago."""

    def __init__(self, ago, **nodes):
        self.sockets = {node: socket.create_server(("127.0.0.1", 0)) for node in nodes}
        self.ports = {node: each.getsockname()[1] for node, each in self.sockets.items()}
        for node, open_ in nodes.items():
            if not open_:
                self.shut(node)
        self.starts = dict.fromkeys(nodes, time.time() - ago)

    def shut(self, node):
        self.sockets.pop(node).close()

    async def is_listening(self, node, port):
        return await try_connect("127.0.0.1", self.ports[node]) == "open"

    async def apart(self, limit_s=30.0):
        self.said = []
        return await find_non_members(self, self.starts, str.upper, [6379], limit_s, self.said.append)


async def test_old_container_that_does_not_listen_is_a_non_member():
    doors = FakeEndpoints(600, n1=True, n2=False, n3=True)
    assert await doors.apart() == {"n2": "nothing listens on port 6379 there"} and doors.said == []


@pytest.mark.slow
async def test_recently_started_container_is_waited_for():
    doors = FakeEndpoints(0, n1=True, n2=False, n3=False)
    finding = asyncio.ensure_future(doors.apart(limit_s=3.0))
    while not getattr(doors, "said", ()):
        await asyncio.sleep(0.01)
    doors.sockets["n2"] = socket.create_server(("127.0.0.1", doors.ports["n2"]))
    assert list(await finding) == ["n3"]
    assert "N2, N3 just started and nothing listens on port 6379 yet" in doors.said[0]


async def test_no_container_is_a_non_member_if_none_listens():
    assert await FakeEndpoints(600, n1=False, n2=False).apart() == {}


class Redis(Target):
    name = "redis"

    async def ready(self, access):
        raise AssertionError("it is no node of the target")


async def test_target_does_not_see_non_members():
    nodes = [Node("n1", 0, "redis", "shop_redis_1"), Node("n2", 1, "web", "shop_web_1")]
    cluster = with_defaults(SimpleNamespace(nodes=nodes, apart={"n2": "why"}, run_id="r"), ClusterDefaults)
    target = Redis({"ready_timeout": 1.0})
    assert list_serving_nodes(target, cluster) == ["n1"]
    assert make_target_site(cluster).nodes == nodes[:1] and make_target_site(cluster).run_id == "r"
    assert await await_node(target, cluster, Access(nodes[1], cluster, {}, 1.0), 1.0) == ""
    assert View([], {}, None, None, 1.0).of(cluster).apart == {"n2"}
    made = with_defaults(SimpleNamespace(nodes=nodes), ClusterDefaults)
    assert list_serving_nodes(target, made) == ["n1", "n2"] and make_target_site(made) is made


JOB = make_container("migrate", status="Exited (0) 1 second ago", command="client set made")
DOWN = make_container("web", status="Exited (1) 1 second ago", command="web")


@pytest.mark.parametrize(
    ("ended", "code", "apart", "known", "kind"),
    [
        (JOB, 0, {"n1"}, True, "job-finished"),
        (JOB, 0, {}, False, "job-finished"),  # a manual fault, with no target to identify members
        (JOB, 0, {}, True, "unexpected-exit"),  # a database that ends is a finding, whatever its code
        (DOWN, 1, {"n1"}, True, "exit-apart"),
        (DOWN, 1, {}, True, "unexpected-exit"),
        (DOWN, 1, {}, False, "unexpected-exit"),
    ],
)
def test_container_exit_is_classified(ended, code, apart, known, kind):
    node = Node("n1", 0, "x", ended["Names"][0].lstrip("/"))
    end = classify_exit(
        FakeEngine(*THREE_REDIS, ended), SimpleNamespace(may_have_killed=lambda node: False), node, code, "bye", apart, known
    )
    assert end.tag == kind
    assert end.says.startswith("n1 ") and (kind == "job-finished" or end.says.endswith("last output: bye"))


def test_signal_from_a_finished_run_is_remembered(monkeypatch):
    held = {"shop_web_1"}
    monkeypatch.setattr("splitbrain.harness.clusters.docker.cleanup.leftovers.attached_by_other_runs", lambda engine, run: held)
    web, db = Node("n1", 0, label="shop_web_1"), Node("n2", 1, label="shop_db_1")
    others = OtherRuns(None, "run", {"n1": web, "n2": db}.get)
    others.on_signal("n1")
    others.on_signal("n2")
    held.clear()  # the other run has removed its record
    assert others.may_have_killed(web) and not others.may_have_killed(db)
    others.on_signal("n1")  # somebody else, later
    assert not others.may_have_killed(web)
