"""Summarizes the verdict on a history: what went wrong and how much, one example, the likely cause, and what to do next.

The terminal and the pages show this text first, for a reader with 30 seconds. It decides nothing, and claims no more than the results show.
"""

from __future__ import annotations

import re
import shutil
import sys
import textwrap
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from msgspec.structs import replace

from splitbrain.harness.check.final_reads.differing_replicas import describe_differing_replicas
from splitbrain.harness.check.final_reads.final_state import find_diverged_nodes, may_only_be_late
from splitbrain.harness.check.final_reads.final_wait import describe_final_wait, has_waited_in_vain
from splitbrain.harness.check.interface.inside import describe_what_held, has_unequal_states
from splitbrain.harness.check.timeline.idle_faults import describe_idle_fault
from splitbrain.harness.clusters.backends.crash_states import summarize_crash_states
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS, format_damaged_files
from splitbrain.harness.core.decisions.aliases import format_exclusions
from splitbrain.harness.core.util.formatting import escape_line, format_count, format_name_list, format_times, join_with_and
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fault_costs import LOSS_ACCEPTED
from splitbrain.harness.core.verdicts.fix_steps import STEPS_LABEL
from splitbrain.harness.core.verdicts.verdict import ALLOWED_ANOMALIES, CUT_SHORT, Anomaly
from splitbrain.harness.report.advice import (
    RUN_CHECKERS,
    advise_on_unknown,
    advise_on_valid_run,
    advise_on_violation,
    list_undecided_checkers,
)
from splitbrain.harness.report.broken_containers import describe_broken_containers
from splitbrain.harness.report.cause import LOG_LABEL, describe_cause, describe_multiple_primaries
from splitbrain.harness.report.crashes import LAST_FAULT_LABEL, describe_last_fault
from splitbrain.harness.report.episodes import describe_episodes, describe_places
from splitbrain.harness.report.example import SCENE_LABEL, describe_example, describe_scene, get_missing_item
from splitbrain.harness.report.expectation import describe_checked, describe_expected, describe_failure, format_model, hint_at_options
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.fault_costs import (
    describe_accepted_loss,
    describe_accepting_option,
    describe_longest_outage,
    format_cost_table,
)
from splitbrain.harness.report.headline import DETAIL_LABEL, REST_LABEL, arrange_reasons, list_hints
from splitbrain.harness.report.key_names import find_run_prefix, strip_prefix
from splitbrain.harness.report.maelstrom_terms import name_wait_option
from splitbrain.harness.report.meanings import describe_model, name_guarantee
from splitbrain.harness.report.panels.commands import condense_commands
from splitbrain.harness.report.statements import SQL_LABEL, summarize_sql
from splitbrain.harness.report.unreached import UNREACHED_LABEL, describe_unreached, name_label
from splitbrain.harness.report.violations import (
    Violations,
    breaks_model,
    describe_kept_data,
    describe_types,
    illustrates_headline,
    is_data_missing,
    list_violated_types,
    name_type,
    rank_violations,
)
from splitbrain.harness.report.violations import choose_headline_anomaly as choose_headline_anomaly
from splitbrain.harness.report.violations import describe_lost_data as describe_lost_data
from splitbrain.harness.report.violations import format_key_count as format_key_count
from splitbrain.harness.store.results import Results

