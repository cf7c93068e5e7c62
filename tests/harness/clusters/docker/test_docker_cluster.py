"""Tests the Docker cluster on a real Engine: what it creates, how faults work in it, and that it leaves nothing behind."""

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import docker
import pytest
import pytest_asyncio
from docker.types import IPAMConfig, IPAMPool

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.engine import Engine, is_owner_alive, run_labels
from splitbrain.harness.clusters.docker.engine.images import ensure_images, helper_tag, recipe_tag
from splitbrain.harness.clusters.survey.reachability import try_connect
from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from splitbrain.harness.core.protocols.recipe import Recipe, Service
from splitbrain.harness.core.protocols.site import Node
from testkit.harness.docker_clusters import TOP, docker_unavailable_reason, images, leftovers_of, make_cluster, until  # noqa: F401  (pytest finds it by name)
from testkit.harness.docker_target import PORT, PROGRAM, Echo, query_node
from testkit.nemeses.tour import Tour

SECOND = 1_000_000_000


NEEDS_DOCKER = pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")
pytestmark = [pytest.mark.timing, pytest.mark.docker, pytest.mark.asyncio(loop_scope="module"), NEEDS_DOCKER]


@pytest.fixture(scope="module")
def client():
    made = docker.from_env()
    yield made
    made.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def cluster(tmp_path_factory, images):  # noqa: F811
    made = make_cluster(tmp_path_factory.mktemp("made"), f"t{os.getpid()}")
    try:
        await made.up()
        await made.start(["n1", "n2", "n3"])
        yield made
    finally:
        await made.down()


async def heard(cluster, i):
    return (await query_node(cluster, cluster.nodes[i]))["heard"]


async def hears(cluster, i, seconds=0.15):
    """Return the peers from which a node currently receives messages."""
    before = await heard(cluster, i)
    await asyncio.sleep(seconds)
    return {peer for peer, count in (await heard(cluster, i)).items() if count > before.get(peer, 0)}


async def test_nodes_answer_at_the_described_addresses(cluster):
    for node in cluster.nodes:
        await until(lambda node=node: query_node(cluster, node), 5)
    said = await query_node(cluster, cluster.nodes[1])
    assert (said["me"], said["env"]) == ("n2", "hello")
    place = await cluster.place("n2")
    assert len(place.pids) == 2 and place.netns == f"/proc/{place.pids[0]}/ns/net"
    ((network, address),) = place.addresses
    assert address == cluster.address(cluster.nodes[1]) and address.startswith(("198.18.", "198.19."))
    assert Path("/sys/class/net", place.bridges[network]).is_dir() or not Path("/sys/class/net/docker0").is_dir()
    shown = cluster.describe()
    assert shown.endpoints["n2"] == f"container address {address}:{PORT}" and shown.mode == "made"


async def test_data_address_and_log_survive_kill_and_start(cluster):
    first = await query_node(cluster, cluster.nodes[0])
    before = cluster.address(cluster.nodes[0])
    await cluster.kill(["n1", "n2"])
    for name in ("n1", "n2"):
        status = await cluster.status(name)
        assert not status.running and not status.pids and status.exit_code == 137
    await cluster.kill(["n1"])  # a second call does nothing
    await cluster.start(["n1", "n2", "n3"])  # n3 runs: it is left
    await until(lambda: query_node(cluster, cluster.nodes[0]), 5)
    again = await query_node(cluster, cluster.nodes[0])
    assert again["starts"] == first["starts"] + 1 and (await cluster.place("n1")).addresses[0][1] == before
    assert (await query_node(cluster, cluster.nodes[2]))["starts"] == 1
    log = cluster.spec.logs / "n1" / "service.log"
    await until(lambda: f"start {again['starts']} of n1" in log.read_text(), 2)
    assert [line.split(" ", 1)[1] for line in log.read_text().splitlines()] == [f"start {i + 1} of n1" for i in range(again["starts"])]
    assert [kind for kind, *_ in cluster.events].count("unexpected-exit") == 0


