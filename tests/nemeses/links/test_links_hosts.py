"""Tests of degraded links between hosts that each have their own agent, measured by real processes, with and without nft.

The hosts are namespaces here; `test_ssh_cluster.py` uses real ssh.
"""

import json
import os
import signal
import subprocess
from copy import copy

import pytest

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.clusters.backends.fleet_links import PEER_NETWORK
from splitbrain.nemeses.agent.quality.host_bursts import BASELINE_FLAG, ReceivedProbe, check_burst
from splitbrain.nemeses.agent.quality.quality import Quality
from testkit.nemeses.lab import NET, bare_agent, needs_lab, until
from testkit.nemeses.link_talk import EchoServer, measure_link
from tests.nemeses.host_lab import Hosts, HostsWithFakeNetem, HostsWithoutTools

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

ONE, TWO = NET + "1", NET + "2"
BOTH, ONE_WAY = [("n1", "n2"), ("n2", "n1")], [("n1", "n2")]


@pytest.fixture(scope="module", params=[Hosts, HostsWithoutTools], ids=["nft", "without-nft"])
def any_lab(request):
    yield from with_echo_servers(request.param())


@pytest.fixture(scope="module")
def lab():
    yield from with_echo_servers(Hosts())


@pytest.fixture(scope="module")
def queues():
    yield from with_echo_servers(HostsWithFakeNetem())


def with_echo_servers(lab):
    lab.enter = ["nsenter", "--net=" + lab.netns("n1")]
    far = ["nsenter", "--net=" + lab.netns("n2")]
    with EchoServer(far, TWO), EchoServer(far, "fd77::2"), EchoServer(["nsenter", "--net=" + lab.netns("n3")], NET + "3"):
        yield lab
    lab.close()


@pytest.fixture
async def plane(lab):
    async for each in open_backend(lab):
        yield each


@pytest.fixture
async def any_plane(any_lab):
    async for each in open_backend(any_lab):
        yield each


async def open_backend(lab):
    plane = AgentBackend(lab, lambda event: None, lambda line: None)
    await plane.open()
    yield plane
    await plane.close()
    assert leftovers(lab) == []


def on_n1(lab, *command):
    """Run a program on the first host."""
    return subprocess.run([*lab.enter, *command], capture_output=True, text=True)


def leftovers(lab):
    """Return our remaining tables, qdiscs and interfaces on the sending host, except the table for blocked links."""
    found = on_n1(lab, "sh", "-c", "nft list tables; tc qdisc show; ip -br link").stdout
    return [line for line in found.splitlines() if "_out" in line or "clsact" in line or "sbh" in line]


def udp(lab, number=200, address=TWO, quiet_s=0.3):
    return measure_link(lab.enter, address, "udp", number, quiet_s)


def assert_healthy(lab):
    seen = udp(lab, 30, quiet_s=0.1)
    assert seen["came"] == 30 and seen["least_ms"] < 5, seen
    assert not seen["copies"] and not seen["broken"] and not seen["overtaken"] and not seen["errors"], seen
    return True


async def degrade(plane, pairs, **quality):
    found = await plane.shape("1", pairs, **quality)
    assert found["in_place"] and {pair["proof"] for pair in found["pairs"]} == {"probe"}, found
    assert {(pair["src"], pair["dst"]) for pair in found["pairs"]} == set(pairs)
    return found


async def undo_and_check(lab, plane, counter):
    evidence = await plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert all(pair["packets"][counter] > 0 for pair in evidence["pairs"]), evidence
    assert assert_healthy(lab) and leftovers(lab) == []


@pytest.mark.slow
@needs_lab
async def test_delay_affects_round_trips_to_the_selected_peer_only(any_lab, any_plane):
    assert assert_healthy(any_lab)
    found = await degrade(any_plane, BOTH, delay_ms=60, jitter_ms=5)
    assert "on egress" in found["mechanism"]
    for address in (TWO, "fd77::2"):  # peers use the first; packets may carry the other
        seen = udp(any_lab, 30, address)
        assert seen["least_ms"] >= 110 and seen["rtt_ms"] < 140 and seen["came"] == 30, seen
    assert 110 <= measure_link(any_lab.enter, TWO, "tcp", 3)["rtt_ms"] < 140
    assert udp(any_lab, 30, NET + "3")["least_ms"] < 5
    await undo_and_check(any_lab, any_plane, "delayed")


