"""The replicated data: registers, lists and sets.

A command is {"op": "read" | "write" | "cas" | "add" | "elements", "key": str}, with "value" for write, cas and add, and "old" for cas.
The op "txn" has micro-ops ["append", KEY, ELEMENT] or ["r", KEY, null] as its "value", and the first one's key as its own.
"""

from __future__ import annotations

from typing import Any

from testkit.consensus.core import Command

ARGUMENTS = {"read": (), "write": ("value",), "cas": ("old", "value"), "add": ("value",), "elements": (), "txn": ("value",)}


def is_read(command: Command) -> bool:
    """Return whether the command changes nothing."""
    if command["op"] == "txn":
        return all(f == "r" for f, _, _ in command["value"])
    return command["op"] in ("read", "elements")


def is_well_formed(command: Command) -> bool:
    """Return whether a client's command can be applied. Any other would stop every node that finds it in its log."""
    op = command.get("op")
    if not isinstance(op, str) or op not in ARGUMENTS or not isinstance(command.get("key"), str):
        return False
    if op == "add" and isinstance(command.get("value"), list | dict):
        return False
    if op == "txn" and not (isinstance(command.get("value"), list) and all(map(_is_micro_op, command["value"]))):
        return False
    return all(argument in command for argument in ARGUMENTS[op])


def _is_micro_op(given: Any) -> bool:
    return isinstance(given, list) and len(given) == 3 and given[0] in ("r", "append") and isinstance(given[1], str)


class StateMachine:
    """Registers, lists and sets, empty or restored from the result of `dump`."""

    def __init__(self, dumped: dict[str, Any] | None = None) -> None:
        dumped = dumped or {"registers": {}, "lists": {}, "sets": {}}
        self.registers: dict[str, Any] = dict(dumped["registers"])
        self.lists: dict[str, list[Any]] = dict(dumped["lists"])  # an append makes a new list, so dumps can share them
        self.sets: dict[str, dict[Any, None]] = {key: dict.fromkeys(elements) for key, elements in dumped["sets"].items()}

    def apply(self, command: Command) -> Any:
        """Execute a command and return its result."""
        key = command["key"]
        match command["op"]:
            case "read":
                return self.registers.get(key)
            case "elements":
                return list(self.sets.get(key, ()))
            case "txn":
                return [self._apply_micro_op(*micro_op) for micro_op in command["value"]]
            case "write":
                self.registers[key] = command["value"]
            case "add":
                self.sets.setdefault(key, {})[command["value"]] = None
            case "cas":
                if self.registers.get(key) != command["old"]:
                    return False
                self.registers[key] = command["value"]
                return True
        return None

    def _apply_micro_op(self, f: str, key: str, element: Any) -> list[Any]:
        if f == "r":
            return [f, key, self.lists.get(key, [])]
        self.lists[key] = [*self.lists.get(key, ()), element]
        return [f, key, element]

    def dump(self) -> dict[str, Any]:
        """Return a copy of the data that JSON can hold."""
        sets = {key: list(elements) for key, elements in self.sets.items()}
        return {"registers": dict(self.registers), "lists": dict(self.lists), "sets": sets}
