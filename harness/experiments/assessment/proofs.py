"""Compares the rows of a trial with those of the assessment, and says what that shows about a fix.

A fix is held only to the symptoms that it explains, since a row may fail for several causes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.check.assessed_row import has_lost_first_writes
from splitbrain.harness.core.events.node_names import get_nodes
from splitbrain.harness.core.protocols.applying import APPLY, LOGIN_REMOVED
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.core.verdicts.fixes import Fix, Outcome, Proof
from splitbrain.harness.experiments.assessment.trial import RowName, SeenRow, Trial
from splitbrain.harness.report.assessment.symptoms import Harm, Symptom
from splitbrain.harness.store.assessment import EPISODES
from splitbrain.harness.store.events import read_events

MIN_SURE_COUNT = 5  # a failure with this many lost writes or wrong answers on average has none in under 1 % of its runs
NO_ROW = "no row that failed depends on it"
TAKEOVER_MECHANISMS = ("failover", "lone-primary", "partition")
TIMED_HARMS = (Harm.BROKEN_NODE, Harm.OUTAGE)  # an overloaded machine can cause these


class Claim(NamedTuple):
    """That a fix rids a row of a symptom."""

    fix: Fix
    seen: SeenRow
    symptom: Symptom


class Damage(NamedTuple):
    """How the fixes of a trial have done harm, and the rows that would show it again."""

    says: str
    rows: tuple[RowName, ...]


class Effect(IntEnum):
    """What a trial shows about a claim. Of two tries of a row, the lower one counts."""

    CAUSE_REMAINS = 0
    SYMPTOM_REMAINS = 1
    OTHER_CAUSE = 2
    UNDECIDED = 3
    CURED = 4
    NOT_PLAYED = 5


def list_claims(rows: Sequence[SeenRow]) -> list[Claim]:
    """Return the claims to try: each on a violation, and for a fix that only spares a cost, those on rows that are played anyway or one."""
    claims = [
        Claim(fix, seen, symptom)
        for seen in rows
        for symptom in seen.list_symptoms()
        for fix in symptom.fixes
        if seen.row.failure != EPISODES and (symptom.fails or fix in seen.row.cures)
    ]
    chosen = [claim for claim in claims if claim.symptom.fails]
    for action in dict.fromkeys(claim.fix.action for claim in claims):
        if not any(claim.fix.action == action for claim in chosen):
            own, played = [claim for claim in claims if claim.fix.action == action], {claim.seen.name for claim in chosen}
            chosen += [claim for claim in own if claim.seen.name in played] or own[:1]
    return chosen


def prove(
    action: str, claims: Sequence[Claim], trial: Trial, tried: Collection[str], before: Sequence[SeenRow], names_services: bool
) -> Proof:
    """Return what a trial with the fixes `tried`, which has done no harm, shows about the claims of one. `before` are the rows without."""

    def name(seen: SeenRow) -> str:
        return f"{seen.row.failure} in {seen.row.service}" if names_services else seen.row.failure

    rows_by_finding: dict[tuple[Effect, str], list[str]] = {}
    for claim in claims:
        tries = [_judge(claim, after, tried) for after in trial.select(claim.seen.name)]
        finding = min(tries, default=(Effect.NOT_PLAYED, f"not played, since {trial.explain_absence(claim.seen.name)}"))
        rows_by_finding.setdefault(finding, []).append(name(claim.seen))
    says = [f"{', '.join(dict.fromkeys(rows))}: {sentence}" for (_, sentence), rows in sorted(rows_by_finding.items())]
    effects = {effect for effect, _ in rows_by_finding}
    outcome = _name_outcome(effects)
    has_failed = Effect.CAUSE_REMAINS in effects or effects == {Effect.SYMPTOM_REMAINS}
    proof = Proof(action, outcome, says or [NO_ROW], is_withdrawn=outcome == "not cured" and has_failed)
    if Effect.CURED in effects:
        passed_again = {after.name for after in trial.rows if after.row.valid is True}
        proof.not_replayed = list(dict.fromkeys(name(seen) for seen in before if seen.row.valid is True and seen.name not in passed_again))
    return proof


def _name_outcome(effects: Collection[Effect]) -> Outcome:
    is_any_uncured = any(effect <= Effect.OTHER_CAUSE for effect in effects)
    if Effect.CURED in effects:
        return "partly cured" if is_any_uncured else "cured"
    if is_any_uncured:
        return "not cured"
    return "unproven" if Effect.UNDECIDED in effects else "not tried"


def _judge(claim: Claim, after: SeenRow, tried: Collection[str]) -> tuple[Effect, str]:
    """Return what one try of its row shows about a claim, and the evidence as a clause."""
    symptoms = after.list_symptoms()
    named = [fix for symptom in symptoms for fix in symptom.fixes if fix.action == claim.fix.action]
    alike = [symptom for symptom in symptoms if symptom.harm is claim.symptom.harm and (symptom.fails or not claim.symptom.fails)]
    if after.row.valid == "unknown":
        return Effect.UNDECIDED, _describe_doubt(after)
    if named:
        happened = f"; {label_nodes(alike[0].says, after.own.names)}" if alike else ""
        return Effect.CAUSE_REMAINS, f"the cause remains ({label_nodes(named[0].says, after.own.names)}){happened}"
    if alike:
        return _judge_recurrence(claim, alike[0], after, tried)
    if why := _explain_weak_evidence(claim, after):
        return Effect.UNDECIDED, why
    if after.row.valid is False:
        return Effect.CURED, "what it explains is gone, but the row still fails for another reason"
    return Effect.CURED, "valid now" if claim.symptom.fails else "that cost is gone"


def _judge_recurrence(claim: Claim, symptom: Symptom, after: SeenRow, tried: Collection[str]) -> tuple[Effect, str]:
    says = label_nodes(symptom.says, after.own.names)
    if after.was_overloaded and symptom.harm in TIMED_HARMS:
        return Effect.UNDECIDED, f"on an overloaded machine, {says}"
    if others := symptom.fixes or [fix for fix in claim.symptom.fixes if fix.action not in tried]:
        return Effect.OTHER_CAUSE, f"another cause remains ({label_nodes(others[0].says, after.own.names)}); {says}"
    return Effect.SYMPTOM_REMAINS, f"even with it, {says}"


def _explain_weak_evidence(claim: Claim, after: SeenRow) -> str:
    """Return why a row without the symptom might have missed it, or ""."""
    before = claim.seen
    if after.row.reasons:
        return _describe_doubt(after)
    if (via := before.own.tested.get("via")) and via != after.own.tested.get("via"):
        return f"the load had gone through {via}, and with the fixes it did not; see whether that still serves"
    if claim.symptom.harm is Harm.WRONG_ANSWERS and claim.symptom.fails:
        count = sum(finding.count for finding in before.row.findings if finding.type in claim.symptom.types)
        if count < MIN_SURE_COUNT:
            return f"it did not recur, but only {format_count(count, 'wrong answer')} had shown it, which is a matter of chance"
    if claim.symptom.harm is not Harm.LOSS:
        return ""
    if after.row.lost is None:
        return "it is not known whether writes were lost"
    if claim.fix.mechanism in TAKEOVER_MECHANISMS and before.row.new_primary and not after.row.new_primary:
        return "the loss came with a failover, and this time there was none"
    if before.row.lost and before.row.lost < MIN_SURE_COUNT and not has_lost_first_writes(before.own):
        return f"the loss did not recur, but one of only {format_count(before.row.lost, 'write')} is a matter of chance"
    return ""


def _describe_doubt(seen: SeenRow) -> str:
    return label_nodes(f"undecided: {'; '.join(reason.headline for reason in seen.row.reasons[:1])}", seen.own.names)


def find_damage(trial: Trial, before: Sequence[SeenRow], wanted: Sequence[RowName], dumped: Collection[str]) -> Damage | None:
    """Return the first harm that a trial of the `wanted` rows has done. The override has asked for a dump of the services `dumped`."""
    for after in trial.rows:
        is_applying = after.row.failure == APPLY
        for symptom in _list_harms_of_applying(after, dumped) if is_applying else _list_new_harms(after, before):
            if not (after.was_overloaded and symptom.harm in TIMED_HARMS):
                occasion = "when it is applied" if is_applying else f"{after.row.failure} fails in a new way"
                return Damage(f"{occasion}: {symptom.says}", (after.name,))
    return Damage(f"a fresh copy does not start with it: {trial.failed_start}", tuple(wanted[:1])) if trial.failed_start else None


def _list_harms_of_applying(after: SeenRow, dumped: Collection[str]) -> Iterator[Symptom]:
    """Downtime is none, whatever the user's limit is. Nor is the loss of what the user is told to dump, since the trial does not."""
    is_loss_announced = bool(dumped) and not _list_data_services(after).isdisjoint(dumped)
    harms = (Harm.BROKEN_NODE,) if is_loss_announced else (Harm.BROKEN_NODE, Harm.LOSS)
    return (symptom for symptom in after.list_symptoms() if symptom.fails and (symptom.harm in harms or LOGIN_REMOVED in symptom.types))


def _list_data_services(seen: SeenRow) -> set[str]:
    nodes = get_nodes(read_events(Path(seen.own.path, "events.jsonl")))
    return {nodes.roles[node] for node in nodes.serving if node in nodes.roles}


def _list_new_harms(after: SeenRow, before: Sequence[SeenRow]) -> Iterator[Symptom]:
    """Yield the violations that the row could have shown before and did not.

    A flaw that the project has shown in another row may strike in this one by chance. It is known by its cause, or else by its types.
    """
    earlier = [seen for seen in before if seen.name == after.name]
    if any(seen.row.reasons for seen in earlier):
        return
    old_harms = {symptom.harm for seen in earlier for symptom in seen.list_symptoms()}
    old_causes = {fix.action for seen in before for symptom in seen.list_symptoms() for fix in symptom.fixes}
    old_types = {finding.type for seen in before for finding in seen.row.findings}
    for symptom in after.list_symptoms():
        is_known = any(fix.action in old_causes for fix in symptom.fixes) if symptom.fixes else old_types.issuperset(symptom.types)
        if symptom.fails and symptom.harm not in old_harms and not is_known:
            yield symptom
