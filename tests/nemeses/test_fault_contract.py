"""Tests the contract of every registered fault: it is injected with evidence or skipped with a reason, heals twice, and leaves no trace.

Newly registered faults are included automatically. Disk faults run on one node with its own volume, and all others on three nodes in
namespaces.
"""

import asyncio
import subprocess
import sys
from random import Random

import pytest
import pytest_asyncio

from splitbrain.harness.clusters.backends.agent import AgentBackend
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.settings import registry
from splitbrain.nemeses.schedule.parameters import parse_parameters
from testkit.nemeses import disk_lab
from testkit.nemeses.lab import NET, Lab, needs_lab
from testkit.nemeses.link_talk import EchoServer

NODES = ["n1", "n2", "n3"]
# The faults that may be skipped here, each with a word from its reason. All others must be injected if their mechanism works.
SKIP_REASONS = {
    "dns": "name",
    "address_change": "copy",
    "upgrade": "no target",
    "membership": "no target",
    "maintenance": "no target",
    "log_recycling": "no target",
    "host_restart": "copy",
    "process_crash": "restart policies",
    "clients": "clients",
    "command": "no cluster",
    "release": "hold",
}
SKIP_REASONS["io_error"] = "traced"  # test_points_clusters.py injects it
SKIP_REASONS["delete"] = "Kubernetes"
SKIP_REASONS["compose_down"] = "copy"
PARAM_OVERRIDES = {"chunks": {"chunk_kib": 1}, "command": {"run": "true"}}  # defaults otherwise; the node's files are small
TALK = f"import socket, sys\ns = socket.create_connection(('{NET}2', 9100))\nprint('on', flush=True)\nsys.stdin.read()"

pytestmark = [pytest.mark.cluster, pytest.mark.timing, needs_lab, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def beside():
    """A fault backend for three nodes, two of which have a TCP connection."""
    lab = Lab()
    plane = AgentBackend(lab, lambda event: None, lambda line: None)
    enter = ["nsenter", "--net=" + lab.netns("n1")]
    try:
        await plane.open()
        with EchoServer(["nsenter", "--net=" + lab.netns("n2")], NET + "2"):
            pipe = subprocess.PIPE
            talker = await asyncio.create_subprocess_exec(*enter, sys.executable, "-I", "-c", TALK, stdin=pipe, stdout=pipe)
            assert await talker.stdout.readline() == b"on\n"
            yield plane
            talker.kill()
            await talker.wait()
    finally:
        await plane.close()
        lab.close()


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def on_a_disk(tmp_path_factory):
    """A fault backend for one node with its own volume. Two more exist in name only, so that it is a minority and may be damaged."""
    if why := disk_lab.skip_reason():
        pytest.skip(why)
    async with disk_lab.lab(tmp_path_factory.mktemp("disk"), 3, ["n1"]) as made:
        yield made.plane


async def no_primaries():
    return ()


async def inject_into_n1(fault, plane):
    """Inject the fault into n1 and return (result, reason, evidence). As in a run, a refusal by the backend counts as skipped."""
    view = View(NODES, {}, no_primaries, Random(1), 1.0)
    try:
        outcome = await fault.inject(
            plane, "1", ["n1"], parse_parameters(fault, PARAM_OVERRIDES.get(fault.name, {}), "a test", failover_s=1.0), view
        )
    except Unsupported as refusal:
        return "skipped", str(refusal), {}
    return outcome.result, outcome.why, outcome.evidence


@pytest.fixture
def plane(name, request):
    effect = registry.find("faults", name).effect
    return request.getfixturevalue("on_a_disk" if effect.startswith("disk:") else "beside")


@pytest.mark.slow
@pytest.mark.parametrize("name", registry.list_registered("faults"))
async def test_fault_contract(name, plane):
    fault = registry.find("faults", name)()
    assert fault.name == name and fault.title
    mechanism = (await plane.mechanisms()).get(fault.effect)
    result, why, evidence = await inject_into_n1(fault, plane)
    if result == "skipped":
        assert SKIP_REASONS.get(name, "") in why != "", why
        assert name in SKIP_REASONS or (mechanism is not None and not mechanism.works), why
    else:
        assert result == "injected", why
        assert evidence["in_place"] and evidence["mechanism"], evidence
    for _ in range(2):  # healing is idempotent
        healed = await fault.heal(plane, "1")
        assert healed.result == "healed", healed
    assert await plane.traces() == []
