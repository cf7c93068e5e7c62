"""Tests that a link fault covers every path between its nodes and no other, or else is not verified and names the path."""

import asyncio
import socket
from unittest import mock

import pytest

from splitbrain.harness.clusters.backends.agent_link import AgentError
from testkit.nemeses.lab import NET, Lab, needs_lab
from tests.nemeses.host_lab import Hosts, HostsWithoutTools, LabWithFakeNetem
from tests.nemeses.links.link_paths import (
    HOST,
    IP_PATHS,
    PATHS,
    PUBLISHED_PORT,
    LabWithoutNft,
    PublishingLab,
    add_addresses,
    measure,
    measure_path,
    measure_published,
    open_lab,
    open_socket,
    replace_namespace,
    shell,
)

pytestmark = [pytest.mark.cluster, pytest.mark.slow, needs_lab]
BOTH, ONE_WAY = [("n1", "n2"), ("n2", "n1")], [("n1", "n2")]
SILENCE_S, DELAY_MS = 0.1, 60


def list_open_paths(lab, paths, source, destination):
    return [path for path in paths if measure_path(lab, path, source, destination, SILENCE_S) is not None]


def list_closed_paths(lab, paths, source, destination):
    return [path for path in paths if measure_path(lab, path, source, destination) is None]


async def inject(lab, fault, pairs=ONE_WAY):
    found = await (lab.plane.cut("1", pairs) if fault == "partition" else lab.plane.shape("1", pairs, delay_ms=DELAY_MS))
    assert found["in_place"], found


async def assert_verified(lab):
    found = await lab.plane.undo("1")
    assert (found["in_place"], found["exercised"], found.get("unverified")) == (True, True, None), found


async def explain_unverified(lab):
    found = await lab.plane.undo("1")
    assert found["in_place"] and not found["exercised"], found
    return found["unverified"]


async def wait_until(condition):
    async with asyncio.timeout(20):
        while not condition():
            await asyncio.sleep(0.05)


@pytest.mark.parametrize(("kind", "paths"), [(Lab, PATHS), (Hosts, IP_PATHS)])
@pytest.mark.parametrize("pairs", [BOTH, ONE_WAY], ids=["both", "one-way"])
async def test_partition_blocks_every_path_of_its_links_and_no_other(kind, paths, pairs):
    async with open_lab(kind) as lab:
        await inject(lab, "partition", pairs)
        for node in ("n1", "n2", "n3"):  # during the fault
            add_addresses(lab, node)
        assert list_open_paths(lab, paths, "n1", "n2") == []
        assert list_closed_paths(lab, paths, "n1", "n3") == list_closed_paths(lab, paths, "n3", "n2") == []
        assert (list_open_paths if pairs == BOTH else list_closed_paths)(lab, paths, "n2", "n1") == []
        await assert_verified(lab)
        assert all(measure_path(lab, path, "n1", "n2", 5.0) is not None for path in paths)


@pytest.mark.parametrize("kind", [Lab, LabWithoutNft])
async def test_delay_applies_to_every_path_of_its_link(kind):
    async with open_lab(kind) as lab:
        await inject(lab, "delay")
        for node in ("n1", "n2", "n3"):
            add_addresses(lab, node)
        delays = {path: measure_path(lab, path, "n1", "n2") for path in PATHS}
        assert all(each is not None and each >= DELAY_MS / 1e3 for each in delays.values()), delays
        await assert_verified(lab)
        assert (await lab.plane.shape("1", ONE_WAY, loss=1.0))["in_place"]
        assert list_open_paths(lab, PATHS, "n1", "n2") == []
        assert [list_closed_paths(lab, PATHS, *pair) for pair in (("n1", "n3"), ("n3", "n2"), ("n2", "n1"))] == [[], [], []]
        await assert_verified(lab)


async def test_netem_queues_every_path_and_its_removal_is_noticed():
    async with open_lab(LabWithFakeNetem) as lab:
        for node in ("n1", "n2"):
            add_addresses(lab, node)
        assert (await lab.plane.shape("1", ONE_WAY, rate_kbit=4000))["mechanism"].startswith("netem")
        assert list_closed_paths(lab, PATHS, "n1", "n2") == list_closed_paths(lab, ["multicast"], "n3", "n2") == []
        await assert_verified(lab)  # which requires that every frame was counted in a queue
        assert (await lab.plane.shape("1", ONE_WAY, rate_kbit=4000))["in_place"]
        shell(lab, "home", "tc filter del dev lab2 parent $(tc qdisc show dev lab2 root | cut -d' ' -f3) prio 30001")
        for _ in range(20):
            assert measure_path(lab, "multicast", "n1", "n2") is not None
        assert "bypassed netem's queues" in await explain_unverified(lab)


