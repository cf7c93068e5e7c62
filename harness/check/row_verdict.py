"""The rules for the verdict of one row. Their rulings join those of the row's run, and `decide` does the rest."""

from __future__ import annotations

import zlib
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from splitbrain.harness.check.assessed_row import (
    CRASH,
    NOT_RECOVERED,
    TWO_PRIMARIES,
    add_figures,
    measure_longest_outage,
    measure_loss_s,
)
from splitbrain.harness.check.losses.write_account import NOT_READ
from splitbrain.harness.core.protocols.failover_managers import NO_FAILOVER
from splitbrain.harness.core.settings.durations import format_upper_bound
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.rule_lists import apply_rules
from splitbrain.harness.core.verdicts.rulings import Doubt, Finding, Ruling, Scope, Waiver, assign_part, decide, is_voided_by, is_waived_by
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason
from splitbrain.harness.store.accepted_rows import LOST_WRITE, OUTAGE_TYPES, name_finding
from splitbrain.harness.store.assessed_rows import AssessedRow, RowFinding
from splitbrain.harness.store.assessment import Acceptance, Part
from splitbrain.harness.store.results import Results

NOT_PLAYED, UNHEALTHY, NOT_TESTED = "row-not-played", "stayed-unhealthy", "fault-not-tested"
ACCEPT, CACHE, REPLAY = "accept", "cache", "played-again"  # the rules whose waivers allow findings
FIGURES = frozenset({*OUTAGE_TYPES, "latency-too-high"})  # any load on the machine can add to these
TIMEOUTS = frozenset({NOT_RECOVERED, NO_FAILOVER})  # it takes an overload to cause these


class Try(NamedTuple):
    """One run of a row, and what the user has said about it. `accepted` has the lines of --accept."""

    part: Part
    results: Results
    is_cache: bool
    accepted: Mapping[str, Acceptance]


class JudgedRow(NamedTuple):
    """A row, and the rulings from which its verdict follows. They are assigned to its part."""

    row: AssessedRow
    rulings: list[Ruling]


def judge_row(played: Try) -> JudgedRow:
    """Return the row of a part that has results."""
    part, results = played.part, played.results
    rulings = [*results.rulings, *apply_rules(ROW_RULES, played)]
    decision = decide(rulings)
    row = AssessedRow(part.service, part.failure, decision.valid, says=part.says, part=part.folder)
    add_figures(row, part, results)
    row.reasons = list(dict.fromkeys(doubt.reason for doubt in decision.doubts))
    waivers = [ruling for ruling in rulings if isinstance(ruling, Waiver)]
    for finding in _list_findings(results):
        allowing = {waiver.rule for waiver in waivers if is_waived_by(finding, waiver)}
        if allowing != {REPLAY}:  # the second try has the figure that counts
            row.findings.append(_describe_finding(finding, allowing, played))
    return JudgedRow(row, assign_part(rulings, part.folder))


def rule_on_acceptance(played: Try) -> Iterator[Ruling]:
    """A line of --accept allows its finding, within its bounds."""
    for finding in _list_findings(played.results):
        name = _name(finding, played.part)
        if (acceptance := played.accepted.get(name)) and not _explain_excess(finding, acceptance, played):
            reason = Reason("finding-accepted", f'"{name}" fails nothing', acceptance.reason)
            yield Waiver(ACCEPT, reason, allows=(Scope(code=finding.reason.code, kind=finding.kind),))


def rule_on_cache(played: Try) -> Iterator[Ruling]:
    """A cache may lose writes. It must keep all its other promises."""
    if played.is_cache and _has_found(played.results, LOST_WRITE):
        name = name_finding(LOST_WRITE, played.part.failure, played.part.service)
        yield Waiver(CACHE, Reason("cache-loss", f'"{name}" fails nothing', "the service is a cache"), allows=(Scope(code=LOST_WRITE),))


