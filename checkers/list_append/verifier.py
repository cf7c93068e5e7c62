"""Verify a list-append witness against the history, edge by edge, using only the definitions.

To stay independent of the checker, this module uses none of its code: it reads the ops itself and derives version orders
naively.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from splitbrain.checkers.list_append.session_verifier import verify_steps
from splitbrain.checkers.transactions.txns import select_mops_op, to_hashable
from splitbrain.checkers.transactions.verifier import classify_cycle, contains_value, is_same_value, is_simple_cycle
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History


class _Txn(NamedTuple):
    """A transaction as the history has it. `ret` is None if the outcome is unknown, and each micro-op is [f, key, value]."""

    call: int
    ret: int | None
    outcome: str
    process: int | str
    mops: list[Any]


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return whether the quoted ops are in the history and demonstrate the anomaly. Each edge takes a pass over the history."""
    txns = {txn.call: txn for txn in _read_txns(history)}
    if anomaly.type == "lost-write":
        return _verify_loss(anomaly, txns)
    txns_by_name = {quoted["name"]: txns.get(quoted["ops"][0]) for quoted in anomaly.witness["txns"]}
    quoted_txns = [txn for txn in txns_by_name.values() if txn is not None]
    if len(quoted_txns) < len(txns_by_name) or any(
        txn.mops != quoted["value"] for txn, quoted in zip(quoted_txns, anomaly.witness["txns"], strict=True)
    ):
        return False
    if "steps" in anomaly.witness:
        return verify_steps(anomaly, txns_by_name)
    if "lines" in anomaly.witness:
        return _verify_refutation(anomaly, txns_by_name, list(txns.values()))
    edges = anomaly.witness["edges"]
    if not edges:
        return _verify_phenomenon(anomaly, quoted_txns, list(txns.values()))
    confirmed = all(_verify_edge(edge, txns_by_name[edge["from"]], txns_by_name[edge["to"]], list(txns.values())) for edge in edges)
    return is_simple_cycle(edges) and confirmed and classify_cycle(edges) == anomaly.type


def _verify_loss(anomaly: Anomaly, txns: dict[int, _Txn]) -> bool:
    """Return whether the quoted reads began after the append was acknowledged, and lack its element."""
    writer, element = txns[anomaly.witness["append"]], anomaly.witness["element"]
    if writer.outcome != "ok" or writer.ret is None or not contains_value(_appends(writer, anomaly.key), element):
        return False
    for reader in (txns[call] for call in anomaly.witness["reads"]):
        lists = [value or [] for f, key, value in reader.mops if f == "r" and is_same_value(key, anomaly.key)]
        if reader.outcome != "ok" or reader.call < writer.ret or not lists or contains_value(lists[-1], element):
            return False
    return bool(anomaly.witness["reads"])


def _verify_refutation(anomaly: Anomaly, txns_by_name: dict[str, _Txn | None], txns: list[_Txn]) -> bool:
    """Verify a refutation (unordered_explanation.py describes the witness).

    Each of its lines must show that one order of two appends closes a cycle, given the orders that earlier lines established. In the end
    both orders of some pair must be refuted.
    """
    committed, established, types = _find_committed(txns), set[tuple[str, str]](), set[str]()
    for line in anomaly.witness["lines"]:
        order, pair = (line["first"], line["second"]), [txns_by_name[line["first"]], txns_by_name[line["second"]]]
        if any(txn is None or txn not in committed or not _appends(txn, line["key"]) for txn in pair):
            return False
        edges = line["edges"]
        assumed = {(edge["from"], edge["to"]) for edge in edges if edge.get("assumed")}
        confirmed = all(
            _verify_edge(edge, txns_by_name[edge["from"]], txns_by_name[edge["to"]], txns) for edge in edges if not edge.get("assumed")
        )
        if not (assumed <= {order, *established} and confirmed and is_simple_cycle(edges)):
            return False
        types.add(classify_cycle(edges))
        # This order is impossible, so later lines may assume the opposite one.
        established.add(order[::-1])
    suffix = next((suffix for suffix in ("-realtime", "-process") if any(type_.endswith(suffix) for type_ in types)), "")
    bases = {type_.removesuffix("-realtime").removesuffix("-process") for type_ in types}
    name = min(bases) if len(bases) == 1 else "not-snapshot-isolated"
    # Snapshot models allow G2-item, so such a cycle refutes nothing.
    return "G2-item" not in bases and any(order[::-1] in established for order in established) and anomaly.type == name + suffix