@pytest.mark.smoke
async def test_unexpected_exit_is_reported_with_the_last_output(cluster):
    await query_node(cluster, cluster.nodes[2], "die")
    await until(lambda: any(event[0] == "unexpected-exit" for event in cluster.events), 5)
    (fields,) = [event[1] for event in cluster.events if event[0] == "unexpected-exit"]
    assert fields["node"] == "n3" and fields["code"] == 3 and fields["says"].endswith("dying as asked")
    assert (await cluster.status("n3")).exit_code == 3
    await cluster.start(["n3"])
    await until(lambda: query_node(cluster, cluster.nodes[2]), 5)
    cluster.events.clear()


@pytest.mark.smoke
async def test_exec_put_and_get_work(cluster):
    done = await cluster.exec("n1", ["sh", "-c", "echo out; echo err >&2; exit 7"])
    assert done == (7, "out\n", "err\n")
    await cluster.put("n1", "/deep/er/file", b"\x00bytes")
    assert await cluster.get("n1", "/deep/er/file") == b"\x00bytes"
    with pytest.raises(FileNotFoundError):
        await cluster.get("n1", "/no/such")
    slow = ["sh", "-c", "sleep 99 & echo $NAME; wait"]
    assert await cluster.exec("n1", slow, 0.3, {"NAME": "a b"}) == (124, "a b\n", "timed out after 0.3 s")
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(cluster.exec("n1", slow), 0.2)
    pids = (await cluster.place("n1")).pids
    assert not any("99" in Path(f"/proc/{pid}/cmdline").read_text() for pid in pids)  # all were ended, not left behind


@pytest.mark.smoke
async def test_partition_pause_and_clock_faults_take_effect_and_are_healed(cluster):
    plane = cluster.plane
    cut = await plane.cut("1", [("n1", "n2"), ("n2", "n1")])
    assert cut["in_place"] and {pair["proof"] for pair in cut["pairs"]} == {"probe"}
    assert await hears(cluster, 1) == {"n3"}
    figures = await plane.undo("1")
    assert figures["exercised"] and figures["in_place"] and figures["idle"] == []
    assert await hears(cluster, 1) == {"n1", "n3"}
    assert (await plane.pause("2", ["n2"]))["in_place"]
    assert (await plane.skew("3", {"n1": ClockChange(offset_ns=-5 * SECOND)}))["in_place"]
    assert (await plane.kill("4", ["n3"]))["in_place"]
    assert abs((await query_node(cluster, cluster.nodes[0]))["skew_ns"] + 5 * SECOND) < SECOND // 100
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(query_node(cluster, cluster.nodes[1]), 0.2)
    healed = await plane.heal()
    assert healed["healed"], healed
    assert {token: found["exercised"] for token, found in healed["tokens"].items()} == {"2": True, "3": True, "4": True}
    assert abs((await query_node(cluster, cluster.nodes[0]))["skew_ns"]) < SECOND // 100
    await until(lambda: query_node(cluster, cluster.nodes[2]), 5)
    assert await hears(cluster, 1) == {"n1", "n3"}


async def test_stop_and_restart_faults_are_seen_by_nodes_and_healed(cluster):
    faults = ("memory", "stop", "restart", "rolling")  # other limits: tests/nemeses/test_limits_docker.py
    assert [row["fault"] async for row in Tour(cluster).rows(faults)] == list(faults)
    assert "does not define how members join" in (await cluster.plane.mechanisms())["membership"].why


async def test_killed_helper_is_replaced_and_its_faults_are_healed(cluster, client):
    plane = cluster.plane
    await plane.cut("1", [("n1", "n2")])
    await plane.pause("2", ["n3"])
    await plane.skew("3", {"n1": ClockChange(offset_ns=9 * SECOND)})
    (helper,) = client.containers.list(filters={"label": [f"splitbrain.run={cluster.run_id}", "splitbrain.role=helper"]})
    helper.kill()  # Agent and watchdog die almost together, so the later one may already have begun to heal.
    await until(lambda: query_node(cluster, cluster.nodes[2]), 8)

    async def healed():
        return abs((await query_node(cluster, cluster.nodes[0]))["skew_ns"]) < SECOND // 100 and "n1" in await hears(cluster, 1)

    await until(healed, 8)
    await until(lambda: any(event[0] == "agent-lost" for event in cluster.events), 8)
    for token in "123":
        assert not (await plane.undo(token))["exercised"]
    assert (await plane.cut("4", [("n1", "n2")]))["in_place"]
    assert (await plane.heal())["healed"]


