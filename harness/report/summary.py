"""Summarizes a verdict in a few lines: what happened to the data, which guarantee that breaks, when, and what else happened then.

The terminal and the pages show this text first, for a reader with 30 seconds. It is built from `Results` alone and decides nothing. It has
at most MAX_LINES lines, plus those labelled in ALWAYS_SHOWN.
"""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Iterator
from typing import Any

from splitbrain.harness.check.final_state import describe_complete_data, describe_losses
from splitbrain.harness.check.final_wait import describe_final_wait, get_expired_limit_s
from splitbrain.harness.clusters.backends.damaged_files import DAMAGE_REMAINS, format_damaged_files
from splitbrain.harness.core.aliases import format_exclusions, format_name_list
from splitbrain.harness.core.util.formatting import escape_line, format_count, format_times
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdict import Anomaly
from splitbrain.harness.report.cause import LOCK_ANOMALY_PREFIX, LOG_LABEL, describe_cause, describe_multiple_primaries, needs_no_fault
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.report.meanings import describe_anomaly, describe_anomaly_type, describe_model
from splitbrain.harness.report.panels.commands import summarize_commands
from splitbrain.harness.store.results import INCOMPLETE_PREFIX, Results

MAX_OPTION_CHARS = 80  # characters of an option's value
WIDTH, MAX_VERDICT_LINE_CHARS = 118, 150
MAX_LINES = 9  # a run's text has three more, with the commands that show it again
LABEL_COLUMNS = 16  # columns before the text
MAX_SENTENCES = 3  # about lost data
SEVERITY_ORDER = ("lost-write", "lost-update", "dirty-update", "G1a", "G0", "duplicate-elements")  # types that a reader should see first
SHORTEN_ORDER = ("also", "logged", "example", "still holds", "tested", "missed", "note", "ran", "meanwhile")  # what is shortened first
ALWAYS_SHOWN = (
    "cut short",
    "two primaries",
    "not exercised",
    "final wait",
    "warning",
    "left",
)  # never shortened or wrapped, since they may contain a command
RUN_ID = re.compile(r"\d{8}T\d{6}-.*-([0-9a-f]{6})$")  # at the end of its folder's name
STALE_READ_TYPES = frozenset({"stale-read", "nonlinearizable"})  # types about stale reads, if these are not allowed


def format_summary(results: Results) -> list[str]:
    """Return the summary lines, shortening or dropping the least important parts to fit. `--details` shows everything."""
    paragraphs = {label: _wrap_paragraph(label, text) for label, text in build_summary_parts(results)}
    always_shown = [line for label in ALWAYS_SHOWN for line in paragraphs.pop(label, [])]
    shorten_first = [] if results.tested.get("options") else ["tested"]  # without options, this part is the least informative
    # First cut paragraphs down to one line, in order of importance. Drop them entirely only if that is not enough.
    for min_lines in (1, 0):
        for label in (*shorten_first, *SHORTEN_ORDER):
            lines = paragraphs.get(label, [])
            if (too_many := sum(map(len, paragraphs.values())) - MAX_LINES) > 0 and len(lines) > min_lines:
                paragraphs[label] = lines[: max(min_lines, len(lines) - too_many)]
                paragraphs[label][-1:] = [f"{line} …" for line in paragraphs[label][-1:]]
    return [line for lines in paragraphs.values() for line in lines][:MAX_LINES] + always_shown


def build_summary_parts(results: Results) -> list[tuple[str, str]]:
    """Return the summary as (label, text) pairs, using the user's node names. The first label is the verdict."""
    parts: list[tuple[str, str]] = []
    failures: list[str] = []
    for describe in (
        _describe_valid if results.valid is True else _describe_invalid if results.valid is False else _describe_unknown,
        _describe_run,
    ):
        with isolate_failure("a line of the summary", results.path) as failed:
            for part in describe(results):  # those before a failure are kept
                parts.append(part)
        failures += failed
        parts = parts or [_build_fallback_verdict(results)]
    notes = [note for note in results.notes if note.startswith(INCOMPLETE_PREFIX)]
    parts.append(("warning", "; ".join([*results.warnings, *notes, *failures])))
    run_id = RUN_ID.search(results.path)  # a run's keys start with its id, which is noise here
    renamed_parts = [
        (label, text if label == LOG_LABEL else label_nodes(text.replace(f"{run_id[1]}-", "") if run_id else text, results.nodes))
        for label, text in parts
        if text
    ]
    return [(label, escape_line(text)) for label, text in renamed_parts]


