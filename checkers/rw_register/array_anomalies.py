"""Find the anomalies of a large invalid history: kernels select what matters, and the plain Python rules see only that.

The "plain rules" are phenomena.py, dependencies.py and fractured.py. They need an object for each transaction, which takes minutes for a
million transactions with one stale read. Nothing is missed here, because:

1. A cycle of dependencies and real time lies within one component, so only edges inside components become objects.
2. A phenomenon of one transaction needs only that transaction, and one of a key only the readers of the versions concerned.
3. Fractured reads are cycles in a separate graph, with its own components. Its edges are wr edges and "demands": the orders between writers
that read atomic requires (fractured.py).

edge_kernels.py records the same edges in the same order as dependencies.py, so the verdicts are identical; the tests compare them. Whatever
needs the whole history is left to the caller.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.models import implied
from splitbrain.checkers.rw_register.complete import (
    CAUSAL,
    MAX_TXNS_FOR_ALL_MODELS,
    MIN_TXNS_FOR_SLACK,
    SLACKS,
    UNTIMED_MODELS,
    SearchResult,
    find_searchable_model,
)
from splitbrain.checkers.rw_register.cycle_search import find_cycles_in
from splitbrain.checkers.rw_register.dependencies import (
    MAX_PAIRS,
    NEARBY_WRITERS,
    Dependencies,
    Dependency,
    Edge,
    Edges,
    add_edges,
    merge_edges,
)
from splitbrain.checkers.rw_register.explanation import explain_cycle, explain_finding, explain_fractured_read
from splitbrain.checkers.rw_register.fast import has_order_within_slack
from splitbrain.checkers.rw_register.fractured import Demand, FracturedRead, ObservedWrite, build_null_fracture, find_demand_cycles
from splitbrain.checkers.rw_register.phenomena import Finding, find_key_phenomena, find_txn_phenomena
from splitbrain.checkers.rw_register.serial_order import OrderProblem
from splitbrain.checkers.rw_register.version_order import PROCESS_ORDER, READ_BEFORE_WRITE, REAL_TIME, OrderClaim
from splitbrain.checkers.rw_register.versions import Key, Write
from splitbrain.checkers.transactions.array_graph import Components, Graph, find_components, is_acyclic, label_components
from splitbrain.checkers.transactions.edges import WR, WW
from splitbrain.checkers.transactions.lazy_txns import LazyTxns
from splitbrain.checkers.transactions.session_models import list_prohibited_types
from splitbrain.checkers.transactions.txns import READ, UNSEEN, WRITE, Mop, Txn
from splitbrain.checkers.transactions.verdicts import (
    DECIDED_WITHOUT_RW,
    MAX_SHOWN,
    STRICT_SERIALIZABLE,
    add_spans,
    build_verdict,
    select_cycles,
    select_findings,
)
from splitbrain.harness.core.op import FAIL, INFO, OK
from splitbrain.harness.core.verdicts.verdict import Verdict

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.arrays.txn_columns import TxnColumns

    Ints = NDArray[np.int64]
    Int32s = NDArray[np.int32]
    Flags = NDArray[np.bool_]

MAX_EDGES = 5_000_000  # inside components; more would not fit in memory as Python objects
_OUTCOMES = ("", OK, FAIL, INFO)


class ColumnTxns(LazyTxns):
    """The transactions, built from the columns on demand."""

    def __init__(self, columns: TxnColumns) -> None:
        super().__init__(len(columns.call))
        self.columns = columns

    def make(self, number: int) -> Txn:
        """Build the transaction with this number."""
        columns = self.columns
        call, ret, done = int(columns.call[number]), int(columns.ret[number]), int(columns.done[number])
        outcome, process = _OUTCOMES[columns.outcome[number]], int(columns.process[call])
        mops = tuple(self._mops(int(columns.first[number]), int(columns.size[number]), outcome))
        return Txn(number, process, call, ret, None if done < 0 else done, outcome, mops)

    def _mops(self, first: int, size: int, outcome: str) -> Iterator[Mop]:
        columns = self.columns
        for m in range(first, first + size):
            wrote = columns.f[m] != 0
            unseen = not wrote and columns.length[m] == -1 and outcome != OK
            yield Mop(WRITE if wrote else READ, columns.key_name(columns.key[m]), UNSEEN if unseen else columns.element(columns.value[m]))


class VersionIndex(NamedTuple):
    """An index of what was written and read. Versions are numbers: the writes in history order, then null for each key.

    of_key, of_value, of_txn  per write: its key, value and transaction
    final, kept               per write: whether it is its transaction's last to the key; whether that transaction also committed
    committed                 per transaction
    shown                     per micro-op: the version that a committed transaction read from another; negative if none or never written
    before                    per kept write: the version that its transaction first read from that key
    read_by                   (reader_at, reader): the readers of v are reader[reader_at[v] : reader_at[v + 1]]
    met_at, met               in the same layout, by key rank: the versions in order of their first read
    rank, names               each key's position in order of first use; the keys in that order
    """

    of_key: Ints
    of_value: Ints
    of_txn: Ints
    final: Flags
    kept: Flags
    committed: Flags
    shown: Ints
    before: Ints
    read_by: tuple[Ints, Ints]
    met_at: Ints
    met: Ints
    rank: Ints
    names: Ints


def check_register_columns(
    columns: TxnColumns,
    expected: str,
    problem: OrderProblem | None = None,
    failed_between: tuple[int, int] = (0, 0),
    few: int = MAX_TXNS_FOR_ALL_MODELS,
) -> Verdict | None:
    """Return the verdict for a history without a serial order, or None if it needs the plain rules or a complete search.

    `problem` is the input of the failed search for a serial order, and `failed_between` the positions where it failed. A history of at most
    `few` transactions is left to the caller, which also decides the other models.
    """
    index = _build_index(columns)
    if index is None or len(columns.call) <= few:
        return None
    txns = ColumnTxns(columns)
    findings = _find_phenomena(columns, index, txns)
    inferred = _infer_dependencies(columns, index, txns)
    fractured_reads = _find_fractured_reads(columns, index, txns)
    if inferred is None or fractured_reads is None:
        return None
    components, graphs = inferred
    cycles = (
        []
        if components is None
        else find_cycles_in(txns, _list_components(components.component, components.cyclic), components.rank.tolist(), graphs)
    )
    counts = Counter(finding.type for finding in findings)
    counts.update(cycle.type for cycle in cycles)
    counts.update({"fractured-read": len(fractured_reads)} if fractured_reads else {})
    is_violated = not list_prohibited_types(expected).isdisjoint(counts)
    searched = SearchResult() if is_violated else _decide_open_model(txns, expected, problem, failed_between)
    if searched is None:
        return None
    anomalies = [explain_finding(finding) for finding in select_findings(findings, MAX_SHOWN)]
    # A cycle's evidence is in the graph that the suffix of its type names.
    by_suffix = {"process": graphs.process, "realtime": graphs.realtime}
    anomalies += [
        explain_cycle(cycle, txns, by_suffix.get(cycle.type.rpartition("-")[2], graphs.always)) for cycle in select_cycles(cycles)
    ]
    anomalies += [explain_fractured_read(fracture) for fracture in sorted(fractured_reads, key=lambda one: len(one.steps))[:MAX_SHOWN]]
    anomalies += searched.anomalies
    counts.update(searched.counts)
    outcomes = Counter(columns.outcome.tolist())
    facts: dict[str, Any] = {"txns": len(txns), "ok": outcomes[1], "fail": outcomes[2], "info": outcomes[3], "keys": len(index.names)}
    return add_spans(build_verdict(counts, anomalies, expected, facts, DECIDED_WITHOUT_RW | searched.holds), cycles, txns)


def _decide_open_model(
    txns: ColumnTxns, expected: str, problem: OrderProblem | None, failed_between: tuple[int, int]
) -> SearchResult | None:
    """Decide a model that the anomalies found do not rule out, or return None.

    It is violated if a small part of the history has no serial order. It holds if it ignores real time and the whole history has a serial
    order that nearly respects real time.
    """
    from splitbrain.checkers.rw_register.compiled import load_compiled_loops
    from splitbrain.checkers.rw_register.local_refutation import refute_locally

    if problem is None:
        return None
    if expected == STRICT_SERIALIZABLE and (refutation := refute_locally(problem, txns, expected, failed_between)) is not None:
        return SearchResult(anomalies=refutation[0], counts=refutation[1])
    if (
        len(txns) > MIN_TXNS_FOR_SLACK
        and expected != CAUSAL
        and find_searchable_model(expected) in UNTIMED_MODELS
        and has_order_within_slack(problem, load_compiled_loops(), SLACKS)
    ):
        return SearchResult(set(implied(["serializable"])))
    return None


def _build_index(columns: TxnColumns) -> VersionIndex | None:
    """Index the writes and reads. Return None if a value was written twice or these are not registers."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import UNREAD, fill_read_before_write, fill_readers, mark_committed
    from splitbrain.checkers.rw_register.kernels import index_writes
    from splitbrain.harness.history.arrays.columns import NULL

    if (columns.f == 1).any():
        return None
    txn_count, key_count, write_capacity = len(columns.call), len(columns.key_texts[0]), int(np.count_nonzero(columns.f))
    mop_arrays = (columns.first, columns.size, columns.f, columns.key)
    write_table = np.full(1 << max(4, (2 * write_capacity).bit_length()), -1, np.int64)
    write_key, write_value, write_txn = (np.empty(write_capacity, np.int64) for _ in range(3))
    is_final = np.empty(write_capacity, np.bool_)
    latest_write, last_txn_of_key = np.empty(key_count, np.int64), np.full(key_count, -1, np.int64)
    if not index_writes(
        columns.outcome,
        *mop_arrays,
        columns.value,
        NULL,
        write_table,
        write_key,
        write_value,
        write_txn,
        is_final,
        latest_write,
        last_txn_of_key,
    ):
        return None
    write_count = int((write_table >= 0).sum())  # the columns also hold micro-ops that no transaction refers to
    write_key, write_value, write_txn, is_final = (
        write_key[:write_count],
        write_value[:write_count],
        write_txn[:write_count],
        is_final[:write_count],
    )
    committed, version_read, key_rank = (
        np.zeros(txn_count, np.bool_),
        np.full(len(columns.f), UNREAD, np.int64),
        np.full(key_count, -1, np.int64),
    )
    value_columns = (columns.value, columns.length, NULL, write_table, write_key, write_value, write_txn)
    if not mark_committed(columns.outcome, *mop_arrays, *value_columns, committed, version_read, key_rank):
        return None
    is_installed = is_final & committed[write_txn]
    read_before_write = np.empty(write_count, np.int64)
    fill_read_before_write(*mop_arrays, write_key, write_txn, is_installed, version_read, read_before_write)
    keys_by_rank = np.flatnonzero(key_rank >= 0)
    keys_by_rank = keys_by_rank[np.argsort(key_rank[keys_by_rank])]
    reader_at, reader = np.zeros(write_count + key_count + 1, np.int64), np.empty(int((version_read >= 0).sum()), np.int64)
    first_read_offset, first_read_order = np.zeros(len(keys_by_rank) + 1, np.int64), np.empty(write_count, np.int64)
    fill_readers(
        *mop_arrays[:2], columns.key, committed, version_read, write_txn, reader_at, reader, first_read_order, first_read_offset, key_rank
    )
    return VersionIndex(
        write_key, write_value, write_txn, is_final, is_installed, committed, version_read, read_before_write, (reader_at, reader),
        first_read_offset, first_read_order, key_rank, keys_by_rank,
    )  # fmt: skip


