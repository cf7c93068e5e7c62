"""Writes the verdict on an assessment in one sentence: the worst that a service does, and in how many of the table's rows."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from splitbrain.harness.check.assessed_row import CRASH, NOT_RECOVERED
from splitbrain.harness.check.assessment_rules import lacks_only_time
from splitbrain.harness.check.row_verdict import FIGURES
from splitbrain.harness.core.failures import get_expectation
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.protocols.applying import LOGIN_REMOVED, STEP_FAILED
from splitbrain.harness.core.protocols.failover_managers import NO_FAILOVER
from splitbrain.harness.core.records.absences import ERASES_DATA
from splitbrain.harness.core.records.restarts import STAYS_DOWN
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT
from splitbrain.harness.report.assessment.chores import list_failing_chores
from splitbrain.harness.report.assessment.gaps import list_gaps
from splitbrain.harness.report.assessment.losses import format_share, rank_loss
from splitbrain.harness.report.assessment.rows import (
    describe_service,
    get_assessed,
    has_two_primaries,
    ignores_new_primary,
    list_played,
    name_doubtful_recovery,
    waits_for_node,
)
from splitbrain.harness.report.summary import describe_assumptions
from splitbrain.harness.report.violations import has_lost_only_unacknowledged
from splitbrain.harness.store.accepted_rows import LOST_WRITE, OUTAGE_TYPES
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import EPISODES, AssessedService
from splitbrain.harness.store.results import Results

HARMS = {  # in the order of the findings
    LOST_WRITE: "loses writes",
    LOGIN_REMOVED: "loses its password",
    "duplicate-element": "stores writes twice",
    "stale-read": "returns stale data",
    "G1a": "shows writes that it then rolls back",
    ERASES_DATA: "has a node that erases its data",
    CRASH: "crashes",
    NOT_RECOVERED: "does not recover",
    STEP_FAILED: "fails at a step of the override",
    "two-primaries": "keeps two primaries",
    "replicas-differ": "has replicas that differ",
    STAYS_DOWN: "has a service that stays down",
    NO_FAILOVER: "does not fail over",
    "latency-too-high": "is too slow",
    **dict.fromkeys(OUTAGE_TYPES, "is down for too long"),
}
OTHER_HARM = "breaks its guarantees"
MAX_OTHER_HARMS, MAX_COSTS = 2, 2  # the findings and warnings have them all
# These are no signs of a loss, so a row that has both names both.
APART_FROM_LOSS = (ERASES_DATA, CRASH, NOT_RECOVERED, STAYS_DOWN, NO_FAILOVER, STEP_FAILED, LOGIN_REMOVED, "two-primaries", *FIGURES)


def write_headline(results: Results) -> str:
    """Return the escaped headline. Only a valid verdict needs all services; any other has those that decide it."""
    assessed = get_assessed(results)
    deciding = {row.service for row in list_played(results) if row.valid == results.valid}
    deciding.update(part.service for part in assessed.not_played if part.is_missing and results.valid == "unknown")
    deciding.update(chore.service for chore in list_failing_chores(results))
    services = [service for service in assessed.services if service.name in deciding and results.valid is not True] or assessed.services
    clauses = [_describe_service_outcome(results, service) for service in sorted(services, key=lambda service: bool(service.cache))]
    headline = "; ".join(clauses) or "no failure was played"
    gaps = [doubt.reason.headline for doubt in list_gaps(results)]
    headline = "; ".join([headline, *gaps] if results.valid is False else [*gaps, headline])
    others = [service for service in assessed.untested if not service.gap or service.describe_gap().headline not in gaps]
    if untested := [service.name for service in others if service.holds_data]:
        headline += f"; the data of {', '.join(untested)} was not tested"
    if results.valid == "unknown" and any(reason.code == CUT_SHORT for reason in results.reasons):
        headline = f"the run was cut short: {headline}"
    return escape_line(headline)


def _describe_service_outcome(results: Results, service: AssessedService) -> str:
    chores = "".join(f"cannot {chore.work}; it " for chore in list_failing_chores(results) if chore.service == service.name)
    outcome = f"{chores}{_describe_outcome(results, service)}"
    if results.valid is not False and (costs := list(_list_costs(results, service))[:MAX_COSTS]):
        is_contrast = outcome.startswith(("lost no write", "showed no violation")) and ", but " not in outcome
        outcome += f", {'but' if is_contrast else 'and'} {', and '.join(costs)}"
    parts = [results.parts[row.part] for row in list_played(results) if row.service == service.name]
    if clients := describe_assumptions(setting for part in parts for setting in part.tested.get("assumes", ())):
        outcome += f", {'with' if results.valid is False else 'assuming'} {clients}"
    return f"{describe_service(service)} {outcome}"


def _list_costs(results: Results, service: AssessedService) -> Iterator[str]:
    """Yield a clause for each harm that fails nothing, because the project has nothing that should prevent it. The worst comes first."""
    played = [row for row in results.assessment if row.service == service.name]
    if split := sum(map(has_two_primaries, played)):
        yield f"it has two primaries at once in {format_count(split, 'failure')}"
    yield from _describe_missing_starts(played)
    rows = [row for row in played if row.valid is True]
    if stalled := next(filter(ignores_new_primary, rows), None):
        yield f"writes do not move to the new primary when {stalled.says}"
    waiting = [row for row in rows if waits_for_node(row) and not row.stays_down]
    if service.nodes > 1 and service.no_takeover and any(get_expectation(row.failure) is Expectation.TAKEOVER for row in waiting):
        yield "nothing takes over from its primary"
    elif any(cure.mechanism == NO_FAILOVER for row in waiting for cure in row.cures):
        yield "no replica may take over from its primary"
    for row in rows:
        is_avoidable = row.cures and not row.left_down
        if is_avoidable and row.down_until_healed and get_expectation(row.failure) in (Expectation.NO_OUTAGE, Expectation.RECOVERY):
            yield f"writes stop while {row.says}"


def _describe_missing_starts(rows: Sequence[AssessedRow]) -> Iterator[str]:
    """Yield the clause for what Docker would leave down."""
    if staying := sum(row.stays_down for row in rows):
        yield f"it stays down in {format_count(staying, 'failure')} for lack of a restart policy"
    elif left := sum(bool(row.left_down) for row in rows):
        yield f"a container stays down in {format_count(left, 'failure')} for lack of a restart policy"


def _describe_outcome(results: Results, service: AssessedService) -> str:
    assessed = get_assessed(results)
    rows = [row for row in results.assessment if row.service == service.name]
    episodes = [row for row in assessed.episodes if row.service == service.name]
    missing = [part.failure for part in assessed.not_played if part.service == service.name and part.is_missing]
    tries = [*rows, *(row for row in assessed.first_tries if row.service == service.name)]
    if harmed := _find_harms(results, tries):
        return _describe_harms(results, harmed, tries, is_complete=all(failure == EPISODES for failure in missing))
    outcome = _describe_passed_rows(results, tries, sum(failure != EPISODES for failure in missing), service)
    if harms := _find_harms(results, episodes):
        return f"{' and '.join(harms)} under combined faults; it {outcome}"
    if EPISODES in missing or any(row.valid == "unknown" and not lacks_only_time(row) for row in episodes):
        return f"has no verdict under combined faults; it {outcome}"
    if not rows and any(row.valid is True for row in episodes):
        return "passed the combined faults, but got none of the ordinary failures"
    return outcome


def _describe_harms(results: Results, harmed: dict[str, set[str]], rows: Sequence[AssessedRow], is_complete: bool) -> str:
    """Describe the worst harm, and then the other invalid rows, so that the counts add up to those of the table."""
    (worst, failures), *others = harmed.items()
    total = format_count(_count_failures(rows), "failure" if is_complete else "tested failure")
    text = f"{worst} in {len(failures)} of {total}"
    if worst == HARMS[LOST_WRITE]:
        text += _describe_worst_loss(results, rows)
    if further := {harm: own - failures for harm, own in others if own - failures}:
        return f"{text}, and {_join_harms(further)} in {len(set().union(*further.values()))} more"
    if others:
        return f"{text}, and {_join_harms(dict(others))} in {len(set().union(*dict(others).values()))} of those"
    if doubtful := _count_failures(filter(name_doubtful_recovery, rows)):
        return f"{text}, and was not seen to recover in {doubtful}"
    return text


def _join_harms(harms: Collection[str]) -> str:
    return " or ".join(harms) if len(harms) <= MAX_OTHER_HARMS else "fails in other ways"


def _describe_worst_loss(results: Results, rows: Sequence[AssessedRow]) -> str:
    """Return a suffix with the worst loss that fails a row, or "" if none was counted."""
    losing = [row for row in rows if row.lost and any(finding.type == LOST_WRITE and finding.fails for finding in row.findings)]
    if not losing:
        return ""
    worst = max(losing, key=lambda row: rank_loss(row, results.parts[row.part]))
    share = format_share(worst, results.parts[worst.part])
    lost = f"{share} lost" if share.endswith("keys") else f"{share} writes lost"
    return f" (at worst {lost})" if len(losing) > 1 else f" ({lost})"


def _describe_passed_rows(results: Results, rows: Sequence[AssessedRow], missing: int, service: AssessedService) -> str:
    """Describe rows of which none is invalid."""
    if not rows:
        return "has no tested failure"
    total = format_count(_count_failures(rows) + missing, "failure")
    if undecided := missing + _count_failures(row for row in rows if row.valid is not True):
        return f"has no verdict for {undecided} of {total}"
    excused = [row for row in rows if row.findings or row.lost]
    if excused and service.cache and all(finding.is_cache_loss for row in excused for finding in row.findings):
        return f"loses writes in {_count_failures(excused)} of {total}, as a cache may"
    if excused:
        return f"has only accepted findings, in {_count_failures(excused)} of {total}"
    if any(row.lost is None for row in rows):
        return f"showed no violation in {total}"
    if at_risk := sum(bool(row.risks) for row in rows):
        return f"lost no write in {total}, but its settings can lose some in {at_risk}"
    return f"lost no write in {total}"


def _count_failures(rows: Iterable[AssessedRow]) -> int:
    """A row and its first try count once."""
    return len({row.failure for row in rows})


def _find_harms(results: Results, rows: Sequence[AssessedRow]) -> dict[str, set[str]]:
    """Return harm -> the failures whose invalid rows show it, the worst first."""
    harmed: dict[str, set[str]] = {harm: set() for harm in (*HARMS.values(), OTHER_HARM)}
    for row in rows:
        if row.valid is False:
            failing = [finding.type for finding in row.findings if finding.fails]
            for harm in name_harms(failing, row, results.parts[row.part]):
                harmed[harm].add(row.failure)
    return {harm: own for harm, own in harmed.items() if own}


def name_harms(failing: Collection[str], row: AssessedRow, part: Results) -> list[str]:
    """Return what a service does that has these types of finding in a row, as in `loses writes`. The worst comes first."""
    types = set(failing)
    if LOST_WRITE in types and has_lost_only_unacknowledged(part):
        types = types - {LOST_WRITE} | {"G1a"}
    elif LOST_WRITE in types and row.lost == 0:  # some node still has each write
        types = types - {LOST_WRITE} | {"replicas-differ"}
    if LOST_WRITE in types:  # a loss also shows as other anomalies
        types &= {LOST_WRITE, *APART_FROM_LOSS}
    harms = list(dict.fromkeys(harm for type_, harm in HARMS.items() if type_ in types))
    about_data = types.difference(APART_FROM_LOSS)
    is_unnamed = bool(about_data) and about_data.isdisjoint(HARMS)
    return [*harms, OTHER_HARM] if is_unnamed or not harms else harms
