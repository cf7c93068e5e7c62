"""Link faults in conditions that a quiet lab lacks: unknown neighbours, a saturated link, a new MAC address, and few rights.

Each test uses netem if this kernel has it, and otherwise the forwarder. `./dev vm test` runs some of them with netem.
"""

import contextlib
import json
import socket
import struct
import sys
import threading
import time

import pytest

from splitbrain.harness.clusters.backends.fleet_links import PEER_NETWORK
from testkit.nemeses.lab import AGENT, NET, Lab, bare_agent, needs_lab, until
from tests.nemeses.host_lab import Hosts, HostsWithoutTools
from tests.nemeses.links.link_paths import LabWithoutNft, measure_path, open_lab, open_socket, replace_namespace, shell

pytestmark = [pytest.mark.slow, pytest.mark.cluster, pytest.mark.timing, needs_lab]
BOTH, ONE_WAY = [("n1", "n2"), ("n2", "n1")], [("n1", "n2")]
NODES = ["n1", "n2", "n3"]


class Ipv6HostsWithoutTools(HostsWithoutTools):
    async def place(self, node):
        return (await super().place(node))._replace(addresses=[(PEER_NETWORK, f"fd77::{node[1:]}")])


async def assert_counts(lab, token):
    found = await lab.plane.undo(token)
    assert (found["in_place"], found["exercised"], found.get("unverified")) == (True, True, None), found


@pytest.mark.parametrize("kind", [Lab, LabWithoutNft, Ipv6HostsWithoutTools])
async def test_a_delay_is_verified_between_unknown_ipv6_neighbours(kind):
    async with open_lab(kind) as lab:
        await lab.kill(NODES)  # their traffic would resolve the addresses
        for token, delay_ms in (("1", 400), ("2", 1)):  # for the second, the addresses must be resolved across a degraded link
            for node in NODES:
                shell(lab, node, "ip neighbour flush all")
            found = await lab.plane.shape(token, BOTH, delay_ms=delay_ms)
            assert found["in_place"] and {pair["proof"] for pair in found["pairs"]} == {"probe"}, found


async def test_a_failed_measurement_is_shown_with_its_addresses():
    async with open_lab(Lab) as lab:
        shell(lab, "n2", "nft 'add table ip6 own; add chain ip6 own in { type filter hook input priority 0; meta l4proto udp drop; }'")
        found = await lab.plane.shape("1", ONE_WAY, delay_ms=10)
        assert not found["in_place"] and "fd77::2" in found["why"]
        assert found["pairs"][0]["measured"]["arrived"] == 0
        shell(lab, "n2", "nft delete table ip6 own")


async def test_a_delay_that_ends_during_a_partition_delivers_nothing():
    async with open_lab(Lab) as lab:
        assert (await lab.plane.shape("1", BOTH, delay_ms=1500))["in_place"]
        assert (await lab.plane.cut("2", BOTH))["in_place"]
        await assert_counts(lab, "1")
        await assert_counts(lab, "2")


@contextlib.contextmanager
def saturate(lab, size):
    """Keep sending datagrams from n1 to n2. Yield a growing list of the seconds that each took to arrive."""
    delays, done = [], threading.Event()
    sender, receiver = (open_socket(lab, node, socket.AF_INET, socket.SOCK_DGRAM) for node in ("n1", "n2"))
    receiver.bind((NET + "2", 0))

    def exchange():
        while not done.wait(0.005):
            with contextlib.suppress(BlockingIOError):
                sender.sendto(struct.pack("d", time.monotonic()).ljust(size), socket.MSG_DONTWAIT, receiver.getsockname())
            with contextlib.suppress(BlockingIOError):
                while True:
                    (sent_at,) = struct.unpack_from("d", receiver.recv(size, socket.MSG_DONTWAIT))
                    delays.append(time.monotonic() - sent_at)

    thread = threading.Thread(target=exchange)
    with sender, receiver:
        thread.start()
        try:
            yield delays
        finally:
            done.set()
            thread.join()


