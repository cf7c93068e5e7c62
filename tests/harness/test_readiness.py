"""A node is called not recovered only if it does not serve when the time is up."""

import asyncio
import time
from types import SimpleNamespace

import pytest

from splitbrain.harness import readiness
from splitbrain.harness.target import Node
from tests.targets import virtual_time


@pytest.mark.parametrize(("back_s", "lost"), [(1, []), (28.8, []), (40, ["n1"])])
def test_a_question_that_a_node_never_answers_does_not_hide_its_return(back_s, lost, monkeypatch):
    node, told = Node("n1", 0, "node"), []
    monkeypatch.setattr(readiness, "apart", lambda cluster: {})

    async def heal():
        back = time.monotonic() + back_s

        async def ready(access):
            if time.monotonic() < back:
                await asyncio.Event().wait()  # this question is never answered

        target = SimpleNamespace(opt={"ready_timeout": 30}, ready=ready)
        events = SimpleNamespace(emit=lambda kind, fields: told.append(fields["node"]))
        await readiness.recovered(target, SimpleNamespace(nodes=[node]), lambda name: SimpleNamespace(node=node), events)

    virtual_time.run(heal)
    assert told == lost
