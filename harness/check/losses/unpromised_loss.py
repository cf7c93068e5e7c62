"""Judges lost writes in a system that promises durability by replication and not by fsync, as Kafka does.

When all its replicas lose power, it may lose the end of each log. That loss is shown, but breaks no promise. As with --max-loss, the lost
writes are erased and the history is checked again, so that nothing else is excused.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from functools import partial

import msgspec
from msgspec.structs import replace

from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.check.losses.accepted_loss import UNDECIDED, CountsLosses, check_after_erasing, doubt_count
from splitbrain.harness.check.losses.mechanisms import LOSS_RULES, Evidence, blame_lone_copy, find_separated, is_last_before
from splitbrain.harness.check.losses.write_fates import Write, find_fates
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.fault_costs import LOSS_ACCEPTED, LOSS_NOT_ACCEPTED, LOSS_UNPROMISED
from splitbrain.harness.core.fixes import RISKS_EVENT, RecordedRisks, UnsyncedReplicas
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdict import Reason, Verdict
from splitbrain.harness.history.history import History

HINT = "leave out power cuts with --nemesis default,-power, or have the servers sync each write"
STATEFUL_OPS = ("txn", "subscribe")  # the system keeps their state in other logs, which a power cut shortens independently


def excuse_power_loss(
    case: Case, request: CheckRequest, checkers: Mapping[str, Checker], verdicts: dict[str, Verdict]
) -> dict[str, Verdict]:
    """Return the verdicts without the losses that the run's system does not promise to prevent. --max-loss replaces this rule."""
    event = next((event for event in case.context.events if event["event"] == RISKS_EVENT and event.get("unsynced")), None)
    if event is None or case.context.max_loss:
        return verdicts
    failed = [name for name, checker in checkers.items() if isinstance(checker, CountsLosses) and verdicts[name].valid is False]
    jobs = [Job(name, partial(_judge, case, checkers[name], verdicts[name], event), False) for name in failed]
    return verdicts | run_jobs(jobs, *request.budget)


class _PowerCuts:
    """A run's power cuts, and the lost writes that they explain.

    every  all of them
    total  those after which no replica had power
    lone   those that spared only replicas which were down, cut off or catching up before the others were back
    """

    def __init__(self, case: Case, verdict: Verdict, recorded: RecordedRisks, replicas: Sequence[str]) -> None:
        self._evidence = Evidence(case.timeline, find_fates(case.timeline, verdict.at_end), replicas)
        self._mechanisms = {mechanism for found in recorded.found for mechanism in found.risk.mechanisms}
        self.lost = self._evidence.fates.lost
        self.every = [crash for crash in self._evidence.crashes if crash.impact.cuts_power]
        self.total: list[FaultInterval] = []
        self.lone: list[FaultInterval] = []
        suspects = case.timeline.suspects
        for cut in self.every:
            struck = self._evidence.struck[cut.invoked]
            if "max_loss_s" in cut.value or not struck:
                continue
            acting = [suspect for suspect in suspects if suspect.can_act(cut.start, cut.certain[0])]
            unpowered = {node for suspect in acting if suspect.fault.impact.cuts_power for node in suspect.struck}
            back = max(suspect.until for suspect in acting if suspect.fault.invoked == cut.invoked)
            overlapping = [suspect.fault for suspect in suspects if suspect.can_act(cut.start, back)]
            if unpowered.issuperset(replicas):
                self.total.append(cut)
            elif find_separated(struck, overlapping).issuperset(replicas):
                self.lone.append(cut)

    def list_unexplained(self, cuts: Sequence[FaultInterval]) -> list[Write]:
        """Return the lost writes that were not at the end of their log when one of these cuts came."""
        ends = sorted(cut.certain[0] for cut in cuts)
        last_users = {place: write.ack.index for write in self.lost for place in _list_places(write, ends)}
        unexplained = []
        for write in self.lost:
            # If two records got one offset with no cut between them, something else has removed the first.
            is_overwritten = any(last_users[place] != write.ack.index for place in _list_places(write, ends))
            if is_overwritten or not any(is_last_before(write, cut, self._evidence.fates) for cut in cuts):
                unexplained.append(write)
        return unexplained

    def is_due_to_other_setting(self, write: Write) -> bool:
        """Return whether a setting that is not about syncing fits the loss of this write."""
        others = (self._mechanisms & LOSS_RULES.keys()) - {"power-cut"}
        return any(LOSS_RULES[mechanism](write, self._evidence) for mechanism in others)

    def may_hide_lone_loss(self) -> bool:
        """Return whether the settings let a leader acknowledge alone, and one lost power with such writes before all replicas did."""
        if "lone-copy" not in self._mechanisms:
            return False
        at_risk = (write for write in self.lost if any(is_last_before(write, cut, self._evidence.fates) for cut in self.lone))
        return any(blame_lone_copy(write, self._evidence) for write in at_risk)

    def may_hide_failover_loss(self) -> bool:
        """Return whether the settings let a failover lose writes, and a cut has erased those of an earlier failover."""
        if "failover" not in self._mechanisms:
            return False
        for takeover in self._evidence.takeovers:
            later_cuts = [cut for cut in self.total if takeover.unrivaled_until < cut.start]
            at_risk = (write for write in self.lost if takeover.start <= write.ack.time <= takeover.end)
            if any(is_last_before(write, cut, self._evidence.fates) for write in at_risk for cut in later_cuts):
                return True
        return False


