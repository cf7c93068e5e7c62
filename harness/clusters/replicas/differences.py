"""Asks each node for its own data and finds the keys that differ.

A database can answer every read correctly while its nodes hold different data, which the next fault may expose. The client must have the
capability `Replica`, whose `dump` returns equal JSON for equal replicas. All nodes are asked at the same time, with a timeout.

A key is compared among the nodes that should hold it (`Target.holders`), and a node that lacks it is behind. If the target does not define
holders, missing keys are ignored and only different values count, unless it promises identical replicas. Never written and deleted both
count as null. Lists are compared by element, so that only the missing elements of a growing set count.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Future
from functools import partial
from itertools import filterfalse
from threading import Thread
from typing import Any, NamedTuple, TypeVar

import msgspec

from splitbrain.harness.clusters.backends.damaged_files import escape_file_name
from splitbrain.harness.core.decisions.leader_groups import list_node_names
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.replicas import Difference, Dump, canonical_json
from splitbrain.harness.core.protocols.capabilities import Replica, client_of, is_blocking, missing
from splitbrain.harness.core.protocols.site import Access, Node
from splitbrain.harness.core.protocols.target import Target

T = TypeVar("T")
MAX_LISTED_ELEMENTS, MAX_VALUE_CHARS = 5, 60  # number of elements, and characters of a value, in the output
SCALAR_TYPES = {int, str}  # two values of the same one of these types are equal exactly if their JSON is


class ReplicaSnapshot(NamedTuple):
    """The result of asking all nodes once: their data, and for each unresponsive node the reason (`silent`)."""

    dumps: Mapping[str, Dump]
    silent: Mapping[str, str]


def can_dump_replicas(target: Target) -> bool:
    """Return whether the target's client can dump its own node's data."""
    return not missing(target.client_class(), Replica)


async def snapshot_replicas(target: Target, accesses: Sequence[Access], prefix: str, limit_s: float) -> ReplicaSnapshot:
    """Ask all nodes in parallel for their keys under a prefix, with a timeout for each."""

    async def ask(access: Access) -> Dump | str:
        dump_task = asyncio.ensure_future(_dump(target, access, prefix))
        dump_task.add_done_callback(lambda task: task.cancelled() or task.exception())  # or asyncio warns about abandoned tasks
        try:
            if not (await asyncio.wait({dump_task}, timeout=limit_s))[0]:
                return f"no answer within {limit_s:g} s"
            return dump_task.result()
        except Exception as error:  # any error of any client counts as no answer
            return explain_error(error)
        finally:
            dump_task.cancel()  # do not wait for it: closing the client of a silent node may take as long as asking it

    answers = dict(zip([access.node.name for access in accesses], await asyncio.gather(*map(ask, accesses)), strict=True))
    return ReplicaSnapshot(
        {node: answer for node, answer in answers.items() if not isinstance(answer, str)},
        {node: answer for node, answer in answers.items() if isinstance(answer, str)},
    )


async def _dump(target: Target, access: Access, prefix: str) -> Dump:
    client = target.client(access)
    blocking, client = is_blocking(type(client)), client_of(client, Replica)
    if blocking:
        dump = await _run_in_daemon_thread(lambda: _dump_blocking(client, prefix))
    else:
        try:
            await _maybe_await(client.open())
            dump = await _maybe_await(client.dump(prefix))
        finally:
            await _maybe_await(client.close())
    if not isinstance(dump, Mapping):
        raise TypeError(f"dump must return a mapping, not {format_short_json(dump)}")
    by_key = {str(key): value for key, value in dump.items()}
    msgspec.json.encode(by_key, enc_hook=str)  # data that is not JSON can be neither compared nor shown, so it counts as no answer
    return by_key


def _dump_blocking(client: Any, prefix: str) -> Any:
    try:
        client.open()
        return client.dump(prefix)
    finally:
        client.close()


async def _maybe_await(value: Awaitable[Any] | Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def _run_in_daemon_thread(work: Callable[[], T]) -> T:
    """Run in a daemon thread, so that a call that never returns does not block this process, not even its exit."""
    done: Future[T] = Future()

    def run() -> None:
        done.set_running_or_notify_cancel()
        try:
            done.set_result(work())
        except Exception as error:
            done.set_exception(error)

    Thread(target=run, daemon=True).start()
    return await asyncio.wrap_future(done)


def find_differences(dumps: Mapping[str, Dump], target: Target, nodes: Sequence[Node]) -> list[Difference]:
    """Return the keys that differ between the dumps, sorted. `nodes` lists all nodes of the cluster, whether or not they answered."""
    differences = []
    # Compare each key among the nodes that should hold it. An empty list counts as null, like a missing key.
    for key in sorted(set().union(*dumps.values()) - _find_equal_keys([*dumps.values()])):
        declared = target.holders(key, nodes)
        holders = None if declared is None else list_node_names(declared)
        if holders is None and target.identical_replicas:
            holders = list(dumps)
        values = {node: dump.get(key) for node, dump in dumps.items() if (key in dump if holders is None else node in holders)}
        if len({canonical_json(None if value == [] else value) for value in values.values()}) > 1:
            differences.append(_build_difference(key, values))
    return differences


def _find_equal_keys(dumps: Sequence[Dump]) -> set[str]:
    """Return the keys whose int or str value is equal on all nodes. This fast path covers nearly all keys of a large database."""
    first, *others = dumps or [{}]
    scalars = [(key, value) for key, value in first.items() if type(value) in SCALAR_TYPES]
    return {key for key, value in scalars if all(type(dump.get(key)) is type(value) and dump[key] == value for dump in others)}


def _build_difference(key: str, values: dict[str, Any]) -> Difference:
    if not all(isinstance(value, list | None) for value in values.values()):
        return Difference(key, values)
    lists = {node: value or [] for node, value in values.items()}
    kinds = set().union(*(map(type, value) for value in lists.values()))
    identities = list if len(kinds) == 1 and kinds <= SCALAR_TYPES else partial(map, canonical_json)  # comparing large sets must be fast
    # Index each list by its elements' identities (the element or its JSON). A node lacks those of the union that it does
    # not have.
    elements = {node: dict(zip(identities(value), value, strict=True)) for node, value in lists.items()}
    all_elements = {identity: element for node_elements in elements.values() for identity, element in node_elements.items()}
    lacks = {
        node: [all_elements[identity] for identity in filterfalse(node_elements.__contains__, all_elements)]
        for node, node_elements in elements.items()
    }
    if lacks := {node: absent for node, absent in lacks.items() if absent}:
        return Difference(key, lacks=lacks, behind={node: len(lacks.get(node, ())) for node in lists})
    return Difference(key, values)  # the same elements in a different order, or with duplicates


def format_difference(difference: Difference) -> str:
    """Describe a difference in one line."""
    parts = [f"{node} {format_missing_elements(difference, node)}" for node in difference.lacks]
    by_value: dict[str, list[str]] = {}
    for node, value in difference.values.items():
        by_value.setdefault(format_short_json(value), []).append(node)
    parts += [f"{value} on {', '.join(nodes)}" for value, nodes in by_value.items()]
    return f"{escape_file_name(difference.key)}: {'; '.join(parts)}"


def format_missing_elements(difference: Difference, node: str) -> str:
    """Describe the elements that a node's list lacks, listing the first few."""
    shown = ", ".join(map(format_short_json, difference.lacks[node][:MAX_LISTED_ELEMENTS])) + (
        ", …" if difference.behind[node] > MAX_LISTED_ELEMENTS else ""
    )
    return f"lacks {difference.behind[node]} ({shown})"


def format_short_json(value: Any) -> str:
    """Format a value as JSON, truncated to MAX_VALUE_CHARS."""
    text = canonical_json(value).decode()
    return text if len(text) <= MAX_VALUE_CHARS else f"{text[: MAX_VALUE_CHARS - 1]}…"
