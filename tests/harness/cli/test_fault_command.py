"""Tests `splitbrain fault`: invalid input is refused before anything is touched, and faults on real containers work and are healed."""

import asyncio
import contextlib
import os
import signal
import subprocess
from pathlib import Path
from types import SimpleNamespace

import docker
import pytest

from splitbrain.harness.cli.app import main
from splitbrain.harness.cli.diagnostics.manual_fault import ManualFault
from splitbrain.harness.cli.diagnostics.view import FaultView
from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.engine.images import recipe_tag
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.store.plan import Plan
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.docker_target import Echo
from testkit.harness.stored_events import to_pair
from tests.harness.manual_faults import CONNECT, manual_fault, until
from tests.harness.runs import start_command

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["partition"], "no cluster is given"),
        (["fire", "--compose", "x"], "unknown fault 'fire'"),
        (["partition", "--compose", "x", "-p", "colour=red"], "partition has no parameter 'colour'"),
        (["clock", "--compose", "x", "-p", "offset=1.5T"], "T is unknown"),
        (["pause", "--compose", "x", "--for", "soon"], "--for soon is not a valid duration"),
        (["pause", "--compose", "x", "--for", "0s"], "--for 0s is not a valid duration"),
        (["pause", "--compose", "x", "--nodes", "n1", "--target", "all"], "--nodes and --target cannot be combined"),
        (["pause", "--compose", "x", "-p", "loud"], "is not key=value"),
        (["pause", "--ssh-hosts", "h1,h2"], "needs to know the system's processes on a host"),
        (["partition", "--ssh-hosts", "h1,h1"], "is listed twice"),
        (["rate", "--compose", "x", "-p", "kbit=-4"], "rate: kbit = -4 is out of range"),
        (["clients", "--compose", "x"], "affects only the clients of a run, and `splitbrain fault` starts none"),
        (
            ["partition", "--compose", "x", "-p", "clients_with=others"],
            "affects only the clients of a run, and `splitbrain fault` starts none",
        ),
        (["clock", "--compose", "x", "-p", "offset=0"], "clock: offset = 0.0 does not change the clock"),
    ],
)
def test_invalid_arguments_are_refused_before_anything_is_touched(capsys, arguments, says):
    assert main(["fault", *arguments]) == 254
    told = capsys.readouterr().err
    assert says in told and "hint:" in told


def test_faults_and_schedules_are_listed_with_their_parameters(capsys):
    assert main(["list", "faults"]) == 0
    assert "SIGKILL" in capsys.readouterr().out
    assert main(["show", "clock"]) == main(["show", "partition"]) == 0
    shown = capsys.readouterr().out
    assert "rate=float from 0 to 1000  (default: 1.5)" in shown and "shape=split|one|" in shown and "options (-p key=value)" in shown
    assert main(["list", "schedules"]) == 0
    shown = capsys.readouterr().out
    assert "zombie-leader" in shown and "amnesia-majority" in shown and "default" in shown


class Plane:
    """A fake fault backend whose injection never finishes, and whose heal succeeds."""

    def __init__(self, **mechanisms):
        self.found, self.asked = mechanisms, asyncio.Event()

    async def mechanisms(self):
        return self.found

    async def stop(self, token, nodes, limit_s):
        self.asked.set()
        await asyncio.Event().wait()

    async def heal(self, closing=False):
        return {"healed": True, "left": [], "ours": [], "tokens": {}}


def without_a_cluster(kind, plane):
    one = ManualFault(Plan("by-hand", cluster="docker"), {"fault": kind}, [], 60.0, FaultView(text_only=True))
    one.result.nodes = {"n1": "web-1"}
    return one, one._inject_and_heal(with_defaults(SimpleNamespace(nodes=[Node("n1", 0)], plane=plane), ClusterDefaults))


async def test_unsupported_fault_shows_the_reason(capsys):
    plane = Plane(**{"disk:power": Mechanism("disk:power", works=False, why="no loop devices", mend="run as root")})
    one, steps = without_a_cluster("power", plane)
    await steps
    assert "power was not verified: power cannot be injected here: no loop devices; run as root" in capsys.readouterr().out
    assert one.result.exit_code == 2


async def test_pairs_accept_container_names(capsys):
    one, steps = without_a_cluster("partition", Plane())
    one.line.update(shape="custom", pairs=[["web-1", "n1"]])
    with pytest.raises(UsageError, match="n1 has no link to itself"):
        await steps
    one, steps = without_a_cluster("partition", Plane())
    one.line.update(shape="custom", pairs=[["web-1", "db-1"]])
    with pytest.raises(UsageError, match="unknown node db-1"):
        await steps


async def test_ctrl_c_interrupts_a_slow_injection(capsys):
    plane = Plane(process=Mechanism("process", "signals"))
    one, steps = without_a_cluster("stop", plane)
    breaking = asyncio.ensure_future(steps)
    await plane.asked.wait()
    one.stop.set()
    await asyncio.wait_for(breaking, 5)
    assert (one.result.in_place, one.result.healed, one.result.exit_code) == (False, True, 2)
    assert "it was interrupted" in capsys.readouterr().out


def needs_engine(test):
    """Mark a test as needing a real Engine."""
    return pytest.mark.docker(pytest.mark.skipif(bool(WHY_NOT), reason=WHY_NOT or "Docker")(test))


WHY_NOT = docker_unavailable_reason()
EVIL = '\'; touch /tmp/splitbrain-evil; "$(touch /tmp/splitbrain-evil)" `touch /tmp/splitbrain-evil`'


@pytest.fixture(scope="module")
def client():
    made = docker.from_env()
    yield made
    made.close()


