"""Find fractured reads: a transaction sees some writes of another one, but older values instead of the rest.

Read atomic requires a total order in which each writer precedes its readers and this rule holds: if t3 reads x from t1, and also reads
anything from another writer t2 of x, then t2 precedes t1. The rule's condition does not mention the order, so it is simply a set of
required edges ("demands"). The order exists if and only if these, the wr edges and the known ww edges have no cycle (Biswas & Enea). Null
is written before everything, so seeing a transaction and reading null from a key that it wrote is a contradiction by itself.

Example: t1 and t2 both write x and y, and t3 reads x from t1 and y from t2. The read of x demands t2 before t1, and the read of y demands
t1 before t2.

A fractured read rules out read atomic. It also rules out repeatable read and consistent view, because every version order then has a
G-single t3 -> t2 -> t3: if t2's version of x preceded t1's whenever t3 sees t2, those ww edges and wr would be acyclic.

Source: Bailis et al., Scalable atomic visibility, 2014; Biswas & Enea, On the complexity of checking transactional consistency, 2019.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple

from splitbrain.checkers.rw_register.dependencies import Dependency, Edges
from splitbrain.checkers.rw_register.versions import Versions
from splitbrain.checkers.transactions.component_graph import ComponentGraph
from splitbrain.checkers.transactions.components import cyclic_components
from splitbrain.checkers.transactions.cycles import find_shortest_ww_wr_cycle
from splitbrain.checkers.transactions.edges import RW, WR, WW, group_by_source
from splitbrain.checkers.transactions.txns import READ, UNSEEN, Txn


class Demand(NamedTuple):
    """Why one writer, t2, must precede another, t1.

    kind         always WW, so that the cycle search can treat it as an edge
    reader       the transaction that read from both
    seen, shown  the key and the value that it read from t2
    key, value   the key and the value that it read from t1, although t2 wrote that key too
    """

    kind: int
    key: Hashable
    value: Hashable
    reader: Txn
    seen: Hashable
    shown: Hashable


class FracturedRead(NamedTuple):
    """A fractured read as a cycle of (from, evidence, to).

    It consists either of wr edges, ww edges and at least one demand, or of a wr edge and an rw edge from a read of null.
    """

    steps: list[tuple[Txn, Dependency | Demand, Txn]]


class ObservedWrite(NamedTuple):
    """A read that shows one transaction's write to another transaction."""

    writer: Txn
    key: Hashable
    value: Hashable


def find_fractured_reads(versions: Versions, dependencies: Edges) -> list[FracturedRead]:
    """Return the fractured reads: those with a read of null, one per reader, and then a shortest cycle for each component."""
    final_writes = _collect_final_writes(versions)
    fractures: list[FracturedRead] = []
    edges: dict[tuple[int, int], Dependency | Demand] = {pair: evidence for pair, evidence in dependencies.items() if evidence.kind != RW}
    for number, observed_writes in _find_observed_writes(versions).items():
        reader = versions.txns[number]
        external_reads = _list_external_reads(versions, reader)
        null_fracture: FracturedRead | None = None
        # For each writer that the reader saw, compare all its reads with what that writer wrote. A single read cannot be fractured.
        for observed in observed_writes if len(external_reads) > 1 else ():
            writer_values = final_writes.get(observed.writer.number, {})
            for key, value in external_reads:
                if key not in writer_values:
                    continue
                if value is None:
                    null_fracture = null_fracture or build_null_fracture(observed, reader, key, writer_values[key])
                    continue
                write = versions.keys[key].writes.get(value)
                if write is not None and write.txn is not observed.writer and versions.committed[write.txn.number]:
                    demand = Demand(WW, key, value, reader, observed.key, observed.value)
                    edges.setdefault((observed.writer.number, write.txn.number), demand)
        if null_fracture is not None:
            fractures.append(null_fracture)
    successors: list[list[int]] = [[] for _ in versions.txns]
    for source, target in edges:
        successors[source].append(target)
    return fractures + find_demand_cycles(versions.txns, edges, cyclic_components(successors, len(versions.txns)))


def _find_observed_writes(versions: Versions) -> dict[int, list[ObservedWrite]]:
    """Map each reader to the committed transactions that it read from, each with the first such read."""
    observed_by_reader: dict[int, dict[int, ObservedWrite]] = {}
    for key in versions.keys.values():
        for reading in key.readings:
            write = key.writes.get(reading.value) if reading.value is not None else None
            if write is not None and versions.committed[write.txn.number]:
                by_writer = observed_by_reader.setdefault(reading.txn.number, {})
                by_writer.setdefault(write.txn.number, ObservedWrite(write.txn, key.name, reading.value))
    return {reader: [by_writer[writer] for writer in sorted(by_writer)] for reader, by_writer in sorted(observed_by_reader.items())}


def _collect_final_writes(versions: Versions) -> dict[int, dict[Hashable, Hashable]]:
    """Map each committed transaction to its final value for each key that it wrote."""
    final_writes: dict[int, dict[Hashable, Hashable]] = {}
    for key in versions.keys.values():
        for value, txn in key.finals:
            final_writes.setdefault(txn.number, {})[key.name] = value
    return final_writes


def _list_external_reads(versions: Versions, reader: Txn) -> list[tuple[Hashable, Hashable]]:
    """Return the (key, value) pairs that a transaction read from other transactions, including reads of null."""
    reads: list[tuple[Hashable, Hashable]] = []
    for mop in reader.mops:
        if mop.kind == READ and mop.value is not UNSEEN:
            write = versions.keys[mop.key].writes.get(mop.value)
            if write is None or write.txn is not reader:
                reads.append((mop.key, mop.value))
    return list(dict.fromkeys(reads))


def build_null_fracture(observed: ObservedWrite, reader: Txn, key: Hashable, value: Hashable) -> FracturedRead:
    """Return the fractured read of a reader that saw a transaction, yet read null from a key to which it had written `value`."""
    return FracturedRead(
        [
            (observed.writer, Dependency(WR, observed.key, observed.value), reader),
            (reader, Dependency(RW, key, value), observed.writer),
        ]
    )


def find_demand_cycles(
    txns: Sequence[Txn], edges: Mapping[tuple[int, int], Dependency | Demand], components: Sequence[Sequence[int]]
) -> list[FracturedRead]:
    """Return a shortest cycle for each of these components of the graph `edges`, if that cycle contains a demand."""
    fractures: list[FracturedRead] = []
    edges_by_source = group_by_source(edges, {member for members in components for member in members})
    for members in components:
        path = find_shortest_ww_wr_cycle(ComponentGraph(txns, members, edges_by_source, range(len(txns))))
        assert path is not None
        smallest_step = path.index(min(path))
        steps = [(members[source], members[target]) for source, _, target in path[smallest_step:] + path[:smallest_step]]
        explained_steps = [(txns[source], edges[source, target], txns[target]) for source, target in steps]
        if any(isinstance(evidence, Demand) for _, evidence, _ in explained_steps):
            fractures.append(FracturedRead(explained_steps))
    return fractures
