"""Summarizes the verdict on a history: what went wrong and how much, one example, the likely cause, and what to do next.

The terminal and the pages show this text first, for a reader with 30 seconds. It decides nothing, and claims no more than the results show.
"""

from __future__ import annotations

import re
import shutil
import sys
import textwrap
from collections import Counter
from collections.abc import Iterator
from typing import Any

from splitbrain.harness.check.final_state import ON_NO_NODE, describe_complete_data, describe_losses
from splitbrain.harness.check.final_wait import describe_final_wait, get_expired_limit_s
from splitbrain.harness.check.idle_faults import describe_idle_fault
from splitbrain.harness.clusters.backends.crash_states import summarize_crash_states
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS, format_damaged_files
from splitbrain.harness.core.aliases import format_exclusions, format_name_list
from splitbrain.harness.core.util.formatting import escape_line, format_count, format_times
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdict import Anomaly
from splitbrain.harness.report.advice import (
    RUN_CHECKERS,
    advise_on_unknown,
    advise_on_valid_run,
    advise_on_violation,
    list_undecided_checkers,
)
from splitbrain.harness.report.cause import LOCK_ANOMALY_PREFIX, LOG_LABEL, describe_cause, describe_multiple_primaries, needs_no_fault
from splitbrain.harness.report.example import describe_example
from splitbrain.harness.report.expectation import describe_checked, describe_expected, describe_failure, format_model, hint_at_options
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.headline import split_headline, split_hints, split_statements
from splitbrain.harness.report.key_names import find_run_prefix, strip_prefix
from splitbrain.harness.report.meanings import describe_anomaly, describe_anomaly_type, describe_model, format_anomaly_count, name_guarantee
from splitbrain.harness.report.panels.commands import condense_commands
from splitbrain.harness.report.statements import SQL_LABEL, count_statements, summarize_sql
from splitbrain.harness.store.results import INCOMPLETE_PREFIX, Results

MAX_OPTION_CHARS = 80  # characters of an option's value
WIDTH, MAX_VERDICT_LINE_CHARS = 118, 150
MIN_WIDTH, TERMINAL_COLUMNS = 60, 120
LABEL_COLUMNS = 16  # columns before the text
MAX_SENTENCES = 3  # about lost data
MAX_DESCRIBED_TYPES = 4  # further types are only named and counted
SEVERITY_ORDER = ("lost-write", "lost-update", "dirty-update", "G1a", "G0", "duplicate-elements")  # types that a reader should see first
ALERT_LABELS = ("cut short", "two primaries", "not exercised", "final wait", "warning", "left behind")
COMMAND_LABELS = ("replay", "run again", "try again", "try the fix", "full evidence", "crashed data", "details")
UNWRAPPED_LABELS = (*ALERT_LABELS, *COMMAND_LABELS, "pattern", "to accept")  # they are, or may have, something to copy
NEXT_STEP_LABEL = "next step"
Part = tuple[str, str | list[str]]  # a label, and a text or its lines
SEARCH_TYPES = frozenset({"nonlinearizable", "nonsequential", "nonserializable", "not-snapshot-isolated"})  # reported once per object
STALE_READ_TYPES = frozenset({"stale-read", "nonlinearizable"})  # types about stale reads, if these are not allowed


def get_output_width() -> int:
    """Return the width to wrap a verdict at: that of the terminal up to TERMINAL_COLUMNS, or WIDTH without one."""
    is_terminal = sys.stdout is not None and sys.stdout.isatty()
    return max(MIN_WIDTH, min(TERMINAL_COLUMNS, shutil.get_terminal_size((WIDTH, 24)).columns)) if is_terminal else WIDTH


def format_summary(results: Results, width: int = WIDTH) -> list[str]:
    """Return the lines of the whole summary. `brief.py` makes the shorter one that the terminal shows by default."""
    return [line for label, text in build_summary_parts(results) for line in wrap_paragraph(label, text, width)]


