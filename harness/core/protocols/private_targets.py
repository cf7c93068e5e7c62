"""The subclasses of `Target` for what only built-in targets do. They are not public."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from splitbrain.harness.core.protocols.target import Target


class MessageTarget(Target):
    """A target whose nodes have neither sockets nor files, as Maelstrom's. It runs on the local cluster only.

    network     the network that carries their messages
    fixed_load  True if the load is exactly what the plan says, and ends at the time limit
    """

    network: Any
    fixed_load: bool

    def conduct(self, setup: Any, folder: Path) -> int | None:
        """Execute a run whose plan prescribes each message, write its folder, and return the exit code.

        Return None for any other plan, which then runs on a cluster.
        """
        raise NotImplementedError

    def draw_faults(self, plan: Any, nodes: Sequence[str]) -> tuple[list[dict[str, Any]], list[str]]:
        """Return schedule lines for those of the plan's faults that the target samples itself, and the names of the others."""
        raise NotImplementedError


def has_fixed_load(target: Target) -> bool:
    """Return whether the load is exactly what the plan says, and ends at the time limit."""
    return isinstance(target, MessageTarget) and target.fixed_load


class Quorum(NamedTuple):
    """Each key has n replicas; a read waits for r of them, a write for w."""

    n: int
    r: int
    w: int


class TeachingStore(Target):
    """A store whose replication patterns can be switched off and on.

    matrix  the folder with the rows for `splitbrain matrix`
    """

    matrix: ClassVar[Path]

    def quorum(self, nodes: int) -> Quorum | None:
        """Return N, R and W for this number of nodes, or None if it has no such quorums; staleness is then not predicted."""
        raise NotImplementedError
