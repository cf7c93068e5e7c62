"""How a client finds the primary while the Sentinels are silent."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.target import Access, Node
from splitbrain.harness.core.target_loading import read_target_options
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
