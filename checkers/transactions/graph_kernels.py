"""Compiled graph algorithms for transactions: the real-time chain, a cycle test, and strongly connected components.

Most histories are valid, which one pass over the edges shows. For the others, only the components need a closer look.

Callers leave out every edge whose source returned before its target was called, since real time implies it. The graph combined with real
time is then acyclic if and only if the graph itself is, and no transaction is reachable from one that was called after it returned. For
example, if A returns at position 3 and B is called at position 5, a path from B to A closes a cycle.

Arrays: edge e leads from source[e] to target[e]. `offset` and `successors` hold the same edges in compressed sparse row form. call[t] and
ret[t] are the positions in the history of transaction t's invocation and completion.
"""

from __future__ import annotations

import numpy as np

from splitbrain.harness.compiled.kernels import njit


@njit(cache=True, nogil=True)
def fill_adjacency(vertex_count, source, target, offset, successors):  # type: ignore[no-untyped-def]
    """Fill the zeroed `offset` and `successors` so that the successors of v are successors[offset[v] : offset[v + 1]].

    This is a counting sort by source, O(V + E), which keeps the given order of each vertex's edges.
    """
    for e in range(len(source)):
        offset[source[e] + 1] += 1
    for v in range(vertex_count):
        offset[v + 1] += offset[v]
    next_slot = offset[:-1].copy()
    for e in range(len(source)):
        successors[next_slot[source[e]]] = target[e]
        next_slot[source[e]] += 1


@njit(cache=True, nogil=True)
def is_acyclic_kernel(vertex_count, offset, successors, call, ret):  # type: ignore[no-untyped-def]
    """Return True if the edges and real time together have no cycle. The first len(call) vertices are transactions.

    Uses Kahn's topological sort (1962), O(V + E).
    """
    # latest_call[v]: the latest invocation of any transaction that reaches v, including v. It is final once v is dequeued.
    latest_call = np.full(vertex_count, -1, np.int64)
    for t in range(len(call)):
        latest_call[t] = call[t]
    in_degree = np.zeros(vertex_count, np.int32)
    for e in range(len(successors)):
        in_degree[successors[e]] += 1
    queue = np.empty(vertex_count, np.int32)
    queue_tail = 0
    for v in range(vertex_count):
        if in_degree[v] == 0:
            queue[queue_tail] = v
            queue_tail += 1
    queue_head = 0
    # A vertex is queued once all its predecessors are done, and passes its latest invocation on to its successors.
    while queue_head < queue_tail:
        v = queue[queue_head]
        queue_head += 1
        if v < len(call) and latest_call[v] >= ret[v]:
            return False  # v depends on a transaction that was called after v returned
        for e in range(offset[v], offset[v + 1]):
            w = successors[e]
            latest_call[w] = max(latest_call[w], latest_call[v])
            in_degree[w] -= 1
            if in_degree[w] == 0:
                queue[queue_tail] = w
                queue_tail += 1
    return queue_tail == vertex_count  # vertices on a cycle never become ready


@njit(cache=True, nogil=True)
def fill_realtime_chain(op_count, call, ret, committed, never, first_helper, source, target):  # type: ignore[no-untyped-def]
    """Write the edges of the real-time chain (components.py) to `source` and `target`. Return the numbers of edges and helpers.

    Helpers are numbered from `first_helper`. `never` is the value of `ret` for an unknown outcome.
    """
    # Per position in the history: t + 1 for the invocation of a committed transaction t, -(t + 1) for its completion.
    event = np.zeros(op_count, np.int32)
    for t in range(len(call)):
        if committed[t]:
            event[call[t]] = t + 1
            if ret[t] != never:
                event[ret[t]] = -(t + 1)
    edge_count = helper_count = 0
    needs_new_helper = True
    for position in range(op_count):
        t = event[position]
        newest_helper = first_helper + helper_count - 1
        # An invocation follows every completion so far, and all of those reach the newest helper.
        if t > 0 and helper_count > 0:
            source[edge_count], target[edge_count] = newest_helper, t - 1
            edge_count += 1
            needs_new_helper = True
        elif t < 0:
            # A completion must not join a helper that already leads to an invocation: it came after that invocation.
            if needs_new_helper:
                if helper_count > 0:
                    source[edge_count], target[edge_count] = newest_helper, newest_helper + 1
                    edge_count += 1
                helper_count += 1
                needs_new_helper = False
            source[edge_count], target[edge_count] = -t - 1, first_helper + helper_count - 1
            edge_count += 1
    return edge_count, helper_count


@njit(cache=True, nogil=True)
def fill_components(vertex_count, offset, successors, component):  # type: ignore[no-untyped-def]
    """Fill `component` with the strongly connected component of each vertex, and return the number of components.

    An edge between components goes to the smaller number. This is Tarjan's algorithm (1972), O(V + E), as in components.py.
    """
    # discovered: discovery time, 0 if unvisited. low: the earliest discovery time on the stack that the vertex is known to reach.
    discovered, low = np.zeros(vertex_count, np.int32), np.zeros(vertex_count, np.int32)
    next_edge = offset[:-1].copy()  # the next edge to follow from each vertex
    stack, path = (
        np.empty(vertex_count, np.int32),
        np.empty(vertex_count, np.int32),
    )  # visited vertices without a component; the depth-first path
    component[:] = -1
    clock = component_count = stack_size = depth = 0
    for root in range(vertex_count):
        if discovered[root]:
            continue
        clock += 1
        discovered[root] = low[root] = clock
        stack[stack_size] = path[depth] = root
        stack_size, depth = stack_size + 1, depth + 1
        while depth:
            v = path[depth - 1]
            # Follow v's next edge: descend into an unvisited vertex, or note a visited one that is still on the stack.
            if next_edge[v] < offset[v + 1]:
                w = successors[next_edge[v]]
                next_edge[v] += 1
                if not discovered[w]:
                    clock += 1
                    discovered[w] = low[w] = clock
                    stack[stack_size] = path[depth] = w
                    stack_size, depth = stack_size + 1, depth + 1
                elif component[w] < 0 and discovered[w] < low[v]:
                    low[v] = discovered[w]
                continue
            # All edges of v are done: return to its parent, which reaches whatever v reaches.
            depth -= 1
            if depth and low[v] < low[path[depth - 1]]:
                low[path[depth - 1]] = low[v]
            # v reaches nothing older on the stack, so it and everything above it form a component.
            if low[v] == discovered[v]:
                while True:
                    stack_size -= 1
                    w = stack[stack_size]
                    component[w] = component_count
                    if w == v:
                        break
                component_count += 1
    return component_count
