"""Reads what was held when a kill or a power cut struck, from the value of its completion."""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Any

from splitbrain.harness.core.protocols.fault_backend import NO_STALLS, NodeStall
from splitbrain.harness.core.protocols.points import describe_call


def get_stalls(value: Any) -> dict[str, NodeStall]:
    """Return node -> its stall; {} if the fault asked for none."""
    evidence = value.get("evidence") if isinstance(value, dict) else None
    return evidence.get("stalls", {}) if isinstance(evidence, dict) else {}


def has_tried_stall(value: Any) -> bool:
    """Return whether the crash has waited for a stall. On a cluster that allows none, it comes at once."""
    return any(stall.get("why") != NO_STALLS for stall in get_stalls(value).values())


def describe_stall(value: Any, is_brief: bool = False) -> str:
    """Return a phrase such as `during a held fdatasync of wal/0.wal`, or "" if nothing was held. A brief one has no folders."""
    stalls = get_stalls(value)
    nodes = [node for node, stall in stalls.items() if stall["held"]]
    if not nodes:
        return ""
    where = f" on {', '.join(nodes)}" if len(nodes) < len(stalls) else ""
    syncs = [(held["call"], held["path"]) for node in nodes for held in stalls[node]["held"] if "call" in held]
    if not syncs:
        return f"with a stalled thread{where}"
    call, path = syncs[0]
    if is_brief:
        return f"during a held {describe_call(call, PurePosixPath(path).name)}{where}"
    others = len(set(syncs)) - 1
    more = f" (and {others} more)" if others else ""
    return f"during a held {describe_call(call, path)}{more}{where}"
