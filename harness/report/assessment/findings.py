"""Groups the symptoms of all rows by their cause, and tells each cause once: what happened, why, the fix, and its cost.

Symptoms have one cause if they have the same fix. Fixes that explain exactly the same symptoms share a finding.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.remedies import shared_data
from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.node_labels import LOGGED_MARKER, Names, label_nodes, split_quoted_output
from splitbrain.harness.core.verdicts.fixes import Fix, Override
from splitbrain.harness.report.assessment.headline import name_harms
from splitbrain.harness.report.assessment.losses import rank_loss
from splitbrain.harness.report.assessment.quotes import find_shape, tell_quotes
from splitbrain.harness.report.assessment.rehearsal import WITHDRAWN, list_withdrawn
from splitbrain.harness.report.assessment.rows import format_seconds, get_assessed, ignores_new_primary, list_played
from splitbrain.harness.report.assessment.symptoms import NO_HARM_YET, Harm, Symptom, list_symptoms
from splitbrain.harness.report.outline import Part
from splitbrain.harness.store.assessed_rows import AssessedChore, AssessedRow
from splitbrain.harness.store.assessment import EPISODES
from splitbrain.harness.store.results import Results

WHAT_LABEL, WHY_LABEL, COST_LABEL = "what happened", "why", "cost of fix"
PROJECT_FIX_LABEL, CLIENT_FIX_LABEL, NO_FIX_LABEL = FIX_LABELS = "project fix", "client fix", "fix"
NEW_LINES_LABEL, MAX_NEW_LINES = "new in logs", 3
UNKNOWN_CAUSE = "not known: no setting, answer or log line of this run is a cause that Splitbrain knows"
UNKNOWN_FIX = "none is known; `splitbrain explain` shows the evidence"
UNKNOWN_COST = "not known"
FOLLOW_PRIMARY = "find out why writes did not move to the new primary: look at its log, and at the clients' timeouts and any proxy"
UNKNOWN_ERROR_FIX = "none is known; look whether the original logs this too"
NOT_PROVOKED = "nothing yet: none of the failures provokes this"
WARNING_TITLES = {
    Harm.LOSS: "loses writes",
    Harm.SPLIT_BRAIN: "has two primaries at once",
    Harm.LEFT_DOWN: "needs a restart by hand",
    Harm.OUTAGE: "stops taking writes",
    Harm.FORCED_STOP: "is killed instead of shut down",
    Harm.RISK: "is at risk of losing data",
}


class ToldFinding(NamedTuple):
    """A finding in unescaped text. Its `label` is `finding N` if it makes the verdict invalid, and otherwise `warning N`.

    `fixes` are those that its `parts` tell, and `names` are the user's names for the nodes in their actions.
    """

    label: str
    title: str
    fails: bool
    parts: list[Part]
    fixes: Sequence[Fix] = ()
    names: Names = MappingProxyType({})


@dataclass
class _Cause:
    """Some symptoms of one service, and the fixes that they share. A risk that no row provokes has no symptoms.

    `chores` have failed with a line that one of the fixes quotes.
    """

    service: str
    symptoms: list[Symptom]
    fixes: list[Fix]
    names: Names
    chores: list[AssessedChore] = field(default_factory=list)

    @property
    def fails(self) -> bool:
        return any(symptom.fails for symptom in self.symptoms)

    def count_worse_symptoms(self, fix: Fix) -> int:
        """Return how many symptoms come before the first that this fix explains."""
        reasons = [{(each.action, each.mechanism) for each in symptom.fixes} for symptom in self.symptoms]
        return next((count for count, own in enumerate(reasons) if (fix.action, fix.mechanism) in own), len(reasons))

    @property
    def is_shared_data(self) -> bool:
        return any(fix.mechanism == shared_data.MECHANISM for fix in self.fixes)


def tell_findings(results: Results) -> list[ToldFinding]:
    """Return the findings, the worst first. Those that fail nothing follow as warnings."""
    causes = _list_causes(results)
    for cause in causes:
        cause.symptoms.sort(key=lambda symptom: _rank(symptom, results), reverse=True)
        cause.fixes.sort(key=cause.count_worse_symptoms)  # one action may have another reason in each row
    causes.sort(key=lambda cause: (cause.is_shared_data, [_rank(symptom, results) for symptom in cause.symptoms]), reverse=True)
    chores = _tell_chores(results, causes)
    told = [_tell(cause, results) for cause in causes]
    failing = [finding for finding in (*told, *chores) if finding.fails]
    others = [finding for finding in (*chores, *told) if not finding.fails]
    quoted = _list_quoted_shapes(line for finding in (*told, *chores) for _, lines in finding.parts for line in lines)
    others += [_tell_error(error) for error in get_assessed(results).errors if quoted.isdisjoint(map(find_shape, error.lines))]
    return [
        *(finding._replace(label=f"finding {number}") for number, finding in enumerate(failing, 1)),
        *(finding._replace(label=f"warning {number}") for number, finding in enumerate(others, 1)),
    ]


def _rank(symptom: Symptom, results: Results) -> tuple[float, ...]:
    """Return a key that is greater for a worse symptom."""
    row = symptom.row
    size = rank_loss(row, results.parts[row.part]) if symptom.harm is Harm.LOSS else ()
    return symptom.fails, -symptom.harm, *size


def _list_causes(results: Results) -> list[_Cause]:
    explained: dict[tuple[str, str], _Cause] = {}  # by service and action
    unexplained: dict[tuple[str, Harm, str], _Cause] = {}  # by service, harm and hint
    for row in list_played(results):
        own = results.parts[row.part]
        for symptom in _add_stall(list_symptoms(row, own), row):
            symptom.says, symptom.hint = label_nodes(symptom.says, own.names), label_nodes(symptom.hint, own.names)
            if not symptom.fixes:
                cause = unexplained.setdefault((row.service, symptom.harm, symptom.hint), _Cause(row.service, [], [], own.names))
                cause.symptoms.append(symptom)
            for fix in symptom.fixes:
                cause = explained.setdefault((row.service, fix.action), _Cause(row.service, [], [], own.names))
                cause.fixes.append(_label_fix(fix, own))
                if symptom not in cause.symptoms:
                    cause.symptoms.append(symptom)
    for row in list_played(results):
        own = results.parts[row.part]
        for risk in own.standing_risks:  # in the words of the first run that has found it
            explained.setdefault((row.service, risk.action), _Cause(row.service, [], [_label_fix(risk, own)], own.names))
    return [*_merge_equal(list(explained.values())), *unexplained.values()]


def _add_stall(symptoms: list[Symptom], row: AssessedRow) -> list[Symptom]:
    """Tell of a takeover that did not end the outage. No fix is rehearsed against that, so `list_symptoms` does not have it."""
    if not ignores_new_primary(row) or row.fault_s is None:
        return symptoms
    says = f"{row.new_primary} became primary, but writes did not resume in the {format_seconds(row.fault_s)} that the old one was away"
    if outage := next((symptom for symptom in symptoms if symptom.harm is Harm.OUTAGE), None):
        outage.says = f"{outage.says}; {says}" if outage.fails else says
        return symptoms
    return [*symptoms, Symptom(row, Harm.OUTAGE, says, hint=FOLLOW_PRIMARY)]


def _label_fix(fix: Fix, own: Results) -> Fix:
    """Name the nodes as the fix's own part does. The action stays, since the override refers to it."""
    return replace(fix, says=label_nodes(fix.says, own.names))


