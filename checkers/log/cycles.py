"""Find cycles of transactions in a log history.

A wr edge leads from the sender of a polled value to the poller, and a ww edge joins the senders of adjacent values in a log. A cycle of
polls means that some value was visible before its transaction had committed. The sends of two transactions may interleave, so only cycles
without ww are violations; the others are merely reported.
"""

from __future__ import annotations

from collections.abc import Hashable
from itertools import pairwise
from typing import NamedTuple

from splitbrain.checkers.log.logs import Logs
from splitbrain.checkers.transactions.component_graph import ComponentGraph
from splitbrain.checkers.transactions.components import cyclic_components, strong_components, with_real_time
from splitbrain.checkers.transactions.cycles import Cycle, find_component_cycles
from splitbrain.checkers.transactions.edges import WR, WW, group_by_source
from splitbrain.checkers.transactions.txns import Txn


class Dependency(NamedTuple):
    """The evidence for an edge: the polled value for wr; the value and its predecessor in the log for ww."""

    kind: int
    key: Hashable
    value: Hashable
    before: Hashable = None


Edges = dict[tuple[int, int], Dependency]


def infer_dependencies(logs: Logs) -> tuple[Edges, Edges]:
    """Return two graphs, each as (from, to) -> evidence: the wr edges alone, and the ww and wr edges, where ww takes precedence."""
    polled: Edges = {}
    for key_value, readers in logs.read.items():
        writer = logs.writer(key_value)
        for reader in readers:
            if writer is not None and writer.number != reader.number:
                polled.setdefault((writer.number, reader.number), Dependency(WR, *key_value))
    log_order: Edges = {}
    for key, offsets in logs.at.items():
        # Edges between neighbouring offsets are enough, since the rest of the log's order follows by transitivity.
        for before, after in pairwise(sorted(offsets)):
            pair = [(key, value) for value in (*offsets[before], *offsets[after])]
            if len(pair) > 2 or any(len(logs.places[key_value]) > 1 for key_value in pair):  # conflicting offsets leave the order unknown
                continue
            first, second = map(logs.writer, pair)
            both_committed = first is not None and second is not None and logs.committed[first.number] and logs.committed[second.number]
            if both_committed and first is not None and second is not None and first.number != second.number:
                log_order.setdefault((first.number, second.number), Dependency(WW, key, offsets[after][0], offsets[before][0]))
    return polled, {**polled, **log_order}


def find_log_cycles(logs: Logs, edges: Edges) -> list[Cycle]:
    """Return one shortest cycle of each type in each component."""
    txns = [Txn(op.number, op.process, op.call, op.ret, op.done, op.outcome, ()) for op in logs.ops]
    active = [op.number for op in logs.ops if logs.committed[op.number] and (op.sends or op.polls)]
    graph = with_real_time(txns, active, edges)
    components = cyclic_components(graph, len(txns))
    if not components:
        return []
    rank = strong_components(graph)
    successors = group_by_source(edges)
    return [cycle for members in components for cycle in find_component_cycles(ComponentGraph(txns, members, successors, rank))]
