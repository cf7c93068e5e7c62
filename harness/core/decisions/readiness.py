"""Waits until every node serves requests: before the run begins, and after all faults are healed.

Results without a working node would mean nothing, and a node that does not recover is a finding. The target's `ready` probes a node, and
the cluster tells whether its service still runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

from splitbrain.harness.core.decisions.followers import ask_ready, learn_starting_refusals
from splitbrain.harness.core.decisions.node_roles import get_non_target_nodes, list_serving_nodes, make_target_site
from splitbrain.harness.core.decisions.overload import is_wait_spoiled
from splitbrain.harness.core.error_words import explain_error, reword_op_error
from splitbrain.harness.core.errors import LostError, SetupError, SplitbrainError
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.recovery import EXITED, Awaiting, NotRecovered
from splitbrain.harness.core.protocols.cluster import Cluster
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import BASE_OPTIONS, Target
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.deadlines import Deadline, Scale, measure_slowdown, scale_limit
from splitbrain.harness.core.util.log_tail import quote_log
from splitbrain.harness.core.util.user_code import PROGRAMMING_ERRORS, call_hook, describe_hook_bug, to_user_error

T = TypeVar("T")
POLL_INTERVAL_S = 0.1
RETRY_INTERVAL_S = 0.5
RESTART_GRACE_S = 15.0  # for the run to start a server again that has given up its start by design
LAST_TRY_S = 2.0  # the time limit of the extra probe in `find_still_down`
PROBE_TIMEOUT_S = 5.0  # timeout of one attempt, since a paused or isolated node does not answer
ANNOUNCE_AFTER_S, ANNOUNCE_EVERY_S = 2.0, 15.0  # when the user is told which nodes have not recovered yet
RETURNED = "`ready` returned"  # like EXITED, it begins a reply that a longer wait would not change
EXITED_HINT = "read that log, and check the service's command and files"


async def await_ready(target: Target, cluster: Cluster, access: Callable[[str], Access], folder: Path) -> None:
    """Wait until all nodes are ready. After the target's `ready_timeout`, raise SetupError with a node's last reply."""
    deadline = start_ready_timeout(target)
    learner = asyncio.create_task(learn_starting_refusals(target, lambda: list(map(access, list_serving_nodes(target, cluster)))))
    try:
        not_ready = await _poll_all(target, cluster, access, deadline)
    finally:
        learner.cancel()
    if not_ready:
        limit_s = round(deadline.limit_s, 3)
        # A service that has exited is the likeliest reason why the others wait.
        node, (last_reply, tries) = min(not_ready.items(), key=lambda each: not each[1][0].startswith(EXITED))
        others = f" (nor were {', '.join(name for name in not_ready if name != node)})" if len(not_ready) > 1 else ""
        problem = f"{node} was not ready within {limit_s:g} s{others}: {last_reply}, {tries} attempts"
        hint = f"read that log; on a slow machine try -o ready_timeout={2 * limit_s:g}"
        if last_reply.startswith(EXITED):
            problem, hint = f"{node} was never ready{others}: {last_reply}", EXITED_HINT
        elif last_reply.startswith(RETURNED):
            hint = "`ready` must return None once the node serves; until then it returns a string that says why not, or raises"
        raise SetupError(problem + quote_log(folder / "logs", node), f"nothing was run, the logs are in {folder / 'logs' / node}", hint)


async def retry_hook(target: Target, name: str, cluster: Cluster, folder: Path) -> None:
    """Call a hook such as `form_cluster` or `set_up` until it succeeds. After `ready_timeout`, raise SetupError with its last error.

    If every service has exited, raise at once.
    """
    if getattr(type(target), name, None) in (None, getattr(Target, name, None)):
        return
    deadline, last_error = start_ready_timeout(target), "it did not return"
    had_all_exited = False
    while deadline.left():
        try:
            await deadline.run(call_hook(getattr(target, name), make_target_site(cluster)))
        except SplitbrainError:
            raise
        except Exception as error:  # a node may still be starting
            if describe_hook_bug(name, error):
                raise
            last_error = str(error) or last_error
            exits = await _find_exits(cluster)
            have_all_exited = bool(exits) and len(exits) == len(make_target_site(cluster).nodes)
            if have_all_exited and had_all_exited:  # twice in a row, since a restart policy may bring them back
                break
            had_all_exited = have_all_exited
            await asyncio.sleep(RETRY_INTERVAL_S)
        else:
            return
    if exits := await _find_exits(cluster):
        node, *others = exits
        also = f" ({', '.join(others)} exited too)" if others else ""
        problem = f"{target.name}'s {name} did not succeed ({last_error}): {node} exited with code {exits[node]}{also}"
        logs = folder / "logs"
        raise SetupError(problem + quote_log(logs, node), f"nothing was run, the logs are in {logs / node}", EXITED_HINT)
    raise SetupError(
        f"{target.name}'s {name} did not succeed within {deadline.limit_s:g} s: {last_error}",
        f"nothing was run, the logs are in {folder / 'logs'}",
        f"read those logs; on a slow machine try -o ready_timeout={2 * deadline.limit_s:g}",
    )


async def _find_exits(cluster: Cluster) -> dict[str, int]:
    """Return node -> exit code, for the target's nodes whose service is known to have exited."""
    exits = {}
    for node in make_target_site(cluster).nodes:
        with contextlib.suppress(SplitbrainError, OSError):  # the hook's own error says more
            status = await cluster.status(node.name)
            if not status.running and status.exit_code is not None:
                exits[node.name] = status.exit_code
    return exits


