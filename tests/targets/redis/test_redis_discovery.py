"""How a client finds the primary while the Sentinels are silent, or name an outdated address."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.containers import Instance
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.targets.redis import Redis, topology


async def test_only_a_client_that_never_reached_a_sentinel_does_without(monkeypatch):
    async def ask(access, *words, sentinel=False):
        if sentinel and not is_up:
            raise ConnectionRefusedError
        return [["ip", "10.0.0.1"]] if sentinel else ["master"]

    monkeypatch.setattr(topology, "ask", ask)
    node = Node("n1", 0)
    site = SimpleNamespace(nodes=[node], address=lambda _: "10.0.0.1")
    access = Access(node, site, read_target_options(Redis, {"topology": "sentinel"}), 1.0, session={})
    is_up = False
    assert await topology.locate_primary(access) == node
    is_up = True
    assert await topology.locate_primary(access) == node
    is_up = False
    with pytest.raises(Definite):
        await topology.locate_primary(access)


async def test_a_client_goes_to_the_server_that_now_has_the_sentinels_address(monkeypatch):
    async def ask(access, *words, sentinel=False):
        return [["ip", "10.0.0.1"]] if sentinel else ["master" if access.node == first else "slave"]

    monkeypatch.setattr(topology, "ask", ask)
    first, second = (Node(f"n{n}", n - 1, instance=Instance("Redis", addresses=(f"10.0.0.{n}",))) for n in (1, 2))
    sentinel = Node("n3", 2, instance=Instance("Redis", serves=False, ports={"sentinel": 26379}))
    site = SimpleNamespace(
        nodes=[first, second, sentinel], address=lambda node: present[node.name], list_addresses=lambda node: [present[node.name]]
    )
    access = Access(first, site, read_target_options(Redis, {"topology": "sentinel"}), 1.0, session={})
    present = {"n1": "10.0.0.2", "n2": "10.0.0.1"}
    assert await topology.locate_primary(access) == second
    present = {"n1": "10.0.0.9", "n2": "10.0.0.2"}
    with pytest.raises(Definite, match=r"10\.0\.0\.1"):
        await topology.locate_primary(access)