def build_summary_parts(results: Results) -> list[tuple[str, str]]:
    """Return the summary as (label, text) pairs, with the user's node names and short keys.

    The first label is the verdict, and its text is `PATH: headline`. Other texts may have several lines.
    """
    parts: list[Part] = []
    failures: list[str] = []
    for describe in (_describe_verdict, _describe_run):
        with isolate_failure("a line of the summary", results.path) as failed:
            for part in describe(results):  # those before a failure are kept
                parts.append(part)
        failures += failed
        parts = parts or [_build_fallback_verdict(results)]
    notes = [note for note in results.notes if note.startswith(INCOMPLETE_PREFIX)]
    parts.append(("warning", "; ".join([*results.warnings, *notes, *failures])))
    parts.sort(key=lambda part: part[0] == NEXT_STEP_LABEL)  # it comes last, next to the commands
    prefix = find_run_prefix(results)
    verdict, *others = [(label, shown) for label, text in parts if (shown := _prepare_text(label, text, prefix, results))]
    return [*_split_verdict(verdict, results), *others]


def _split_verdict(verdict: tuple[str, str], results: Results) -> list[tuple[str, str]]:
    """Return the verdict with only its headline, followed by the parts with what that leaves out."""
    path = escape_line(f"{results.path}: ")
    headline, rest = split_headline(verdict[1].removeprefix(path))
    return [(verdict[0], path + headline), *((label, "\n".join(lines)) for label, lines in rest if lines)]


def describe_headline(results: Results) -> tuple[str, str]:
    """Return only the first part of the summary. This does not read the run's operations."""
    label, text = _build_fallback_verdict(results)
    with isolate_failure("a line of the summary", results.path):
        label, text = next(_describe_verdict(results))
    return _split_verdict((label, _prepare_text(label, text, find_run_prefix(results), results)), results)[0]


def _describe_verdict(results: Results) -> Iterator[Part]:
    return (_describe_valid if results.valid is True else _describe_invalid if results.valid is False else _describe_unknown)(results)


def _prepare_text(label: str, text: str | list[str], prefix: str, results: Results) -> str:
    """Escape each line, so that a line break in a user's data stays text. Quoted log lines are otherwise left as they are."""
    lines = [line for line in ([text] if isinstance(text, str) else text) if line]
    if label != LOG_LABEL:
        path = f"{results.path}: " if label.isupper() else ""
        lines = [path + label_nodes(strip_prefix(line.removeprefix(path), prefix), results.nodes) for line in lines]
    return "\n".join(map(escape_line, lines))


def _build_fallback_verdict(results: Results) -> Part:
    return results.label, f"{results.path}: {describe_briefly(results)}"


def describe_briefly(results: Results) -> str:
    """Return a headline for results that cannot be summarized."""
    return results.reason or ", ".join(results.broken) or "see results.json"


def _describe_run(results: Results) -> Iterator[Part]:
    """Yield the parts that a run's summary has regardless of its verdict. Parts with an empty text are dropped later."""
    yield "model", results.guess
    yield "cut short", "" if results.valid is not False and "cut short" in results.reason else results.cut_short
    yield "scope", _describe_url_scope(results)
    yield "disk", summarize_crash_states(results.coverage.get("crash_states") or ())
    yield "left behind", _describe_leftovers(results)
    yield "two primaries", describe_multiple_primaries(results.several_primaries)
    yield "final wait", "; ".join(describe_final_wait(results.final_reads)) if get_expired_limit_s(results.final_reads) is not None else ""
    yield "commands", "; ".join(condense_commands(results.coverage.get("commands") or ()))


def _describe_url_scope(results: Results) -> str:
    """Say what a run by URL could not test."""
    if not results.tested.get("urls"):
        return ""
    if any(command["nodes"] for command in results.coverage.get("commands") or ()):
        return "by URL: no server-side fault was injected, except whatever your commands did"
    return "by URL: no server-side fault was injected, so crashes, failovers and partitions of the servers were not tested"


