"""The nodes of a run: what and where they are, how they change, and what is left of them at the end."""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Literal

import msgspec

from splitbrain.harness.core.events.base import Event


class Change(StrEnum):
    """What became of a node. Its new container has no data if it was EMPTIED, and did not begin to serve if it FAILED."""

    ADDED = "added"
    REMOVED = "removed"
    EMPTIED = "emptied"
    RECREATED = "recreated"
    UPGRADED = "upgraded"
    FAILED = "failed"


class Basis(StrEnum):
    """Why the system must survive a change: for no known reason, or by word of the schedule, its membership API, an override or a stack."""

    NONE = "none"
    PROMISED = "promised"
    API = "api"
    OVERRIDE = "override"
    SWARM = "swarm"


class Caller(msgspec.Struct):
    """Somebody who still uses an old address. A "member" belongs to the tested system, and `role` is its role there, if that is known."""

    node: str
    kind: Literal["member", "proxy", "service"]
    role: str = ""


class RecordedMove(msgspec.Struct):
    """A `Move`, once the system has had its time to recover."""

    node: str
    old: list[str]
    new: list[str]
    callers: list[Caller]


class Nodes(Event, frozen=True, tag="nodes"):
    """All nodes that the run has had so far. Clients talk to those that are `serving`, and `gone` lists those that have left."""

    optional = ("gone",)

    nodes: list[str]
    roles: dict[str, str] = {}
    labels: dict[str, str] = {}
    serving: list[str] = []
    gone: list[str] = []


class SshHost(msgspec.Struct, frozen=True):
    """A machine that runs a node."""

    host: str
    address: str
    kernel: str


class ClusterDescribed(Event, frozen=True, tag="cluster"):
    """What the run has created or attached to, and how it reaches each node."""

    optional = ("says", "endpoints", "addresses", "disposable", "networks", "image", "hosts")

    cluster: str
    mode: str = ""
    says: str = ""
    endpoints: dict[str, str] | None = None
    addresses: dict[str, str] = {}
    disposable: bool = False
    networks: list[str | dict[str, str]] | None = None
    image: str = ""
    hosts: dict[str, SshHost] = {}


class EndpointsChosen(Event, frozen=True, tag="endpoints"):
    """How clients reach each node."""

    inlined = "routes"

    routes: dict[str, str]


class NodesApart(Event, frozen=True, tag="apart"):
    """The nodes that do not run the target, each with what it is instead."""

    nodes: dict[str, str]


class Backends(Event, frozen=True, tag="backends"):
    """The nodes apart that the clients' nodes depend on, so that faults choose them too."""

    nodes: list[str]


class UntestedApplication(Event, frozen=True, tag="application"):
    """The services of an application that is attached, but gets no load."""

    services: list[str]


class LeftOutContainer(msgspec.Struct, frozen=True):
    """A container that gets no faults."""

    name: str
    why: str


class LeftOut(Event, frozen=True, tag="left-out"):
    """The containers that an attached run leaves alone."""

    containers: list[LeftOutContainer]


class Versions(Event, frozen=True, tag="versions"):
    """The version that each node reports."""

    nodes: dict[str, str]


class Figures(Event, frozen=True, tag="figures"):
    """A node's own measurements at the end, as its target returns them."""

    node: str
    figures: dict[str, Any]


class ClockOffsets(Event, frozen=True, tag="offset"):
    """The lowest and highest number of ms by which each node's clock may be ahead of ours, or why it could not be read."""

    optional = ("unread",)

    nodes: dict[str, tuple[float, float]]
    unread: dict[str, str] = {}


class NodeChanged(Event, frozen=True, tag="node-changed"):
    """A node was added, removed or replaced, which began `took_s` ago."""

    node: str
    change: Change
    basis: Basis
    took_s: float
    says: str


class CaughtUp(Event, frozen=True, tag="caught-up"):
    """The target has confirmed that a node which began empty has all data."""

    node: str


class AddressChanged(Event, frozen=True, tag="address-changed"):
    """A node has started with another address, although no fault asked for that."""

    node: str
    says: str


class NodeMoved(Event, frozen=True, tag="moved"):
    """A fault has given a node other addresses, and the system has had its time to follow."""

    inlined = "move"

    move: RecordedMove


class KubernetesReacted(Event, frozen=True, tag="kubernetes"):
    """Kubernetes has done or reported something about a node's pod."""

    node: str
    reason: str
    says: str


class HostLost(Event, frozen=True, tag="host-lost"):
    """The connection to a node's machine is lost. `left` says what may remain there."""

    node: str
    says: str
    left: str = ""
    hint: str = ""


class Usage(Event, frozen=True, tag="usage"):
    """How much of its caps a run by URL has used."""

    connections: int
    refused: int
    megabytes: float


class Tidied(Event, frozen=True, tag="tidied"):
    """The run has removed its data. `left` says why some may remain."""

    removed: int
    left: str


class LeftBehind(Event, frozen=True, kw_only=True, tag="left-behind"):
    """The run has left a lasting change: to one `node`, if that is given."""

    optional = ("node", "what")

    node: str = ""
    what: str = ""
    says: str


class LeftBroken(Event, frozen=True, tag="left-broken"):
    """A container worked before the run, or before a change, and does not now."""

    optional = ("is_borrowed",)

    container: str
    problem: str
    says: str = ""
    is_borrowed: bool | None = None


class RestartedUnasked(Event, frozen=True, tag="restarted-unasked"):
    """A container of a running system has started again, although no fault had stopped it. `code` is that of its exit, if known."""

    container: str
    code: int | None = None

    @property
    def problem(self) -> str:
        """What has happened, as a clause after the container's name."""
        return "restarted unasked" if self.code is None else f"exited with code {self.code} and restarted unasked"


class NotRemoved(Event, frozen=True, tag="not-removed"):
    """The cluster, or the run's helpers, could not be removed."""

    says: str
