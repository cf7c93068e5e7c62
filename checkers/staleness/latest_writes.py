"""Checks whether each key's latest acknowledged write is still there at the end, and on which nodes.

In a verdict on linearizability, a lost write and a late one both appear as a stale read. The final reads tell them apart. This builds on
the staleness measured by the `staleness` checker: a final read misses the latest write only if an acknowledged write is certainly newer.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.act_arrays import count, reduce_by_group
from splitbrain.checkers.linearizable.operations import INFINITY, show
from splitbrain.checkers.staleness.measure import LEAST, Measurements
from splitbrain.harness.check.final_reads.missing_write import describe_missing_write
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.losses.loss_windows import find_losses
from splitbrain.harness.check.losses.moments import ReadResult, find_gaps
from splitbrain.harness.check.losses.write_account import WriteAccount
from splitbrain.harness.core.verdicts.verdict import AtEnd, Verdict
from splitbrain.harness.history.history import History


def check_latest_writes(reads: Measurements, history: History, context: CheckContext) -> list[AtEnd]:
    """Return which latest writes survived, for a run with final reads. Keys that not all responding nodes returned are left out."""
    start = min((phase.start for phase in context.phases if phase.name == "final"), default=None)
    if start is None or not len(reads):
        return []
    ops, outline = reads.ops, history.outline
    # For each key, the acknowledgement of the write that was acknowledged last.
    writes = ~ops.is_read & (ops.ret < INFINITY)
    latest = reduce_by_group(np.maximum, ops.key[writes], ops.ret[writes], int(ops.key.max()) + 1, -1)
    # Find each node's last read of each key in the final phase.
    final_by_key: dict[int, dict[str, int]] = {}
    for read in np.flatnonzero(reads.time[reads.call] >= start).tolist():
        if node := outline.names[outline.node[reads.call[read]]]:
            final_by_key.setdefault(int(reads.key[read]), {})[node] = read
    read_nodes = {node for by_node in final_by_key.values() for node in by_node}
    account = WriteAccount("keys", history, context)
    account.exempt(map(int, ops.ret[writes]))  # a later write may have replaced one that a sample missed
    at_end, late, lost_keys = account.at_end, reads.is_behind.copy(), list[int]()
    behind: dict[int, dict[str, int]] = {}  # key -> node -> its final read, if that lacks the latest write
    for key, by_node in final_by_key.items():
        if latest[key] >= 0 and by_node.keys() == read_nodes:
            # A node has the latest write unless its final read is certainly behind.
            keys_present = {node: () if reads.is_behind[read] else (key,) for node, read in by_node.items()}
            settled = account.settle(ops.get_key(key), {key: int(latest[key])}, keys_present, [*read_nodes, *context.nodes])
            late[list(by_node.values())] = False
            if settled.undecided:
                continue
            if settled.lost:
                lost_keys.append(key)
            behind[key] = {node: read for node, read in by_node.items() if reads.is_behind[read]}
    account.close(Verdict(True))  # for its counts; the model's checker gives the verdict
    if any(behind.values()):
        worst_key = max(behind, key=lambda key: len(behind[key]))
        at_end.example = _describe_example(reads, history, worst_key, behind[worst_key])
    # All other stale reads count as late writes rather than lost ones.
    at_end.late, at_end.late_reads, at_end.reads = count(np.bincount(reads.key[late])), count(late), len(reads)
    at_end.late_s = round(int(reads.nanoseconds[LEAST, late].max()) / 1e9, 6) if late.any() else None
    # Use all reads of the lost keys to find when each write went missing.
    results: dict[int, list[ReadResult]] = {key: [] for key in sorted(lost_keys, key=lambda key: str(ops.get_key(key)))}
    for read in np.flatnonzero(np.isin(reads.key, lost_keys)).tolist():
        key = int(reads.key[read])
        results[key].append(ReadResult(int(reads.call[read]), int(reads.ret[read]), () if reads.is_behind[read] else (key,)))
    spans = {int(ops.key[at]): (int(ops.call[at]), int(ops.ret[at])) for at in np.flatnonzero(np.isin(ops.ret, latest[lost_keys]))}
    kept = sorted(int(latest[key]) for key in behind if key not in results)
    at_end.lost = find_losses((gap for key in results for gap in find_gaps({key: spans[key]}, results[key])), history, context, kept)
    return [at_end] if at_end.acknowledged else []


def _describe_example(reads: Measurements, history: History, key: int, final_reads: dict[str, int]) -> str:
    """Describe the acknowledged write of a key that began last, and the older value that a final read returned."""
    ops = reads.ops
    writes = np.flatnonzero((ops.key == key) & ~ops.is_read & (ops.ret < INFINITY))
    write = ops.get_operation(ops.call[writes].max())
    name = "" if ops.get_key(key) is None else f" to key {show(ops.get_key(key))}"
    missing = describe_missing_write(f"the write of {show(write.written)}{name}", history.ops[int(write.ret)], final_reads)
    node = min(final_reads)
    read = ops.get_operation(reads.call[final_reads[node]])
    returned = "no value" if read.a is None else f"the older value {show(read.a)}"
    return f"{missing}: {node} returned {returned} (#{read.ret})"
