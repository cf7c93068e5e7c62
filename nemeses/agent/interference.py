"""Describes the faults that other harnesses are currently injecting into this run's nodes.

If a node is unavailable or slow because of another harness, that is not a finding. The information comes from the record that all harnesses
share.
"""

from __future__ import annotations

from typing import Any

from .limits.cgroups import group_of, tree
from .links.other_harnesses import CUT, DEGRADED, OtherHarnesses
from .network.nft import plain
from .processes.process import members
from .undo.claims import Claims

DOES = {"stop": "pauses", "clock": "changes the clock of", "turns": "slows", "cpu": "slows", "priority": "changes the priorities of"}
LIMITS = "limits what it may use:"


def interference(claims: Claims, places: dict[str, dict[str, Any]]) -> list[str]:
    """Return one sentence for each fault of another harness on one of these nodes."""
    sentences: dict[str, None] = {}
    links = OtherHarnesses(claims)
    for node, place in places.items():
        processes = {f"{process.pid}:{process.started}": process.pid for process in members(place["pids"], place["netns"])}
        for kind, where, runs in claims.foreign_claims():
            if where in processes or any(_in_group(pid, where) for pid in list(processes.values())[:1]):
                sentences.update(dict.fromkeys(f"another harness (run {run}) {DOES.get(kind, LIMITS)} {node}" for run in runs))
        addresses = {plain(address) for _, address in place["addresses"]}
        for topic, affected, verb in ((CUT, links.blocked, "cuts links of"), (DEGRADED, links.degraded, "degrades links of")):
            pairs = {pair for pair in affected if addresses & set(pair)}
            sentences.update(dict.fromkeys(f"another harness (run {run}) {verb} {node}" for run in links.runs_affecting(pairs, topic)))
    return list(sentences)


def _in_group(pid: int, where: str) -> bool:
    """Return True if the claim key `where` names the control group of this process."""
    controller, colon, rest = where.partition(":")
    found = tree(controller) if colon and not controller.isdigit() else None
    if found is None:
        return False
    try:
        return group_of(pid, controller, found)[len(found.mount) :] == rest.rpartition("#")[0]
    except OSError:
        return False
