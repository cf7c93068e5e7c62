"""Find the anomalies of a large invalid history: kernels select what matters, and the plain Python rules see only that.

The plain rules create an object for each transaction, which takes minutes for a million transactions with one stale read. Nothing is missed
here, because:

1. A cycle of dependencies and real time lies within one component, so only edges inside components become objects.
2. A phenomenon of one transaction needs only that transaction, and one of a key only the readers of the versions concerned.
3. The demands of fractured reads form a separate graph with its own components.

edge_kernels.py records the same edges in the same order as dependencies.py, so the verdicts are identical; the tests compare them. Whatever
needs the whole history is left to the caller.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, NamedTuple

from splitbrain.checkers.models import implied, ruled_out
from splitbrain.checkers.rw_register.complete import CAUSAL, FEW, MANY, NO_TIME, SLACKS, Settled, asked_for
from splitbrain.checkers.rw_register.dependencies import MOST_PAIRS, NEAR, Dependencies, Edge, Edges, Why, add_edges, together
from splitbrain.checkers.rw_register.fast import has_order
from splitbrain.checkers.rw_register.fractured import Demand, Fracture, Sight, broken_orders, torn_over_null
from splitbrain.checkers.rw_register.orders import OWN, PROCESS_ORDER, REAL_TIME, Before
from splitbrain.checkers.rw_register.phenomena import Finding, of_key, of_transaction
from splitbrain.checkers.rw_register.search import cycles_in
from splitbrain.checkers.rw_register.serial_order import Steps
from splitbrain.checkers.rw_register.story import tell_cycle, tell_finding, tell_fracture
from splitbrain.checkers.rw_register.versions import Key, Write
from splitbrain.checkers.transactions.composition import BY_READS, SHOWN, STRICT, compose, first_of_each, shown
from splitbrain.checkers.transactions.edges import WR, WW
from splitbrain.checkers.transactions.on_demand import OnDemand
from splitbrain.checkers.transactions.txns import READ, UNSEEN, WRITE, Mop, Txn
from splitbrain.checkers.transactions.whole_graph import Components, Graph, components_of, is_forward, strong
from splitbrain.harness.op import FAIL, INFO, OK
from splitbrain.harness.verdict import Verdict

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from splitbrain.harness.history.txn_columns import TxnColumns

    Ints = NDArray[np.int64]
    Shorts = NDArray[np.int32]
    Flags = NDArray[np.bool_]

MOST_EDGES = 5_000_000  # inside components; more would not fit in memory as Python objects
_OUTCOMES = ("", OK, FAIL, INFO)


class Cast(OnDemand):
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


class Noted(NamedTuple):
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


def judge_columns(
    columns: TxnColumns, expected: str, steps: Steps | None = None, ended: tuple[int, int] = (0, 0), few: int = FEW
) -> Verdict | None:
    """Return the verdict for a history without a serial order, or None if it needs the plain rules or a complete search.

    `steps` is the input of the failed search for a serial order, and `ended` the positions where it failed. A history of at most `few`
    transactions is left to the caller, which also decides the other models.
    """
    index = _note(columns)
    if index is None or len(columns.call) <= few:
        return None
    txns = Cast(columns)
    findings = _phenomena(columns, index, txns)
    found = _dependencies(columns, index, txns)
    fractured_reads = _fractures(columns, index, txns)
    if found is None or fractured_reads is None:
        return None
    parts, graphs = found
    cycles = [] if parts is None else cycles_in(txns, _members(parts.component, parts.cyclic), parts.rank.tolist(), graphs)
    counts = Counter(finding.type for finding in findings)
    counts.update(cycle.type for cycle in cycles)
    counts.update({"fractured-read": len(fractured_reads)} if fractured_reads else {})
    searched = Settled() if expected in ruled_out(counts) else _settled(txns, expected, steps, ended)
    if searched is None:
        return None
    anomalies = [tell_finding(finding) for finding in first_of_each(findings, SHOWN)]
    by_suffix = {"process": graphs.process, "realtime": graphs.realtime}
    anomalies += [tell_cycle(cycle, txns, by_suffix.get(cycle.type.rpartition("-")[2], graphs.always)) for cycle in shown(cycles)]
    anomalies += [tell_fracture(fracture) for fracture in sorted(fractured_reads, key=lambda one: len(one.steps))[:SHOWN]]
    anomalies += searched.anomalies
    counts.update(searched.counts)
    outcomes = Counter(columns.outcome.tolist())
    facts: dict[str, Any] = {"txns": len(txns), "ok": outcomes[1], "fail": outcomes[2], "info": outcomes[3], "keys": len(index.names)}
    return compose(counts, anomalies, expected, facts, BY_READS | searched.holds)


def _settled(txns: Cast, expected: str, steps: Steps | None, ended: tuple[int, int]) -> Settled | None:
    """Decide a model that the rules leave open, by a small part that has no order or by an order that nearly respects real time."""
    from splitbrain.checkers.rw_register.compiled import compiled
    from splitbrain.checkers.rw_register.nearby import contradiction

    if steps is None:
        return None
    if expected == STRICT and (found := contradiction(steps, txns, expected, ended)) is not None:
        return Settled(anomalies=found[0], counts=found[1])
    if len(txns) > MANY and expected != CAUSAL and asked_for(expected) in NO_TIME and has_order(steps, compiled(), SLACKS):
        return Settled(set(implied(["serializable"])))
    return None


def _note(columns: TxnColumns) -> Noted | None:
    """Index the writes and reads. Return None if a value was written twice or these are not registers."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import UNREAD, before_writing, commit, readers
    from splitbrain.checkers.rw_register.kernels import note_writes
    from splitbrain.harness.history.columns import NULL

    if (columns.f == 1).any():
        return None
    txns, keys, writes = len(columns.call), len(columns.key_texts[0]), int(np.count_nonzero(columns.f))
    row = (columns.first, columns.size, columns.f, columns.key)
    table = np.full(1 << max(4, (2 * writes).bit_length()), -1, np.int64)
    of_key, of_value, of_txn = (np.empty(writes, np.int64) for _ in range(3))
    final = np.empty(writes, np.bool_)
    last, stamp = np.empty(keys, np.int64), np.full(keys, -1, np.int64)
    if not note_writes(columns.outcome, *row, columns.value, NULL, table, of_key, of_value, of_txn, final, last, stamp):
        return None
    numbered = int((table >= 0).sum())  # the columns also hold micro-ops that no transaction refers to
    of_key, of_value, of_txn, final = of_key[:numbered], of_value[:numbered], of_txn[:numbered], final[:numbered]
    committed, shown, rank = np.zeros(txns, np.bool_), np.full(len(columns.f), UNREAD, np.int64), np.full(keys, -1, np.int64)
    value_columns = (columns.value, columns.length, NULL, table, of_key, of_value, of_txn)
    if not commit(columns.outcome, *row, *value_columns, committed, shown, rank):
        return None
    kept = final & committed[of_txn]
    before = np.empty(numbered, np.int64)
    before_writing(*row, of_key, of_txn, kept, shown, before)
    names = np.flatnonzero(rank >= 0)
    names = names[np.argsort(rank[names])]
    reader_at, reader = np.zeros(numbered + keys + 1, np.int64), np.empty(int((shown >= 0).sum()), np.int64)
    met_at, met = np.zeros(len(names) + 1, np.int64), np.empty(numbered, np.int64)
    readers(*row[:2], columns.key, committed, shown, of_txn, reader_at, reader, met, met_at, rank)
    return Noted(of_key, of_value, of_txn, final, kept, committed, shown, before, (reader_at, reader), met_at, met, rank, names)


