"""Formats the verdict on a history as text and writes report.md: the result, a witness that a reader can follow, and what was covered.

results.json has the same information for programs. This module never changes a verdict.
"""

from __future__ import annotations

import shlex
import textwrap
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

import msgspec

from splitbrain.harness.check.explanations.copies import describe_added_volumes
from splitbrain.harness.check.explanations.run_facts import add_run_facts
from splitbrain.harness.check.final_reads.final_wait import describe_final_wait
from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.known.known_findings import match_known_finding
from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.events.cluster import ClockOffsets, Nodes
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.load import Backoff, InterpreterStats, LoadEnded, SideReadDone, SideReadersBegan
from splitbrain.harness.core.events.node_names import read_services
from splitbrain.harness.core.events.primaries import TermBegan, TermEnded
from splitbrain.harness.core.events.recovery import Awaiting, Rejoining
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.events.subject import SqlPrepared
from splitbrain.harness.core.util.formatting import escape_line, escape_lines
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.advice import describe_reference_test
from splitbrain.harness.report.brief import format_brief, point_to_details
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.report.event_text import list_event_texts
from splitbrain.harness.report.explain import format_log_quotes
from splitbrain.harness.report.failures import isolate_failure, write_files
from splitbrain.harness.report.key_names import find_run_prefix, read_header_field, strip_prefix, strip_run_prefix
from splitbrain.harness.report.markdown import format_code_block, format_markdown_cell, format_markdown_page
from splitbrain.harness.report.message_diagram import draw_first_diagram
from splitbrain.harness.report.panel import RunData, collect_panels
from splitbrain.harness.report.panels.clocks import draw_clock_chart
from splitbrain.harness.report.rulings import format_rulings
from splitbrain.harness.report.statements import format_sql
from splitbrain.harness.report.summary import (
    WIDTH,
    describe_lost_data,
    format_summary,
    get_output_width,
    wrap_paragraph,
)
from splitbrain.harness.report.violations import describe_kept_data
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.logs import MERGED_LOG
from splitbrain.harness.store.plan import read_plan
from splitbrain.harness.store.results import INCOMPLETE_PREFIX, Results

MAX_EXAMPLES = 3  # anomalies shown in full; results.json has all
UNLISTED_EVENTS = (
    PhaseBegan,
    LoadEnded,
    ClockOffsets,
    SqlPrepared,
    Rejoining,
    TermBegan,
    TermEnded,
    Awaiting,
    Backoff,
    SideReadersBegan,
    SideReadDone,
)
MAX_FAULTS = 4  # the likeliest causes among active faults; `explain` names all


def format_verdict(results: Results, in_full: bool = False, events: Events | None = None) -> str:
    """Return the brief verdict or, with `in_full`, the whole summary and the details. `events` are those of a run."""
    if not in_full:
        return "\n".join(format_brief(build_brief_parts(results), get_output_width()))
    run = RunData(results, events.for_users() if events else ())
    return "\n".join([*format_summary(results, get_output_width()), *format_details(run)])


def format_details(run: RunData) -> list[str]:
    """Return the detail lines: example anomalies, statistics, and what was tested."""
    results = run.results
    lines = [
        *_format_part("the list of anomalies", results, lambda: _format_examples(results)),
        *_format_part("the list of assumptions and models", results, lambda: [*_format_assumptions(results), *_format_models(results)]),
        *_format_part("the final state", results, lambda: _format_final_state(results)),
        *(f"  {line}".rstrip() for panel in collect_panels(run) for line in panel.short),
        *(f"  note: {note}" for note in (*results.notes, *describe_added_volumes(results))),
        *_format_part("the list of rulings", results, lambda: format_rulings(results.rulings)),
    ]
    prefix = find_run_prefix(results)
    return [escape_line(label_nodes(strip_prefix(line, prefix), results.names)) for line in lines]


def _format_part(part_name: str, results: Results, build: Callable[[], Iterable[str]]) -> list[str]:
    """Return the lines of one part of a report, or a line that says why it failed."""
    with isolate_failure(part_name, results.path) as failed:
        return list(build())
    return [f"  {line}" for line in failed]


def _format_examples(results: Results) -> Iterator[str]:
    for anomaly in _choose_examples(results.anomalies):
        yield from ["", *_format_anomaly(anomaly)]
    more = sum(results.counts.values()) - min(len(results.anomalies), MAX_EXAMPLES)
    if more > 0:
        counts_text = ", ".join(f"{kind} ×{count}" for kind, count in sorted(results.counts.items()))
        yield from ["", f"  {more} more not shown; totals: {counts_text}"]


def _choose_examples(anomalies: list[Anomaly]) -> list[Anomaly]:
    """Choose the anomalies to show, preferring the first of each kind: three lost writes say no more than one."""
    # Reversed, so that the lowest index of each kind is the one that stays.
    first_of_kind = {(anomaly.type, anomaly.kind): number for number, anomaly in reversed([*enumerate(anomalies)])}
    ranked = sorted(range(len(anomalies)), key=lambda number: (number not in first_of_kind.values(), number))
    return [anomalies[number] for number in sorted(ranked[:MAX_EXAMPLES])]


