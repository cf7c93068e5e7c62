"""The fault backend (`FaultPlane`): the protocol between faults and clusters.

A fault decides what to break; how to break it depends on the cluster. Every cluster implements this protocol or says why it cannot. An
effect is one kind of change, such as blocked links or a paused process. The fault agent, a helper process near the nodes, keeps an effect
only as long as the harness's heartbeats arrive (a lease), and undoes everything if they stop.

Each effect belongs to a fault id, the argument `token`. It can be any text; the schedule uses the index of the nemesis op's invocation.
Effects of several ids may overlap on one link or process, and last until the last of them is undone.

Methods return evidence as JSON: what was done, by which "mechanism", and whether a probe verified that it is in effect ("in_place"). The
evidence of `undo` says whether the fault touched the system's own activity ("exercised").
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from typing import Any, NamedTuple, Protocol, TypedDict

import msgspec

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.protocols.points import Hit, PointBackend

Pair = tuple[str, str]  # (source, destination): the destination no longer receives what the source sends
LINK_EFFECTS = ("links", "shape", "reset", "flap", "dns")  # effect names up to any colon; these need no running node
HOLD_EFFECT = "shape:hold"
NO_HOLDS = "messages are held only between nodes on a bridge of this machine: in Docker, or in the local cluster"
NO_STALLS = "threads are held only on nodes that the run starts locally or in Docker, such as a copy (--compose FILE)"


class Burst(NamedTuple):
    """What a node has sent on a held link without a pause: its payload in bytes, and how long it has waited."""

    size: int
    age_s: float


class NodeEvidence(TypedDict, total=False):
    """What a fault did to one node. The fault agent adds what it measured for the effect."""

    in_place: bool
    why: str
    note: str
    pids: Sequence[int]
    # Kills, stops and starts.
    was_up: bool
    graceful: bool
    started: bool
    ended_by_itself: bool
    started_after_ms: float
    served_after_s: float
    began_after_s: float  # its turn in a rolling restart, from the start of the fault
    ended_after_s: float
    was_primary: bool  # when its turn began; only with order = "primary-last"
    waits_for: str  # what keeps it down
    # Deleted pods; the lists have the old and the new one.
    pod: list[str]
    address: list[str]
    down_s: float
    # Disks.
    state: dict[str, Any]  # what a power cut or a failed call left
    damage: list[dict[str, Any]]
    shared: list[str]  # who else uses the damaged files
    # Membership.
    joined: bool
    out_s: float
    # Commands.
    code: int
    out: str
    err: str


class NodeStall(TypedDict, total=False):
    """What was held on one node when it crashed."""

    held: list[dict[str, Any]]  # each has the "thread", with its "name" or with the "call" and "path" of its sync
    why: str  # the reason if nothing was
    is_needless: bool  # the node has no other thread that could run on


class _Link(TypedDict):
    src: str
    dst: str


class PairEvidence(_Link, total=False):
    """What a fault did to the link from `src` to `dst`. The fault agent adds what it measured for the effect."""

    in_place: bool
    why: str
    proof: str  # "probe" or "rule"
    measured: dict[str, float]
    dropped: int
    bytes: int
    before: int  # connections, before and after a reset
    after: int


class _Details(TypedDict, total=False):
    """What evidence may say besides its verdict. It is stored as JSON, and an extension may add keys of its own."""

    mechanism: str
    why: str  # the reason if it is not `in_place`
    unverified: str  # after an undo: how the fault lapsed or was bypassed, so that it does not count
    nodes: dict[str, NodeEvidence]
    pairs: list[PairEvidence]
    took_ms: float
    lasted_s: float
    # Those of single effects, for reports and replays.
    idle: list[Any]
    quality: dict[str, float]
    connections: int
    left_whole: dict[str, str]
    along: dict[str, list[str]]
    left_out: list[str]
    killed: dict[str, Any]
    killed_ms: float
    stalls: dict[str, NodeStall]
    started_again: list[str]
    ended_by_themselves: list[str]
    call_failed: bool
    was_up: bool
    replay: dict[str, Any]
    ran: bool
    over: bool  # this injection is complete, although others of its fault need a heal
    added: list[str]  # new nodes, for which the name of its line stands
    chosen: list[str]  # those of its nodes for which the name of its line stands
    steps: list[dict[str, Any]]  # see records/steps.py
    elected: str
    member: NodeEvidence
    via: str
    before: list[str]


class _Verified(_Details):
    in_place: bool  # the change was verified


class Evidence(_Verified, total=False):
    """The evidence of an injection or a start. Only a fault that is over at once says here whether it was `exercised`."""

    exercised: bool


class UndoEvidence(_Verified):
    """The evidence of an undo: whether the fault is verified to be gone (`in_place`), and whether it affected the system."""

    exercised: bool


class _HealDetails(TypedDict, total=False):
    damaged: dict[str, list[str]]  # node -> files that cannot be restored
    others: list[str]  # faults of other runs on these nodes
    not_started: list[str]  # the nodes that are not running after it, if there are any


class HealEvidence(_HealDetails):
    """The evidence of undoing everything."""

    healed: bool
    left: list[str]  # what is still wrong
    ours: list[str]  # the part of `left` that the harness failed to undo; the rest is the system's own failure to start or rejoin
    tokens: dict[str, UndoEvidence]  # by fault id


class ClockChange(msgspec.Struct):
    """A change of a node's wall clock.

    offset_ns                    the clock jumps by this much
    rate                         it then runs at this multiple of real time
    strobe_ns, strobe_period_ns  the amplitude and period of a square wave that is added to it
    """

    offset_ns: int = 0
    rate: float = 1.0
    strobe_ns: int = 0
    strobe_period_ns: int = 0
    real: bool = False  # change the machine's clock instead of the processes' (effect "clock:real", only on ssh hosts)


class PlaneDefaults(Protocol):
    """The optional members of a `FaultPlane`."""

    cuts_clients: bool = False  # its `cut` takes the pairs that name clients too, so the run needs no relay for them

    async def delete(self, nodes: Sequence[str], grace_s: float) -> Evidence:
        """Delete the nodes' pods, and wait for their replacements."""
        raise Unsupported("only the pods of a Kubernetes cluster can be deleted")

    async def list_held(self) -> dict[Pair, list[Burst]]:
        """Return what waits on each link that `shape` holds, the oldest burst first."""
        raise Unsupported(NO_HOLDS)

    async def release(self, bursts: Mapping[Pair, int]) -> None:
        """Deliver this many of the oldest bursts of each held link."""
        raise Unsupported(NO_HOLDS)

    def stalled(self, token: str, nodes: Sequence[str], what: str, seconds: float) -> AbstractAsyncContextManager[dict[str, NodeStall]]:
        """Hold the "syncs" or one busy "thread" of each node for this long, and then during the block, which is to crash the nodes."""
        return nullcontext({node: NodeStall(held=[], why=NO_STALLS) for node in nodes})


