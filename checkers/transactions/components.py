"""Strongly connected components of the graph of dependencies and real-time order.

Every cycle lies within one component, so a history without a component of two or more transactions is acyclic under every model.

Real-time order would need an edge for each pair of transactions. It is encoded in O(n) edges instead, as a chain of helper vertices with
one helper for each run of completions that no invocation interrupts. A completion enters the chain at its helper, and the invocations that
follow leave it there. Invariant: a reaches b through the chain if and only if a completed before b was invoked.

Example: A and B complete, C is invoked, C completes, D is invoked.

    A -> h1, B -> h1, h1 -> C, h1 -> h2, C -> h2, h2 -> D

Source: Tarjan 1972, for the components.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from splitbrain.checkers.transactions.txns import NEVER, Txn


def strong_components(successors: Sequence[Sequence[int]]) -> list[int]:
    """Return the strongly connected component of each vertex, by an iterative form of Tarjan's algorithm in O(V + E).

    Components are numbered in reverse topological order: an edge between two components goes to the smaller number.
    """
    vertex_count = len(successors)
    # discovered: discovery time, 0 if unvisited. low: the earliest discovery time on the stack that the vertex is known to reach.
    discovered, low, component = [0] * vertex_count, [0] * vertex_count, [-1] * vertex_count
    stack: list[int] = []
    clock = next_component = 0
    for root in range(vertex_count):
        if discovered[root]:
            continue
        clock += 1
        discovered[root] = low[root] = clock
        stack.append(root)
        # `path` replaces recursion. Each entry keeps its iterator, so a vertex resumes with its next edge.
        path = [(root, iter(successors[root]))]
        while path:
            vertex, edges = path[-1]
            for target in edges:
                if not discovered[target]:
                    clock += 1
                    discovered[target] = low[target] = clock
                    stack.append(target)
                    path.append((target, iter(successors[target])))
                    break
                # A visited vertex that has no component yet is still on the stack.
                if component[target] < 0 and discovered[target] < low[vertex]:
                    low[vertex] = discovered[target]
            else:
                # All edges of this vertex are done: return to its parent.
                path.pop()
                if path and low[vertex] < low[path[-1][0]]:
                    low[path[-1][0]] = low[vertex]
                # The vertex reaches nothing older on the stack, so it and everything above it form a component.
                if low[vertex] == discovered[vertex]:
                    while True:
                        member = stack.pop()
                        component[member] = next_component
                        if member == vertex:
                            break
                    next_component += 1
    return component


def with_real_time(txns: Sequence[Txn], txn_numbers: Iterable[int], edges: Iterable[tuple[int, int]]) -> list[list[int]]:
    """Return adjacency lists of `edges` and the real-time order of `txn_numbers`. Vertices are transactions, then helpers."""
    successors: list[list[int]] = [[] for _ in txns]
    for source, target in edges:
        successors[source].append(target)
    # An event is (position in the history, node) for an invocation, and (position, ~node) for a completion.
    events = [(txns[node].call, node) for node in txn_numbers]
    events += [(txns[node].ret, ~node) for _, node in list(events) if txns[node].ret != NEVER]
    events.sort()
    newest_helper, needs_new_helper = -1, True
    for _, node in events:
        # An invocation follows every completion so far, and all of those reach the newest helper.
        if node >= 0:
            if newest_helper >= 0:
                successors[newest_helper].append(node)
                needs_new_helper = True
            continue
        # A completion must not join a helper that already leads to an invocation: it came after that invocation.
        if needs_new_helper:
            successors.append([])
            if newest_helper >= 0:
                successors[newest_helper].append(len(successors) - 1)
            newest_helper, needs_new_helper = len(successors) - 1, False
        successors[~node].append(newest_helper)
    return successors


def cyclic_components(successors: Sequence[Sequence[int]], txn_count: int) -> list[list[int]]:
    """Return the components with more than one transaction, each sorted, in order of their first member.

    The first `txn_count` vertices are the transactions; helper vertices are left out.
    """
    component = strong_components(successors)
    members: dict[int, list[int]] = {}
    for vertex in range(txn_count):
        members.setdefault(component[vertex], []).append(vertex)
    return [group for group in members.values() if len(group) > 1]