def _format_anomaly(anomaly: Anomaly) -> Iterable[str]:
    name = f"{anomaly.type} ({anomaly.kind})" if anomaly.kind else anomaly.type
    key = f", key {anomaly.key}" if anomaly.key is not None else ""
    yield f"  {name}{key}"
    yield from textwrap.wrap(escape_line(anomaly.message), WIDTH, initial_indent="    ", subsequent_indent="    ")
    if anomaly.ops:
        ops_text = ", ".join(f"#{index}" for index in anomaly.ops[:12]) + (", …" if len(anomaly.ops) > 12 else "")
        yield f"    ops: {ops_text}"
    if entries := [*(down.text() for down in anomaly.all_down[:MAX_FAULTS]), *anomaly.faults[:MAX_FAULTS]]:
        if len(anomaly.faults) > MAX_FAULTS:
            entries.append(f"and {len(anomaly.faults) - MAX_FAULTS} more")
        yield from textwrap.wrap(f"active faults: {'; '.join(entries)}", WIDTH, initial_indent="    ", subsequent_indent="    ")
    yield from (f"    {line}" for line in format_log_quotes(anomaly))


def _format_assumptions(results: Results) -> Iterable[str]:
    """Yield each assumption that an anomaly depends on, once."""
    for assumption in dict.fromkeys(assumption for anomaly in results.anomalies for assumption in anomaly.rests_on):
        yield from textwrap.wrap(f"assumption: {assumption}", WIDTH, initial_indent="  ", subsequent_indent="    ")


def _format_models(results: Results) -> Iterable[str]:
    if results.not_:
        yield f"  ruled out: {', '.join(results.not_)}"
    if results.holds and results.valid is False:
        yield f"  still holds: {', '.join(results.holds)}"


def _format_final_state(results: Results) -> Iterable[str]:
    return [
        f"  {sentence}"
        for sentence in (*describe_lost_data(results), *describe_kept_data(results), *describe_final_wait(results.final_reads))
    ]


def format_run_verdict(folder: Path, results: Results, in_full: bool = False) -> str:
    """Return a stored run's verdict, followed by the commands that repeat it and show more."""
    has_schedule = (folder / "schedule.toml").is_file()  # a run that replays the steps of a spec has none
    events = Events()
    with isolate_failure("reading the run's events", results.path):
        events = read_events(folder / "events.jsonl")
    results = upgrade_results(results, events, folder)
    commands = dict(list_next_steps(folder, results))
    if note := describe_reference_test(results):
        commands["try the fix"] += f"\n({note})"
    if results.coverage.get("commands") and commands:
        replay = "run again" if "run again" in commands else next(iter(commands))
        commands[replay] += "\na replay lists the schedule's commands, and runs them only with --allow-commands"
    if not in_full:
        steps = [(label, commands[label]) for label in ("try the fix", "run again") if label in commands][:1]
        return "\n".join(format_brief([*build_brief_parts(results), *steps, point_to_details(str(folder))], get_output_width()))
    lines = [format_verdict(results, in_full, events)]
    logs = f"logs/, {MERGED_LOG}" if (folder / MERGED_LOG).is_file() else "logs/"
    lines.append(f"  files: history.jsonl, events.jsonl, {'schedule.toml, ' if has_schedule else ''}{logs}, report.md")
    lines += [line for label, text in commands.items() for line in wrap_paragraph(label, text, WIDTH)]
    with isolate_failure("the message diagram", results.path):
        if results.valid is False and (messages := draw_first_diagram(folder, results.anomalies)):
            caption = escape_line(strip_run_prefix(messages[0], results))
            lines += ["", *textwrap.wrap(caption, WIDTH, initial_indent="  ", subsequent_indent="  "), *messages[1:]]
    return escape_lines("\n".join(lines))


def upgrade_results(results: Results, events: Events, folder: Path) -> Results:
    """Return a copy of stored results with the facts that earlier releases did not store. The verdict is unchanged."""
    results = msgspec.structs.replace(results)
    with isolate_failure("the summary of the events", results.path):
        if events:
            stored_warnings = results.warnings  # the events do not yield those that need the history
            results.services = read_services(events)
            add_run_facts(results, events, folder)
            results.warnings = list(dict.fromkeys([*results.warnings, *stored_warnings]))
    if not results.incomplete:  # they stored these only among the notes
        results.incomplete = [note for note in results.notes if note.startswith(INCOMPLETE_PREFIX)]
    if ".py" in str(results.tested.get("target")) and (target := read_header_field(folder, "target")):  # they stored the file's name
        results.tested = {**results.tested, "target": target}
    if results.known is not None:  # a stored command may be outdated, or written by somebody else
        results.known = msgspec.structs.replace(results.known, replay=[], control=[])
        with isolate_failure("the comparison with known findings", results.path):
            if (folder / "plan.toml").is_file():
                results.known = match_known_finding(read_plan(folder / "plan.toml"), results)
    return results


