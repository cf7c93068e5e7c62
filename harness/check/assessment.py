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

from splitbrain.harness.check.assessed_row import NOT_PLAYED, judge_row
from splitbrain.harness.check.remedies.fixes import list_open_risks
from splitbrain.harness.check.restarts.left_broken import LEFT_BROKEN
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.fixes import Fix
from splitbrain.harness.core.overload import describe_overload
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.verdict import CUT_SHORT, SCHEMA_VERSION, Anomaly, Reason
from splitbrain.harness.store.assessed_rows import Assessed, AssessedRow
from splitbrain.harness.store.assessment import EPISODES, AssessmentRecord, Part, locate_part, read_assessment
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import is_regular_file
from splitbrain.harness.store.results import Results

EPISODES_UNDECIDED = "episodes-undecided"
# More time would have settled these reasons of the episodes. The last two are remarks, and no doubts.
LACK_OF_TIME = frozenset({"fault-not-tested", "not-exercised", "idle-line", "too-few-operations", "allowed-anomalies", "loss-accepted"})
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
    for part in record.parts:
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
    caches = {service.name for service in record.services if service.cache}
    assessed = Assessed(list(record.services), override=record.override, untested=list(record.untested))
    rows = []
    for part in record.parts:
        own = parts.get(part.folder)
        if own is not None and _has_row(part, own):
            row = judge_row(part, own, part.service in caches, record.accepted)
            has_old_settings = part.failure == APPLY  # its advice could be what the override has just done
            if row.lost == 0 and part.service not in caches and not has_old_settings:
                row.risks = _list_risks(folder, part, own)
            rows.append(row)
        else:
            assessed.not_played.append(_explain_absence(part))
    ranked = sorted(rows, key=lambda row: _rank(row, record.leading), reverse=True)
    results = _combine_parts(folder, ranked, parts)
    _add_side_effects(results, list(parts.values()))
    _join_overloads(results, folder, rows)
    results.warnings += _list_aftermaths(record, rows)
    results.notes = [*record.notes, *results.notes]
    results.assessment = [row for row in rows if row.failure != EPISODES]
    results.assessed = assessed
    assessed.episodes = [row for row in rows if row.failure == EPISODES]
    assessed.leading = ranked[0].part if ranked else ""
    found = {finding.name for row in rows for finding in row.findings}
    assessed.unused = [name for name in record.accepted if name not in found]
    if record.interrupted:
        results.cut_short = results.cut_short or "the assessment was interrupted"
    _decide(results, assessed, record.interrupted, list(parts.values()))
    return results


def lacks_only_time(row: AssessedRow) -> bool:
    """Return whether these are episodes that found nothing, but were too short for a verdict of their own."""
    return row.failure == EPISODES and row.valid == "unknown" and all(reason.code in LACK_OF_TIME for reason in row.reasons)


def _has_row(part: Part, results: Results) -> bool:
    if results.valid is False:  # a violation stands, however its run ended
        return True
    return results.valid is not None and not part.not_played and not part.is_missing


def _list_risks(folder: Path, part: Part, results: Results) -> list[Fix]:
    """Return the settings by which a failure can lose writes, unless they are among its fixes already."""
    run, failure = locate_part(folder, part.folder), find_failure(part.failure)
    if run is None or failure is None:
        return []
    named = {fix.action for fix in results.fixes}
    return [risk for risk in list_open_risks(run, failure) if risk.action not in named]


def _list_aftermaths(record: AssessmentRecord, rows: Sequence[AssessedRow]) -> list[str]:
    """Return what else went wrong with the invalid rows, such as a system that stayed unhealthy. Other rows say that themselves."""
    invalid = {row.part for row in rows if row.valid is False}
    return [text for part in record.parts if part.folder in invalid for text in (part.not_played, part.unhealthy) if text]


def _explain_absence(part: Part) -> Part:
    if part.not_played:
        return replace(part)
    why = "its run has no verdict" if part.folder else "the run ended before it"
    return replace(part, not_played=why, is_missing=True)


def _rank(row: AssessedRow, linked: str) -> tuple[float, ...]:
    """Order the rows by how bad they are. Once a part's files are at the top, it leads whatever a later check finds."""
    severity = 0 if lacks_only_time(row) else _SEVERITY[row.valid]
    is_episodes = row.failure == EPISODES  # of equally good parts, these have tested the most
    return row.part == linked, severity, row.lost or 0, len(row.findings), is_episodes and row.valid is True, row.writes_down_s or 0.0


def _decide(results: Results, assessed: Assessed, is_interrupted: bool, parts: Sequence[Results]) -> None:
    rows = [*results.assessment, *assessed.episodes]
    if failed := [row for row in rows if row.valid is False]:
        results.valid = False
        results.set_reasons(*_unite(results.parts[row.part].list_reasons() for row in failed))
        return
    others = [doubt for doubt in _list_doubts(results, assessed, is_interrupted) if doubt.code != LEFT_BROKEN]
    doubts = [*_list_broken_containers(parts), *others]
    results.valid = "unknown" if doubts else True
    if doubts:
        results.holds = []
    results.set_reasons(*doubts, *_list_limits(results, assessed))


def _list_broken_containers(parts: Sequence[Results]) -> Iterator[Reason]:
    """Yield what any part has broken in the user's own project, even one without a row, or one whose findings are accepted."""
    for own in parts:
        if entry := own.checkers.get(LEFT_BROKEN):
            yield next((reason for reason in own.reasons if reason.code == LEFT_BROKEN), Reason(LEFT_BROKEN, entry["reason"]))


def _list_doubts(results: Results, assessed: Assessed, is_interrupted: bool) -> Iterator[Reason]:
    if is_interrupted:
        yield Reason(CUT_SHORT, "the assessment was interrupted")
    for row in (*results.assessment, *assessed.episodes):
        if not lacks_only_time(row):
            yield from (replace(reason, headline=f"{row.failure} in {row.service}: {reason.headline}") for reason in row.reasons)
    yield from (_describe_absence(part) for part in assessed.not_played if part.is_missing)
    # On a running project, the gate may withhold every row, and still leave faults for the episodes.
    if not results.assessment and not any(row.valid is True for row in assessed.episodes):
        yield Reason(NOT_PLAYED, "no failure was played")


def _list_limits(results: Results, assessed: Assessed) -> Iterator[Reason]:
    """Yield what a verdict without a violation does not cover."""
    for row in (*results.assessment, *assessed.episodes):
        for finding in row.findings:
            code = "cache-loss" if finding.is_cache_loss else "finding-accepted"
            yield Reason(code, f'"{finding.name}" fails nothing', finding.accepted or "the service is a cache")
        if lacks_only_time(row):
            yield Reason(EPISODES_UNDECIDED, f"the episodes found nothing in {row.service}, but were too short for a verdict")
        own = results.parts[row.part]
        if own.valid is True:
            yield from own.reasons
        elif row.valid is True:
            yield from (reason for reason in own.reasons if reason.code == "loss-accepted")
    yield from (_describe_absence(part) for part in assessed.not_played if not part.is_missing)


def _describe_absence(part: Part) -> Reason:
    return Reason(NOT_PLAYED, f"{part.failure} in {part.service} was not tested", part.not_played)


def _combine_parts(folder: Path, rows: Sequence[AssessedRow], parts: Mapping[str, Results]) -> Results:
    """Return results without a verdict of their own. The first row leads. Those of the parts are not changed."""
    if not rows:
        return Results(SCHEMA_VERSION, str(folder), "unknown")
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
    results.cut_short = next((own.cut_short for own in parts if own.cut_short), "")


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
