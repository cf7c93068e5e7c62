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
        number = self._act_ids.get(act)
        if number is None:
            number = self._act_ids[act] = len(self.acts)
            self.acts.append(act)
            self.examples.append(op)
            self.views.append(act if self.model.typed else thaw_act(act))
            self.model.admit(self.views[-1], f"op {op.done if op.done >= 0 else op.index}")
            self.is_read.append(bool(self._call_model(number, "reads", self.model.reads, self.views[-1])))
        return number

    def get_view(self, op: Operation) -> Act:
        """Return an operation as the model sees it."""
        return self.views[self.intern_act(op)]

    def intern_state(self, value: Any, number: int = -1) -> int:
        """Return the number of a state. `act_id` is the act that produced it, for an error message."""
        try:
            state_key = self._state_key(value)
            found = self._state_ids.get(state_key)
        except TypeError as error:
            raise self._make_model_error(number, f"a state cannot be compared with others: {error} ({value!r})") from error
        if found is None:
            found = self._state_ids[state_key] = len(self.states)
            self.states.append(value)
            self.steps.append({})
        return found

    def step(self, state: int, number: int) -> tuple[int, ...]:
        """Compute and cache the states after an act. Raise UsageError if the model breaks its contract."""
        value = self.states[state]
        before = None if self.model.typed else self._state_key(value)
        after = self._call_model(number, "step", self.model.step, value, self.views[number])
        if after is None:
            after = ()
        if isinstance(after, str | bytes | dict) or not hasattr(after, "__iter__"):
            raise self._make_model_error(number, f"step gave {after!r}, not a list of states (or None)")
        found = tuple(dict.fromkeys(self.intern_state(one, number) for one in after))
        if not self.model.typed and self._state_key(value) != before:
            raise self._make_model_error(number, "step changed the state that it was given; it has to return a new one")
        if self.is_read[number] and any(one != state for one in found):
            raise self._make_model_error(
                number, f"reads says that it changes nothing, but step turns {value!r} into {self.states[found[0]]!r}"
            )
        self.steps[state][number] = found
        return found

    def commute(self, one: int, other: int) -> bool:
        """Return whether the order of two acts never matters."""
        key = (one, other) if one <= other else (other, one)
        found = self._commuting.get(key)
        if found is None:
            both = self.is_read[one] and self.is_read[other]
            found = both or bool(self._call_model(one, "commute", self.model.commute, self.views[one], self.views[other]))
            self._commuting[key] = found
        return found

    def helps(self, state: int, crashed: int, wanted: int) -> bool:
        """Return whether a crashed act may help to make the wanted one legal."""
        key = (state, crashed, wanted)
        found = self._helping.get(key)
        if found is None:
            answer = self._call_model(crashed, "helps", self.model.helps, self.states[state], self.views[crashed], self.views[wanted])
            found = self._helping[key] = bool(answer)
        return found

    def _call_model(self, number: int, method: str, call: Callable[..., Any], *arguments: Any) -> Any:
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
            raise self._make_model_error(number, f"{method} raised {type(error).__name__}: {error}{line}") from error

    def _make_model_error(self, number: int, what: str) -> UsageError:
        at = f" on {self.examples[number].text()}" if number >= 0 else ""
        model = self.model.source or self.model.name
        return UsageError(f"the model {model}{at}: {what}", way_out="correct the model; docs/checkers.md shows one")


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
