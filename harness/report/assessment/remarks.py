"""Writes what an assessment says besides its table and findings, as labelled and unescaped lines: gaps, alerts and commands."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.assessed_row import NOT_RECOVERED, find_main_cost, measure_longest_outage
from splitbrain.harness.check.assessment_rules import lacks_only_time
from splitbrain.harness.check.remedies import forced_stops
from splitbrain.harness.core.failures import get_expectation
from splitbrain.harness.core.failures.declaration import Expectation
from splitbrain.harness.core.protocols.failover_managers import FAILOVER_UNDECIDED, NO_FAILOVER
from splitbrain.harness.core.protocols.points import PLACES
from splitbrain.harness.core.records.row_events import MEASURED_WORKLOADS
from splitbrain.harness.core.settings.durations import widen_bound
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fix_steps import STEPS_LABEL
from splitbrain.harness.core.verdicts.fixes import Override
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.report.assessment.chores import describe_accepted_chores, describe_unchecked_chores, list_chore_lines
from splitbrain.harness.report.assessment.figures import describe_further_figures
from splitbrain.harness.report.assessment.findings import COST_LABEL, UNKNOWN_COST, locate_action
from splitbrain.harness.report.assessment.gaps import describe_accepted_gaps, list_gap_lines, list_gaps
from splitbrain.harness.report.assessment.rehearsal import describe_rehearsal
from splitbrain.harness.report.assessment.rows import (
    NOT_TESTED,
    format_seconds,
    get_assessed,
    ignores_new_primary,
    list_played,
    name_row,
    waits_for_node,
)
from splitbrain.harness.report.broken_containers import describe_broken_containers
from splitbrain.harness.report.episodes import describe_places
from splitbrain.harness.report.fault_costs import describe_accepted_loss
from splitbrain.harness.report.headline import REST_LABEL
from splitbrain.harness.report.outline import Part
from splitbrain.harness.report.summary import COPY_LABEL, NEXT_STEP_LABEL, SHOWN_ELSEWHERE, describe_standing, describe_system
from splitbrain.harness.store.accepted_rows import LOST_WRITE, OUTAGE_TYPES
from splitbrain.harness.store.assessed_rows import AssessedRow, RowFinding
from splitbrain.harness.store.assessment import EPISODES
from splitbrain.harness.store.assessment import Part as PlannedPart
from splitbrain.harness.store.results import Results

ACCEPT_LABEL, DOUBT_LABEL, TRY_LABEL = "to accept", "why unknown", "try the fix"
ACCEPT_HINT = "# to live with a finding, put its line in a TOML file\n# and run again with --accept FILE; a bound is optional"
TIMES_EXPLAINED = "the outage is how long no write succeeded, and the recovery counts from the failure's end"
MAX_CLAUSES = 3
FIGURE = re.compile(r"(?<![\w-])\d[\d.,]*")  # not a part of a name


def describe_method(results: Results) -> Iterator[Part]:
    """Yield what was done and to what, for a reader who has not seen the command."""
    if not results.assessment:
        return
    place = ", on a copy of your project" if "copy_of" in results.tested else ""
    if ways := sorted({str(own.tested["via"]) for own in results.parts.values() if own.tested.get("via")}):
        place += f", with the load through {' and '.join(ways)}"
    yield "how to read", [f"each failure was caused on purpose and alone{place}; {TIMES_EXPLAINED}"]


def describe_figures(results: Results) -> Iterator[Part]:
    """Yield the figures for which the table has no room."""
    yield "more figures", _collect(results, lambda row, own: [describe_further_figures(row, own)])


def describe_undecided(results: Results) -> Iterator[Part]:
    """Yield why rows have no verdict, and what is open in those that are invalid."""
    yield DOUBT_LABEL, _collect_doubts(results, _select_doubts, Reason.describe, _name_rows)


def list_main_doubts(results: Results) -> list[str]:
    """Return only the first doubt of each row, which the others mostly follow from."""
    return _collect_doubts(results, lambda row: _select_doubts(row)[:1], lambda reason: reason.headline, _count_rows)


def describe_scope(results: Results, is_brief: bool = False) -> Iterator[Part]:
    """Yield what qualifies the table's rows, and what they leave out. The brief form is for the screen."""
    assessed = get_assessed(results)
    yield "change", _describe_changes(results)
    yield REST_LABEL, _collect(results, _describe_remarks)
    yield "accepted", [*_collect(results, _describe_accepted), *describe_accepted_gaps(results), *describe_accepted_chores(results)]
    caches = [service for service in assessed.services if service.cache]
    yield "cache", [f"{cache.name} has {cache.cache}, so its losses fail nothing; with --max-loss 0s they do" for cache in caches]
    yield "hosts", list(dict.fromkeys(own.tested["hosts"] for own in results.parts.values() if "hosts" in own.tested))
    yield "failover", _describe_takeovers(results)
    yield "shutdown", _collect(results, _describe_forced_stops)
    yield NOT_TESTED, _describe_gaps(results, is_brief)
    yield "combinations", list(_describe_episodes(results))
    if results.valid is not False and not is_brief:
        yield "tested", list(dict.fromkeys(describe_system(results.parts[row.part]) for row in list_played(results)))
    yield "scope", _collect_standing(results, "scope")
    yield "note", [f'the accepted finding "{name}" did not occur' for name in assessed.unused]