def _merge_equal(causes: Sequence[_Cause]) -> list[_Cause]:
    """Merge the causes of the same violations or costs. Mere risks stay apart, since nothing shows that they act together."""
    merged: list[_Cause] = []
    for cause in causes:
        twins = (other for other in merged if _list_harmful(other) == _list_harmful(cause))
        if _list_harmful(cause) and (twin := next(twins, None)) is not None:
            twin.fixes += cause.fixes
            twin.symptoms += [symptom for symptom in cause.symptoms if symptom not in twin.symptoms]
        else:
            merged.append(cause)
    return merged


def _list_harmful(cause: _Cause) -> list[Symptom]:
    return [symptom for symptom in cause.symptoms if symptom.harm is not Harm.RISK]


def _list_quoted_shapes(sentences: Iterable[str]) -> set[str]:
    return {find_shape(line) for sentence in sentences if (line := split_quoted_output(sentence)[2])}


def _tell_chores(results: Results, causes: Sequence[_Cause]) -> list[ToldFinding]:
    """Add each failed chore to the cause that quotes the same line, and tell the others."""
    told = []
    for chore in get_assessed(results).chores:
        if chore.fix is None:
            continue
        shapes = _list_quoted_shapes([chore.fix.says])
        alike = (cause for cause in causes if shapes & _list_quoted_shapes(fix.says for fix in cause.fixes))
        if cause := next((cause for cause in alike if cause.service == chore.service and (cause.fails or not chore.fails)), None):
            cause.chores.append(chore)
        else:
            told.append(_tell_chore(chore, chore.fix))
    return told


