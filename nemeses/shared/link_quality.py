"""The common parameters and steps of the faults that degrade links: delay, loss, duplicate, reorder, corrupt and rate.

Links are directed. The direction "out" affects what the selected nodes send, "in" what they receive, and "both" does both. Alternatively,
`pairs` names the links one by one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS
from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared import partition_shapes
from splitbrain.nemeses.shared.outcomes import proved

PAIRS = Option([], 'the links one by one, each as [from, to]: [["n1", "n2"]]')
LINK_OPTIONS = {
    "direction": Option("both", "affect what the selected nodes receive (in), send (out), or both", ("both", "in", "out")),
    "pairs": PAIRS,
}
CHANCE_OPTIONS = {
    "chance": Option(0.2, "probability for each packet", bounds=(0.001, 1)),
    "correlation": Option(0.75, "how much a packet's fate depends on that of the previous one", bounds=(0, 0.99)),
}


def affected_pairs(targets: Sequence[str], params: Mapping[str, Any], nodes: Sequence[str]) -> list[partition_shapes.Pair]:
    """Return the directed pairs between each selected node (all, if none is selected) and every other node, or those given in `pairs`."""
    if params["pairs"]:
        return sorted({(source, destination) for source, destination in params["pairs"] if {source, destination} <= set(nodes)})
    chosen = list(targets) or list(nodes)
    if params["direction"] == "both":
        return partition_shapes.isolate_each(chosen, nodes)
    return partition_shapes.one_way(chosen, nodes) if params["direction"] == "out" else partition_shapes.one_way(nodes, chosen)


def select_links(targets: Sequence[str], params: Mapping[str, Any], view: View) -> list[partition_shapes.Pair]:
    """Return the affected pairs. In a run by URL these are the links between the selected nodes and the clients."""
    if view.cluster is None or not view.cluster.client_links or params["pairs"]:
        return affected_pairs(targets, params, view.nodes)
    chosen = list(targets) or list(view.nodes)
    requests, answers = partition_shapes.one_way([ALL_CLIENTS], chosen), partition_shapes.one_way(chosen, [ALL_CLIENTS])
    return [*(requests if params["direction"] != "out" else []), *(answers if params["direction"] != "in" else [])]


async def degrade_links(
    plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View, **quality: float
) -> Outcome:
    """Degrade the links to this quality. The fault counts as injected if a probe burst verifies it."""
    pairs = select_links(targets, params, view)
    if not pairs:
        return Outcome("skipped", f"{', '.join(targets) or 'the only node'} has no link to another node")
    return await proved(plane, token, await plane.shape(token, pairs, **quality))


def sample_links(rng: Random) -> tuple[Any, dict[str, Any]]:
    """Return a random selector and direction for a link fault: mostly one node's links, in both directions."""
    target = rng.choice(["one", "one", "primary-or-one", "minority", "all"])
    return target, {"direction": rng.choice(["both", "both", "both", "in", "out"])}
