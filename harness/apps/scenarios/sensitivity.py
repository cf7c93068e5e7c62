"""Tests the rules themselves: one that holds if a request's effect is missing, and also if it happens twice, can show neither bug.

With `balance` 5 before a deposit and 6 after it, the rules are evaluated for 5 and for 7. Nothing is sent to the application.
"""

from __future__ import annotations

import contextlib
import copy
import re
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any

from splitbrain.harness.apps.scenarios.observer import OpenTrial, apply_rule
from splitbrain.harness.apps.scenarios.scenario import Step
from splitbrain.harness.steps.templates import StepError
from splitbrain.harness.store.trials import ALL_OR_NOTHING, SERIAL

NUMBER_AS_TEXT = re.compile(r"-?\d{1,18}(\.\d{1,9})?")  # Redis's counters, and amounts in JSON


class _Values(dict[str, Any]):
    """A trial's values. `read` has the names that were looked up."""

    def __init__(self, values: Mapping[str, Any]) -> None:
        super().__init__(values)
        self.read: set[str] = set()

    def __getitem__(self, name: str) -> Any:
        self.read.add(name)
        return super().__getitem__(name)


def find_blind_rules(trial: OpenTrial, before: Mapping[str, Any], after: Mapping[str, Any]) -> list[str]:
    """Return the words of the rules that would hold both with the effect missing and with it doubled.

    `trial` is a finished fault-free trial, and `before` and `after` are the values of its `see` steps around its `do` steps. Rules that
    are functions are called, so this may block.
    """
    doubled = {name: double_change(before.get(name), value) for name, value in after.items()}
    rules = {words: rule for words, rule in trial.scenario.rule.items() if rule not in (SERIAL, ALL_OR_NOTHING)}
    return [words for words, rule in rules.items() if all(_holds(trial, rule, seen) for seen in (before, doubled))]


def _holds(trial: OpenTrial, rule: Step, seen: Mapping[str, Any]) -> bool:
    """Return True if the rule is known to hold for these `see` values. A function that reads none may ask the application itself."""
    with contextlib.suppress(TypeError, copy.Error, RecursionError):  # a function may change what it gets, or get what cannot be copied
        seen = copy.deepcopy(seen)
    imagined = copy.copy(trial.session.trial)
    imagined.values = values = _Values({**imagined.values, **seen})
    try:
        return not apply_rule(trial.scenario, imagined, rule) and (isinstance(rule, str) or not values.read.isdisjoint(seen))
    except StepError:  # such as rows[0] without a row, which a run would report
        return False


def double_change(before: Any, after: Any) -> Any:
    """Return what `after` would be if the change from `before` had happened twice. A value that was merely replaced stays."""
    if isinstance(after, dict) and isinstance(before, dict):
        return {key: double_change(before.get(key), value) for key, value in after.items()}
    if isinstance(after, list | tuple) and isinstance(before, list | tuple | None):
        items = _double_items(before or (), after)
        return items if isinstance(after, list) else tuple(items)
    old, new = Decimal(0) if before is None else _read_number(before), _read_number(after)
    return after if old is None or new is None or old == new else type(after)(2 * new - old)


def _double_items(before: Sequence[Any], after: Sequence[Any]) -> list[Any]:
    """Double the changes of the items that both lists have, and repeat those that were added."""
    # Match the items by their id or their whole value.
    waiting: dict[str, list[Any]] = {}
    for item in before:
        waiting.setdefault(_identify(item), []).append(item)
    matches = [[same.pop()] if (same := waiting.get(_identify(item))) else [] for item in after]
    # Of the rest, one without an id is taken to be an earlier item that has changed, in order.
    changed = [item for same in waiting.values() for item in same if not _has_id(item)][::-1]
    matches = [match or ([changed.pop()] if changed else []) for match in matches]
    pairs = list(zip(matches, after, strict=True))
    return [double_change(match[0], item) if match else item for match, item in pairs] + [item for match, item in pairs if not match]


def _has_id(item: Any) -> bool:
    return isinstance(item, dict) and "id" in item


def _identify(item: Any) -> str:
    return repr(item["id"] if _has_id(item) else item)


def _read_number(value: Any) -> Decimal | None:
    is_number = type(value) in (int, float, Decimal) or (type(value) is str and NUMBER_AS_TEXT.fullmatch(value))
    return number if is_number and (number := Decimal(str(value))).is_finite() else None
