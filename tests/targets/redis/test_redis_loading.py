"""A Redis that still reads its files is not ready, although it already names its role."""

import asyncio
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.core.decisions.target_loading import load_target_class
from splitbrain.targets.redis import topology


@pytest.mark.parametrize(("loading", "is_ready"), [(1, False), (0, True)])
def test_a_primary_is_ready_once_it_has_loaded(monkeypatch, loading, is_ready):
    async def ask(access, *words):
        return ["master", 0, []] if words[0] == "ROLE" else f"loading:{loading}\r\n"

    monkeypatch.setattr(topology, "ask", ask)
    target, node = load_target_class("redis")({"topology": "single"}), sb.Node("n1", 0)
    reply = asyncio.run(target.ready(sb.Access(node, SimpleNamespace(nodes=[node]), target.opt, 1.0)))
    assert (reply is None) is is_ready
