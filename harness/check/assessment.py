"""Judges an assessment from the results of its parts, and combines those into one `Results`.

Fields that describe one history, such as `example` and `coverage`, are those of the *leading* part, which is the worst one. Lists and
counts cover all parts.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

from msgspec.structs import replace

from splitbrain.harness.check.assessed_row import TWO_PRIMARIES
from splitbrain.harness.check.assessment_gaps import GAP_ACCEPTED
from splitbrain.harness.check.assessment_rules import ASSESSMENT_RULES, EPISODES_UNDECIDED, Played, describe_absence, lacks_only_time
from splitbrain.harness.check.chores import list_chores
from splitbrain.harness.check.explanations.load_rate import describe_missed_rate
from splitbrain.harness.check.explanations.run_facts import INTERRUPTED_AT
from splitbrain.harness.check.remedies.fixes import list_open_risks
from splitbrain.harness.check.repeated_errors import explain_repeating_error
from splitbrain.harness.check.restarts.left_broken import PROJECT_HARMS
from splitbrain.harness.check.row_verdict import ACCEPT, CACHE, JudgedRow, Try, judge_row
from splitbrain.harness.core.decisions.overload import describe_overload
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.protocols.chores import CHORE_FAILED
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.rule_lists import apply_rules
from splitbrain.harness.core.verdicts.rulings import Decision, Doubt, Ruling, Waiver, assign_part, decide
from splitbrain.harness.core.verdicts.verdict import SCHEMA_VERSION, Anomaly, Reason
from splitbrain.harness.store.assessed_rows import Assessed, AssessedRow
from splitbrain.harness.store.assessment import EPISODES, AssessmentRecord, Part, locate_part, read_assessment
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.results import Results, note_failed_explanation

FIRST_TRY = "(first try)"
LIMITS = (EPISODES_UNDECIDED, GAP_ACCEPTED)  # the reasons of waivers that a verdict repeats
_SEVERITY: dict[bool | str, int] = {True: 0, "unknown": 1, False: 2}
Item = TypeVar("Item")


def check_assessment(folder: Path, check_part: Callable[[Path], Results], has_loss_limit: bool = False) -> Results:
    """Check all parts of a stored assessment again. With a limit on losses, no service counts as a cache."""
    record = read_assessment(folder)
    if not record.finished:
        record.interrupted = True
    if has_loss_limit:
        record.services = [replace(service, cache="") for service in record.services]
    parts = {}
    for part in (*record.parts, *record.first_tries):
        path = locate_part(folder, part.folder)
        if path is None or not _has_history(path):
            continue
        try:
            parts[part.folder] = check_part(path)
        except UsageError:
            if is_regular_file(path / "results.json"):  # it could be checked before, so the options or the files are wrong
                raise
    return judge_assessment(folder, record, parts)


def _has_history(folder: Path) -> bool:
    history = folder / "history.jsonl"
    return is_regular_file(history) and history.stat().st_size > 0


def judge_assessment(folder: Path, record: AssessmentRecord, parts: Mapping[str, Results]) -> Results:
    """Return the results of the whole assessment. `parts` has the results of each `Part.folder` that has any."""
    assessed = Assessed(list(record.services), override=record.override, untested=list(record.untested))
    rows: list[AssessedRow] = []
    rulings: list[Ruling] = []
    for part in record.parts:
        own = parts.get(part.folder)
        if own is not None and _has_row(part, own):
            judged = _judge_part(record, part, own)
            rows.append(judged.row)
            rulings += judged.rulings
        else:
            assessed.not_played.append(_explain_absence(part, record))
            rulings += assign_part(own.rulings if own is not None else (), part.folder)
    for part in record.first_tries:
        if (own := parts.get(part.folder)) is None:
            assessed.not_played.append(replace(part, not_played="its first try cannot be checked", is_missing=True))
            continue
        judged = _judge_part(record, replace(part, says=f"{part.says} {FIRST_TRY}"), own)
        rulings += judged.rulings
        if judged.row.findings or judged.row.lost or judged.row.valid is not True:
            assessed.first_tries.append(judged.row)
    assessed.chores = list_chores(folder, record, parts)
    assessed.errors = [explain_repeating_error(error) for error in record.errors]
    played = Played(record, rows, assessed.not_played, assessed.chores)
    rulings += apply_rules(ASSESSMENT_RULES, played)

    results = _combine(folder, record, [*rows, *assessed.first_tries], parts, assessed)
    results.assessment = [row for row in rows if row.failure != EPISODES]
    assessed.episodes = [row for row in rows if row.failure == EPISODES]
    results.rulings = list(dict.fromkeys(rulings))
    found = {finding.name for row in (*rows, *assessed.first_tries) for finding in row.findings}
    found.update(ruling.rule for ruling in rulings)  # a gap's rule has the name of its line
    assessed.unused = [name for name in record.accepted if name not in found]
    results.valid = (decision := decide(results.rulings)).valid
    _add_reasons(results, record, decision, [*rows, *assessed.first_tries])
    with note_failed_explanation("the search for risks", results):
        for row in rows:
            row.risks = _list_risks(folder, record, row, parts[row.part])
    with note_failed_explanation("the summary of the overloads", results):
        _join_overloads(results, folder, [*rows, *assessed.first_tries])
    return results


def _judge_part(record: AssessmentRecord, part: Part, results: Results) -> JudgedRow:
    return judge_row(Try(part, results, record.is_cache(part.service), record.accepted))


def _has_row(part: Part, results: Results) -> bool:
    if results.valid is False:  # a violation stands, however its run ended
        return True
    return results.valid is not None and not part.not_played and not part.is_missing


def _combine(
    folder: Path, record: AssessmentRecord, rows: Sequence[AssessedRow], parts: Mapping[str, Results], assessed: Assessed
) -> Results:
    """Return all of the results but the verdict and the rows."""
    ranked = sorted(rows, key=lambda row: _rank(row, record.leading), reverse=True)
    results = _combine_parts(folder, ranked, parts)
    replaced = {part.folder for part in record.first_tries} - results.parts.keys()
    counting = {name: own for name, own in parts.items() if name not in replaced}
    _add_side_effects(results, list(counting.values()))
    _join_rates(results, list(counting.values()))
    results.notes = [*record.notes, *results.notes]
    results.assessed = assessed
    if any(chore.fails for chore in assessed.chores):
        results.broken = [*results.broken, CHORE_FAILED]
    assessed.leading = ranked[0].part if ranked else ""
    results.cut_short = _describe_early_end(record, counting)
    return results


def _describe_early_end(record: AssessmentRecord, parts: Mapping[str, Results]) -> str:
    """Return what was cut short, or "". A part's times count from its own start, so they stand only after its name."""
    interrupted, failed = [], []
    for part in (*record.parts, *record.first_tries):
        if part.folder in parts and (why := parts[part.folder].cut_short):
            name = f"{part.failure} in {part.service}"
            if record.interrupted and why.startswith(INTERRUPTED_AT):
                interrupted.append(name)
            else:
                failed.append(f"in the run of {name}: {why}")
    during = f" during {', '.join(interrupted)}" if interrupted else ""
    whole = [f"the assessment was interrupted{during}"] if record.interrupted else []
    return "; ".join([*whole, *failed[:1]])