def describe_alerts(results: Results) -> Iterator[Part]:
    """Yield what needs attention whatever the verdict is."""
    yield "cut short", [results.cut_short]
    yield "left broken", [_describe_broken_containers(results)]
    yield "left behind", [*_label_by_part(results, results.left_behind), *_collect_standing(results, "left behind")]
    yield "your data", _collect_standing(results, "your data")
    yield "warning", _label_by_part(results, [*results.warnings, *results.incomplete])


def _describe_broken_containers(results: Results) -> str:
    """A copy is removed, so only those of its containers matter that no row names."""
    if "copy_of" not in results.tested:
        return describe_broken_containers(results)
    named = {node for row in results.assessment for node in row.not_recovered}
    broken = {_name_by_service(name, own): problem for own in results.parts.values() for name, problem in own.broken_containers.items()}
    return describe_broken_containers(replace(results, broken_containers={name: broken[name] for name in broken if name not in named}))


def _name_by_service(text: str, part: Results) -> str:
    """Replace the names of a copy's containers, which differ in each fresh copy."""
    if "copy_of" not in part.tested:
        return text
    services = {container: part.names[node] for node, container in part.nodes.items()}
    return re.sub(r"[\w-]+", lambda word: services.get(word[0], word[0]), text)


def describe_advice(results: Results) -> Iterator[Part]:
    """Yield how to apply and try the fixes, and how to accept the findings instead."""
    rows = list_played(results)
    failed = [row for row in rows if row.valid is False]
    override = get_assessed(results).override
    if override is not None and (failed or any(row.risks or row.cures for row in rows)):
        yield from _describe_further_fixes(results, override)
        yield from describe_rehearsal(results)
        yield from describe_usage(override)
        yield "its options", list(_explain_client_options(results, override.command))
    yield NEXT_STEP_LABEL, list_hints(results)
    yield COPY_LABEL, _collect_standing(results, COPY_LABEL)[:1]
    if lines := [*list_accept_lines(results, failed), *list_chore_lines(results), *list_gap_lines(results)]:
        yield ACCEPT_LABEL, [*lines, *ACCEPT_HINT.splitlines(), _describe_remaining_doubts(failed)]


def list_hints(results: Results) -> list[str]:
    """Return what would settle the doubts and gaps, each once."""
    rows = [row for row in list_played(results) if not lacks_only_time(row)]
    hints = [label_nodes(reason.hint, results.parts[row.part].names) for row in rows for reason in row.reasons]
    hints += [doubt.reason.hint for doubt in list_gaps(results)]
    return list(dict.fromkeys(filter(None, hints)))


def describe_usage(override: Override) -> Iterator[Part]:
    """Yield how to apply the override, and how to try it."""
    yield "caution", override.cautions
    yield STEPS_LABEL, override.list_step_lines()
    yield TRY_LABEL, [_quote_command(override.command)]


def _describe_remaining_doubts(failed: Sequence[AssessedRow]) -> str:
    """Return a comment on the rows that their lines for --accept would only make unknown, or ""."""
    names = list(dict.fromkeys(row.failure for row in failed if row.reasons and row.failure != EPISODES))
    if not names:
        return ""
    words = ",".join(f"-{name}" for name in names)
    return f"# the verdict is then UNKNOWN, unless you leave out what is unknown: --nemesis {words}"


