"""The entry point of the log checker; the package docstring describes what it decides.

It combines the anomalies without cycles (rules.py), what the final polls lack (final_state.py), the values that were never polled and the
consumer metrics (progress.py), and the cycles (cycles.py).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import ClassVar

from splitbrain.checkers import signatures
from splitbrain.checkers.findings import Findings, find_models_ruled_out, unknown_without_real_time
from splitbrain.checkers.log.cycles import find_log_cycles, infer_dependencies
from splitbrain.checkers.log.erasure import erase_records, find_vanished
from splitbrain.checkers.log.expiry import Expiry
from splitbrain.checkers.log.explanation import explain_cycle, explain_finding
from splitbrain.checkers.log.final_polls import FinalPolls, read_final_polls
from splitbrain.checkers.log.final_state import LogAccount, find_final_start
from splitbrain.checkers.log.logs import KeyValue, Logs
from splitbrain.checkers.log.ops import read_log_ops
from splitbrain.checkers.log.progress import collect_findings, consumer_metrics
from splitbrain.checkers.log.rules import (  # fmt: skip
    DUPLICATE,
    G1A,
    GARBAGE,
    INCONSISTENT,
    INT_POLL_BACK,
    INT_POLL_SKIP,
    INT_SEND_BACK,
    INT_SEND_SKIP,
    LOST,
    POLL_BACK,
    POLL_SKIP,
    PRECOMMITTED,
    SEND_BACK,
    UNSEEN,
    Finding,
)
from splitbrain.checkers.options import validate_options
from splitbrain.checkers.transactions.cycles import CYCLE_TYPES
from splitbrain.checkers.transactions.edges import WW
from splitbrain.checkers.transactions.txns import format_value
from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.core.op import FAIL, Op
from splitbrain.harness.core.settings.options import Option
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

SEVERITY = (
    INCONSISTENT, GARBAGE, LOST, DUPLICATE, G1A, PRECOMMITTED, POLL_SKIP, POLL_BACK, INT_POLL_SKIP, INT_POLL_BACK, SEND_BACK, INT_SEND_BACK,
    UNSEEN, *CYCLE_TYPES, INT_SEND_SKIP,
)  # fmt: skip


class Log:
    """Checks histories of `send`, `poll`, `txn`, `assign`, `subscribe` and `crash`. Their formats are in ops.py and the manual."""

    name: ClassVar[str] = "log"
    signature = signatures.LOG
    options: ClassVar[dict[str, Option]] = {
        "final": Option(False, "the history ends by polling everything, so a value that those polls lack is an anomaly"),
        "rewinds": Option(True, "an aborted transaction puts its consumer back where it was"),
        "retention": Option(False, "the log may delete its oldest records, so a missing beginning is no loss"),
        "compaction": Option(False, "the log may delete any record but its last, so only a missing end is a loss"),
    }

    demands: ClassVar[tuple[str, ...]] = ("final",)

    def __init__(
        self,
        final: bool = options["final"].default,
        rewinds: bool = options["rewinds"].default,
        retention: bool = options["retention"].default,
        compaction: bool = options["compaction"].default,
    ) -> None:
        validate_options(Log.options, final=final, rewinds=rewinds, retention=retention, compaction=compaction)
        self.final, self.rewinds, self.retention, self.compaction = final, rewinds, retention, compaction

    def otherwise(self, history: History, verdict: Verdict) -> Iterator[Otherwise]:
        """Yield the option under which a consumer may go on after an aborted transaction, if that might explain a skip."""
        has_txns = history.table is None or "txn" in history.table.fs
        if self.rewinds and POLL_SKIP in verdict.counts and has_txns and any(op.f == "txn" and op.type == FAIL for op in history.ops):
            hint = "assumes that an aborted transaction rewinds its consumer; if it may go on from there: -o rewinds=false"
            yield Otherwise({"rewinds": False}, hint)

    def name_unprinted(self, history: History, verdict: Verdict) -> str:
        """Name the fields that a printed history lacks, if a seek or a rebalance could explain every violation."""
        violations = [anomaly for anomaly in verdict.anomalies if not anomaly.allowed]
        if verdict.valid is False and all(_may_have_moved(history, anomaly) for anomaly in violations):
            return "the fields :seek-to-beginning? and :rebalance-log"
        return ""

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with the facts "ops", "keys", "values" (those placed in a log), "acknowledged" and the metrics of
        progress.py.

        Counts are of findings, including allowed ones, or of components for cycle types.
        """
        if (verdict := unknown_without_real_time(history)) is not None:
            return verdict
        if history.table is not None and not self.retention and not self.compaction:
            from splitbrain.checkers.log.arrays import check_on_arrays

            if (verdict := check_on_arrays(history, context, Findings(context.expected, SEVERITY), self.final)) is not None:
                return verdict
        logs = Logs(read_log_ops(history))
        fates = LogAccount(history, context)
        log_findings, unseen_values = self._settle(logs, self._read_final_polls(logs, history, context), fates, context)
        findings = Findings(context.expected, SEVERITY)
        for finding in log_findings:
            models = find_models_ruled_out(finding.type) if finding.type in (G1A, GARBAGE) else ()
            findings.add(finding.type, models, partial(explain_finding, finding, logs), always=True, allowed=finding.allowed)
        fates.report(findings)
        _add_cycles(logs, findings)
        facts = {
            "ops": len(logs.ops),
            "keys": len({key for key, _ in logs.senders} | logs.at.keys()),
            "values": len(logs.places),
            "acknowledged": sum(any(sender.ok for sender in senders) for senders in logs.senders.values()),
            **consumer_metrics(logs, unseen_values),
        }
        return fates.account.close(findings.verdict(facts, _unknown_reason(logs, unseen_values, log_findings)))

    def erase_lost_writes(self, history: History, context: CheckContext, may_vanish: Callable[[Op], bool]) -> list[Op]:
        """Return the ops to replace, so that the lost records were never sent."""
        logs, fates = Logs(read_log_ops(history)), LogAccount(history, context)
        polls = self._read_final_polls(logs, history, context)
        self._settle(logs, polls, fates, context)
        return list(erase_records(history, logs, fates.lost | find_vanished(history, logs, polls.passes, may_vanish)))

    def _read_final_polls(self, logs: Logs, history: History, context: CheckContext) -> FinalPolls:
        start_ns = find_final_start(context, self.final)
        return FinalPolls([], {}) if start_ns is None else read_final_polls(logs, history, start_ns)

    def _settle(self, logs: Logs, polls: FinalPolls, fates: LogAccount, context: CheckContext) -> tuple[list[Finding], list[KeyValue]]:
        """Decide the fates of the records. Return the other findings without a cycle, and the unseen values that remain unexplained."""
        findings, unseen_values = collect_findings(logs, self.final, context.unfinished, self.rewinds)
        expired: set[KeyValue] = set()
        if self.retention or self.compaction:
            expiry = Expiry(logs, polls.passes, self.retention, self.compaction)
            findings, expired = [finding for finding in findings if not expiry.excuses(finding)], expiry.records
        fates.settle(polls, {(finding.key, finding.values[0]) for finding in findings if finding.type == LOST}, expired)
        dropped = {UNSEEN: fates.explained, LOST: fates.withdrawn}
        findings = [finding for finding in findings if (finding.key, finding.values[0]) not in dropped.get(finding.type, ())]
        return findings, [record for record in unseen_values if record not in fates.explained]


