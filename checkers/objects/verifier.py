"""Verifies a witness from the history and the model alone, by trying every order.

This is a second, simple implementation that must agree with the search and shares none of its code. It relies on the model's `step` and
`part`. If a history has an order, it still has one after omitting:

- everything invoked after the last quoted return, and any return, as if the operation were still pending;
- read-only operations;
- all operations outside some parts of the object (`Model.part`), if no remaining operation concerns the whole object;
- all operations that had returned by position `begin`, provided that every state that they may have left is tried, with each choice of
  pending operations that may have taken effect by then.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Any

from splitbrain.checkers.linearizable.operations import AFTER_WINDOW, freeze
from splitbrain.checkers.objects.machine import make_state_key, thaw_act
from splitbrain.checkers.objects.model import ANY_PART, Act, Model, make_act
from splitbrain.checkers.objects.models import make_model
from splitbrain.checkers.objects.operations import Operation
from splitbrain.checkers.objects.partition import get_vocabulary, partition_history
from splitbrain.harness.core.errors import TooManyOrders
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History

MAX_STATES = 300_000  # pairs of (remaining ops, state) that may be visited


def verify_witness(history: History, anomaly: Anomaly) -> bool:
    """Return True if the quoted operations are in the history, have no order, and no omitted operation matters.

    Raises TooManyOrders if there are too many orders to try, which never happens with up to 14 operations.
    """
    witness = anomaly.witness
    model = make_model(witness["model"], witness["settings"])
    calls = {quote["call"] for quote in witness["operations"]}
    objects = partition_history(history, get_vocabulary(model), model, witness["keyed"], witness["failed_cas"])
    object_ops = next((ops for (key, _), ops in objects.items() if key == freeze(anomaly.key) and any(op.call in calls for op in ops)), [])
    recorded = {op.call: op for op in object_ops}
    quoted = [_match_quote(recorded, quote) for quote in witness["operations"]]
    ops = [op for op in quoted if op is not None]
    if len(ops) < len(quoted) or len(calls) < len(ops) or not ops:
        return False
    begin, end, parts = witness["begin"], max((op.ret for op in ops if not op.crashed), default=-1), witness["parts"]
    views = {op.call: make_act(op, model) for op in object_ops}
    if not model.typed:
        views = {call: thaw_act(act) for call, act in views.items()}
    for op in object_ops:
        model.admit(views[op.call], f"op {op.index}")
    # Parts may be omitted only if nothing concerns the whole object, apart from reads that are not quoted.
    if parts is not None and any(
        model.part(views[op.call]) is None and (op.call in calls or not model.reads(views[op.call])) for op in object_ops
    ):
        return False
    ops_in_parts = [op for op in object_ops if parts is None or _is_in_parts(model.part(views[op.call]), parts)]
    # Within those parts, every op that overlaps the window and may change the state must be quoted.
    if any(op.ret > begin and op.call < end and op.call not in calls and not model.reads(views[op.call]) for op in ops_in_parts):
        return False
    earlier = [op for op in ops_in_parts if op.ret <= begin]
    if any(op.ret <= begin for op in ops):
        return False
    # The starts are recomputed from the earlier ops, not taken from the witness. From none may the window have an order.
    for state, acted in _find_reachable([*earlier, *(op for op in ops if op.call < begin)], len(earlier), model.initial, views, model):
        remaining = [op for op in ops if op.call not in acted]
        if _find_reachable(remaining, len(remaining), state, views, model, AFTER_WINDOW):
            return False
    return True


def _is_in_parts(part: Hashable, parts: Sequence[str]) -> bool:
    """Return whether an operation on this part belongs to the window."""
    return part is ANY_PART or repr(part) in parts


def _match_quote(recorded: Mapping[int, Operation], quote: Mapping[str, Any]) -> Operation | None:
    """Return the operation as quoted, or None if the history does not confirm the quote."""
    op = recorded.get(quote["call"])
    if op is None or quote["f"] != op.f or freeze(quote["argument"]) != op.argument or quote["ret"] not in (None, op.ret):
        return None
    return op._replace(ret=AFTER_WINDOW) if quote["ret"] is None else op


def _find_reachable(
    ops: Sequence[Operation], required_count: int, start: Any, views: Mapping[int, Act], model: Model, until: int = 0
) -> list[tuple[Any, frozenset[int]]]:
    """Try all orders, and return each (state, calls of the other applied ops) reached once the required operations have taken effect.

    The first `required_count` operations are required. `views` maps calls to acts.
    If `until` is given, operations that return at or after it need not take effect. Raises TooManyOrders.
    """
    state_key = (lambda state: state) if model.typed else make_state_key
    by_call = sorted(range(len(ops)), key=lambda i: ops[i].call)
    needed = {i for i in range(required_count) if not (until and ops[i].ret >= until)}
    rank_by_call = {i: at for at, i in enumerate(by_call)}
    last_needed = max(map(rank_by_call.__getitem__, needed), default=-1)
    seen, results = set(), []
    # The ops that are left are by_call[begun:] and `ready`, so a step costs as much as there are open ops, however long the history.
    stack = [(0, frozenset[int](), start)]
    while stack:
        begun, ready, state = stack.pop()
        first_return = min((ops[i].ret for i in ready), default=AFTER_WINDOW)
        while begun < len(ops) and ops[by_call[begun]].call < first_return:  # nothing that is left had returned before it was called
            ready, first_return = ready | {by_call[begun]}, min(first_return, ops[by_call[begun]].ret)
            begun += 1
        if (node := (begun, ready, state_key(state))) in seen:
            continue
        seen.add(node)
        if len(seen) > MAX_STATES:
            raise TooManyOrders(f"{len(ops)} operations have too many orders to try them all")
        if begun > last_needed and needed.isdisjoint(ready):
            results.append(
                (state, frozenset(ops[i].call for i in range(required_count, len(ops)) if i not in ready and rank_by_call[i] < begun))
            )
        for i in ready:
            stack += [(begun, ready - {i}, after) for after in model.step(state, views[ops[i].call]) or ()]
    return results
