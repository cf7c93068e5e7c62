"""Finds the longest valid order of the operations that a register's witness quotes.

The witness has all that is needed, so this also works for runs stored by earlier releases. Each quoted operation has `f`, the values `a`
and `b`, and the positions `call` and `ret`. Besides read, write, cas and append, `f` may be "not" (a failed cas, which saw any value but
`a`) or "held" (a read that stands for all earlier operations, and so sets the value).
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from splitbrain.harness.check.witnesses.longest_order import Specification, find_longest_order
from splitbrain.harness.report.pictures.op_text import encode, format_difference, format_value

Quote = Mapping[str, Any]


def find_register_order(witness: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the order as `find_longest_order` does. States are values as JSON text."""
    quotes = {quote["call"]: quote for quote in witness["operations"]}
    specification = Specification[str](
        "register",
        lambda state, call: _step(state, quotes[call]),
        lambda state: f"is {format_value(json.loads(state))}",
        lambda state, call: _explain_refusal(json.loads(state), quotes[call]),
    )
    return find_longest_order({call: quote["ret"] for call, quote in quotes.items()}, [(encode(witness["initial"]), ())], specification)


def _step(state: str, quote: Quote) -> list[str]:
    f = quote["f"]
    value = encode(quote["a"])
    if f in ("write", "held"):
        return [value]
    if f == "append":
        return [encode(json.loads(state) + quote["a"])]
    if (state == value) == (f == "not"):
        return []
    return [encode(quote["b"]) if f == "cas" else state]


def _explain_refusal(value: Any, quote: Quote) -> str:
    if quote["f"] == "not":
        return f"it failed, which means that the value was not {format_value(value)}"
    wanted, actual = format_difference(quote["a"], value)
    verb = "expected" if quote["f"] == "cas" else "returned"
    return f"it {verb} {wanted}" + ("" if actual == format_value(value) else f" where the register has {actual}")


def format_register_operation(quote: Quote) -> str:
    """Format a quoted operation: `write 7`, `read → 3`, `cas 3 to 7`."""
    f = quote["f"]
    value = format_value(quote["a"])
    if f in ("cas", "not"):
        return f"cas {value} to {format_value(quote['b'])}" + (" (failed)" if f == "not" else "")
    return f"read → {value}" if f in ("read", "held") else f"{f} {value}"
