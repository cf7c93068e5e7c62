"""The rules for the verdict of a crash sweep: what its findings prove, and what it may have missed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.verdicts.rulings import Doubt, Finding, Ruling, Scope, Waiver, decide
from splitbrain.harness.core.verdicts.undecided import Undecided, select_commonest
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Reason, Valid
from splitbrain.harness.store import crashes
from splitbrain.harness.store.crashes import NOT_INJECTED, SweepLog

CRASHES, COVERAGE = "crashes", "sweep-coverage"  # the names of the rules
MIN_REACHED = 0.8  # the share of the points, and of the cases, below which the verdict is unknown


def rule_on_sweep(log: SweepLog, findings: Sequence[crashes.Finding]) -> list[Ruling]:
    """Return all rulings of a sweep."""
    return [*rule_on_findings(findings), *(Doubt(COVERAGE, reason) for reason in _list_gaps(log, bool(findings)))]


def decide_sweep(rulings: Sequence[Ruling]) -> tuple[Valid, list[Reason]]:
    """Return the verdict of a sweep and, if it is unknown, the reasons."""
    decision = decide(rulings)
    return decision.valid, [doubt.reason for doubt in decision.doubts if decision.valid == "unknown"]


def rule_on_findings(findings: Sequence[crashes.Finding]) -> Iterator[Ruling]:
    """An anomaly that no single crash has repeated may be the work of several. It is then in doubt, and never forgotten."""
    for finding in findings:
        yield Finding(CRASHES, Reason(finding.anomaly, finding.summary), kind=_name_kind(finding))
        if finding.unpromised:
            yield Waiver(CRASHES, Reason("not-promised", finding.unpromised), allows=_select([finding]))
    unconfirmed = [finding for finding in findings if not finding.confirmed and not finding.unpromised]
    if repeated := [finding for finding in unconfirmed if finding.run]:
        headline = f"{format_count(len(repeated), 'anomaly', 'anomalies')} did not appear again in a run with only that crash"
        yield Doubt(CRASHES, Reason("not-confirmed", headline), voids=_select(repeated))
    if waiting := [finding for finding in unconfirmed if not finding.run]:
        headline = f"{format_count(len(waiting), 'anomaly was', 'anomalies were')} not confirmed yet"
        yield Doubt(CRASHES, Reason("not-confirmed", headline), voids=_select(waiting))


def _name_kind(finding: crashes.Finding) -> str:
    """Return what tells a finding from the others of its type, as far as the rulings on them differ."""
    if finding.unpromised:
        return "not promised"
    return "confirmed" if finding.confirmed else "not confirmed"


def _select(findings: Sequence[crashes.Finding]) -> tuple[Scope, ...]:
    return tuple(dict.fromkeys(Scope(CRASHES, finding.anomaly, _name_kind(finding)) for finding in findings))


def _list_gaps(log: SweepLog, has_findings: bool) -> Iterator[Reason]:
    coverage = log.coverage
    yield from log.blind
    if log.unchecked:
        why = select_commonest([Undecided(reason) for reason in log.unchecked.values()])[0].reason
        crash = next(crash for crash, reason in log.unchecked.items() if reason == why)
        crashes = format_count(len(log.unchecked), "crash", "crashes")
        yield Reason("inconclusive", f"the check was inconclusive after {crashes}, such as {crash}", why)
    if failed := [case for case in coverage.not_reached if case.code == NOT_INJECTED.code]:
        why = select_commonest([Undecided(case.why) for case in failed])[0].reason
        usual = next(case for case in failed if case.why == why)
        yield Reason(usual.code, f"{format_count(len(failed), 'crash', 'crashes')} failed, such as {usual.fault} {usual.point}", why)
    if log.cut_short:
        yield Reason(CUT_SHORT, "the sweep was cut short", log.cut_short)
    elif coverage.not_tried:
        yield Reason("not-tried", f"{coverage.not_tried[0].why} after {coverage.cases_tried} of {coverage.cases} crashes")
    elif log.silent:
        yield Reason("nothing-observed", "the node made no call on a file in its data folder under load", "mmap and io_uring are not seen")
    elif not coverage.cases:
        if not has_findings and not log.unchecked and not log.blind:
            yield Reason("fault-not-tested", "none of the chosen faults applies at any point")
    elif coverage.points_tried < MIN_REACHED * coverage.points or coverage.cases_tried < MIN_REACHED * coverage.cases:
        example = next((f"one that was not is {case.point}: {case.why}" for case in coverage.not_reached), "")
        yield Reason("not-reached", f"only {coverage.cases_tried} of {coverage.cases} crashes were injected", example)