def _tell_error(error: RepeatingError) -> ToldFinding:
    times = f"{format_count(error.count, 'time')} in {error.watched_s:.0f} s"
    parts: list[Part] = [(WHAT_LABEL, [f"{times}, while the copy was healthy and idle, {error.service}{LOGGED_MARKER}{error.lines[0]}"])]
    fixes = [Fix(error.meaning, error.action, cost=error.cost)] if error.action else []
    if fixes:
        parts += _advise(fixes, None, {})
    else:
        parts += [(WHY_LABEL, [UNKNOWN_CAUSE]), (NO_FIX_LABEL, [UNKNOWN_ERROR_FIX]), (COST_LABEL, [UNKNOWN_COST])]
    return ToldFinding("", f"{error.service} keeps logging an error", False, parts, fixes)


def _tell_chore(chore: AssessedChore, fix: Fix) -> ToldFinding:
    title = f"{chore.service} cannot {chore.work}{'' if chore.is_finding else ' in the copy'}"
    return ToldFinding("", title, chore.fails, [(WHAT_LABEL, [chore.says]), *_advise([fix], None, {})], [fix])


def _tell(cause: _Cause, results: Results) -> ToldFinding:
    happened = list(_describe_symptoms(cause.symptoms)) or [NOT_PROVOKED]
    happened += [f"it cannot {chore.work} either: {chore.says}" for chore in cause.chores]
    happened += tell_quotes(quote for symptom in cause.symptoms for quote in symptom.quotes)
    override = get_assessed(results).override
    advice = _advise(cause.fixes, override, cause.names) if cause.fixes else _advise_without_fix(cause.symptoms, results)
    parts = [(WHAT_LABEL, happened), *advice]
    return ToldFinding("", _write_title(cause, results), cause.fails, parts, _order_fixes(cause.fixes), cause.names)


def _write_title(cause: _Cause, results: Results) -> str:
    if cause.is_shared_data:
        return f"{cause.service} shares a data folder between servers"
    if not cause.symptoms:
        return f"{cause.service} has a risky setting"
    worst = cause.symptoms[0]
    if worst.fails:
        harm = " and ".join(name_harms(worst.types, worst.row, results.parts[worst.row.part]))
    else:
        harm = WARNING_TITLES.get(worst.harm, WARNING_TITLES[Harm.OUTAGE])
    alike = [symptom for symptom in cause.symptoms if (symptom.harm, symptom.fails) == (worst.harm, worst.fails)]
    others = f", and in {format_count(len(alike) - 1, 'more failure')}" if len(alike) > 1 else ""
    return f"{cause.service} {harm} {_describe_occasion([worst.row])}{others}"


