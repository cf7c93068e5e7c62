"""Build the verdict of the fast path, applying the plain Python rules only to the transactions and keys that matter.

Counting works on arrays, but explanations need transaction objects, so the few that are needed are created here. fast.py finds them, and
defines good and bad keys. When a key is checked by the plain rules, all transactions that use it are included, so each rule gets the same
input as on the plain path.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Mapping, MutableSequence, Sequence, Set
from typing import TYPE_CHECKING, Any, cast

from splitbrain.checkers.list_append.arrays import Lists, Names
from splitbrain.checkers.list_append.dependencies import CROWDED, Edges, Why, edges_of_key
from splitbrain.checkers.list_append.either import tell_either
from splitbrain.checkers.list_append.fast import Named, Orders, Sifted, facts_of, graph_of, named_edges, orders_of, sift
from splitbrain.checkers.list_append.phenomena import Finding, fractured, of_key, of_transaction
from splitbrain.checkers.list_append.story import tell_cycle, tell_finding
from splitbrain.checkers.list_append.unordered import FAMILY, Refuted, Tie, settle, ties
from splitbrain.checkers.list_append.versions import Versions
from splitbrain.checkers.models import ruled_out
from splitbrain.checkers.transactions.composition import BY_READS, DECIDED, SHOWN, compose, first_of_each, shown
from splitbrain.checkers.transactions.cycles import Cycle, cycles
from splitbrain.checkers.transactions.on_demand import OnDemand
from splitbrain.checkers.transactions.region import Region
from splitbrain.checkers.transactions.txns import APPEND, READ, Mop, Txn, show
from splitbrain.checkers.transactions.whole_graph import Components, Graph, components_of, is_forward
from splitbrain.harness.compiled.threads import both
from splitbrain.harness.op import FAIL, INFO, OK
from splitbrain.harness.verdict import Verdict

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Ints = NDArray[Any]

SHARE = 0.6  # if a larger share of the transactions matters, the plain rules are as fast
_OUTCOMES = ("", OK, FAIL, INFO)
Other = tuple[Txn, Txn, Why, int]  # from, to, evidence, rank of the key
Step = tuple[int, int]  # from, to


class Cast(OnDemand):
    """The transactions, built from the arrays on demand. With `bare`, they have no micro-ops."""

    def __init__(self, lists: Lists, *, bare: bool = False) -> None:
        super().__init__(len(lists.call))
        self.lists, self.bare = lists, bare

    def make(self, number: int) -> Txn:
        """Build the transaction with this number."""
        lists, done = self.lists, int(self.lists.done[number])
        call, ret, process = int(lists.call[number]), int(lists.ret[number]), int(lists.process[number])
        mops = () if self.bare else tuple(self._mops(number))
        return Txn(number, process, call, ret, None if done < 0 else done, _OUTCOMES[lists.outcome[number]], mops)

    def _mops(self, number: int) -> Iterator[Mop]:
        lists, names = self.lists, self.lists.names
        begin = int(lists.first[number])
        for m in range(begin, begin + int(lists.size[number])):
            key = names.key(lists.key[m])
            if lists.f[m]:
                yield Mop(APPEND, key, names.element(lists.value[m]))
            elif lists.length[m] < 0:
                yield Mop(READ, key, None)
            else:
                start = int(lists.start[m])
                yield Mop(READ, key, names.decode_elements(lists.elements[start : start + int(lists.length[m])].tolist()))


def judge_lists(lists: Lists, expected: str) -> Verdict | None:
    """Return the verdict, or None if so much of the history matters that the plain rules should check all of it."""
    facts = facts_of(lists)
    orders = orders_of(lists)
    if not isinstance(orders, Orders):
        return Verdict("unknown", reason=_repeated(lists, *orders), facts=facts)
    txns, others, tied = Cast(lists), list[Other](), list[tuple[int, Tie]]()
    # Bad keys get their edges from the plain rules.
    bad_keys = orders.bad.nonzero()[0]
    if len(bad_keys):
        versions = _versions(lists, orders, bad_keys, txns)
        if versions is None:
            return None
        ranks = {names: rank for rank, names in enumerate(versions.keys)}
        rank_of = dict(zip(ranks, sorted(lists.rank[bad_keys].tolist()), strict=True))
        tied = [(rank_of[tie[0]], tie) for tie in ties(versions)]
        others = [(*edge, rank_of[key.name]) for key in versions.keys.values() for edge in edges_of_key(versions, key)]
    bad_key_edges = [(first.number, second.number, why.kind) for first, second, why, _ in others]
    graph, suspects = both(lambda: _with_cycles(lists, orders, bad_key_edges), lambda: sift(lists, orders), len(lists.call))
    if graph is None:
        components, found, edges = None, list[Cycle](), None
    else:
        components = components_of(graph, lists.lines, lists.call, lists.ret, orders.committed)
        edges = named_edges(lists, orders, components, bad_key_edges, [rank for *_, rank in others])
        if edges is None:
            return None
        found = _cycles(lists, components, edges)
    result = _phenomena(lists, orders, suspects, components, bad_keys, txns)
    if result is None:
        return None
    counts, findings = result
    counts.update(cycle.type for cycle in found)
    if not counts and not orders.observed:
        return Verdict("unknown", reason="no transaction with a read succeeded, so nothing was observed", facts=facts)
    anomalies = [tell_finding(finding) for finding in first_of_each(findings, SHOWN)]
    decided, undecided = DECIDED, ""
    if edges is not None and components is not None:
        refuted: Refuted | None = None
        if edges.near:
            decided, undecided = BY_READS, CROWDED
        elif found and not (violated := ruled_out(counts)) >= FAMILY:
            by_rank = sorted([*tied, *_ties(lists, orders, components)], key=lambda pair: pair[0])  # in the plain rules' order
            unsettled, refuted = settle(
                Cast(lists, bare=True), _members(components), _following(edges), [tie for _, tie in by_rank], violated
            )
            if unsettled is not None:
                decided, undecided = DECIDED - unsettled.models, unsettled.reason if expected in unsettled.models else ""
        wanted = {(source, target) for cycle in shown(found) for source, _, target in cycle.steps} | (refuted.edges if refuted else set())
        evidence = _whys(lists, orders, edges, others, wanted)
        versions = _told(lists, orders, evidence, wanted, refuted.keys if refuted else {}, txns)
        anomalies += [tell_cycle(cycle, versions, evidence) for cycle in shown(found)]
        if refuted is not None:
            counts[refuted.type] += 1
            anomalies.append(tell_either(refuted, versions, evidence))
    return compose(counts, anomalies, expected, facts, decided, undecided)


def _with_cycles(lists: Lists, orders: Orders, others: Sequence[tuple[int, int, int]]) -> Graph | None:
    """Return the dependency graph, or None if it has no cycle even together with real time."""
    graph = graph_of(lists, orders, others)
    return None if is_forward(graph, lists.call, lists.ret) else graph


def _repeated(lists: Lists, first: int, second: int) -> str:
    """Return the message about an element that was appended twice."""
    key, element = lists.names.key(lists.key[first]), lists.names.element(lists.value[first])
    ops = [int(lists.call[((lists.first <= m) & (m < lists.first + lists.size)).nonzero()[0][0]]) for m in (first, second)]
    return f"{show(element)} is appended to {show(key)} twice (#{ops[0]}, #{ops[1]}): a read of it does not show which one it saw"


def _versions(lists: Lists, orders: Orders, keys: Ints, txns: Cast) -> Versions | None:
    """Return the versions of these keys from all transactions that use them, or None if those are most of the history."""
    import numpy as np

    wanted = np.zeros(lists.keys, np.bool_)
    wanted[keys] = True
    numbers = np.unique(orders.owner[wanted[lists.key[: len(orders.owner)]] & (orders.owner >= 0)])
    if len(numbers) > SHARE * len(lists.call) and len(numbers) > 2000:
        return None
    return Versions([txns[number] for number in numbers.tolist()], _names(lists.names, keys), cast(MutableSequence[bool], orders.committed))


def _names(names: Names, keys: Ints) -> frozenset[Hashable]:
    return frozenset(names.key(key) for key in keys.tolist())


def _cycles(lists: Lists, components: Components, edges: Named) -> list[Cycle]:
    """Return the cycles to report, component by component."""
    following, txns, rank = _following(edges), Cast(lists, bare=True), components.rank.tolist()
    return [cycle for group in _members(components) for cycle in cycles(Region(txns, group, following, rank))]


def _following(edges: Named) -> dict[int, list[tuple[int, int]]]:
    """Return the edges by source as (target, kind)."""
    following: dict[int, list[tuple[int, int]]] = {}
    for source, target, kind in edges.rows[:, :3].tolist():
        following.setdefault(source, []).append((target, kind))
    return following


def _members(components: Components) -> list[list[int]]:
    """Return the transactions of each cyclic component."""
    groups: dict[int, list[int]] = {}
    members = components.cyclic.nonzero()[0]
    for number, component in zip(members.tolist(), components.component[members].tolist(), strict=True):
        groups.setdefault(component, []).append(number)
    return list(groups.values())


def _ties(lists: Lists, orders: Orders, components: Components) -> list[tuple[int, Tie]]:
    """Return (key rank, tie) for each good key that has unread appends by several transactions on cycles."""
    import numpy as np

    found: list[tuple[int, Tie]] = []
    for key in np.flatnonzero(np.diff(orders.begin) > 1).tolist():
        writers = orders.owner[orders.listed[orders.begin[key] : orders.begin[key + 1]]]
        numbers: list[int] = np.unique(writers[components.cyclic[writers]]).tolist()
        if len(numbers) > 1:
            found.append((int(lists.rank[key]), (lists.names.key(key), numbers)))
    return found


def _phenomena(
    lists: Lists, orders: Orders, suspects: Sifted, components: Components | None, bad_keys: Ints, txns: Cast
) -> tuple[Counter[str], list[Finding]] | None:
    """Return the count of each anomaly type and at least the findings to report, or None if most of the history matters."""
    import numpy as np

    suspect_txns = [(txns[number], bool(orders.committed[number])) for number in suspects.odd.tolist()]
    findings = [finding for txn, committed in suspect_txns for finding in of_transaction(txn, committed=committed)]
    fractured_pairs, mixed = _fractured(lists, orders, components)
    lost = _lost(lists, orders, suspects, components)
    by_key: list[tuple[int, Finding]] = []
    fractured_findings: list[Finding] = []
    mops = [m for r in mixed for m in range(lists.first[r], lists.first[r] + lists.size[r]) if not lists.f[m]]
    if len(bad_keys):
        versions = _versions(lists, orders, np.union1d(bad_keys, lists.key[np.array(mops, np.int64)]), txns)
        if versions is None:
            return None
        names = {lists.names.key(number): int(lists.rank[number]) for number in bad_keys.tolist()}
        by_key = [(names[key.name], one) for key in versions.keys.values() if key.name in names for one in of_key(versions, key)]
        fractured_findings = list(fractured(versions, frozenset(mixed)))
    counts = Counter(finding.type for finding in [*findings, *(one for _, one in by_key), *fractured_findings])
    counts.update({"G1b": len(suspects.half), "lost-update": len(lost), "fractured-read": len(fractured_pairs)})
    by_key += _half_read(lists, orders, suspects, txns) + _lost_updates(lists, orders, lost, txns)
    by_key.sort(key=lambda pair: pair[0])  # by key in order of first use, as in the plain rules
    return +counts, [*findings, *(one for _, one in by_key), *fractured_findings, *_torn(lists, orders, fractured_pairs, txns)]


def _few(lists: Lists, orders: Orders, numbers: Iterable[int], keys: Iterable[int], txns: Cast) -> Versions:
    """Return the versions of these good keys, from these transactions only. Keys keep their order of first use in the whole history."""
    ordered = sorted(set(keys), key=lambda key: int(lists.rank[key]))
    names = [lists.names.key(key) for key in ordered]
    versions = Versions([txns[number] for number in sorted(numbers)], names, cast(MutableSequence[bool], orders.committed))
    versions.keys = {name: versions.keys[name] for name in names if name in versions.keys}
    return versions


def _half_read(lists: Lists, orders: Orders, suspects: Sifted, txns: Cast) -> list[tuple[int, Finding]]:
    """Return (key rank, finding) for the intermediate reads of good keys that will be reported."""
    calls = lists.call
    rows = sorted({(int(calls[w]), int(calls[r]), int(lists.rank[k]), k, w, r) for w, r, k in suspects.half.tolist()})[:SHOWN]
    found: list[tuple[int, Finding]] = []
    for *_, rank, key, writer, reader in rows:
        versions = _few(lists, orders, (writer, reader), (key,), txns)
        everything = of_key(versions, next(iter(versions.keys.values())))
        pair = (txns[writer], txns[reader])
        found += [(rank, one) for one in everything if one.type == "G1b" and one.txns == pair]
    return found


def _lost_updates(lists: Lists, orders: Orders, lost: Sequence[tuple[int, Ints]], txns: Cast) -> list[tuple[int, Finding]]:
    """Return (key rank, finding) for the lost updates of good keys that will be reported."""
    calls, groups = lists.call, [(key, writers.tolist()) for key, writers in lost]
    rows = sorted((len(writers), calls[writers].tolist(), int(lists.rank[key]), key, writers) for key, writers in groups)[:SHOWN]
    found: list[tuple[int, Finding]] = []
    for *_, rank, key, writers in rows:
        versions = _few(lists, orders, writers, (key,), txns)
        everything = of_key(versions, next(iter(versions.keys.values())))
        found += [(rank, one) for one in everything if one.type == "lost-update" and len(one.txns) == len(writers)]
    return found


def _torn(lists: Lists, orders: Orders, fractured_pairs: Sequence[tuple[int, int]], txns: Cast) -> list[Finding]:
    """Return the fractured reads that will be reported, for readers whose keys are all good."""
    found: list[Finding] = []
    for *_, writer, reader in sorted((int(lists.call[w]), int(lists.call[r]), w, r) for w, r in fractured_pairs)[:SHOWN]:
        begin = int(lists.first[reader])
        keys = lists.key[begin : begin + int(lists.size[reader])].tolist()
        found += fractured(_few(lists, orders, (writer, reader), keys, txns), frozenset({reader}))
    return found


def _fractured(lists: Lists, orders: Orders, components: Components | None) -> tuple[list[tuple[int, int]], list[int]]:
    """Return (writer, reader) of each fractured read on good keys, and the multi-key readers that the plain rules must check."""
    import numpy as np

    from splitbrain.checkers.list_append.kernels import fractured

    if components is None and not orders.bad.any():
        return [], []
    cyclic = np.zeros(len(lists.call), np.bool_) if components is None else components.cyclic
    capacity = 1 << 12
    while True:
        mixed, found = np.zeros(len(lists.call), np.bool_), np.empty((capacity, 2), np.int64)
        recorded = fractured(
            lists.first, lists.size, lists.f, lists.key, lists.length, orders.owner, orders.bad, orders.committed, cyclic,
            orders.offset, orders.placed, orders.place, mixed, found,
        )  # fmt: skip
        if recorded >= 0:
            return [(w, r) for w, r in found[:recorded].tolist()], mixed.nonzero()[0].tolist()
        capacity *= 8


def _lost(lists: Lists, orders: Orders, suspects: Sifted, components: Components | None) -> list[tuple[int, Ints]]:
    """Return (key, transactions) for each version of a good key that several transactions read and then appended to.

    Such transactions form a cycle, unless one of them read its own append before making it.
    """
    import numpy as np

    from splitbrain.checkers.list_append.kernels import lost

    if components is None and not len(suspects.odd):
        return []
    marked = np.ones(len(lists.call), np.bool_) if components is None or len(suspects.odd) else components.cyclic
    found = np.empty((len(lists.f), 3), np.int64)
    recorded = lost(lists.first, lists.size, lists.f, lists.key, lists.length, orders.committed, orders.bad, marked, found)
    rows = found[:recorded][np.lexsort((found[:recorded, 2], found[:recorded, 1], found[:recorded, 0]))]
    ends = np.flatnonzero((rows[1:, :2] != rows[:-1, :2]).any(axis=1)) + 1
    return [(int(part[0, 0]), part[:, 2]) for part in np.split(rows, ends) if len(part) > 1]


def _whys(lists: Lists, orders: Orders, edges: Named, others: Sequence[Other], wanted: Set[Step]) -> Edges:
    """Return the evidence for those wanted steps that are dependencies."""
    evidence: Edges = {}
    for source, target, kind, before, append in edges.rows.tolist():
        if (source, target) not in wanted:
            continue
        if append < 0:
            evidence[source, target] = others[-1 - append][2]
            continue
        element = lists.names.element(lists.value[append])
        last = None if before < 0 else lists.names.element(lists.value[before])
        evidence[source, target] = Why(kind, lists.names.key(lists.key[append]), last, element, bool(orders.place[append] < 0))
    return evidence


def _told(lists: Lists, orders: Orders, evidence: Edges, steps: Set[Step], tied: Mapping[Step, Hashable], txns: Cast) -> Versions:
    """Return the versions needed to explain these steps: their transactions, and the longest reader of each of their keys."""
    numbers = {number for step in (*steps, *tied) for number in step}
    names = {why.key for why in evidence.values()} | set(tied.values())
    for number in list(numbers):
        begin = int(lists.first[number])
        for m in range(begin, begin + int(lists.size[number])):
            best = int(orders.best[lists.key[m]])
            if best >= 0:
                numbers.add(int(orders.owner[best]))
    return Versions([txns[number] for number in sorted(numbers)], names, cast(MutableSequence[bool], orders.committed))
