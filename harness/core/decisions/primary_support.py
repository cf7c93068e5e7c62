"""Decides whether a target can say which node is primary."""

from __future__ import annotations

from typing import NamedTuple, Protocol, runtime_checkable

from splitbrain.harness.core.protocols.target import Target


class NoPrimary(NamedTuple):
    """Why a target cannot name a primary, and how the user can teach it; "" if the user cannot."""

    reason: str
    hint: str = ""


@runtime_checkable
class MayLackPrimary(Protocol):
    """A target for which that depends on the user's file or program, and not on its class."""

    def explain_no_primary(self) -> NoPrimary | None: ...


def explain_no_primary(target: Target) -> NoPrimary | None:
    """Return why the target can never name a primary, or None if it can."""
    if isinstance(target, MayLackPrimary):
        return target.explain_no_primary()
    if type(target).primaries is not Target.primaries:
        return None
    if type(target).__module__.startswith("splitbrain.targets."):
        return NoPrimary(f"the target {target.name} does not name one")
    return NoPrimary(f"the target {target.name} has no method `primaries`", "add that method (docs/guides/write-a-target.md)")


def can_name_primary(target: Target) -> bool:
    """Return whether it is worth asking the target for its primaries."""
    return explain_no_primary(target) is None
