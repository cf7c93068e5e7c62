"""Measure the progress of consumers: acknowledged values that were never polled, consumer lag, and how often each value was consumed.

Consumers that never reach the end of a log break no rule by what they read, so these metrics are needed to show the problem. Times are used
only for metrics; whether an unseen value is an anomaly depends on the order of ops.

An acknowledged value that was never polled is certainly missing only if a consumer positioned before it began a poll after the
acknowledgement and got nothing. A consumer is known to be before it if the key was assigned to it and it either started from the beginning
or has since polled an earlier value. A failed poll may have moved past the value, so the position is then unknown until the next ok poll.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterator
from typing import Any, NamedTuple

from splitbrain.checkers.log.logs import KeyValue, Logs
from splitbrain.checkers.log.ops import LogOp
from splitbrain.checkers.log.rules import LOST, UNSEEN, Consumer, Finding, find_violations

QUANTILES = (0, 0.5, 0.95, 0.99, 1)
SAMPLES = 32


class EmptyPoll(NamedTuple):
    """An ok poll that returned nothing, by a consumer whose keys were assigned rather than subscribed to.

    whole  the keys that the consumer is known to read from the beginning
    last   key -> the rank (see logs.py) of the value that the consumer polled last
    """

    op: LogOp
    whole: frozenset[Hashable]
    last: dict[Hashable, int]


def list_unseen(logs: Logs, lost: set[KeyValue], final: bool) -> list[KeyValue]:
    """Return the acknowledged values that were never polled and are not in `lost`. With `final`, only ok polls count."""
    delivered = logs.read if final else logs.shown
    return [
        key_value
        for key_value, senders in logs.senders.items()
        if key_value not in delivered and key_value not in lost and any(sender.ok for sender in senders)
    ]


def find_confirmed_unseen(logs: Logs, unseen_values: list[KeyValue]) -> Iterator[Finding]:
    """Yield a finding for each unseen value that a consumer positioned before it did not get."""
    empty_polls = list(_find_empty_polls(logs)) if unseen_values else []
    for key, value in unseen_values:
        writer = logs.writer((key, value))
        if writer is None:
            continue
        offsets = logs.places.get((key, value), ())
        rank = logs.rank[key][offsets[0]] if len(offsets) == 1 else None
        # Only polls that began after the acknowledgement count, and these are at the end of the list.
        for empty in reversed(empty_polls):
            if empty.op.call < writer.ret:
                break
            is_before_value = key in empty.whole or (rank is not None and key in empty.last and empty.last[key] < rank)
            if is_before_value:
                yield Finding(UNSEEN, key, (writer, empty.op), (value,))
                break


def _find_empty_polls(logs: Logs) -> Iterator[EmptyPoll]:
    """Yield the empty ok polls in order of invocation, each with what is known of its consumer's position."""
    consumers: dict[int, Consumer] = {}
    from_beginning: dict[int, frozenset[Hashable]] = {}
    for op in logs.ops:
        consumer = consumers.setdefault(op.process, Consumer())
        if op.f in ("assign", "subscribe", "crash") and op.outcome != "fail":
            consumer.forget(op)
            # An assign that seeks starts all its keys from the beginning. Otherwise only the keys that stay assigned keep
            # that status.
            previous_keys = from_beginning.get(op.process, frozenset())
            from_beginning[op.process] = frozenset(op.keys) if op.seeks else previous_keys & frozenset(op.keys)
        elif op.ok and op.asks:
            consumer.polled.update({polled.key: (op, polled) for polled in op.polls})
            if not op.polls and not consumer.subscribes:
                ranks = {key: logs.index(last) for key, (_, last) in consumer.polled.items()}
                known_ranks = {key: rank for key, rank in ranks.items() if rank is not None}
                yield EmptyPoll(op, from_beginning.get(op.process, frozenset()), known_ranks)
        elif op.asks and not op.ok:
            # The poll was not ok but may have moved the consumer: on the keys that it returned, or on any key if its result
            # is unknown.
            consumer.forget_advanced(op)
            from_beginning[op.process] = (
                frozenset() if op.blind else from_beginning.get(op.process, frozenset()) - {polled.key for polled in op.polls}
            )


