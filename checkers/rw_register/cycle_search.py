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


def find_cycles(txns: Sequence[Txn], committed: Sequence[bool], dependencies: Dependencies) -> list[Cycle]:
    """Return the cycles to report, component by component."""
    committed_numbers = [txn.number for txn in txns if committed[txn.number]]
    process_pairs = _process_edges(txns, committed_numbers)
    components = cyclic_components(with_real_time(txns, committed_numbers, [*dependencies.realtime, *process_pairs]), len(txns))
    if not components:
        return []
    rank = strong_components(
        with_real_time(
            txns,
            committed_numbers,
            [*(pair for pair, dependency in dependencies.realtime.items() if dependency.kind != RW), *process_pairs],
        )
    )
    return find_cycles_in(txns, components, rank, dependencies)


def find_cycles_in(
    txns: Sequence[Txn], components: Sequence[Sequence[int]], rank: Sequence[int], dependencies: Dependencies
) -> list[Cycle]:
    """Return the cycles of these components. `rank` is each transaction's component in the graph without rw edges."""
    on_cycles = {member for members in components for member in members}
    always = group_by_source(dependencies.always, on_cycles)
    process = always if dependencies.process is dependencies.always else group_by_source(dependencies.process, on_cycles)
    realtime = process if dependencies.realtime is dependencies.process else group_by_source(dependencies.realtime, on_cycles)
    reported: list[Cycle] = []
    for members in components:
        always_graph = ComponentGraph(txns, members, always, rank)
        # Equal graphs are passed as the same object, so that none is built or searched twice.
        process_graph = always_graph if process is always else ComponentGraph(txns, members, process, rank)
        reported += find_component_cycles(
            always_graph, process_graph, process_graph if realtime is process else ComponentGraph(txns, members, realtime, rank)
        )
    return reported


def _process_edges(txns: Sequence[Txn], committed_numbers: Sequence[int]) -> list[tuple[int, int]]:
    """Return edges from each acknowledged transaction to the next ones of its process.

    They matter only if the order is known within processes alone; otherwise real time implies them.
    """
    last_acknowledged: dict[int, int] = {}
    pairs: list[tuple[int, int]] = []
    for node in committed_numbers:
        process = txns[node].process
        if process in last_acknowledged:
            pairs.append((last_acknowledged[process], node))
        if txns[node].outcome == OK:
            last_acknowledged[process] = node
    return pairs
