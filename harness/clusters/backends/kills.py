"""Records and evidence shared by the faults that take nodes down: kills, stops and power faults."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import cast

from splitbrain.harness.core.protocols.fault_backend import Evidence, NodeEvidence, UndoEvidence


class KilledNodes:
    """The nodes that one fault keeps down, each with whether it was up before, and the time of the kill."""

    def __init__(self, nodes: dict[str, bool], since: float) -> None:
        self.nodes, self.since = nodes, since


def kill_evidence(mechanism: str, nodes: dict[str, NodeEvidence], reasons: list[str], took_ms: float, along: Mapping[str, str]) -> Evidence:
    """Build the evidence for nodes that were taken down. `along` maps those that went down with another one to the reason."""
    nodes = {node: {**shown, "note": f"it also exited: {along[node]}"} if node in along else shown for node, shown in nodes.items()}
    shown: Evidence = {"mechanism": mechanism, "in_place": not reasons, "nodes": nodes, "took_ms": round(took_ms, 2)}
    return {**shown, "why": "; ".join(reasons)} if reasons else shown


def merge_undo_evidence(parts: Sequence[UndoEvidence]) -> UndoEvidence:
    """Merge the evidence from undoing a fault's effects: exercised if any was and none lapsed, and undone (`in_place`) if all are."""
    merged = cast("UndoEvidence", {})
    for part in parts:
        merged.update(part)
    merged["exercised"] = any(part["exercised"] for part in parts) and not merged.get("unverified")
    merged["in_place"] = all(part["in_place"] for part in parts)
    return merged
