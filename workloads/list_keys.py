"""Registers that are stored as lists, so that a write which is applied twice leaves a trace.

A write appends its value, and a read returns the last element. If transactions are strictly serializable, that is a linearizable register.
Values are unique, so a list with a repeated element is no state of it. A read then returns the whole list, which nobody wrote.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import MicroOp

SUFFIX = "-list"
PERIOD = 3  # one in this many lasting keys is a list


def name_key(prefix: str, number: int, has_lists: bool) -> str:
    """Return the name of a lasting key."""
    return f"{prefix}{number}{SUFFIX}" if has_lists and number % PERIOD == PERIOD - 1 else f"{prefix}{number}"


def is_list(key: str) -> bool:
    """Return whether a key is stored as a list."""
    return key.endswith(SUFFIX)


def make_transaction(op: Op) -> list[MicroOp]:
    """Return the transaction for a read or a write of such a key."""
    return [["r" if op.f == "read" else "append", op.value["key"], op.value["value"]]]


def get_value(transaction: Sequence[MicroOp]) -> Any:
    """Return the register's value, given the completed transaction of a read."""
    elements = list(transaction[0][2] or ())
    if any(element in elements[:position] for position, element in enumerate(elements)):
        return elements
    return elements[-1] if elements else None