def wrap_paragraph(label: str, text: str, width: int) -> list[str]:
    """Wrap a text after its label. The verdict starts at the margin; if it is very long, its headline goes below the path.

    A command is never broken, so that it can be copied: the terminal wraps it.
    """
    prefix = f"{label:<9}" if label.isupper() else format_labelled(label)
    margin = " " * len(prefix)
    if label in UNWRAPPED_LABELS or (label.isupper() and len(text) < (MAX_VERDICT_LINE_CHARS if width == WIDTH else width - len(prefix))):
        return [(margin if number else prefix) + line for number, line in enumerate(text.split("\n"))]
    text, commands = re.subn(r"`splitbrain [^`\n]*`", lambda match: match[0].replace(" ", "\0"), text)
    text = re.sub(r"(?<=\d) (?=m?s\b|%)| (?=×)", "\0", text)  # keeps a number with its unit; escaped text has no NUL of its own
    paragraphs = text.replace(": ", ":\n", 1).split("\n") if label.isupper() else text.split("\n")
    hanging = margin + ("  " if len(paragraphs) > 1 and not label.isupper() else "")  # shows where each of several lines begins
    wrapper = textwrap.TextWrapper(width, margin, hanging, break_on_hyphens=False, break_long_words=not (label.isupper() or commands))
    lines = [line for paragraph in paragraphs for line in wrapper.wrap(paragraph)] or [margin]
    return [escape_line(line.replace("\0", " ")) for line in (prefix + lines[0][len(prefix) :], *lines[1:])]


def format_labelled(label: str, text: str = "") -> str:
    """Format an indented, labelled line for below the verdict."""
    return f"  {label:<{LABEL_COLUMNS - 2}}{text}"


def _describe_invalid(results: Results) -> Iterator[Part]:
    # The headline names the worst finding: lost data if there is any, else the most severe type.
    lost, types = describe_lost_data(results), _list_violated_types(results)
    covered_types = _list_types_of_lost_data(results) if lost else []
    others = [type_ for type_ in types if type_ not in covered_types]
    if lost:
        names = ", ".join(type_ if type_ == "lost-write" else _format_name(results, type_) for type_ in covered_types)
        headline, *more = split_statements("; ".join(lost[:MAX_SENTENCES]) + (f" ({names})" if names else ""))
    else:
        headline = _describe_type(results, others.pop(0), among=True) if others else results.reason or "a checker rejected the history"
        more = []
    defect = results.tested.get("defect", {}).get("says")  # the target saw the cause itself, so the anomalies are only its effects
    yield "INVALID", f"{results.path}: {defect or headline}"
    yield "result", describe_failure(results) if types else ""
    others.sort(key=lambda type_: -results.counts.get(type_, 0))
    named = ", ".join(_format_name(results, type_) for type_ in others[MAX_DESCRIBED_TYPES:])
    described = (_describe_type(results, type_) for type_ in others[:MAX_DESCRIBED_TYPES])
    yield "also found", [headline if defect else "", *more, *described, named]
    if not any(counts.on_no_node or counts.on_some_nodes for counts in results.at_end):
        yield "final state", _describe_final_state(results)
    yield "tested", describe_system(results)
    only_user_rules = all(type_ in results.meanings for type_ in types) and not results.not_  # these findings say nothing about a model
    yield "expected", "" if types and only_user_rules else describe_expected(results)
    yield "still holds", "; ".join(map(format_model, results.holds))
    example = choose_headline_anomaly(results)
    lines = describe_example(example, results) if example is not None else []
    if example is not None and lost and example.type not in covered_types:  # it would be read as an example of the headline
        lines[-1] += f" (an example of {example.type})"
    yield "example", lines
    yield SQL_LABEL, summarize_sql(example)
    yield from () if defect else describe_cause(results, example)
    # If the example holds whatever is assumed, so does the verdict. The assumptions of other findings are then left to --details.
    conditional = results.anomalies if example is not None and example.rests_on else []
    assumptions = (says.removeprefix("assumes that ") for anomaly in conditional for says in anomaly.rests_on)
    yield "assumption", "; ".join(dict.fromkeys(assumptions))
    yield NEXT_STEP_LABEL, advise_on_violation(results, example)


def _describe_final_state(results: Results) -> str:
    """Describe the data that was complete at the end, and why that does not contradict a lost update."""
    text = "; ".join(describe_complete_data(results.at_end)).replace(" at the end", "")
    if text and "lost-update" in _list_violated_types(results) and all(counts.of == "appends" for counts in results.at_end):
        text += ": a lost update here is an append based on an outdated read, not missing data"
    return text


def _list_violated_types(results: Results) -> list[str]:
    """Return the anomaly types that make the verdict invalid, the most severe first."""
    types = results.broken or sorted(results.counts) or sorted({anomaly.type for anomaly in results.anomalies})
    return sorted(types, key=lambda type_: SEVERITY_ORDER.index(type_) if type_ in SEVERITY_ORDER else len(SEVERITY_ORDER))


