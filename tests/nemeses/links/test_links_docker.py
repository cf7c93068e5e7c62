"""Tests of link faults between containers, measured by processes in the containers' network namespaces.

There are fewer than in `test_links_shapes.py`, because the mechanisms are the same. Only the veth pairs, addresses and names differ.
"""

import asyncio
import os
import select
import socket
import subprocess

import docker
import pytest
import pytest_asyncio
from docker.types import IPAMConfig, IPAMPool

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.nemeses.agent.network.netns import in_netns
from testkit.harness.docker_clusters import docker_unavailable_reason, leftovers_of, make_cluster, until
from testkit.harness.docker_target import PORT, Echo
from testkit.nemeses.link_scripts import RESOLVE, TALK
from testkit.nemeses.link_talk import EchoServer, measure_link

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    pytest.mark.docker,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.skipif(
        bool(docker_unavailable_reason()) or os.geteuid() != 0,
        reason=docker_unavailable_reason() or "needs root: it enters the containers' namespaces",
    ),
]


@pytest.fixture(scope="module")
def client():
    made = docker.from_env()
    yield made
    made.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory):
    DockerCluster.prepare(Echo({}), False, print)
    made = make_cluster(tmp_path_factory.mktemp("made"), f"l{os.getpid()}")
    try:
        await made.up()
        await made.start(["n1", "n2", "n3"])
        yield made
    finally:
        await made.down()


async def enter(cluster, name):
    place = await cluster.place(name)
    return ["nsenter", f"--net={place.netns}"]


def udp(near, address, number, quiet_s=0.3):
    return asyncio.to_thread(measure_link, near, address, "udp", number, quiet_s)


def tables():
    """Return the host's nft tables as text, or "" if nft is not installed."""
    try:
        return subprocess.run(["nft", "list", "tables"], capture_output=True, text=True).stdout
    except FileNotFoundError:
        return ""


PAIRS = [("n1", "n2"), ("n2", "n1")]


async def test_delay_loss_and_rate_apply_between_containers_until_undone(cluster):
    near, far = await enter(cluster, "n1"), await enter(cluster, "n2")
    address = cluster.address(cluster.nodes[1])
    plane = cluster.plane
    with EchoServer(far, address):
        assert (await udp(near, address, 20))["least_ms"] < 5
        assert (await plane.shape("1", PAIRS, delay_ms=60))["in_place"]
        assert (await plane.shape("2", PAIRS[:1], loss=0.3))["in_place"]
        seen = await udp(near, address, 400)
        assert 120 <= seen["least_ms"] < 140 and 0.2 < 1 - seen["came"] / 400 < 0.4, seen
        for token in ("1", "2"):
            evidence = await plane.undo(token)
            assert evidence["exercised"] and evidence["in_place"], evidence
        assert (await plane.shape("3", PAIRS[:1], rate_kbit=4000))["in_place"]
        got = await asyncio.to_thread(measure_link, near, address, "bulk", 500_000)
        assert 2800 < got["kbit"] < 4300, got
        assert (await plane.undo("3"))["in_place"]
        seen = await udp(near, address, 50)
        assert seen["came"] == 50 and seen["least_ms"] < 5 and not seen["copies"] and not seen["broken"], seen
    assert await plane.traces() == []


async def test_restarted_container_keeps_its_degraded_link(cluster, client):
    plane, address = cluster.plane, cluster.address(cluster.nodes[1])
    assert (await plane.shape("1", PAIRS, delay_ms=60))["in_place"]
    await asyncio.to_thread(client.containers.get(f"sb-{cluster.run_id}-n2").restart, timeout=0)  # by somebody else, not by the plane
    await asyncio.sleep(1.0)  # the agent hears of it by the stream of events
    with EchoServer(await enter(cluster, "n2"), address):
        seen = await udp(await enter(cluster, "n1"), address, 10)
        assert 120 <= seen["least_ms"] < 150 and seen["came"] == 10, seen
    assert (await plane.undo("1"))["in_place"]


