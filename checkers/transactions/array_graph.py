"""The dependency graph of all transactions as arrays: test it for cycles together with real time, and find its components.

The list and register checkers infer their edges in different ways and then ask these same questions, which graph_kernels.py answers. Edges
that real time implies may be left out. Vertices numbered after the transactions are helpers: they stand for no transaction, and only let a
few edges express many.

call[t] and ret[t] are the positions in the history of transaction t's invocation and completion.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.harness.history.arrays.txn_columns import NEVER

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Ints = NDArray[np.int64]
    Int32s = NDArray[np.int32]
    Flags = NDArray[np.bool_]


class Graph(NamedTuple):
    """The edges that real time does not imply, as parallel arrays. `vertices` counts the transactions and the helpers after them."""

    vertices: int
    source: Int32s
    target: Int32s
    kind: NDArray[np.int8]


class Components(NamedTuple):
    """Arrays with one entry per transaction.

    component  its strongly connected component in the whole graph
    rank       its component in the graph without rw edges; this number never increases along an edge of that graph
    cyclic     whether its component contains other transactions
    """

    component: Int32s
    rank: Int32s
    cyclic: Flags


def is_acyclic(graph: Graph, call: Ints, ret: Ints) -> bool:
    """Return whether dependencies and real time together have no cycle."""
    from splitbrain.checkers.transactions.graph_kernels import is_acyclic_kernel

    return bool(is_acyclic_kernel(graph.vertices, *_build_adjacency(graph.vertices, graph.source, graph.target), call, ret))


def find_components(graph: Graph, op_count: int, call: Ints, ret: Ints, committed: Flags) -> Components:
    """Return the components of dependencies and real time, with and without rw edges."""
    import numpy as np

    from splitbrain.checkers.transactions.graph_kernels import fill_realtime_chain

    txn_count = len(call)
    # Each transaction adds at most three edges to the real-time chain: one into it, one out of it, and one between helpers.
    chain_source, chain_target = np.empty(3 * txn_count + 3, np.int32), np.empty(3 * txn_count + 3, np.int32)
    chain_edge_count, helper_count = fill_realtime_chain(op_count, call, ret, committed, NEVER, graph.vertices, chain_source, chain_target)
    labels = []
    for keep in (slice(None), graph.kind != 2):  # all edges, then all but rw
        sources, targets = (
            np.concatenate((graph.source[keep], chain_source[:chain_edge_count])),
            np.concatenate((graph.target[keep], chain_target[:chain_edge_count])),
        )
        labels.append(label_components(graph.vertices + helper_count, sources, targets)[:txn_count])
    return Components(labels[0], labels[1], np.bincount(labels[0])[labels[0]] > 1)


def label_components(vertex_count: int, source: Any, target: Any) -> Int32s:
    """Return the strongly connected component of each vertex."""
    import numpy as np

    from splitbrain.checkers.transactions.graph_kernels import fill_components

    component = np.empty(vertex_count, np.int32)
    fill_components(vertex_count, *_build_adjacency(vertex_count, source, target), component)
    return component


def _build_adjacency(vertex_count: int, source: Int32s, target: Int32s) -> tuple[Ints, Int32s]:
    """Return (offset, successors), such that the successors of v are successors[offset[v] : offset[v + 1]]."""
    import numpy as np

    from splitbrain.checkers.transactions.graph_kernels import fill_adjacency

    offset, successors = np.zeros(vertex_count + 1, np.int64), np.empty(len(source), np.int32)
    fill_adjacency(vertex_count, source, target, offset, successors)
    return offset, successors
