"""A former primary is called forgotten only if the Sentinels' answers leave no doubt."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.run.watchers.absent_node import AbsentNode
from splitbrain.targets.redis import Redis, topology

NODES = [Node(f"n{index + 1}", index) for index in range(3)]
SITE = SimpleNamespace(nodes=NODES, address=lambda node: f"10.0.0.{node.index + 1}")
AFTER_FAILOVER = {"name": "main", "ip": "10.0.0.2", "config-epoch": "1", "num-other-sentinels": "2", "replicas": ["10.0.0.3"]}


async def ask_readiness(monkeypatch, last_sentinel):
    """Return each node's problem. n1 and n2 claim to be primary, and the first two Sentinels have dropped n1."""

    async def ask(access, *words, sentinel=False):
        if words == ("ROLE",):
            return ["slave", "10.0.0.2", 6379, "connected", 0] if access.node.name == "n3" else ["master"]
        view = last_sentinel if access.node.name == "n3" else AFTER_FAILOVER
        if view is None:
            raise ConnectionRefusedError
        if words[1] == "SLAVES":
            return [["ip", address] for address in view["replicas"]]
        return [["num-slaves", str(len(view["replicas"])), *(word for pair in view.items() for word in pair)]]

    monkeypatch.setattr(topology, "ask", ask)
    target = Redis(read_target_options(Redis, {"topology": "sentinel"}))
    return [await target.check_ready(Access(node, SITE, target.opt, 1.0)) for node in NODES]


def is_lasting(problem):
    node = AbsentNode(frozenset(), None)
    node.note(problem or "", [])
    error = node.find_repeated_error()
    return error is not None and error.is_lasting


async def test_only_the_forgotten_primary_is_broken(monkeypatch):
    forgotten, *others = await ask_readiness(monkeypatch, AFTER_FAILOVER)
    assert is_lasting(forgotten)
    assert others == [None, None]


@pytest.mark.parametrize(
    "last_sentinel",
    [
        pytest.param(None, id="silent"),
        pytest.param(AFTER_FAILOVER | {"replicas": ["10.0.0.1"]}, id="knows it"),
        pytest.param(AFTER_FAILOVER | {"ip": "10.0.0.1"}, id="follows it"),
        pytest.param(AFTER_FAILOVER | {"replicas": ["announced.example"]}, id="unknown address"),
        pytest.param(AFTER_FAILOVER | {"num-other-sentinels": "3"}, id="a Sentinel outside the run"),
        pytest.param(AFTER_FAILOVER | {"config-epoch": "0"}, id="no failover yet"),
    ],
)
async def test_no_node_is_given_up_while_a_sentinel_may_demote_it(monkeypatch, last_sentinel):
    assert not any(map(is_lasting, await ask_readiness(monkeypatch, last_sentinel)))
