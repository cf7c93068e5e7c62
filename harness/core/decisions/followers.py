"""Supports systems in which only the leader serves clients, and a follower answers "not the leader".

A client says so by raising `NotLeader`. One that raises a plain `Definite` is recognized by what the healthy system does: one node serves,
and all others refuse. Only the refusals seen then count as a follower's, so a node that a fault has broken is not excused.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Sequence

from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.errors import Definite, NotLeader, summarize_error
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook

# At the start, nodes also refuse because they are slow. So a refusal must last, and must be about their role.
STARTING_POLL_S, STARTING_POLLS = 1.0, 4
ROLE_WORDS = re.compile(r"leader|primary|master|follower|moved|redirect|\b(307|421)\b", re.I)
VARYING_WORD = re.compile(r"(?<![\w.-])(?!\d{3}(?![\w.-]))[\w.-]*\d[\w.-]*")  # a word with a digit, except an HTTP status


def is_built_in(target: Target) -> bool:
    """Return whether Splitbrain has the target's client, and not a user's class, program or system file."""
    module = type(target).__module__
    is_adapter = module.startswith(("splitbrain.targets.program", "splitbrain.targets.system_file"))
    return module.startswith("splitbrain.targets.") and not is_adapter


def generalize_refusal(error: str) -> str:
    """Return an error without the names, addresses and terms that change with the leader."""
    return VARYING_WORD.sub("#", error)


async def ask_ready(target: Target, access: Access) -> str | None:
    """Call the target's `ready`. A node that refuses as a follower is ready if another one serves."""
    try:
        return await call_hook(target.ready, access)
    except Definite as error:
        is_follower = isinstance(error, NotLeader) or generalize_refusal(summarize_error(error)) in target.run_facts.follower_refusals
        if not is_follower:
            raise
        if await _is_another_serving(target, access):
            return None
        return f"no node serves as the leader ({explain_error(error)})"


async def _is_another_serving(target: Target, access: Access) -> bool:
    others = [node for node in access.site.nodes if node.name != access.node.name and target.serves(node)]
    probes = [asyncio.create_task(_probe(target, access._replace(node=node))) for node in others]
    try:
        for probe in asyncio.as_completed(probes):  # a paused node must not hold up the leader's answer
            if await probe is None:
                return True
        return False
    finally:
        for task in probes:
            task.cancel()


async def _probe(target: Target, access: Access) -> str | Exception | None:
    try:
        return await asyncio.wait_for(call_hook(target.ready, access), scale_limit(access.timeout_s))
    except Exception as error:  # the target's probe may fail in any way
        return error


async def learn_starting_refusals(target: Target, accesses: Callable[[], Sequence[Access]]) -> None:
    """Set `follower_refusals` once `ready` has long succeeded on one node, and been refused by all others. Cancel it otherwise."""
    if is_built_in(target):
        return
    polls = 0
    refusals: list[str] = []
    while polls < STARTING_POLLS:
        await asyncio.sleep(STARTING_POLL_S)
        answers = await asyncio.gather(*(_probe(target, access) for access in accesses()))
        refusals = [summarize_error(each) for each in answers if isinstance(each, Definite) and ROLE_WORDS.search(str(each))]
        has_one_leader = None in answers and len(refusals) == len(answers) - 1
        polls = polls + 1 if has_one_leader else 0
    target.run_facts = target.run_facts._replace(follower_refusals=frozenset(map(generalize_refusal, refusals)))