def rule_on_health(played: Try) -> Iterator[Ruling]:
    """The system must be healthy after the run. That two primaries remain is a finding already, which the user may accept."""
    part = played.part
    problem = part.other_trouble if _has_found(played.results, TWO_PRIMARIES) else part.unhealthy
    if problem and not part.set_aside:
        yield Doubt("health", Reason(UNHEALTHY, problem))


def rule_on_steps(played: Try) -> Iterator[Ruling]:
    """Each step of a row must have had an effect. A run is content once any of its faults has."""
    for fault, wanted in Counter(() if played.part.set_aside else played.part.steps).items():
        facts = played.results.coverage.get("faults", {}).get(fault, {})
        # Coverage sets aside a step that hit only a proxy, unless all of its kind did.
        exercised = facts.get("exercised", 0) + (0 if facts.get("only_other_services") else facts.get("on_other_services", 0))
        if exercised < wanted:
            headline = f"only {exercised} of its {format_count(wanted, 'step')} with the fault {fault} had an effect"
            yield Doubt("steps", Reason(NOT_TESTED, headline))


def rule_on_completeness(played: Try) -> Iterator[Ruling]:
    """Who accepts a finding must still know that there was no worse one."""
    part, results = played.part, played.results
    if part.set_aside or not _list_findings(results):
        return
    if part.is_missing:
        yield Doubt("completeness", Reason(NOT_PLAYED, part.not_played or "its run is incomplete"))
    if results.cut_short:
        yield Doubt("completeness", Reason(CUT_SHORT, "the run was cut short", results.cut_short))


def rule_on_losing_fault(played: Try) -> Iterator[Ruling]:
    """A power cut that finds no written file counts as idle, but a loss shows its effect."""
    results = played.results
    decision = decide(results.rulings)
    is_loss_proved = any(ruling.reason.code == LOST_WRITE for ruling in (*decision.findings, *decision.waived))
    has_lost = is_loss_proved and any(cost.ops and cost.lost for cost in results.availability)
    if has_lost and (idle := _select_doubts(results, lambda doubt: doubt.reason.code == NOT_TESTED)):
        yield Waiver("losing-fault", Reason("fault-had-effect", "the loss shows that the fault had an effect"), settles=idle)


def rule_on_broken_nodes(played: Try) -> Iterator[Ruling]:
    """A node that stays broken has no final read, and that is part of its finding."""
    results = played.results
    broken = {anomaly.witness.get("node") for anomaly in results.anomalies if anomaly.type == NOT_RECOVERED}
    unread = {node for counts in results.at_end for node in counts.unread}
    is_each_write_read = all(counts.nodes and not counts.may_hide_loss for counts in results.at_end)
    if _has_found(results, NOT_RECOVERED) and unread and unread <= broken and is_each_write_read:
        reason = Reason("broken-nodes-unread", "the final reads missed only nodes that did not recover")
        yield Waiver("broken-nodes", reason, settles=(Scope("coverage", NOT_READ.code),))


def rule_on_replay(played: Try) -> Iterator[Ruling]:
    """A second try replaces the figures, the timeouts and the doubts of the first. All else that the first has seen stands."""
    part, results = played.part, played.results
    if not part.set_aside:
        return
    findings = [ruling for ruling in results.rulings if isinstance(ruling, Finding)]
    excused = [finding for finding in findings if _may_be_due_to_load(finding, played)]
    others = [finding for finding in findings if finding not in excused]
    allows = tuple(Scope(finding.rule, finding.reason.code) for finding in excused)
    # A doubt about one of the other findings remains, since a second try cannot tell whether that was real.
    settles = _select_doubts(results, lambda doubt: not any(is_voided_by(finding, doubt) for finding in others))
    yield Waiver(REPLAY, Reason(REPLAY, "the row was played again", part.set_aside), allows, settles)


ROW_RULES: list[Callable[[Try], Iterable[Ruling]]] = [
    rule_on_acceptance,
    rule_on_cache,
    rule_on_health,
    rule_on_steps,
    rule_on_completeness,
    rule_on_losing_fault,
    rule_on_broken_nodes,
    rule_on_replay,
]


