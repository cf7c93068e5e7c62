"""Applies a list of rules so that a bug in one of them neither passes a run nor hides what the others have found."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TypeVar

from splitbrain.harness.core.errors import summarize_error
from splitbrain.harness.core.verdicts.rulings import Doubt, Ruling
from splitbrain.harness.core.verdicts.verdict import Reason

Subject = TypeVar("Subject")
RULE_FAILED = "rule-failed"
RULE_FAILED_HINT = "unless the run's files are damaged, this is a bug in Splitbrain; please report it with them"


def apply_rules(rules: Iterable[Callable[[Subject], Iterable[Ruling]]], subject: Subject) -> list[Ruling]:
    """Return the rulings of all rules. One that raises counts as a doubt, and as nothing else."""
    rulings: list[Ruling] = []
    for rule in rules:
        try:
            rulings += list(rule(subject))
        except Exception as error:
            rulings.append(Doubt(RULE_FAILED, describe_failed_rule(rule.__name__, error)))
    return rulings


def describe_failed_rule(name: str, error: Exception) -> Reason:
    """Return the reason of the doubt that a rule leaves if it raises."""
    return Reason(RULE_FAILED, f"the rule {name} failed", summarize_error(error), RULE_FAILED_HINT)
