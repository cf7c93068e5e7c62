"""Tests of degraded links between real processes in network namespaces, which measure each effect and its absence after the heal.

Every mechanism is tried: netem where it is available, and the forwarder with nft or with tc filters.
"""

import json
import os
import signal
import subprocess
import sys

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.nemeses.agent.quality import netem_preflight
from splitbrain.nemeses.agent.quality.netem import Netem
from splitbrain.nemeses.agent.undo.ledger import Ledger
from testkit.nemeses.lab import AGENT, NET, Lab, bare_agent, needs_lab, until
from testkit.nemeses.link_talk import EchoServer, measure_link

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timing, needs_lab]
ONE, TWO = NET + "1", NET + "2"
PATCHED_AGENT = """
import sys
sys.path.insert(0, sys.argv.pop(1))
from splitbrain.nemeses.agent.quality import netem_preflight
from splitbrain.nemeses.agent.network import nft
from splitbrain.nemeses.agent.serve import main
{}
sys.exit(main(sys.argv[1:]))
"""


class NoNft(Lab):
    """A lab whose agent finds neither nft nor tc."""

    without = "nft.shutil.which = lambda *a, **k: None"

    def agent_argv(self, python=sys.executable):
        return [*super().agent_argv(python)[:2], python, "-I", "-u", "-c", PATCHED_AGENT.format(self.without), str(AGENT.parents[1])]


class NoNetem(NoNft):
    """A lab whose agent does not use netem even where it is available."""

    without = "netem_preflight.netem_unavailable_reason = lambda netem: 'not here'"


LAB_VARIANTS = {"as-found": Lab, "without-nft": NoNft, "without-netem": NoNetem}
ALL_VARIANT_TESTS = {  # the tests that run with every mechanism; the others use the default one
    "test_a_delay_is_what_round_trips_take_on_both_families_and_tcp",
    "test_a_cut_over_a_delay_lets_nothing_through_and_leaves_the_delay_when_it_ends",
    "test_whatever_is_killed_the_link_is_whole_again_and_nothing_is_left",
    "test_when_all_are_killed_a_lease_ends_what_has_one_and_heal_removes_the_rest",
}


def pytest_generate_tests(metafunc):
    if "lab" in metafunc.fixturenames:
        names = list(LAB_VARIANTS) if metafunc.function.__name__ in ALL_VARIANT_TESTS else ["as-found"]
        metafunc.parametrize("lab", [LAB_VARIANTS[name] for name in names], indirect=True, ids=names, scope="module")


@pytest.fixture(scope="module")
def lab(request):
    if request.param is NoNetem and (why := netem_preflight.netem_unavailable_reason(Netem("try", Ledger()))):
        pytest.skip(f"this machine is so as it is: {why}")
    made = request.param()
    made.enter1, made.enter2 = (["nsenter", "--net=" + made.netns(name)] for name in ("n1", "n2"))
    with EchoServer(made.enter2, TWO), EchoServer(made.enter2, "fd77::2"):
        yield made
    made.close()


@pytest.fixture
async def plane(lab):
    made = AgentBackend(lab, lambda event: None, lambda line: None)
    await made.open()
    yield made
    await made.close()
    assert leftovers(lab) == []


def leftovers(lab):
    """Return our remaining tables, qdiscs and interfaces in the lab, except the table for blocked links."""
    shell = "nft list tables; tc qdisc show; tc filter show dev lab2 egress; ip -br link"
    done = subprocess.run(["nsenter", "--net=" + lab.netns("home"), "sh", "-c", shell], capture_output=True, text=True)
    traces = ("held", "clsact", "mirred", "sbh", "htb", "netem")
    return [line for line in done.stdout.splitlines() if any(trace in line for trace in traces)]


def udp(lab, number=200, address=TWO, quiet_s=0.3):
    return measure_link(lab.enter1, address, "udp", number, quiet_s)


def assert_healthy(lab):
    seen = udp(lab, 30, quiet_s=0.1)
    assert seen["came"] == 30 and seen["least_ms"] < 5, seen
    assert not seen["copies"] and not seen["broken"] and not seen["overtaken"] and not seen["errors"], seen
    return True


BOTH = [("n1", "n2"), ("n2", "n1")]
ONE_WAY = [("n1", "n2")]


async def degrade(plane, pairs, **quality):
    found = await plane.shape("1", pairs, **quality)
    assert found["in_place"], found
    assert all(pair["proof"] == "probe" for pair in found["pairs"]), found
    return found


