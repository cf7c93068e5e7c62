"""Check whether all acknowledged appends are still present at the end of a run, and on which nodes.

A lost append and an append that a single read missed both appear as cycles; only the final reads show how many were lost. This needs a
run's final phase, which reads each key on every node, so it does not apply to history files. Keys that some nodes did not answer for are
undecided.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterator, Mapping

from splitbrain.checkers.transactions.txns import format_value, to_hashable, to_json_value
from splitbrain.harness.check.final_reads.missing_write import describe_missing_write
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.moments import Gap, ReadResult, find_gaps
from splitbrain.harness.check.losses.write_account import NOT_READ, WriteAccount
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Verdict
from splitbrain.harness.history.history import Call, History

LOST = "lost-write"
APPEND = 1  # in `TxnColumns.f`


def count_lost_appends(history: History, context: CheckContext) -> list[AtEnd]:
    """Count the acknowledged appends that the final reads miss, without judging them."""
    return account_for_appends(Verdict(True), history, context, may_overwrite=True).at_end


def account_for_appends(verdict: Verdict, history: History, context: CheckContext, may_overwrite: bool) -> Verdict:
    """Add the account of the acknowledged appends to a verdict, in O(n). Unless appends may overwrite, a lost one is a violation."""
    final_phase_start = min((phase.start for phase in context.phases if phase.name == "final"), default=None)
    if final_phase_start is None:
        return verdict
    appended: dict[Hashable, dict[Hashable, tuple[int, int]]] = {}  # key -> element -> invocation and acknowledgement of its append
    final_reads: dict[Hashable, dict[str, frozenset[Hashable]]] = {}
    first_final_read: dict[Hashable, int] = {}  # key -> when its final reads began
    calls, unread = _select_calls(history, final_phase_start)
    for invoke, done in calls:
        if done is None or done.type != OK or not isinstance(done.value, list):
            continue
        is_final_read = invoke.time >= final_phase_start and invoke.node is not None
        for kind, key, value in done.value:
            if kind == "append":
                appended.setdefault(to_hashable(key), {})[to_hashable(value)] = (invoke.index, done.index)
            elif is_final_read and kind == "r":
                assert invoke.node is not None
                final_reads.setdefault(to_hashable(key), {})[invoke.node] = frozenset(map(to_hashable, value or ()))
                first_final_read.setdefault(to_hashable(key), invoke.index)
    answering_nodes = {node for by_node in final_reads.values() for node in by_node}
    account, lost = WriteAccount("appends", history, context), dict[Hashable, dict[Hashable, tuple[int, int]]]()
    required_by_key: dict[Hashable, dict[Hashable, int]] = {}  # key -> element -> its acknowledgement
    for key, by_node in final_reads.items():
        if by_node.keys() == answering_nodes:
            # Only an append that was acknowledged before the key's final reads began must appear in them.
            required = {element: at for element, (_, at) in appended.get(key, {}).items() if at < first_final_read[key]}
            settled = account.settle(key, required, by_node, [*answering_nodes, *context.nodes])
            required_by_key[key] = {} if settled.undecided else required
            if settled.lost:
                lost[key] = {element: positions for element, positions in appended[key].items() if element in settled.lost}
    unread += [at for key, elements in appended.items() if key not in required_by_key for _, at in elements.values()]
    account.add_undecided(unread, NOT_READ)
    summary = account.at_end
    if summary.on_no_node or summary.on_some_nodes:
        summary.example = _describe_worst_append(required_by_key, final_reads, history)
    if lost:
        account.date(_find_loss_intervals(calls, lost))
    # A model without real time lets the final reads come before the lost appends, so no cycle shows these.
    if lost and verdict.valid is not False and not may_overwrite:
        final_calls = [call for call in calls if call.invoke.time >= final_phase_start]
        verdict.anomalies.insert(0, _explain_loss(lost, final_calls, history))
        verdict.valid, verdict.broken, verdict.counts = False, [LOST], {LOST: summary.on_no_node, **verdict.counts}
        verdict.holds = []
        verdict.set_reasons()
    return account.close(verdict)


def _explain_loss(lost: Mapping[Hashable, Mapping[Hashable, tuple[int, int]]], final_calls: list[Call], history: History) -> Anomaly:
    """Return the anomaly for one of the lost appends, with each node's last read of its key."""
    key, elements = next(iter(lost.items()))
    element, (call, ack) = next(iter(elements.items()))
    reads = {invoke.node: (invoke.index, done.index) for invoke, done in final_calls if invoke.node and done and _has_read(done, key)}
    message = describe_missing_write(f"the append of {format_value(element)} to key {format_value(key)}", history.ops[ack], sorted(reads))
    witness = {"element": to_json_value(element), "append": call, "reads": [begin for begin, _ in reads.values()]}
    ops = sorted({call, ack}.union(*reads.values()))
    return Anomaly(LOST, message, ops, key=to_json_value(key), witness=witness)


