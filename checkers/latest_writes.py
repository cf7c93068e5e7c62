"""Checks whether each key's latest acknowledged write is still there at the end, and on which nodes.

In a verdict on linearizability, a lost write and a late one both appear as a stale read. The final reads tell them apart. This builds on
the staleness measured by the `staleness` checker: a final read misses the latest write only if an acknowledged write is certainly newer.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence

from splitbrain.checkers.staleness_stats import ReadStaleness
from splitbrain.harness.check.losses import ReadResult, find_gaps, group_into_losses
from splitbrain.harness.check.protocol import CheckContext
from splitbrain.harness.core.verdict import AtEnd
from splitbrain.harness.history.history import History


def check_latest_writes(
    measurements: Sequence[ReadStaleness], latest_writes: Mapping[Hashable, tuple[int, int]], history: History, context: CheckContext
) -> list[AtEnd]:
    """Return which latest writes survived, for a run with final reads. Keys that not all responding nodes returned are left out.

    `measurements` has the staleness of every measured read. `latest_writes` maps each key to the positions of the invocation and the
    acknowledgement of the write that was acknowledged last.
    """
    start = min((phase.start for phase in context.phases if phase.name == "final"), default=None)
    if start is None:
        return []
    # Find each node's last read of each key in the final phase.
    final_by_key: dict[Hashable, dict[str, ReadStaleness]] = {}
    for measured in sorted(measurements, key=lambda measured: measured.read.call):
        invoked = history.ops[measured.read.call]
        if invoked.time >= start and invoked.node is not None:
            final_by_key.setdefault(measured.key, {})[invoked.node] = measured
    read_nodes = {node for by_node in final_by_key.values() for node in by_node}
    at_end, final_calls, lost_keys = AtEnd("keys"), set[int](), set[Hashable]()
    for key, by_node in final_by_key.items():
        if key in latest_writes and by_node.keys() == read_nodes:
            # A node has the latest write unless its final read is certainly behind; `versions[0]` is the least number of
            # missed writes.
            keys_present = {node: () if measured.versions[0] else (key,) for node, measured in by_node.items()}
            lost_keys |= at_end.add((key,), keys_present, [*read_nodes, *context.nodes])
            final_calls |= {measured.read.call for measured in by_node.values()}
    # All other stale reads count as late writes rather than lost ones.
    late = [measured for measured in measurements if measured.versions[0] and measured.read.call not in final_calls]
    at_end.late, at_end.late_reads, at_end.reads = len({measured.key for measured in late}), len(late), len(measurements)
    at_end.late_s = max((round(measured.nanoseconds[0] / 1e9, 6) for measured in late), default=None)
    # Use all reads of the lost keys to find when each write went missing.
    reads: dict[Hashable, list[ReadResult]] = {key: [] for key in lost_keys}
    for measured in measurements if lost_keys else ():
        if measured.key in lost_keys:
            reads[measured.key].append(
                ReadResult(measured.read.call, int(measured.read.ret), () if measured.versions[0] else (measured.key,))
            )
    at_end.lost = group_into_losses(
        (gap for key in sorted(lost_keys, key=str) for gap in find_gaps({key: latest_writes[key]}, reads[key])), history
    )
    return [at_end] if at_end.acknowledged else []
