"""Describes the faults that other harnesses are currently injecting into this run's nodes.

If a node is unavailable or slow because of another harness, that is not a finding. The information comes from the record that all harnesses
share (`claims.py`). It lists their claims on processes and control groups, and the links that they block or degrade.
"""

from __future__ import annotations

from typing import Any

from .limits.cgroups import find_hierarchy, group_of
from .links.other_harnesses import BLOCKED_TOPIC, DEGRADED_TOPIC, OtherHarnesses
from .network.nft import normalize_address
from .processes.process import node_processes
from .undo.claims import Claims

VERB_BY_KIND = {
    "stop": "pauses",
    "clock": "changes the clock of",
    "turns": "slows",
    "cpu": "slows",
    "priority": "changes the priorities of",
}
DEFAULT_VERB = "limits the resources of"


def describe_interference(claims: Claims, places: dict[str, dict[str, Any]]) -> list[str]:
    """Return one sentence for each fault of another harness on one of these nodes."""
    sentences: dict[str, None] = {}
    links = OtherHarnesses(claims)
    for node, place in places.items():
        pid_by_key = {f"{process.pid}:{process.started}": process.pid for process in node_processes(place["pids"], place["netns"])}
        for kind, key, runs in claims.foreign_claims():
            # A key names a process or a control group. A limited group holds all of the node's processes, so checking one is enough.
            if key in pid_by_key or any(_is_in_group(pid, key) for pid in list(pid_by_key.values())[:1]):
                sentences.update(
                    dict.fromkeys(f"another harness (run {run}) {VERB_BY_KIND.get(kind, DEFAULT_VERB)} {node}" for run in runs)
                )
        addresses = {normalize_address(address) for _, address in place["addresses"]}
        for topic, affected, verb in (
            (BLOCKED_TOPIC, links.blocked, "blocks links of"),
            (DEGRADED_TOPIC, links.degraded, "degrades links of"),
        ):
            pairs = {pair for pair in affected if addresses & set(pair)}
            sentences.update(dict.fromkeys(f"another harness (run {run}) {verb} {node}" for run in links.runs_affecting(pairs, topic)))
    return list(sentences)


def _is_in_group(pid: int, key: str) -> bool:
    """Return True if the claim key names the control group of this process."""
    # A group's key is "CONTROLLER:PATH#INODE", and a process's is "PID:START".
    controller, colon, rest = key.partition(":")
    hierarchy = find_hierarchy(controller) if colon and not controller.isdigit() else None
    if hierarchy is None:
        return False
    try:
        return group_of(pid, controller, hierarchy)[len(hierarchy.mount) :] == rest.rpartition("#")[0]
    except OSError:
        return False