def _build_fallback_verdict(results: Results) -> tuple[str, str]:
    label = "VALID" if results.valid is True else "INVALID" if results.valid is False else "UNKNOWN"
    return label, f"{results.path}: {results.reason or ', '.join(results.broken) or 'see results.json'}"


def _describe_run(results: Results) -> Iterator[tuple[str, str]]:
    """Yield the parts that a run's summary has regardless of its verdict. Parts with an empty text are dropped later."""
    yield "cut short", "" if results.valid is not False and "cut short" in results.reason else results.cut_short
    yield "left", _describe_leftovers(results)
    yield "two primaries", describe_multiple_primaries(results.several_primaries)
    yield "final wait", "; ".join(describe_final_wait(results.final_reads)) if get_expired_limit_s(results.final_reads) is not None else ""
    yield "ran", "; ".join(summarize_commands(results.coverage.get("commands") or ()))


def _wrap_paragraph(label: str, text: str) -> list[str]:
    """Wrap a text after its label. The verdict starts at the margin, and stays on one line unless it is very long."""
    prefix = f"{label:<9}" if label.isupper() else format_labelled(label)
    if label in ALWAYS_SHOWN or (label.isupper() and len(text) < MAX_VERDICT_LINE_CHARS):
        return [prefix + text]
    lines = textwrap.wrap(text, WIDTH, initial_indent=prefix, subsequent_indent=" " * len(prefix), break_on_hyphens=False)
    return [escape_line(line) for line in lines]


def format_labelled(label: str, text: str = "") -> str:
    """Format an indented, labelled line for below the verdict."""
    return f"  {label:<{LABEL_COLUMNS - 2}}{text}"


def _describe_invalid(results: Results) -> Iterator[tuple[str, str]]:
    # The first line names the worst finding: lost data if there is any, else the most severe type. The rest go under
    # "also".
    lost = describe_lost_data(results)
    types = results.broken or sorted(results.counts) or sorted({anomaly.type for anomaly in results.anomalies})
    types = sorted(types, key=lambda type_: SEVERITY_ORDER.index(type_) if type_ in SEVERITY_ORDER else len(SEVERITY_ORDER))
    builtin_types = [type_ for type_ in types if type_ not in results.meanings]
    # The sentences about lost data already describe these types.
    covered_types = [
        type_
        for type_ in builtin_types
        if lost and (type_ == "lost-write" or (_find_commonest_kind(results, type_) or type_) == "stale-read")
    ]
    others = [type_ for type_ in types if type_ not in covered_types]
    phrases = [_describe_type(results, type_) + _format_transaction_count(results, type_) for type_ in others[:1]] or [
        results.reason or "a checker rejected it"
    ]
    headline, also = (lost, others) if lost else (phrases, others[1:])
    names = (
        f" ({', '.join(type_ if type_ == 'lost-write' else _format_name(results, type_) for type_ in covered_types)})"
        if covered_types
        else ""
    )
    yield "INVALID", f"{results.path}: {'; '.join(headline[:MAX_SENTENCES])}{names}"
    if not any(counts.on_no_node or counts.on_some_nodes for counts in results.at_end):
        yield "at the end", "; ".join(describe_complete_data(results.at_end)).replace(" at the end", "")
    yield "tested", _describe_system(results)
    only_user_rules = all(type_ in results.meanings for type_ in types) and not results.not_  # these findings say nothing about a model
    yield "expected", "" if types and only_user_rules else _format_model(results.expected)
    yield "still holds", "; ".join(map(_format_model, results.holds))
    also = sorted(also, key=lambda type_: -results.counts.get(type_, 0))
    yield (
        "also",
        ", ".join([*(_describe_type(results, type_) for type_ in also[:1]), *(_format_name(results, type_) for type_ in also[1:])]),
    )
    yield from describe_cause(results)
    yield "known", results.known.about if results.known is not None else ""
    yield (
        "assumed",
        "; ".join(dict.fromkeys(says.removeprefix("assumes that ") for anomaly in results.anomalies for says in anomaly.rests_on)),
    )
    if results.anomalies and not lost:
        example = _choose_example(results, types[0])
        yield "example", _shorten_message(example, as_written=example.type in results.meanings)


