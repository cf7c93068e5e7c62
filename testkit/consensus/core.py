"""The interface between a replication protocol and its surroundings.

A protocol is a `Core`: it does no input or output of its own, and acts only through an `Environment`. server.py provides one with sockets
and files, and simulation.py one in memory, so both run the same code.
"""

from __future__ import annotations

from random import Random
from typing import Any, Protocol

from testkit.consensus.switches import Switches

NOT_LEADER = "this node is a follower"
ASSERTION_FAILED = "assertion failed"
TICK_S = 0.02
LINK_TIMEOUT_S = 2.0  # a connection to a peer is given up if its data stays unacknowledged for this long
RECONNECT_S = 0.1

Message = dict[str, Any]  # JSON, so keys become strings and tuples become lists
Command = dict[str, Any]  # see state_machine.py
Answer = dict[str, Any]  # made by `succeed`, `refuse` or `give_up`


def succeed(value: Any = None) -> Answer:
    """Return the answer to a command that was executed."""
    return {"ok": value}


def refuse(reason: str) -> Answer:
    """Return the answer to a command that has had no effect and never will."""
    return {"refused": reason}


def give_up(reason: str) -> Answer:
    """Return the answer to a command that may or may not take effect."""
    return {"unknown": reason}


class Disk(Protocol):
    """A node's files. Changes survive a kill at once, and a power cut only after `fsync`."""

    def read(self, name: str) -> bytes:
        """Return the content of a file, which is empty if the file does not exist."""

    def append(self, name: str, data: bytes) -> None:
        """Add to the end of a file, and create it if necessary."""

    def write(self, name: str, data: bytes) -> None:
        """Replace the content of a file. This is not atomic; records.py has `replace_file`."""

    def fsync(self, name: str) -> None:
        """Block until the file is durable."""

    def rename(self, old: str, new: str) -> None:
        """Rename a file atomically and durably, replacing any file of the new name."""


class Environment(Protocol):
    """All that a core can see and do."""

    name: str
    nodes: list[str]  # the whole cluster, in the same order everywhere
    disk: Disk
    random: Random
    switches: Switches

    def send(self, peer: str, message: Message) -> None:
        """Send a copy of the message after `on_flush`. Messages to one peer keep their order, but are lost without a connection."""

    def reply(self, request: str, answer: Answer) -> None:
        """Answer a client of this node after `on_flush`. Do nothing if it has left or has had its answer."""

    def log(self, line: str) -> None:
        """Print a line of the server's log."""

    def monotonic(self) -> float:
        """Return seconds from an origin that may differ after a restart. This clock goes on during a pause, and no fault skews it."""

    def wall_clock(self) -> float:
        """Return the time of day in seconds, which clock faults skew."""


class Core:
    """One process of a protocol. A restart makes a new instance, which finds only the disk.

    A subclass that plants a bug sets the four attributes below; catalog.py explains them.
    """

    name = "none"
    says = ""
    source = ""
    needs: tuple[tuple[str, ...], ...] = ()

    def __init__(self, env: Environment) -> None:
        self.env = env
        self.peers = [node for node in env.nodes if node != env.name]
        self.majority = len(env.nodes) // 2 + 1

    def require(self, holds: bool, invariant: str) -> None:
        """Crash the process if assertions are switched on and the invariant is broken."""
        if self.env.switches.assertions and not holds:
            raise AssertionError(f"{ASSERTION_FAILED}: {invariant}")

    def on_client(self, request: str, command: Command) -> None:
        """Handle a client's command, or refuse it on a follower that does not forward."""
        if self.env.switches.forwarding or self.is_primary():
            self.on_request(request, command)
        else:
            self.env.reply(request, refuse(NOT_LEADER))

    def on_start(self) -> None:
        """Recover from the disk. This is the first event."""

    def on_tick(self) -> None:
        """Check the timers. This comes about every TICK_S, and only once after a pause."""

    def on_message(self, peer: str, message: Message) -> None:
        """Handle a peer's message."""

    def on_request(self, request: str, command: Command) -> None:
        """Handle a client's command. `request` identifies it among all nodes and restarts."""

    def on_peer_lost(self, peer: str) -> None:
        """Note that the connection to a peer broke, so that recent messages to it may be lost."""

    def on_flush(self) -> None:
        """Finish a batch of events. One fsync here covers all of them, and precedes their messages and answers."""

    def is_primary(self) -> bool:
        """Return whether this node believes that it leads."""
        return False