def _list_risks(folder: Path, record: AssessmentRecord, row: AssessedRow, results: Results) -> list[Fix]:
    """Return the settings by which a failure that has lost nothing can lose writes, unless they are among its fixes already."""
    has_old_settings = row.failure == APPLY  # its advice could be what the override has just done
    is_split = TWO_PRIMARIES in results.broken  # one side's writes are going to be lost, whatever these settings say
    if row.lost != 0 or record.is_cache(row.service) or has_old_settings or is_split:
        return []
    run, failure = locate_part(folder, row.part), find_failure(row.failure)
    if run is None or failure is None:
        return []
    named = {fix.action for fix in results.fixes}
    return [risk for risk in list_open_risks(run, failure) if risk.action not in named]


def _explain_absence(part: Part, record: AssessmentRecord) -> Part:
    for first in record.first_tries:
        if (first.service, first.failure) == (part.service, part.failure) and not part.folder:
            part = replace(part, set_aside=first.set_aside)
    if part.not_played:
        return replace(part)
    why = "its run has no verdict" if part.folder else "the run ended before it"
    return replace(part, not_played=why, is_missing=True)


def _rank(row: AssessedRow, linked: str) -> tuple[float, ...]:
    """Order the rows by how bad they are. Once a part's files are at the top, it leads whatever a later check finds."""
    severity = 0 if lacks_only_time(row) else _SEVERITY[row.valid]
    is_episodes = row.failure == EPISODES  # of equally good parts, these have tested the most
    return row.part == linked, severity, row.lost or 0, len(row.findings), is_episodes and row.valid is True, row.writes_down_s or 0.0