def _has_read(done: Op, key: Hashable) -> bool:
    return done.type == OK and any(kind == "r" and to_hashable(other) == key for kind, other, _ in done.value or ())


def _describe_worst_append(
    required: Mapping[Hashable, Mapping[Hashable, int]], final_reads: Mapping[Hashable, Mapping[str, frozenset[Hashable]]], history: History
) -> str:
    """Describe an append that the most nodes lack."""

    def list_lacking(key: Hashable, element: Hashable) -> list[str]:
        return [node for node, elements in final_reads[key].items() if element not in elements]

    appends = ((key, element) for key, elements in required.items() for element in elements)
    key, element = max(appends, key=lambda append: len(list_lacking(*append)))
    write = f"the append of {format_value(element)} to key {format_value(key)}"
    return describe_missing_write(write, history.ops[required[key][element]], list_lacking(key, element))


def _select_calls(history: History, final_phase_start: int) -> tuple[list[Call], list[int]]:
    """Return the transactions. Of a long run, return those on keys of the final phase, and the acknowledgement of each other append."""
    txns = history.txns
    if txns is None or history.table is None:
        return list(history.calls()), []
    import numpy as np

    from splitbrain.harness.history.arrays.outline import KINDS

    in_final_phase = history.outline.time[txns.call] >= final_phase_start
    keys = {
        key
        for first, size in zip(txns.first[in_final_phase], txns.size[in_final_phase], strict=True)
        for key in txns.key[first : first + size].tolist()
    }
    mops_on_keys = np.flatnonzero(np.isin(txns.key, list(keys)))
    # A transaction uses one of the keys if some listed micro-op falls between its first and its last.
    chosen = (np.searchsorted(mops_on_keys, txns.first + txns.size) > np.searchsorted(mops_on_keys, txns.first)) & (txns.done >= 0)
    others = ~chosen & (txns.outcome == KINDS[OK])
    appends_before = np.append(0, np.cumsum(txns.f == APPEND))
    unread = np.repeat(txns.done[others], (appends_before[txns.first + txns.size] - appends_before[txns.first])[others])
    return list(map(Call, txns.ops(txns.call[chosen]), txns.ops(txns.done[chosen]))), unread.tolist()


def _find_loss_intervals(calls: list[Call], lost: Mapping[Hashable, Mapping[Hashable, tuple[int, int]]]) -> Iterator[Gap]:
    """Yield the intervals in which the lost elements disappeared, according to all reads of their keys."""
    reads: dict[Hashable, list[ReadResult]] = {key: [] for key in lost}
    for invoke, done in calls:
        if done is not None and done.type == OK and isinstance(done.value, list):
            for kind, key, value in done.value:
                if kind == "r" and to_hashable(key) in reads:
                    reads[to_hashable(key)].append(ReadResult(invoke.index, done.index, frozenset(map(to_hashable, value or ()))))
    for key, elements in lost.items():
        yield from find_gaps(elements, reads[key])
