"""The common parameters and steps of the faults that damage files: bit flips, truncation and misplaced chunks.

They use the fault backend's effect "disk:damage", which refuses to damage more than a minority of the nodes over the whole run. The
exception is the helix layout, in which different chunks of a file are damaged on different nodes, each chunk on at most a minority.

Each action (file, offset, bit, ...) is recorded in the parameter `exact`, and a replay repeats those instead of sampling new ones. Damage
is never undone; ending the fault only starts the node. So on attached containers only the node's own data is damaged. Other folders
(someone's source code, the logs of several services) are damaged only if `files` gives their path in the container.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import verify_or_skip

DAMAGE_OPTIONS = {
    "files": Option("*", "a pattern in the node's own data (without a slash: for the file's name alone), or a path: /app/logs/*"),
    "count": Option(1, "actions on each node", bounds=(1, 1e5)),
    "start": Option(0, "start of the byte range of a file that may be damaged", bounds=(0, 1e15)),
    "end": Option(0, "end of that range; 0 means the end of the file", bounds=(0, 1e15)),
    "service": Option("down", "down: killed first, and started when the fault ends; alive: damaged while it runs", ("down", "alive")),
    "layout": Option("any", "any: on a minority of the nodes; helix: on any node, but each chunk on a minority", ("any", "helix")),
    "chunk_kib": Option(64, "size of a chunk in KiB", bounds=(0.001, 1e6)),
    "majority_too": Option(False, "damage more than a minority, which no system can tolerate"),
    "exact": Option({}, "for each node, the actions that a run recorded"),
}


def fixed_minority(nodes: Sequence[str]) -> list[str]:
    """Return the nodes for random damage: always the same minority, so that a majority stays intact. It is empty for one or two nodes."""
    count = (len(nodes) - 1) // 2
    return list(nodes[len(nodes) - count :]) if count else []


def describe_damage(params: Mapping[str, Any]) -> Impact:
    """Return the impact of a fault that damages files."""
    return Impact(state="" if params.get("service") == "alive" else "down", disk="damaged")


def byte_range_error(params: Mapping[str, Any]) -> str:
    """Return an error message if the byte range from `start` to `end` is empty, otherwise ""."""
    return f"end = {params['end']} is before start = {params['start']}" if 0 < params["end"] <= params["start"] else ""


async def inject_damage(
    plane: FaultPlane, token: str, targets: Sequence[str], kind: str, params: Mapping[str, Any], view: View, **more: Any
) -> Outcome:
    """Damage the selected nodes' files. The fault is verified if the bytes read back differ from before."""
    request = {
        **{key: params[key] for key in ("files", "count", "start", "end", "service", "layout", "majority_too", "exact")},
        "kind": kind,
        "chunk": max(1, round(params["chunk_kib"] * 1024)),
        "seed": view.rng.getrandbits(63),
        "judged": view.running is not None,  # a checked run needs undamaged copies; a fault injected by hand does not
        **more,
    }
    return await verify_or_skip(plane, token, await plane.disk(token, targets, damage=request))


async def restart_damaged(plane: FaultPlane, token: str) -> Outcome:
    """Start the nodes with their damaged files. The fault counts as exercised if some bytes changed and a node ran with them."""
    evidence = await plane.undo(token)
    if evidence["in_place"]:
        return Outcome("healed", evidence=evidence)
    return Outcome("failed", str(evidence.get("why") or "a node did not restart after its files were damaged"), evidence)