async def undo_and_check(lab, plane, counter):
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert all(pair["packets"][counter] > 0 for pair in evidence["pairs"]), evidence
    assert assert_healthy(lab)


async def test_a_delay_is_what_round_trips_take_on_both_families_and_tcp(lab, plane):
    assert assert_healthy(lab)
    found = await degrade(plane, BOTH, delay_ms=60, jitter_ms=5)
    assert "userspace" in found["mechanism"] or "netem" in found["mechanism"]
    for address in (TWO, "fd77::2"):
        seen = udp(lab, 30, address)
        assert seen["least_ms"] >= 110 and seen["rtt_ms"] < 140 and seen["came"] == 30, seen
    assert 110 <= measure_link(lab.enter1, TWO, "tcp", 3)["rtt_ms"] < 140
    await undo_and_check(lab, plane, "delayed")


async def test_one_direction_alone_is_delayed(lab, plane):
    await degrade(plane, ONE_WAY, delay_ms=80)
    assert 80 <= udp(lab, 20)["least_ms"] < 100
    await undo_and_check(lab, plane, "delayed")


async def test_loss_is_a_share_of_what_was_sent_and_the_sender_sees_no_error(lab, plane):
    await degrade(plane, ONE_WAY, loss=0.3)
    seen = udp(lab, 600)
    assert 0.22 < 1 - seen["came"] / 600 < 0.38 and seen["errors"] == 0, seen  # four standard deviations
    await undo_and_check(lab, plane, "lost")


async def test_duplicates_arrive_twice(lab, plane):
    await degrade(plane, ONE_WAY, duplicate=0.5)
    seen = udp(lab, 200)
    assert 60 < seen["copies"] < 140 and seen["came"] == 200, seen
    await undo_and_check(lab, plane, "duplicated")


async def test_reordered_packets_overtake_others(lab, plane):
    await degrade(plane, ONE_WAY, reorder=0.3, delay_ms=30)
    seen = udp(lab, 200)
    assert seen["overtaken"] > 20 and seen["came"] == 200, seen
    assert seen["least_ms"] < 15 and seen["most_ms"] >= 30
    await undo_and_check(lab, plane, "reordered")


async def test_corruption_is_visible_without_checksums_and_is_loss_with_them(lab, plane):
    await degrade(plane, ONE_WAY, corrupt=0.5)
    seen = udp(lab, 300)
    missing = 300 - seen["came"] - seen["broken"]
    assert seen["broken"] > 60 and missing < 60 and 100 < seen["came"] < 200, seen  # most bits are payload; headers lose the packet
    guarded = udp(lab, 200, "fd77::2")
    assert guarded["broken"] == 0 and 60 < guarded["came"] < 140, guarded
    await undo_and_check(lab, plane, "corrupted")


async def test_rate_limit_bounds_bulk_throughput(lab, plane):
    free = measure_link(lab.enter1, TWO, "bulk", 4_000_000)["kbit"]
    assert free > 100_000
    await degrade(plane, ONE_WAY, rate_kbit=4000)
    got = measure_link(lab.enter1, TWO, "bulk", 1_000_000)["kbit"]
    assert 2800 < got < 4200, got
    await undo_and_check(lab, plane, "limited")


async def test_overlapping_faults_on_one_pair_add_up_and_end_separately(lab, plane):
    await degrade(plane, ONE_WAY, delay_ms=40)
    assert (await plane.shape("2", ONE_WAY, loss=0.3))["in_place"]
    assert (await plane.shape("3", BOTH, delay_ms=20))["in_place"]
    seen = udp(lab, 300)
    assert 80 <= seen["least_ms"] < 100 and 180 < seen["came"] < 250, seen
    evidence = await plane.undo("2")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert (await plane.undo("3"))["in_place"]
    seen = udp(lab, 50)
    assert 40 <= seen["least_ms"] < 60 and seen["came"] == 50, seen
    await undo_and_check(lab, plane, "delayed")


async def test_a_cut_over_a_delay_lets_nothing_through_and_leaves_the_delay_when_it_ends(lab, plane):
    await degrade(plane, ONE_WAY, delay_ms=200)
    cut = await plane.cut("2", ONE_WAY)
    assert cut["in_place"], cut
    assert udp(lab, 20)["came"] == 0
    evidence = await plane.undo("2")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert 200 <= udp(lab, 10)["least_ms"] < 230
    over = await plane.cut("2", BOTH)
    other = await plane.shape("3", ONE_WAY, loss=0.5)  # beneath a cut nothing can be probed
    assert over["in_place"] and other["in_place"] and other["pairs"][0]["proof"] == "rule", other
    assert (await plane.undo("3"))["in_place"] and (await plane.undo("2"))["in_place"]
    await undo_and_check(lab, plane, "delayed")


