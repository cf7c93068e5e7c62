"""One Sentinel that may still know a former primary is enough, whichever it is."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.redis import Redis, topology
from splitbrain.targets.redis.forgotten import find_forgotten_primaries

NODES = [Node(f"n{index + 1}", index) for index in range(3)]
SITE = SimpleNamespace(nodes=NODES, address=lambda node: f"10.0.0.{node.index + 1}")


@pytest.mark.parametrize(("first_sentinels_replica", "forgotten"), [("10.0.0.3", NODES[:1]), ("10.0.0.1", []), (None, [])])
async def test_each_sentinel_must_show_a_list_without_it(monkeypatch, first_sentinels_replica, forgotten):
    async def ask(access, *words, sentinel=False):
        if words == ("ROLE",):
            return ["slave", "10.0.0.2", 6379, "connected", 0] if access.node.name == "n3" else ["master"]
        if words[1] != "SLAVES":
            return [["name", "main", "ip", "10.0.0.2", "config-epoch", "1", "num-other-sentinels", "2", "num-slaves", "1"]]
        replica = first_sentinels_replica if access.node.name == "n1" else "10.0.0.3"
        if replica is None:
            raise ConnectionResetError
        return [["ip", replica]]

    monkeypatch.setattr(topology, "ask", ask)
    assert await find_forgotten_primaries(SITE, read_target_options(Redis, {"topology": "sentinel"})) == forgotten
