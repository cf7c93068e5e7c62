"""A round of checks on many nodes asks each node for its role once, and never uses an answer from before the round."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.run.recovery.final_wait import wait_until_in_sync
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target
from splitbrain.targets.joint_search import search_jointly
from splitbrain.targets.redis import topology


@pytest.mark.parametrize("count", [3, 30])
async def test_the_wait_for_replicas_asks_each_redis_for_its_role_once(monkeypatch, count):
    roles_asked = Counter()

    async def ask(access, *words, sentinel=False):
        role = "master" if access.node.name == "n0" else "slave"
        if words == ("ROLE",):
            roles_asked[access.node.name] += 1
            return [role]
        offset = 5 if access.node.name == "n2" else 7
        return f"role:{role}\nmaster_link_status:up\nmaster_replid:a\nmaster_repl_offset:7\nslave_repl_offset:{offset}"

    monkeypatch.setattr(topology, "ask", ask)
    target = make_target(Plan("redis"))
    site = SimpleNamespace(nodes=[sb.Node(f"n{index}", index) for index in range(count)])
    wait = await wait_until_in_sync(target, [sb.Access(node, site, target.opt, 2.0) for node in site.nodes], 0.0, print)
    assert list(wait.behind) == ["n2"]
    assert roles_asked == {node.name: 1 for node in site.nodes}


class SlowSearch:
    """Notes the primary when it begins, and returns that once it is released."""

    def __init__(self):
        self.primary, self.began, self.released = "n1", asyncio.Event(), asyncio.Event()

    async def __call__(self, site, options):
        seen = self.primary
        self.began.set()
        await self.released.wait()
        return seen


async def test_a_caller_does_not_join_a_search_that_has_begun():
    search, options = SlowSearch(), {}
    early = asyncio.create_task(search_jointly(search, None, options))
    await search.began.wait()
    search.primary = "n2"
    late = asyncio.create_task(search_jointly(search, None, options))
    search.released.set()
    assert await asyncio.gather(early, late) == ["n1", "n2"]


async def test_a_caller_that_gives_up_leaves_the_search_to_the_others():
    search, options = SlowSearch(), {}
    impatient, patient = (asyncio.create_task(search_jointly(search, None, options)) for _ in range(2))
    await search.began.wait()
    impatient.cancel()
    search.released.set()
    assert await patient == "n1"