def _describe_further_fixes(results: Results, override: Override) -> Iterator[Part]:
    """Yield the settings that would lose the same writes once the fixes are made, unless a finding has them."""
    advised = {fix.action for row in list_played(results) for fix in (*row.cures, *row.risks)}
    advised.update(fix.action for fix in results.fixes)
    for action in (*override.applied, *override.unapplied):
        if action not in advised:
            yield "further fix", [f"{action}{locate_action(action, override)}"]
            yield COST_LABEL, [override.costs.get(action, UNKNOWN_COST)]


def _explain_client_options(results: Results, command: str) -> Iterator[str]:
    """Say what the options of the clients' fixes are for, since the user cannot put them into any project."""
    options = dict.fromkeys(option for fix in (*results.fixes, *results.cures) if fix.client for option in fix.options)
    if used := [f"-o {option}" for option in options if option in command]:
        yield f"with {' '.join(used)}, the test's own clients behave as the fix for clients asks; you must still change yours"


def _collect(results: Results, describe: Callable[[AssessedRow, Results], Iterable[str]]) -> list[str]:
    """Return each sentence about any row once, after the failures that it is about."""
    rows_by_sentence: dict[tuple[str, str], list[AssessedRow]] = {}
    for row in list_played(results):
        own = results.parts[row.part]
        for sentence in dict.fromkeys(filter(None, describe(row, own))):
            rows_by_sentence.setdefault((row.service, label_nodes(sentence, own.names)), []).append(row)
    return [f"{_name_rows(results, rows)}: {sentence}" for (_, sentence), rows in rows_by_sentence.items()]


def _collect_doubts(
    results: Results,
    select: Callable[[AssessedRow], Sequence[Reason]],
    identify: Callable[[Reason], str],
    name_rows: Callable[[Results, Sequence[AssessedRow]], str],
) -> list[str]:
    """Return each cause once, with the figures of its first row. Two are the same if `identify` differs only in figures."""
    alike: dict[tuple[str, str], list[tuple[AssessedRow, str]]] = {}
    for row in list_played(results):
        names = results.parts[row.part].names
        for reason in select(row):
            alike.setdefault((row.service, FIGURE.sub("", identify(reason))), []).append((row, label_nodes(reason.describe(), names)))
    sentences = []
    for group in alike.values():
        rows = list({row.part: row for row, _ in group}.values())
        example = "" if len({sentence for _, sentence in group}) == 1 else "for example, "
        sentences.append(f"{name_rows(results, rows)}: {example}{group[0][1]}")
    return sentences


def _count_rows(results: Results, rows: Sequence[AssessedRow]) -> str:
    """Return the first of some rows as a clause, and how many follow."""
    others = f", and {format_count(len(rows) - 1, 'more failure')}" if len(rows) > 1 else ""
    return name_row(results, rows[0]) + others


def _name_rows(results: Results, rows: Sequence[AssessedRow]) -> str:
    """Return some rows of one service as clauses, or by their shorter names if they are many."""
    first, *others = rows
    if len(rows) <= MAX_CLAUSES:
        return ", or ".join([name_row(results, first), *(row.says for row in others)])
    return _add_service(results, first.service, ", ".join(row.failure for row in rows))


def _add_service(results: Results, service: str, text: str) -> str:
    return f"{service}: {text}" if len(get_assessed(results).services) > 1 else text


def _collect_standing(results: Results, label: str) -> list[str]:
    """Return what any part says under this label, in the order of the rows."""
    parts = [results.parts[row.part] for row in list_played(results)]
    return list(dict.fromkeys(label_nodes(text, own.names) for own in parts if (text := describe_standing(own).get(label))))


def _label_by_part(results: Results, sentences: Iterable[str]) -> list[str]:
    """Name the nodes in each sentence as its own part does: n1 is another node in each service."""
    labelled = []
    for sentence in sentences:
        sources = [own for own in results.parts.values() if sentence in (*own.warnings, *own.left_behind)]
        labelled += [label_nodes(_name_by_service(sentence, own), own.names) for own in sources]
        if not sources:  # it is about the time between two parts, so it can name only containers
            labelled.append(reduce(_name_by_service, results.parts.values(), sentence))
    return list(dict.fromkeys(labelled))


def _describe_changes(results: Results) -> list[str]:
    """Say what the override of --apply has replaced. The row of each service has applied the same one."""
    sentences = []
    for own in results.parts.values():
        if change := own.tested.get("applied"):
            deeds = [f"recreated {', '.join(change.get('recreated', ())) or 'no container'}"]
            if added := change.get("added"):
                deeds.append(f"added {', '.join(added)}")
            steps = f", in {format_count(change['steps'], 'step')} of its own" if change.get("steps") else ""
            refusal = "; before those, Compose refused a plain `up`, and touched no container" if change.get("refused_up") else ""
            sentences.append(f"{change['file']} {' and '.join(deeds)}{steps}{refusal}")
    return list(dict.fromkeys(sentences))


