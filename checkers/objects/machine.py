"""A memoised model: states and acts are numbered, and each step is computed once.

An *act* is an operation as the model sees it: function, argument and result, without positions (`Act` in model.py).

The search takes the same steps over and over, so a repeated step should be a table lookup. This requires that a model's `step` depends only
on its two arguments.
"""

from __future__ import annotations

import copy
import traceback
from collections.abc import Callable, Hashable
from typing import Any

from splitbrain.checkers.linearizable.operations import freeze, thaw
from splitbrain.checkers.objects.model import Act, Model, make_act
from splitbrain.checkers.objects.operations import UNKNOWN, Operation
from splitbrain.harness.core.errors import SplitbrainError, UsageError


class MemoizedModel:
    """A model with numbered states and acts, and a cache of its steps.

    states    number -> state
    acts      number -> act, with frozen values
    views     number -> act as the model sees it
    examples  number -> an operation with that act, for error messages
    is_read   number -> whether the act is read-only
    steps     number of a state -> number of an act -> numbers of the states after it
    """

    def __init__(self, model: Model) -> None:
        self.model = model = copy.copy(model)  # a model may remember what kind of values it has seen
        self.states: list[Any] = []
        self.acts: list[Act] = []
        self.views: list[Act] = []
        self.examples: list[Operation] = []
        self.steps: list[dict[int, tuple[int, ...]]] = []
        self.is_read: list[bool] = []
        self._state_ids: dict[Hashable, int] = {}
        self._act_ids: dict[Act, int] = {}
        self._commuting: dict[tuple[int, int], bool] = {}
        self._helping: dict[tuple[int, int, int], bool] = {}
        self._state_key: Callable[[Any], Hashable] = (lambda state: state) if model.typed else make_state_key

    def intern_act(self, op: Operation) -> int:
        """Return the number of an operation's act. Equal acts have equal numbers."""
        act = make_act(op, self.model)
        act_id = self._act_ids.get(act)
        if act_id is None:
            act_id = self._act_ids[act] = len(self.acts)
            self.acts.append(act)
            self.examples.append(op)
            self.views.append(act if self.model.typed else thaw_act(act))
            self.model.admit(self.views[-1], f"op {op.done if op.done >= 0 else op.index}")
            self.is_read.append(bool(self._call_model(act_id, "reads", self.model.reads, self.views[-1])))
        return act_id

    def get_view(self, op: Operation) -> Act:
        """Return an operation as the model sees it."""
        return self.views[self.intern_act(op)]

    def intern_state(self, value: Any, act_id: int = -1) -> int:
        """Return the number of a state. `act_id` is the act that produced it, for an error message."""
        try:
            state_key = self._state_key(value)
            state_id = self._state_ids.get(state_key)
        except TypeError as error:
            raise self._make_model_error(act_id, f"a state cannot be compared with others: {error} ({value!r})") from error
        if state_id is None:
            state_id = self._state_ids[state_key] = len(self.states)
            self.states.append(value)
            self.steps.append({})
        return state_id

    def step(self, state: int, act_id: int) -> tuple[int, ...]:
        """Compute and cache the states after an act. Raise UsageError if the model breaks its contract."""
        value = self.states[state]
        key_before = None if self.model.typed else self._state_key(value)
        after = self._call_model(act_id, "step", self.model.step, value, self.views[act_id])
        if after is None:
            after = ()
        if isinstance(after, str | bytes | dict) or not hasattr(after, "__iter__"):
            raise self._make_model_error(act_id, f"step returned {after!r}, not a list of states (or None)")
        next_states = tuple(dict.fromkeys(self.intern_state(next_state, act_id) for next_state in after))
        if not self.model.typed and self._state_key(value) != key_before:
            raise self._make_model_error(act_id, "step modified its state argument; it must return a new state")
        if self.is_read[act_id] and any(next_state != state for next_state in next_states):
            raise self._make_model_error(
                act_id, f"`reads` declares the operation read-only, but step turns {value!r} into {self.states[next_states[0]]!r}"
            )
        self.steps[state][act_id] = next_states
        return next_states

    def commute(self, one: int, other: int) -> bool:
        """Return whether the order of two acts never matters."""
        key = (one, other) if one <= other else (other, one)
        commutes = self._commuting.get(key)
        if commutes is None:
            both_read_only = self.is_read[one] and self.is_read[other]
            commutes = both_read_only or bool(self._call_model(one, "commute", self.model.commute, self.views[one], self.views[other]))
            self._commuting[key] = commutes
        return commutes

    def helps(self, state: int, crashed: int, wanted: int) -> bool:
        """Return whether a crashed act may help to make the wanted one legal."""
        key = (state, crashed, wanted)
        may_help = self._helping.get(key)
        if may_help is None:
            answer = self._call_model(crashed, "helps", self.model.helps, self.states[state], self.views[crashed], self.views[wanted])
            may_help = self._helping[key] = bool(answer)
        return may_help

    def _call_model(self, act_id: int, method: str, call: Callable[..., Any], *arguments: Any) -> Any:
        """Call a method of the model, and turn an exception in a user's model into a UsageError."""
        try:
            answer = call(*arguments)
            return list(answer) if method == "step" and hasattr(answer, "__next__") else answer  # a generator raises when it is run
        except SplitbrainError:
            raise
        except (Exception, SystemExit) as error:  # a user's model may fail in any way
            if self.model.typed and type(self.model).__module__.startswith("splitbrain.checkers.objects.models"):
                raise
            line = next((f" (line {frame.lineno})" for frame in reversed(traceback.extract_tb(error.__traceback__))), "")
            raise self._make_model_error(act_id, f"{method} raised {type(error).__name__}: {error}{line}") from error

    def _make_model_error(self, act_id: int, problem: str) -> UsageError:
        op_clause = f" on {self.examples[act_id].text()}" if act_id >= 0 else ""
        model = self.model.source or self.model.name
        return UsageError(f"the model {model}{op_clause}: {problem}", way_out="correct the model; docs/extending/index.md has an example")


def thaw_act(act: Act) -> Act:
    """Return the act with plain JSON values, for a user's model."""
    result = act.result if act.result is UNKNOWN else thaw(act.result)
    return act._replace(argument=thaw(act.argument), result=result, ext=thaw(act.ext), compare=_make_comparable)


def _make_comparable(value: Any) -> Any:
    """Return a form of a JSON value that compares by type and value. A tuple counts as a list."""
    if isinstance(value, list | tuple):
        return ("[", *map(_make_comparable, value))
    return freeze(value)


def make_state_key(state: Any) -> Hashable:
    """Return a hashable key for a state, different for values of different types. Raise TypeError if there is none."""
    if isinstance(state, bool | float | int):
        return type(state).__name__, state
    if isinstance(state, list | tuple):
        return type(state).__name__, tuple(map(make_state_key, state))
    if isinstance(state, dict):
        return "dict", frozenset((make_state_key(key), make_state_key(value)) for key, value in state.items())
    if isinstance(state, set | frozenset):
        return "set", frozenset(map(make_state_key, state))
    hash(state)
    return type(state).__name__, state
