"""Causal and PRAM consistency of registers: whether each process has a view of all writes that explains what it read.

- PRAM: each process can put all writes and its own reads into one order, its *view*, that keeps every process's order and in which each
  read returns the last write of its key.
- Causal (causal memory): each view also keeps causality, the transitive closure of program order and reads-from.
- Convergent causal (`one_order`): there is one order of all writes in which each read returns the last of the writes that causally precede
  it.

No search is needed. For each process, saturate the forced order (graph.py) under the rule BEFORE for its own reads: another write that
precedes a read precedes the write that was read. A cycle shows that there is no view. Without a cycle, a view can be built by taking the
process's reads in turn, and putting before each only the writes that must precede it. Invariant: the write that was read is then the last
one of its key, and stays so until the next read. For convergent causal the rule's premise is causality alone, so one round is enough.

Example: A writes x = 1. B reads it and writes y = 1. C reads y = 1 and then x = null. This is PRAM, since C may see A's write last. It is
not causal, since the write of x causally precedes C's read of x.

Reads whose value has several writers, and failed cas that count as observations, are ignored; if there are any, only a violation is
certain. A process learns nothing from a crashed operation, so a crashed cas counts as a write. A crashed write that was never read is
ignored.

Sources: Lipton & Sandberg 1988 (PRAM); Ahamad, Neiger, Burns, Kohli, Hutto, Causal memory, 1995; Bouajjani, Enea, Guerraoui, Hamza, On
verifying causal consistency, POPL 2017; Biswas & Enea 2019 (convergent).
"""

from __future__ import annotations

from typing import Any, NamedTuple

from splitbrain.checkers.sequential.graph import AFTER, READS, EdgeReason, Graph
from splitbrain.checkers.sequential.programs import Program, Sources

CAUSAL, PRAM, CONVERGENT = "causal", "PRAM", "convergent"


class ViewViolation(NamedTuple):
    """A process without a view, its graph, and the cycle in it. `process` is None if causality has a cycle or convergence fails."""

    process: Any
    graph: Graph
    cycle: list[int]


def find_view_violation(program: Program, sources: Sources, model: str) -> ViewViolation | None:
    """Return the violation of the first process, in order of invocation, whose view has a cycle; None if no violation is certain."""
    certain_writes = sources.list_certain_writes(program)
    writes, sourced_reads = set(certain_writes), sorted(sources.source)
    # Causality is program order plus reads-from. PRAM ignores it. If it has a cycle, no process has a view.
    if model == PRAM:
        causality = None
    else:
        causality = Graph(program, sources)
        causality.set_writes(certain_writes)
        for read in sourced_reads:
            if (write := sources.source[read]) >= 0:
                causality.add(write, read, EdgeReason(READS))
        cycle = causality.compute_clocks()
        if cycle is not None:
            return ViewViolation(None, causality, cycle)
    if model == CONVERGENT:
        assert causality is not None
        return _check_convergence(causality, sourced_reads)
    # Each process gets a graph of its own, because different views may order concurrent writes differently.
    reads_by_process: dict[Any, list[int]] = {}
    for read in sourced_reads:
        reads_by_process.setdefault(program.nodes[read].process, []).append(read)
    for process, reads in reads_by_process.items():
        graph = _build_view(program, sources, writes, reads, causality)
        cycle = graph.saturate(reads, later=False)
        if cycle is not None:
            return ViewViolation(process, graph, cycle)
    return None


def _check_convergence(graph: Graph, reads: list[int]) -> ViewViolation | None:
    """Return a violation if no single order of all writes explains the reads. `graph` is the causal order."""
    # A read of the initial value must not have a write of its key in its causal past. The back edge makes that a cycle.
    for read in reads:
        key = graph.program.nodes[read].key
        for chain in range(len(graph.chains)) if graph.sources.source[read] < 0 else ():
            for other in graph.on_key.get((key, chain), ((), ()))[1][:1]:
                if graph.precedes(other, read):
                    graph.add(read, other, EdgeReason(AFTER, -1, read))
    # Exactly one round: the clocks still describe causality alone, and the new edges must not become premises.
    graph.derive(reads, later=False)
    cycle = graph.compute_clocks()
    return None if cycle is None else ViewViolation(None, graph, cycle)


def _build_view(program: Program, sources: Sources, writes: set[int], reads: list[int], causality: Graph | None) -> Graph:
    """Return the order that one process's view must keep: over all writes and its own reads and, for causality, the others' reads too."""
    if causality is None:
        graph = Graph(program, sources, writes | set(reads))
    else:
        graph = Graph(program, sources)
        for place, into in causality.into.items():
            graph.into[place] = dict(into)
    graph.set_writes(writes)
    graph.add_reads_from(reads)
    return graph