def consumer_metrics(logs: Logs, unseen_values: list[KeyValue]) -> dict[str, Any]:
    """Return the metrics.

    They are {"unseen": n, "unseen_over_time": [[ms, n], ...], "consumed": {times: values}, "lag_ms": quantiles, "worst_lag": {...}}.
    """
    values_by_poll_count = Counter(
        len(logs.read.get(key_value, ())) for key_value, senders in logs.senders.items() if any(sender.ok for sender in senders)
    )
    metrics: dict[str, Any] = {"unseen": len(unseen_values), "unseen_over_time": _unseen_over_time(logs)}
    metrics["consumed"] = {str(number): values_by_poll_count[number] for number in sorted(values_by_poll_count)}
    lags = sorted(_lags(logs), key=lambda lag: lag[0])
    if lags:
        metrics["lag_ms"] = {str(q): round(lags[min(len(lags) - 1, int(q * len(lags)))][0] / 1e6, 6) for q in QUANTILES}
        worst, key, op = lags[-1]
        if worst:
            metrics["worst_lag"] = {"ms": round(worst / 1e6, 6), "key": str(key), "op": op.call, "process": op.process}
    return metrics


def _unseen_over_time(logs: Logs) -> list[list[float]]:
    """Return [ms, number of acknowledged but unpolled values] at up to 32 moments."""
    events: list[tuple[int, int, int]] = []
    for key_value, senders in logs.senders.items():
        acked = min((sender.ret, sender.ended) for sender in senders)
        if any(sender.ok for sender in senders):
            events.append((*acked, 1))
            if readers := logs.read.get(key_value):
                first = min((reader.ret, reader.ended) for reader in readers)
                # A value can be polled before its send is acknowledged; the count must not drop before it has risen.
                events.append((*max(first, acked), -1))
    events.sort()
    unseen_count, series = 0, []
    for _, ended, change in events:
        unseen_count += change
        series.append([round(ended / 1e6, 3), unseen_count])
    return [series[(i + 1) * len(series) // SAMPLES - 1] for i in range(SAMPLES)] if len(series) > SAMPLES else series


def _lags(logs: Logs) -> Iterator[tuple[int, Hashable, LogOp]]:
    """Yield (lag in ns, key, poll). The lag is the age, when an ok poll began, of the first value that its process still had not seen."""
    # For each (key, rank), find the earliest time at which a completion showed that it exists.
    first_known_at: dict[tuple[Hashable, int], int] = {}
    for op in logs.ops:
        for entry in (*op.polls, *(op.sends if op.ok else ())):
            rank = logs.index(entry)
            if rank is not None and op.done is not None:
                first_known_at[entry.key, rank] = min(op.ended, first_known_at.get((entry.key, rank), op.ended))
    consumers: dict[int, Consumer] = {}
    for op in logs.ops:
        consumer = consumers.setdefault(op.process, Consumer())
        if op.f in ("assign", "subscribe", "crash") and op.outcome != "fail":
            consumer.forget(op)
        elif op.ok and op.asks:
            consumer.polled.update({polled.key: (op, polled) for polled in op.polls})
            for key, (_, last) in consumer.polled.items():
                rank = logs.index(last)
                if rank is not None:
                    # The next rank is the first that the consumer has not seen. If it was not known to exist yet, the lag is 0.
                    yield max(0, op.began - first_known_at.get((key, rank + 1), op.began)), key, op


def collect_findings(logs: Logs, final: bool, unfinished: bool = False, rewinds: bool = True) -> tuple[list[Finding], list[KeyValue]]:
    """Return the findings without a cycle, and the unseen values.

    `final` means that the history ends with polls of everything. `unfinished` means that the run has no final polls; a value that a
    consumer group never delivered may then have been in a lost response, so it is not reported as lost.
    """
    findings = list(find_violations(logs, rewinds))
    if unfinished and any(op.f == "subscribe" for op in logs.ops):
        findings = [finding for finding in findings if finding.type != LOST]
    unseen_values = list_unseen(logs, {(finding.key, finding.values[0]) for finding in findings if finding.type == LOST}, final)
    if final:
        writers = [(key_value, logs.writer(key_value)) for key_value in unseen_values]
        return findings + [
            Finding(UNSEEN, key, (writer,), (value,)) for (key, value), writer in writers if writer is not None
        ], unseen_values
    if unfinished:  # nothing has waited for records that are only late
        return findings, unseen_values
    return findings + list(find_confirmed_unseen(logs, unseen_values)), unseen_values
