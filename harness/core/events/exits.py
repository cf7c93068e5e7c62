"""Nodes that end without a fault's request, and the faults that allow them to."""

from __future__ import annotations

from typing import ClassVar

from splitbrain.harness.core.events.base import Event


class NodeExit(Event, frozen=True):
    """The base of the kinds of exit. Only Docker tells when the process ended and its output closed, and whether it `restarts`."""

    optional: ClassVar[tuple[str, ...]] = ("ended_wall_ns", "closed_wall_ns", "restarts")

    node: str
    code: int | None = None
    says: str = ""
    ended_wall_ns: int | None = None
    closed_wall_ns: int | None = None
    restarts: bool | None = None


class UnexpectedExit(NodeExit, frozen=True, tag="unexpected-exit"):
    """A node of the tested system has ended by itself."""


class ExitByOthers(NodeExit, frozen=True, tag="exit-by-others"):
    """The user, Kubernetes or another run has ended a node, which is no finding."""

    optional = ("code", *NodeExit.optional)


class ExitApart(NodeExit, frozen=True, tag="exit-apart"):
    """A node that is no server of the tested system, such as a proxy, has ended by itself."""


class JobFinished(NodeExit, frozen=True, tag="job-finished"):
    """A container has done its work, and ended."""


class MayExit(Event, frozen=True, tag="may-exit"):
    """The fault with this `token` allows the nodes to exit; with `for_good`, also after it is undone."""

    optional = ("why",)

    token: str
    nodes: list[str]
    why: str = ""
    for_good: bool = False

    @property
    def is_damage(self) -> bool:
        """Whether a fault has damaged or removed the nodes' files. The nodes that a run keeps may exit for good too."""
        return self.for_good and self.token != "kept"


class MayExitNoMore(Event, frozen=True, tag="may-exit-no-more"):
    """A fault's allowance has ended. The nodes in `running` have run throughout, and were not restarted."""

    token: str
    nodes: list[str] = []
    running: list[str] = []


class StartFailed(Event, frozen=True, tag="start-failed"):
    """The cluster, and not the service, has failed to start a node again."""

    node: str
    says: str


class DataDiscarded(Event, frozen=True, tag="data-discarded"):
    """Kubernetes has discarded a node's data with its container or pod."""

    node: str
    says: str