MAX_OPTION_CHARS = 80  # characters of an option's value
WIDTH = 118
MAX_VERDICT_LINE_CHARS = 150
MIN_WIDTH = 60
MAX_IDLE_NAMED = 2
TERMINAL_COLUMNS = 120
LABEL_COLUMNS = 16  # columns before the text
OTHERS_LABEL = "also found"
OUTAGE_LABEL = "outage"
TABLE_LABEL = "fault costs"  # it is not printed: the table has a heading of its own
SCHEDULE_LABEL = "schedule"  # likewise, for the table of a schedule's faults
TABLE_INDENT = "  "
ALERT_LABELS = ("cut short", "two primaries", "not exercised", "final wait", "warning", "left broken", "left behind", "your data")
ASSUMES_LABEL = "assumes"
COPY_LABEL = "test a copy"
COMMAND_LABELS = (COPY_LABEL, "replay", "run again", "try again", STEPS_LABEL, "try the fix", "full evidence", "crashed data", "details")
UNWRAPPED_LABELS = (*ALERT_LABELS, *COMMAND_LABELS, "pattern", "to accept", "path")  # they are, or may have, something to copy
NEXT_STEP_LABEL = "next step"
# The codes of a valid verdict's reasons that the headline and the parts `allowed`, `not tested` and `never fired` state.
SHOWN_ELSEWHERE = (LOSS_ACCEPTED, ALLOWED_ANOMALIES, "fault-not-tested", "idle-line")
HARMLESS_WAIT = "this is no violation by itself, and the final reads showed none"
HARMLESS_DIFFERENCE = "this is no violation: clients saw none, and replicas may differ unless the target promises identical ones"
HARMLESS_PRIMARIES = "this is no violation: a replaced primary may not know it yet, and clients saw no harm from it"
LASTING_PRIMARIES = "clients saw no violation, but this did not end with the faults: check the nodes' roles"
Part = tuple[str, str | list[str]]  # a label, and a text or its lines


def get_output_width() -> int:
    """Return the width to wrap a verdict at: that of the terminal up to TERMINAL_COLUMNS, or WIDTH without one."""
    is_terminal = sys.stdout is not None and sys.stdout.isatty()
    return max(MIN_WIDTH, min(TERMINAL_COLUMNS, shutil.get_terminal_size((WIDTH, 24)).columns)) if is_terminal else WIDTH


def format_summary(results: Results, width: int = WIDTH, without: str | None = None) -> list[str]:
    """Return the lines of the whole summary, except the part labelled `without`. `brief_history.py` writes the terminal's short one."""
    parts = add_cost_table(build_summary_parts(results), results, width=width)
    return [line for label, text in parts if label != without for line in wrap_paragraph(label, text, width)]


def build_summary_parts(results: Results) -> list[tuple[str, str]]:
    """Return the summary as (label, text) pairs, with the user's node names and short keys.

    The first label is the verdict, and its text is the headline. Other texts may have several lines.
    """
    return collect_parts(results, (_describe_verdict, _describe_run))


def collect_parts(results: Results, writers: Iterable[Callable[[Results], Iterable[Part]]]) -> list[tuple[str, str]]:
    """Return what the writers yield, with the longest outage and the warnings. A writer that fails becomes a warning."""
    parts: list[Part] = []
    failures: list[str] = []
    for describe in (*writers, _describe_outage, _describe_existing_data):
        with isolate_failure("a line of the summary", results.path) as failed:
            for part in describe(results):  # those before a failure are kept
                parts.append(part)
        failures += failed
        parts = parts or [_build_fallback_verdict(results)]
    parts.append(("warning", "; ".join([*results.warnings, *results.incomplete, *failures])))
    # What completes the headline comes first, and the advice last, next to the commands.
    places = {results.label: -3, DETAIL_LABEL: -2, REST_LABEL: -2, ASSUMES_LABEL: -1, OUTAGE_LABEL: -1, "fix": 1, NEXT_STEP_LABEL: 1}
    parts.sort(key=lambda part: places.get(part[0], 0))
    if parts[0][0] == results.label and (subject := results.tested.get("subject")):  # a project may have other systems too
        parts[0] = (results.label, f"{subject}: {parts[0][1]}")
    prefix = find_run_prefix(results)
    return [(label, shown) for label, text in parts if (shown := _prepare_text(label, text, prefix, results))]


def add_cost_table(parts: list[tuple[str, str]], results: Results, most: int | None = None, width: int = 0) -> list[tuple[str, str]]:
    """Return the parts with the `most` costliest faults below the headline, and below the rest of its reasons."""
    with isolate_failure("the table of fault costs", results.path) as failed:
        table = "\n".join(map(escape_line, format_cost_table(results, most, (width or get_output_width()) - len(TABLE_INDENT))))
        above = 1 + sum(label in (DETAIL_LABEL, REST_LABEL) for label, _ in parts)
        return [*parts[:above], (TABLE_LABEL, table), *parts[above:]] if table else parts
    return [*parts, *(("warning", escape_line(failure)) for failure in failed)]


