"""The interface and registry for kinds of claimable values: how each is read, written, combined and restored.

Agents, watchdogs and `splitbrain heal` must be able to restore a value that another process changed. They look its kind up by the name
stored in the shared record. Each kind registers itself when its module is imported.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

GONE_ERRORS = (FileNotFoundError, ProcessLookupError)
Entry = dict[str, Any]  # {"was": the original, "ours": values that a harness may have set, "by": {run: its request}}


class ValueKind:
    """A kind of value that harnesses can claim, that is, ask to have changed until they release it (see `claims.py`).

    A key identifies one value for as long as it exists. After that, the methods raise one of GONE_ERRORS.
    """

    name = ""
    watched = True  # whether a value that no harness set is taken as the owner's change, and so as the new original

    def read(self, key: str) -> Any:
        """Return the current value in a form that JSON can store."""
        raise NotImplementedError

    def is_set(self, key: str, value: Any) -> bool:
        """Return True if writing the value would change nothing."""
        return bool(self.read(key) == value)

    def write(self, key: str, value: Any) -> None:
        """Set the value. Raise OSError on failure."""
        raise NotImplementedError

    def combine(self, original: Any, requests: list[Any]) -> Any:
        """Return the value to set, given the original and the claimants' requests, or None if the claimants write it themselves."""
        raise NotImplementedError

    def original(self, key: str, current: Any, entries: Mapping[str, Entry]) -> Any:
        """Return the value to restore later, for a value that nobody claims yet.

        By default that is the current value. A kind overrides this if a process may have inherited the value from one that we changed.
        `entries` has all entries of the shared record.
        """
        return current

    def sort_for_release(self, keys: Iterable[str]) -> list[str]:
        """Return the keys in the order in which their values must be restored."""
        return list(keys)

    def restore_children(self, ended: Mapping[str, Entry], entries: Mapping[str, Entry]) -> dict[str, str]:
        """Restore processes that inherited a value whose claims have all ended. Return the reasons for failures, by key.

        `ended` has the last entries of those values, by key, and `entries` the entries that remain in the record.
        """
        return {}

    def describe(self, key: str) -> str:
        """Return the value's name for messages."""
        return f"{self.name} of {key}"


KINDS: dict[str, ValueKind] = {}


def register_kind(kind: ValueKind) -> None:
    """Register a kind, so that agents, watchdogs and `heal` can restore its values."""
    KINDS[kind.name] = kind