@pytest.mark.parametrize("kind", [LabWithoutNft, HostsWithoutTools])
async def test_routing_rules_block_added_addresses_and_admit_to_multicast(kind):
    async with open_lab(kind) as lab:
        for node in ("n1", "n2"):
            add_addresses(lab, node)
        await inject(lab, "partition")
        assert list_open_paths(lab, ["to added", "from added", "to added6", "multicast6", "subnet broadcast"], "n1", "n2") == []
        assert list_closed_paths(lab, ["multicast"], "n3", "n2") == []
        await assert_verified(lab)
        await inject(lab, "partition")
        assert list_closed_paths(lab, ["multicast"], "n1", "n2") == []
        why = await explain_unverified(lab)
        assert "from n1 to n2" in why and "to 224.0.0.1 port" in why and "install nftables" in why


async def test_hosts_name_the_paths_that_they_cannot_cover():
    async with open_lab(Hosts) as lab:
        await inject(lab, "partition")
        assert list_closed_paths(lab, ["not IP"], "n1", "n2") == []
        assert "Ethernet frames of type 0x88b5" in await explain_unverified(lab)
        for node in ("n1", "n2"):
            add_addresses(lab, node)
        await inject(lab, "delay")
        assert min(measure_path(lab, path, "n1", "n2") for path in ("to added", "from added", "to added6")) >= DELAY_MS / 1e3
        await assert_verified(lab)
        await inject(lab, "delay")
        assert list_closed_paths(lab, ["multicast"], "n1", "n2") == []
        assert "cannot degrade multicast" in await explain_unverified(lab)


async def test_floating_address_that_moves_to_the_receivers_side_is_reachable_there():
    async with open_lab(Hosts) as lab:
        shell(lab, "n1", f"ip addr add {NET}103/32 dev eth0")
        await inject(lab, "partition", BOTH)
        add_addresses(lab, "n3")
        await wait_until(lambda: measure_path(lab, "from added", "n3", "n2", SILENCE_S) is not None)
        assert list_open_paths(lab, ["unicast"], "n1", "n2") == []
        await assert_verified(lab)


async def test_partition_blocks_the_published_ports_of_its_links_only():
    async with open_lab(PublishingLab) as lab:
        for pairs, is_answer in ((ONE_WAY, False), ([("n2", "n1")], True)):
            await inject(lab, "partition", pairs)
            assert measure_published(lab, "n1", is_answer, SILENCE_S) is None
            assert None not in (measure_published(lab, "n1", not is_answer), measure_published(lab, "n3", is_answer))
            assert measure_path(lab, "subnet broadcast", "n1", "home") is not None  # the host's other ports
            await assert_verified(lab)
            assert measure_published(lab, "n1", is_answer) is not None


@pytest.mark.parametrize(("kind", "fault"), [(PublishingLab, "delay"), (LabWithoutNft, "partition")])
async def test_published_port_that_a_mechanism_cannot_cover_is_named(kind, fault):
    async with open_lab(kind) as lab:
        await inject(lab, fault)
        assert measure_published(lab, "n3") is not None
        measure_path(lab, "unicast", "n1", "n2", SILENCE_S)
        await assert_verified(lab)
        for pairs, is_answer in ((ONE_WAY, False), ([("n2", "n1")], True)):
            await inject(lab, fault, pairs)
            assert measure_published(lab, "n1", is_answer) is not None
            why = await explain_unverified(lab)
            assert f"{HOST} port {PUBLISHED_PORT}" in why and "published port" in why and "service or container name" in why


async def test_published_port_at_an_unknown_address_of_the_host_is_named():
    class Desktop(PublishingLab):
        async def place(self, node):
            return (await super().place(node))._replace(published=[("", "udp", PUBLISHED_PORT)] * (node == "n2"))

    async with open_lab(Desktop) as lab:
        shell(lab, "n1", f"ip route add default via {HOST}")
        await inject(lab, "partition")
        with open_socket(lab, "n1", socket.AF_INET, socket.SOCK_DGRAM) as sender:
            for address in (f"{NET}3", "198.18.79.254"):
                sender.sendto(b"?", (address, PUBLISHED_PORT))
            assert measure_path(lab, "subnet broadcast", "n1", "home") is not None
            await wait_until(lambda: "lladdr" in shell(lab, "n1", f"ip neigh show {HOST}"))
        assert f"to 198.18.79.254 port {PUBLISHED_PORT}" in await explain_unverified(lab)