def _add_reasons(results: Results, record: AssessmentRecord, decision: Decision, rows: Sequence[AssessedRow]) -> None:
    """Say why the verdict is what it is, and what it does not cover."""
    doubts = sorted(decision.doubts, key=lambda doubt: doubt.reason.code not in PROJECT_HARMS)  # those are about the user's own project
    reasons = [_name_part(doubt, record) for doubt in doubts]
    if decision.valid is False:
        violations = _unite(results.parts[row.part].list_reasons() for row in rows if row.valid is False)
        chores = [finding.reason for finding in decision.findings if finding.reason.code == CHORE_FAILED]
        results.set_reasons(*violations, *chores, *reasons)
        return
    if doubts:
        results.holds = []
    results.set_reasons(*reasons, *_list_limits(results, rows))


def _name_part(doubt: Doubt, record: AssessmentRecord) -> Reason:
    """Return the reason of a doubt, with the row that it is about."""
    for part in (*record.parts, *record.first_tries):
        if doubt.part and part.folder == doubt.part and doubt.reason.code not in PROJECT_HARMS:
            return replace(doubt.reason, headline=f"{part.failure} in {part.service}: {doubt.reason.headline}")
    return doubt.reason


def _list_limits(results: Results, rows: Sequence[AssessedRow]) -> Iterator[Reason]:
    """Yield what a verdict without a violation does not cover."""
    assert results.assessed is not None
    waivers = [ruling for ruling in results.rulings if isinstance(ruling, Waiver)]
    yield from (waiver.reason for waiver in waivers if waiver.rule in (ACCEPT, CACHE) or waiver.reason.code in LIMITS)
    accepted_chores = {chore.name for chore in results.assessed.chores if chore.accepted}
    yield from (waiver.reason for waiver in waivers if waiver.rule in accepted_chores)
    for row in rows:
        own = results.parts[row.part]
        if own.valid is True:
            yield from own.reasons
        elif row.valid is True:
            yield from (reason for reason in own.reasons if reason.code == "loss-accepted")
    yield from (describe_absence(part) for part in results.assessed.not_played if not part.is_missing)


def _combine_parts(folder: Path, rows: Sequence[AssessedRow], parts: Mapping[str, Results]) -> Results:
    """Return results without a verdict of their own. The first row leads. Those of the parts are not changed."""
    if not rows:
        return Results(SCHEMA_VERSION, str(folder), None)
    played = [parts[row.part] for row in rows]
    results = replace(played[0], path=str(folder), anomalies=[], at_end=[], availability=[], unreached=[])
    results.parts = {row.part: parts[row.part] for row in rows}
    for row, own in zip(rows, played, strict=True):
        mark = "" if row is rows[0] else row.part
        results.anomalies += [_mark_anomaly(anomaly, row, mark) for anomaly in own.anomalies]
        results.at_end += [replace(counts, part=mark) for counts in own.at_end]
        results.availability += [replace(cost, part=mark) for cost in own.availability]
    results.counts = _add_counts(own.counts for own in played)
    results.broken = _unite([finding.type for finding in row.findings if finding.fails] for row in rows)
    fixes = {(row.service, fix.says, fix.action): fix for row in rows if row.valid is False for fix in parts[row.part].fixes}
    results.fixes = list(fixes.values())
    results.left_down = _unite(own.left_down for own in played)
    results.stays_down = any(own.stays_down for own in played)
    results.cures = _unite(own.cures for own in played)
    results.standing_risks = list({risk.action: risk for own in reversed(played) for risk in own.standing_risks}.values())
    results.checkers = _combine_checkers(played)
    results.coverage = _combine_coverage(played)
    results.not_ = _unite(own.not_ for own in played)
    results.holds = [model for model in results.holds if all(model in own.holds for own in played)]
    results.rules = _unite(own.rules for own in played)
    results.meanings = {type_: meaning for own in played for type_, meaning in own.meanings.items()}
    if rows[0].valid is not False:
        results.example = results.known = None
    return results