TALK = """
import socket, sys, time
made = socket.create_connection((sys.argv[1], 9100), 5, ("0.0.0.0", int(sys.argv[2])))
made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
start = time.monotonic(); made.send(b"x"); made.recv(1); print((time.monotonic() - start) * 1e3)
"""


@pytest.mark.slow
@needs_lab
async def test_foreign_filters_on_the_interface_are_kept(any_lab, any_plane):
    await degrade(any_plane, ONE_WAY, delay_ms=10)
    theirs = "tc qdisc add dev eth0 clsact 2>/dev/null; "  # there already where ours are filters too
    theirs += "tc filter add dev eth0 egress pref 7 protocol ip u32 match ip dst 203.0.113.9 action mirred egress redirect dev lo"
    assert on_n1(any_lab, "sh", "-c", theirs).returncode == 0
    assert (await any_plane.undo("1"))["in_place"]
    assert "cb007109" in on_n1(any_lab, "tc", "filter", "show", "dev", "eth0", "egress").stdout
    on_n1(any_lab, "tc", "qdisc", "del", "dev", "eth0", "clsact")


@pytest.mark.slow
@needs_lab
async def test_harness_connections_are_not_degraded(any_lab, any_plane):
    await any_lab.fleet.call("keep", connections=[[ONE, "50022", TWO, "9100"]])  # n1 is n2's jump host, say
    await degrade(any_plane, BOTH, delay_ms=100)
    took = {port: float(on_n1(any_lab, "python3", "-c", TALK, TWO, port).stdout) for port in ("50022", "50023")}
    assert took["50022"] < 50 and took["50023"] >= 200, took
    assert (await any_plane.undo("1"))["exercised"]


@pytest.mark.slow
@needs_lab
async def test_loss_and_duplication_match_the_requested_share(lab, plane):
    await degrade(plane, ONE_WAY, loss=0.3)
    seen = udp(lab, 600)
    assert 0.22 < 1 - seen["came"] / 600 < 0.38 and seen["errors"] == 0, seen  # four standard deviations
    await undo_and_check(lab, plane, "lost")
    await degrade(plane, ONE_WAY, duplicate=0.5)
    seen = udp(lab, 200)
    assert 60 < seen["copies"] < 140 and seen["came"] == 200, seen
    await undo_and_check(lab, plane, "duplicated")


@pytest.mark.slow
@needs_lab
async def test_reordering_and_corruption_take_effect(lab, plane):
    await degrade(plane, ONE_WAY, reorder=0.3, delay_ms=30)
    seen = udp(lab, 200)
    assert seen["overtaken"] > 20 and seen["came"] == 200 and seen["least_ms"] < 15 and seen["most_ms"] >= 30, seen
    await undo_and_check(lab, plane, "reordered")
    await degrade(plane, ONE_WAY, corrupt=0.5)
    seen = udp(lab, 300)
    assert seen["broken"] > 60 and 100 < seen["came"] < 200, seen
    await undo_and_check(lab, plane, "corrupted")


@pytest.mark.slow
@needs_lab
async def test_rate_limit_bounds_bulk_throughput(any_lab, any_plane):
    assert measure_link(any_lab.enter, TWO, "bulk", 4_000_000)["kbit"] > 100_000
    await degrade(any_plane, ONE_WAY, rate_kbit=4000)
    got = measure_link(any_lab.enter, TWO, "bulk", 1_000_000)["kbit"]
    assert 2800 < got < 4200, got
    await undo_and_check(any_lab, any_plane, "limited")


@pytest.mark.slow
@needs_lab
async def test_overlapping_faults_on_one_pair_end_separately(lab, plane):
    await degrade(plane, ONE_WAY, delay_ms=400)  # longer than a cut's probes are waited for
    assert (await plane.shape("2", BOTH, loss=0.3))["in_place"]
    cut = await plane.cut("3", BOTH)
    assert cut["in_place"] and {pair["proof"] for pair in cut["pairs"]} == {"probe"}, cut
    assert udp(lab, 20)["came"] == 0
    beneath = await plane.shape("4", ONE_WAY, duplicate=0.5)  # nothing can be measured there
    assert beneath["in_place"] and beneath["pairs"][0]["proof"] == "rule", beneath
    assert (await plane.undo("4"))["in_place"]
    evidence = await plane.undo("3")
    assert evidence["in_place"] and evidence["exercised"], evidence
    evidence = await plane.undo("2")
    assert evidence["in_place"] and evidence["exercised"], evidence
    seen = udp(lab, 50, quiet_s=0.6)
    assert 400 <= seen["least_ms"] < 430 and seen["came"] == 50, seen
    await undo_and_check(lab, plane, "delayed")