def describe_headline(results: Results) -> tuple[str, str]:
    """Return only the first part of the summary. This does not read the run's operations."""
    return collect_parts(results, [_write_headline])[0]


def describe_in_a_line(results: Results) -> str:
    """Return the headline and the longest outage, for the one line that a CI server or a test runner shows."""
    parts = dict(collect_parts(results, [_write_headline]))
    outage = "; ".join(parts.get(OUTAGE_LABEL, "").splitlines())
    return f"{parts[results.label]}; outage: {outage}" if outage else parts[results.label]


def _write_headline(results: Results) -> Iterator[Part]:
    yield next(_describe_verdict(results))


def _describe_verdict(results: Results) -> Iterator[Part]:
    return (_describe_valid if results.valid is True else _describe_invalid if results.valid is False else _describe_unknown)(results)


def _describe_outage(results: Results) -> Iterator[Part]:
    yield OUTAGE_LABEL, describe_longest_outage(results)


def _prepare_text(label: str, text: str | list[str], prefix: str, results: Results) -> str:
    """Escape each line, so that a line break in a user's data stays text. Quoted log lines are otherwise left as they are."""
    lines = [line for line in ([text] if isinstance(text, str) else text) if line]
    if label not in (LOG_LABEL, COPY_LABEL):
        lines = [label_nodes(strip_prefix(line, prefix), results.names) for line in lines]
    return "\n".join(map(escape_line, lines))


def _build_fallback_verdict(results: Results) -> Part:
    return results.label, describe_briefly(results)


def describe_briefly(results: Results) -> str:
    """Return a headline for results that cannot be summarized."""
    return results.reason or ", ".join(results.broken) or "see results.json"


def _describe_run(results: Results) -> Iterator[Part]:
    """Yield the parts that a run's summary has regardless of its verdict. Parts with an empty text are dropped later."""
    yield ASSUMES_LABEL, describe_assumptions(results.tested.get("assumes", ()))
    yield "scope", _describe_url_scope(results)
    yield from describe_alerts(results)
    yield "commands", "; ".join(condense_commands(results.coverage.get("commands") or ()))


def describe_assumptions(settings: Iterable[str]) -> str:
    """Return the clients for which a verdict holds, or "" if it holds for any."""
    distinct = list(dict.fromkeys(settings))
    return f"clients that use {join_with_and(distinct)}" if distinct else ""


def describe_early_end(results: Results) -> str:
    """Say why a run ended early, unless that is a reason of its verdict already."""
    return "" if any(reason.code == CUT_SHORT for reason in results.list_reasons()) else results.cut_short


def describe_alerts(results: Results) -> Iterator[Part]:
    """Yield what the reader must know about a run or a file, whatever its verdict is."""
    yield "model", results.guess
    yield "cut short", describe_early_end(results)
    yield "never fired", list(results.coverage.get("idle_lines") or ())
    yield "disk", summarize_crash_states(results.coverage.get("crash_states") or ())
    yield "left broken", describe_broken_containers(results)
    yield "left behind", _describe_leftovers(results)
    is_split = any(period.to_s is None for period in results.several_primaries)
    primaries = [describe_multiple_primaries(results.several_primaries)]
    if results.valid is True and is_split:
        primaries.append(LASTING_PRIMARIES)
    elif results.valid is True and results.several_primaries and not describe_accepted_loss(results):
        primaries.append(HARMLESS_PRIMARIES)
    yield "two primaries", primaries
    yield from _describe_lagging_replicas(results, can_catch_up=not is_split and "not-recovered" not in results.broken)


def _describe_lagging_replicas(results: Results, can_catch_up: bool) -> Iterator[Part]:
    """Yield how the wait for replicas ended if it was in vain, how they differ, and whether that matters."""
    is_valid = results.valid is True
    is_told = "replicas-differ" in results.broken or any(counts.on_some_nodes for counts in results.at_end)
    difference = "" if is_told else describe_differing_replicas(results.convergence)
    if has_waited_in_vain(results.final_reads):
        is_explained_below = bool(difference)
        meaning = [HARMLESS_WAIT] if is_valid and not is_explained_below else []
        yield "final wait", [*describe_final_wait(results.final_reads), *meaning]
    yield "replicas", _describe_partly_missing_data(results, can_catch_up)
    if difference:
        meaning = [HARMLESS_DIFFERENCE] if is_valid else []
        yield "replicas", [f"still differ: {difference}", *meaning]


