"""Apply the log's rules and metrics to the arrays of a large history (messages.py). The verdict is that of checker.py.

A *slot* is an occupied offset of a key. Slots are numbered in order of key and offset, so the distance between two slots of a key is that
of their ranks (logs.py). Only the findings that are reported are decoded. Histories that may have a cycle, or whose lost or unseen values
depend on where a consumer was, are left to the ordinary code.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import numpy as np

from splitbrain.checkers.act_arrays import Ints, Mask, count, find_greatest_before, find_run_starts, mark_changes, reduce_by_group
from splitbrain.checkers.findings import MAX_REPORTED, Findings
from splitbrain.checkers.log import rules
from splitbrain.checkers.log.explanation import explain_finding
from splitbrain.checkers.log.final_arrays import describe_messages, read_final_arrays
from splitbrain.checkers.log.final_state import LogAccount, find_final_start
from splitbrain.checkers.log.logs import Logs
from splitbrain.checkers.log.messages import ENTRY_BITS, Irregular, Messages, read_messages, require
from splitbrain.checkers.log.ops import read_log_ops
from splitbrain.checkers.log.progress import QUANTILES, SAMPLES
from splitbrain.checkers.transactions.txns import NEVER, to_hashable
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.arrays.codes import MISSING
from splitbrain.harness.history.history import History


class _Slots:
    """The logs of all keys, with the keys in order of their first entries.

    placed   the messages that have an offset, sorted by slot and then by the op that first shows them
    slot     per message: its slot, or -1
    shown    per message: the number of the first op that shows its offset
    starts   per slot: the index in `placed` of its first message
    """

    def __init__(self, messages: Messages) -> None:
        self.messages, self.acts = messages, messages.acts
        self.acked = self.acts.ok[messages.send]
        place = np.minimum(messages.first_place, np.where(self.acked, messages.send << ENTRY_BITS, NEVER))
        key_place = reduce_by_group(np.minimum, messages.key, place, len(messages.keys), NEVER)[messages.key]
        placed = np.flatnonzero(messages.offset != MISSING)
        self.placed = placed[np.lexsort((place[placed], messages.offset[placed], key_place[placed]))]
        begins = mark_changes(messages.key[self.placed], messages.offset[self.placed])
        self.shown, self.starts, self.slot = place >> ENTRY_BITS, np.flatnonzero(begins), np.full(len(place), -1)
        self.slot[self.placed] = np.cumsum(begins) - 1
        self.sizes, self.key = np.diff(self.starts, append=len(placed)), messages.key[self.placed[self.starts]]

    def report(self, findings: Findings, type_: str, ops: Ints | list[Ints], values: Ints | list[Ints], total: int) -> None:
        """Add `total` findings. `ops` and `values` have a row of call numbers and of messages for each one that may be reported."""
        for number in range(min(total, MAX_REPORTED)):
            explain = partial(self._explain, type_, ops[number], values[number])
            findings.add(type_, (), explain, always=True, count=1 if number else 1 + max(0, total - MAX_REPORTED))

    def _explain(self, type_: str, numbers: Ints, quoted: Ints) -> Anomaly:
        messages, decode = self.messages, self.acts.table.strings.decode
        ops = {op.call: op for op in read_log_ops(self.acts.excerpt(numbers))}
        key, values = decode(messages.keys[messages.key[quoted[0]]]), [to_hashable(decode(code)) for code in messages.value[quoted]]
        # The explanation needs only the offsets and ranks of its own values.
        logs, offsets = Logs([]), messages.offset[quoted].tolist()
        logs.places = {(key, value): [offset] for value, offset in zip(values, offsets, strict=True)}
        logs.rank = {key: dict(zip(offsets, self.slot[quoted].tolist(), strict=True))}
        quoted_ops = tuple(ops[call] for call in self.acts.call[numbers].tolist())
        return explain_finding(rules.Finding(type_, key, quoted_ops, tuple(values), (offsets[0],) * (type_ == rules.INCONSISTENT)), logs)


def check_on_arrays(history: History, context: CheckContext, findings: Findings, final: bool) -> Verdict | None:
    """Return the verdict, or None if the arrays do not decide it."""
    if (messages := read_messages(history)) is None or not len(messages.groups):
        return None
    slots, acts = _Slots(messages), messages.acts
    by_process = np.argsort(acts.process, kind="stable")
    # A consumer keeps its positions during an *assignment*, and the rules know them during a *stretch*, which a failed poll also ends.
    assigns = (acts.named("assign") & ~acts.failed)[by_process] | mark_changes(acts.process[by_process])
    blinds = assigns | (acts.named("poll") & ~acts.ok)[by_process]
    assignment, stretch = np.empty_like(by_process), np.empty_like(by_process)
    assignment[by_process], stretch[by_process] = find_run_starts(assigns), find_run_starts(blinds)
    fates = LogAccount(history, context)
    try:
        require(not fates.account.has_conflicts)
        _require_no_cycles(slots)
        lost = _report_lost(slots, findings, may_have_skipped=bool((assignment != stretch)[messages.groups[:, 0]].any()))
        unseen = np.flatnonzero(slots.acked & (messages.polls == 0) & ~lost)
        if (start_ns := find_final_start(context, final)) is not None:
            passed = {(key, value) for key, value, _ in describe_messages(messages, np.flatnonzero(lost))}
            fates.settle(read_final_arrays(messages, history, start_ns), passed)
            require(not fates.withdrawn)
            is_explained = [(key, value) in fates.explained for key, value, _ in describe_messages(messages, unseen)]
            unseen = unseen[~np.array(is_explained, np.bool_)]
        require(final or not len(unseen))
    except Irregular:
        return None
    fates.report(findings)
    slots.report(findings, rules.UNSEEN, messages.send[unseen, None], unseen[:, None], len(unseen))
    crowded = np.flatnonzero(slots.sizes > 1)
    sharing = [slots.placed[slots.starts[slot] :][: slots.sizes[slot]] for slot in crowded[:MAX_REPORTED]]
    slots.report(findings, rules.INCONSISTENT, [slots.shown[each] for each in sharing], sharing, len(crowded))
    _report_steps(slots, findings, stretch)
    consumed = np.bincount(messages.polls[slots.acked]).tolist()
    facts: dict[str, Any] = {
        "ops": len(acts.call),
        "keys": len(np.unique(messages.key[~acts.failed[messages.send]])),
        "values": len(slots.placed),
        "acknowledged": count(slots.acked),
        "unseen": len(unseen),
        "unseen_over_time": _sample_unseen(slots),
        "consumed": {str(times): values for times, values in enumerate(consumed) if values},
    }
    return fates.account.close(findings.verdict(facts | _measure_lags(slots, by_process, assignment)))


def select_excerpt(history: History, anomalies: Sequence[Anomaly]) -> History | None:
    """Return the quoted ops, those of their process in between, and a send and a poll of each quoted value and of the next offset."""
    if (messages := read_messages(history)) is None:
        return None
    acts, encode, chosen = messages.acts, messages.acts.table.strings.encode, []
    for anomaly in anomalies:
        witness = anomaly.witness
        if "ops" not in witness:
            return None
        chosen.append(quoted := np.searchsorted(acts.call, witness["ops"]))
        if anomaly.type in (rules.POLL_SKIP, rules.POLL_BACK, rules.SEND_BACK) or witness.get("final"):
            first, last = quoted[-2:]
            chosen.append(first + np.flatnonzero(acts.process[first:last] == acts.process[first]))
        of_key = np.flatnonzero(messages.key == np.argmax(messages.keys == encode(witness["key"])))
        named = of_key[np.isin(messages.value[of_key], [encode(value) for value in witness["values"]])]
        later = of_key[messages.offset[of_key] > messages.offset[named].min()]
        named = np.append(named, later[np.argsort(messages.offset[later])[:1]])
        chosen += [messages.send[named], messages.first_place[named[messages.polls[named] > 0]] >> ENTRY_BITS]
    return acts.excerpt(*chosen)


def _require_no_cycles(slots: _Slots) -> None:
    """Require that each op can take effect at a moment of its own interval, after the ops that it depends on (cycles.py)."""
    acts, messages, placed = slots.acts, slots.messages, slots.placed
    call = acts.call[messages.send[placed]]
    # The ww edges join neighbouring slots that hold one message each. A send cannot take effect before the earlier ones of its chain began.
    is_alone = slots.sizes[slots.slot[placed]] == 1
    latest = find_greatest_before(call, mark_changes(messages.key[placed]) | ~is_alone | ~np.roll(is_alone, 1))
    earliest = np.where(latest < 0, call, np.maximum(call, call[latest]))
    require(earliest < np.minimum(acts.ret[messages.send[placed]], messages.first_end[placed]))


def _report_lost(slots: _Slots, findings: Findings, may_have_skipped: bool) -> Mask:
    """Add the lost writes, and return the mask of their messages."""
    messages = slots.messages
    is_read = messages.polls > 0
    highest = reduce_by_group(np.maximum, messages.key[is_read], slots.slot[is_read], len(messages.keys), -1)[messages.key]
    is_lost: Mask = slots.acked & ~is_read & (slots.slot <= highest)
    lost = slots.placed[is_lost[slots.placed]]
    require(not (may_have_skipped and len(lost)))
    ops, values = [], []
    for message in lost[:MAX_REPORTED]:
        candidates = slots.placed[slots.starts[highest[message]] :][: slots.sizes[highest[message]]]
        later = candidates[messages.first_place[candidates].argmin()]
        ops.append(np.array([messages.send[message], messages.first_place[later] >> ENTRY_BITS]))
        values.append(np.array([message, later]))
    slots.report(findings, rules.LOST, ops, values, len(lost))
    return is_lost


def _report_steps(slots: _Slots, findings: Findings, stretch: Ints) -> None:
    """Add the skips and steps back within polls, between a consumer's polls, and between a producer's sends."""
    messages, acked = slots.messages, np.flatnonzero(slots.acked)
    poll, first, last = messages.groups.T
    send = messages.send[acked]
    earlier_poll, later_poll = _pair_successive(stretch[poll], messages.key[first])
    earlier_send, later_send = _pair_successive(slots.acts.process[send], messages.key[acked])
    for skip, back, ops, values in (
        (rules.INT_POLL_SKIP, rules.INT_POLL_BACK, messages.jumps[:, :1], messages.jumps[:, 1:]),
        (rules.POLL_SKIP, rules.POLL_BACK, _pair(poll[earlier_poll], poll[later_poll]), _pair(last[earlier_poll], first[later_poll])),
        ("", rules.SEND_BACK, _pair(send[earlier_send], send[later_send]), _pair(acked[earlier_send], acked[later_send])),
    ):
        distance = slots.slot[values[:, 1]] - slots.slot[values[:, 0]]
        for type_, wrong in ((skip, distance > 1), (back, distance < 1)):
            if type_:
                slots.report(findings, type_, ops[wrong], values[wrong], count(wrong))


def _pair(first: Ints, second: Ints) -> Any:
    return np.stack((first, second), axis=1)


def _pair_successive(scope: Ints, key: Ints) -> tuple[Ints, Ints]:
    """Return the indexes (earlier, later) of the successive entries with the same scope and key, in order of the later one."""
    scoped_key = scope.astype(np.int64) << ENTRY_BITS | key
    order, previous = np.argsort(scoped_key, kind="stable"), np.empty(len(key), np.int64)
    previous[order] = np.where(mark_changes(scoped_key[order]), -1, np.roll(order, 1))
    return previous[previous >= 0], np.flatnonzero(previous >= 0)


def _sample_unseen(slots: _Slots) -> list[list[float]]:
    """Do what `_unseen_over_time` of progress.py does. An event is twice its position, plus 1 if the count rises."""
    messages = slots.messages
    acked_at, read_at = slots.acts.done[messages.send[slots.acked]], messages.first_end[slots.acked]
    events = np.sort(np.concatenate((2 * acked_at + 1, 2 * np.maximum(acked_at, read_at)[read_at < NEVER])))
    chosen = (np.arange(SAMPLES) + 1) * len(events) // SAMPLES - 1 if len(events) > SAMPLES else np.arange(len(events))
    times, counts = slots.acts.table.time[events[chosen] // 2], np.cumsum(events % 2 * 2 - 1)[chosen]
    return [[round(time / 1e6, 3), unseen] for time, unseen in zip(times.tolist(), counts.tolist(), strict=True)]


def _measure_lags(slots: _Slots, by_process: Ints, assignment: Ints) -> dict[str, Any]:
    """Return the metrics of `_lags` in progress.py: each group gives a lag for every poll until its consumer next gets that key."""
    acts, messages, table = slots.acts, slots.messages, slots.acts.table
    known = np.minimum(messages.first_time, np.where(slots.acked, table.time[acts.done[messages.send]], NEVER))
    slot_known = reduce_by_group(np.minimum, slots.slot[slots.placed], known[slots.placed], len(slots.key), NEVER)
    next_known = np.where(np.roll(mark_changes(slots.key), -1), NEVER, np.roll(slot_known, -1))
    # Order the successful polls by process, so that those of a group are a range.
    polls = by_process[(acts.named("poll") & acts.ok)[by_process]]
    index = np.empty(len(acts.call), np.int32)
    index[polls] = np.arange(len(polls))
    poll, _, last = messages.groups.T
    begin, end = index[poll], np.searchsorted(assignment[polls], assignment[poll], side="right")
    earlier, later = _pair_successive(assignment[poll], messages.key[last])
    end[earlier] = begin[later]
    group = np.repeat(np.arange(len(poll)), end - begin)
    lagging = polls[(end - np.cumsum(end - begin))[group] + np.arange(len(group))]
    lags = (table.time[acts.call[lagging]] - next_known[slots.slot[last]][group]).clip(0)
    ordered = np.sort(lags)
    metrics: dict[str, Any] = {"lag_ms": {str(q): round(int(ordered[min(len(lags) - 1, int(q * len(lags)))]) / 1e6, 6) for q in QUANTILES}}
    if worst := int(ordered[-1]):
        # Of equal lags the last counts: that of the latest poll, and of the key that its consumer first polled last.
        number = lagging[lags == worst].max()
        tied = messages.key[last[group[(lags == worst) & (lagging == number)]]].tolist()
        key = [key for key in dict.fromkeys(messages.key[last[assignment[poll] == assignment[number]]].tolist()) if key in tied][-1]
        call, name = int(acts.call[number]), table.strings.decode(messages.keys[key])
        metrics["worst_lag"] = {"ms": round(worst / 1e6, 6), "key": name, "op": call, "process": int(table.process[call])}
    return metrics
