"""Neither a fault nor a client reaches a container that has taken a stopped node's address. No Engine is used."""

from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.clients.relay_control import ClientRelay
from splitbrain.harness.clusters.docker.followed_nodes import FollowedNodes
from splitbrain.harness.clusters.docker.nodes.watch import EventWatcher
from splitbrain.harness.clusters.docker.site import DockerSite
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.site import Node
from splitbrain.nemeses.agent.links.cuts import Cut, Cuts
from splitbrain.nemeses.agent.links.selection import Link
from splitbrain.targets.program import client as program_client
from tests.harness.clusters.docker.snapshots import DOWN, FIRST, NO_PID, PORT, SECOND, run_at

NODE = Node("n1", 0)


@pytest.fixture
def site(endpoints):
    site = DockerSite()
    site.spec, site._endpoints = SimpleNamespace(attach=Attach("shop")), endpoints
    endpoints.follow("n1", run_at(FIRST))
    return site


@pytest.mark.promise(name="strangers-spared")
def test_the_faults_of_a_borrowed_node_are_lifted_at_its_exit():
    cluster, renewed = FollowedNodes(), []
    cluster.spec = SimpleNamespace(attach=Attach("shop"))
    cluster._nodes = SimpleNamespace(snapshots={"n1": DOWN, "n2": run_at(SECOND)})
    watcher = EventWatcher(MagicMock(), {"db": "n1"}, MagicMock(), MagicMock())
    watcher.on_addresses_freed = lambda: cluster._spare_successors(renewed.append)
    watcher._handle_event({"Type": "container", "Action": "die", "Actor": {"Attributes": {"name": "db"}}})
    assert renewed == ["n1"]


@pytest.mark.parametrize(("is_lost", "blocked"), [(False, {(FIRST, SECOND)}), (True, set())])
@pytest.mark.promise(name="strangers-spared")
def test_a_partition_keeps_a_stopped_nodes_address_only_if_no_stranger_can_take_it(is_lost, blocked):
    cuts = Cuts(MagicMock(), MagicMock())
    cuts._faults["1"] = Cut([Link("n1", "n2", ((FIRST, SECOND),), (), "")], 0.0, {})
    down = {"pids": [], "netns": "", "addresses": [], "bridges": {}}
    cuts._topology.places = {"n1": {**down, "lost_address": is_lost}, "n2": {**down, "addresses": [["net", SECOND]]}}
    cuts._update_links()
    assert cuts.blocked_pairs == blocked


def test_a_command_that_follows_no_events_is_not_given_the_address_of_an_ended_container(site):
    assert site.endpoint(NODE, PORT) == (FIRST, PORT)
    site._endpoints.follow("n1", run_at(FIRST)._replace(pid=NO_PID))
    assert site.endpoint(NODE, PORT) != (FIRST, PORT)


@pytest.mark.promise(name="strangers-spared")
def test_the_relay_is_given_no_address_that_a_stranger_can_take(site):
    relay = ClientRelay(MagicMock())
    relay.endpoint = lambda home, node, port, to: to
    assert relay.site(site, "n1").endpoint(NODE, PORT) != (FIRST, PORT)


@pytest.mark.parametrize("obstacle", ["", "it needs sudo"], ids=["behind a gate", "without a gate"])
@pytest.mark.promise(name="strangers-spared")
async def test_a_client_program_cannot_reach_a_stopped_nodes_address(site, monkeypatch, obstacle):
    monkeypatch.setattr(program_client, "try_behind_gate", lambda program, launch: obstacle)
    client = program_client.ProgramClient(SimpleNamespace(site=site))
    client.program = "./client"
    route = await client._keep_from_strangers()
    given = site.endpoint(NODE, PORT)
    site._endpoints.follow("n1", DOWN)
    assert (route(*given) if route else given) != (FIRST, PORT)
