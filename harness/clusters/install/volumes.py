"""The part of giving each node its own file system that all clusters share.

Power-loss, full-disk and dead-disk faults need a separate file system from the start of the run. The fault agent's program creates and
removes them on the nodes' machine (`volume make PLAN`, `volume drop RUN`). If a cluster cannot have them, those faults are skipped, with
the reason.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from typing import Any

DATA_FOLDER = "data"  # the node's folder on its volume
NO_AUTO_FLUSH = "disk:power:metadata"  # the effect that needs ext4 not to flush a file when it replaces another
HINT = "splitbrain doctor"


def make_arguments(
    run_id: str,
    nodes: Mapping[str, Mapping[str, object]],
    autoclear: bool,
    alone: bool = False,
    needs: Collection[str] = (),
    whole: bool = False,
) -> list[str]:
    """Return the agent's arguments for creating the file systems.

    `nodes` maps each node to {"image": path of the image file, "mount": mount point, or "" if the cluster mounts it}. With `autoclear`, a
    device is freed as soon as it is unused, so nothing remains if all processes are killed; some process must then keep it open. With
    `alone`, the file systems are mounted in a new mount namespace of the run. `needs` are the effects of the run's faults. With `whole`,
    they are large and empty, to stand in for the volumes of a user's containers.
    """
    plan = {"run": run_id, "nodes": nodes, "autoclear": autoclear, "alone": alone, "noauto_da_alloc": NO_AUTO_FLUSH in needs}
    return ["volume", "make", json.dumps({**plan, "whole": whole})]


def drop_arguments(run_id: str) -> list[str]:
    """Return the agent's arguments for removing a run's file systems, if it has any."""
    return ["volume", "drop", run_id]


def image_name(run_id: str, node: str) -> str:
    """Return the name of a node's image file, by which the agent recognises our loop devices (`loops.py`)."""
    return f"splitbrain-{run_id}-{node}.img"


def parse_volume_report(code: int, out: str, err: str) -> dict[str, Any]:
    """Parse the agent's output into {"works": True, "fs", "devices": {node: path}} or {"works": False, "why", "mend"}."""
    try:
        report: dict[str, Any] = json.loads(out)
    except ValueError:
        last_line = (err or out).strip().rpartition("\n")[2][-200:]
        return {
            "works": False,
            "why": f"separate file systems for nodes could not be created: {last_line or f'exit code {code}'}",
            "mend": HINT,
        }
    return report