def list_next_steps(folder: Path, results: Results) -> Iterator[tuple[str, str]]:
    """Yield (label, command) pairs that try a configuration known to be valid, replay the run, and explain the anomaly."""
    name = escape_line(str(folder))
    if (known := results.known) is not None and known.control:
        yield "try the fix", shlex.join(["splitbrain", *map(escape_line, ["run", name, *known.replay] if known.replay else known.control)])
    if results.seed is not None:
        yield "run again", shlex.join(["splitbrain", "run", name])
    if results.valid is False:
        yield "full evidence", shlex.join(["splitbrain", "explain", name])


def write_report(case: Case, results: Results) -> None:
    """Write results.json, report.md, clocks.svg and merged.log next to the history. If one fails, warn and still write the others."""
    folder = Path(case.path)
    files: dict[str, Callable[[], str | bytes]] = {
        "results.json": results.to_json,
        "report.md": lambda: format_markdown_report(case, results),
        "clocks.svg": lambda: draw_clock_chart(case.context.log, results.names),
    }
    write_files(folder, files)
    write_merged_log(case, results, only_if_quick=True)  # a large one must not delay the verdict or a series, and comes with the page


def write_merged_log(case: Case, results: Results, only_if_quick: bool = False) -> None:
    """Write merged.log next to the history. If that fails, warn."""
    from splitbrain.harness.report.merged_log.merging import MergedLog

    with isolate_failure(f"writing {Path(case.path, MERGED_LOG)}", results.path):
        log = MergedLog(case, results)
        if not only_if_quick or log.is_quick():
            log.write()


def format_markdown_report(case: Case, results: Results) -> str:
    """Return report.md: the verdict, the run's phases, every fault with its proof, and every anomaly in full."""
    events = case.context.log
    sections: dict[str, Callable[[], Iterable[str]]] = {
        "phases": lambda: _format_phases(case),
        "faults": lambda: _format_faults(case.timeline.faults, results),
        "panels": lambda: _format_panels(RunData(results, events.for_users(), Path(case.path))),
        "anomalies": lambda: _format_anomalies(results),
        "events": lambda: _format_events(events, results),
    }
    return format_markdown_page(case.path, format_summary(results), format_details(RunData(results, events.for_users())), sections)


def _format_phases(case: Case) -> Iterator[str]:
    yield from ["", "## Phases", "", "| phase | from | to |", "|---|---|---|"]
    yield from (
        f"| {format_markdown_cell(phase.name)} | {phase.start / 1e9:.1f} s | {phase.end / 1e9:.1f} s |" for phase in case.context.phases
    )
    yield from (_format_lag(event.stats) for event in case.context.log.select(LoadEnded))


def _format_panels(run: RunData) -> Iterator[str]:
    for panel in collect_panels(run):
        if panel.full:
            yield from ["", f"## {panel.title}", "", *format_code_block(label_nodes(line, run.results.names) for line in panel.full)]
            if panel.after:
                yield from ["", panel.after]


def _format_anomalies(results: Results) -> Iterator[str]:
    if results.anomalies:
        yield from ["", "## Anomalies"]
    prefix = find_run_prefix(results)
    for anomaly in results.anomalies:
        lines = [*_format_anomaly(anomaly), *(f"    {line}" for line in format_sql(anomaly.sql))]
        yield from ["", *format_code_block(label_nodes(strip_prefix(line, prefix), results.names) for line in lines)]


def _format_events(events: Events, results: Results) -> list[str]:
    listed = [text for text in list_event_texts(events) if not isinstance(text.event, UNLISTED_EVENTS)]
    lines = []
    for text in listed[:200]:
        fields = text.fields if isinstance(text.event, Nodes) else label_nodes(text.fields, results.names)
        lines.append(f"{text.event.time / 1e9:7.2f} s  {text.event.tag}  {fields}")
    return ["", "## Events", "", *format_code_block(lines)]


def _format_lag(stats: InterpreterStats) -> str:
    """Describe how late operations were dispatched. Lag widens intervals, so it can hide anomalies but not cause false ones."""
    late = f"99 % below {stats.lag_p99_ns / 1e6:.1f} ms, worst {stats.lag_max_ns / 1e6:.1f} ms"
    given_up = f"; {stats.abandoned} calls exceeded their timeout" if stats.abandoned else ""
    return f"\nScheduling lag of {stats.invocations} operations: {late}{given_up}. Lag can hide anomalies, but cannot cause them."


def _format_faults(intervals: Sequence[FaultInterval], results: Results) -> list[str]:
    if not intervals:
        return []
    rows = ["", "## Faults", "", "| # | fault | from | to | verified | exercised | reason if not |", "|---|---|---|---|---|---|---|"]
    for fault in intervals:
        end = f"{fault.end / 1e9:.1f} s" if fault.end is not None else "the end"
        text, why = (
            format_markdown_cell(label_nodes(cell, results.names))
            for cell in (fault.text().split(" from ")[0], fault.why or fault.unverified)
        )
        verified = fault.in_place and not fault.unverified
        rows.append(f"| {fault.invoked} | {text} | {fault.start / 1e9:.1f} s | {end} | {verified} | {fault.exercised} | {why} |")
    return rows