def _read_txns(history: History) -> Iterator[_Txn]:
    for call in history.calls():
        (invoke, done), outcome = call, call.outcome
        op, has_results = select_mops_op(call)
        mops = [list(mop) for mop in op.value]
        for mop in mops:
            if mop[0] == "r":
                mop[2] = (mop[2] or []) if outcome == "ok" else mop[2] if has_results else None
        yield _Txn(invoke.index, None if done is None or outcome == "info" else done.index, outcome, invoke.process, mops)


def _reads(txn: _Txn, key: Any) -> list[list[Any]]:
    return [mop[2] for mop in txn.mops if mop[0] == "r" and is_same_value(mop[1], key) and mop[2] is not None]


def _appends(txn: _Txn, key: Any) -> list[Any]:
    return [mop[2] for mop in txn.mops if mop[0] == "append" and is_same_value(mop[1], key)]


def _find_committed(txns: list[_Txn]) -> list[_Txn]:
    """Return the ok transactions, and those with unknown outcome whose element a committed one read."""
    committed = [txn for txn in txns if txn.outcome == "ok"]
    unknown = [txn for txn in txns if txn.outcome == "info"]
    while unknown:
        read = [(mop[1], mop[2]) for txn in committed for mop in txn.mops if mop[0] == "r" and mop[2]]
        confirmed = [
            txn
            for txn in unknown
            if any(
                mop[0] == "append" and any(is_same_value(mop[1], key) and contains_value(elements, mop[2]) for key, elements in read)
                for mop in txn.mops
            )
        ]
        if not confirmed:
            break
        committed += confirmed
        unknown = [txn for txn in unknown if txn not in confirmed]
    return sorted(committed, key=lambda txn: txn.call)


def _verify_edge(edge: dict[str, Any], first: _Txn | None, second: _Txn | None, txns: list[_Txn]) -> bool:
    """Return whether the history shows this edge from `first` to `second`."""
    assert first is not None and second is not None, "checked by the caller"
    if edge["kind"] == "process":
        return first.process == second.process and first.ret is not None and first.ret < second.call
    if edge["kind"] == "realtime":
        return first.outcome == "ok" and first.ret is not None and first.ret < second.call
    key, element = edge["key"], edge["value"]
    if edge["kind"] == "wr":
        return contains_value(_appends(first, key), element) and any(
            read and is_same_value(read[-1], element) for read in _reads(second, key)
        )
    # For ww and rw, the target appended the element. The rest is checked against the version order, derived anew.
    if not contains_value(_appends(second, key), element):
        return False
    committed = _find_committed(txns)
    all_reads = [read for txn in committed for read in _reads(txn, key)]
    longest = max(all_reads, key=len, default=[])
    order = list({to_hashable(other): other for other in longest}.values())
    written = [mop for txn in committed for mop in _appends(txn, key)]
    # `before` is the part of the version order that precedes the element: all of it, if the element was never read.
    element_position = next((i for i, other in enumerate(order) if is_same_value(other, element)), len(order))
    unread = not any(contains_value(read, element) for read in all_reads)
    before = order[:element_position] if element_position < len(order) or unread else None
    if before is None:
        return False
    # The last committed element before this one is the previous version. For ww, the source must have appended it.
    committed_before = [other for other in before if contains_value(written, other)]
    if edge["kind"] == "ww":
        return bool(committed_before) and contains_value(_appends(first, key), committed_before[-1])
    # The reader saw a version that ends in `before`, at or after its last committed element.
    last_committed_end = next(
        (i for i in range(len(before), 0, -1) if committed_before and is_same_value(before[i - 1], committed_before[-1])), 0
    )
    possible_last_elements = [*before[last_committed_end - 1 if last_committed_end else 0 :]] if last_committed_end else before
    return any(contains_value(possible_last_elements, read[-1]) if read else not last_committed_end for read in _reads(first, key))