@pytest.mark.smoke
async def test_a_connection_between_containers_is_reset(cluster):
    address = cluster.address(cluster.nodes[1])
    talker = await asyncio.create_subprocess_exec(
        *await enter(cluster, "n1"), "python3", "-c", TALK.format(address, PORT), stdout=asyncio.subprocess.PIPE
    )
    assert await talker.stdout.readline() == b"on\n"
    found = await cluster.plane.reset("1", PAIRS)
    assert found["in_place"] and found["connections"] == 1, found
    assert await asyncio.wait_for(talker.stdout.readline(), 3) == b"ConnectionResetError\n"
    await talker.wait()


async def test_dockers_resolver_is_blocked_until_undone(cluster):
    async def resolves():
        done = await cluster.exec("n1", ["python3", "-c", RESOLVE])
        return done.stdout.strip()

    assert await resolves() == "True"
    found = await cluster.plane.dns("1", ["n1"])
    assert found["in_place"] and found["nodes"]["n1"]["proof"] == "probe", found
    assert await resolves() == "TimeoutError"
    evidence = await cluster.plane.undo("1")
    assert evidence["in_place"] and evidence["exercised"], evidence
    assert await resolves() == "True"


async def test_a_restarted_container_stays_held_and_the_other_queues_are_kept(cluster):
    plane, links = cluster.plane, [(a, b) for a in ("n1", "n2", "n3") for b in ("n1", "n2", "n3") if a != b]

    async def count_waiting(link):
        return sum(burst.size for burst in (await plane.list_held())[link])

    address = cluster.address(cluster.nodes[1])
    with EchoServer(await enter(cluster, "n2"), address):
        assert (await plane.shape("1", links, hold=1))["in_place"]
        assert (await udp(await enter(cluster, "n3"), address, 20))["came"] == 0
        assert (await plane.kill("2", ["n1"]))["in_place"] and (await plane.undo("2"))["in_place"]
        assert (await udp(await enter(cluster, "n1"), address, 20))["came"] == 0
        for sender in ("n1", "n3"):
            assert await count_waiting((sender, "n2")) >= 20 * 204
            before = await count_waiting(("n2", sender))
            await plane.release({(sender, "n2"): 10_000})
            await asyncio.sleep(0.3)
            assert await count_waiting(("n2", sender)) >= before + 20 * 204  # the echoes
        evidence = await plane.undo("1")
        # The nodes greet each other all the time, so a packet may pass, and be reported, before the new interface is found.
        assert evidence["in_place"] and (evidence["exercised"] or "new interface" in evidence["unverified"]), evidence
        assert (await udp(await enter(cluster, "n1"), address, 20))["came"] == 20
    assert await plane.traces() == []


async def test_flapping_between_containers(cluster):
    address = cluster.address(cluster.nodes[1])
    with EchoServer(await enter(cluster, "n2"), address):
        assert (await cluster.plane.flap("1", PAIRS, down_s=0.3, up_s=0.3))["in_place"]
        seen = await udp(await enter(cluster, "n1"), address, 800, 0.4)  # some two seconds
        assert 0.2 < seen["came"] / 800 < 0.8, seen
        evidence = await cluster.plane.undo("1")
        assert evidence["in_place"] and evidence["exercised"] and evidence["flaps"] >= 2, evidence
        assert (await udp(await enter(cluster, "n1"), address, 50))["came"] == 50


async def test_an_attached_container_is_cut_and_delayed_at_its_new_address_too(cluster, client, tmp_path):
    name, image = f"theirs-{os.getpid()}", cluster._image()
    pool = IPAMPool(subnet="198.19.251.0/24")
    network = client.networks.create(name, driver="bridge", ipam=IPAMConfig(pool_configs=[pool]))
    sleep = ["python3", "-c", "import time; time.sleep(600)"]
    made = [client.containers.create(image, sleep, name=f"{name}-{i}", network=name) for i in (1, 2)]
    attached = None
    try:
        for each in made:
            each.start()
        attached = make_cluster(tmp_path, f"m{os.getpid()}", attach=Attach(containers=tuple(each.name for each in made)))
        await attached.up()
        plane = attached.plane
        assert (await plane.cut("1", [("n1", "n2")]))["in_place"]
        assert (await plane.shape("2", [("n2", "n1")], delay_ms=50))["in_place"]
        made[1].kill()
        network.disconnect(made[1])
        network.connect(made[1], ipv4_address="198.19.251.77")
        made[1].start()
        await until(lambda: attached.address(attached.nodes[1]) == "198.19.251.77", 5)
        await asyncio.sleep(0.5)
        first = attached.address(attached.nodes[0])
        with EchoServer(await enter(attached, "n2"), "198.19.251.77"):
            assert (await udp(await enter(attached, "n1"), "198.19.251.77", 20))["came"] == 0
        assert (await plane.undo("1"))["in_place"]
        with EchoServer(await enter(attached, "n1"), first):
            assert 50 <= (await udp(await enter(attached, "n2"), first, 10))["least_ms"] < 80
        assert (await plane.undo("2"))["in_place"]
    finally:
        if attached is not None:
            await attached.down()
        for each in made:
            each.remove(force=True, v=True)
        network.remove()
    assert leftovers_of(client, f"m{os.getpid()}") == []


