"""Nodes that are slow to tell their role get more time on a slow machine, and are not said to be replicas."""

import asyncio
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.targets.database import filter_servers
from splitbrain.targets.redis import topology

SITE = SimpleNamespace(nodes=[sb.Node("n1", 0), sb.Node("n2", 1)])
ACCESS = sb.Access(SITE.nodes[1], SITE, {"topology": "replicas"}, 2.0)
USUAL_S = 0.01


@pytest.fixture
def needed_s(monkeypatch):
    """Node -> how long its Redis takes to answer. n1 is the primary."""
    delays = {"n1": 3 * USUAL_S, "n2": 3 * USUAL_S}

    async def ask(access, *words, sentinel=False):
        if access.timeout_s < delays[access.node.name]:
            await asyncio.sleep(access.timeout_s)
            raise sb.Indefinite("timeout")
        return ["master" if access.node.name == "n1" else "slave"]

    monkeypatch.setattr(topology, "ask", ask)
    monkeypatch.setattr(topology, "ROLE_TIMEOUT_S", USUAL_S)
    monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "5")
    return delays


async def test_the_slowdown_applies_to_role_queries(needed_s):
    assert (await topology.locate_primary(ACCESS)).name == "n1"
    assert await filter_servers(SITE, {}, USUAL_S, topology.ask) == SITE.nodes


async def test_nodes_that_are_too_slow_are_reported_as_such(needed_s):
    needed_s.update(n1=1, n2=1)
    with pytest.raises(sb.Definite, match="no node answered in time"):
        await topology.locate_primary(ACCESS)


async def test_one_silent_node_is_named_and_not_waited_for(needed_s):
    needed_s["n2"] = 0
    with pytest.raises(sb.Definite, match=r"n1.*in time"):
        await topology.locate_primary(ACCESS)