def _format_model(model: str) -> str:
    """Return a model's name with its description, as in `serializable: transactions take effect one after the other, in some order`."""
    clause = describe_model(model) or describe_model(model.removeprefix("strong-"))
    return f"{model}: {clause}" if clause else model


def _describe_system(results: Results) -> str:
    """Describe the tested system, as in `redis 7.0.15 with persistence=none; workload set, 3 nodes`."""
    tested = results.tested
    if not tested:
        return ""
    system = " ".join([tested["target"], *sorted(set(results.versions.values()))[:2]])
    option_texts = {name: str(value) for name, value in tested["options"].items()}
    short = (
        f"{name}={text if len(text) <= MAX_OPTION_CHARS else f'{text[: MAX_OPTION_CHARS - 1]}…'}" for name, text in option_texts.items()
    )
    options = ", ".join(short) or ("the settings that it has" if results.nodes else "its default options")
    serving = f", {tested['serving']} of them with clients" if "serving" in tested else ""
    return f"{system} with {options}; workload {tested['workload']}, {format_count(tested['nodes'], 'node')}{serving}"


def _choose_example(results: Results, worst_type: str) -> Anomaly:
    """Return the violation whose time the summary reports, or else one of the worst type."""
    timed_example, violations = results.example, [each for each in results.anomalies if not each.allowed]
    if timed_example is None or needs_no_fault(timed_example):
        return next((each for each in violations if each.type == worst_type), results.anomalies[0])
    same = (each for each in violations if (each.type, each.kind, each.key) == (timed_example.type, timed_example.kind, timed_example.key))
    return next(same, results.anomalies[0])


def describe_lost_data(results: Results) -> list[str]:
    """Return sentences about data that is lost, missing on some nodes, or was seen late, worst first."""
    return describe_losses(results.at_end, get_expired_limit_s(results.final_reads), late=not STALE_READ_TYPES.isdisjoint(results.broken))


def _describe_type(results: Results, type_: str) -> str:
    """Describe an anomaly type, as in `a read returned a value that had been overwritten (stale-read, on 34 of 64 keys)`."""
    kind = _find_commonest_kind(results, type_)
    matching = [anomaly for anomaly in results.anomalies if anomaly.type == type_ and kind in (None, anomaly.kind)]
    # Prefer an anomaly that is not explained by a failed write, since that has its own description.
    representative = min(matching, key=lambda anomaly: bool(anomaly.failed), default=Anomaly(type_, "", kind=kind))
    phrases, name = describe_anomaly(representative, results.meanings), _format_name(results, type_)
    if not phrases and type_ in results.meanings:
        phrases = textwrap.shorten(representative.message, WIDTH, placeholder=" …")
    return f"{phrases} ({name})" if phrases else name


def _format_transaction_count(results: Results, type_: str) -> str:
    """Return a suffix such as ` in 2,827 transactions`, if the checker counted them."""
    facts = [checker.get("facts") or {} for checker in results.checkers.values() if type_ in (checker.get("counts") or {})]
    return next((f" in {each['txns']:,} transactions" for each in facts if each.get("txns")), "")


def _format_name(results: Results, type_: str) -> str:
    """Return an anomaly's name and count, as in `stale-read, on 34 of 64 keys` or `G2-item ×12`."""
    count, kind = results.counts.get(type_, 0), _find_commonest_kind(results, type_)
    name = kind if type_ == "nonlinearizable" and kind and describe_anomaly_type(type_, kind) else type_
    mixed = ", allowed ones included" if any(each.allowed for each in results.anomalies if each.type == type_) else ""
    return name + (format_key_count(results, type_) or (f" ×{count:,}{mixed}" if count > 1 else ""))