def _describe_partly_missing_data(results: Results, can_catch_up: bool) -> str:
    """Say whether replicas that lack data have diverged or are behind. Waiting may resolve both: some stores merge only once a minute."""
    may_resolve = can_catch_up and may_only_be_late(results.at_end) and not has_unequal_states(results.anomalies)
    option = name_wait_option(results) if may_resolve else ""
    if diverged := find_diverged_nodes(results.at_end):
        advice = f"; a longer {option} may let them merge" if option else ""
        return f"{' and '.join(diverged)} have diverged: each has data that the other lacks{advice}"
    if not may_resolve:
        return ""
    advice = f": a longer {option} would show that" if option else ""
    return f"another node has what is missing, so it may only be late{advice}"


def _describe_url_scope(results: Results) -> str:
    """Say what a run by URL could not test."""
    if not results.tested.get("urls"):
        return ""
    if any(command["nodes"] for command in results.coverage.get("commands") or ()):
        return "by URL: no server-side fault was injected, except whatever your commands did"
    return "by URL: no server-side fault was injected, so crashes, failovers and partitions of the servers were not tested"


def wrap_paragraph(label: str, text: str, width: int) -> list[str]:
    """Wrap a text after its label. The verdict starts at the margin.

    A command is never broken, so that it can be copied: the terminal wraps it.
    """
    if label in (TABLE_LABEL, SCHEDULE_LABEL):
        return [TABLE_INDENT + row for row in text.split("\n")]
    prefix = f"{label:<9}" if label.isupper() else format_labelled(name_label(label))
    margin = " " * len(prefix)
    is_verdict = label.isupper()
    # At the usual width, the verdict may run over so that it stays on one line.
    max_verdict_chars = MAX_VERDICT_LINE_CHARS if width == WIDTH else width - len(prefix)
    is_prose = label == "warning" and width != WIDTH
    if (label in UNWRAPPED_LABELS and not is_prose) or (is_verdict and len(text) < max_verdict_chars):
        return [(margin if number else prefix) + line for number, line in enumerate(text.split("\n"))]
    text, commands = re.subn(r"`splitbrain [^`\n]*`", lambda match: match[0].replace(" ", "\0"), text)
    text = re.sub(r"(?<=\d) (?=m?s\b|%)| (?=×)", "\0", text)  # keeps a number with its unit; escaped text has no NUL of its own
    paragraphs = text.split("\n")
    hanging = margin + ("  " if len(paragraphs) > 1 and not is_verdict else "")  # shows where each of several lines begins
    wrapper = textwrap.TextWrapper(width, margin, hanging, break_on_hyphens=False, break_long_words=not (is_verdict or commands))
    lines = []
    for paragraph in paragraphs:
        # A terminal would break a warning within its words. One with something to copy stays whole all the same.
        lines += [margin + paragraph] if is_prose and re.search("[`/]", paragraph) else wrapper.wrap(paragraph)
    lines = lines or [margin]
    return [escape_line(line.replace("\0", " ")) for line in (prefix + lines[0][len(prefix) :], *lines[1:])]


def format_labelled(label: str, text: str = "") -> str:
    """Format an indented, labelled line for below the verdict."""
    return f"  {label:<{LABEL_COLUMNS - 2}}{text}"


