"""Lists the checks of a run's record. Each gives a verdict under a name, as a checker does, but only if the run has something for it."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from splitbrain.harness.check.jobs.case import Case, CheckRequest
from splitbrain.harness.check.restarts.applied_change import check_applied_change
from splitbrain.harness.check.restarts.left_broken import LEFT_BROKEN, check_left_broken
from splitbrain.harness.check.restarts.lost_host import check_lost_hosts
from splitbrain.harness.check.restarts.stays_down import check_reboots
from splitbrain.harness.check.restarts.while_away import WHILE_AWAY, check_restarts_meanwhile
from splitbrain.harness.check.rules.lost_keys import LOST_KEYS, check_lost_keys
from splitbrain.harness.check.safeguards.dead_answers import ANSWERED_WHILE_DOWN, check_dead_answers
from splitbrain.harness.check.safeguards.doubtful_replies import check_missing_ids
from splitbrain.harness.check.timeline.weak_hosts import LOST_HOST
from splitbrain.harness.core.verdicts.rule_lists import describe_failed_rule
from splitbrain.harness.core.verdicts.verdict import Verdict

RECORD_CHECKS: dict[str, Callable[[Case, CheckRequest], dict[str, Verdict]]] = {
    LEFT_BROKEN: lambda case, _: check_left_broken(case.context.log),
    ANSWERED_WHILE_DOWN: lambda case, _: check_dead_answers(case.history, case.context),
    "missing-id": lambda case, _: check_missing_ids(case.history),
    "stays-down": lambda case, _: check_reboots(case.context),
    WHILE_AWAY: lambda case, _: check_restarts_meanwhile(case),
    LOST_HOST: lambda case, _: check_lost_hosts(case),
    "applied-change": lambda case, _: check_applied_change(case.context.log),
    LOST_KEYS: check_lost_keys,
}


def add_record_checks(case: Case, request: CheckRequest, verdicts: Mapping[str, Verdict]) -> dict[str, Verdict]:
    """Return the checkers' verdicts, and those of these checks. One that raises is unknown."""
    found: dict[str, Verdict] = {}
    for name, check in RECORD_CHECKS.items():
        try:
            found |= check(case, request)
        except Exception as error:
            found[name] = Verdict("unknown", reasons=[describe_failed_rule(name, error)])
    leading = {LEFT_BROKEN: found[LEFT_BROKEN]} if LEFT_BROKEN in found else {}  # it may explain the other doubts
    return {**leading, **verdicts, **found}