async def await_node(target: Target, cluster: Cluster, access: Access, limit_s: float) -> str:
    """Wait until one node is ready. Return "", or its last reply if the time limit passes."""
    result = await _poll_until_ready(target, cluster, access, Deadline(limit_s, fixed=not has_default_timeout(target)))
    return "" if result is None else result[0]


async def await_recovery(
    target: Target,
    cluster: Cluster,
    access: Callable[[str], Access],
    events: EventSink,
    logs: Path | None = None,
    grace_s: float | None = None,
    scale: Scale | None = None,
) -> list[NotRecovered]:
    """Wait for all nodes after the heal. For each that is not ready, emit and return a `not-recovered` event with its last log line.

    With `grace_s`, give up once a majority of the nodes has been gone for that long, since the others cannot elect a primary.
    `scale` is as for `Deadline`.
    """
    deadline = start_ready_timeout(target, scale)
    awaited: dict[str, str] = {}
    announcer = asyncio.create_task(_announce_awaited(awaited, deadline, events))
    try:
        not_ready = await run_while_majority_lives(_poll_all(target, cluster, access, deadline, awaited), cluster, grace_s)
    finally:
        announcer.cancel()
    if not_ready is None:
        exits = await _find_exits(cluster)
        causes = {node: f"{EXITED} {exits[node]}" if node in exits else "most other nodes have exited" for node in awaited}
        not_ready = {node: (f"{causes[node]} ({reply})", 0) for node, reply in awaited.items()}
    left_s = deadline.left() if not_ready else 0.0  # the wait ends early if all that are down have exited
    waited_s = round(deadline.limit_s - left_s, 1 if left_s else 3)
    down = await find_still_down(target, cluster, access, list(not_ready))  # a node may have come back while its probe was stuck
    unrecovered = [NotRecovered(node, waited_s, not_ready[node][0] + (quote_log(logs, node) if logs else "")) for node in down]
    for event in unrecovered:
        events.emit(event)
    return unrecovered


async def run_while_majority_lives(step: Awaitable[T], cluster: Cluster, grace_s: float | None) -> T | None:
    """Return the step's result, or cancel it and return None once most nodes have been gone for `grace_s`. None sets no such limit."""
    if grace_s is None:
        return await step
    task, grace = asyncio.ensure_future(step), Deadline(grace_s)
    try:
        while True:
            await asyncio.wait([task], timeout=RETRY_INTERVAL_S)
            if task.done():
                return task.result()
            if 2 * len(await _find_exits(cluster)) <= len(make_target_site(cluster).nodes):  # a restart policy may bring them back
                grace = Deadline(grace_s)
            elif not grace.left():
                return None
    finally:
        task.cancel()


async def _announce_awaited(awaited: Mapping[str, str], deadline: Deadline, events: EventSink) -> None:
    """Emit an event `awaiting` for each node that is not ready, with its last reply; again only if more than its numbers change."""
    announced: set[tuple[str, str]] = set()
    await asyncio.sleep(ANNOUNCE_AFTER_S)
    while True:
        for node, reply in awaited.items():
            gist = (node, re.sub(r"\d+", "", reply))
            if gist not in announced:
                announced.add(gist)
                says = f"waiting for {node} (up to {deadline.limit_s:.0f} s): {' '.join(reply.split())}"
                events.emit(Awaiting(node, says))
        await asyncio.sleep(ANNOUNCE_EVERY_S)


