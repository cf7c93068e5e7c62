"""Tests the fleet of fault agents: how commands are split and answers merged, and real agents in their nodes' namespaces."""

import asyncio
import os
import signal

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone
from splitbrain.harness.clusters.backends.fleet import AgentFleet, merge_evidence, merge_mechanisms, split_command
from splitbrain.harness.clusters.backends.fleet_links import PEER_NETWORK
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from testkit.nemeses.lab import NET, needs_lab
from tests.nemeses.host_lab import Hosts, HostsWithoutTools

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

NODES = ["n1", "n2", "n3"]


def test_pairs_go_to_the_receivers_agent_and_nodes_to_their_own():
    places = {node: {"pids": [i]} for i, node in enumerate(NODES)}
    cut = split_command("cut", {"token": "1", "pairs": [["n1", "n2"], ["n3", "n2"], ["n2", "n1"]], "nodes": places}, NODES)
    assert {node: share["pairs"] for node, share in cut.items()} == {"n1": [["n2", "n1"]], "n2": [["n1", "n2"], ["n3", "n2"]]}
    assert all(share["nodes"] == places for share in cut.values())  # it must know both ends
    clocks = {"n1": {"offset_ns": 1}, "n3": {"offset_ns": 2}}
    skew = split_command("skew", {"token": "1", "clocks": clocks, "nodes": {"n1": {}, "n3": {}}}, NODES)
    assert skew == {node: {"token": "1", "clocks": {node: clocks[node]}, "nodes": {node: {}}} for node in ("n1", "n3")}
    assert split_command("undo", {"token": "1"}, NODES) == {node: {"token": "1"} for node in NODES}


def test_merged_evidence_is_verified_if_everywhere_and_exercised_if_anywhere():
    merged = merge_evidence(
        {
            "n1": {
                "mechanism": "a",
                "in_place": True,
                "exercised": False,
                "nodes": {"n1": 1},
                "took_ms": 3.0,
                "pairs": [1],
                "applied_ns": 7,
            },
            "n2": {"mechanism": "b", "in_place": False, "exercised": True, "nodes": {"n2": 2}, "took_ms": 2.0, "pairs": [2], "why": "w"},
        }
    )
    shown = {"mechanism": "a | b", "in_place": False, "exercised": True, "nodes": {"n1": 1, "n2": 2}, "took_ms": 3.0, "pairs": [1, 2]}
    assert merged == {**shown, "applied": {"n1": 7}, "why": "w"}
    assert merge_evidence({"n1": {"traces": ["x"]}, "n2": {"traces": []}}) == {"traces": ["n1: x"]}


def test_mechanism_is_unsupported_if_one_host_lacks_it():
    found = merge_mechanisms(
        {
            "n1": {"links": {"name": "nft", "works": True}, "clock": {"name": "vDSO", "works": True}},
            "n2": {
                "links": {"name": "rules", "works": True, "why": "no nft"},
                "clock": {"works": False, "why": "no ptrace", "mend": "root"},
            },
        }
    )
    assert found["links"] == {"name": "nft | rules", "works": True, "why": "n2: no nft"}
    assert found["clock"] == {"works": False, "why": "n2: no ptrace", "mend": "root"}


async def test_agent_errors_name_the_host():
    class Link:
        def __init__(self, error):
            self.error, self.gone = error, asyncio.Event()

        async def call(self, do, **fields):
            if self.error:
                raise self.error
            return {"in_place": True}

    for error in (AgentError("no"), AgentGone("gone")):
        fleet = AgentFleet(["n1", "n2"], list, list)
        fleet._links = {"n1": Link(None), "n2": Link(error)}
        with pytest.raises(type(error), match=f"n2: {error}"):
            await fleet.call("pause", token="1", nodes={"n1": {}, "n2": {}})
        assert await fleet.call("pause", token="1", nodes={"n1": {}}) == {"in_place": True}


@pytest.mark.parametrize("refuses", ["", "pause", "disk"])
async def test_power_fault_pauses_all_hosts_first_and_resumes_them_on_error(refuses):
    said = []

    class Link:
        def __init__(self, name):
            self.name, self.gone = name, asyncio.Event()

        async def call(self, do, **fields):
            await asyncio.sleep(0.01 if self.name == "n2" else 0)  # the slower host
            said.append((do, self.name, fields["token"]))
            if do == refuses and self.name == "n1":
                raise AgentError("no")
            return {"in_place": True, "nodes": {self.name: {}}}

    fleet = AgentFleet(["n1", "n2", "n3"], list, list)
    fleet._links = {name: Link(name) for name in ("n1", "n2", "n3")}
    asked = fleet.call("disk", token="7", what={"power": {"journal": "lost"}}, nodes={"n1": {}, "n2": {}})
    if refuses:
        with pytest.raises(AgentError, match="n1: no"):
            await asked
    else:
        assert (await asked)["nodes"] == {"n1": {}, "n2": {}}
    (still,) = {token for do, _, token in said if do == "pause"}
    order = ["pause", "pause", *([] if refuses == "pause" else ["disk", "disk"]), "undo", "undo"]
    assert [do for do, _, _ in said] == order and {name for _, name, _ in said} == {"n1", "n2"}
    assert still != "7" and {token for do, _, token in said if do == "undo"} == {
        still
    }  # nodes without power stay paused by the fault itself


