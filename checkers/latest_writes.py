"""Checks whether each key's latest acknowledged write is still there at the end, and on which nodes.

In a verdict on linearizability, a lost write and a late one both appear as a stale read. The final reads tell them apart. This builds on
the staleness measured by the `staleness` checker: a final read misses the latest write only if an acknowledged write is certainly newer.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence

from splitbrain.checkers.staleness_figures import Behind
from splitbrain.harness.checker import CheckContext
from splitbrain.harness.history.history import History
from splitbrain.harness.judge.losses import Shown, gaps, moments
from splitbrain.harness.verdict import AtEnd


def latest_writes(
    behind: Sequence[Behind], written: Mapping[Hashable, tuple[int, int]], history: History, context: CheckContext
) -> list[AtEnd]:
    """Return which latest writes survived, for a run with final reads. Keys that not all responding nodes returned are left out.

    `written` maps each key to the positions of the invocation and the acknowledgement of the write that was acknowledged last.
    """
    start = min((phase.start for phase in context.phases if phase.name == "final"), default=None)
    if start is None:
        return []
    last: dict[Hashable, dict[str, Behind]] = {}
    for one in sorted(behind, key=lambda one: one.read.call):
        invoked = history.ops[one.read.call]
        if invoked.time >= start and invoked.node is not None:
            last.setdefault(one.key, {})[invoked.node] = one
    read = {node for by_node in last.values() for node in by_node}
    found, final, gone = AtEnd("keys"), set[int](), set[Hashable]()
    for key, by_node in last.items():
        if key in written and by_node.keys() == read:
            shown = {node: () if one.versions[0] else (key,) for node, one in by_node.items()}
            gone |= found.add((key,), shown, [*read, *context.nodes])
            final |= {one.read.call for one in by_node.values()}
    late = [one for one in behind if one.versions[0] and one.read.call not in final]
    found.late, found.late_reads, found.reads = len({one.key for one in late}), len(late), len(behind)
    found.late_s = max((round(one.nanoseconds[0] / 1e9, 6) for one in late), default=None)
    reads: dict[Hashable, list[Shown]] = {key: [] for key in gone}
    for one in behind if gone else ():
        if one.key in gone:
            reads[one.key].append(Shown(one.read.call, int(one.read.ret), () if one.versions[0] else (one.key,)))
    found.lost = moments((gap for key in sorted(gone, key=str) for gap in gaps({key: written[key]}, reads[key])), history)
    return [found] if found.acknowledged else []