def _describe_invalid(results: Results) -> Iterator[Part]:
    violations = rank_violations(results)
    yield "INVALID", violations.sentences[0]
    yield "result", describe_failure(results) if breaks_model(results) else ""
    yield OTHERS_LABEL, [*violations.sentences[1:], *describe_types(results, violations.other_types)]
    yield "final state", "" if is_data_missing(results) else _describe_final_state(results)
    yield "tested", describe_system(results)
    yield "expected", describe_expected(results) if breaks_model(results) else ""
    yield "still holds", "; ".join(map(format_model, results.holds))
    example = choose_headline_anomaly(results)
    if violations.reason is not None and violations.reason.detail:
        yield "example", violations.reason.detail
    elif example is not None:
        lines = describe_example(example, results)
        if not illustrates_headline(results, example):
            yield "missing write", get_missing_item(results)
            lines[-1] += f" (an example of {name_type(results, example.type)})"
        yield "example", lines
        yield SCENE_LABEL, describe_scene(example, results)
    yield SQL_LABEL, summarize_sql(example)
    yield LAST_FAULT_LABEL, describe_last_fault(example)
    if not violations.names_cause:
        yield from describe_cause(results, example)
    yield from advise_on_violations(results, violations, example)


def advise_on_violations(results: Results, violations: Violations, example: Anomaly | None) -> Iterator[Part]:
    """Yield what to confirm, which setting to change, and what to do next."""
    # If the example holds whatever is assumed, so does the verdict. The assumptions of other findings are then left to --details.
    conditional = results.anomalies if example is not None and example.rests_on else []
    yield "assumption", "; ".join(dict.fromkeys(says.removeprefix("assumes that ") for anomaly in conditional for says in anomaly.rests_on))
    yield "fix", [fix.describe() for fix in results.fixes]
    yield "accept with", describe_accepting_option(results)
    hint = violations.reason.hint if violations.reason is not None else ""
    yield NEXT_STEP_LABEL, hint or advise_on_violation(results, example)


def _describe_final_state(results: Results) -> str:
    """Describe the data that was complete at the end, and why that does not contradict a lost update."""
    text = "; ".join(describe_kept_data(results)).replace(" at the end", "")
    if text and "lost-update" in list_violated_types(results) and all(counts.of == "appends" for counts in results.at_end):
        text += ": a lost update here is an append based on an outdated read, not missing data"
    return text


def describe_system(results: Results) -> str:
    """Describe the tested system, as in `redis 7.0.15 with persistence=none; workload set, 3 nodes`."""
    tested = results.tested
    if not tested:
        return ""
    name = f"{tested['target']} on {tested['database']}" if "database" in tested else tested["target"]
    system = " ".join([name, *sorted(set(results.versions.values()))[:2]])
    count = _count_own_nodes(results)
    nodes = format_count(count, "node")
    if changed := tested.get("changed"):
        nodes += f" ({', '.join(f'{count} {change}' for change, count in changed.items())})"
    if tested.get("via"):
        servers = f", {tested['serving']} of them serving" if "serving" in tested else ""
        nodes += f"{servers}, via {tested['via']}"
    elif tested.get("serving", count) < count and "database" not in tested:
        nodes += f", {tested['serving']} of them with clients"
    text = f"{system} with {_describe_options(tested)}; workload {tested['workload']}, {nodes}{hint_at_options(results)}"
    if "variants" in tested:
        text += f"; SQL variants: {', '.join(tested['variants'])}"
    return text


def _count_own_nodes(results: Results) -> int:
    """Return the number of nodes, without the project's other services unless the load goes through some."""
    tested = results.tested
    if tested.get("via") or "database" in tested:
        return int(tested["nodes"])
    return int(tested["nodes"]) - len(results.coverage.get("apart") or {})


def _describe_options(tested: Mapping[str, Any]) -> str:
    """Describe the options that the user gave, those that the run set, and the system's own settings."""
    changed = [_format_option(name, str(value)) for name, value in tested["options"].items()]
    if overrides := [setting for setting in tested.get("overrides", ()) if setting.partition("=")[0] not in tested["options"]]:
        changed.append(f"{' and '.join(overrides)} set by the run")
    own = ", ".join(tested.get("own", ()))
    if changed:
        return ", ".join(changed) + (f" and its own {own}" if own else "")
    unchanged = "its existing configuration" if "overrides" in tested else "default options"
    if files := tested.get("copy_of"):
        unchanged = f"the configuration of {' + '.join([*files, *tested.get('env_files', ())])}"
    return f"{unchanged} ({own})" if own else unchanged


