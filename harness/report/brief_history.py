"""Writes the short verdict on a history from its results: the headline, what the faults cost, one example, the cause and the fix.

Each line says something that no other one does. `summary.py` writes the long verdict from the same records.
"""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report import summary
from splitbrain.harness.report.brief import MAX_LINES, SCREEN_COLUMNS, SCREEN_LINES, count_rows, format_brief
from splitbrain.harness.report.cause import describe_brief_cause
from splitbrain.harness.report.crashes import LAST_FAULT_LABEL, describe_last_fault
from splitbrain.harness.report.episodes import describe_episodes
from splitbrain.harness.report.example import SCENE_LABEL, describe_brief_example, describe_scene, get_missing_item, tell_anomaly
from splitbrain.harness.report.expectation import describe_expected, describe_failure
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.headline import DETAIL_LABEL, REST_LABEL
from splitbrain.harness.report.summary import OTHERS_LABEL, Part
from splitbrain.harness.report.unreached import GAP_LABEL, IDLE_LINES_LABEL, UNREACHED_LABEL, limit_unreached
from splitbrain.harness.report.violations import (
    Violations,
    breaks_model,
    choose_headline_anomaly,
    describe_types,
    find_losing_fault,
    illustrates_headline,
    is_data_missing,
    name_type,
    rank_violations,
)
from splitbrain.harness.store.results import Results

MAX_COST_ROWS = 3
MAX_UNREACHED = 3
MIN_TABLE_LINES = 5
COMMAND_LINES = 6  # for the commands that follow the verdict, which a terminal may wrap


def build_brief_parts(results: Results) -> list[tuple[str, str]]:
    """Return the short verdict as (label, text) pairs. One that is not invalid consists of its limits, so it keeps those."""
    if results.valid is False:
        parts = summary.collect_parts(results, (_describe_invalid, summary.describe_alerts))
    else:
        parts = [(label, _count_episodes(results) if label == "episodes" else text) for label, text in summary.build_summary_parts(results)]
    if _has_schedule_table(results):
        return _add_schedule_table(limit_unreached(parts, 1), results)
    whole = summary.add_cost_table(limit_unreached(parts, MAX_UNREACHED), results, MAX_COST_ROWS)
    if results.valid is not True or _fits(whole):
        return whole
    return next(filter(_fits, _shorten_valid(parts, results)), whole)


def _has_schedule_table(results: Results) -> bool:
    """An application's table has other columns, which set it against its database."""
    return bool(results.tested.get("scheduled") and results.availability) and "application" not in results.tested


def _add_schedule_table(parts: list[tuple[str, str]], results: Results) -> list[tuple[str, str]]:
    """Return the parts with the table below the headline, in the lines of the screen that they leave."""
    from splitbrain.harness.report.schedule_table import describe_beside_table, format_schedule_table  # the check of a file needs none

    width = summary.get_output_width()
    with isolate_failure("the table of the schedule", results.path) as failed:
        place = 1 + sum(label in (DETAIL_LABEL, REST_LABEL) for label, _ in parts)
        above = [(label, _point_to_rows(text, results) if label == DETAIL_LABEL else text) for label, text in parts[:place]]
        below = [*describe_beside_table(results), *_drop_unplayed(parts[place:], results)]
        others = count_rows(format_brief([*above, *below], width), width)
        table_width = min(width, SCREEN_COLUMNS) - len(summary.TABLE_INDENT)
        table = format_schedule_table(results, table_width, max(MIN_TABLE_LINES, SCREEN_LINES - others - COMMAND_LINES))
        return [*above, (summary.SCHEDULE_LABEL, "\n".join(table)), *below]
    return [*parts, *(("warning", escape_line(failure)) for failure in failed)]


def _drop_unplayed(parts: list[tuple[str, str]], results: Results) -> list[tuple[str, str]]:
    """Return the parts without the lists of gaps whose reasons all have a row in the table."""
    in_table = {why for _, why in results.tested.get("unplayed") or ()}
    reasons = {
        IDLE_LINES_LABEL: results.coverage.get("idle_lines") or (),
        GAP_LABEL: [why for _, why in summary.list_untested_faults(results.coverage)],
    }
    return [(label, text) for label, text in parts if label not in reasons or not in_table.issuperset(reasons[label])]