def _may_be_due_to_load(finding: Finding, played: Try) -> bool:
    type_ = finding.reason.code
    witnesses = [anomaly.witness for anomaly in played.results.anomalies if anomaly.type == type_]
    is_stuck = any("line" in witness or "stuck" in witness for witness in witnesses)  # at an error or an old address, so not just slow
    return type_ in FIGURES or (type_ in TIMEOUTS and played.part.was_overloaded and not is_stuck)


def _select_doubts(results: Results, is_wanted: Callable[[Doubt], bool]) -> tuple[Scope, ...]:
    """Return the scopes of the wanted doubts, except one that an unwanted doubt shares."""
    doubts = [ruling for ruling in results.rulings if isinstance(ruling, Doubt)]
    scopes = dict.fromkeys(Scope(doubt.rule, doubt.reason.code) for doubt in doubts)
    return tuple(scope for scope in scopes if all(is_wanted(doubt) for doubt in doubts if scope.includes(doubt)))


def _has_found(results: Results, type_: str) -> bool:
    return any(finding.reason.code == type_ for finding in _list_findings(results))


def _list_findings(results: Results) -> list[Finding]:
    """Return the findings that stand in a run, with one for each name in the file of --accept."""
    named: dict[tuple[str, str], Finding] = {}
    for finding in decide(results.rulings).findings:
        key = finding.reason.code, finding.kind
        count = finding.count + (named[key].count if key in named else 0)
        if finding.reason.code == LOST_WRITE:
            count = sum(counts.on_no_node + counts.on_some_nodes for counts in results.at_end) or count
        named[key] = Finding(finding.rule, finding.reason, count, finding.kind)
    return list(named.values())


def _name(finding: Finding, part: Part) -> str:
    type_ = finding.reason.code
    if type_ == CRASH and finding.kind:  # who accepts one crash must still hear of another
        type_ = f"{CRASH}-{zlib.crc32(finding.kind.encode()):08x}"
    return name_finding(type_, part.failure, part.service)


def _describe_finding(finding: Finding, allowing: set[str], played: Try) -> RowFinding:
    """Return a finding as its row shows it. `allowing` are the rules whose waivers allow it."""
    shown = RowFinding(_name(finding, played.part), finding.reason.code, finding.count, finding.kind or None)
    acceptance = played.accepted.get(shown.name)
    if CACHE in allowing:
        shown.is_cache_loss = True
    elif acceptance is not None and ACCEPT in allowing:
        shown.accepted = acceptance.reason
    elif acceptance is not None:
        shown.exceeds = _explain_excess(finding, acceptance, played)
    return shown


def _explain_excess(finding: Finding, acceptance: Acceptance, played: Try) -> str:
    """Return how a finding is not within its bounds, or "". The outage of a first try is not held against it."""
    results = played.results
    if acceptance.max_count is not None and finding.count > acceptance.max_count:
        return f"{finding.count:,} is over the accepted count of {acceptance.max_count:,}"
    if (limit_s := acceptance.max_loss_s) is not None:
        if any(counts.on_some_nodes for counts in results.at_end):
            return "some writes are missing on only some nodes, which max_loss does not accept"
        if (loss_s := measure_loss_s(results)) is None:
            return f"nothing shows that only the accepted {limit_s:g} s of writes can be lost"
        if loss_s > limit_s or limit_s == 0:
            return f"{format_upper_bound(loss_s)} s of writes is over the accepted loss of {limit_s:g} s"
    if (limit_s := acceptance.max_outage_s) is not None and not played.part.set_aside:
        down_s = measure_longest_outage(results)
        if down_s is None:
            return f"nothing shows that the outage ends within the accepted {limit_s:g} s"
        if down_s > limit_s:
            return f"{down_s:.1f} s is over the accepted outage of {limit_s:g} s"
    return ""
