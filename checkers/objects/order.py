"""Adds to a witness the longest valid order of its operations, which report.html draws. The verifiers do not use it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from splitbrain.checkers.objects.machine import MemoizedModel
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.operations import Operation
from splitbrain.checkers.objects.search import Start
from splitbrain.harness.check.witnesses.longest_order import Specification, find_longest_order
from splitbrain.harness.core.errors import UsageError


def describe_longest_order(operations: Sequence[Operation], model: Model, starts: Sequence[Start] = ()) -> dict[str, Any]:
    """Return the witness's entry "order", or {} if there is none to draw. By default the order begins in the initial state.

    The entry is the result of `find_longest_order`, plus "operations": the positions [call, ret] of each operation.
    """
    machine = MemoizedModel(model)
    acts = {op.call: machine.intern_act(op) for op in operations}
    specification = Specification[int](
        model.name,
        lambda state, call: machine.step(state, acts[call]),
        lambda state: machine.model.state_text(machine.states[state]),
        lambda state, call: machine.model.why_not(machine.states[state], machine.views[acts[call]]),
    )
    returns = {op.call: None if op.crashed else op.ret for op in operations}
    first_states = [(machine.intern_state(start.state), start.acted) for start in starts or [Start(model.initial)]]
    try:
        order = find_longest_order(returns, first_states, specification)
    except UsageError:  # a user's model failed in a step that the verdict did not need
        return {}
    return {} if order is None else {"order": {**order, "operations": [list(pair) for pair in returns.items()]}}