def nft(*arguments, text=""):
    subprocess.run(["nft", *arguments], input=text, text=True, check=True)


@pytest.mark.skipif(shutil.which("nft") is None or os.geteuid() != 0, reason="needs nft and root for a firewall rule")
async def test_forwarder_is_used_when_addresses_are_unreachable(tmp_path, client):
    made = make_cluster(tmp_path, f"f{os.getpid()}")
    table = f"sbtest{os.getpid()}"
    try:
        await made.up()
        subnet = made.describe().networks[0]["subnet"]
        rules = f"table inet {table} {{ chain out {{ type filter hook output priority 0; ip daddr {subnet} drop; }}; }}"
        nft("-f", "-", text=rules)
        await made.start(["n1", "n2", "n3"])
        await until(lambda: query_node(made, made.nodes[1]), 5)
        assert made.describe().endpoints["n2"].startswith("forwarder 127.0.0.1:")
        assert (await query_node(made, made.nodes[1]))["me"] == "n2"
        await made.plane.cut("1", [("n1", "n2"), ("n2", "n1")])
        await made.kill(["n2"])
        assert await try_connect(*made.endpoint(made.nodes[1], PORT), stays_s=0.2) == "refused"
        await made.start(["n2"])  # another pid, another namespace
        await until(lambda: query_node(made, made.nodes[1]), 5)
        assert "n1" not in await heard(made, 1)  # it came back isolated, and is still reachable
    finally:
        nft("delete", "table", "inet", table)
        await made.down()
    assert leftovers_of(client, made.run_id) == []


@pytest.fixture
def theirs(client):
    """Start two containers as compose would, with a state that must not change."""
    project = f"theirs{os.getpid()}"
    pools = [IPAMPool(subnet=f"fd00:5b:{os.getpid() & 0xFFFF:x}::/64")]  # another test run may have one at the same time
    network = client.networks.create(f"{project}_default", enable_ipv6=True, ipam=IPAMConfig(pool_configs=pools))
    second = client.networks.create(f"{project}_second")
    made = []
    config = '{"me": "x", "peers": {}, "data": "/tmp"}'
    command = ["sh", "-c", f"echo '{config}' > /tmp/c; exec python3 -I -u /splitbrain/files/node.py /tmp/c"]
    for service, number in (("web", 1), ("db", 1)):
        labels = {
            "com.docker.compose.project": project,
            "com.docker.compose.service": service,
            "com.docker.compose.container-number": str(number),
        }
        name = f"{project}-{service}-{number}"
        made.append(client.containers.run(image_of(), command, name=name, labels=labels, network=network.name, detach=True))
        second.connect(made[-1])
    yield project, made
    for container in made:
        container.remove(force=True)
    network.remove()
    second.remove()


def image_of():
    return recipe_tag(Echo({}), Echo({}).recipe())


def identity(container):
    """Return the properties of an attached container that must stay the same."""
    container.reload()
    attrs = container.attrs
    return (
        attrs["Id"],
        attrs["Image"],
        attrs["Config"],
        attrs["HostConfig"],
        attrs["Mounts"],
        sorted(attrs["NetworkSettings"]["Networks"]),
    )