def _point_to_rows(detail: str, results: Results) -> str:
    """Return the detail of a headline without the reasons that the table gives."""
    for _, why in results.tested.get("unplayed") or ():
        detail = detail.replace(f"({escape_line(label_nodes(why, results.names))})", "(its row says why)")
    return detail


def _shorten_valid(parts: list[tuple[str, str]], results: Results) -> Iterator[list[tuple[str, str]]]:
    """Yield ever shorter forms of a valid verdict. Each has all its caveats, and the longest outage."""
    if UNREACHED_LABEL in dict(parts):  # its first step says more than the general advice
        parts = limit_unreached(parts, 1)
        yield summary.add_cost_table(parts, results, MAX_COST_ROWS)
        parts = [(label, text) for label, text in parts if label != summary.NEXT_STEP_LABEL]
        yield summary.add_cost_table(parts, results, MAX_COST_ROWS)
    fewest_rows = MAX_COST_ROWS if len(results.availability) <= MAX_COST_ROWS else 1  # each step of a short drill is an answer
    for rows in reversed(range(fewest_rows, MAX_COST_ROWS)):
        yield summary.add_cost_table(parts, results, rows)
    yield summary.add_cost_table([(label, text) for label, text in parts if label != "inside"], results, fewest_rows)
    if len(results.availability) > MAX_COST_ROWS or len(results.availability) == 1:
        yield parts


def _fits(parts: list[tuple[str, str]]) -> bool:
    """Return whether the verdict leaves a line for the pointer to its details."""
    return count_rows(format_brief(parts, reserved=1)) < MAX_LINES


def _count_episodes(results: Results) -> str:
    return escape_line(describe_episodes(results.coverage["episodes"], is_brief=True))


def _describe_invalid(results: Results) -> Iterator[Part]:
    violations = rank_violations(results)
    yield "INVALID", violations.sentences[0]
    if breaks_model(results):
        yield "result", describe_failure(results)
        if not is_data_missing(results):  # lost data needs no model to explain it
            yield "expected", describe_expected(results)
    example = choose_headline_anomaly(results)
    yield from _illustrate(results, violations, example)
    yield LAST_FAULT_LABEL, describe_last_fault(example)
    if not violations.names_cause:
        row = find_losing_fault(results)
        is_fault_named = row is not None and len(row.ops) == 1  # the table does not say which of several faults is the likeliest cause
        shown = Anomaly("lost-write", get_missing_item(results)) if _is_replaced_by_missing_item(results, example) else example
        yield from describe_brief_cause(results, shown, is_fault_named)
    types = violations.other_types
    others = describe_types(results, types, most=1 if len(types) == 1 else 0)
    yield OTHERS_LABEL, [*violations.sentences[1:], *others]
    yield from summary.advise_on_violations(results, violations, example)


def _is_replaced_by_missing_item(results: Results, anomaly: Anomaly | None) -> bool:
    """Return whether the example is a missing write, since the anomaly shows something other than the headline."""
    if anomaly is not None and illustrates_headline(results, anomaly):
        return False
    return bool(get_missing_item(results))


def _illustrate(results: Results, violations: Violations, anomaly: Anomaly | None) -> Iterator[Part]:
    """Yield an example of the headline. If the results have none, another anomaly is shown under its own name."""
    if violations.reason is not None and violations.reason.detail:
        yield "example", violations.reason.detail
    elif anomaly is not None and illustrates_headline(results, anomaly):
        lines = describe_brief_example(anomaly, results)
        if find_losing_fault(results) is not None:  # that headline lacks the name by which results.json and `explain` know it
            lines[-1] += f" ({anomaly.type})"
        yield "example", lines
        yield SCENE_LABEL, describe_scene(anomaly, results)
    elif _is_replaced_by_missing_item(results, anomaly):
        yield "example", get_missing_item(results)
    elif anomaly is not None:
        yield "anomaly", f"{name_type(results, anomaly.type)}: {tell_anomaly(anomaly)}"