@pytest.fixture(scope="module")
def theirs(client):
    """Start a and b on a network, c on the host's, and d in an unselected container's. Their labels contain shell syntax."""
    DockerCluster.prepare(Echo({}), False, print)
    image, mark = recipe_tag(Echo({}), Echo({}).recipe()), f"byhand{os.getpid()}"
    network = client.networks.create(mark)
    config = '{"me": "x", "peers": {}, "data": "/tmp"}'
    serve = ["sh", "-c", f"echo '{config}' > /tmp/c; exec python3 -I -u /splitbrain/files/node.py /tmp/c"]
    sleep = ["python3", "-c", "import time; time.sleep(600)"]
    evil = {"mark": mark, "note": EVIL, "com.docker.compose.service": EVIL}
    made = {name: client.containers.run(image, serve, name=f"{mark}-{name}", labels=evil, network=mark, detach=True) for name in "ab"}
    made["c"] = client.containers.run(image, sleep, name=f"{mark}-c", labels=evil, network_mode="host", detach=True)
    made["d"] = client.containers.run(image, sleep, name=f"{mark}-d", network_mode=f"container:{made['a'].id}", detach=True)
    for each in made.values():
        each.reload()
    yield made
    for each in made.values():
        each.remove(force=True)
    network.remove()


def connects(source, destination):
    (address,) = [each["IPAddress"] for each in destination.attrs["NetworkSettings"]["Networks"].values()]
    return source.exec_run(["python3", "-c", CONNECT, address]).exit_code == 0


def tables(*hands):
    """Return the nftables tables of these faults on this host; other runs may have their own."""
    done = subprocess.run(["nft", "list", "tables"], capture_output=True, text=True)
    return {line.split()[-1] for line in done.stdout.splitlines()} & {f"splitbrain_{each.run_id}" for each in hands}


@pytest.mark.smoke
@needs_engine
async def test_manual_partition_takes_effect_and_is_healed(theirs, client):
    a, b = theirs["a"], theirs["b"]
    assert connects(a, b)
    one = manual_fault([a, b], "partition", 60.0, shape="one-way", nodes=[f"{a.name}"])
    running = asyncio.ensure_future(one.run())
    assert await until(lambda: one.result.in_place)
    for _ in range(3):
        assert not await asyncio.to_thread(connects, a, b)
    one.stop.set()
    told = await running
    assert (told.in_place, told.healed, told.exercised, told.exit_code) == (True, True, True, 0), told
    assert set(told.nodes.values()) == {a.name, b.name} and connects(a, b) and not tables(one)
    assert not Path("/tmp/splitbrain-evil").exists()


@needs_engine
async def test_shared_links_are_refused_but_process_faults_work(theirs):
    a, b, c, d = (theirs[name] for name in "abcd")
    first, second = manual_fault([a, c], "partition", shape="halves"), manual_fault([b, d], "partition", shape="halves")
    told = await first.run()
    assert told.exit_code == 2 and not told.in_place and "the host's network" in told.why and told.healed
    told = await second.run()
    assert told.exit_code == 2 and "which is not a node" in told.why
    assert connects(a, b) and not tables(first, second)
    told = await manual_fault([c], "pause").run()
    assert told.exit_code == 0 and told.exercised


@needs_engine
async def test_concurrent_faults_on_one_engine_do_not_interfere(theirs, client):
    a, b = theirs["a"], theirs["b"]
    first, second = manual_fault([a, b], "partition", 60.0, shape="halves"), manual_fault([a, b], "partition", 60.0, shape="halves")
    both = [asyncio.ensure_future(each.run()) for each in (first, second)]
    assert await until(lambda: first.result.in_place)
    assert await until(lambda: second.result.in_place or bool(second.result.why))
    both_in_place = second.result.in_place
    first.stop.set()
    await both[0]
    assert not await asyncio.to_thread(connects, a, b)  # the other fault's partition remains
    assert len(tables(first, second)) == 1
    second.stop.set()
    told = await both[1]
    assert both_in_place and told.healed, told
    assert await until(lambda: connects(a, b)) and not tables(first, second)


@needs_engine
async def test_kill_by_another_run_is_not_a_finding(theirs):
    a, b = theirs["a"], theirs["b"]
    first, second, seen = manual_fault([a, b], "clock", 60.0), manual_fault([b], "restart"), []
    first._handle_event = lambda event: seen.append((event.tag, to_pair(event)[1].get("node")))
    running = asyncio.ensure_future(first.run())
    assert await until(lambda: first.result.in_place, 30)
    assert (await second.run()).in_place
    assert await until(lambda: any("exit" in kind for kind, _ in seen))
    first.stop.set()
    assert (await running).healed
    assert [each for each in seen if "exit" in each[0]] == [("exit-by-others", "n2")]


@needs_engine
def test_ctrl_c_heals(theirs, client):
    b = theirs["b"]
    b.reload()  # a test before may have started it anew
    process = start_command("fault", "pause", "--containers", b.name, "--for", "60s", "--quiet")

    def state():
        return Path(f"/proc/{b.attrs['State']['Pid']}/stat").read_text().rpartition(")")[2].split()[0]

    told = next((line for line in process.stdout if "injected and verified" in line), "")  # an earlier signal would come before the pause
    assert told and state() == "T"
    process.send_signal(signal.SIGINT)
    out, err = process.communicate(timeout=30)
    assert process.returncode == 0, (out, err)
    assert state() != "T" and "healing now" in out and "healed: nothing is left" in out and "Traceback" not in out + err
    with contextlib.suppress(ProcessLookupError):
        process.kill()