async def test_attached_containers_are_restored_after_faults(tmp_path, client, theirs):
    project, containers = theirs
    before = [identity(each) for each in containers]
    made = make_cluster(tmp_path, f"a{os.getpid()}", attach=Attach(compose=project))
    try:
        await made.up()
        assert [(n.name, n.role, n.label) for n in made.nodes] == [("n1", "db", f"{project}-db-1"), ("n2", "web", f"{project}-web-1")]
        await until(lambda: query_node(made, made.nodes[0]), 5)
        assert made.describe().mode == "attached"
        place = await made.place("n1")
        shown = (await made.exec("n1", ["ip", "-o", "address", "show", "scope", "global"])).stdout
        shown += (await made.exec("n1", ["ip", "-o", "address", "show", "scope", "link"])).stdout
        assert len({network for network, _ in place.addresses}) == len(place.bridges) == 2
        assert sorted(address for _, address in place.addresses) == sorted(line.split()[3].split("/")[0] for line in shown.splitlines())
        assert sum(":" in address for _, address in place.addresses) == 2  # its own address, and the link-local one
        cut = await made.plane.cut("1", [("n1", "n2"), ("n2", "n1")])
        assert cut["in_place"] and {pair["proof"] for pair in cut["pairs"]} == {"probe"}, cut
        assert len(await made.plane.traces()) == 2 * (2 * 2 + 2 * 2)  # both ways, each v4 to each v4, each v6 to each v6
        assert (await made.plane.skew("2", {"n1": ClockChange(offset_ns=SECOND)}))["in_place"]
        assert (await made.plane.undo("1"))["in_place"] and (await made.plane.undo("2"))["exercised"]
        containers[0].kill()  # somebody else's
        await until(lambda: [event for event in made.events if event[0] == "unexpected-exit"], 5)
        assert [event[1]["node"] for event in made.events if event[0] == "unexpected-exit"] == ["n2"]
        await made.kill(["n1"])  # and nobody starts it again before the end
    finally:
        await made.down()
    assert [identity(each) for each in containers] == before
    assert [each.status for each in containers] == ["running", "running"]
    assert leftovers_of(client, made.run_id) == []


async def test_invalid_attach_requests_give_clear_errors(tmp_path, theirs):
    project, containers = theirs
    for attach, words in (
        (Attach(compose="nosuch"), f"available: .*{project}"),
        (Attach(compose=project, services=("cache",)), "available services: db, web"),
        (Attach(containers=("nosuch",)), f"available: .*{project}-db-1"),
        (Attach(label="no=such"), "docker ps"),
    ):
        made = make_cluster(tmp_path, "x1", attach=attach)
        with pytest.raises(UsageError, match=words):
            await made.up()
        await made.down()
    containers[1].pause()
    made = make_cluster(tmp_path, "x2", attach=Attach(label=f"com.docker.compose.project={project}"))
    await made.up()
    assert [(each.name, each.why) for each in made.left_out] == [(f"{project}-db-1", "paused")] and len(made.nodes) == 1
    await made.down()
    containers[1].reload()
    assert containers[1].status == "paused"
    containers[1].unpause()


HARNESS = """
import asyncio, sys, json
from pathlib import Path
sys.path.insert(0, {top!r})
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.protocols.fault_backend import ClockChange
from testkit.harness.docker_clusters import make_cluster
async def main():
    attach = Attach(containers=tuple(sys.argv[3].split(","))) if len(sys.argv) > 3 else Attach()
    cluster = make_cluster(Path(sys.argv[1]), sys.argv[2], attach=attach)
    await cluster.up()
    if not attach: await cluster.start(["n1", "n2", "n3"])
    await cluster.plane.cut("1", [("n1", "n2"), ("n2", "n1")])
    await cluster.plane.pause("2", ["n2"])
    await cluster.plane.kill("3", ["n1"])
    print("broken", flush=True)
    await asyncio.sleep(60)
asyncio.run(main())
"""


@contextlib.contextmanager
def harness(tmp_path, run_id, *attach):
    """Start a harness in its own process, with its faults injected."""
    command = [sys.executable, "-P", "-c", HARNESS.format(top=str(TOP)), str(tmp_path), run_id, *attach]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    try:
        assert process.stdout.readline() == "broken\n"
        yield process
    finally:
        process.kill()
        process.wait()
        process.stdout.close()


def helpers(client, run_id):
    return client.containers.list(all=True, filters={"label": [f"splitbrain.run={run_id}", "splitbrain.role=helper"]})


def heal_messages(run_id):
    """Return what `heal` prints about one run; there may be others on this Engine."""
    said = []
    DockerCluster.heal_leftovers(False, said.append)
    return [line for line in said if f" {run_id}:" in line]