def _format_option(name: str, value: str) -> str:
    if len(value) > MAX_OPTION_CHARS:
        value = f"{value[: MAX_OPTION_CHARS - 1]}…"
    return f"{name}={value}"


def _describe_leftovers(results: Results) -> str:
    """Describe what the run could not restore."""
    damaged = results.coverage.get("damaged")
    phrases = (
        [textwrap.shorten(f"{DAMAGE_REMAINS}: {format_damaged_files(damaged)}", 2 * WIDTH, placeholder=" … (all are in report.md)")]
        if damaged
        else []
    )
    if primary_change := results.coverage.get("primary_moved"):
        phrases.append(
            f"the primary is now {format_name_list(primary_change['now'])} instead of {format_name_list(primary_change['before'])}: "
            "healing a fault does not undo a failover"
        )
    return "; ".join([*results.left_behind, *phrases])


def _describe_valid(results: Results) -> Iterator[Part]:
    reasons = results.list_reasons()
    yield "VALID", _describe_clean_check(results)
    yield REST_LABEL, [*(reason.text() for reason in reasons if reason.code not in SHOWN_ELSEWHERE), *describe_lost_data(results)]
    yield "final state", "; ".join(describe_kept_data(results))
    yield "tested", describe_system(results)
    yield "expected", describe_expected(results) if results.coverage and describe_model(results.expected) else ""
    yield "inside", describe_what_held(results)
    allowed = ", ".join(f"{type_} ×{count:,}" for type_, count in results.counts.items())
    yield "allowed", f"anomalies that were found, but are permitted here: {allowed}" if allowed else ""
    yield UNREACHED_LABEL, describe_unreached(results)
    yield from _describe_coverage(results)
    yield NEXT_STEP_LABEL, advise_on_valid_run(results)


def _describe_clean_check(results: Results) -> str:
    """Return a sentence such as `no violation of linearizability was found in 1,104 operations`."""
    stats = results.checkers.get("stats", {}).get("facts") or {}
    ops = stats.get("ops", 0)
    succeeded = sum(counts["ok"] for counts in (stats.get("by_f") or {}).values())
    rules = f"the rule{'s' if len(results.rules) > 1 else ''} {format_name_list(results.rules)}" if results.rules else "the guarantees"
    amount = f" in {format_count(ops, 'operation')}" if ops else ""
    if "by_f" in stats and succeeded < ops:
        refused = f", {stats['refused']:,} refused by followers" if "refused" in stats else ""
        amount += f" ({succeeded:,} succeeded{refused})"
    if accepted := describe_accepted_loss(results):
        return f"{accepted}; no other violation was found{amount}"
    return f"no violation of {describe_checked(results) or name_guarantee(results.expected) or rules} was found{amount}"


def _describe_unknown(results: Results) -> Iterator[Part]:
    headline, rest = arrange_reasons([reason for reason in results.list_reasons() if reason.code != LOSS_ACCEPTED])
    yield "UNKNOWN", "; ".join(filter(None, [headline, describe_accepted_loss(results)]))
    yield from rest
    # Only if the checkers of the history itself finished can it be said that they found nothing.
    checked = results.checkers.keys() - RUN_CHECKERS and RUN_CHECKERS.issuperset(list_undecided_checkers(results))
    if checked:
        yield "meaning", f"neither a pass nor a failure: {_describe_clean_check(results)}, but too little was tested to rely on that"
    yield "tested", describe_system(results)
    yield from _describe_coverage(results)
    yield NEXT_STEP_LABEL, list_hints(results.list_reasons(), advise_on_unknown(results))


def _describe_coverage(results: Results) -> Iterator[Part]:
    """Yield the parts about the faults that a run was exposed to, and what they missed."""
    coverage = results.coverage
    if coverage:  # a history file has none
        yield "faults", _describe_injected_faults(results)
    yield "episodes", describe_episodes(coverage.get("episodes") or {})
    yield "places", describe_places(coverage)
    yield "not tested", format_exclusions(list_untested_faults(coverage))
    yield "scope", _describe_untested_application(coverage)
    yield "not exercised", "; ".join([*(coverage.get("not_exercised") or ()), *_list_idle_injections(results)])
    # Warnings and the reasons for an incomplete verdict have their own parts.
    notes = [note for note in results.notes if note not in results.warnings and note not in results.incomplete]
    yield "note", "; ".join(notes)


