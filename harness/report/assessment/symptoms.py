"""Says what happened in a row, as one *symptom* for each kind of harm, and gives each the fixes that are about that kind.

A row can have several: a power cut may lose writes because of one setting, and leave a replica broken because of another.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum

from msgspec.structs import replace

from splitbrain.harness.check.assessed_row import CRASH, NOT_RECOVERED, TWO_PRIMARIES, has_lost_first_writes
from splitbrain.harness.check.explanations.row_anomalies import DEPOSED_READS
from splitbrain.harness.check.losses.mechanisms import LOSS_RULES, READ_RULES
from splitbrain.harness.check.remedies import addresses, crash_loops, forced_stops, hosts, restart_policies, retention, rollbacks, volumes
from splitbrain.harness.check.restarts import applied_change
from splitbrain.harness.core.protocols import repairs
from splitbrain.harness.core.protocols.applying import LOGIN_REMOVED, STEP_FAILED
from splitbrain.harness.core.protocols.failover_managers import NO_COORDINATOR, NO_FAILOVER
from splitbrain.harness.core.records.absences import ERASES_DATA
from splitbrain.harness.core.records.restarts import STAYS_DOWN
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fault_costs import LOSS_NOT_ACCEPTED
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.report.assessment.losses import format_share, format_span, has_lost_all_before
from splitbrain.harness.report.assessment.quotes import Quote, drop_quote, find_quote
from splitbrain.harness.report.assessment.rows import (
    REPLICAS_DIFFER,
    STALE_READ,
    describe_broken_nodes,
    describe_part,
    format_brief_time,
    format_seconds,
    has_two_primaries,
)
from splitbrain.harness.report.violations import describe_types, find_losing_fault, is_data_missing, rank_violations
from splitbrain.harness.store.accepted_rows import LOST_WRITE, OUTAGE_TYPES
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import EPISODES
from splitbrain.harness.store.results import Results


class Harm(IntEnum):
    """The kinds of symptom, the worst first."""

    LOSS = 0
    WRONG_ANSWERS = 1
    BROKEN_NODE = 2
    SPLIT_BRAIN = 3
    LEFT_DOWN = 4
    OUTAGE = 5
    FORCED_STOP = 6
    RISK = 7


HARM_BY_TYPE = {
    STALE_READ: Harm.WRONG_ANSWERS,
    LOGIN_REMOVED: Harm.WRONG_ANSWERS,
    **dict.fromkeys((NOT_RECOVERED, CRASH, TWO_PRIMARIES, REPLICAS_DIFFER, STEP_FAILED, ERASES_DATA), Harm.BROKEN_NODE),
    STAYS_DOWN: Harm.LEFT_DOWN,
    **dict.fromkeys((NO_FAILOVER, "latency-too-high", *OUTAGE_TYPES), Harm.OUTAGE),
}
REPAIR_MECHANISMS = (*repairs.MECHANISMS, retention.RECYCLED_LOG, addresses.MECHANISM, ERASES_DATA)
HARM_BY_MECHANISM: dict[str, Harm] = {
    **dict.fromkeys((*LOSS_RULES, volumes.MECHANISM, rollbacks.MECHANISM, hosts.MECHANISM), Harm.LOSS),
    **dict.fromkeys(READ_RULES, Harm.WRONG_ANSWERS),
    **dict.fromkeys(REPAIR_MECHANISMS, Harm.BROKEN_NODE),
    repairs.FAILED_SAVE: Harm.LOSS,
    restart_policies.MECHANISM: Harm.LEFT_DOWN,
    crash_loops.MECHANISM: Harm.LEFT_DOWN,
    forced_stops.MECHANISM: Harm.FORCED_STOP,
    applied_change.ERASURE: Harm.LOSS,
    applied_change.FAILED_START: Harm.BROKEN_NODE,
    LOGIN_REMOVED: Harm.WRONG_ANSWERS,
    **dict.fromkeys((NO_FAILOVER, NO_COORDINATOR, "outage"), Harm.OUTAGE),
}
REBUILD_REPLICA = "find in the replica's log why it stopped following, and rebuild it from the primary"
# A refused connection names the port through which the run reaches a node, and adds nothing to "it did not recover".
OWN_CONNECTION_ERROR = re.compile(r"(?:, most often with)?: [^;]*onnect[^;]*\b127\.0\.0\.1\b.*")
NO_HARM_YET = "no write was lost this time, but some can be lost"
SPLIT_BRAIN_FIX = replace(
    DEPOSED_READS, says="a replaced primary does not know that at once, so clients that still reach it may read old data or lose writes"
)


@dataclass
class Symptom:
    """One kind of harm in one row.

    says   what happened, as an unescaped clause
    types  those of the row's findings that it covers; none if it fails nothing
    hint   what its checker advises, for want of a fix
    quotes  what its crashed and broken nodes logged
    """

    row: AssessedRow
    harm: Harm
    says: str
    fails: bool = False
    types: Sequence[str] = ()
    fixes: list[Fix] = field(default_factory=list)
    hint: str = ""
    quotes: list[Quote] = field(default_factory=list)


def list_symptoms(row: AssessedRow, own: Results) -> list[Symptom]:
    """Return all that a row's owner should act on, whether or not it fails the row."""
    symptoms = _list_violations(row, own) if row.valid is False else []
    if has_two_primaries(row):
        _add_two_primaries(symptoms, row, own)
    if row.left_down:
        _find_or_add_cost(symptoms, Harm.LEFT_DOWN, row, own)
    for cure in row.cures:
        harm = HARM_BY_MECHANISM.get(cure.mechanism, Harm.LEFT_DOWN if row.left_down else Harm.OUTAGE)
        _find_or_add_cost(symptoms, harm, row, own).fixes.append(cure)
    if row.risks:
        symptoms.append(Symptom(row, Harm.RISK, NO_HARM_YET, fixes=list(row.risks)))
    return symptoms


