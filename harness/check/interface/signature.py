"""The language in which a model declares its operations: which argument and which result each may have.

A checker's attribute `signature` holds the declaration, and conform.py enforces it before the checker runs. For example:

    Signature({"write": Operation(VALUE), "read": Operation(result=VALUE)})

An operation without a `result` is an *update*: its completion only acknowledges it. One without an argument is a *query*.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import msgspec

Convert = Callable[[Any], Any]


class Shape(msgspec.Struct, frozen=True):
    """A set of JSON values.

    text     describes them in a message
    fits     tests whether a value is one of them
    convert  convert(value, function) returns the value with the function applied to each stored value (VALUE) in it
    """

    text: str
    fits: Callable[[Any], bool]
    convert: Callable[[Any, Convert], Any] = lambda value, _: value

    def __or__(self, other: Shape) -> Shape:
        return Shape(
            f"{self.text} or {other.text}",
            lambda value: self.fits(value) or other.fits(value),
            lambda value, function: (self if self.fits(value) else other).convert(value, function),
        )


VALUE = Shape("any value", lambda _: True, lambda value, function: function(value))  # data that the system stores and returns
ANY = Shape("any value", VALUE.fits)  # anything else, such as a key
NULL = Shape("null", lambda value: value is None)
INTEGER = Shape("an integer", lambda value: type(value) is int)
NUMBER = Shape("a number", lambda value: type(value) in (int, float))
BOOLEAN = Shape("true or false", lambda value: type(value) is bool)
STRING = Shape("a string", lambda value: type(value) is str)


def named(text: str, shape: Shape = VALUE) -> Shape:
    """Return the shape with another description."""
    return Shape(text, shape.fits, shape.convert)


def word(text: str) -> Shape:
    """Return the shape of exactly this string."""
    return Shape(f'"{text}"', lambda value: value == text)


def row(*items: Shape) -> Shape:
    """Return the shape of a list with one item of each of these shapes."""

    def fits(value: Any) -> bool:
        return isinstance(value, list | tuple) and len(value) == len(items) and all(item.fits(v) for item, v in zip(items, value))

    def convert(value: Any, function: Convert) -> Any:
        return [item.convert(v, function) for item, v in zip(items, value)] if fits(value) else value

    return Shape(f"[{', '.join(item.text for item in items)}]", fits, convert)


def list_of(item: Shape, *, parsed: bool = False) -> Shape:
    """Return the shape of a list of any length.

    With `parsed`, the checker's parser takes each item apart and rejects any other shape, so `fits` does not visit the items as well.
    """
    tests_items = not parsed and item.fits is not VALUE.fits

    def convert(value: Any, function: Convert) -> Any:
        return [item.convert(v, function) for v in value] if isinstance(value, list | tuple) else value

    return Shape(
        f"[{item.text}, …]", lambda value: isinstance(value, list | tuple) and (not tests_items or all(map(item.fits, value))), convert
    )


def map_of(name: str, item: Shape, *, parsed: bool = False) -> Shape:
    """Return the shape of a map whose names are data, such as accounts. `parsed` is as for `list_of`."""
    tests_items = not parsed and item.fits is not VALUE.fits

    def fits(value: Any) -> bool:
        return isinstance(value, dict) and (not tests_items or all(map(item.fits, value.values())))

    def convert(value: Any, function: Convert) -> Any:
        return {key: item.convert(v, function) for key, v in value.items()} if isinstance(value, dict) else value

    return Shape(f"{{{name}: {item.text}, …}}", fits, convert)


def record(**fields: Shape) -> Shape:
    """Return the shape of a map with these fields, and perhaps others. A missing field counts as null."""

    def fits(value: Any) -> bool:
        return isinstance(value, dict) and all(field.fits(value.get(name)) for name, field in fields.items())

    def convert(value: Any, function: Convert) -> Any:
        if not isinstance(value, dict):
            return value
        return {name: fields[name].convert(v, function) if name in fields else v for name, v in value.items()}

    return Shape("{" + ", ".join(f'"{name}": {field.text}' for name, field in fields.items()) + "}", fits, convert)


class Operation(msgspec.Struct, frozen=True):
    """The values of one function, without their key.

    argument  the shape of the invocation's value; NULL for a query
    result    the shape of the ok completion's value; None for an update
    repeats   the result may also be the argument itself; a map or [x, answer] must not contradict the argument
    late      an update, or a write of a transaction, may be invoked with null, and get its value from its completion
    asks      it counts as a query when keys are detected, although it may have an argument
    compares  where the argument has stored values that the operation expects to find, and does not write
    """

    argument: Shape = NULL
    result: Shape | None = None
    repeats: bool = False
    late: bool = False
    asks: bool = False
    compares: Shape | None = None


class Signature(msgspec.Struct, frozen=True):
    """The operations of a model.

    operations  f -> its values; several names may stand together, separated by blanks
    others      the values of any other f; None if there may be no other
    keys        how values may carry the key of an independent object (harness/history/keys.py): "" not at all; "named" only as
                {"key": k, "value": v} or with `-o keyed=tuple`; "tuples" also as [k, v] if queries are invoked with [k, null];
                "results" only if the queries' results are pairs too
    whole_values  values are only compared with each other, as a register's are, so arrays may hold them as tokens
    """

    operations: Mapping[str, Operation]
    others: Operation | None = None
    keys: str = "tuples"
    whole_values: bool = False

    def by_name(self) -> dict[str, Operation]:
        """Return the operations by single names."""
        return {f: operation for names, operation in self.operations.items() for f in names.split()}

    def list_queries(self) -> set[str]:
        """Return the names of the operations whose invocations show whether values are [key, value]."""
        return {f for f, operation in self.by_name().items() if operation.argument is NULL or operation.asks}


def get_signature(checker: object) -> Signature | None:
    """Return a checker's signature, or None if it has none. A user's subclass does not inherit one, since it may have other operations."""
    is_own = type(checker).__module__.startswith("splitbrain.checkers.") or "signature" in vars(type(checker))
    return getattr(checker, "signature", None) if is_own else None