@pytest.mark.smoke
async def test_killed_helper_container_leaves_no_degraded_link(cluster, client):
    address = cluster.address(cluster.nodes[1])
    assert (await cluster.plane.shape("1", PAIRS, delay_ms=60))["in_place"]
    helper = next(each for each in client.containers.list() if each.name.startswith(f"sb-{cluster.run_id}-helper"))
    await asyncio.to_thread(helper.kill)
    with EchoServer(await enter(cluster, "n2"), address):
        near = await enter(cluster, "n1")

        async def is_healthy():
            seen = await udp(near, address, 10, 0.1)
            return seen["came"] == 10 and seen["least_ms"] < 5

        assert await until(is_healthy, 12) < 10
    evidence = await cluster.plane.undo("1")
    assert not evidence["exercised"] and "lost" in evidence["why"], evidence
    assert f"splitbrain_{cluster.run_id}_held" not in tables()


NODE = """
import socket
node = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
node.bind(("", 7000))
while True:
    data, sender = node.recvfrom(99)
    node.sendto(socket.gethostname().encode(), sender)
"""


@pytest.mark.slow
async def test_partition_of_attached_containers_blocks_published_ports_and_multicast(cluster, client, tmp_path):
    name, image, gateway = f"publishing-{os.getpid()}", cluster._image(), "198.19.252.1"
    network = client.networks.create(name, ipam=IPAMConfig(pool_configs=[IPAMPool(subnet="198.19.252.0/24", gateway=gateway)]))
    settings = {"command": ["python3", "-c", NODE], "network": name, "ports": {"7000/udp": (gateway, None)}, "detach": True}
    made, attached = [], None

    def list_answers(container, address, wanted):
        """Return who answers a container's datagrams. Go on until those wanted have, and for at least five rounds."""
        with in_netns(f"/proc/{container.attrs['State']['Pid']}/ns/net"):
            caller = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        answers = set()
        with caller:
            for attempt in range(400):
                caller.sendto(b"?", address)
                while select.select([caller], [], [], 0.05)[0]:
                    answers.add(caller.recv(99).decode())
                if attempt >= 4 and answers >= wanted:
                    break
        return answers

    try:
        for host in ("a", "b", "bystander"):
            made.append(client.containers.run(image, name=f"{name}-{host}", hostname=host, **settings))
            made[-1].reload()
        a, b, bystander = made
        published, group, everyone = (gateway, int(b.ports["7000/udp"][0]["HostPort"])), ("224.0.0.1", 7000), {"a", "b", "bystander"}
        assert list_answers(a, published, {"b"}) == {"b"} and list_answers(a, group, everyone) == everyone
        attached = make_cluster(tmp_path, f"p{os.getpid()}", attach=Attach(containers=(a.name, b.name)))
        await attached.up()
        assert (await attached.plane.cut("1", PAIRS))["in_place"]
        assert list_answers(a, published, set()) == set() and list_answers(a, group, everyone - {"b"}) == everyone - {"b"}
        assert list_answers(bystander, published, {"b"}) == {"b"} and list_answers(bystander, group, everyone) == everyone
        found = await attached.plane.undo("1")
        assert found["in_place"] and found["exercised"], found
        assert (await attached.plane.shape("2", PAIRS, delay_ms=10))["in_place"]
        assert list_answers(a, published, {"b"}) == {"b"}
        assert "published port" in (await attached.plane.undo("2"))["unverified"]
    finally:
        if attached is not None:
            await attached.down()
        for each in made:
            each.remove(force=True, v=True)
        network.remove()
