"""Measures a workload's conditions in a history: whether operations overlapped, reads followed writes, and final reads reached every node.

A *condition* is a situation that must occur for an anomaly to be able to show; workloads declare theirs with the classes of
`conditions.py`. A condition that the run met rarely or never is a *gap*, which the coverage checker reports. Each condition takes one pass
over the operations that it names, and the pass stops as soon as the condition has been met often enough.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from splitbrain.checkers.gaps import Gap, describe_gap
from splitbrain.harness.check.final_reads.final_refusals import find_excused_followers
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.load import ClientsConfigured, FixedLoad, LeaderReads, Via
from splitbrain.harness.core.events.recovery import Retired
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.records.conditions import FinalRead, Overlap, ReadAfterWrite, WorkloadCondition, default_conditions
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.history.history import History

MIN_OCCURRENCES = 5  # a condition that was met less often is mentioned
SAMPLE_LINES = 2000  # if the workload declares no conditions, operation names are taken from this many invocations
NEVER = 1 << 62
MORE_LOAD_HINT = "increase --rate or --time-limit"
MORE_CLIENTS_HINT = "use more clients: --concurrency 2n"
FULL_NAMES = {"r": "read", "w": "write"}
MICRO_OPS = ("r", "w", "append", "send", "poll")


def find_workload_gaps(conditions: Sequence[WorkloadCondition] | None, history: History, context: CheckContext) -> Iterator[Gap]:
    """Yield a gap for each condition that the run met rarely or never. If `conditions` is None, the defaults apply."""
    if conditions is None:
        sample = islice(history.where(history.outline.of_clients(INVOKE)), SAMPLE_LINES)
        conditions = default_conditions(_collect_names(sample))
    threads = next((event.threads for event in context.log.select(ClientsConfigured)), 0)
    for condition in conditions:
        if isinstance(condition, FinalRead):
            if missing_nodes := nodes_without_final(condition.f, 1, history, context):
                yield describe_gap(f"no final {condition.f} succeeded on {', '.join(missing_nodes)}", condition.hint, condition.essential)
            continue
        if isinstance(condition, Overlap):
            ops = _select(history, condition.first, condition.second or condition.first, NEVER)
            count, text, too_few_clients = _count_capped(find_overlaps(ops, condition)), _describe_overlap(condition), threads == 1
        else:
            load_nodes = get_entry_nodes(context) or context.nodes
            only_leader_reads = context.log.has(LeaderReads)
            across_nodes = len(load_nodes) > 1 and not only_leader_reads
            ops = _select(history, condition.writes, condition.reads, final_start(context) if condition.under_load else NEVER)
            count, text = _count_capped(find_reads_after_writes(ops, condition, across_nodes)), _describe_read(condition, across_nodes)
            too_few_clients = 0 < threads < len(load_nodes)
        hint = condition.hint or (MORE_CLIENTS_HINT if too_few_clients else MORE_LOAD_HINT)
        if not count:
            # With a load that the user has fixed, bad luck is only reported; too few clients rule the condition out.
            yield describe_gap(f"no {text}", hint, condition.essential and (too_few_clients or not has_fixed_load(context)))
        elif count < MIN_OCCURRENCES and isinstance(condition, Overlap):
            yield describe_gap(f"only {format_count(count, 'operation')} overlapped a conflicting one", hint)


def get_entry_nodes(context: CheckContext) -> list[str]:
    """Return the nodes of the entry point through which the load went, or [] if it went to the servers."""
    via = context.log.first(Via)
    return list(via.nodes) if via else []


def has_fixed_load(context: CheckContext) -> bool:
    """Return whether the run's command prescribes its load, however small, as Maelstrom's does."""
    return context.log.has(FixedLoad)


def final_start(context: CheckContext) -> int:
    """Return the time at which the final phase began, or NEVER if the run has none."""
    return min((phase.start for phase in context.phases if phase.name == "final"), default=NEVER)


def nodes_without_final(f: str, least: int, history: History, context: CheckContext) -> list[str]:
    """Return the nodes on which `f` succeeded fewer than `least` times in the final phase, except followers that refuse it."""
    outline = history.outline
    per_node = outline.counted(outline.node[outline.of_clients(OK) & outline.named(f) & (outline.time >= final_start(context))])
    retired = {node for event in context.log.select(Retired) for node in event.nodes}
    missing = [node for node in context.nodes if per_node.get(node, 0) < least and node not in retired]
    if not missing:
        return []
    excused = find_excused_followers(history.where((outline.process >= 0) & outline.named(f) & (outline.time >= final_start(context))))
    return [node for node in missing if node not in excused]


def find_overlaps(ops: Iterable[Op], condition: Overlap) -> Iterator[Op]:
    """Yield the successful completions of operations that overlapped a conflicting one. Linear in the number of key accesses.

    The condition names two groups of operations, its *sides* 0 and 1. Two operations conflict if they access the same key from opposite
    sides. A *slot* is a pair (key, side).
    """
    sides = (frozenset(condition.first), frozenset(condition.second or condition.first))
    # Two counters for each (key, side): operations begun, and operations ended. An operation overlapped one of the other side if more
    # of those had begun at its end than had ended at its beginning. Operations that were never sent are taken out of both.
    begun: dict[tuple[Any, int], int] = {}
    ended: dict[tuple[Any, int], int] = {}
    pending: dict[int | str, dict[tuple[Any, int], int]] = {}  # process -> slot -> ops of the other side ended at its invocation
    for op in ops:
        if op.type == INVOKE:
            slots = {(key, side) for key, name in _list_accesses(op, condition.keys) for side in (0, 1) if name in sides[side]}
            pending[op.process] = {(key, side): ended.get((key, 1 - side), 0) for key, side in slots}
            for slot in slots:
                begun[slot] = begun.get(slot, 0) + 1
            continue
        own_slots = pending.pop(op.process, {})
        unsent = op.type == FAIL and str(op.error).startswith("no-client")
        # An op that is on both sides has counted itself as begun on the other side, so subtract it.
        if op.type == OK and any(
            begun.get((key, 1 - side), 0) - ((key, 1 - side) in own_slots) > ended_before for (key, side), ended_before in own_slots.items()
        ):
            yield op
        for slot in own_slots:
            if unsent:
                begun[slot] -= 1
            else:
                ended[slot] = ended.get(slot, 0) + 1


def find_reads_after_writes(ops: Iterable[Op], condition: ReadAfterWrite, across_nodes: bool) -> Iterator[Op]:
    """Yield the successful completions of reads that began after a write of one of their keys was acknowledged.

    With `across_nodes`, a node other than the read's must have acknowledged the write.
    """
    written: dict[Any, set[str | None]] = {}  # key -> the nodes that acknowledged a write of it
    pending: dict[int | str, tuple[bool, list[Any]]] = {}  # process -> whether it follows a write, and the keys that it writes
    for op in ops:
        if op.type == INVOKE:
            accesses = _list_accesses(op, condition.keys)
            writer_nodes = [written[key] for key, name in accesses if name in condition.reads and key in written]
            follows_write = any(not across_nodes or nodes != {op.node} for nodes in writer_nodes)
            pending[op.process] = follows_write, [key for key, name in accesses if name in condition.writes]
            continue
        follows_write, keys = pending.pop(op.process, (False, []))
        if op.type == OK:
            for key in keys:
                written.setdefault(key, set()).add(op.node)
            if follows_write:
                yield op


def _list_accesses(op: Op, fields: Sequence[str]) -> list[tuple[Any, str]]:
    """Return (key, name) for an invocation, or for each micro-op of a transaction. Without `fields`, every key is None."""
    value = op.value
    if isinstance(value, list) and value and all(isinstance(part, list) and part and part[0] in MICRO_OPS for part in value):
        parts = [(str(part[1]) if fields and len(part) > 1 else None, part[0]) for part in value]
        # A condition may name either the micro-ops or the whole op, so each key is listed under both names.
        return [*parts, *((key, op.f) for key, _ in parts)]
    field_values = [value[field] for field in fields if field in value] if isinstance(value, dict) else []
    return [
        (str(key), op.f) for field_value in field_values for key in (field_value if isinstance(field_value, list) else [field_value])
    ] or [(None, op.f)]


def _collect_names(invocations: Iterable[Op]) -> set[str]:
    """Return the names of the operations; for a transaction, the names of its micro-ops."""
    all_names = set()
    for op in invocations:
        names = {name for _, name in _list_accesses(op, ())}
        all_names |= names - {op.f} or names
    return all_names


def _select(history: History, first: Sequence[str], second: Sequence[str], before: int) -> Iterable[Op]:
    """Return the client lines earlier than `before` that may have one of these names; none if either group of names does not occur."""
    outline = history.outline
    early = (outline.process >= 0) & (outline.time < before)
    masks = []
    for names in (first, second):
        mask = outline.named("txn")
        for name in names:
            mask = mask | outline.named(name)
        masks.append(mask & early)
    return history.where(masks[0] | masks[1]) if all(mask.any() for mask in masks) else ()


def _count_capped(occurrences: Iterator[Op]) -> int:
    return sum(1 for _ in islice(occurrences, 2 * MIN_OCCURRENCES))


def _join_names(names: Sequence[str]) -> str:
    return " or ".join(dict.fromkeys(FULL_NAMES.get(name, name) for name in names))


def _describe_overlap(condition: Overlap) -> str:
    other = f"any {_join_names(condition.second)}" if condition.second else "another"
    return f"{_join_names(condition.first)} overlapped {other}{' on the same key' if condition.keys else ''}"


def _describe_read(condition: ReadAfterWrite, across_nodes: bool) -> str:
    when = " under load" if condition.under_load else ""
    return (
        f"{_join_names(condition.reads)}{when} followed a successful "
        f"{_join_names(condition.writes)}{' on another node' if across_nodes else ''}"
    )