def _list_violations(row: AssessedRow, own: Results) -> list[Symptom]:
    """Return the symptoms that make a row invalid, the worst first."""
    is_loss_excused = any(finding.type == LOST_WRITE and not finding.fails for finding in row.findings)
    # A loss also shows as other anomalies.
    usual_harm = Harm.LOSS if is_data_missing(own) and not is_loss_excused else Harm.WRONG_ANSWERS
    types_by_harm: dict[Harm, list[str]] = {}
    for type_ in dict.fromkeys(finding.type for finding in row.findings if finding.fails):
        types_by_harm.setdefault(HARM_BY_TYPE.get(type_, usual_harm), []).append(type_)
    _join_split_brain(types_by_harm, own.fixes)
    symptoms = [_make_violation(row, own, harm, types) for harm, types in sorted(types_by_harm.items())]
    symptoms = symptoms or [Symptom(row, usual_harm, describe_part(own), fails=True)]
    excused = {HARM_BY_TYPE.get(finding.type, Harm.LOSS) for finding in row.findings if not finding.fails} - types_by_harm.keys()
    _share_fixes(symptoms, own.fixes, excused)
    return symptoms


def _join_split_brain(types_by_harm: dict[Harm, list[str]], fixes: Sequence[Fix]) -> None:
    """Tell two primaries that remain together with the missing writes, unless those have a cause of their own."""
    broken = types_by_harm.get(Harm.BROKEN_NODE, [])
    has_own_cause = any(HARM_BY_MECHANISM.get(fix.mechanism) is Harm.LOSS for fix in fixes)
    if TWO_PRIMARIES in broken and Harm.LOSS in types_by_harm and not has_own_cause:
        types_by_harm[Harm.LOSS] += types_by_harm.pop(Harm.BROKEN_NODE)


def _share_fixes(symptoms: Sequence[Symptom], fixes: Sequence[Fix], excused: Collection[Harm]) -> None:
    """Give each fix to the symptom of its kind. One without such a symptom goes to the worst that is still unexplained.

    The cause of an `excused` harm, such as an accepted loss, says nothing about an unexplained one.
    """
    for symptom in symptoms:
        symptom.fixes = [fix for fix in fixes if HARM_BY_MECHANISM.get(fix.mechanism) is symptom.harm]
    others = [fix for fix in fixes if not any(fix in symptom.fixes for symptom in symptoms)]
    unexplained = [symptom for symptom in symptoms if not symptom.fixes]
    if unexplained:
        others = [fix for fix in others if HARM_BY_MECHANISM.get(fix.mechanism) not in excused]
    (unexplained or symptoms)[0].fixes += others


def _make_violation(row: AssessedRow, own: Results, harm: Harm, types: list[str]) -> Symptom:
    others = [type_ for type_ in types if type_ != NOT_RECOVERED]
    sentences, hint = [], ""
    if others:
        narrowed = _narrow_results(own, harm, others)
        violations = rank_violations(narrowed)
        sentences = [*violations.sentences, *describe_types(narrowed, violations.other_types, most=0)]
        hint = violations.reason.hint if violations.reason is not None else ""
    if harm is Harm.LOSS and row.lost:
        sentences = _reword_loss(sentences, row, own)
    if CRASH in types:
        sentences = [drop_quote(sentence) for sentence in sentences]
    if NOT_RECOVERED in types:
        sentences += describe_broken_nodes(own, lambda message: OWN_CONNECTION_ERROR.sub("", drop_quote(message)))
    broken = [anomaly for anomaly in own.anomalies if anomaly.type in types and anomaly.type in (CRASH, NOT_RECOVERED)]
    quotes = [quote for anomaly in broken if (quote := find_quote(anomaly, own.names)) is not None]
    if REPLICAS_DIFFER in types:
        hint = hint or REBUILD_REPLICA
    excesses = [finding.exceeds for finding in row.findings if finding.exceeds and finding.type in types]
    sentences += [f"worse than accepted: {excess}" for excess in excesses]
    labelled = [label_nodes(sentence, own.names) for sentence in sentences if sentence]  # singly, since names after a quote are left alone
    return Symptom(row, harm, "; ".join(dict.fromkeys(labelled)), True, types, hint=hint, quotes=quotes)