def _list_places(write: Write, cut_times: Sequence[int]) -> list[tuple[str, int, int]]:
    """Return (topic, offset, the number of earlier cuts) for each record of an operation on a log."""
    steps = write.ack.value if write.ack.f in ("send", "txn") else ()
    sends = [step for step in steps if step[0] == "send" and isinstance(step[2], list) and step[2][0] is not None]
    return [(str(topic), offset, bisect_left(cut_times, write.ack.time)) for _, topic, (offset, _) in sends]


def _judge(case: Case, checker: Checker, verdict: Verdict, event: Mapping[str, object]) -> Verdict:
    """Return what becomes of an invalid verdict."""
    recorded = msgspec.convert(event, RecordedRisks)
    unsynced = recorded.unsynced
    assert unsynced is not None
    cuts = _PowerCuts(case, verdict, recorded, unsynced.nodes)
    judged = _judge_losses(case, checker, verdict, cuts, unsynced)
    may_lose_state = unsynced.unreplicated_state and cuts.every
    if judged.valid is False and may_lose_state and not _has_violation_before(case, checker, verdict, cuts.every):
        found = ", ".join(verdict.broken or verdict.counts)
        headline = f"{unsynced.unreplicated_state} has one replica, so any power cut may lose it, which could explain {found}"
        return _withhold(verdict, Reason(UNDECIDED, headline, hint=HINT))
    return judged


def _judge_losses(case: Case, checker: Checker, verdict: Verdict, cuts: _PowerCuts, unsynced: UnsyncedReplicas) -> Verdict:
    """Excuse, uphold or withhold the verdict, by what the cuts may have taken from the run's own logs."""
    all_cuts = [*cuts.total, *cuts.lone]
    if not all_cuts or _has_violation_before(case, checker, verdict, all_cuts):
        return verdict
    if case.context.unfinished:
        return _withhold(verdict, Reason(UNDECIDED, "a power cut may explain what was found, but only final reads can show that"))
    if len(cuts.lost) < sum(counts.on_no_node for counts in verdict.at_end):  # nothing dates the others
        return verdict
    beyond_total = cuts.list_unexplained(cuts.total)
    if cuts.list_unexplained(all_cuts) or any(map(cuts.is_due_to_other_setting, beyond_total)):
        if explained := len(cuts.lost) - len(beyond_total):
            return _uphold(verdict, f"a power cut of all replicas may lose writes, but explains only {explained:,} of these")
        return verdict
    last_cut = max(cut.certain[0] for cut in all_cuts)
    rest = check_after_erasing(case, checker, lambda invocation: invocation.time <= last_cut)
    if rest.valid is False:
        found = ", ".join(rest.broken or rest.counts)
        if any(op.f in STATEFUL_OPS for op in case.history.ops):
            headline = f"a power cut may also lose the state of transactions and groups, which would explain {found}"
            return _withhold(verdict, Reason(UNDECIDED, headline, _state_loss(len(cuts.lost), unsynced, "a power cut came"), HINT))
        return _uphold(verdict, f"a power cut may lose writes, but that does not explain {found}")
    if beyond_total:
        return _withhold(
            verdict,
            Reason(UNDECIDED, _state_loss(len(cuts.lost), unsynced, "some replicas lost power and the others were away"), hint=HINT),
        )
    statement = _state_loss(
        len(cuts.lost), unsynced, "all replicas lost power" if len(unsynced.nodes) > 1 else "its only replica lost power"
    )
    if cuts.may_hide_failover_loss():
        return _withhold(verdict, Reason(UNDECIDED, "a power cut erased writes that an earlier failover may have lost", statement, HINT))
    if cuts.may_hide_lone_loss():
        return _withhold(verdict, Reason(UNDECIDED, "a power cut erased writes that a lone leader may have lost earlier", statement, HINT))
    if doubt := doubt_count(verdict):
        return _withhold(verdict, doubt)
    excused = replace(verdict, valid=rest.valid, broken=[], anomalies=[replace(anomaly, allowed=True) for anomaly in verdict.anomalies])
    excused.set_reasons(*rest.list_reasons(), Reason(LOSS_ACCEPTED, statement))
    excused.facts = verdict.facts | {LOSS_ACCEPTED: statement, LOSS_UNPROMISED: unsynced.says}
    return excused


def _has_violation_before(case: Case, checker: Checker, verdict: Verdict, cuts: Sequence[FaultInterval]) -> bool:
    """A lost write does not count, since its operations need not include the read that missed it."""
    first_cut = min(cut.invoked for cut in cuts)
    violations = [anomaly for anomaly in verdict.anomalies if not anomaly.allowed and anomaly.type not in ("lost-write", "unseen")]
    early_types = {anomaly.type for anomaly in violations if anomaly.ops and max(anomaly.ops) < first_cut}
    if not early_types:
        return False
    # The time before the cut must show it alone: a record that later takes a lost commit marker's offset makes a poll look like a skip.
    before = History(list(case.history.ops)[:first_cut], case.history.header)
    return not early_types.isdisjoint(checker.check(before, CheckContext(expected=case.context.expected)).counts)


def _state_loss(count: int, unsynced: UnsyncedReplicas, occasion: str) -> str:
    writes = format_count(count, "acknowledged write") if count else "no acknowledged write"
    return f"it lost {writes} when {occasion} ({unsynced.says})"


def _uphold(verdict: Verdict, why: str) -> Verdict:
    verdict.set_reasons(*verdict.list_reasons(), Reason(LOSS_NOT_ACCEPTED, why))
    return verdict


def _withhold(verdict: Verdict, doubt: Reason) -> Verdict:
    return Verdict("unknown", reasons=[doubt], facts=verdict.facts, at_end=verdict.at_end)