async def test_many_addresses_and_published_ports_are_covered_and_watched():
    class Crowded(PublishingLab):
        async def place(self, node):
            published = [(bound, "udp", port) for bound in ("0.0.0.0", "::") for port in range(PUBLISHED_PORT - 120, PUBLISHED_PORT + 1)]
            return (await super().place(node))._replace(published=published * (node == "n2"))

    async with open_lab(Crowded) as lab:
        shell(lab, "home", "for i in 1 2 3 4 5 6; do ip addr add 198.18.$i.1/32 dev lo; ip addr add fd78::$i/128 dev lo; done")
        # The limit on a socket's programs of kernels before 6.8. Only newer ones have it for each namespace.
        for node in ("home", "n1", "n2"):
            shell(
                lab,
                node,
                "[ ! -w /proc/sys/net/core/optmem_max ] || sysctl -q net.core.optmem_max=20480",
            )
        await inject(lab, "partition", BOTH)
        assert measure_published(lab, "n1", wait_s=SILENCE_S) is None
        await assert_verified(lab)
        await inject(lab, "delay", BOTH)
        assert measure_published(lab, "n1") is not None
        assert "published port" in await explain_unverified(lab)


async def test_reset_reaches_added_addresses_and_names_a_published_port():
    async with open_lab(PublishingLab) as lab:
        add_addresses(lab, "n2")
        for node, address in (("n2", (f"{NET}102", 7000)), ("home", (HOST, PUBLISHED_PORT))):
            with open_socket(lab, node) as server, open_socket(lab, "n1") as client:
                server.bind(address)
                server.listen()
                client.connect(address)
                found = await lab.plane.reset("1", ONE_WAY)
            assert found["exercised"] and found["in_place"] if node == "n2" else "published port" in found["why"], found


@pytest.mark.parametrize("fault", ["partition", "delay"])
async def test_path_that_avoids_the_bridge_is_noticed(fault):
    async with open_lab(Lab) as lab:
        shell(lab, "n1", f"ip link add side type veth peer name side netns {lab.holders['n2'].pid}")
        for node in ("n1", "n2"):
            shell(lab, node, f"ip addr add 198.18.78.{node[1:]}/24 dev side; ip link set side up")
        await inject(lab, fault)
        with open_socket(lab, "n1", socket.AF_INET, socket.SOCK_STREAM) as client, pytest.raises(ConnectionRefusedError):
            client.connect(("198.18.78.2", 7))
        assert "TCP from 198.18.78.1" in await explain_unverified(lab)


async def test_partition_covers_a_second_bridge_that_the_harness_does_not_know():
    async with open_lab(Lab) as lab:
        shell(lab, "home", "ip link add lab9 type bridge; ip link set lab9 up")
        for i in "12":
            pid = lab.holders[f"n{i}"].pid
            shell(lab, "home", f"ip link add side{i} type veth peer name side netns {pid}; ip link set side{i} master lab9 up")
            shell(lab, f"n{i}", f"ip addr add 198.18.78.{i}/24 dev side; ip link set side up")
        await inject(lab, "partition")
        with open_socket(lab, "n1", socket.AF_INET, socket.SOCK_STREAM) as client:
            client.settimeout(SILENCE_S)
            with pytest.raises(TimeoutError):
                client.connect(("198.18.78.2", 7))
        await assert_verified(lab)


@pytest.mark.parametrize("early", [None, ("n1", "n2"), ("n2", "n1")], ids=str)
async def test_restarted_node_is_covered_again_and_what_crossed_before_is_reported(early):
    async with open_lab(Lab) as lab:
        await inject(lab, "partition", BOTH)
        replace_namespace(lab, "n2")
        assert list_open_paths(lab, ["unicast"], "n2", "n1") == [] == list_closed_paths(lab, ["unicast"], "n2", "n3")
        if early:
            assert list_closed_paths(lab, ["multicast"], *early) == []
        await lab.plane.renew(["n2"])
        assert list_open_paths(lab, ["multicast"], "n1", "n2") == list_open_paths(lab, ["multicast"], "n2", "n1") == []
        if early:
            assert f"from {early[0]} to {early[1]} bypassed it" in await explain_unverified(lab)
        else:
            await assert_verified(lab)


@pytest.mark.parametrize(("kind", "where"), [(Lab, "home"), (Hosts, "n2")])
@pytest.mark.parametrize("fault", ["partition", "delay"])
async def test_fault_whose_rules_were_flushed_is_not_verified(kind, where, fault):
    async with open_lab(kind) as lab:
        await inject(lab, fault, BOTH)
        shell(lab, where, "nft flush ruleset")
        assert await explain_unverified(lab)  # even if nothing was sent meanwhile
        await inject(lab, "partition", BOTH)
        assert list_open_paths(lab, ["unicast"], "n1", "n2") == []
        await assert_verified(lab)


async def test_rule_that_reads_back_but_does_not_drop_is_noticed():
    async with open_lab(Lab) as lab:
        await inject(lab, "partition")
        shell(lab, "home", f"nft flush chain bridge splitbrain_{lab.run_id} forward")
        assert list_closed_paths(lab, ["unicast"], "n1", "n2") == []
        assert "traffic from n1 to n2 bypassed it (UDP" in await explain_unverified(lab)