def _find_phenomena(columns: TxnColumns, index: VersionIndex, txns: ColumnTxns) -> list[Finding]:
    """Return the same phenomena as phenomena.py, by building `Key` objects with only the suspicious versions."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import mark_suspects
    from splitbrain.harness.history.arrays.columns import NULL

    suspect, bad_reads = np.zeros(len(txns), np.bool_), np.empty((int((index.shown >= -1).sum()), 2), np.int64)
    row_count = mark_suspects(
        columns.outcome, columns.first, columns.size, columns.f, columns.key, columns.value, columns.length, NULL, index.committed,
        index.shown, index.of_txn, index.final, suspect, bad_reads,
    )  # fmt: skip
    findings = [finding for number in np.flatnonzero(suspect).tolist() for finding in find_txn_phenomena(txns[number])]
    # Build partial keys that hold only the reads of unwritten, aborted or intermediate values, and the writes of those.
    keys: dict[int, Key] = {}
    for number, mop_index in bad_reads[:row_count].tolist():
        value = columns.element(columns.value[mop_index])
        readers = _get_key(columns, keys, int(columns.key[mop_index])).readers.setdefault(value, [])
        if not readers or readers[-1] is not txns[number]:
            readers.append(txns[number])
        if (write := int(index.shown[mop_index])) >= 0:
            keys[int(columns.key[mop_index])].writes[value] = Write(txns[int(index.of_txn[write])], bool(index.final[write]))
    # Lost updates: versions that several transactions read and then overwrote.
    updates = np.flatnonzero(index.kept & (index.before >= 0))
    overwritten_version = index.before[updates]
    is_contested = np.bincount(overwritten_version, minlength=len(index.read_by[0]))[overwritten_version] > 1
    for write, version in zip(updates[is_contested].tolist(), overwritten_version[is_contested].tolist(), strict=True):
        key = _get_key(columns, keys, int(index.of_key[write]))
        value = columns.element(index.of_value[version]) if version < len(index.of_txn) else None
        if value is not None and value not in key.writes:
            key.writes[value] = Write(txns[int(index.of_txn[version])], True)
        readers = key.readers.setdefault(value, [])
        if value is None or (key.writes[value].final and key.writes[value].txn.outcome != FAIL):  # else all its readers were added above
            readers.append(txns[int(index.of_txn[write])])
    return findings + [
        finding for number in sorted(keys, key=lambda one: int(index.rank[one])) for finding in find_key_phenomena(keys[number])
    ]


def _get_key(columns: TxnColumns, keys: dict[int, Key], number: int) -> Key:
    if number not in keys:
        keys[number] = Key(columns.key_name(number))
    return keys[number]


def _infer_dependencies(columns: TxnColumns, index: VersionIndex, txns: ColumnTxns) -> tuple[Components | None, Dependencies] | None:
    """Return the components (None without a cycle) and the edges inside them, or None if there are too many edges."""
    import numpy as np

    # First pass: all edges, but only as (from, to, kind), which is enough to find the components.
    all_rows = _collect_edge_rows(columns, index, np.empty(0, np.int32), 3)
    if all_rows is None:
        return None
    graph = Graph(len(txns), all_rows[:, 0].astype(np.int32), all_rows[:, 1].astype(np.int32), all_rows[:, 2].astype(np.int8))
    if is_acyclic(graph, columns.call, columns.ret):
        return None, Dependencies({}, {}, {}, [])
    components = find_components(graph, len(columns.kind), columns.call, columns.ret, index.committed)
    # Second pass: only the edges inside components, with their evidence. Column 3 says which of the three graphs each
    # belongs to.
    rows = _collect_edge_rows(columns, index, components.component, 7)
    if rows is None:
        return None
    graphs: list[Edges] = [{}, {}, {}]
    for graph_number, edges in enumerate(graphs):
        add_edges(edges, _decode_edges(columns, index, txns, rows[rows[:, 3] == graph_number]))
    process = merge_edges(graphs[0], graphs[1])
    return components, Dependencies(graphs[0], process, merge_edges(process, graphs[2]), [])


def _collect_edge_rows(columns: TxnColumns, index: VersionIndex, component: Int32s, width: int) -> Ints | None:
    """Run the edge kernel with rows of `width` columns, growing the array as needed. Return None if there are too many rows."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import collect_edges

    call, ret = columns.call, columns.ret
    # Group the committed final writes by key, twice: in order of invocation, and in order of completion.
    finals = np.flatnonzero(index.kept)
    ranks = index.rank[index.of_key[finals]]
    finals_by_return = finals[np.lexsort((ret[index.of_txn[finals]], ranks))]
    finals = finals[np.argsort(ranks, kind="stable")]
    final_offset = np.concatenate(([0], np.cumsum(np.bincount(ranks, minlength=len(index.names)))))
    # Renumber the processes from 0, so that the kernel can use them as array indices.
    _, process = np.unique(columns.process[call], return_inverse=True)
    initial_version = len(index.of_txn) + index.names
    rows = np.empty((1 << 16 if width > 3 else 2 * len(columns.f) + 1024, width), np.int64)
    while True:
        row_count = collect_edges(
            (call, ret, component), columns.outcome, process, index.of_txn, index.kept, index.before, index.read_by, index.met,
            index.met_at, finals, finals_by_return, final_offset, initial_version, MAX_PAIRS, NEARBY_WRITERS, rows,
        )  # fmt: skip
        if row_count > MAX_EDGES * (10 if width == 3 else 1):
            return None
        if row_count <= len(rows):
            return rows[:row_count]
        rows = np.empty((row_count, width), np.int64)


