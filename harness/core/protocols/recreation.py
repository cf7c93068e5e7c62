"""How a whole Compose project is taken down and brought up again, and what a cluster records about that.

A cluster emits the event `project-down`, with the fields of `ProjectStorage`, once it has removed the containers. `recreation-doubt`
(`says`) means that the run itself may be why the project did not work again. `set-up-again` marks the end of a repeated set-up.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol, runtime_checkable

from splitbrain.harness.core.protocols.fault_backend import Evidence
from splitbrain.harness.core.protocols.site import Site

RECREATION_EFFECT = "recreation"
STEP_LIMIT_S = 300.0  # for `down`, for `up`, and for what follows that


class Recreator(Protocol):
    """Replaces all containers of a disposable copy.

    `after_up` is awaited as the last step of `up`. The fault lasts until then, so that no node is taken for broken meanwhile.
    """

    after_up: Callable[[], Awaitable[None]] | None

    async def take_down(self, token: str) -> Evidence:
        """Do what `down` would do to the original. Undoing this fault id does what `up` would. Raise Unsupported before any change."""
        ...


@runtime_checkable
class RepeatsSetUp(Protocol):
    """A target whose `set_up` must not be called during the load."""

    async def set_up_again(self, site: Site) -> None:
        """Create what the run's clients need once more, since the system has lost all its data."""
        ...
