"""How a whole Compose project is taken down and brought up again, and what a cluster records about that.

A cluster emits the event `project-down`, with the fields of `ProjectStorage`, once it has removed the containers. `recreation-doubt`
(`says`) means that the run itself may be why the project did not work again. `set-up-again` marks the end of a repeated set-up.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import StrEnum
from typing import Protocol, runtime_checkable

import msgspec

from splitbrain.harness.core.protocols.fault_backend import Evidence
from splitbrain.harness.core.protocols.target import Site

RECREATION_EFFECT = "recreation"
PROJECT_DOWN, RECREATION_DOUBT, SET_UP_AGAIN = "project-down", "recreation-doubt", "set-up-again"
STEP_LIMIT_S = 300.0  # for `down`, for `up`, and for what follows that


class Backing(StrEnum):
    """What holds the files of a folder in the original project."""

    NAMED_VOLUME = "named-volume"
    BIND_MOUNT = "bind-mount"
    ANONYMOUS_VOLUME = "anonymous-volume"
    IMAGE_VOLUME = "image-volume"
    TMPFS = "tmpfs"
    LAYER = "layer"

    @property
    def is_lasting(self) -> bool:
        """Whether it outlives `down`."""
        return self in (Backing.NAMED_VOLUME, Backing.BIND_MOUNT)


class ServiceStorage(msgspec.Struct, omit_defaults=True):
    """Where one service of the original keeps its files.

    mounts         mount point -> its backing, for the writable ones. A LAYER is a point at which only the copy has a volume
    data_mounts    the lasting ones that are meant for data, as far as their kinds and paths tell
    data_folders   where its containers were seen to write data
    borrows_mounts it has `volumes_from`
    empty_points   the LAYER points at which its image has no files, so that a volume there hides nothing
    user           the user that its containers start as; "" for root
    """

    mounts: dict[str, Backing] = {}
    data_mounts: list[str] = []
    data_folders: list[str] = []
    borrows_mounts: bool = False
    containers: int = 1
    has_restart_policy: bool = False
    empty_points: list[str] = []
    user: str = ""


class ProjectStorage(msgspec.Struct):
    """The storage of each service of the project, whether or not the run tests it."""

    services: dict[str, ServiceStorage]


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