def _select_doubts(row: AssessedRow) -> Sequence[Reason]:
    """Return why a row has no verdict. Remarks that a valid row may have too would bury that."""
    if lacks_only_time(row):
        return []
    decisive = [reason for reason in row.reasons if reason.code not in SHOWN_ELSEWHERE]
    return decisive if decisive or row.valid is False else row.reasons


def _describe_remarks(row: AssessedRow, own: Results) -> list[str]:
    """Return what qualifies a valid part, without the details, which differ between the rows."""
    if own.valid is not True:
        return []
    return [reason.headline for reason in own.list_reasons() if reason.code not in SHOWN_ELSEWHERE]


def _describe_forced_stops(row: AssessedRow, own: Results) -> list[str]:
    """Return the shutdowns that ended with a kill, unless a warning tells of them with their cause."""
    is_told = any(cure.mechanism == forced_stops.MECHANISM for cure in row.cures)
    return [] if is_told else list(own.coverage.get("forced_stops", ()))


def _describe_accepted(row: AssessedRow, own: Results) -> Iterator[str]:
    yield describe_accepted_loss(own)
    yield from (f"{finding.type} ×{finding.count:,} ({finding.accepted})" for finding in row.findings if finding.accepted)


def _describe_gaps(results: Results, is_brief: bool) -> list[str]:
    """Return all that was not tested, the most serious first. In the brief form, what is usual shares a sentence."""
    omitted = [part for part in get_assessed(results).not_played if not part.is_missing and part.failure != EPISODES]
    withheld = _describe_omissions(results, [part for part in omitted if part.obstacle])
    others = [part for part in omitted if not part.obstacle]
    usual = [*_describe_omitted_episodes(results, is_brief), *_describe_unread(results)]
    is_chosen = any("--nemesis" in part.not_played for part in others)  # then the user may miss a row that they have named
    if is_brief and others and not is_chosen:
        usual.append(f"{format_count(len(others), 'failure')}, as not applicable (--details says why)")
    else:
        usual += _describe_omissions(results, others)
    return [*_describe_untested(results), *withheld, *describe_unchecked_chores(results), *(["; ".join(usual)] if is_brief else usual)]


def _describe_omissions(results: Results, parts: Sequence[PlannedPart]) -> Iterator[str]:
    """Name these failures with their reasons, in one sentence for each service."""
    names: dict[str, dict[str, list[str]]] = {}
    for part in parts:
        names.setdefault(part.service, {}).setdefault(part.not_played, []).append(part.failure)
    for service, by_reason in names.items():
        sentence = "; ".join(f"{', '.join(failures)} ({reason})" for reason, failures in by_reason.items())
        if len(by_reason) > 1:  # the screen may have room only for the beginning
            sentence = f"{sum(map(len, by_reason.values()))} failures: {sentence}"
        yield _add_service(results, service, sentence)


def _describe_omitted_episodes(results: Results, is_brief: bool) -> Iterator[str]:
    for part in get_assessed(results).not_played:
        if part.failure == EPISODES:
            why = "" if is_brief and not part.is_missing else f" ({part.not_played})"
            yield _add_service(results, part.service, f"several faults at once{why}")


def _describe_unread(results: Results) -> Iterator[str]:
    """Name the services whose column of anomalies says nothing about reads."""
    for service in get_assessed(results).services:
        rows = [row for row in results.assessment if row.service == service.name]
        if rows and all(row.stale_reads is None for row in rows):
            yield _add_service(results, service.name, f"stale reads ({_explain_unread(results.parts[rows[0].part])})")


def _explain_unread(own: Results) -> str:
    workload = own.tested.get("workload")
    if workload and workload not in MEASURED_WORKLOADS:
        return f"the workload {workload} does not measure them"
    return "the load has no read that could show one"


def _describe_untested(results: Results) -> list[str]:
    """Name the services that got no rows, with one sentence for each reason."""
    names: dict[str, list[str]] = {}
    for service in get_assessed(results).untested:
        names.setdefault(service.why, []).append(service.name)
    return [f"{', '.join(services)}: {why}" for why, services in names.items()]