@pytest.mark.slow
@needs_lab
async def test_second_run_cannot_degrade_links_of_the_same_host(lab, plane):
    other = copy(lab)
    other.run_id += "b"
    async for second in open_backend(other):
        await degrade(plane, ONE_WAY, delay_ms=50)
        refused = await second.shape("1", ONE_WAY, loss=0.5)
        assert not refused["in_place"] and "another run is degrading links of this host" in refused["why"], refused
        assert (await second.shape("2", [("n2", "n1")], delay_ms=50))["in_place"]
        assert 100 <= udp(lab, 30)["least_ms"] < 130
        assert (await second.heal())["healed"]
        await undo_and_check(lab, plane, "delayed")


@pytest.mark.slow
@needs_lab
async def test_non_ethernet_route_is_refused_by_name(lab, plane):
    made = "ip tuntap add sbtun mode tun; ip link set sbtun up; ip route add 198.18.99.9 dev sbtun"
    if on_n1(lab, "sh", "-ec", made).returncode:
        pytest.skip("no tun interfaces here")
    places = {node: {"pids": [1], "addresses": [[PEER_NETWORK, address]]} for node, address in (("n1", ONE), ("n2", "198.18.99.9"))}
    found = await lab.fleet.call("shape", token="1", pairs=[["n1", "n2"]], quality={"delay_ms": 10.0}, nodes=places)
    assert not found["in_place"] and "leave through sbtun, which is not an Ethernet interface" in found["why"], found
    on_n1(lab, "ip", "link", "del", "sbtun")


@pytest.mark.slow
@needs_lab
async def test_netem_affects_only_the_selected_pair(queues):
    async for plane in open_backend(queues):
        found = await degrade(plane, ONE_WAY, rate_kbit=4000)
        assert found["mechanism"] == "netem on egress"
        got = measure_link(queues.enter, TWO, "bulk", 1_000_000)["kbit"]
        assert 2800 < got < 4200, got
        assert measure_link(queues.enter, NET + "3", "bulk", 4_000_000)["kbit"] > 100_000
        assert (await plane.shape("2", [("n1", "n3")], rate_kbit=8000))["in_place"]
        assert 5600 < measure_link(queues.enter, NET + "3", "bulk", 1_000_000)["kbit"] < 8400
        assert (await plane.undo("2"))["exercised"]
        await undo_and_check(queues, plane, "limited")


@pytest.mark.slow
@needs_lab
def test_netem_is_bypassed_when_its_lease_expires(queues):
    with bare_agent(queues.argv("n1")) as agent:
        found = agent("open", run=queues.run_id, lease_s=1.0, links="receiver")
        assert agent("shape", token="1", pairs=[["n1", "n2"]], quality={"rate_kbit": 300}, nodes=queues.places())["in_place"]
        os.kill(found["watchdog"], signal.SIGSTOP)  # so that it does not heal after the agent
        for victim in (found["pid"], found["watchdog"]):
            os.kill(victim, signal.SIGKILL)
    until(lambda: measure_link(queues.enter, TWO, "bulk", 100_000)["kbit"] > 50_000, 5)
    done = on_n1(queues, *queues.argv("n1")[2:], "heal", queues.run_id)
    assert json.loads(done.stdout)["left"] == [], done
    assert leftovers(queues) == [line for line in leftovers(queues) if "clsact" in line] and assert_healthy(queues)


def forwarder_pids(agent):
    """Return the pids of the agent's children, that is, of the forwarder."""
    return [int(pid) for pid in subprocess.run(["pgrep", "-P", str(agent)], capture_output=True, text=True).stdout.split()]


