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
def fill_adjacency(count, source, target, offset, following):  # type: ignore[no-untyped-def]
    """Fill the zeroed `offset` and `successors` so that the successors of v are successors[offset[v] : offset[v + 1]].

    This is a counting sort by source, O(V + E), which keeps the given order of each vertex's edges.
    """
    for e in range(len(source)):
        offset[source[e] + 1] += 1
    for v in range(count):
        offset[v + 1] += offset[v]
    at = offset[:-1].copy()
    for e in range(len(source)):
        following[at[source[e]]] = target[e]
        at[source[e]] += 1


@njit(cache=True, nogil=True)
def is_acyclic_kernel(count, offset, following, call, ret):  # type: ignore[no-untyped-def]
    """Return True if the edges and real time together have no cycle. The first len(call) vertices are transactions.

    Uses Kahn's topological sort (1962), O(V + E).
    """
    # latest_call[v]: the latest invocation of any transaction that reaches v, including v. It is final once v is dequeued.
    latest = np.full(count, -1, np.int64)
    for t in range(len(call)):
        latest[t] = call[t]
    in_degree = np.zeros(count, np.int32)
    for e in range(len(following)):
        in_degree[following[e]] += 1
    ready = np.empty(count, np.int32)
    end = 0
    for v in range(count):
        if in_degree[v] == 0:
            ready[end] = v
            end += 1
    at = 0
    # A vertex is queued once all its predecessors are done, and passes its latest invocation on to its successors.
    while at < end:
        v = ready[at]
        at += 1
        if v < len(call) and latest[v] >= ret[v]:
            return False  # v depends on a transaction that was called after v returned
        for e in range(offset[v], offset[v + 1]):
            w = following[e]
            latest[w] = max(latest[w], latest[v])
            in_degree[w] -= 1
            if in_degree[w] == 0:
                ready[end] = w
                end += 1
    return end == count  # vertices on a cycle never become ready


@njit(cache=True, nogil=True)
def fill_realtime_chain(lines, call, ret, committed, never, first_helper, source, target):  # type: ignore[no-untyped-def]
    """Write the edges of the real-time chain (components.py) to `source` and `target`. Return the numbers of edges and helpers.

    Helpers are numbered from `first_helper`. `never` is the value of `ret` for an unknown outcome.
    """
    # Per position in the history: t + 1 for the invocation of a committed transaction t, -(t + 1) for its completion.
    event = np.zeros(lines, np.int32)
    for t in range(len(call)):
        if committed[t]:
            event[call[t]] = t + 1
            if ret[t] != never:
                event[ret[t]] = -(t + 1)
    edges = helpers = 0
    sealed = True
    for at in range(lines):
        t = event[at]
        newest = first_helper + helpers - 1
        # An invocation follows every completion so far, and all of those reach the newest helper.
        if t > 0 and helpers > 0:
            source[edges], target[edges] = newest, t - 1
            edges += 1
            sealed = True
        elif t < 0:
            # A completion must not join a helper that already leads to an invocation: it came after that invocation.
            if sealed:
                if helpers > 0:
                    source[edges], target[edges] = newest, newest + 1
                    edges += 1
                helpers += 1
                sealed = False
            source[edges], target[edges] = -t - 1, first_helper + helpers - 1
            edges += 1
    return edges, helpers


@njit(cache=True, nogil=True)
def fill_components(count, offset, following, component):  # type: ignore[no-untyped-def]
    """Fill `component` with the strongly connected component of each vertex, and return the number of components.

    An edge between components goes to the smaller number. This is Tarjan's algorithm (1972), O(V + E), as in components.py.
    """
    # discovered: discovery time, 0 if unvisited. low: the earliest discovery time on the stack that the vertex is known to
    # reach.
    order, low = np.zeros(count, np.int32), np.zeros(count, np.int32)
    at = offset[:-1].copy()  # the next edge to follow from each vertex
    stack, path = np.empty(count, np.int32), np.empty(count, np.int32)  # visited vertices without a component; the depth-first path
    component[:] = -1
    clock = found = stack_size = depth = 0
    for root in range(count):
        if order[root]:
            continue
        clock += 1
        order[root] = low[root] = clock
        stack[stack_size] = path[depth] = root
        stack_size, depth = stack_size + 1, depth + 1
        while depth:
            v = path[depth - 1]
            # Follow v's next edge: descend into an unvisited vertex, or note a visited one that is still on the stack.
            if at[v] < offset[v + 1]:
                w = following[at[v]]
                at[v] += 1
                if not order[w]:
                    clock += 1
                    order[w] = low[w] = clock
                    stack[stack_size] = path[depth] = w
                    stack_size, depth = stack_size + 1, depth + 1
                elif component[w] < 0 and order[w] < low[v]:
                    low[v] = order[w]
                continue
            # All edges of v are done: return to its parent, which reaches whatever v reaches.
            depth -= 1
            if depth and low[v] < low[path[depth - 1]]:
                low[path[depth - 1]] = low[v]
            # v reaches nothing older on the stack, so it and everything above it form a component.
            if low[v] == order[v]:
                while True:
                    stack_size -= 1
                    w = stack[stack_size]
                    component[w] = found
                    if w == v:
                        break
                found += 1
    return found
