"""Decides what a trial's differences mean. The first rule that finds something decides, and the finding records its name.

Each rule may assume that those above it have found nothing. If none finds anything, the trial ended as a serial order does.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from splitbrain.harness.apps.verdict import roles, signs
from splitbrain.harness.apps.verdict.comparing import Comparison
from splitbrain.harness.apps.verdict.describing import describe_mismatches, describe_rows, describe_statuses
from splitbrain.harness.apps.verdict.effects import (
    ANSWERS,
    DOUBLE,
    HALF_DONE,
    LATER_ANSWERS,
    MISSING,
    OTHER,
    PENDING,
    RACE,
    REDELIVERY,
    REFUSED,
    SERVER_ERROR,
    SIDE,
    STATUS,
    Difference,
)
from splitbrain.harness.apps.verdict.facts import REPEATED
from splitbrain.harness.apps.verdict.shown import Ids

IDEMPOTENT_METHOD = re.compile(r"(as [\w-]+: *)?(PUT|PATCH|DELETE) ")


class Rule(NamedTuple):
    """A rule, and the trials that it is for."""

    name: str
    is_for: Callable[[Comparison], bool]
    find: Callable[[Comparison], Difference | None]


def has_no_fault(trial: Comparison) -> bool:
    """It is a reference itself."""
    return not trial.trial.injections


def has_other_data(trial: Comparison) -> bool:
    """Its rows, mail or calls differ from the nearest reference in a way that counts."""
    return bool(trial.trial.injections and trial.counted)


def has_other_status(trial: Comparison) -> bool:
    """Its data is that of a reference, but no reference ends with its statuses."""
    return bool(trial.trial.injections) and not trial.counted and not trial.fitting


def has_same_data(trial: Comparison) -> bool:
    """Its data is that of a reference."""
    return bool(trial.trial.injections) and not trial.counted


def find_careless_refusal(trial: Comparison) -> Difference | None:
    """A refusal must not have the effect of a success, even without a fault. It may count as an attempt, which only writers read."""
    accepted = [step for step, outcome in trial.outcomes.items() if outcome != "refused"]
    without = [reference.facts for reference in trial.possible if list(reference.requests) == accepted]
    if not without or not all(map(trial.list_counted, without)):
        return None
    places = signs.list_refused_writes(trial, without[-1])
    if any(place.matches(trial.weights.declared) for place in places):
        return describe_rows(trial, REFUSED, without[-1], places)
    places = [place for place in places if not trial.weights.believes_name(place, place.is_side)]
    if not places:
        return None
    uses = [trial.weights.get_use(place) for place in places]
    may_be_attempts = trial.is_recorded and all(use.is_searched and not use.is_displayed for use in uses)
    return describe_rows(trial, OTHER if may_be_attempts else REFUSED, without[-1], places)


def find_moved_ids(trial: Comparison) -> Difference | None:
    """A rollback uses up an id, so that values which are made from one differ from those of every reference."""
    if not trial.is_recorded or trial.has("unsure") or trial.later_mismatches:
        return None
    for order in trial.list_serial():
        if trial.is_race and any(change.key for change in trial.changes) and trial.relate_ids(order) is not Ids.SKIPPED:
            continue
        places = trial.list_counted(order.facts)
        if places and all(signs.may_be_made_from_ids(trial, place, order.facts) for place in places):
            return describe_rows(trial, OTHER, order.facts)
    return None


def find_excess(trial: Comparison) -> Difference | None:
    """Whatever the answers were, nothing may happen more often or go further than it does in any order."""
    usual = trial.whole.facts
    if excess := [place for place in trial.list_counted(usual) if signs.is_excess(trial, place)]:
        return describe_rows(trial, RACE if trial.is_race else DOUBLE, usual, excess)
    return None


def find_undone_success(trial: Comparison) -> Difference | None:
    """The loser of a race may get an unusual page, but must not undo what the winner does in every order."""
    succeeded = {step for step, outcome in trial.outcomes.items() if outcome == "ok"}
    if not (trial.is_recorded and trial.is_race and succeeded and trial.has("unsure")):
        return None
    if any(not request.shape or request.shape.startswith("5") for request in trial.trial.requests):
        return None
    orders = [reference.facts for reference in trial.possible if succeeded <= reference.requests.keys()]
    lost = [place for place in trial.list_counted(orders[0]) if place not in trial.facts and all(place in usual for usual in orders)]
    if undone := [place for place in lost if not trial.is_in_queue(place)]:
        return describe_rows(trial, RACE, trial.whole.facts, undone)._replace(amount="")
    return None


def find_half_done(trial: Comparison) -> Difference | None:
    """A request with an unknown outcome has promised nothing."""
    return describe_rows(trial, HALF_DONE, trial.whole.facts) if trial.has("unsure") else None


def find_refused_write(trial: Comparison) -> Difference | None:
    """A request that a fault has refused must not have the effect of a success. It may record its refusal."""
    if trial.is_race or not trial.has("refused"):
        return None
    usual = trial.nearest.facts
    if not trial.counted:  # its data is that of a success
        usual = next((reference.facts for reference in trial.possible if not reference.requests), {})
    if places := signs.list_refused_writes(trial, usual):
        return describe_rows(trial, REFUSED, usual, places)
    return describe_rows(trial, OTHER, usual)


def find_recorded_conflict(trial: Comparison) -> Difference | None:
    """A race may add a row that notes the conflict: in a table that no order writes and nothing searches, or as a failed attempt."""
    if not (trial.is_race and trial.fitting) or any(signs.is_lacking(trial, place) for place in trial.counted):
        return None
    references = [reference.facts for reference in trial.baseline.references]
    for place in trial.counted:
        if place.action != "add":
            return None
        is_unread_note = all(place.rows not in usual for usual in references) and trial.weights.is_unread(place.rows)
        is_failed_attempt = trial.has("refused") and signs.count_failed_rows(trial, place.rows) > 0
        if not (is_unread_note or is_failed_attempt):
            return None
    return describe_rows(trial, OTHER, trial.nearest.facts)


def find_unknown_order(trial: Comparison) -> Difference | None:
    """Of more than three requests, only one and all have run without a fault, so a race with some refusals has no reference."""
    if trial.is_race and trial.has("refused") and len(trial.outcomes) > 3 and not trial.fitting:
        return describe_rows(trial, OTHER, trial.whole.facts)
    return None


def find_race(trial: Comparison) -> Difference | None:
    """Concurrent requests must leave the data of a serial order. Jobs are judged by their work, like those after a fault."""
    if not trial.is_race or all(map(trial.is_in_queue, trial.counted)):
        return None
    return _describe_shortfall(trial, RACE)


def find_addition(trial: Comparison) -> Difference | None:
    """If nothing is lacking and nothing happened twice, the rest may record the fault."""
    if any(signs.is_lacking(trial, place) for place in trial.counted):
        return None
    return _describe_shortfall(trial, OTHER)


def find_failure_word(trial: Comparison) -> Difference | None:
    """A word such as `failed`, where nothing reads it, probably says that the application has given up. This is a guess."""
    return _describe_shortfall(trial, OTHER) if signs.list_places_with(roles.FAILURE, trial) else None


def find_queued_work(trial: Comparison) -> Difference | None:
    """Work that is still queued may yet be done."""
    if signs.is_still_queued(trial) or signs.list_places_with(roles.RETRY, trial):
        return _describe_shortfall(trial, PENDING)
    return None


def find_other_outcome(trial: Comparison) -> Difference | None:
    """An application that writes another state after the fault has noticed it, and may have given up."""
    places = (place for place in trial.counted if not place.matches(trial.weights.declared))
    return _describe_shortfall(trial, OTHER) if any(signs.has_other_outcome(trial, place) for place in places) else None


def find_missing_effect(trial: Comparison) -> Difference | None:
    """A success must have all its effects. A number that has moved too far was no other state, or a rule above had said so."""
    if further := [place for place in trial.counted if signs.goes_further(trial, place)]:
        return describe_rows(trial, DOUBLE, trial.whole.facts, further)
    return _describe_shortfall(trial, MISSING)


def find_empty_success(trial: Comparison) -> Difference | None:
    """A success must not leave the data as if it had never been sent."""
    return None if trial.is_race else describe_rows(trial, MISSING, trial.whole.facts)


def find_lost_success(trial: Comparison) -> Difference | None:
    """If two requests succeed with the effect of one, an amount that moved once was lost, and so was a value that only one of them sets."""
    if set(trial.outcomes.values()) != {"ok"} or signs.is_as_after_successes(trial):
        return None
    if not all(signs.is_flag(trial, place) for place in signs.list_amounts(trial)):
        return describe_statuses(trial, RACE, "less")
    return describe_statuses(trial, RACE) if signs.have_different_effects(trial) else None


def find_double_grant(trial: Comparison) -> Difference | None:
    """What in turn only one request gets, two must not both get: an answer with data, or a row such as a session."""
    requests = trial.trial.requests
    if set(trial.outcomes.values()) != {"ok"} or any(order.has_only_successes() for order in trial.list_serial()):
        return None
    if any(IDEMPOTENT_METHOD.match(request.text) for request in requests):
        return None
    has_data = all(request.shown and not request.shown.is_page and request.shown.has_body for request in requests)
    usual = trial.whole.facts
    added = [place for place in trial.list_different(usual) if place.action == "add" and not place.column]
    has_more_rows = any(len(trial.facts.get(place, ())) > len(usual.get(place, ())) > 0 for place in added)
    return describe_statuses(trial, RACE) if has_data or has_more_rows else None


def find_later_answer(trial: Comparison) -> Difference | None:
    """The rows are right, but a later request is shown something else than after any serial order, as by a stale cache."""
    if not trial.later_mismatches:
        return None
    if trial.has("unsure"):
        kind = HALF_DONE
    elif trial.is_race:
        kind = RACE
    else:
        kind = OTHER if trial.has("refused") else MISSING
    return describe_mismatches(kind, LATER_ANSWERS, trial.later_mismatches)


def find_impossible_answer(trial: Comparison) -> Difference | None:
    """A read of data must be answered as in one serial order, and no other answer may hold a value that it has in none."""
    if not trial.answer_mismatches:
        return None
    variation, ids = trial.baseline.variation, trial.relate_ids(trial.whole)
    for request, shown in trial.list_compared_answers():
        if shown.is_page and not shown.is_read:
            continue  # a form may say in other words that it was refused
        usual = [answer for each in trial.possible if request.step in each.requests and (answer := each.requests[request.step].shown)]
        if shown.is_read and not shown.is_page:
            mismatches = min((variation.list_mismatches(shown, answer, ids) for answer in usual), key=len)
        else:
            mismatches = variation.list_impossible(shown, usual, ids)
        if mismatches:
            return describe_mismatches(RACE, ANSWERS, mismatches)
    return None


def find_same_answer(trial: Comparison) -> Difference | None:
    """Two writes that get different data in turn, such as numbers of tickets, must not get the very same."""
    answers = [shown for _, shown in trial.list_compared_answers() if not shown.is_read and not shown.is_page]
    if not trial.answer_mismatches or len(answers) != 2 or answers[0].digest != answers[1].digest:
        return None
    return describe_mismatches(RACE, ANSWERS, trial.answer_mismatches)


def find_server_error(trial: Comparison) -> Difference | None:
    """A 5xx that a request never gets in turn is a flaw, although the data is right."""
    if not (trial.is_recorded and trial.is_race):
        return None
    for request in (request for request in trial.trial.requests if request.answer.startswith("5")):
        usual = [reference.requests[request.step].answer for reference in trial.possible if request.step in reference.requests]
        if not any(answer.startswith("5") for answer in usual):
            return Difference(SERVER_ERROR, (ANSWERS,), [(request.text, " or ".join(dict.fromkeys(usual)), request.answer)])
    return None


def find_same_state(trial: Comparison) -> Difference | None:
    """Two requests may both report the same deletion or state. That a number is a state is a guess."""
    return describe_statuses(trial, STATUS)


def find_unsent_job(trial: Comparison) -> Difference | None:
    """The work of a job that was never sent may be invisible, or may have been done in another way."""
    usual = trial.nearest.facts
    jobs = [place for place in trial.list_different(usual) if place.is_job and place.rows not in trial.facts]
    return describe_rows(trial, OTHER, usual, jobs) if jobs else None


def find_redelivery(trial: Comparison) -> Difference | None:
    """A message that arrives twice with the same id lets its receiver drop one."""
    usual = trial.nearest.facts
    repeated = [place for place in trial.list_different(usual) if place.column == REPEATED and place in trial.facts]
    return describe_rows(trial, REDELIVERY, usual, repeated) if repeated else None


def find_minor_difference(trial: Comparison) -> Difference | None:
    """What differs does not count, on the grounds of weights.py."""
    usual = trial.nearest.facts
    return describe_rows(trial, SIDE, usual) if trial.list_different(usual) else None


def find_mixed_answers(trial: Comparison) -> Difference | None:
    """Each value is that of some order. A write that reads its result after its commit, or a page, may show a later state."""
    return describe_mismatches(STATUS, ANSWERS, trial.answer_mismatches) if trial.answer_mismatches else None


def _describe_shortfall(trial: Comparison, kind: str) -> Difference:
    """If the statuses fit no reference, only the complete orders are of interest."""
    return describe_rows(trial, kind, trial.nearest.facts if trial.fitting else trial.whole.facts)


RULES = (
    Rule("careless-refusal", has_no_fault, find_careless_refusal),
    Rule("moved-ids", has_other_data, find_moved_ids),
    Rule("too-much", has_other_data, find_excess),
    Rule("undone-success", has_other_data, find_undone_success),
    Rule("unknown-outcome", has_other_data, find_half_done),
    Rule("refusal", lambda trial: has_other_data(trial) or has_other_status(trial), find_refused_write),
    Rule("recorded-conflict", has_other_data, find_recorded_conflict),
    Rule("unknown-order", has_other_data, find_unknown_order),
    Rule("no-serial-order", has_other_data, find_race),
    Rule("nothing-lacking", has_other_data, find_addition),
    Rule("failure-word", has_other_data, find_failure_word),
    Rule("still-queued", has_other_data, find_queued_work),
    Rule("other-outcome", has_other_data, find_other_outcome),
    Rule("lacking", has_other_data, find_missing_effect),
    Rule("empty-success", has_other_status, find_empty_success),
    Rule("lost-success", has_other_status, find_lost_success),
    Rule("granted-twice", has_other_status, find_double_grant),
    Rule("later-answer", has_same_data, find_later_answer),
    Rule("impossible-answer", has_same_data, find_impossible_answer),
    Rule("same-answer", has_same_data, find_same_answer),
    Rule("server-error", has_same_data, find_server_error),
    Rule("same-state", has_other_status, find_same_state),
    Rule("unsent-job", has_same_data, find_unsent_job),
    Rule("same-id", has_same_data, find_redelivery),
    Rule("minor", has_same_data, find_minor_difference),
    Rule("mixed-answers", has_same_data, find_mixed_answers),
)


def decide(trial: Comparison) -> Difference | None:
    """Return how a trial is wrong or unusual, or None if a reference explains it."""
    for rule in RULES:
        if rule.is_for(trial) and (difference := rule.find(trial)):
            return difference._replace(decided_by=rule.name)
    return None