async def find_still_down(target: Target, cluster: Cluster, access: Callable[[str], Access], nodes: Sequence[str]) -> list[str]:
    """Probe these nodes once more, briefly, and return those that are not ready."""
    deadline = Deadline(min(LAST_TRY_S, float(target.opt["ready_timeout"]) / 10), fixed=not has_default_timeout(target))
    answers = await asyncio.gather(*(_poll_until_ready(target, cluster, access(node), deadline) for node in nodes))
    return [node for node, answer in zip(nodes, answers, strict=True) if answer is not None]


def start_ready_timeout(target: Target, scale: Scale | None = None) -> Deadline:
    """Start the deadline for readiness. The default grows with the machine's load; one that the user set does not."""
    return Deadline(float(target.opt["ready_timeout"]), fixed=not has_default_timeout(target), scale=scale)


def scale_wait(events: Events, start_ns: int, limit_s: float) -> float:
    """Return the limit of a long wait. The load at its very end says nothing about the rest, unless overloads have spoiled that."""
    is_spoiled = is_wait_spoiled(events, start_ns, start_ns + limit_s * 1e9)
    return limit_s * measure_slowdown(ignores_bursts=not is_spoiled)


def has_default_timeout(target: Target) -> bool:
    option = target.options.get("ready_timeout", BASE_OPTIONS["ready_timeout"])
    return bool(target.opt.get("ready_timeout") == option.default)


async def _poll_all(
    target: Target, cluster: Cluster, access: Callable[[str], Access], deadline: Deadline, awaited: dict[str, str] | None = None
) -> dict[str, tuple[str, int]]:
    """Poll all nodes until each is ready or the time is up. Return node -> (last reply, tries) for those that are not."""
    results = await asyncio.gather(*(_poll_until_ready(target, cluster, access(node.name), deadline, awaited) for node in cluster.nodes))
    return {node.name: result for node, result in zip(cluster.nodes, results, strict=True) if result is not None}


async def _poll_until_ready(
    target: Target, cluster: Cluster, access: Access, deadline: Deadline, awaited: dict[str, str] | None = None
) -> tuple[str, int] | None:
    """Poll one node. Return None once it is ready, or (its last reply, tries) if time runs out or its service has exited.

    Until it is ready, `awaited` maps the node to its last reply.
    """
    if access.node.name in get_non_target_nodes(cluster):
        return None
    awaited = {} if awaited is None else awaited
    awaited[access.node.name] = "it has not answered yet"
    last_reply, tries = "it was never probed", 0
    may_start_again = access.node.instance is not None and bool(access.node.instance.early_exits)
    restart = Deadline(RESTART_GRACE_S)
    while left_s := deadline.left():
        tries += 1
        limit_s = min(scale_limit(PROBE_TIMEOUT_S), max(0.1, left_s))
        try:
            answer = await asyncio.wait_for(ask_ready(target, access), limit_s)
        except TimeoutError:  # a last try that was cut short is less informative than the one before
            answer = last_reply if tries > 1 and limit_s < PROBE_TIMEOUT_S else "it did not answer"
        except SetupError:
            raise  # waiting is useless
        except Exception as error:  # the target's probe may fail in any way; its error is shown
            user_error = to_user_error(error)
            if user_error is not None and isinstance(error, PROGRAMMING_ERRORS):
                raise user_error from error
            answer = user_error.seen if user_error is not None else explain_error(error)
        if answer is None:
            del awaited[access.node.name]
            return None
        last_reply = reword_op_error(answer) if isinstance(answer, str) else f"{RETURNED} {mask(repr(answer))[:80]}"
        awaited[access.node.name] = last_reply
        status = None
        try:
            status = await cluster.status(access.node.name)
        except LostError as error:  # it cannot recover, so stop waiting
            return f"{error.seen} ({last_reply})", tries
        except Exception:
            pass
        if status is None or status.running or status.exit_code is None:
            restart = Deadline(RESTART_GRACE_S)
        elif tries > 3 and not (may_start_again and restart.left()):
            return f"{EXITED} {status.exit_code} ({last_reply})", tries
        await asyncio.sleep(POLL_INTERVAL_S)
    return last_reply, tries
