"""Tests of flapping links, and of a partition after a change of address, observed through the nodes' heartbeats."""

import asyncio
import subprocess
import time

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from testkit.nemeses.lab import NET, Lab, bare_agent, needs_lab, until
from testkit.programs import require_program

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab]


@pytest.fixture(scope="module")
def lab():
    made = Lab()
    yield made
    made.close()


@pytest.fixture
async def plane(lab):
    made = AgentBackend(lab, lambda event: None, lambda line: None)
    await made.open()
    yield made
    await made.close()


def watch_heartbeats(lab, seconds):
    """Watch n1's heartbeats at n2. Return (how often they stopped or resumed, the share of time in which they arrived)."""
    end, heard, before, states = time.monotonic() + seconds, lab.ask("n2")["heard"].get("1", 0), None, []
    while time.monotonic() < end:
        time.sleep(0.06)
        now = lab.ask("n2")["heard"].get("1", 0)
        states.append(now > heard)
        heard = now
    before = states[:-1]
    return sum(a != b for a, b in zip(before, states[1:], strict=True)), sum(states) / len(states)


@pytest.mark.slow
async def test_link_flaps_with_its_period_and_stays_up_afterwards(lab, plane):
    assert watch_heartbeats(lab, 0.5) == (0, 1.0)
    found = await plane.flap("1", [("n1", "n2"), ("n2", "n1")], down_s=0.3, up_s=0.3)
    assert found["in_place"] and "toggled" in found["mechanism"], found
    number, share = watch_heartbeats(lab, 3.0)
    assert 7 <= number <= 11 and 0.3 < share < 0.7, (number, share)
    evidence = await plane.undo("1")
    assert evidence["exercised"] and evidence["in_place"] and 4 <= evidence["flaps"] <= 7, evidence
    assert evidence["late_ms_max"] < 100 and "why" not in evidence, evidence
    assert 0.3 * evidence["lasted_s"] < evidence["down_s"] < 0.7 * evidence["lasted_s"], evidence
    assert watch_heartbeats(lab, 0.5) == (0, 1.0)


@pytest.mark.slow
async def test_another_cut_of_the_same_pair_stays_while_one_flaps(lab, plane):
    assert (await plane.cut("1", [("n1", "n2")]))["in_place"]
    assert (await plane.flap("2", [("n1", "n2")], down_s=0.1, up_s=0.1))["in_place"]
    assert watch_heartbeats(lab, 0.6)[1] == 0.0
    assert (await plane.undo("2"))["in_place"]
    assert "1" not in lab.hears("n2")
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert "1" in lab.hears("n2")


def set_firewall(lab, rule):
    """Install an unrelated firewall rule in n2, or remove it if `rule` is ""."""
    inside = ["nsenter", "--net=" + lab.netns("n2"), require_program("nft"), "-f", "-"]
    table = f"table inet theirs {{ chain i {{ type filter hook input priority 0; {rule} }}; }}" if rule else "delete table inet theirs"
    subprocess.run(inside, input=table, text=True, check=True)


@pytest.mark.slow
async def test_flap_is_not_exercised_if_the_link_never_comes_up(lab, plane):
    assert (await plane.flap("1", [("n1", "n2")], down_s=0.6, up_s=0.1))["in_place"]
    set_firewall(lab, "udp dport != 9000 drop;")
    try:
        await asyncio.sleep(1)
        evidence = await plane.undo("1")
    finally:
        set_firewall(lab, "")
    assert not evidence["exercised"] and "why" in evidence and "void" not in evidence, evidence


async def test_too_short_a_period_is_refused(lab, plane):
    found = await plane.flap("1", [("n1", "n2")], down_s=0.01, up_s=0.3)
    assert not found["in_place"] and "0.05 s" in found["why"]


def test_a_link_that_is_down_when_the_agent_dies_comes_up(lab):
    with bare_agent(lab.agent_argv()) as ask:
        ask("open", run=lab.run_id)
        assert ask("flap", token="1", pairs=[["n1", "n2"]], nodes=lab.places(), down_s=30, up_s=0.1)["in_place"]
        assert "1" not in lab.hears("n2")
        ask.process.kill()
    until(lambda: "1" in lab.hears("n2", 0.1), 3)


@pytest.mark.slow
async def test_a_node_that_comes_back_with_another_address_is_still_cut(lab, plane):
    def readdress(old, new):
        change = f"ip addr del {NET}{old}/24 dev eth0; ip addr add {NET}{new}/24 dev eth0"
        subprocess.run(["nsenter", "--net=" + lab.netns("n1"), "sh", "-c", change], check=True)

    assert (await plane.cut("1", [("n1", "n2")]))["in_place"]
    place = lab.place

    async def moved(node):
        found = await place(node)
        return found._replace(addresses=[("lab", NET + "9" if a == NET + "1" else a) for _, a in found.addresses])

    readdress(1, 9)
    lab.place = moved
    try:
        assert "1" not in lab.hears("n2", 0.2)  # even before the agent is told of the new address
        await plane.renew(["n1"])
        assert "1" not in lab.hears("n2", 0.2)
        evidence = await plane.undo("1")
        assert evidence["in_place"] and evidence["exercised"] and evidence["pairs"][0]["dropped"] > 10, evidence
        assert "1" in lab.hears("n2", 0.2)
    finally:
        lab.place = place
        readdress(9, 1)