@pytest.mark.parametrize(("kind", "size"), [(Lab, 100), (Lab, 1000), (Hosts, 1000)])
async def test_a_saturated_link_queues_one_second_and_its_faults_are_verified(kind, size):
    async with open_lab(kind) as lab:
        await lab.kill(NODES)
        with saturate(lab, size) as delays:
            first = await lab.plane.shape("1", ONE_WAY, rate_kbit=24)
            assert first["in_place"], first
            until(lambda: max(delays) > 0.9, 10)
            second = await lab.plane.shape("2", ONE_WAY, rate_kbit=24)  # its probes are sure to meet a full queue
            assert second["in_place"], second
            arrived = len(delays)
            until(lambda: len(delays) > arrived + 2, 10)
            assert max(delays) < 2  # the queue, and one large packet's transmission
            await assert_counts(lab, "2")
            await assert_counts(lab, "1")


async def test_netem_lets_neighbour_discovery_pass_and_sizes_its_queue_for_a_high_rate():
    async with open_lab(Lab) as lab:
        mechanism = (await lab.plane.mechanisms())["shape:delay"]
        if not mechanism.name.startswith("netem"):
            pytest.skip(mechanism.why)
        await lab.kill(NODES)
        assert (await lab.plane.shape("1", BOTH, delay_ms=1000))["in_place"]
        for node in NODES:
            shell(lab, node, "ip neighbour flush all")
        found = await lab.plane.shape("2", ONE_WAY, rate_kbit=20_000)
        assert found["in_place"] and found["mechanism"] == mechanism.name, found
        queues = [each["options"] for each in json.loads(shell(lab, "home", "tc -json qdisc show dev lab2")) if each["kind"] == "netem"]
        held_s = [queue["limit"] * 1514 / queue["rate"]["rate"] for queue in queues]
        assert held_s == pytest.approx([2, 2], rel=0.01)  # the delay and one second, for IPv4 and IPv6


@pytest.mark.parametrize("pairs", [BOTH, ONE_WAY], ids=["both", "one-way"])
async def test_a_partition_holds_and_heals_if_a_node_restarts_with_another_mac_address(pairs):
    async with open_lab(Lab) as lab:
        assert (await lab.plane.cut("1", pairs))["in_place"]
        replace_namespace(lab, "n2")
        shell(lab, "n2", "ip link set eth0 address 02:00:00:00:28:02")
        await lab.plane.renew(["n2"])
        for path in ("unicast", "multicast"):
            assert measure_path(lab, path, "n1", "n2", 0.1) is None
        await assert_counts(lab, "1")
        assert measure_path(lab, "unicast", "n1", "n2") is not None


async def test_a_delay_begins_and_ends_after_its_receiver_got_another_mac_address():
    async with open_lab(Lab) as lab:
        replace_namespace(lab, "n2")
        assert (await lab.plane.shape("1", ONE_WAY, delay_ms=10))["in_place"]
        replace_namespace(lab, "n2")
        await lab.plane.renew(["n2"])
        assert (await lab.plane.undo("1"))["in_place"]


def test_an_agent_in_a_user_namespace_can_reset_and_degrade_links():
    with bare_agent(["unshare", "--map-root-user", "--net", sys.executable, "-I", "-u", str(AGENT)]) as agent:
        mechanisms = agent("open", run="userns")["mechanisms"]
    assert mechanisms["reset"]["works"] and mechanisms["shape:rate"]["works"], mechanisms


WITH_FULL_TABLE = """
import os, resource, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
for number in range(5, 1024):
    os.dup2(2, number)
os.execvp(sys.argv[1], sys.argv[1:])
"""


async def test_an_agent_can_open_more_files_than_its_soft_limit():
    class Crowded(Lab):
        def agent_argv(self):
            return [sys.executable, "-I", "-c", WITH_FULL_TABLE, *super().agent_argv()]

    async with open_lab(Crowded) as lab:
        assert (await lab.plane.shape("1", ONE_WAY, delay_ms=10))["in_place"]
        assert (await lab.plane.cut("2", BOTH))["in_place"]
        assert (await lab.plane.reset("3", [("n1", "n3")]))["in_place"]
