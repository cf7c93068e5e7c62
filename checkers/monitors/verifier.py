"""Verifies a witness from the definitions alone: tries every order of the quoted operations, and checks the omissions.

It confirms each finding independently of the monitors' rules. If a history has an order, it still has one after omitting:

- all operations on one value or element;
- operations that change nothing: peeks, "empty" answers, and a set's answers of false;
- everything invoked after `until`, and any return after `until`, as if the operation were still pending.

Nothing else is omitted, so all adds and removes of a quoted value are quoted. If a crashed remove is not quoted, any value may vanish at
any moment after its call, which allows more than the remove itself.

A witness with `due` lists values with deadlines. Each of them, with the operations that set its deadline, has no order unless a crashed
remove took it by then, and there are more such values than crashed removes. No return is omitted here, because a later peek may show that
something happened earlier.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.checkers.linearizable.operations import INFINITY, freeze
from splitbrain.checkers.monitors.operations import ADD, CONTAINS, CRASHED_REMOVE, EMPTY, PEEK, REMOVE, Act, acts_by_key
from splitbrain.checkers.monitors.priority_queue import get_priority
from splitbrain.harness.core.errors import TooManyOrders
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

MAX_STATES = 400_000  # pairs of (remaining ops, state) that may be visited


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted operations are in the history, have no order, and no omitted operation matters.

    Raises TooManyOrders if there are too many orders to try, which never happens with up to 14 operations.
    """
    witness = anomaly.witness
    if "acts" not in witness:  # found by the complete search, which has a verifier of its own
        from splitbrain.checkers.objects.verifier import verify_witness as verify_searched

        return verify_searched(history, anomaly)
    object_ = witness["object"]
    recorded = acts_by_key(history, object_, witness["keyed"]).get(freeze(anomaly.key), [])
    by_index = {act.index: act for act in recorded}
    smallest, until = bool(witness.get("smallest")), witness["until"]
    if "due" not in witness:
        return _is_impossible(recorded, by_index, witness["acts"], until, object_, smallest)
    # Count: more distinct values had to leave than crashed removes had been invoked.
    values = {repr(freeze(due["value"])) for due in witness["due"]}
    crashed_removes = sum(act.kind == CRASHED_REMOVE and act.call < until for act in recorded)
    return len(values) > crashed_removes and all(
        due["until"] <= until and _had_to_leave(recorded, by_index, due, object_, smallest) for due in witness["due"]
    )


def _had_to_leave(recorded: Sequence[Act], by_index: Mapping[int, Act], due: Mapping[str, Any], object_: str, smallest: bool) -> bool:
    """Return whether the operations quoted for a value have no order unless a crashed remove takes it by its deadline.

    `due` has the keys value, until (the deadline) and acts (the indices of the operations that set it).
    """
    returns = [by_index[index].ret for index in due["acts"] if index in by_index and by_index[index].ret < INFINITY]
    horizon = max([due["until"], *returns])
    return _is_impossible(recorded, by_index, due["acts"], horizon, object_, smallest, freeze(due["value"]), due["until"])


def _is_impossible(
    recorded: Sequence[Act],
    by_index: Mapping[int, Act],
    quoted: Sequence[int],
    until: int,
    object_: str,
    smallest: bool,
    held_value: Any = None,
    held_until: int = INFINITY,
) -> bool:
    """Return whether the quoted operations have no order and nothing omitted matters.

    `held_value` may not vanish before `held_until`.
    """
    if not all(index in by_index for index in quoted):
        return False
    acts = [_truncate_op(by_index[index], until) for index in quoted]
    values = {act.value for act in acts if act.kind != EMPTY and act.kind != CRASHED_REMOVE}
    chosen, vanish_from = set(quoted), INFINITY
    # An omitted crashed remove lets values vanish from its call on. An omitted add or remove of a quoted value is not allowed.
    for act in recorded:
        if act.index in chosen or act.call > until:
            continue
        if act.kind == CRASHED_REMOVE:
            vanish_from = min(vanish_from, act.call)
        elif act.kind in (ADD, REMOVE) and act.value in values and act.result is not False:
            return False
    return not _has_legal_order(acts, object_, smallest, vanish_from, held_value, held_until)


def _truncate_op(act: Act, until: int) -> Act:
    """Return the operation as it was known at a position: still pending if it returned later."""
    if act.ret <= until or act.crashed:
        return act
    return act._replace(ret=INFINITY)


def _has_legal_order(acts: Sequence[Act], object_: str, smallest: bool, vanish_from: int, held_value: Any, held_until: int) -> bool:
    """Return whether some order of the operations is legal. Pending ones need not take effect.

    From position `vanish_from` on, any value may disappear at any moment. `held_value` may do so only after all operations that returned
    by `held_until` have taken effect.
    """
    dead_ends: set[tuple[frozenset[int], tuple[Any, ...]]] = set()

    def can_complete(remaining: frozenset[int], state: tuple[Any, ...]) -> bool:
        first_return = min((acts[i].ret for i in remaining), default=INFINITY)
        if first_return == INFINITY:
            return True
        if (remaining, state) in dead_ends:
            return False
        for i in remaining:
            if acts[i].call < first_return:  # nothing that is left had returned before it was called
                for after in _step(acts[i], state, object_, smallest):
                    if can_complete(remaining - {i}, after):
                        return True
        # Instead of applying an op, let a value vanish, if an omitted crashed remove was invoked before the next return.
        may_vanish = (
            [at for at, value in enumerate(state) if value != held_value or first_return > held_until] if vanish_from < first_return else []
        )
        if any(can_complete(remaining, state[:at] + state[at + 1 :]) for at in may_vanish):
            return True
        dead_ends.add((remaining, state))
        if len(dead_ends) > MAX_STATES:
            raise TooManyOrders(f"{len(acts)} operations have too many orders to try them all")
        return False

    return can_complete(frozenset(range(len(acts))), ())


def _step(act: Act, state: tuple[Any, ...], object_: str, smallest: bool) -> list[tuple[Any, ...]]:
    """Return the possible states after an operation; none if it is illegal."""
    if object_ == "set-object":
        present = act.value in state
        if act.kind == CONTAINS:
            return [state] if act.result is present else []
        if act.result is not None and act.result is not (present is (act.kind == REMOVE)):
            return []
        rest = tuple(value for value in state if value != act.value)
        return [(*rest, act.value)] if act.kind == ADD else [rest]
    if act.kind == ADD:
        return [(*state, act.value)]
    if act.kind == EMPTY:
        return [] if state else [state]
    if not state:
        return [state] if act.kind == CRASHED_REMOVE else []
    front = 0 if object_ == "queue" else len(state) - 1
    if object_ == "priority-queue":
        numbers = [get_priority(value) for value in state]
        front = numbers.index((min if smallest else max)(number for number in numbers if number is not None))
    if act.kind in (PEEK, REMOVE) and state[front] != act.value:
        return []
    return [state] if act.kind == PEEK else [state[:front] + state[front + 1 :]]