def _list_types_of_lost_data(results: Results) -> list[str]:
    """Return the types that the sentences about lost and late data describe."""
    builtin_types = (type_ for type_ in _list_violated_types(results) if type_ not in results.meanings)
    return [type_ for type_ in builtin_types if type_ == "lost-write" or (_find_commonest_kind(results, type_) or type_) == "stale-read"]


def choose_headline_anomaly(results: Results) -> Anomaly | None:
    """Return the anomaly that best illustrates the headline, or None if there are no anomalies."""
    if not results.anomalies:
        return None
    types = (_list_types_of_lost_data(results) if describe_lost_data(results) else []) or _list_violated_types(results)
    return _choose_example(results, types[0])


def describe_system(results: Results) -> str:
    """Describe the tested system, as in `redis 7.0.15 with persistence=none; workload set, 3 nodes`."""
    tested = results.tested
    if not tested:
        return ""
    system = " ".join([tested["target"], *sorted(set(results.versions.values()))[:2]])
    option_texts = {name: str(value) for name, value in tested["options"].items()}
    short = (
        f"{name}={text if len(text) <= MAX_OPTION_CHARS else f'{text[: MAX_OPTION_CHARS - 1]}…'}" for name, text in option_texts.items()
    )
    overrides = [each for each in tested.get("overrides", ()) if each.partition("=")[0] not in option_texts]
    overridden = [f"{' and '.join(overrides)} set by the run"] if overrides else []
    options = ", ".join([*short, *overridden]) or ("its existing configuration" if "overrides" in tested else "default options")
    if own := ", ".join(tested.get("own", ())):
        options += f" and its own {own}" if option_texts or overrides else f" ({own})"
    serving = f", {tested['serving']} of them with clients" if "serving" in tested else ""
    nodes = format_count(tested["nodes"], "node") + serving
    variants = f"; SQL variants: {', '.join(tested['variants'])}" if "variants" in tested else ""
    return f"{system} with {options}; workload {tested['workload']}, {nodes}{hint_at_options(results)}{variants}"


def _choose_example(results: Results, worst_type: str) -> Anomaly:
    """Return a violation of this type: one that the likely cause is about if possible, else the one with the fewest operations."""
    violations = [each for each in results.anomalies if not each.allowed] or results.anomalies
    candidates = [each for each in violations if each.type == worst_type] or violations
    candidates = [each for each in candidates if not each.rests_on] or candidates
    if lost := [each for each in candidates if each.kind == ON_NO_NODE]:
        spans = [counts.lost[0].ops[:2] for counts in results.at_end if counts.lost and counts.lost[0].ops]  # of the largest loss
        return next((each for each in lost for first, last in spans if first <= (each.witness.get("known") or -1) <= last), lost[0])
    kind = _find_commonest_kind(results, worst_type)
    candidates = [each for each in candidates if each.kind == kind] or candidates
    if (earliest := results.example) is not None and not needs_no_fault(earliest):
        same = [each for each in candidates if (each.type, each.kind, each.key) == (earliest.type, earliest.kind, earliest.key)]
        if same:
            return min(same, key=lambda each: max(each.ops, default=0))
    return candidates[0] if worst_type in results.meanings else min(candidates, key=lambda each: (len(each.ops), count_statements(each)))


def describe_lost_data(results: Results) -> list[str]:
    """Return sentences about data that is lost, missing on some nodes, or was seen late, worst first."""
    # A dequeue with unknown outcome may or may not have taken one of a queue's missing elements.
    at_least = any("emptied" in each.witness and each.witness.get("crashed") for each in results.anomalies)
    late = not STALE_READ_TYPES.isdisjoint(results.broken)
    return describe_losses(results.at_end, get_expired_limit_s(results.final_reads), late=late, at_least=at_least)


