"""Tests the fault backend with a real agent and real nodes in namespaces. Each fault and its heal are observed from the nodes."""

import asyncio
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.agent_link import AgentLink
from splitbrain.harness.core.errors import LostError, SetupError, Unsupported
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from testkit.harness.stored_events import to_pair
from testkit.nemeses.lab import Lab, needs_lab
from testkit.programs import require_program

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab]


@pytest.fixture(scope="module")
def lab():
    made = Lab()
    yield made
    made.close()


@pytest.fixture
async def plane(lab):
    events = []
    made = AgentBackend(lab, lambda event: events.append(to_pair(event)), lambda line: None)
    made.events = events
    await made.open()
    yield made
    await made.close()
    await lab.start(["n1", "n2", "n3"])


@pytest.mark.slow
async def test_mechanisms_are_probed_and_reported(plane):
    mechanisms = await plane.mechanisms()
    assert {name: mechanisms[name].works for name in ("links", "process", "pause", "clock")} == dict.fromkeys(
        ("links", "process", "pause", "clock"), True
    )
    assert plane.events[0][0] == "mechanisms"
    with pytest.raises(Unsupported, match="this version"):
        await plane.limit("1", ["n1"], gravity=2)


@pytest.mark.slow
async def test_partition_is_seen_by_nodes_and_counted_per_pair(lab, plane):
    evidence = await plane.cut("7", [("n1", "n2"), ("n2", "n1"), ("n1", "n3")])
    assert evidence["in_place"], evidence
    assert {(p["src"], p["dst"], p["proof"]) for p in evidence["pairs"]} == {
        ("n1", "n2", "probe"),
        ("n2", "n1", "probe"),
        ("n1", "n3", "probe"),
    }
    assert evidence["took_ms"] < 1000
    assert lab.hears("n1") == {"3", "3v6"}  # one-way: n3 still reaches n1, on both families
    assert lab.hears("n3") == {"2", "2v6"}
    figures = await plane.undo("7")
    assert figures["exercised"] and figures["in_place"] and figures["idle"] == []
    assert all(pair["dropped"] > 5 for pair in figures["pairs"])
    assert lab.hears("n2") == {"1", "1v6", "3", "3v6"}
    assert lab.ask("n1")["errors"] == []  # a partition is silent: the sender sees no error
    assert await plane.undo("7") == {"exercised": False, "in_place": True}  # a second call does nothing
    assert await plane.traces() == []


@pytest.mark.slow
async def test_pair_blocked_by_two_faults_reopens_after_the_last(lab, plane):
    await plane.cut("1", [("n1", "n2"), ("n1", "n3")])
    await plane.cut("2", [("n1", "n2")])
    await plane.undo("1")
    assert "1" not in lab.hears("n2") and "1" in lab.hears("n3")
    assert await plane.traces() == [
        "packets from 198.18.77.1 to 198.18.77.2 are dropped",
        "packets from fd77::1 to fd77::2 are dropped",
    ]
    await plane.undo("2")
    assert "1" in lab.hears("n2")


@pytest.mark.slow
async def test_one_heal_ends_overlapping_pause_kill_and_clock_faults(lab, plane):
    assert (await plane.pause("1", ["n2"]))["in_place"]
    assert (await plane.skew("2", {"n1": ClockChange(offset_ns=3_000_000_000)}))["nodes"]["n1"]["in_place"]
    killed = await plane.kill("3", ["n3"])
    assert killed["in_place"] and killed["nodes"]["n3"]["was_up"]
    await plane.cut("4", [("n1", "n2")])
    assert abs(lab.ask("n1")["skew"] - 3_000_000_000) < 1_000_000
    await asyncio.sleep(0.1)
    healed = await plane.heal(closing=True)
    assert healed["healed"] and healed["left"] == []
    # n2 was paused and sent nothing, but n1's packets to it were dropped
    assert {token: figures["exercised"] for token, figures in healed["tokens"].items()} == dict.fromkeys("1234", True)
    assert abs(lab.ask("n1")["skew"]) < 1_000_000
    assert lab.hears("n3") == {"1", "1v6", "2", "2v6"}
    assert await plane.heal() == {"healed": True, "left": [], "ours": [], "tokens": {}, "damaged": {}, "others": []}
    with pytest.raises(Unsupported, match="the final heal has started"):
        await plane.pause("9", ["n1"])


