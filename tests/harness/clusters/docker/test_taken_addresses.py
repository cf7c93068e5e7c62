"""Neither a fault nor a client reaches a container that has taken a stopped node's address. No Engine is used."""

import contextlib
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.clients.relay_control import ClientRelay
from splitbrain.harness.clusters.docker.site import DockerSite
from splitbrain.harness.clusters.docker.taken_addresses import TakenAddresses
from splitbrain.harness.clusters.docker.watch import EventWatcher
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.target import Node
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


@pytest.mark.parametrize(("holder", "is_displaced"), [("stranger", True), ("db", False), ("sb-holds-1234", False)])
def test_a_node_is_displaced_only_by_somebody_else(holder, is_displaced):
    network = {"Containers": {"id": {"Name": holder, "IPv4Address": f"{FIRST}/24", "IPv6Address": ""}}}
    engine = SimpleNamespace(api=SimpleNamespace(inspect_network=lambda name: network), translate_errors=contextlib.nullcontext)
    taken = TakenAddresses(engine)
    taken.follow("db", run_at(FIRST))
    taken.follow("db", DOWN)
    assert taken.is_displaced("db") is is_displaced
    taken.follow("db", run_at(SECOND))
    assert not taken.is_displaced("db")


def test_the_run_hears_of_any_container_that_joins_a_network():
    watcher = EventWatcher(MagicMock(), {"db": "n1"}, MagicMock(), MagicMock())
    watcher.on_addresses_change = MagicMock()
    watcher._handle_event({"Type": "network", "Action": "connect", "Actor": {"Attributes": {"name": "shop_default"}}})
    assert watcher.on_addresses_change.called


@pytest.mark.parametrize(("is_displaced", "blocked"), [(False, {(FIRST, SECOND)}), (True, set())])
@pytest.mark.promise(name="strangers-spared")
def test_a_partition_keeps_a_stopped_nodes_address_only_until_it_is_taken(is_displaced, blocked):
    cuts = Cuts(MagicMock(), MagicMock())
    cuts._faults["1"] = Cut([Link("n1", "n2", ((FIRST, SECOND),), (), "")], 0.0, {})
    down = {"pids": [], "netns": "", "addresses": [], "bridges": {}}
    cuts._topology.places = {"n1": {**down, "displaced": is_displaced}, "n2": {**down, "addresses": [["net", SECOND]]}}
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
    monkeypatch.setattr(program_client, "try_behind_gate", lambda program: obstacle)
    client = program_client.ProgramClient(SimpleNamespace(site=site))
    client.program = "./client"
    route = await client._keep_from_strangers()
    given = site.endpoint(NODE, PORT)
    site._endpoints.follow("n1", DOWN)
    assert (route(*given) if route else given) != (FIRST, PORT)
