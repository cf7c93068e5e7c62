"""A memoised model: states and acts are numbered, and each step is computed once.

An *act* is an operation as the model sees it: function, argument and result, without positions (`Act` in model.py).

The search takes the same steps over and over, so a repeated step should be a table lookup. This requires that a model's `step` depends only
on its two arguments.

A long history keeps reaching new states and never returns to most old ones. So a search asks `is_full` between its steps, and then names
the states that it still needs (`keep_only`). The cache first grows to twice their size, so forgetting takes amortized constant time.
"""

from __future__ import annotations

import copy
import traceback
from collections.abc import Callable, Hashable, Iterable, Sized
from typing import Any

from splitbrain.checkers.linearizable.operations import freeze, thaw
from splitbrain.checkers.objects.model import Act, Model, make_act
from splitbrain.checkers.objects.operations import UNKNOWN, Operation
from splitbrain.harness.core.errors import SplitbrainError, UsageError

# The size of the cache counts the elements of its states and its stored answers. Each takes about 100 bytes.
MAX_CACHE_SIZE = 400_000
EMPTY_STATE_SIZE, USERS_STATE_SIZE = 4, 100  # a state of a user's model may be nested, so its size is assumed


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
        self._size = self._kept_size = 0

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
            self._size += self._measure_state(value)
        return state_id

    def _measure_state(self, value: Any) -> int:
        if not self.model.typed:
            return USERS_STATE_SIZE
        return EMPTY_STATE_SIZE + (len(value) if isinstance(value, Sized) else 0)

    def is_full(self) -> bool:
        """Return whether it is time to call `keep_only`."""
        return self._size > MAX_CACHE_SIZE + 2 * self._kept_size

    def keep_only(self, states: Iterable[int]) -> dict[int, int]:
        """Forget all other states, and all stored answers. Return the new number of each of these states by its former one."""
        kept = {state: self.states[state] for state in states}
        for table in (self.states, self.steps, self._state_ids, self._commuting, self._helping):
            table.clear()
        self._size = 0
        numbers = {state: self.intern_state(value) for state, value in kept.items()}
        self._kept_size = self._size
        return numbers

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
        self._size += 1
        return next_states

    def commute(self, one: int, other: int) -> bool:
        """Return whether the order of two acts never matters."""
        key = (one, other) if one <= other else (other, one)
        commutes = self._commuting.get(key)
        if commutes is None:
            both_read_only = self.is_read[one] and self.is_read[other]
            commutes = both_read_only or bool(self._call_model(one, "commute", self.model.commute, self.views[one], self.views[other]))
            self._commuting[key] = commutes
            self._size += 1
        return commutes

    def helps(self, state: int, crashed: int, wanted: int) -> bool:
        """Return whether a crashed act may help to make the wanted one legal."""
        key = (state, crashed, wanted)
        may_help = self._helping.get(key)
        if may_help is None:
            answer = self._call_model(crashed, "helps", self.model.helps, self.states[state], self.views[crashed], self.views[wanted])
            may_help = self._helping[key] = bool(answer)
            self._size += 1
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