async def test_node_started_during_a_clock_fault_gets_the_wrong_clock(lab, plane):
    await plane.skew("1", {"n1": ClockChange(offset_ns=-2_000_000_000)})
    await plane.kill("2", ["n1"])
    await asyncio.sleep(0.05)
    figures = await plane.undo("2")
    assert figures["exercised"] and figures["nodes"]["n1"]["started"]
    assert abs(lab.ask("n1")["skew"] + 2_000_000_000) < 1_000_000
    assert (await plane.undo("1"))["in_place"]
    assert abs(lab.ask("n1")["skew"]) < 1_000_000


async def test_node_restarted_during_a_pause_is_not_reported_as_held(lab, plane):
    """A node that is killed and started during a pause runs again, so the evidence must not say that it stayed paused."""
    await plane.pause("1", ["n1", "n2"])
    await plane.pause("2", ["n1"])
    await plane.kill("3", ["n1"])
    await plane.undo("3")
    assert lab.ask("n1")
    figures = await plane.undo("2")
    assert not figures["exercised"] and not figures["nodes"]["n1"]["held"] and "n1 was restarted during the pause" in figures["why"]
    figures = await plane.undo("1")
    assert figures["exercised"] and figures["in_place"]  # n2 did
    assert [figures["nodes"][node]["held"] for node in ("n1", "n2")] == [False, True]


@pytest.fixture
def firewall(lab):
    """Make n2 drop everything except its service's own packets."""
    inside = ["nsenter", "--net=" + lab.netns("n2"), require_program("nft")]
    rule = "table inet theirs { chain i { type filter hook input priority 0; udp dport != 9000 drop; }; }"
    subprocess.run([*inside, "-f", "-"], input=rule, text=True, check=True)
    yield
    subprocess.run([*inside, "delete", "table", "inet", "theirs"], check=True)


@pytest.mark.slow
async def test_firewall_that_blocks_probes_does_not_fail_the_heal(lab, plane, firewall):
    """Probes that did not arrive before the partition need not arrive after it."""
    evidence = await plane.cut("1", [("n1", "n2"), ("n2", "n1")])
    assert evidence["in_place"] and [pair["proof"] for pair in evidence["pairs"]] == ["rule", "probe"]
    assert "1" not in lab.hears("n2")
    figures = await plane.undo("1")
    assert figures["in_place"] and figures["exercised"], figures
    assert "1" in lab.hears("n2")


async def test_failed_undo_does_not_keep_other_nodes_down(lab, plane, monkeypatch):
    await plane.kill("1", ["n1"])
    await plane.cut("2", [("n2", "n3")])

    async def lost(token):
        raise LostError("the agent is gone for good", "", "")

    monkeypatch.setattr(plane, "_undo_in_agent", lost)
    healed = await plane.heal()
    assert (await lab.status("n1")).running and not healed["healed"]
    assert healed["ours"] == healed["left"] == ["the agent is gone for good."]


async def test_node_killed_twice_stays_down_until_both_faults_are_undone(lab, plane):
    await plane.kill("1", ["n1", "n2"])
    again = await plane.kill("2", ["n1"])
    assert not again["nodes"]["n1"]["was_up"]
    await plane.undo("1")
    assert not (await lab.status("n1")).running and (await lab.status("n2")).running
    assert await plane.traces() == ["n1 is killed"]
    figures = await plane.undo("2")
    assert (await lab.status("n1")).running and not figures["exercised"]


