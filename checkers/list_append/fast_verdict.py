"""Build the verdict of the fast path, applying the plain Python rules only to the transactions and keys that matter.

Counting works on arrays, but explanations need transaction objects, so the few that are needed are created here. fast.py finds them, and
defines the plain rules and good and bad keys. When a key is checked by the plain rules, all transactions that use it are included, so each
rule gets the same input as on the plain path.

A key's "rank" is its position in order of first use; sorting by it gives the order in which the plain rules report. A "tie" is a key with
the transactions whose appends to it were never read (unordered.py).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, MutableSequence, Sequence, Set
from typing import TYPE_CHECKING, Any, cast

from splitbrain.checkers.list_append.arrays import Decoder, ListArrays
from splitbrain.checkers.list_append.dependencies import TOO_MANY_PAIRS_REASON, Dependency, Edges, infer_key_edges
from splitbrain.checkers.list_append.explanation import explain_cycle, explain_finding
from splitbrain.checkers.list_append.fast import (
    CycleEdges,
    Suspects,
    VersionOrders,
    build_dependency_graph,
    count_facts,
    find_cycle_edges,
    find_suspects,
    infer_version_orders,
)
from splitbrain.checkers.list_append.phenomena import Finding, find_fractured_reads, find_key_phenomena, find_txn_phenomena
from splitbrain.checkers.list_append.unordered import SNAPSHOT_MODELS, Refutation, Tie, decide_snapshot_models, find_ties
from splitbrain.checkers.list_append.unordered_explanation import explain_refutation
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import ruled_out
from splitbrain.checkers.transactions.array_graph import Components, Graph, find_components, is_acyclic
from splitbrain.checkers.transactions.component_graph import ComponentGraph
from splitbrain.checkers.transactions.cycles import Cycle, find_component_cycles
from splitbrain.checkers.transactions.lazy_txns import LazyTxns
from splitbrain.checkers.transactions.txns import APPEND, READ, Mop, Txn, format_value
from splitbrain.checkers.transactions.verdicts import (
    DECIDED_MODELS,
    DECIDED_WITHOUT_RW,
    MAX_SHOWN,
    add_spans,
    build_verdict,
    select_cycles,
    select_findings,
)
from splitbrain.harness.compiled.parallel import run_both
from splitbrain.harness.core.op import FAIL, INFO, OK
from splitbrain.harness.core.verdicts.verdict import Verdict

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Ints = NDArray[Any]

MAX_PLAIN_SHARE = 0.6  # if a larger share of the transactions matters, the plain rules are as fast
_OUTCOMES = ("", OK, FAIL, INFO)
BadKeyEdge = tuple[Txn, Txn, Dependency, int]  # from, to, evidence, rank of the key
Step = tuple[int, int]  # from, to


class ArrayTxns(LazyTxns):
    """The transactions, built from the arrays on demand. With `bare`, they have no micro-ops."""

    def __init__(self, lists: ListArrays, *, bare: bool = False) -> None:
        super().__init__(len(lists.call))
        self.lists, self.bare = lists, bare

    def make(self, number: int) -> Txn:
        """Build the transaction with this number."""
        lists, done = self.lists, int(self.lists.done[number])
        call, ret, process = int(lists.call[number]), int(lists.ret[number]), int(lists.process[number])
        mops = () if self.bare else tuple(self._mops(number))
        return Txn(number, process, call, ret, None if done < 0 else done, _OUTCOMES[lists.outcome[number]], mops)

    def _mops(self, number: int) -> Iterator[Mop]:
        lists, decoder = self.lists, self.lists.names
        begin = int(lists.first[number])
        for m in range(begin, begin + int(lists.size[number])):
            key = decoder.key(lists.key[m])
            if lists.f[m]:
                yield Mop(APPEND, key, decoder.element(lists.value[m]))
            elif lists.length[m] < 0:
                yield Mop(READ, key, None)
            else:
                start = int(lists.start[m])
                yield Mop(READ, key, decoder.decode_elements(lists.elements[start : start + int(lists.length[m])].tolist()))


def check_list_arrays(lists: ListArrays, expected: str) -> Verdict | None:
    """Return the verdict, or None if so much of the history matters that the plain rules should check all of it."""
    facts = count_facts(lists)
    orders = infer_version_orders(lists)
    if not isinstance(orders, VersionOrders):
        return Verdict.unknown("ambiguous-history", _format_repeated(lists, *orders), facts=facts)
    txns, bad_key_evidence, bad_key_ties = ArrayTxns(lists), list[BadKeyEdge](), list[tuple[int, Tie]]()
    # Bad keys get their edges from the plain rules.
    bad_keys = orders.bad.nonzero()[0]
    if len(bad_keys):
        versions = _build_versions(lists, orders, bad_keys, txns)
        if versions is None:
            return None
        # versions.keys is in order of first use, so its keys line up with the sorted ranks of the bad keys.
        ranks = {names: rank for rank, names in enumerate(versions.keys)}
        rank_of = dict(zip(ranks, sorted(lists.rank[bad_keys].tolist()), strict=True))
        bad_key_ties = [(rank_of[tie[0]], tie) for tie in find_ties(versions)]
        bad_key_evidence = [(*edge, rank_of[key.name]) for key in versions.keys.values() for edge in infer_key_edges(versions, key)]
    bad_key_edges = [(first.number, second.number, dependency.kind) for first, second, dependency, _ in bad_key_evidence]
    # Test for cycles and look for suspects in parallel. Components are needed only if there is a cycle.
    graph, suspects = run_both(
        lambda: _build_graph_if_cyclic(lists, orders, bad_key_edges), lambda: find_suspects(lists, orders), len(lists.call)
    )
    if graph is None:
        components, cycles, edges = None, list[Cycle](), None
    else:
        components = find_components(graph, lists.lines, lists.call, lists.ret, orders.committed)
        edges = find_cycle_edges(lists, orders, components, bad_key_edges, [rank for *_, rank in bad_key_evidence])
        if edges is None:
            return None
        cycles = _find_cycles(lists, components, edges)
    result = _find_phenomena(lists, orders, suspects, components, bad_keys, txns)
    if result is None:
        return None
    counts, findings = result
    counts.update(cycle.type for cycle in cycles)
    if not counts and not orders.observed:
        return Verdict.unknown("nothing-observed", "no transaction with a read succeeded, so nothing was observed", facts=facts)
    anomalies = [explain_finding(finding) for finding in select_findings(findings, MAX_SHOWN)]
    decided, undecided = DECIDED_MODELS, ""
    if edges is not None and components is not None:
        refuted: Refutation | None = None
        # If some rw edges were skipped, only the models that ignore rw edges are decided. Otherwise a snapshot model that
        # allows the cycles may still depend on the order of unread appends.
        if edges.near:
            decided, undecided = DECIDED_WITHOUT_RW, TOO_MANY_PAIRS_REASON
        elif cycles and not (violated := ruled_out(counts)) >= SNAPSHOT_MODELS:
            by_rank = sorted([*bad_key_ties, *_find_ties(lists, orders, components)], key=lambda pair: pair[0])  # in the plain rules' order
            unsettled, refuted = decide_snapshot_models(
                ArrayTxns(lists, bare=True), _list_components(components), _group_edges(edges), [tie for _, tie in by_rank], violated
            )
            if unsettled is not None:
                decided, undecided = DECIDED_MODELS - unsettled.models, unsettled.reason if expected in unsettled.models else ""
        # Decode evidence and build transaction objects only for the steps that will be reported.
        reported_steps = {(source, target) for cycle in select_cycles(cycles) for source, _, target in cycle.steps} | (
            refuted.edges if refuted else set()
        )
        evidence = _decode_evidence(lists, orders, edges, bad_key_evidence, reported_steps)
        versions = _build_versions_to_explain(lists, orders, evidence, reported_steps, refuted.keys if refuted else {}, txns)
        anomalies += [explain_cycle(cycle, versions, evidence) for cycle in select_cycles(cycles)]
        if refuted is not None:
            counts[refuted.type] += 1
            anomalies.append(explain_refutation(refuted, versions, evidence))
    return add_spans(build_verdict(counts, anomalies, expected, facts, decided, undecided), cycles, ArrayTxns(lists, bare=True))


def _build_graph_if_cyclic(lists: ListArrays, orders: VersionOrders, bad_key_evidence: Sequence[tuple[int, int, int]]) -> Graph | None:
    """Return the dependency graph, or None if it has no cycle even together with real time."""
    graph = build_dependency_graph(lists, orders, bad_key_evidence)
    return None if is_acyclic(graph, lists.call, lists.ret) else graph


def _format_repeated(lists: ListArrays, first: int, second: int) -> str:
    """Return the message about an element that was appended twice."""
    key, element = lists.names.key(lists.key[first]), lists.names.element(lists.value[first])
    ops = [int(lists.call[((lists.first <= m) & (m < lists.first + lists.size)).nonzero()[0][0]]) for m in (first, second)]
    return (
        f"{format_value(element)} is appended to {format_value(key)} twice (#{ops[0]}, #{ops[1]}): "
        "a read of it cannot be traced to one append"
    )


def _build_versions(lists: ListArrays, orders: VersionOrders, keys: Ints, txns: ArrayTxns) -> Versions | None:
    """Return the versions of these keys from all transactions that use them, or None if those are most of the history."""
    import numpy as np

    is_wanted_key = np.zeros(lists.keys, np.bool_)
    is_wanted_key[keys] = True
    numbers = np.unique(orders.owner[is_wanted_key[lists.key[: len(orders.owner)]] & (orders.owner >= 0)])
    if len(numbers) > MAX_PLAIN_SHARE * len(lists.call) and len(numbers) > 2000:
        return None
    return Versions(
        [txns[number] for number in numbers.tolist()], _decode_keys(lists.names, keys), cast(MutableSequence[bool], orders.committed)
    )


def _decode_keys(decoder: Decoder, keys: Ints) -> frozenset[Hashable]:
    return frozenset(decoder.key(key) for key in keys.tolist())


def _find_cycles(lists: ListArrays, components: Components, edges: CycleEdges) -> list[Cycle]:
    """Return the cycles to report, component by component."""
    edges_by_source, txns, rank = _group_edges(edges), ArrayTxns(lists, bare=True), components.rank.tolist()
    return [
        cycle
        for group in _list_components(components)
        for cycle in find_component_cycles(ComponentGraph(txns, group, edges_by_source, rank))
    ]


def _group_edges(edges: CycleEdges) -> dict[int, list[tuple[int, int]]]:
    """Return the edges by source as (target, kind)."""
    edges_by_source: dict[int, list[tuple[int, int]]] = {}
    for source, target, kind in edges.rows[:, :3].tolist():
        edges_by_source.setdefault(source, []).append((target, kind))
    return edges_by_source


def _list_components(components: Components) -> list[list[int]]:
    """Return the transactions of each cyclic component."""
    groups: dict[int, list[int]] = {}
    members = components.cyclic.nonzero()[0]
    for number, component in zip(members.tolist(), components.component[members].tolist(), strict=True):
        groups.setdefault(component, []).append(number)
    return list(groups.values())


def _find_ties(lists: ListArrays, orders: VersionOrders, components: Components) -> list[tuple[int, Tie]]:
    """Return (key rank, tie) for each good key that has unread appends by several transactions on cycles."""
    import numpy as np

    ties: list[tuple[int, Tie]] = []
    for key in np.flatnonzero(np.diff(orders.begin) > 1).tolist():
        writers = orders.owner[orders.listed[orders.begin[key] : orders.begin[key + 1]]]
        numbers: list[int] = np.unique(writers[components.cyclic[writers]]).tolist()
        if len(numbers) > 1:
            ties.append((int(lists.rank[key]), (lists.names.key(key), numbers)))
    return ties


def _find_phenomena(
    lists: ListArrays, orders: VersionOrders, suspects: Suspects, components: Components | None, bad_keys: Ints, txns: ArrayTxns
) -> tuple[Counter[str], list[Finding]] | None:
    """Return the count of each anomaly type and at least the findings to report, or None if most of the history matters."""
    import numpy as np

    suspect_txns = [(txns[number], bool(orders.committed[number])) for number in suspects.odd.tolist()]
    findings = [finding for txn, committed in suspect_txns for finding in find_txn_phenomena(txn, committed=committed)]
    fractured_pairs, bad_key_readers = _find_fractured_reads(lists, orders, components)
    lost_updates = _find_lost_updates(lists, orders, suspects, components)
    by_key: list[tuple[int, Finding]] = []
    fractured_findings: list[Finding] = []
    # A fractured read spans several keys. For a reader of a bad key, the plain rules therefore need its good keys too.
    their_reads = [m for r in bad_key_readers for m in range(lists.first[r], lists.first[r] + lists.size[r]) if not lists.f[m]]
    if len(bad_keys):
        versions = _build_versions(lists, orders, np.union1d(bad_keys, lists.key[np.array(their_reads, np.int64)]), txns)
        if versions is None:
            return None
        bad_key_rank = {lists.names.key(number): int(lists.rank[number]) for number in bad_keys.tolist()}
        by_key = [
            (bad_key_rank[key.name], key_finding)
            for key in versions.keys.values()
            if key.name in bad_key_rank
            for key_finding in find_key_phenomena(versions, key)
        ]
        fractured_findings = list(find_fractured_reads(versions, frozenset(bad_key_readers)))
    counts = Counter(finding.type for finding in [*findings, *(key_finding for _, key_finding in by_key), *fractured_findings])
    counts.update({"G1b": len(suspects.half), "lost-update": len(lost_updates), "fractured-read": len(fractured_pairs)})
    by_key += _report_intermediate_reads(lists, orders, suspects, txns) + _report_lost_updates(lists, orders, lost_updates, txns)
    by_key.sort(key=lambda pair: pair[0])  # by key in order of first use, as in the plain rules
    # The unary plus drops the types whose count is zero.
    return +counts, [
        *findings,
        *(key_finding for _, key_finding in by_key),
        *fractured_findings,
        *_report_fractured_reads(lists, orders, fractured_pairs, txns),
    ]


def _build_partial_versions(
    lists: ListArrays, orders: VersionOrders, numbers: Iterable[int], keys: Iterable[int], txns: ArrayTxns
) -> Versions:
    """Return the versions of these good keys, from these transactions only. Keys keep their order of first use in the whole history."""
    ordered = sorted(set(keys), key=lambda key: int(lists.rank[key]))
    names = [lists.names.key(key) for key in ordered]
    versions = Versions([txns[number] for number in sorted(numbers)], names, cast(MutableSequence[bool], orders.committed))
    versions.keys = {name: versions.keys[name] for name in names if name in versions.keys}
    return versions


def _report_intermediate_reads(lists: ListArrays, orders: VersionOrders, suspects: Suspects, txns: ArrayTxns) -> list[tuple[int, Finding]]:
    """Return (key rank, finding) for the intermediate reads of good keys that will be reported."""
    calls = lists.call
    rows = sorted({(int(calls[w]), int(calls[r]), int(lists.rank[k]), k, w, r) for w, r, k in suspects.half.tolist()})[:MAX_SHOWN]
    findings: list[tuple[int, Finding]] = []
    for *_, rank, key, writer, reader in rows:
        versions = _build_partial_versions(lists, orders, (writer, reader), (key,), txns)
        key_findings = find_key_phenomena(versions, next(iter(versions.keys.values())))
        pair = (txns[writer], txns[reader])
        findings += [(rank, finding) for finding in key_findings if finding.type == "G1b" and finding.txns == pair]
    return findings


def _report_lost_updates(
    lists: ListArrays, orders: VersionOrders, lost_updates: Sequence[tuple[int, Ints]], txns: ArrayTxns
) -> list[tuple[int, Finding]]:
    """Return (key rank, finding) for the lost updates of good keys that will be reported."""
    calls, groups = lists.call, [(key, writers.tolist()) for key, writers in lost_updates]
    rows = sorted((len(writers), calls[writers].tolist(), int(lists.rank[key]), key, writers) for key, writers in groups)[:MAX_SHOWN]
    findings: list[tuple[int, Finding]] = []
    for *_, rank, key, writers in rows:
        versions = _build_partial_versions(lists, orders, writers, (key,), txns)
        key_findings = find_key_phenomena(versions, next(iter(versions.keys.values())))
        findings += [(rank, finding) for finding in key_findings if finding.type == "lost-update" and len(finding.txns) == len(writers)]
    return findings


def _report_fractured_reads(
    lists: ListArrays, orders: VersionOrders, fractured_pairs: Sequence[tuple[int, int]], txns: ArrayTxns
) -> list[Finding]:
    """Return the fractured reads that will be reported, for readers whose keys are all good."""
    findings: list[Finding] = []
    for *_, writer, reader in sorted((int(lists.call[w]), int(lists.call[r]), w, r) for w, r in fractured_pairs)[:MAX_SHOWN]:
        begin = int(lists.first[reader])
        keys = lists.key[begin : begin + int(lists.size[reader])].tolist()
        findings += find_fractured_reads(_build_partial_versions(lists, orders, (writer, reader), keys, txns), frozenset({reader}))
    return findings


def _find_fractured_reads(
    lists: ListArrays, orders: VersionOrders, components: Components | None
) -> tuple[list[tuple[int, int]], list[int]]:
    """Return (writer, reader) of each fractured read on good keys, and the multi-key readers that the plain rules must check."""
    import numpy as np

    from splitbrain.checkers.list_append.kernels import collect_fractured_reads

    if components is None and not orders.bad.any():
        return [], []
    cyclic = np.zeros(len(lists.call), np.bool_) if components is None else components.cyclic
    capacity = 1 << 12
    while True:
        bad_key_readers, rows = np.zeros(len(lists.call), np.bool_), np.empty((capacity, 2), np.int64)
        row_count = collect_fractured_reads(
            lists.first, lists.size, lists.f, lists.key, lists.length, orders.owner, orders.bad, orders.committed, cyclic, orders.offset,
            orders.placed, orders.place, bad_key_readers, rows,
        )  # fmt: skip
        if row_count >= 0:
            return [(w, r) for w, r in rows[:row_count].tolist()], bad_key_readers.nonzero()[0].tolist()
        capacity *= 8


def _find_lost_updates(
    lists: ListArrays, orders: VersionOrders, suspects: Suspects, components: Components | None
) -> list[tuple[int, Ints]]:
    """Return (key, transactions) for each version of a good key that several transactions read and then appended to.

    Such transactions form a cycle, unless one of them read its own append before making it.
    """
    import numpy as np

    from splitbrain.checkers.list_append.kernels import collect_read_then_append

    if components is None and not len(suspects.odd):
        return []
    # With a suspect transaction, a lost update need not lie on a cycle, so all transactions are examined.
    is_candidate = np.ones(len(lists.call), np.bool_) if components is None or len(suspects.odd) else components.cyclic
    unsorted_rows = np.empty((len(lists.f), 3), np.int64)
    row_count = collect_read_then_append(
        lists.first, lists.size, lists.f, lists.key, lists.length, orders.committed, orders.bad, is_candidate, unsorted_rows
    )
    # Sort by (key, length read, transaction), and split wherever the key or the length changes. Each part read one version.
    rows = unsorted_rows[:row_count][np.lexsort((unsorted_rows[:row_count, 2], unsorted_rows[:row_count, 1], unsorted_rows[:row_count, 0]))]
    group_ends = np.flatnonzero((rows[1:, :2] != rows[:-1, :2]).any(axis=1)) + 1
    return [(int(part[0, 0]), part[:, 2]) for part in np.split(rows, group_ends) if len(part) > 1]


def _decode_evidence(
    lists: ListArrays, orders: VersionOrders, edges: CycleEdges, bad_key_evidence: Sequence[BadKeyEdge], wanted: Set[Step]
) -> Edges:
    """Return the evidence for those wanted steps that are dependencies."""
    evidence: Edges = {}
    for source, target, kind, before, append in edges.rows.tolist():
        if (source, target) not in wanted:
            continue
        if append < 0:
            evidence[source, target] = bad_key_evidence[-1 - append][2]
            continue
        element = lists.names.element(lists.value[append])
        last = None if before < 0 else lists.names.element(lists.value[before])
        evidence[source, target] = Dependency(kind, lists.names.key(lists.key[append]), last, element, bool(orders.place[append] < 0))
    return evidence


def _build_versions_to_explain(
    lists: ListArrays, orders: VersionOrders, evidence: Edges, steps: Set[Step], tied_keys: Mapping[Step, Hashable], txns: ArrayTxns
) -> Versions:
    """Return the versions needed to explain these steps: their transactions, and the longest reader of each of their keys."""
    numbers = {number for step in (*steps, *tied_keys) for number in step}
    names = {dependency.key for dependency in evidence.values()} | set(tied_keys.values())
    for number in list(numbers):
        begin = int(lists.first[number])
        for m in range(begin, begin + int(lists.size[number])):
            longest_read = int(orders.best[lists.key[m]])
            if longest_read >= 0:
                numbers.add(int(orders.owner[longest_read]))
    return Versions([txns[number] for number in sorted(numbers)], names, cast(MutableSequence[bool], orders.committed))