async def test_restarted_node_keeps_its_degraded_link(lab, plane):
    await degrade(plane, [("n3", "n1"), ("n1", "n3")], delay_ms=50)
    await plane.kill("2", ["n3"])
    await plane.undo("2")
    with EchoServer(["nsenter", "--net=" + lab.netns("n3")], NET + "3"):
        assert 100 <= udp(lab, 10, NET + "3")["least_ms"] < 130
    assert (await plane.undo("1"))["exercised"]


async def test_invalid_quality_is_reported(lab, plane):
    invalid = await plane.shape("1", ONE_WAY, loss=1.5)
    assert not invalid["in_place"] and "between 0 and 1" in invalid["why"]
    assert await plane.traces() == []


def forwarder_pids(agent):
    """Return the forwarder's pid, or [] if netem is in use."""
    return [int(pid) for pid in subprocess.run(["pgrep", "-P", str(agent)], capture_output=True, text=True).stdout.split()]


@pytest.mark.parametrize("victim", ["pid", "watchdog", "wire", "both"])
def test_whatever_is_killed_the_link_is_whole_again_and_nothing_is_left(lab, victim):
    with bare_agent(lab.agent_argv()) as agent:
        opened = agent("open", run=lab.run_id, lease_s=2.0)
        made = agent("shape", token="1", pairs=[["n1", "n2"]], quality={"delay_ms": 100}, nodes=lab.places())
        assert made["in_place"] and udp(lab, 5, quiet_s=0.2)["least_ms"] >= 100
        forwarders = forwarder_pids(opened["pid"])
        assert len(forwarders) == made["mechanism"].startswith("userspace"), made
        if not forwarders and victim in ("wire", "both"):
            pytest.skip("netem needs no process, and stays when agent and watchdog are gone: the next test")
        if victim == "both":
            os.kill(opened["watchdog"], signal.SIGSTOP)  # so that it cannot heal after the agent
            os.kill(opened["pid"], signal.SIGKILL)
            os.kill(opened["watchdog"], signal.SIGKILL)
        else:
            os.kill(forwarders[0] if victim == "wire" else opened[victim], signal.SIGKILL)
        if victim == "wire":  # another one takes over, and what was interrupted does not count
            until(lambda: udp(lab, 5, quiet_s=0.2)["came"] == 5, 4)
            assert udp(lab, 5, quiet_s=0.2)["least_ms"] >= 100
            evidence = agent("undo", token="1")
            assert evidence["in_place"] and not evidence["exercised"] and "has exited" in evidence["why"], evidence
        until(lambda: udp(lab, 5, quiet_s=0.1)["came"] == 5, 4)
        assert assert_healthy(lab)
    until(lambda: leftovers(lab) == [], 3)
    until(lambda: victim == "wire" or not any(os.path.exists(f"/proc/{wire}") for wire in forwarders), 3)


def test_when_all_are_killed_a_lease_ends_what_has_one_and_heal_removes_the_rest(lab):
    with bare_agent(lab.agent_argv()) as agent:
        opened = agent("open", run=lab.run_id, lease_s=1.0)
        made = agent("shape", token="1", pairs=[["n1", "n2"]], quality={"delay_ms": 100}, nodes=lab.places())
        assert made["in_place"] and leftovers(lab) != []
        others = [opened["watchdog"], *forwarder_pids(opened["pid"])]
        for pid in others:
            os.kill(pid, signal.SIGSTOP)  # so that none heals after another
        for pid in (opened["pid"], *others):
            os.kill(pid, signal.SIGKILL)
    by_netem, by_filters = made["mechanism"].startswith("netem"), "tc filters" in made["mechanism"]
    if by_netem:
        assert udp(lab, 5)["least_ms"] >= 100
    elif not by_filters:
        until(lambda: udp(lab, 5, quiet_s=0.1)["came"] == 5, 4)
    heal = [*lab.agent_argv(), "heal", lab.run_id]
    done = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert done["left"] == [] and len(done["removed"]) == (1 if by_netem else 4 if by_filters else 2), done
    assert leftovers(lab) == [line for line in leftovers(lab) if "clsact" in line]  # a place for filters, empty
    assert assert_healthy(lab)
    again = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert again == {"removed": [], "left": []}