def _describe_symptoms(symptoms: Sequence[Symptom]) -> Iterator[str]:
    """Yield each sentence once, after all the failures that it is about."""
    if len(symptoms) == 1:  # the title has its failure
        yield symptoms[0].says
        return
    rows_by_sentence: dict[str, list[AssessedRow]] = {}
    for symptom in symptoms:
        rows_by_sentence.setdefault(symptom.says, []).append(symptom.row)
    for sentence, rows in rows_by_sentence.items():
        occasion = _describe_occasion(rows)
        if sentence != NO_HARM_YET:
            yield f"{occasion}: {sentence}"
        elif len(rows_by_sentence) > 1:  # below a loss, "no write was lost" would seem to deny it
            yield f"writes can also be lost {occasion}, although none were this time"
        else:
            yield f"{sentence} {occasion}"


def _describe_occasion(rows: Sequence[AssessedRow]) -> str:
    clauses = [row.says for row in rows if row.failure != EPISODES]
    occasions = [f"when {', or '.join(clauses)}"] if clauses else []
    if len(clauses) < len(rows):
        occasions.append("under combined faults")
    return ", or ".join(occasions)


def _advise(fixes: Sequence[Fix], override: Override | None, names: Names) -> Iterator[Part]:
    """Yield why it happened, and then each fix with its own cost."""
    yield WHY_LABEL, list({split_quoted_output(fix.says)[0]: fix.says for fix in fixes}.values())  # one quote of a cause is enough
    for fix in _order_fixes(fixes):
        yield from _describe_fix(fix, override, names)


def _order_fixes(fixes: Sequence[Fix]) -> list[Fix]:
    """Return each once, as the first row has it: first those of the project, then those of the clients."""
    distinct: dict[str, Fix] = {}
    for fix in fixes:
        distinct.setdefault(fix.action, fix)
    return sorted(distinct.values(), key=lambda fix: fix.client)


def _describe_fix(fix: Fix, override: Override | None, names: Names) -> Iterator[Part]:
    """Yield who must change what, and what that costs."""
    action = label_nodes(fix.action, names)
    if fix.client:
        yield CLIENT_FIX_LABEL, [f"{action}{WITHDRAWN if fix.action in list_withdrawn(override) else ''}"]
    else:
        yield PROJECT_FIX_LABEL, [f"{action}{locate_action(fix.action, override)}"]
    yield COST_LABEL, [fix.cost or UNKNOWN_COST]  # earlier releases stored some fixes without one


def locate_action(action: str, override: Override | None) -> str:
    """Return a suffix that says whether the override makes a change, or why not."""
    if override is None:
        return ""
    if action in override.applied:
        caution = "; read the caution below before you apply it" if override.cautions else ""
        return f". The generated {override.file} has this{caution}"
    if action in list_withdrawn(override):
        return WITHDRAWN
    why = override.unapplied.get(action)
    return f". This is left to you, since {why}" if why else ""


def _advise_without_fix(symptoms: Sequence[Symptom], results: Results) -> Iterator[Part]:
    yield WHY_LABEL, [UNKNOWN_CAUSE]
    if quotes := _quote_new_lines(symptoms, results):
        yield NEW_LINES_LABEL, quotes
    yield NO_FIX_LABEL, [symptoms[0].hint or UNKNOWN_FIX]
    yield COST_LABEL, [UNKNOWN_COST]


def _quote_new_lines(symptoms: Sequence[Symptom], results: Results) -> list[str]:
    """Return a few lines that only the failing system has logged, without those that the symptoms quote."""
    quotes: dict[str, str] = {}  # by shape
    shown = {find_shape(quote.line) for symptom in symptoms for quote in symptom.quotes}
    for symptom in symptoms:
        own = results.parts[symptom.row.part]
        for line in own.new_lines:
            if find_shape(line.text) not in shown and not any(line.text.removesuffix("…") in each.says for each in symptoms):
                quotes.setdefault(find_shape(line.text), f"{own.names.get(line.node, line.node)}{LOGGED_MARKER}{line.text}")
    return list(quotes.values())[:MAX_NEW_LINES]