def _list_idle_injections(results: Results) -> list[str]:
    """Name a schedule's injections that tested nothing."""
    rows = [row for row in results.availability if row.untested and results.tested.get("scheduled")]
    texts = [f"{''.join(row.names) or 'the fault'} at {row.from_s:.1f} s ({row.fault}): {row.untested}" for row in rows[:MAX_IDLE_NAMED]]
    return [*texts, f"and {len(rows) - len(texts)} more like that"] if len(rows) > len(texts) else texts


def _describe_untested_application(coverage: Mapping[str, Any]) -> str:
    if not (services := coverage.get("application")):
        return ""
    scope = f"only the database: the application ({', '.join(services)}) got no requests and was not tested"
    return f"{scope}; a system file tests it: docs/guides/applications.md"


def describe_standing(results: Results) -> dict[str, str]:
    """Return label -> unescaped text for what a run has left untested or changed in the user's project, besides `left_behind`."""
    changes = _describe_leftovers(replace(results, left_behind=[]))
    return {"scope": _describe_untested_application(results.coverage), "left behind": changes, **dict(_describe_existing_data(results))}


def _describe_existing_data(results: Results) -> Iterator[tuple[str, str]]:
    """Yield the parts about faults that could destroy an attached system's data: those that were left out, and those that were not."""
    faults = results.coverage.get("faults") or {}
    if withheld := [kind for kind, facts in faults.items() if facts.get("withheld")]:
        yield "left out", f"{', '.join(withheld)}, to protect the running system; --details says why"
        yield COPY_LABEL, results.tested.get("copy_command", "")
    if injected := [(kind, facts["danger"]) for kind, facts in faults.items() if facts.get("danger") and facts["asked"]]:
        yield "your data", f"may have been harmed by {format_exclusions(injected)}"


def _describe_injected_faults(results: Results) -> str:
    """Describe the faults that affected a run, as in `kill ×3 within 20 s; the primary changed twice; no other kind ...`."""
    faults = results.coverage.get("faults")
    if not faults:
        return "none"
    text = _count_injected_faults(faults)
    if not text:
        return "none is known to have affected the system"
    if seconds := results.tested.get("seconds"):
        text += f" within {seconds:g} s"
    if primary_changes := (results.coverage.get("power") or {}).get("primary_changes"):
        text += f"; the primary changed {format_times(primary_changes)}"
    return f"{text}; no other kind of fault was tested"


def _count_injected_faults(faults: Mapping[str, Any]) -> str:
    """Count the faults of each kind that had an effect. Those on other services say nothing about the target, so they stand apart."""
    on_target = []
    elsewhere = []
    for kind, facts in faults.items():
        if not facts.get("only_other_services") and facts["possible"] and facts["exercised"]:
            on_target.append(f"{kind} ×{facts['exercised']}")
        if count := facts.get("on_other_services"):
            elsewhere.append(f"{kind} ×{count}")
    if not elsewhere:
        return ", ".join(on_target)
    return f"{', '.join(on_target) or 'none'} on the target, and {', '.join(elsewhere)} on other services"


def list_untested_faults(coverage: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return (name, why) for each fault that could not be injected, had no effect, or was left out."""
    untested = []
    for kind, facts in (coverage.get("faults") or {}).items():
        if facts.get("withheld"):  # these have a part of their own
            continue
        if not facts["possible"] or not facts["exercised"]:
            untested.append((kind, _explain_untested_fault(kind, facts)))
    untested += [(fault["name"], fault["why"]) for fault in coverage.get("out_of_reach") or ()]
    untested += [(node, why) for node, why in (coverage.get("apart") or {}).items() if node not in coverage.get("apart_affected", ())]
    return untested


def _explain_untested_fault(kind: str, facts: Mapping[str, Any]) -> str:
    if facts["why"]:
        return str(facts["why"])
    if facts["in_place"]:
        return f"injected, but {describe_idle_fault(kind).observed}"
    return "never verified to be in effect"