@pytest.mark.smoke
async def test_after_kill_9_faults_heal_themselves_and_heal_removes_the_rest(tmp_path, client):
    run_id = f"k{os.getpid()}"
    with harness(tmp_path, run_id) as process:
        assert len(helpers(client, run_id)) == 1
        assert heal_messages(run_id) == []  # its owner lives
        process.send_signal(signal.SIGKILL)
        process.wait()
        assert await until(lambda: not helpers(client, run_id), 10) < 10
        pid = client.containers.get(f"sb-{run_id}-n2").attrs["State"]["Pid"]
        assert "\nState:\tT" not in Path(f"/proc/{pid}/status").read_text()  # continued
    assert heal_messages(run_id) == [f"docker, run {run_id}: 8 objects removed"]  # three containers, four volumes, one network
    assert leftovers_of(client, run_id) == [] and heal_messages(run_id) == []


@pytest.mark.smoke
async def test_after_kill_9_attached_containers_are_restarted(tmp_path, client, theirs):
    _, containers = theirs
    run_id = f"b{os.getpid()}"
    with harness(tmp_path, run_id, ",".join(each.name for each in containers)) as process:
        containers[0].reload()
        assert containers[0].status == "exited"
        process.send_signal(signal.SIGKILL)
        process.wait()

        def back():
            containers[0].reload()
            return containers[0].status == "running"

        await until(back, 10)
        containers[0].kill()  # as if the pipe had been killed too: only the record remains
    await until(lambda: not helpers(client, run_id), 10)
    assert heal_messages(run_id) == [f"docker, run {run_id}: 1 container started, 2 objects removed"] and back()  # record and claim
    assert leftovers_of(client, run_id) == []


@pytest.mark.smoke
async def test_owner_is_identified_by_its_start_time():
    mine = run_labels("r", os.getpid(), "node")
    assert is_owner_alive(mine)
    assert not is_owner_alive({**mine, "splitbrain.owner-start": "1"})  # the pid was used again
    assert is_owner_alive({**mine, "splitbrain.owner": "999999999", "splitbrain.owner-host": "elsewhere"})
    assert not is_owner_alive({**mine, "splitbrain.owner": "999999999"})


async def test_missing_prerequisites_give_clear_errors(tmp_path, monkeypatch):
    class Other(Echo):
        name = "other_test"

        def recipe(self):
            return Recipe(python=True, files={"another": PROGRAM}, binaries=("no-such-program",))

    with pytest.raises(SetupError, match=r"--offline forbids(.|\n)*splitbrain prepare other_test --cluster docker"):
        DockerCluster.prepare(Other({}), True, print)
    with pytest.raises(SetupError, match=r"last lines of the build:(.|\n)*the program no-such-program is missing"):
        DockerCluster.prepare(Other({}), False, print)
    made = make_cluster(tmp_path, "x3", target=Other({}))
    made.nodes = [Node("n1", 0)]
    with pytest.raises(SetupError, match="missing image: splitbrain/other_test"):
        await made.up()
    await made.down()
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    with pytest.raises(SetupError, match=r"cannot connect to the Docker Engine: .*No such file(.|\n)*hint: start Docker"):
        DockerCluster.prepare(Echo({}), False, print)
    assert not DockerCluster.diagnose()[0].good


async def test_a_service_that_cannot_start_says_why(tmp_path, client):
    class Broken(Echo):
        def service(self, node, site):
            return Service(["/no/such/program"])

    made = make_cluster(tmp_path, f"c{os.getpid()}", target=Broken({}))
    try:
        await made.up()
        with pytest.raises(SetupError, match=r"n\d could not be started: .*no such file"):
            await made.start(["n1", "n2", "n3"])
    finally:
        await made.down()
    assert leftovers_of(client, made.run_id) == []


@pytest.mark.smoke
async def test_prepare_is_quick_and_silent_when_nothing_is_missing():
    said = []
    start = time.monotonic()
    DockerCluster.prepare(Echo({}), True, said.append)
    assert said == [] and time.monotonic() - start < 0.5
    engine = Engine()
    ensure_images(engine, None, True, said.append)
    assert engine.image_id(helper_tag()) and [each.good for each in DockerCluster.diagnose()] == [True] * 3
    engine.close()


@pytest.mark.smoke
async def test_down_leaves_nothing_and_is_idempotent(cluster, client):
    assert len(leftovers_of(client, cluster.run_id)) == 9  # with the helper
    await cluster.down()
    await cluster.down()
    assert leftovers_of(client, cluster.run_id) == []
