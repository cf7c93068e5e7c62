"""Search for cycles among register transactions in all three dependency graphs at once.

The graphs (dependencies.py) hold the edges that always apply, those that also use process order, and those that also use real time. The
anomalies of each graph have their own names. The last graph contains every edge of the others, so its components, with real time included,
contain every cycle.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.rw_register.dependencies import Dependencies
from splitbrain.checkers.transactions.component_graph import ComponentGraph
from splitbrain.checkers.transactions.components import cyclic_components, strong_components, with_real_time
from splitbrain.checkers.transactions.cycles import Cycle, find_component_cycles
from splitbrain.checkers.transactions.edges import RW, group_by_source
from splitbrain.checkers.transactions.txns import Txn
from splitbrain.harness.core.op import OK


def find_cycles(txns: Sequence[Txn], committed: Sequence[bool], found: Dependencies) -> list[Cycle]:
    """Return the cycles to report, component by component."""
    nodes = [txn.number for txn in txns if committed[txn.number]]
    process_pairs = _process_edges(txns, nodes)
    groups = cyclic_components(with_real_time(txns, nodes, [*found.realtime, *process_pairs]), len(txns))
    if not groups:
        return []
    rank = strong_components(
        with_real_time(txns, nodes, [*(pair for pair, why in found.realtime.items() if why.kind != RW), *process_pairs])
    )
    return find_cycles_in(txns, groups, rank, found)


def find_cycles_in(txns: Sequence[Txn], groups: Sequence[Sequence[int]], rank: Sequence[int], found: Dependencies) -> list[Cycle]:
    """Return the cycles of these components. `rank` is each transaction's component in the graph without rw edges."""
    inside = {member for members in groups for member in members}
    always = group_by_source(found.always, inside)
    process = always if found.process is found.always else group_by_source(found.process, inside)
    realtime = process if found.realtime is found.process else group_by_source(found.realtime, inside)
    reported: list[Cycle] = []
    for members in groups:
        plain = ComponentGraph(txns, members, always, rank)
        # Equal graphs are passed as the same object, so that none is built or searched twice.
        widened = plain if process is always else ComponentGraph(txns, members, process, rank)
        reported += find_component_cycles(plain, widened, widened if realtime is process else ComponentGraph(txns, members, realtime, rank))
    return reported


def _process_edges(txns: Sequence[Txn], nodes: Sequence[int]) -> list[tuple[int, int]]:
    """Return edges from each acknowledged transaction to the next ones of its process.

    They matter only if the order is known within processes alone; otherwise real time implies them.
    """
    last: dict[int, int] = {}
    pairs: list[tuple[int, int]] = []
    for node in nodes:
        process = txns[node].process
        if process in last:
            pairs.append((last[process], node))
        if txns[node].outcome == OK:
            last[process] = node
    return pairs
