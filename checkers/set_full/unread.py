"""The rules of the mode `keys`, in which each write is a set of its own and needs its own final read on every node.

A run with one set is read completely or not at all. Here the final reads may end halfway, and the keys that they did not reach must count
neither as kept nor as lost. The same goes for a run with a series of small sets.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Mapping, Sequence

from splitbrain.checkers.exercised import final_start
from splitbrain.checkers.set_full.classify import LOST, Finding, as_undecided
from splitbrain.checkers.set_full.operations import Read, SetOperations, show
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.load import LeaderReads, SparseKeys
from splitbrain.harness.core.op import FAIL
from splitbrain.harness.core.records.not_leader import is_not_leader
from splitbrain.harness.core.util.formatting import format_count
from splitbrain.harness.history.history import History

Followers = Mapping[Hashable, set[str]]  # key -> the nodes that refused its final read, as only its leader serves it


def find_refusing_followers(history: History, context: CheckContext) -> Followers:
    """Return who answered the final read of each key with "not the leader"."""
    followers: dict[Hashable, set[str]] = {}
    if not context.log.has(LeaderReads):
        return followers
    for op in history.where(history.outline.of_clients(FAIL) & (history.outline.time >= final_start(context))):
        if is_not_leader(op.error) and op.node is not None and isinstance(op.value, dict):
            followers.setdefault(op.value.get("key"), set()).add(op.node)
    return followers


class UnreadKeys:
    """Counts, for each node, the acknowledged keys that have no final read there."""

    def __init__(self, nodes: Sequence[str]) -> None:
        self._nodes, self._counts = nodes, Counter[str]()

    def review(
        self, set_ops: SetOperations, final: Sequence[Read], findings: list[Finding], excused: Collection[str] = ()
    ) -> list[Finding]:
        """Count one key, and return its findings. Without a final read, a read that missed it is only known to be stale."""
        if set_ops.outcomes["ok"]:
            self._counts.update(set(self._nodes).difference(excused) - {read.node for read in final})
        if final:
            return findings
        return [as_undecided(each) if each.type == LOST else each for each in findings]

    def explain(self) -> str:
        """Return why the run cannot be valid, or "" if every acknowledged key was read on every node."""
        unread = [f"{format_count(count, 'acknowledged key')} on {node}" for node, count in sorted(self._counts.items())]
        return f"no final read succeeded for {', '.join(unread)}" if unread else ""


def has_series_of_sets(context: CheckContext) -> bool:
    """Return whether this is a finished run whose load went from one set to the next."""
    return not context.unfinished and context.log.has(SparseKeys)


class UnreadSets:
    """Finds the sets of a series that lack a final read on a node which answered the final reads of other sets."""

    def __init__(self) -> None:
        self._read_on: dict[Hashable, set[str | None]] = {}
        self._excused: dict[Hashable, Collection[str]] = {}

    def note(self, key: Hashable, set_ops: SetOperations, final: Sequence[Read], excused: Collection[str] = ()) -> None:
        """Take note of one set, its final reads, and the nodes that need none."""
        if set_ops.outcomes["ok"]:
            self._excused[key] = excused
            self._read_on[key] = {read.node for read in final}

    def explain(self) -> str:
        """Return why the run cannot be valid, or "" if these nodes were asked for every set with an acknowledged add."""
        answering = set[str | None]().union(*self._read_on.values())
        for key, nodes in self._read_on.items():
            if missing := sorted(map(str, answering.difference(nodes, self._excused[key]))):
                return f"no final read of the set {show(key)} succeeded on {', '.join(missing)}"
        return ""