def _add_side_effects(results: Results, parts: Sequence[Results]) -> None:
    """Add what the user must know of any part, even of one without a row."""
    results.notes = _unite(own.notes for own in parts)
    results.warnings = _unite(own.warnings for own in parts)
    results.incomplete = _unite(own.incomplete for own in parts)
    results.left_behind = _unite(own.left_behind for own in parts)
    results.broken_containers = {name: problem for own in parts for name, problem in own.broken_containers.items()}


def _join_rates(results: Results, parts: Sequence[Results]) -> None:
    """Replace the parts' warnings about a missed rate by one, with the median of those that have missed it."""
    missed = sorted((own.rate for own in parts if own.rate is not None and own.rate.is_missed), key=lambda rate: rate.reached)
    if missed:
        results.rate, own = missed[len(missed) // 2], set(map(describe_missed_rate, missed))
        share = f"in {len(missed)} of {len(parts)} runs, " if len(missed) < len(parts) else ""
        results.warnings = [*(warning for warning in results.warnings if warning not in own), share + describe_missed_rate(results.rate)]


def _join_overloads(results: Results, folder: Path, rows: Sequence[AssessedRow]) -> None:
    """Replace the parts' warnings about an overloaded machine by one. Their times mean nothing outside their part."""
    overloaded = []
    for row in rows:
        run = locate_part(folder, row.part)
        if run is not None and (own := describe_overload(read_events(run / "events.jsonl"))):
            results.warnings = [warning for warning in results.warnings if warning not in own]
            overloaded.append(row.failure)
    if overloaded:
        when = "every failure" if len(overloaded) == len(rows) else ", ".join(dict.fromkeys(overloaded))
        results.warnings.append(f"the test's machine was overloaded during {when}, so outages and recoveries may be overstated")


def _mark_anomaly(anomaly: Anomaly, row: AssessedRow, mark: str) -> Anomaly:
    findings = [finding for finding in row.findings if finding.type == anomaly.type and finding.kind in (None, anomaly.kind)]
    if findings and not any(finding.fails for finding in findings):
        anomaly = replace(anomaly, allowed=True)
    # Its indices would name the wrong operations of the history at the top.
    return replace(anomaly, part=mark, ops=[], failed=[]) if mark else anomaly


def _combine_checkers(parts: Sequence[Results]) -> dict[str, dict[str, Any]]:
    """Return each checker's worst entry, with the counts of all parts."""
    combined = {}
    for name in _unite(own.checkers for own in parts):
        entries = [own.checkers[name] for own in parts if name in own.checkers]
        combined[name] = dict(max(entries, key=lambda entry: _SEVERITY[entry["valid"]]))
        if counts := _add_counts(entry.get("counts", {}) for entry in entries):
            combined[name]["counts"] = counts
    return combined


def _combine_coverage(parts: Sequence[Results]) -> dict[str, Any]:
    """Return the leading part's coverage, with the faults of all parts."""
    by_kind: dict[str, list[dict[str, Any]]] = {}
    for own in parts:
        for kind, facts in (own.coverage.get("faults") or {}).items():
            by_kind.setdefault(kind, []).append(facts)
    faults = {}
    for kind, entries in by_kind.items():
        totals = {count: sum(facts.get(count, 0) for facts in entries) for count in ("asked", "in_place", "exercised")}
        faults[kind] = max(entries, key=lambda facts: facts.get("exercised", 0)) | totals
    return parts[0].coverage | {"faults": faults}


def _add_counts(counts: Iterable[Mapping[str, int]]) -> dict[str, int]:
    return dict(sum(map(Counter, counts), Counter[str]()))


def _unite(lists: Iterable[Iterable[Item]]) -> list[Item]:
    """Return the items of all lists in order, each once. They need not be hashable."""
    return list({repr(item): item for items in lists for item in items}.values())
