"""The network of nodes that exchange their messages through the harness."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.harness.core.events.base import Event


class NetworkOpened(Event, frozen=True, tag="network"):
    """The network carries messages from now on. One in simulated time has no quality."""

    optional = ("latency_ms", "distribution", "loss", "seed")

    says: str = ""
    latency_ms: float | None = None
    distribution: str | None = None
    loss: float | None = None
    seed: int | None = None


class BadMessage(Event, frozen=True, tag="bad-message"):
    """A node has violated the protocol in this way for the first time."""

    node: str
    kind: str
    says: str


class MessagesCounted(Event, frozen=True, tag="messages"):
    """The numbers of messages at the end. `problems` has a node, a kind of violation, and how often it occurred."""

    clients: int = 0
    servers: int = 0
    nodes: int = 0
    lost: int = 0
    not_kept: int = 0
    problems: list[tuple[str, str, int]] = []

    @classmethod
    def of(cls, counts: Mapping[str, int], problems: Mapping[tuple[str, str], int], time: int = 0) -> MessagesCounted:
        """Return the event for a journal's counts, and for the number of violations by node and kind."""
        totals = {name: counts.get(name, 0) for name in ("clients", "servers", "nodes", "lost", "not_kept")}
        return cls(**totals, problems=[(node, kind, times) for (node, kind), times in problems.items()], time=time)
