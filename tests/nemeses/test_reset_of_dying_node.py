"""A container that is killed during a reset takes its network namespace with it. Files stand in for the namespaces."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain.nemeses.agent.links import resets
from splitbrain.nemeses.agent.network.ports import Port

PAIRS = [("n1", "n2"), ("n1", "n3"), ("n2", "n3")]


@pytest.fixture
def places(tmp_path, monkeypatch):
    """Three nodes, with one connection between n1 and n3."""
    connections = {resets.TcpConnection("n1", 1, "n3", 2)}
    monkeypatch.setattr(resets, "ports_of", lambda netns: {Path(netns).read_text(): Port(netns, 1, b"")} if netns else {})
    monkeypatch.setattr(resets, "established_connections", lambda netns: connections)
    monkeypatch.setattr(resets.ResetExchange, "run", lambda self: connections.difference_update(self.ends))
    monkeypatch.setattr(resets, "Topology", lambda: Mock(list_published=lambda node: []))
    for node in ("n1", "n2", "n3"):
        (tmp_path / node).write_text(node)
    return {path.name: {"netns": str(path), "addresses": []} for path in tmp_path.glob("n?")}


def test_the_surviving_nodes_are_reset(places):
    Path(places["n2"]["netns"]).unlink()
    evidence = resets.Resets().reset(PAIRS, places)
    assert evidence["in_place"] and evidence["exercised"] and evidence["connections"] == 1


def test_another_error_is_not_hidden(places, monkeypatch):
    Path(places["n2"]["netns"]).unlink()
    monkeypatch.setattr(resets.ResetExchange, "run", Mock(side_effect=PermissionError))
    with pytest.raises(PermissionError):
        resets.Resets().reset(PAIRS, places)
