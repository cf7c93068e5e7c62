"""Failover manager: in a row of an assessment, the primary was away and its manager promoted nobody.

That is an anomaly only with evidence: the manager has named an obstacle that no wait removes, or its own timers have run out on a machine
that was not overloaded. A primary that keeps its role needs no successor, and a manager may refuse a promotion that would lose data.
The anomaly `no-failover` rules out no consistency model. Only the rows of an assessment have this checker.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.inquiries import AnsweredFault, list_missed_takeovers
from splitbrain.harness.core.decisions.overload import OVERLOAD_HINT, is_wait_spoiled
from splitbrain.harness.core.protocols.failover_managers import FAILOVER_UNDECIDED, NO_FAILOVER
from splitbrain.harness.core.util.log_tail import MAX_LENGTH
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

LOG_HINT = "see the failover manager's logs in the run's folder"
MEANS = {NO_FAILOVER: "the primary was away, and the failover manager promoted nobody"}


class Failover:
    """Reads what the manager has answered while the primary was away."""

    name: ClassVar[str] = "failover-manager"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the worst verdict on any of the row's faults."""
        verdicts = list(_judge_faults(history, context))
        return next((verdict for verdict in verdicts if verdict.valid is False), next(iter(verdicts), Verdict(True)))


def _judge_faults(history: History, context: CheckContext) -> Iterator[Verdict]:
    """Yield a verdict for each fault that is not valid."""
    for missed in list_missed_takeovers(context.get_timeline(history)):
        if not missed.inquiry.diagnosis.is_intended:
            yield _judge_missed_takeover(missed, context)


def _judge_missed_takeover(missed: AnsweredFault, context: CheckContext) -> Verdict:
    inquiry, cause = missed.inquiry, _find_cause(missed, context)
    absence = f"in the {(missed.healed - missed.began) / 1e9:.0f} s that the primary was away"
    if doubt := _find_doubt(missed, context):
        why, hint = doubt
        return Verdict.unknown(FAILOVER_UNDECIDED, f"no failover was seen {absence}, but {why}", cause, hint)
    message = f"{inquiry.manager} promoted nobody"
    message += f": {cause}" if cause else f" {absence}"
    witness = {"node": inquiry.node, "manager": inquiry.manager, "waited_s": inquiry.waited_s, "cause": cause}
    anomaly = Anomaly(NO_FAILOVER, message, [inquiry.of], witness=witness)
    reason = Reason(NO_FAILOVER, f"{message} ({NO_FAILOVER})", hint="" if inquiry.diagnosis.fix else LOG_HINT)
    return Verdict(False, anomalies=[anomaly], counts={NO_FAILOVER: 1}, reasons=[reason])


def _find_doubt(missed: AnsweredFault, context: CheckContext) -> tuple[str, str] | None:
    """Return why the manager may be sound after all, and a hint."""
    inquiry, diagnosis = missed.inquiry, missed.inquiry.diagnosis
    if diagnosis.is_certain:
        return None
    if diagnosis.doubt:
        return diagnosis.doubt, LOG_HINT
    if is_wait_spoiled(context.log, missed.began, missed.healed):
        return "the machine was overloaded", OVERLOAD_HINT
    if inquiry.unseen:
        return f"{', '.join(inquiry.unseen)} did not answer all polls", "see the logs, or repeat the run"
    if inquiry.waited_s < diagnosis.needs_s:
        return f"the timers of {inquiry.manager} allow {diagnosis.needs_s:.0f} s", "repeat the run, or shorten those timers"
    return None


def _find_cause(missed: AnsweredFault, context: CheckContext) -> str:
    """Return what the manager has answered, or else the most telling line that it logged during the fault, or ""."""
    diagnosis = missed.inquiry.diagnosis
    if diagnosis.cause or context.service_lines is None:
        return diagnosis.cause
    lines = [
        (line.time, node, line.text)
        for node in diagnosis.log_nodes
        for line in context.service_lines.read_node(node, missed.began, missed.healed)
    ]
    for mark in diagnosis.log_marks:
        if telling := [(time, node, text) for time, node, text in lines if mark in text]:
            _, node, text = max(telling)
            return f'{node} logged "{text.strip()[:MAX_LENGTH]}"'
    return ""