def _describe_takeovers(results: Results) -> list[str]:
    """Say where nothing takes over by design, and where nothing did although it should."""
    by_design = {service.name: service.no_takeover for service in get_assessed(results).services if service.no_takeover}
    for row in results.assessment:
        if row.new_primary:  # what was seen overrules what was expected
            by_design.pop(row.service, None)

    def describe(row: AssessedRow, own: Results) -> list[str]:
        is_explained = row.service in by_design and get_expectation(row.failure) is Expectation.TAKEOVER
        return [] if is_explained else [_describe_missed_takeover(row, own)]

    return [*(f"nothing takes over in {name}: {why}" for name, why in by_design.items()), *_collect(results, describe)]


def _describe_missed_takeover(row: AssessedRow, own: Results) -> str:
    cost = find_main_cost(own)
    if cost is None or row.fault_s is None or own.cut_short:
        return ""
    if NO_FAILOVER in own.broken or any(reason.code == FAILOVER_UNDECIDED for reason in row.reasons):  # those say it
        return ""
    absence = f"in the {format_seconds(row.fault_s)} that it was away"
    if get_expectation(row.failure) is Expectation.TAKEOVER and cost.primaries and not row.new_primary:
        return f"no other node was seen to take over {absence}"
    if not waits_for_node(row) or get_expectation(row.failure) is Expectation.REDEPLOY:  # nothing had the time to take over
        return ""
    if ignores_new_primary(row):  # a warning says it
        return ""
    if row.new_primary:
        return f"writes did not resume {absence}, although {row.new_primary} became primary"
    return f"writes did not resume {absence}"


def _describe_episodes(results: Results) -> Iterator[str]:
    assessed = get_assessed(results)
    for row in assessed.episodes:
        facts = results.parts[row.part].coverage.get("episodes") or {}
        played = set(facts.get("played", ()))
        total = len({*played, *facts.get("unplayed", ()), *facts.get("left_out", ())})
        sentence = f"{row.service} then got {len(played)} of {total} combinations of faults"
        if lacks_only_time(row):
            sentence += ", which found nothing, but were too short for a verdict"
        elif row.valid is True and not row.findings:
            sentence += ", which found nothing else" if row.lost else ", which found nothing"
        if "needed_s" in facts:
            sentence += f"; --nemesis default --time-limit {facts['needed_s']} plays all"
        yield sentence
        own = results.parts[row.part]
        if places := describe_places(own.coverage):
            yield f"{row.service}: {places}"
        else:
            yield from (f"{row.service}: there was {each.says}: {each.step}" for each in own.unreached if each.code == PLACES)


def _quote_command(command: str) -> str:
    """Return a stored command such that a shell would run nothing else. The folder may be somebody else's."""
    try:
        words = shlex.split(command)
    except ValueError:
        return ""
    return shlex.join(words) if words[:2] == ["splitbrain", "run"] else ""


def list_accept_lines(results: Results, rows: Sequence[AssessedRow]) -> Iterator[str]:
    """Yield the line that accepts each finding that fails these rows. A row and its first try share it, since TOML allows a key once."""
    for name in dict.fromkeys(finding.name for row in rows for finding in row.findings if finding.fails):
        tries = [(finding, row) for row in list_played(results) for finding in row.findings if finding.name == name]
        bounds = [_suggest_bound(finding, row, results.parts[row.part]) for finding, row in tries]
        bound = max(filter(None, bounds)).text if all(bounds) else ""
        value = f'{{ reason = "YOUR REASON", {bound} }}' if bound else '"YOUR REASON"'
        yield f"accept.{json.dumps(name, ensure_ascii=False)} = {value}"


class _Bound(NamedTuple):
    size: float
    text: str


def _suggest_bound(finding: RowFinding, row: AssessedRow, own: Results) -> _Bound | None:
    """Return a bound that this run keeps, or None if the finding's size depends only on the load."""
    is_lost_everywhere = not any(counts.on_some_nodes for counts in own.at_end)
    if finding.type == LOST_WRITE and row.loss_s is not None and is_lost_everywhere:
        return _Bound(row.loss_s, f'max_loss = "{widen_bound(row.loss_s)}s"')
    if finding.type in OUTAGE_TYPES and (down_s := measure_longest_outage(own)) is not None:
        return _Bound(down_s, f'max_outage = "{widen_bound(down_s)}s"')
    return _Bound(finding.count, f"max_count = {finding.count}") if finding.type == NOT_RECOVERED else None
