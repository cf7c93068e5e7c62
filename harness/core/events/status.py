"""The invariants that a run checks on the status of its nodes. `protocols/status.py` explains them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal

import msgspec

from splitbrain.harness.core.events.base import Event

Kind = Literal["never-decreases", "one-vote", "one-leader", "same-state", "holds", "holds-over-time"]


class Rule(msgspec.Struct, frozen=True, omit_defaults=True):
    """An invariant as data. `fields` are those of the status that it reads; `StatusInvariant` explains the two flags."""

    kind: Kind
    name: str
    fields: tuple[str, ...]
    durable: bool = False
    atomic: bool = False

    def applies_to(self, status: Mapping[str, Any]) -> bool:
        """Return whether a status has all its fields. None means that the node has no such value now."""
        return all(status.get(field) is not None for field in self.fields)


class StatusRules(Event, frozen=True, tag="status-rules"):
    """The invariants of the nodes' status. `unsampled` says why no node was asked for its status, if none was."""

    rules: list[Rule]
    unsampled: str = ""