@pytest.mark.slow
@needs_lab
@pytest.mark.parametrize("victim", ["pid", "watchdog", "wire", "both"])
def test_link_recovers_without_leftovers_whichever_process_is_killed(any_lab, victim):
    with bare_agent(any_lab.argv("n1")) as agent:
        found = agent("open", run=any_lab.run_id, lease_s=2.0, links="receiver")
        assert agent("shape", token="1", pairs=[["n1", "n2"]], quality={"delay_ms": 100}, nodes=any_lab.places())["in_place"]
        assert udp(any_lab, 5, quiet_s=0.2)["least_ms"] >= 100
        (forwarder,) = forwarder_pids(found["pid"])
        if victim == "both":
            os.kill(found["watchdog"], signal.SIGSTOP)  # so that it cannot heal after the agent
            os.kill(found["pid"], signal.SIGKILL)
            os.kill(found["watchdog"], signal.SIGKILL)
        else:
            os.kill({**found, "wire": forwarder}[victim], signal.SIGKILL)
        if victim == "wire":  # another one takes over, and what was interrupted does not count
            until(lambda: udp(any_lab, 5, quiet_s=0.2)["came"] == 5, 4)
            assert udp(any_lab, 5, quiet_s=0.2)["least_ms"] >= 100
            evidence = agent("undo", token="1")
            assert not evidence["exercised"] and "has exited" in evidence["why"], evidence
        until(lambda: udp(any_lab, 5, quiet_s=0.1)["came"] == 5, 4)
        assert assert_healthy(any_lab)
    until(lambda: leftovers(any_lab) == [], 3)


@pytest.mark.slow
@needs_lab
def test_lease_and_heal_clean_up_after_all_three_processes_are_killed(any_lab):
    with bare_agent(any_lab.argv("n1")) as agent:
        found = agent("open", run=any_lab.run_id, lease_s=1.0, links="receiver")
        assert agent("shape", token="1", pairs=[["n1", "n2"]], quality={"delay_ms": 100}, nodes=any_lab.places())["in_place"]
        (forwarder,) = forwarder_pids(found["pid"])
        for pid in (found["watchdog"], forwarder):
            os.kill(pid, signal.SIGSTOP)  # so that none heals after another
        for pid in (found["pid"], found["watchdog"], forwarder):
            os.kill(pid, signal.SIGKILL)
    if not isinstance(any_lab, HostsWithoutTools):
        until(lambda: udp(any_lab, 5, quiet_s=0.1)["came"] == 5, 4)
    assert leftovers(any_lab) != []
    heal = [*any_lab.argv("n1"), "heal", any_lab.run_id]
    done = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert done["left"] == [] and any("sbh-" in what for what in done["removed"]), done
    assert leftovers(any_lab) == [line for line in leftovers(any_lab) if "clsact" in line]  # a place for filters, empty
    assert assert_healthy(any_lab)
    again = json.loads(subprocess.run(heal, capture_output=True, check=True, text=True).stdout)
    assert again == {"removed": [], "left": []}


AHEAD = 1e6  # how far the receiver's clock is ahead of the sender's


def make_arrivals(*delays_ms, spared_ms=(0.3, 0.2), whole=True):
    """Return the arrivals of probes that were sent 1 ms apart and had these delays, together with baseline probes."""
    spared = [ReceivedProbe(BASELINE_FLAG | i, i / 1e3, AHEAD + i / 1e3 + each / 1e3, True) for i, each in enumerate(spared_ms)]
    return spared + [ReceivedProbe(i, i / 1e3, AHEAD + i / 1e3 + each / 1e3, whole) for i, each in enumerate(delays_ms)]


def test_burst_is_checked_against_baseline_probes_despite_clock_offset():
    late = Quality(delay_ms=50)
    found = check_burst("a to b", late, 8, make_arrivals(*[50.4] * 8), False)
    assert (found["why"], found["proof"], found["measured"]["delay_ms"]) == ("", "probe", 50.2)
    assert "probes took 9.8 ms, but the requested delay is 50 ms" in check_burst("a to b", late, 8, make_arrivals(*[10] * 8), False)["why"]
    assert check_burst("a to b", late, 8, make_arrivals(*[50] * 8, spared_ms=()), False) == {"reached": False, "why": "", "proof": "rule"}
    assert "showed no loss" in check_burst("a to b", Quality(loss=0.5), 20, make_arrivals(*[0.3] * 20), False)["why"]
    healed = check_burst("a to b", Quality(), 8, make_arrivals(*[0.3] * 7), True)
    assert healed["why"] == "a to b: 1 of 8 probes are still missing"
    assert "still take 49.8 ms" in check_burst("a to b", Quality(), 8, make_arrivals(*[50] * 8), True)["why"]