@pytest.fixture(scope="module")
def hosts():
    made = Hosts()
    yield made
    made.close()


@pytest.fixture
async def plane(hosts, monkeypatch):
    made = AgentBackend(hosts, lambda *_: None, lambda line: None)
    await made.open()
    yield made
    await made.close()


@pytest.mark.slow
@needs_lab
async def test_partition_starts_on_all_hosts_and_is_visible_to_nodes(hosts, plane):
    assert (await plane.mechanisms())["links"].name == "nft set at the receiver"
    pairs = [("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n3", "n1")]
    evidence = await plane.cut("1", pairs)
    assert evidence["in_place"] and {pair["proof"] for pair in evidence["pairs"]} == {"probe"}, evidence
    assert {(pair["src"], pair["dst"]) for pair in evidence["pairs"]} == set(pairs)
    applied = evidence["applied"].values()  # one machine: one monotonic clock
    assert len(evidence["applied"]) == 3 and max(applied) - min(applied) < 100e6  # 20 ms on a machine that is not loaded
    assert hosts.hears("n1") == set() and hosts.hears("n2") == {"3", "3v6"}
    assert len(await plane.traces()) == 8 and all(words.startswith(("n1: ", "n2: ", "n3: ")) for words in await plane.traces())
    figures = await plane.undo("1")
    assert figures["exercised"] and figures["in_place"] and all(pair["dropped"] > 3 for pair in figures["pairs"]), figures
    assert hosts.hears("n1") == {"2", "2v6", "3", "3v6"} and hosts.ask("n1")["errors"] == []


@pytest.mark.slow
@needs_lab
async def test_overlapping_faults_on_several_hosts_are_undone_separately(hosts, plane):
    assert (await plane.cut("1", [("n1", "n2")]))["in_place"]
    assert (await plane.cut("2", [("n1", "n2"), ("n3", "n2")]))["in_place"]
    skewed = await plane.skew("3", {"n1": ClockChange(offset_ns=3_000_000_000), "n3": ClockChange(offset_ns=-1_000_000_000)})
    assert skewed["in_place"] and set(skewed["nodes"]) == {"n1", "n3"}
    assert (await plane.undo("2"))["in_place"]
    assert "1" not in hosts.hears("n2") and "3" in hosts.hears("n2")
    assert abs(hosts.ask("n3")["skew"] + 1_000_000_000) < 1_000_000
    healed = await plane.heal()
    assert healed["healed"], healed
    assert abs(hosts.ask("n1")["skew"]) < 1_000_000 and "1" in hosts.hears("n2")


@pytest.mark.slow
@needs_lab
async def test_partition_of_a_host_from_itself_is_refused(hosts, plane):
    as_n2 = [[PEER_NETWORK, NET + "2"]]  # n1 claims the address of the host that should not hear it
    places = {node: {**(await hosts.place(node))._asdict(), "addresses": as_n2} for node in ("n1", "n2")}
    answer = await hosts.fleet.call("cut", token="9", pairs=[["n1", "n2"]], nodes=places)
    assert not answer["in_place"] and "an address of the receiving host itself" in answer["why"]
    await hosts.fleet.call("undo", token="9")
    assert "1" in hosts.hears("n2")


@pytest.mark.slow
@needs_lab
async def test_losing_one_agent_replaces_the_whole_fleet(hosts, plane):
    await plane.cut("1", [("n1", "n2"), ("n2", "n1")])
    os.kill(hosts.fleet.pids["n2"][0], signal.SIGKILL)
    await asyncio.wait_for(hosts.fleet.gone.wait(), 3)
    figures = await plane.undo("1")
    assert not figures["exercised"] and "watchdog" in figures["why"]
    assert (await plane.cut("2", [("n1", "n2")]))["in_place"] and (await plane.heal())["healed"]
    assert "1" in hosts.hears("n2") and "2" in hosts.hears("n1")


@pytest.mark.slow
@needs_lab
async def test_without_nft_policy_rules_partition_and_spare_the_controller(hosts, monkeypatch):
    monkeypatch.setattr(hosts, "argv", lambda node: HostsWithoutTools.argv(hosts, node))
    made = AgentBackend(hosts, lambda *_: None, lambda line: None)
    await made.open()
    try:
        assert (await made.mechanisms())["links"].name == "blackhole policy rules at the receiver"
        evidence = await made.cut("1", [("n1", "n2")])
        assert evidence["in_place"] and evidence["pairs"][0]["proof"] == "probe", evidence
        assert hosts.hears("n2") == {"3", "3v6"} and "2" in hosts.hears("n1")
        figures = await made.undo("1")
        assert figures["exercised"] and figures["in_place"], figures
        await hosts.fleet.call("keep", connections=[[NET + "1", "50000", NET + "2", "22"]])  # n1 is n2's jump host
        refused = await made.cut("2", [("n1", "n2")])
        assert not refused["in_place"] and "without nft" in refused["why"]
        assert (await made.heal())["healed"] and "1" in hosts.hears("n2")
    finally:
        await made.close()
