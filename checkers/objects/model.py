"""The interface of a model: the sequential specification of one object.

The search knows nothing about queues or locks. A model says what they do, and is short enough to be checked by reading. Users can write
their own (examples/tickets.py).

An *act* is an operation as a model sees it (`Act`). A *crashed* act has an unknown outcome: it may take effect later, or never.

A model has an `initial` state and `step(state, act)`, which returns the states that an operation may lead to: one, several
(nondeterminism), or none if it is illegal there. `step` alone is the definition. The other methods only save the search work, and their
defaults are always correct.

States and values are JSON, or anything hashable. A state is never changed in place. An act's result is UNKNOWN if it never completed ok,
and then every result is possible; `act.answers(x)` tells whether the result may be x.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any, ClassVar, NamedTuple

from splitbrain.checkers.linearizable.operations import freeze, show
from splitbrain.checkers.objects.operations import UNKNOWN, Operation
from splitbrain.harness.core.errors import HistoryError


class Act(NamedTuple):
    """An operation as a model sees it.

    f         the function, under the model's name for it
    argument  the value of the invocation
    result    the value of the ok completion, or UNKNOWN
    process   the process; None unless the model sets `by_process`
    failed    True for a failed operation whose failure counts as an observation
    ext       the completion's `ext`, or else the invocation's
    compare   converts values to a form that compares by type and value
    """

    f: str
    argument: Any
    result: Any
    process: Any = None
    failed: bool = False
    ext: Any = None
    compare: Callable[[Any], Any] = freeze

    def answers(self, value: Any) -> bool:
        """Return whether the result is unknown or equals the value. 1, 1.0 and true are three different values."""
        return self.result is UNKNOWN or bool(self.compare(self.result) == self.compare(value))


class Model:
    """The sequential specification of an object.

    name        its name in messages
    source      for a user's model, its FILE.py:Class, for messages about the model itself
    initial     the initial state
    fs          the known functions; unless this is empty, a function that is neither here nor in `names` is an error
    names       alias of a function -> the model's name for it
    silent      functions whose completion has no result
    asks        functions without an argument, which are invoked with null
    refusals    functions whose failure is an observation if `failed_cas` is "observes"
    by_process  whether `step` uses `act.process`
    by_ext      whether `step` uses `act.ext`
    typed       whether values are passed as `freeze` makes them: hashable, and equal exactly if type and value are
    """

    name: ClassVar[str] = "model"
    source: str = ""
    names: ClassVar[Mapping[str, str]] = {}
    fs: ClassVar[frozenset[str]] = frozenset()
    silent: ClassVar[frozenset[str]] = frozenset()
    asks: ClassVar[frozenset[str]] = frozenset()
    refusals: ClassVar[frozenset[str]] = frozenset()
    by_process: ClassVar[bool] = False
    by_ext: ClassVar[bool] = False
    typed: ClassVar[bool] = True
    initial: Any = None
    own_search: ClassVar[Callable[..., Any] | None] = None  # (operations, effort) -> Stuck | None: a faster search for this object

    def step(self, state: Any, act: Act) -> Iterable[Any] | None:
        """Return the possible states after the act; none (or None) if it is illegal in this state."""
        raise NotImplementedError

    def admit(self, act: Act, where: str) -> None:
        """Raise HistoryError if the act's values do not fit its function. `where` starts the message, such as "op 7"."""

    def result_of(self, op: Operation) -> Any:
        """Return the result of an operation that completed ok, or UNKNOWN if its value is not a result."""
        return op.result

    def canonical(self, act: Act) -> Act:
        """Return a normal form of an act whose result is unknown. The more acts are equal, the fewer the search has to try."""
        return act

    def reads(self, act: Act) -> bool:
        """Return True if the act is read-only: it changes nothing in any state in which it is legal."""
        return False

    def tells(self, act: Act) -> bool:
        """Return whether the completed act observes something about the object, that is, whether some state would have forbidden it."""
        return act.result is not UNKNOWN or act.failed

    def commute(self, one: Act, other: Act) -> bool:
        """Return True only if, in every state, both orders of the two acts lead to the same states."""
        return False

    def helps(self, state: Any, crashed: Act, wanted: Act) -> bool:
        """Return False only if the crashed act need not precede `wanted` now: it can wait, or never happen, whatever comes in between.

        It is not enough that `wanted` is legal without it, because a later operation may observe that it came first. Only `wanted` has a
        known result here.
        """
        return True

    def needless(self, crashed: Act, observed: frozenset[Any]) -> bool:
        """Return True only if dropping this crashed act never changes whether a history has an order.

        `observed` is the union of `observes` over the history.
        """
        return False

    def observes(self, act: Act) -> Iterable[Any]:
        """Return the values that the act received or depends on, for `needless`."""
        return ()

    def split(self, acts: Sequence[Act]) -> Sequence[Hashable] | None:
        """Return a label for each act if the object consists of independent objects, one per label; else None."""
        return None

    def part(self, act: Act) -> Hashable:
        """Return the part of the object that the act concerns, such that a legal sequence stays legal without all acts on some parts.

        None means the whole object. ANY_PART means that the act stays legal whichever parts are dropped.
        """
        return None

    def select_violation(self, operations: Sequence[Operation]) -> Sequence[Operation] | None:
        """Decide a whole history without a search: return [] if it has an order, and else its operations on some parts that have none.

        Return None if the search must decide.
        """
        return None

    def state_text(self, state: Any) -> str:
        """Describe a state, such as `holds [1, 2]`."""
        return f"is {show(state)}"

    def why_not(self, state: Any, act: Act) -> str:
        """Return why the act is illegal in the state, or "" for the general message."""
        return ""


class AnyPart:
    """The part of an act that stays legal whichever parts of the object are dropped."""


ANY_PART = AnyPart()


def require_integer(value: Any, where: str, what: str) -> None:
    """Raise HistoryError unless the value is an integer."""
    if not isinstance(value, int):  # a frozen bool is a tuple
        raise HistoryError(
            f"{where}: {what} is {show(value)}, not a whole number", way_out="correct the history, or name its model with --as"
        )


def make_act(op: Operation, model: Model) -> Act:
    """Convert an operation to an act, without the fields that the model ignores, so that equivalent acts compare equal."""
    result = UNKNOWN if op.result is UNKNOWN or op.f in model.silent or op.failed else model.result_of(op)
    act = Act(op.f, op.argument, result, op.process if model.by_process else None, op.failed, op.ext if model.by_ext else None)
    return model.canonical(act) if result is UNKNOWN else act