class FaultPlane(Protocol):
    """The operations that faults are made of. Each raises Unsupported, with the reason and a fix, if this cluster lacks it."""

    @property
    def points(self) -> PointBackend:
        """The crash points of the nodes. Only clusters that trace system calls have them."""
        ...

    async def mechanisms(self) -> Mapping[str, Mechanism]:
        """Return the mechanism of each effect, as probed when the cluster started."""
        ...

    async def cut(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Partition the network: atomically drop all packets along these ordered pairs, on every address of both nodes.

        Evidence: {"mechanism", "in_place": bool, "pairs": [{"src", "dst", "in_place"}], "why"?, "took_ms"}.
        """
        ...

    async def pause(self, token: str, nodes: Sequence[str]) -> Evidence:
        """Suspend every process of the nodes, and wait until none runs.

        Evidence: {"mechanism", "in_place", "nodes": {n: {"pids": [...], "in_place"}}}.
        """
        ...

    async def kill(self, token: str, nodes: Sequence[str]) -> Evidence:
        """SIGKILL every process of the nodes at once; they stay down until `start`. Evidence as for pause."""
        ...

    async def stop(self, token: str, nodes: Sequence[str], limit_s: float) -> Evidence:
        """Send SIGTERM to the nodes' services at once; they stay down until `start`.

        A service that does not exit within limit_s is killed, and counts as not "in_place". Evidence as for pause, each node with "was_up"
        and "graceful".
        """
        ...

    def owe(self, token: str, undo: Callable[[], Awaitable[UndoEvidence]], leaving: Sequence[str] = ()) -> None:
        """Register how to undo a fault that only the target can undo. `undo` and `heal` then call this function.

        If it fails (not "in_place"), `heal` calls it again. `leaving` names the nodes that may exit in the meantime.
        """
        ...

    async def start(self, nodes: Sequence[str]) -> Evidence:
        """Start services that are down. Evidence: {"nodes": {n: {"pids", "started": bool}}}."""
        ...

    async def skew(self, token: str, clocks: Mapping[str, ClockChange]) -> Evidence:
        """Change the nodes' wall clocks. The change is applied again if a node restarts before the undo.

        Evidence: {"mechanism", "in_place", "nodes": {n: {"pids", "offset_ns" (read back), "in_place"}}}.
        """
        ...

    async def shape(self, token: str, pairs: Sequence[Pair], **quality: Any) -> Evidence:
        """Degrade the links of these ordered pairs, on top of what other faults do to them.

        `quality` may have delay_ms, jitter_ms, correlation, rate_kbit, and the probabilities loss, duplicate, corrupt and reorder (of not
        being delayed), and hold = 1. Each needs its effect ("shape:delay", "shape:loss", ...). Evidence as for cut, each pair with the
        "measured" quality. The evidence of the undo counts each pair's "packets" that were seen, delayed, lost, ...
        """
        ...

    async def flap(self, token: str, pairs: Sequence[Pair], down_s: float, up_s: float) -> Evidence:
        """Repeatedly block these links for down_s and restore them for up_s. Evidence as for cut; the undo counts "flaps"."""
        ...

    async def reset(self, token: str, pairs: Sequence[Pair]) -> Evidence:
        """Reset every open TCP connection between these nodes once, at both ends; there is nothing to undo.

        Evidence: {"mechanism", "in_place", "exercised", "connections", "pairs": [{"src", "dst", "before", "after", "in_place"}]}.
        """
        ...

    async def dns(self, token: str, nodes: Sequence[str]) -> Evidence:
        """Drop all replies of name servers to these nodes. Evidence as for pause; the undo counts "answers_dropped"."""
        ...

    async def limit(self, token: str, nodes: Sequence[str], **limits: Any) -> Evidence:
        """Limit one resource of the nodes' processes, given as NAME=amount (effect "limit:NAME"). Evidence as for pause."""
        ...

    async def disk(self, token: str, nodes: Sequence[str], **what: Any) -> Evidence:
        """Break the nodes' disks in one way, given as NAME=setting (effect "disk:NAME"). Evidence as for pause."""
        ...

    async def fail_call(self, token: str, hit: Hit, errno: int, effect: str = "nothing") -> Evidence:
        """Make the call before which a thread is held fail when it is released (see `io_error`). The undo restarts the node."""
        ...

    async def settle_disks(self) -> None:
        """Sync the nodes' disks, so that a later power cut loses only newer writes."""
        ...

    async def undo(self, token: str) -> UndoEvidence:
        """Undo the effects of one fault id. A second call does nothing."""
        ...

    async def heal(self, closing: bool = False) -> HealEvidence:
        """Undo everything, resume and start all nodes, and verify that. Idempotent. With `closing`, no more faults follow."""
        ...

    async def traces(self) -> list[str]:
        """Describe each effect of this run that is still active; return [] if there is none."""
        ...
