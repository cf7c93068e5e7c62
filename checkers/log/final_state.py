"""Enters a log's acknowledged records into the account of writes, by the last pass on each node (final_polls.py).

A pass that did not reach the end still decides the offsets that it went past.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Mapping, Sequence
from functools import partial
from math import inf

from splitbrain.checkers.findings import Findings
from splitbrain.checkers.log.final_polls import FinalPolls, Pass, Record
from splitbrain.checkers.log.logs import KeyValue
from splitbrain.checkers.log.rules import LOST
from splitbrain.checkers.transactions.txns import format_value, to_json_value
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.moments import Gap, ReadResult
from splitbrain.harness.check.losses.write_account import EXPIRED, NOT_READ, Settled, WriteAccount
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, TopicLoss
from splitbrain.harness.core.verdicts.write_doubts import INCOMPLETE
from splitbrain.harness.history.history import History

UNFINISHED_PASS = Reason(INCOMPLETE, "the final polls stopped before the end of the log")


def find_final_start(context: CheckContext, is_declared: bool) -> float | None:
    """Return the time from which polls are final, or None if none are. A file must declare that it has some."""
    return min((phase.start for phase in context.phases if phase.name == "final"), default=-inf if is_declared else None)


class LogAccount:
    """The fates of a log's records.

    lost       the lost records
    explained  those, and the others for whose absence the account has a reason
    withdrawn  those that rules.py reports as lost, but that may still arrive
    """

    def __init__(self, history: History, context: CheckContext) -> None:
        self.account = WriteAccount("sends", history, context, must_agree=True)
        self.lost: set[KeyValue] = set()
        self.explained: set[KeyValue] = set()
        self.withdrawn: set[KeyValue] = set()
        self._history, self._context = history, context
        self._unreported: list[tuple[Record, KeyValue, Pass]] = []

    def settle(self, polls: FinalPolls, passed: Collection[KeyValue], expired: Collection[KeyValue] = ()) -> None:
        """Decide all records. `passed` are those that rules.py reports as lost, and `expired` those that need not be there."""
        self.explained.update(passed, expired)
        if not polls.passes and not self._context.is_run:
            return
        self.account.add_present(polls.sound)
        passes = choose_last_passes(polls.passes)
        for key in sorted(polls.records, key=str):
            records = dict(polls.records[key])
            if expired:
                self.account.add_undecided([records.pop(value).ack for value in list(records) if (key, value) in expired], EXPIRED)
            reported = {value for value in records if (key, value) in passed} if passed else set()
            if key in passes:
                settled = self._settle_key(key, records, passes[key], reported)
            else:
                settled = self._settle_unread_key(key, records, reported)
            if settled.lost:
                sent = polls.records[key]
                undecided = settled.undecided | (sent.keys() - records.keys())
                self.account.at_end.by_topic[str(key)] = TopicLoss(_list_acks(sent, settled.lost), _list_acks(sent, undecided))

    def report(self, findings: Findings) -> None:
        """Add the losses that only the final polls show."""
        for record, key_value, lacking in sorted(self._unreported, key=lambda entry: entry[0].call):
            findings.add(LOST, (), partial(_explain_loss, key_value, record, lacking, self._context.is_run), always=True)

    def _settle_key(self, key: Hashable, records: Mapping[Hashable, Record], passes: Sequence[Pass], reported: set[Hashable]) -> Settled:
        complete = [each for each in passes if each.is_complete]
        shown = {each.node: each.records[key].keys() for each in complete} or {"": passes[0].records[key].keys()}
        lacking = max(complete or passes, key=lambda each: each.highest.get(key, -inf))
        missing = set(records).difference(*shown.values())
        # A record that anybody polled since these passes began was only late.
        begin = min(each.assign for each in complete or passes)
        late = {value for value in missing if records[value].polled_until > begin}
        highest = lacking.highest.get(key, -inf)
        overtaken = {value for value in missing - late if (offset := records[value].offset) is not None and offset <= highest}
        self.account.add_present(len(late))
        writes = {value: record.ack for value, record in records.items() if value not in late}
        doubt = None if complete else UNFINISHED_PASS
        if self.account.find_doubt(key) is not None:  # an earlier poll may have passed their offsets before the log was truncated
            self.withdrawn.update((key, value) for value in reported - overtaken)
            reported = reported & overtaken
        settled = self.account.settle(key, writes, shown, self._context.nodes, doubt, overtaken | reported)
        lost = {value: record for value, record in records.items() if value in settled.lost} if settled.lost else {}
        self._note_losses(key, lost, ReadResult(lacking.assign, lacking.end, ()))
        self._unreported += [(record, (key, value), lacking) for value, record in lost.items() if value not in reported]
        if self._context.is_run:  # a file has declared that everything was polled, so what nobody got stays `unseen`
            self.explained.update((key, value) for value in settled.undecided)
        return settled

    def _settle_unread_key(self, key: Hashable, records: Mapping[Hashable, Record], reported: set[Hashable]) -> Settled:
        lost = {value: record for value, record in records.items() if value in reported}
        self.account.add_lost([record.ack for record in lost.values()])
        self._note_losses(key, lost, ReadResult(len(self._history) - 1, len(self._history) - 1, ()))
        others = [record for value, record in records.items() if value not in reported]
        if self._context.is_run and any(record.polled_until < 0 for record in others):
            self.account.add_undecided([record.ack for record in others], UNFINISHED_PASS)
            self.explained.update((key, value) for value in records)
        else:
            self.account.add_undecided([record.ack for record in others], NOT_READ)
        return Settled(frozenset(lost), frozenset(records.keys() - lost.keys()))

    def _note_losses(self, key: Hashable, lost: Mapping[Hashable, Record], missed_by: ReadResult) -> None:
        self.lost.update((key, value) for value in lost)
        self.explained.update((key, value) for value in lost)
        self.account.date(Gap(record.ack, max(record.call, record.polled_from), missed_by.ret, (missed_by,)) for record in lost.values())


def choose_last_passes(passes: Sequence[Pass]) -> dict[Hashable, list[Pass]]:
    """Map each key to each node's last complete pass over it, or else its last one."""
    by_key: dict[Hashable, dict[str, Pass]] = {}
    for found in sorted(passes, key=lambda each: (each.is_complete, each.assign)):
        for key in found.records:
            by_key.setdefault(key, {})[found.node] = found
    return {key: list(by_node.values()) for key, by_node in by_key.items()}


def _list_acks(records: Mapping[Hashable, Record], values: Collection[Hashable]) -> list[int]:
    return sorted(records[value].ack for value in values)


def _explain_loss(key_value: KeyValue, record: Record, lacking: Pass, is_run: bool) -> Anomaly:
    key, value = key_value
    sent = f"{format_value(key)}: {format_value(value)} was sent (#{record.call}, acknowledged at #{record.ack})"
    polled = f" and polled (#{record.polled_from})" if record.polled_from >= 0 else ""
    extent = "to the end" if lacking.is_complete else "past its offset"
    message = f"{sent}{polled}, but the final polls from the beginning (#{lacking.assign}) {extent} (#{lacking.last_poll}) lack it"
    if not is_run:
        message += "; if the log may delete records, give -o retention=true or -o compaction=true"
    quoted = [record.call, lacking.assign, lacking.last_poll]
    witness = {"key": to_json_value(key), "values": [to_json_value(value)], "offsets": [], "ops": quoted, "final": True}
    return Anomaly(LOST, message, sorted([*quoted, record.ack, lacking.end]), key=to_json_value(key), witness=witness)
