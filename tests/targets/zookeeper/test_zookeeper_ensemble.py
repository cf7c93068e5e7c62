"""The zookeeper target on three real servers on loopback addresses: leader election and the preflight check."""

import asyncio

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.zookeeper import Zookeeper, preflight, topology
from testkit.lab import Lab, LoopbackSite
from testkit.programs import needs_programs

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timing,
    needs_programs("java", "/usr/share/java/zookeeper.jar"),
]


class _MixedSite:
    """A site made of chosen nodes from several sites."""

    run_id = "test"

    def __init__(self, *chosen):
        self.nodes = [Node(f"n{i + 1}", i, label=f"zoo{i + 1}") for i in range(len(chosen))]
        self.hosts = [site.listen(node) for site, node in chosen]

    def endpoint(self, node, port):
        return self.hosts[node.index], port


@pytest.mark.slow
async def test_ensemble_preflight_and_failover(tmp_path, monkeypatch):
    lab, alone = (Lab(Zookeeper, LoopbackSite(tmp_path / str(count), count), fsync="false") for count in (3, 1))
    lab.start()
    alone.start()
    try:
        async with asyncio.timeout(25):
            await lab.ready()
            await alone.ready()
            await _check_preflight(lab, alone, monkeypatch)
            await _check_failover(lab)
    finally:
        lab.kill()
        alone.kill()


async def _check_preflight(lab, alone, monkeypatch):
    (leader,) = await lab.target.primaries(lab.site)
    found = await lab.target.survey(lab.site)
    assert found.roles == {node.name: "primary" if node.name == leader else "replica" for node in lab.site.nodes}
    assert found.failover_s == 2.5 and found.trouble == "" == found.holds
    three = [(lab.site, node) for node in lab.site.nodes]
    assert "lists 3 servers, but 2 of them run here" in (await lab.target.survey(_MixedSite(*three[:2]))).trouble
    strangers = _MixedSite(*three, (alone.site, alone.site.nodes[0]))
    with pytest.raises(UsageError, match="zoo4 do not belong to the same ensemble"):
        await lab.target.survey(strangers)

    async def forbidden(access, letters):
        return f"{letters} {topology.COMMAND_DISABLED_TEXT}."

    for module in (topology, preflight):
        monkeypatch.setattr(module, "send_four_letter_command", forbidden)
    found = await lab.target.survey(lab.site)
    assert set(found.roles.values()) == {preflight.UNKNOWN_ROLE} and found.trouble == "" and found.failover_s is None
    with pytest.raises(UsageError, match="zoo4 do not belong to the same ensemble"):
        await lab.target.survey(strangers)
    monkeypatch.undo()


async def _check_failover(lab):
    (leader,) = await lab.target.primaries(lab.site)
    others = [node.name for node in lab.site.nodes if node.name != leader]
    client = await lab.client(others[0])
    await client.write("t-r", 1)
    lab.kill(leader)
    while await lab.target.primaries(lab.site) not in ([others[0]], [others[1]]):
        await asyncio.sleep(0.02)
    await lab.ready(*others)
    again = await lab.client(others[1])
    assert await again.read("t-r") == 1
    lab.kill(others[0])
    while (await topology.read_status(lab.access(others[1]))).serves:
        await asyncio.sleep(0.02)
    left = _MixedSite((lab.site, lab.access(others[1]).node))
    assert "is not serving requests" in (await lab.target.survey(left)).trouble
    for each in (client, again):
        await each.close()