def _phenomena(columns: TxnColumns, index: Noted, txns: Cast) -> list[Finding]:
    """Return the same phenomena as phenomena.py, by building `Key` objects with only the suspicious versions."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import sift
    from splitbrain.harness.history.columns import NULL

    suspect, bad_reads = np.zeros(len(txns), np.bool_), np.empty((int((index.shown >= -1).sum()), 2), np.int64)
    count = sift(
        columns.outcome, columns.first, columns.size, columns.f, columns.key, columns.value, columns.length, NULL, index.committed,
        index.shown, index.of_txn, index.final, suspect, bad_reads,
    )  # fmt: skip
    findings = [finding for number in np.flatnonzero(suspect).tolist() for finding in of_transaction(txns[number])]
    keys: dict[int, Key] = {}
    for number, at in bad_reads[:count].tolist():
        value = columns.element(columns.value[at])
        known = _key(columns, keys, int(columns.key[at])).readers.setdefault(value, [])
        if not known or known[-1] is not txns[number]:
            known.append(txns[number])
        if (write := int(index.shown[at])) >= 0:
            keys[int(columns.key[at])].writes[value] = Write(txns[int(index.of_txn[write])], bool(index.final[write]))
    # Lost updates: versions that several transactions read and then overwrote.
    updates = np.flatnonzero(index.kept & (index.before >= 0))
    of_version = index.before[updates]
    several = np.bincount(of_version, minlength=len(index.read_by[0]))[of_version] > 1
    for write, version in zip(updates[several].tolist(), of_version[several].tolist(), strict=True):
        key = _key(columns, keys, int(index.of_key[write]))
        value = columns.element(index.of_value[version]) if version < len(index.of_txn) else None
        if value is not None and value not in key.writes:
            key.writes[value] = Write(txns[int(index.of_txn[version])], True)
        known = key.readers.setdefault(value, [])
        if value is None or (key.writes[value].final and key.writes[value].txn.outcome != FAIL):  # else all its readers were added above
            known.append(txns[int(index.of_txn[write])])
    return findings + [finding for number in sorted(keys, key=lambda one: int(index.rank[one])) for finding in of_key(keys[number])]


def _key(columns: TxnColumns, keys: dict[int, Key], number: int) -> Key:
    if number not in keys:
        keys[number] = Key(columns.key_name(number))
    return keys[number]


def _dependencies(columns: TxnColumns, index: Noted, txns: Cast) -> tuple[Components | None, Dependencies] | None:
    """Return the components (None without a cycle) and the edges inside them, or None if there are too many edges."""
    import numpy as np

    plain = _edges(columns, index, np.empty(0, np.int32), 3)
    if plain is None:
        return None
    graph = Graph(len(txns), plain[:, 0].astype(np.int32), plain[:, 1].astype(np.int32), plain[:, 2].astype(np.int8))
    if is_forward(graph, columns.call, columns.ret):
        return None, Dependencies({}, {}, {}, [])
    parts = components_of(graph, len(columns.kind), columns.call, columns.ret, index.committed)
    rows = _edges(columns, index, parts.component, 7)
    if rows is None:
        return None
    graphs: list[Edges] = [{}, {}, {}]
    for place, edges in enumerate(graphs):
        add_edges(edges, _named(columns, index, txns, rows[rows[:, 3] == place]))
    process = together(graphs[0], graphs[1])
    return parts, Dependencies(graphs[0], process, together(process, graphs[2]), [])


def _edges(columns: TxnColumns, index: Noted, component: Shorts, width: int) -> Ints | None:
    """Run the edge kernel with rows of `width` columns, growing the array as needed. Return None if there are too many rows."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import edges

    call, ret = columns.call, columns.ret
    finals = np.flatnonzero(index.kept)
    ranks = index.rank[index.of_key[finals]]
    by_return = finals[np.lexsort((ret[index.of_txn[finals]], ranks))]
    finals = finals[np.argsort(ranks, kind="stable")]
    final_at = np.concatenate(([0], np.cumsum(np.bincount(ranks, minlength=len(index.names)))))
    _, process = np.unique(columns.process[call], return_inverse=True)
    starts = len(index.of_txn) + index.names
    found = np.empty((1 << 16 if width > 3 else 2 * len(columns.f) + 1024, width), np.int64)
    while True:
        count = edges(
            (call, ret, component), columns.outcome, process, index.of_txn, index.kept, index.before, index.read_by,
            index.met, index.met_at, finals, by_return, final_at, starts, MOST_PAIRS, NEAR, found,
        )  # fmt: skip
        if count > MOST_EDGES * (10 if width == 3 else 1):
            return None
        if count <= len(found):
            return found[:count]
        found = np.empty((count, width), np.int64)