def _decode_edges(columns: TxnColumns, index: VersionIndex, txns: ColumnTxns, rows: Ints) -> Iterator[Edge]:
    """Decode rows of the edge kernel into edges with their evidence."""
    for source, target, kind, graph, reason, later_version, earlier_version in rows.tolist():
        key, value = columns.key_name(index.of_key[later_version]), columns.element(index.of_value[later_version])
        if kind == WR or reason == 0:
            yield txns[source], txns[target], Dependency(kind, key, value)
            continue
        earlier, writer, later_writer = (
            columns.element(index.of_value[earlier_version]),
            int(index.of_txn[earlier_version]),
            txns[int(index.of_txn[later_version])],
        )
        claim_source = (READ_BEFORE_WRITE, PROCESS_ORDER, REAL_TIME)[graph]
        claim = OrderClaim(earlier, value, claim_source, later_writer if graph == 0 else txns[writer], later_writer)
        yield txns[source], txns[target], Dependency(kind, key, value, earlier, claim)


def _list_components(component: Int32s, cyclic: Flags) -> list[list[int]]:
    """Return the transactions of each cyclic component, in order of their first transaction."""
    groups: dict[int, list[int]] = {}
    members = cyclic.nonzero()[0]
    for number, label in zip(members.tolist(), component[members].tolist(), strict=True):
        groups.setdefault(label, []).append(number)
    return list(groups.values())