def _verify_phenomenon(anomaly: Anomaly, quoted_txns: list[_Txn], txns: list[_Txn]) -> bool:
    """Return whether the quoted transactions show an anomaly without a cycle. `Finding` in phenomena.py describes "lists"."""
    key, element, lists = anomaly.witness["key"], anomaly.witness["element"], anomaly.witness["lists"]
    first, last = quoted_txns[0], quoted_txns[-1]
    if anomaly.type != "duplicate-elements" and last not in _find_committed(txns):
        return False
    reads = _reads(last, key)
    element_was_read = any(contains_value(read, element) for read in reads)
    if anomaly.type == "internal":
        return _contradicts_itself(first, key)
    if anomaly.type == "garbage-read":
        return element_was_read and not any(contains_value(_appends(txn, key), element) for txn in txns)
    if anomaly.type == "G1a":
        return element_was_read and first.outcome == "fail" and contains_value(_appends(first, key), element)
    if anomaly.type == "G1b":
        ends = any(read and is_same_value(read[-1], element) for read in reads)
        return ends and first is not last and contains_value(_appends(first, key)[:-1], element)
    if anomaly.type == "future-read":
        return any(
            mop[0] == "r"
            and mop[2] is not None
            and is_same_value(mop[1], key)
            and contains_value(mop[2], element)
            and contains_value(_appends(first._replace(mops=first.mops[i:]), key), element)
            for i, mop in enumerate(first.mops)
        )
    if anomaly.type == "duplicate-elements":
        return any(sum(is_same_value(element, other) for other in read) > 1 for read in reads)
    if anomaly.type == "dirty-update":
        return _verify_dirty_update(quoted_txns, key, lists[0][0], element)
    if anomaly.type == "incompatible-order":
        shorter, longer = lists
        return (
            contains_value(_reads(first, key), shorter)
            and contains_value(reads, longer)
            and not is_same_value(longer[: len(shorter)], shorter)
        )
    if anomaly.type == "fractured-read":
        (visible_key, visible_element), incomplete_read = lists
        misses_append = (
            contains_value(_appends(first, key), element)
            and contains_value(_reads(last, key), incomplete_read)
            and not contains_value(incomplete_read, element)
        )
        return (
            misses_append
            and first is not last
            and contains_value(_appends(first, visible_key), visible_element)
            and any(contains_value(read, visible_element) for read in _reads(last, visible_key))
        )
    assert anomaly.type == "lost-update", anomaly.type
    return len(quoted_txns) > 1 and all(_appends(txn, key) and _first_access(txn, key) == ["r", lists[0]] for txn in quoted_txns)


def _contradicts_itself(txn: _Txn, key: Any) -> bool:
    """Return whether no initial list explains the transaction's reads of the key.

    The only candidate is the first read, minus the transaction's own earlier appends.
    """
    own_appends: list[Any] = []
    initial_list: list[Any] | None = None
    for mop in txn.mops:
        if not is_same_value(mop[1], key):
            continue
        if mop[0] == "append":
            own_appends.append(mop[2])
            continue
        if mop[2] is None:
            continue
        if initial_list is None:
            initial_list = mop[2][: max(0, len(mop[2]) - len(own_appends))]
        if not is_same_value(mop[2], initial_list + own_appends):
            return True
    return False


def _verify_dirty_update(quoted_txns: list[_Txn], key: Any, dirty: Any, element: Any) -> bool:
    failed = next((txn for txn in quoted_txns if contains_value(_appends(txn, key), dirty)), None)
    builder = next((txn for txn in quoted_txns if contains_value(_appends(txn, key), element)), None)
    reads_with_both = [
        read for txn in quoted_txns for read in _reads(txn, key) if contains_value(read, dirty) and contains_value(read, element)
    ]
    follows = any(
        [is_same_value(e, dirty) for e in read].index(True) < [is_same_value(e, element) for e in read].index(True)
        for read in reads_with_both
    )
    return failed is not None and builder is not None and failed.outcome == "fail" and builder.outcome == "ok" and follows


def _first_access(txn: _Txn, key: Any) -> list[Any]:
    return next([mop[0], mop[2]] for mop in txn.mops if is_same_value(mop[1], key))