@pytest.mark.slow
async def test_killed_agent_is_healed_by_its_watchdog_and_replaced(lab, plane):
    await plane.cut("1", [("n1", "n2")])
    await plane.skew("2", {"n1": ClockChange(offset_ns=5_000_000_000)})
    os.kill(plane.agent_pids[0], signal.SIGKILL)
    start = time.monotonic()
    while not any(kind == "agent-lost" for kind, _ in plane.events):
        assert time.monotonic() - start < 3
        await asyncio.sleep(0.02)
    assert abs(lab.ask("n1")["skew"]) < 1_000_000 and "1" in lab.hears("n2")
    figures = await plane.undo("1")
    assert not figures["exercised"] and "watchdog" in figures["why"]
    assert (await plane.cut("3", [("n1", "n2")]))["in_place"]
    assert (await plane.heal())["healed"]


@pytest.mark.slow
async def test_no_agent_outlives_a_close_during_its_replacement(lab, plane, monkeypatch):
    links, is_starting = [], asyncio.Event()

    def make_link():
        links.append(AgentLink())
        is_starting.set()
        return links[-1]

    monkeypatch.setattr(plane.host, "agent_link", make_link, raising=False)
    os.kill(plane.agent_pids[0], signal.SIGKILL)
    await is_starting.wait()
    await plane.close()
    assert [link.gone.is_set() for link in links] == [True]
    with pytest.raises(LostError, match="has been stopped"):
        await plane._call("traces")
    assert len(links) == 1


@pytest.mark.slow
async def test_commands_wait_while_the_agent_is_replaced(lab, plane):
    os.kill(plane.agent_pids[0], signal.SIGKILL)
    await plane._link.gone.wait()

    async def cut(number):
        await asyncio.sleep(number / 100)
        return await plane.cut(str(number), [("n1", "n2")])

    assert all(evidence["in_place"] for evidence in await asyncio.gather(*map(cut, range(20))))
    await asyncio.sleep(0.05)
    undone = [await plane.undo(str(number)) for number in range(20)]
    assert not [figures["why"] for figures in undone if "lost" in figures.get("why", "")]  # the new agent holds them, not the dead one
    assert await plane.traces() == [] and "1" in lab.hears("n2")


@pytest.mark.slow
async def test_fault_injected_during_agent_replacement_is_still_undone(lab, plane):
    """The fault must be filed under the new agent, or else it would not be undone before the run ends."""
    os.kill(plane.agent_pids[0], signal.SIGKILL)
    await plane._link.gone.wait()
    plane._watcher.cancel()  # nobody has replaced it yet
    assert (await plane.cut("1", [("n1", "n2")]))["in_place"]
    figures = await plane.undo("1")
    assert figures["exercised"] or figures["idle"], figures
    assert await plane.traces() == [] and "1" in lab.hears("n2")


@pytest.mark.slow
async def test_new_agent_undoes_faults_of_an_agent_killed_with_its_watchdog(lab, plane):
    await plane.cut("1", [("n1", "n3")])
    await plane.skew("2", {"n1": ClockChange(offset_ns=5_000_000_000)})
    assert (await plane.pause("3", ["n2"]))["in_place"]
    for pid in plane.agent_pids:
        os.kill(pid, signal.SIGKILL)
    start = time.monotonic()
    while (await plane.host.place("n2")).pids and any(_state(pid) == "T" for pid in (await plane.host.place("n2")).pids):
        assert time.monotonic() - start < 8, "nobody continued n2, though nobody asked the plane anything"
        await asyncio.sleep(0.05)
    assert await plane.traces() == []  # answered when the new agent has begun, and swept
    assert abs(lab.ask("n1")["skew"]) < 1_000_000 and "1" in lab.hears("n3")
    assert (await plane.heal())["healed"]


def _state(pid):
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


async def test_agent_that_does_not_start_raises_a_setup_error(lab):
    class Broken:
        run_id, nodes, links = "x", (), None

        def agent_argv(self):
            return ["sh", "-c", "echo no such thing >&2; exit 3"]

    with pytest.raises(SetupError, match=r"did not start: .*no such thing"):
        await AgentBackend(Broken(), lambda *_: None, print).open()
