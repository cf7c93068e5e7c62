"""The entry point of an attached project: the proxy, pooler or router through which `--via` sends the load."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol, runtime_checkable

from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.util.proxies import SESSION_PROXIES

VIA = "via entry point"  # the key in a client's options that holds the `EntryPoint`; with its spaces, it is no target's option
FLOATING_NODE = "vip"  # the node of operations that are sent to a floating address, since any container may answer them


class ApplicationLayout(NamedTuple):
    """The nodes that an application's requests reach, apart from proxies and the tested database.

    servers       those that run the application
    caches        those that are nothing but a cache
    other_stores  other databases and services, which may or may not be caches
    """

    servers: tuple[str, ...] = ()
    caches: tuple[str, ...] = ()
    other_stores: tuple[str, ...] = ()


class EntryPoint(NamedTuple):
    """Where the load enters a project.

    name      as the user gave it, without the port
    nodes     its containers, or only FLOATING_NODE if `name` is a floating address
    proxies   node -> program, for those nodes and for the proxies known to be between them and the servers
    servers   the number of servers behind it
    started   when the last of its containers was started, as Unix time
    layout    if it is an application
    """

    name: str
    port: int
    nodes: tuple[str, ...]
    proxies: Mapping[str, str]
    servers: int
    started: float = 0.0
    layout: ApplicationLayout = ApplicationLayout()

    @property
    def is_floating(self) -> bool:
        """Whether it is an address that moves between containers."""
        return self.nodes == (FLOATING_NODE,)

    @property
    def containers(self) -> tuple[str, ...]:
        """The nodes to whose own addresses the load is sent."""
        return () if self.is_floating else self.nodes

    @property
    def label(self) -> str:
        """The entry point as `--via` takes it."""
        return f"{self.name}:{self.port}"


@runtime_checkable
class AdaptsToEntryPoint(Protocol):
    """A target whose promises depend on how an entry point routes requests."""

    async def adapt_to_entry_point(self, access: Access) -> str:
        """Find out how requests are routed, and adjust the options. Return a sentence about what changed, or ""."""
        ...


def get_entry_point(options: Mapping[str, Any]) -> EntryPoint | None:
    """Return the entry point through which a client with these options connects, or None if it connects to a server."""
    entry: EntryPoint | None = options.get(VIA)
    return entry


def may_share_sessions(options: Mapping[str, Any]) -> bool:
    """Return whether a client's entry point may hand its server session to other clients, so that it must leave no state there.

    Any proxy may hide a pooler. Pgpool-II is the exception: it must reach the servers themselves, and it sends a message with several
    statements only to the primary, so the way to avoid state would also avoid its load balancing.
    """
    entry = get_entry_point(options)
    if entry is None:
        return False
    programs = set(entry.proxies.values())
    return not ("pgpool" in programs and programs <= SESSION_PROXIES)
