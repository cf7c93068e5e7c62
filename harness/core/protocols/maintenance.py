"""Tells the maintenance actions that a crash sweep can learn from apart from those that only runs with faults start."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.user_code import call_hook

Action = Callable[[Access], Any]


@dataclass(frozen=True)
class UnsweptAction:
    """Marks an action of `Target.maintenance` that crash sweeps leave out: it changes the nodes' roles, or works in the background."""

    action: Action

    async def __call__(self, access: Access) -> None:
        """Carry out the action."""
        await call_hook(self.action, access)


def list_swept_actions(actions: Mapping[str, Action]) -> list[str]:
    """Return the names of the actions that a crash sweep starts."""
    return [name for name, action in actions.items() if not isinstance(action, UnsweptAction)]