def _describe_type(results: Results, type_: str, among: bool = False) -> str:
    """Describe and count a type, as in `3 lost updates: two transactions changed ... (lost-update)`. `among` adds the total checked."""
    kind = _find_commonest_kind(results, type_)
    of_type = [anomaly for anomaly in results.anomalies if anomaly.type == type_]
    # Prefer an anomaly that is not explained by a failed write, since that has its own description.
    matching = [anomaly for anomaly in of_type if kind in (None, anomaly.kind)]
    representative = min(matching, key=lambda anomaly: bool(anomaly.failed), default=Anomaly(type_, "", kind=kind))
    meaning, name, count = describe_anomaly(representative, results.meanings), _get_name(results, type_), results.counts.get(type_, 0)
    if not meaning and type_ in results.meanings:
        meaning = _shorten_message(representative)
    total = _format_transaction_count(results, type_) if among else ""
    if keys := format_key_count(results, type_):
        amount = f"violations on {keys}"
    elif count > 1 or (count and type_ not in SEARCH_TYPES and (total or not among)):
        amount = format_anomaly_count("" if type_ in results.meanings else type_, count) + total
    else:  # a search stops at its first violation, so a count of 1 would say too much
        return f"{meaning} ({name})" if meaning else name
    amount += " (including allowed ones)" if any(anomaly.allowed for anomaly in of_type) else ""
    # The meaning is that of one kind or one message, so it may not apply to all that were counted.
    is_sample = count > 1 and (results.meanings.get(type_) == "" or (type_ == "nonlinearizable" and bool(kind) and len(matching) < count))
    return f"{amount}{', for example' if is_sample else ''}: {meaning} ({name})" if meaning else f"{amount}: {name}"


def _shorten_message(anomaly: Anomaly) -> str:
    """Return the start of a message, for the headline of a custom type that has no description. The example has all of it."""
    return textwrap.shorten(anomaly.message, WIDTH, placeholder=" …")


def _format_transaction_count(results: Results, type_: str) -> str:
    """Return a suffix such as ` among 2,827 transactions`, if the checker counted them, or the reads that it counts this type in."""
    for checker in results.checkers.values():
        facts = checker.get("facts") or {}
        if type_ in (checker.get("counts") or {}) and isinstance(facts.get("txns"), int) and facts["txns"]:
            return f" among {format_count(facts['txns'], 'transaction')}"
        if type_ in (checker.get("counts") or {}) and type_ in facts and isinstance(facts.get("reads"), int):
            return f" among {format_count(facts['reads'], 'read')}"
    return ""


def _get_name(results: Results, type_: str) -> str:
    """Return the most specific name of a type's anomalies, such as `stale-read` for `nonlinearizable`."""
    kind = _find_commonest_kind(results, type_)
    if kind and kind.startswith(LOCK_ANOMALY_PREFIX):  # these names are ours, and say less than their descriptions
        return type_
    return kind if type_ == "nonlinearizable" and kind and describe_anomaly_type(type_, kind) else type_


def _format_name(results: Results, type_: str) -> str:
    """Return an anomaly's name and count, as in `G2-item ×12` or `stale-read; nonlinearizable on 34 of 64 keys`."""
    name, count, keys = _get_name(results, type_), results.counts.get(type_, 0), format_key_count(results, type_)
    mixed = ", including allowed ones" if any(each.allowed for each in results.anomalies if each.type == type_) else ""
    amount = f" on {keys}" if keys else f" ×{count:,}{mixed}" if count > 1 else ""
    # The count is of the type. Kinds are known only for the stored examples, so it must not be attached to one.
    return f"{name}; {type_}{amount}" if amount and name != type_ else name + amount


def _find_commonest_kind(results: Results, type_: str) -> str | None:
    kinds = Counter(anomaly.kind for anomaly in results.anomalies if anomaly.type == type_ and anomaly.kind)
    return max(kinds, key=lambda each: kinds[each], default=None)


def format_key_count(results: Results, type_: str) -> str:
    """Return how many keys have this type, as in `34 of 64 keys`, if keys are checked separately."""
    for checker in results.checkers.values():
        keys, count = (checker.get("facts") or {}).get("keys"), (checker.get("counts") or {}).get(type_, 0)
        # Each key has at most one such finding. Mention keys only if there are several.
        if type_ == "nonlinearizable" and isinstance(keys, int) and keys >= count > 0 < keys - 1:
            return (
                f"{count:,} of {keys:,} {'locks' if str(_find_commonest_kind(results, type_)).startswith(LOCK_ANOMALY_PREFIX) else 'keys'}"
            )
    return ""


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
    phrases = [_describe_clean_check(results), results.reason, *describe_lost_data(results)]
    yield "VALID", f"{results.path}: {'; '.join(filter(None, phrases))}"
    yield "final state", "; ".join(describe_complete_data(results.at_end))
    yield "tested", describe_system(results)
    yield "expected", describe_expected(results) if results.coverage and describe_model(results.expected) else ""
    allowed = ", ".join(f"{type_} ×{count:,}" for type_, count in results.counts.items() if type_ not in results.reason)
    yield "allowed", f"anomalies that were found, but are permitted here: {allowed}" if allowed else ""
    yield from _describe_coverage(results)
    yield NEXT_STEP_LABEL, advise_on_valid_run(results)