def _named(columns: TxnColumns, index: Noted, txns: Cast, rows: Ints) -> Iterator[Edge]:
    """Decode rows of the edge kernel into edges with their evidence."""
    for source, target, kind, graph, by, after, before in rows.tolist():
        key, value = columns.key_name(index.of_key[after]), columns.element(index.of_value[after])
        if kind == WR or by == 0:
            yield txns[source], txns[target], Why(kind, key, value)
            continue
        earlier, writer, following = columns.element(index.of_value[before]), int(index.of_txn[before]), txns[int(index.of_txn[after])]
        source_of = (OWN, PROCESS_ORDER, REAL_TIME)[graph]
        claim = Before(earlier, value, source_of, following if graph == 0 else txns[writer], following)
        yield txns[source], txns[target], Why(kind, key, value, earlier, claim)


def _members(component: Shorts, cyclic: Flags) -> list[list[int]]:
    """Return the transactions of each cyclic component, in order of their first transaction."""
    groups: dict[int, list[int]] = {}
    members = cyclic.nonzero()[0]
    for number, one in zip(members.tolist(), component[members].tolist(), strict=True):
        groups.setdefault(one, []).append(number)
    return list(groups.values())


def _fractures(columns: TxnColumns, index: Noted, txns: Cast) -> list[Fracture] | None:
    """Return the same fractured reads as fractured.py, or None if there are too many edges."""
    import numpy as np

    reader_at, reader = index.read_by
    writes = len(index.of_txn)
    # Build the graph of wr edges and demands. `writer` is parallel to `reader`, up to the readers of null.
    writer = index.of_txn[np.repeat(np.arange(writes), np.diff(reader_at[: writes + 1]))]
    known = index.committed[writer]
    seen = _sights(columns, index)
    demands = seen[seen[:, 1] >= 0]
    source, target = np.concatenate((writer[known], demands[:, 0])), np.concatenate((reader[: len(writer)][known], demands[:, 1]))
    component = strong(len(txns), source.astype(np.int32), target.astype(np.int32))
    cyclic = np.bincount(component)[component] > 1
    order: dict[tuple[int, int], Why | Demand] = {}
    if cyclic.any():
        rows = _edges(columns, index, component, 7)
        if rows is None:
            return None
        reads: Edges = {}
        add_edges(reads, _named(columns, index, txns, rows[rows[:, 2] == WR]))
        order.update(reads)
    # Keep the reads of null and the demands on cycles, and visit them in the order of the plain rules.
    relevant = seen[(seen[:, 1] < 0) | (component[seen[:, 0]] == component[seen[:, 1]])]
    null_fractures: dict[int, Fracture] = {}
    ranks = index.rank[columns.key[relevant[:, 3]]]
    for first, other, number, at, other_mop in relevant[
        np.lexsort((relevant[:, 3], ranks, relevant[:, 4], relevant[:, 0], relevant[:, 2]))
    ].tolist():
        key, value = columns.key_name(columns.key[other_mop]), columns.element(columns.value[other_mop])
        observed = Sight(txns[first], columns.key_name(columns.key[at]), columns.element(columns.value[at]))
        if other >= 0:
            order.setdefault((first, other), Demand(WW, key, value, txns[number], observed.key, observed.value))
        elif number not in null_fractures:
            own = next(mop.value for mop in reversed(observed.writer.mops) if mop.kind == WRITE and mop.key == key)
            null_fractures[number] = torn_over_null(observed, txns[number], key, own)
    return [*null_fractures.values(), *broken_orders(txns, order, _members(component, cyclic))]


def _sights(columns: TxnColumns, index: Noted) -> Ints:
    """Run the kernel that finds partial views of a transaction, growing the array as needed."""
    import numpy as np

    from splitbrain.checkers.rw_register.edge_kernels import sights

    found = np.empty((len(columns.call), 5), np.int64)
    while True:
        row = (columns.first, columns.size, columns.f, columns.key)
        count = sights(*row, index.committed, index.shown, index.of_txn, found)
        if count <= len(found):
            return found[:count]
        found = np.empty((count, 5), np.int64)
