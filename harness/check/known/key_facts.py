"""Checks the key facts of a known finding: how much data was lost, and on which node.

An anomaly of the right type may have a different cause than the known one. Its size and location tell them apart. Both come from what a run
stores: its results, its faults and its changes of primary.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Literal, NamedTuple

import msgspec

from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import AtEnd
from splitbrain.harness.history.read import read_history
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.toml_file import load_toml

Share = Annotated[float, msgspec.Meta(ge=0, le=1)]
LOCATION_DESCRIPTIONS = {
    "struck": "a node affected by a fault",
    "replica": "a node that was not the primary",
    "all": "every node",
    "some": "some nodes only",
}


class Facts(msgspec.Struct, forbid_unknown_fields=True):
    """What a run must show besides the anomaly's type.

    lost  minimum and maximum share of the acknowledged items that are on no node at the end
    node  where the anomaly must appear. "struck" (hit by a fault) and "replica" describe a node that served a read of the witness, or
          the node that lost most. "all" and "some" say which nodes lack the lost items.
    """

    lost: tuple[Share, Share] | None = None
    node: Literal["", "struck", "replica", "all", "some"] = ""

    def __post_init__(self) -> None:
        if self.lost is not None and self.lost[0] > self.lost[1]:
            raise ValueError("lost must be [minimum, maximum]")

    def describe_mismatch(self, lost: int, acknowledged: int, locations: Sequence[str]) -> str:
        """Describe the fact that a run does not match, or return "".

        The arguments are the run's numbers of lost and of acknowledged items, and the keys of LOCATION_DESCRIPTIONS that apply to it.
        """
        if self.lost is not None and not (acknowledged and self.lost[0] <= lost / acknowledged <= self.lost[1]):
            return f"{lost:,} of {acknowledged:,} were lost; expected {100 * self.lost[0]:g} to {100 * self.lost[1]:g} %"
        return f"it did not appear on {LOCATION_DESCRIPTIONS[self.node]}" if self.node and self.node not in locations else ""


class AnomalyLocation(NamedTuple):
    """Where an anomaly appeared: the node ("" if none stands out), and the keys of LOCATION_DESCRIPTIONS that apply."""

    node: str
    where: list[str]


def locate_anomaly(folder: Path, results: Results, anomaly_types: Sequence[str]) -> AnomalyLocation:
    """Locate the first anomaly that has one of the given types."""
    anomaly = next((candidate for candidate in results.anomalies if candidate.type in anomaly_types), None)
    if anomaly is None:
        return AnomalyLocation("", [])
    # If data is missing at the end, locate the loss. Otherwise locate the reads of the witness.
    if incomplete := [counts for counts in results.at_end if counts.on_no_node or counts.on_some_nodes]:
        node = _find_node_with_most_loss(incomplete[0])
        applies = {"all": incomplete[0].on_no_node, "some": incomplete[0].on_some_nodes, "struck": node in _read_faulted_nodes(folder)}
        return AnomalyLocation(node, [location for location in applies if applies[location]])
    witness_ops = set(anomaly.ops)  # of several reads that contradict each other, any may be the wrong one
    timeline = Timeline(read_history(folder / "history.jsonl"), read_events(folder / "events.jsonl"))
    ops = timeline.history.ops
    reads = [(op.node, op.time) for op in ops if op.index in witness_ops and (op.type, op.f) == (OK, "read") and op.node]
    faulted = _read_faulted_nodes(folder)
    nodes_by_location = {
        "replica": [node for node, time in reads if timeline.list_primaries_at(time) not in ([], [node])],
        "struck": [node for node, _ in reads if node in faulted],
    }
    return AnomalyLocation(
        next((node for candidates in nodes_by_location.values() for node in candidates), ""),
        [location for location, candidates in nodes_by_location.items() if candidates],
    )


def _find_node_with_most_loss(counts: AtEnd) -> str:
    """Return the node that lacks most, or else that shrank most, or else whose clients lost most."""
    if not counts.on_no_node:
        return max(counts.not_on, key=counts.not_on.__getitem__, default="")
    counts_by_node = next((shrink.nodes for loss in counts.lost for shrink in loss.shrank), {})
    if counts_by_node:
        return max(counts_by_node, key=lambda node: counts_by_node[node][0] - counts_by_node[node][1])
    # A deposed primary that takes its successor's data need not shrink: both may hold about as many items.
    acknowledged_by = sum((Counter(loss.by) for loss in counts.lost), Counter[str]())
    return max(acknowledged_by, key=acknowledged_by.__getitem__, default="")


def _read_faulted_nodes(folder: Path) -> set[str]:
    """Return the nodes that the run's recorded faults were applied to."""
    path = folder / "schedule.toml"
    targets = [line.get("target") or [] for line in load_toml(path).get("line", [])] if path.is_file() else []
    return {node for target in targets for node in ([target] if isinstance(target, str) else target)}