def _find_commonest_kind(results: Results, type_: str) -> str | None:
    kinds = Counter(anomaly.kind for anomaly in results.anomalies if anomaly.type == type_ and anomaly.kind)
    return max(kinds, key=lambda each: kinds[each], default=None)


def format_key_count(results: Results, type_: str) -> str:
    """Return a suffix such as `, on 34 of 64 keys`, if keys are checked separately."""
    for checker in results.checkers.values():
        keys, count = (checker.get("facts") or {}).get("keys"), (checker.get("counts") or {}).get(type_, 0)
        # Each key has at most one such finding. Mention keys only if there are several.
        if type_ == "nonlinearizable" and isinstance(keys, int) and keys >= count > 0 < keys - 1:
            return (
                f", on {count:,} of {keys:,} "
                f"{'locks' if str(_find_commonest_kind(results, type_)).startswith(LOCK_ANOMALY_PREFIX) else 'keys'}"
            )
    return ""


def _shorten_message(anomaly: Anomaly, as_written: bool = False) -> str:
    """Return an anomaly's message, shortened and without operation indices and full transactions, which `explain` shows."""
    text = " ".join(re.sub(r" \(#\d+(-#\d+)?\)|T\d+ = \(.*?\) by process \S+, #\d+(–#\d+)?\. ", "", anomaly.message).split())
    return textwrap.shorten(anomaly.message if as_written else text, 3 * (WIDTH - LABEL_COLUMNS) - 6, placeholder=" …")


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
            f"the primary is {format_name_list(primary_change['now'])} now, and was {format_name_list(primary_change['before'])}: a "
            "failover stays when "
            "its fault is over"
        )
    return "; ".join([*results.left_behind, *phrases])


def _describe_valid(results: Results) -> Iterator[tuple[str, str]]:
    ops = (results.checkers.get("stats", {}).get("facts") or {}).get("ops", 0)
    rules = f"the rule{'s' if len(results.rules) > 1 else ''} {format_name_list(results.rules)}" if results.rules else "what was promised"
    phrases = [f"no violation of {results.expected or rules} was found" + (f" in {format_count(ops, 'operation')}" if ops else "")]
    phrases += [results.reason] if results.reason else []
    yield "VALID", f"{results.path}: {'; '.join([*phrases, *describe_complete_data(results.at_end), *describe_lost_data(results)])}"
    yield from _describe_coverage(results)


def _describe_unknown(results: Results) -> Iterator[tuple[str, str]]:
    yield "UNKNOWN", f"{results.path}: {results.reason or 'no checker could tell'}"
    yield from _describe_coverage(results)


def _describe_coverage(results: Results) -> Iterator[tuple[str, str]]:
    """Yield the parts about the faults that a run was exposed to, and what they missed."""
    faults: dict[str, Any] = results.coverage.get("faults") or {}
    injected = [f"{kind} ×{facts['exercised']}" for kind, facts in faults.items() if facts["possible"] and facts["exercised"]]
    phrases = ", ".join(injected) + (f" within {seconds:g} s" if (seconds := results.tested.get("seconds")) else "")
    primary_changes = (results.coverage.get("power") or {}).get("primary_changes")
    phrases += f"; the primary changed {format_times(primary_changes)}" if primary_changes else ""
    yield "tried", f"{phrases}; no other kind of fault" if injected else "normal operation; no fault" if results.coverage else ""
    yield "tested", _describe_system(results)
    missed = [
        (kind, facts["why"] or ("no effect was measured" if facts["in_place"] else "never in place"))
        for kind, facts in faults.items()
        if not facts["possible"] or not facts["exercised"]
    ]
    missed += [(each["name"], each["why"]) for each in results.coverage.get("out_of_reach") or ()]
    missed += list((results.coverage.get("apart") or {}).items())
    yield "missed", format_exclusions(missed)
    yield "not exercised", "; ".join(results.coverage.get("not_exercised") or ())
    notes = [note for note in results.notes if note not in results.warnings and not note.startswith(INCOMPLETE_PREFIX)]
    yield "note", "; ".join([*notes, *(results.coverage.get("idle_lines") or ())])