def _may_have_moved(history: History, anomaly: Anomaly) -> bool:
    """Return whether an anomaly is a jump of a consumer that may have been told to seek, or whose group may have been rebalanced."""
    first, last = min(anomaly.ops), max(anomaly.ops)
    process = history.ops[last].process
    if anomaly.type == POLL_BACK:
        return any(op.process == process and op.f == "assign" for op in history.ops[first:last])
    if anomaly.type in (INT_POLL_BACK, INT_POLL_SKIP):
        return any(op.process == process and op.f == "subscribe" for op in history.ops[:last])
    return False


def _add_cycles(logs: Logs, findings: Findings) -> None:
    """Add the cycles. Those made of polls are violations if the model forbids them; those that need the log's order are allowed."""
    polled, with_log_order = infer_dependencies(logs)
    for cycle in find_log_cycles(logs, polled):
        findings.add(cycle.type, find_models_ruled_out(cycle.type), partial(explain_cycle, cycle, logs, polled))
    for cycle in find_log_cycles(logs, with_log_order):
        if any(kind == WW for _, kind, _ in cycle.steps):
            findings.add(cycle.type, [], partial(explain_cycle, cycle, logs, with_log_order), allowed=True)


def _unknown_reason(logs: Logs, unseen_values: Sequence[KeyValue], log_findings: Sequence[Finding]) -> str:
    if logs.repeated:
        (key, value), senders = next(iter(logs.repeated.items()))
        calls = " and ".join(f"#{sender.call}" for sender in senders[:2])
        return f"{format_value(value)} is sent to {format_value(key)} twice ({calls}): a poll of it cannot be traced to one send"
    if not logs.read:
        return "no successful poll returned a value, so nothing was observed"
    # An unpolled value without a finding may be lost, or the consumers may just not have reached it.
    undecided_count = len(unseen_values) - sum(finding.type == UNSEEN for finding in log_findings)
    if undecided_count:
        confirmed = {(finding.key, finding.values[0]) for finding in log_findings if finding.type == UNSEEN}
        key, value = next(key_value for key_value in unseen_values if key_value not in confirmed)
        call = next(sender.call for sender in logs.senders[key, value] if sender.ok)
        return (
            f"{undecided_count} acknowledged values were never polled (first {format_value(value)} of {format_value(key)}, #{call}), and "
            "no poll went past them"
        )
    return ""