async def test_kernels_own_multicast_does_not_exercise_a_partition():
    async with open_lab(Lab) as lab:
        await lab.kill(["n1", "n2", "n3"])
        await inject(lab, "partition", BOTH)
        add_addresses(lab, "n1")  # which announces its multicast groups
        shell(lab, "n1", "ip addr add 239.1.2.3/32 dev eth0 autojoin; ip addr add fd77::999/64 dev eth0")
        await wait_until(lambda: "tentative" not in shell(lab, "n1", "ip addr"))
        found = await lab.plane.undo("1")
        assert not found["exercised"] and "unverified" not in found, found


async def test_fault_that_could_not_follow_a_restart_is_not_verified(monkeypatch):
    async with open_lab(Lab) as lab:
        await inject(lab, "partition")
        assert list_open_paths(lab, ["unicast"], "n1", "n2") == []

        async def fail(node):
            raise AgentError("no answer")

        with monkeypatch.context() as patch:
            patch.setattr(lab, "place", fail)
            await lab.plane.renew(["n2"])
        assert await explain_unverified(lab) == "it could not be applied to n2 after a restart: no answer"


async def report_stopped(lab, node):
    """Tell the agent that a node has neither a network nor published ports, like a stopped container."""
    stopped = (await lab.place(node))._replace(pids=[], netns="", published=[])
    with mock.patch.object(lab, "place", return_value=stopped):
        await lab.plane.renew([node])


def send_burst(lab, source, address, number):
    with open_socket(lab, source, socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for _ in range(number):
            sender.sendto(b"?", (address, 9))


async def test_frames_that_the_bridge_floods_to_a_restarted_node_do_not_bypass_a_partition():
    async with open_lab(Lab) as lab:
        await inject(lab, "partition", BOTH)
        replace_namespace(lab, "n2")
        shell(lab, "n1", f"ip neigh add {NET}9 lladdr 02:00:00:00:00:09 dev eth0")  # a node that has died
        send_burst(lab, "n1", f"{NET}9", 3)
        await lab.plane.renew(["n2"])
        await assert_verified(lab)


async def test_restart_whose_first_traffic_overflowed_the_record_is_not_verified():
    async with open_lab(Lab) as lab:
        await inject(lab, "partition", BOTH)
        replace_namespace(lab, "n2")
        send_burst(lab, "n2", f"{NET}1", 5000)
        await lab.plane.renew(["n2"])
        assert "whose first traffic was not seen" in await explain_unverified(lab)


async def test_published_port_stays_blocked_while_its_node_restarts():
    async with open_lab(PublishingLab) as lab:
        await inject(lab, "partition")
        await report_stopped(lab, "n2")
        assert measure_published(lab, "n1", wait_s=SILENCE_S) is None


async def test_node_that_restarts_while_a_partition_is_injected_is_covered():
    class Restarting(Lab):
        has_restarted = False

        async def place(self, node):
            place = await super().place(node)
            if node == "n2" and not self.has_restarted:
                self.has_restarted = True
                await self.plane.renew([node])
                return place._replace(pids=[], netns="")
            return place

    async with open_lab(Restarting) as lab:
        await inject(lab, "partition")
        assert list_open_paths(lab, ["multicast"], "n1", "n2") == []


async def test_interface_that_is_added_just_before_the_heal_is_checked():
    async with open_lab(Lab) as lab:
        await inject(lab, "partition")
        shell(lab, "home", f"ip link add side type veth peer name side netns {lab.holders['n1'].pid}; ip link set side master lab0 up")
        shell(lab, "n1", "ip addr add 198.18.78.1/24 dev side; ip link set side up; ip route add 224.0.0.1 dev side")
        kind = (socket.AF_INET, socket.SOCK_DGRAM)
        with open_socket(lab, "n2", *kind) as receiver, open_socket(lab, "n1", *kind) as sender:
            receiver.bind(("", 7000))
            has_crossed = measure(sender, ("224.0.0.1", 7000), receiver, SILENCE_S) is not None  # unless a tick came first
        assert not has_crossed or "to 224.0.0.1" in await explain_unverified(lab)


async def test_delay_follows_a_restart_while_another_node_is_down():
    async with open_lab(Lab) as lab:
        await inject(lab, "delay", [("n1", "n3"), ("n2", "n3")])
        await report_stopped(lab, "n3")
        shell(lab, "home", "ip link del lab2")
        replace_namespace(lab, "n3")
        await lab.plane.renew(["n3"])
        shell(lab, "n1", "ip neigh flush dev eth0")
        assert measure_path(lab, "unicast", "n1", "n3") >= DELAY_MS / 1e3
