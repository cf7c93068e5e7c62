"""Waits until every node serves, before the run begins and after everything was healed.

Why it exists  results without a working node would prove nothing; and a node that does not recover is a finding.
Relies on      the target for a node's answer as text, and the cluster for whether its service still runs.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from splitbrain.harness.cluster import Cluster
from splitbrain.harness.errors import LostError, SetupError
from splitbrain.harness.serving import apart
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.target import Access, Target
from splitbrain.harness.user_code import CERTAIN, asked, mistake

ASK_EVERY_S = 0.1
LAST_TRY_S = 2.0
ANSWER_LIMIT_S = 5.0  # timeout of one attempt, since a paused or isolated node does not answer


async def await_ready(target: Target, cluster: Cluster, access: Callable[[str], Access], folder: Path) -> None:
    """All nodes ready within the target's `ready_timeout`, or a SetupError with each node's answer."""
    limit_s = float(target.opt["ready_timeout"])
    waiting = await _not_ready(target, cluster, access, limit_s)
    if waiting:
        node, (says, tries) = next(iter(waiting.items()))
        others = f" (nor were {', '.join(list(waiting)[1:])})" if len(waiting) > 1 else ""
        raise SetupError(
            f"{node} was not ready within {limit_s:g} s{others}: {says}, {tries} tries",
            f"nothing was run, the logs are in {folder / 'logs' / node}",
            f"read that log; on a slow machine try -o ready_timeout={2 * limit_s:g}",
        )


async def await_node(target: Target, cluster: Cluster, access: Access, limit_s: float) -> str:
    """Wait until one node serves: returns "", or its last answer."""
    result = await _until_ready(target, cluster, access, time.monotonic() + limit_s)
    return "" if result is None else result[0]


async def recovered(target: Target, cluster: Cluster, access: Callable[[str], Access], events: EventLog) -> list[dict[str, Any]]:
    """The nodes that do not serve after the heal; each is emitted as `not-recovered`."""
    limit_s = float(target.opt["ready_timeout"])
    waiting = await _not_ready(target, cluster, access, limit_s)
    deadline = time.monotonic() + min(LAST_TRY_S, limit_s / 10)  # a node may have come back while a question from before waited in vain
    again = await asyncio.gather(*(_until_ready(target, cluster, access(node), deadline) for node in waiting))
    waiting = {node: waiting[node] for node, result in zip(waiting, again, strict=True) if result is not None}
    lost = [{"node": node, "waited_s": limit_s, "says": says} for node, (says, _) in waiting.items()]
    for fields in lost:
        events.emit("not-recovered", fields)
    return lost


async def _not_ready(target: Target, cluster: Cluster, access: Callable[[str], Access], limit_s: float) -> dict[str, tuple[str, int]]:
    """Poll all nodes until each is ready or the time is up: node -> (its last answer, tries)."""
    deadline = time.monotonic() + limit_s
    results = await asyncio.gather(*(_until_ready(target, cluster, access(node.name), deadline) for node in cluster.nodes))
    return {node.name: result for node, result in zip(cluster.nodes, results, strict=True) if result is not None}


async def _until_ready(target: Target, cluster: Cluster, access: Access, deadline: float) -> tuple[str, int] | None:
    if access.node.name in apart(cluster):
        return None
    says, tries = "it was never asked", 0
    while time.monotonic() < deadline:
        tries += 1
        limit_s = min(ANSWER_LIMIT_S, max(0.1, deadline - time.monotonic()))
        try:
            answer = await asyncio.wait_for(asked(target.ready, access), limit_s)
        except TimeoutError:  # a last try that was cut short says less than the one before
            answer = says if tries > 1 and limit_s < ANSWER_LIMIT_S else "it did not answer"
        except SetupError:
            raise  # waiting is useless
        except Exception as error:  # the target's probe may fail in any way; its error is shown
            users = mistake(error)
            if users is not None and isinstance(error, CERTAIN):
                raise users from error
            answer = users.seen if users is not None else f"{type(error).__name__}: {error}"
        if answer is None:
            return None
        says = answer
        status = None
        try:
            status = await cluster.status(access.node.name)
        except LostError as error:  # it cannot recover, so stop waiting
            return f"{error.seen} ({says})", tries
        except Exception:
            pass
        if status is not None and not status.running and status.exit_code is not None and tries > 3:
            return f"its service ended with code {status.exit_code} ({says})", tries
        await asyncio.sleep(ASK_EVERY_S)
    return says, tries