def _describe_clean_check(results: Results) -> str:
    """Return a sentence such as `no violation of linearizability was found in 1,104 operations`."""
    stats = results.checkers.get("stats", {}).get("facts") or {}
    ops, succeeded = stats.get("ops", 0), sum(counts["ok"] for counts in (stats.get("by_f") or {}).values())
    rules = f"the rule{'s' if len(results.rules) > 1 else ''} {format_name_list(results.rules)}" if results.rules else "the guarantees"
    amount = f" in {format_count(ops, 'operation')}" if ops else ""
    amount += f" ({succeeded:,} succeeded)" if "by_f" in stats and succeeded < ops else ""
    return f"no violation of {describe_checked(results) or name_guarantee(results.expected) or rules} was found{amount}"


def _describe_unknown(results: Results) -> Iterator[Part]:
    problem, hints = split_hints(results.reason, (checker.get("reason", "") for checker in results.checkers.values()))
    yield "UNKNOWN", f"{results.path}: {problem or 'no checker reached a verdict'}"
    # Only if the checkers of the history itself finished can it be said that they found nothing.
    checked = results.checkers.keys() - RUN_CHECKERS and RUN_CHECKERS.issuperset(list_undecided_checkers(results))
    if checked:
        yield "meaning", f"neither a pass nor a failure: {_describe_clean_check(results)}, but too little was tested to rely on that"
    yield "tested", describe_system(results)
    yield from _describe_coverage(results)
    yield NEXT_STEP_LABEL, hints or advise_on_unknown(results)


def _describe_coverage(results: Results) -> Iterator[Part]:
    """Yield the parts about the faults that a run was exposed to, and what they missed."""
    faults: dict[str, Any] = results.coverage.get("faults") or {}
    own = {kind: facts for kind, facts in faults.items() if not facts.get("only_other_services")}
    injected = [f"{kind} ×{facts['exercised']}" for kind, facts in own.items() if facts["possible"] and facts["exercised"]]
    if others := [f"{kind} ×{count}" for kind, facts in faults.items() if (count := facts.get("on_other_services"))]:
        injected = [f"{', '.join(injected) or 'none'} on the target, and {', '.join(others)} on other services"]
    phrases = ", ".join(injected) + (f" within {seconds:g} s" if (seconds := results.tested.get("seconds")) else "")
    primary_changes = (results.coverage.get("power") or {}).get("primary_changes")
    phrases += f"; the primary changed {format_times(primary_changes)}" if primary_changes else ""
    if results.coverage:
        yield (
            "faults",
            f"{phrases}; no other kind of fault was tested"
            if injected
            else "none is known to have affected the system"
            if faults
            else "none",
        )
    missed = [
        (
            kind,
            facts["why"]
            or (f"injected, but {describe_idle_fault(kind).observed}" if facts["in_place"] else "never verified to be in effect"),
        )
        for kind, facts in faults.items()
        if not facts["possible"] or not facts["exercised"]
    ]
    missed += [(each["name"], each["why"]) for each in results.coverage.get("out_of_reach") or ()]
    missed += list((results.coverage.get("apart") or {}).items())
    yield "not tested", format_exclusions(missed)
    if services := results.coverage.get("application"):
        scope = f"only the database: the application ({', '.join(services)}) got no requests and was not tested"
        yield "scope", f"{scope}; `splitbrain look` shows how to test it"
    yield "not exercised", "; ".join(results.coverage.get("not_exercised") or ())
    notes = [note for note in results.notes if note not in results.warnings and not note.startswith(INCOMPLETE_PREFIX)]
    yield "note", "; ".join([*notes, *(results.coverage.get("idle_lines") or ())])