def _find_fractured_reads(columns: TxnColumns, index: VersionIndex, txns: ColumnTxns) -> list[FracturedRead] | None:
    """Return the same fractured reads as fractured.py, or None if there are too many edges."""
    import numpy as np

    reader_at, reader = index.read_by
    write_count = len(index.of_txn)
    # Build the graph of wr edges and demands. `writer` is parallel to `reader`, up to the readers of null.
    writer = index.of_txn[np.repeat(np.arange(write_count), np.diff(reader_at[: write_count + 1]))]
    writer_committed = index.committed[writer]
    views = _collect_view_rows(columns, index)
    demands = views[views[:, 1] >= 0]
    source, target = (
        np.concatenate((writer[writer_committed], demands[:, 0])),
        np.concatenate((reader[: len(writer)][writer_committed], demands[:, 1])),
    )
    component = label_components(len(txns), source.astype(np.int32), target.astype(np.int32))
    cyclic = np.bincount(component)[component] > 1
    edges: dict[tuple[int, int], Dependency | Demand] = {}
    if cyclic.any():
        rows = _collect_edge_rows(columns, index, component, 7)
        if rows is None:
            return None
        reads: Edges = {}
        add_edges(reads, _decode_edges(columns, index, txns, rows[rows[:, 2] == WR]))
        edges.update(reads)
    # Keep the reads of null and the demands on cycles, and visit them in the order of the plain rules.
    relevant = views[(views[:, 1] < 0) | (component[views[:, 0]] == component[views[:, 1]])]
    null_fractures: dict[int, FracturedRead] = {}
    ranks = index.rank[columns.key[relevant[:, 3]]]
    # Sort by reader, then by the writer that it saw. `collect_partial_views` describes the columns.
    for seen_writer, other_writer, reader_number, seeing_mop, other_mop in relevant[
        np.lexsort((relevant[:, 3], ranks, relevant[:, 4], relevant[:, 0], relevant[:, 2]))
    ].tolist():
        key, value = columns.key_name(columns.key[other_mop]), columns.element(columns.value[other_mop])
        observed = ObservedWrite(txns[seen_writer], columns.key_name(columns.key[seeing_mop]), columns.element(columns.value[seeing_mop]))
        if other_writer >= 0:
            edges.setdefault((seen_writer, other_writer), Demand(WW, key, value, txns[reader_number], observed.key, observed.value))
        elif reader_number not in null_fractures:
            missed_value = next(mop.value for mop in reversed(observed.writer.mops) if mop.kind == WRITE and mop.key == key)
            null_fractures[reader_number] = build_null_fracture(observed, txns[reader_number], key, missed_value)
    return [*null_fractures.values(), *find_demand_cycles(txns, edges, _list_components(component, cyclic))]


def _collect_view_rows(columns: TxnColumns, index: VersionIndex) -> Ints:
    """Run the kernel that finds partial views of a transaction, growing the array as needed."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import collect_partial_views

    rows = np.empty((len(columns.call), 5), np.int64)
    while True:
        mop_arrays = (columns.first, columns.size, columns.f, columns.key)
        row_count = collect_partial_views(*mop_arrays, index.committed, index.shown, index.of_txn, rows)
        if row_count <= len(rows):
            return rows[:row_count]
        rows = np.empty((row_count, 5), np.int64)