def _narrow_results(own: Results, harm: Harm, types: list[str]) -> Results:
    """Return a part's results as if it had only these violations. A loss would otherwise lead the sentences about any of them."""
    narrowed = replace(own, broken=types)
    if harm is Harm.LOSS:
        return narrowed
    if harm is not Harm.WRONG_ANSWERS or is_data_missing(own):
        narrowed.at_end = []
    narrowed.set_reasons(*(reason for reason in own.list_reasons() if reason.code != LOSS_NOT_ACCEPTED))
    return narrowed


def _reword_loss(sentences: list[str], row: AssessedRow, own: Results) -> list[str]:
    """Leave out the occasion of a plain loss, which the row has already. Any other keeps its qualifications."""
    is_qualified = "defect" in own.tested or any(reason.code == LOSS_NOT_ACCEPTED for reason in own.reasons)
    if row.failure != EPISODES and find_losing_fault(own) is not None and not is_qualified:
        return [_describe_loss(row, own), *sentences[1:]]
    reworded = list(sentences)
    if has_lost_all_before(row, own):
        reworded.append(f"that is {format_share(row, own)} from before the outage")
    if span := format_span(row, own):
        reworded.append(f"the loss spans {span}")
    return [*reworded, _warn_of_older_data(own)]


def _describe_loss(row: AssessedRow, own: Results) -> str:
    writes = "writes that it had acknowledged until then" if has_lost_all_before(row, own) else "acknowledged writes"
    sentence = f"{format_share(row, own)} {writes} {'was' if row.lost == 1 else 'were'} lost"
    if span := format_span(row, own):
        sentence += f" ({span})"
    return "; ".join(filter(None, [sentence, _warn_of_older_data(own)]))


def _warn_of_older_data(own: Results) -> str:
    return "that includes the test's very first write, so data of any age can be lost" if has_lost_first_writes(own) else ""


def _add_two_primaries(symptoms: list[Symptom], row: AssessedRow, own: Results) -> None:
    """Tell of two primaries with the violation that they go with, or else as a symptom of their own."""
    nodes = sorted({node for period in own.several_primaries for node in period.nodes})
    time = "until the end of the test" if row.two_primaries_remain else f"for {format_brief_time(row.two_primaries_s)}"
    who = f"the nodes {' and '.join(nodes)} both" if len(nodes) == 2 else f"several of the nodes {', '.join(nodes)}"
    says = f"{who} claimed the primary's role {time}"
    related = [symptom for symptom in symptoms if TWO_PRIMARIES in symptom.types]
    related += [symptom for symptom in symptoms if symptom.harm in (Harm.LOSS, Harm.WRONG_ANSWERS)]
    if related and related[0].harm is Harm.BROKEN_NODE:
        related[0].says = f"{says}; {related[0].says}"
    elif related:
        related[0].says += f"; {says}"
    else:
        symptoms.append(Symptom(row, Harm.SPLIT_BRAIN, says, fixes=[SPLIT_BRAIN_FIX]))


def _find_or_add_cost(symptoms: list[Symptom], harm: Harm, row: AssessedRow, own: Results) -> Symptom:
    """Return the row's symptom of this kind. If it has none yet, add one that fails nothing."""
    for symptom in symptoms:
        if symptom.harm is harm:
            return symptom
    symptoms.append(Symptom(row, harm, "; ".join(_describe_cost(harm, row, own))))
    return symptoms[-1]


def _describe_cost(harm: Harm, row: AssessedRow, own: Results) -> Iterator[str]:
    if harm is Harm.LOSS and row.lost:
        yield _describe_loss(row, own)
    elif harm is Harm.LEFT_DOWN:
        yield f"Docker would not start {', '.join(row.left_down) or 'every container'} again, so somebody must do that by hand"
    elif harm is Harm.FORCED_STOP:
        yield "Docker killed it when its grace period had run out, so each stop, deployment and reboot is a crash"
    elif row.down_until_healed:
        yield "no write succeeded until the failure was over"
    elif row.writes_down_s:
        yield f"no write succeeded for {format_seconds(row.writes_down_s)}"
    else:
        yield "no other node took over"
