"""Lets a run own anonymous volumes, which cannot be labelled afterwards.

Docker removes such a volume with its first container, but not once another has taken it over, nor when Compose scales a service down.
So an empty volume with the run's labels names it, and whoever removes the run's objects removes both.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from typing import Any

from docker.errors import NotFound

from splitbrain.harness.clusters.docker.engine.engine import LABEL, Engine, run_labels

OWNS = f"{LABEL}.owns"
ANONYMOUS_NAME = re.compile(r"[0-9a-f]{64}")


def claim_volumes(engine: Engine, run_id: str, owner_pid: int, inspection: Mapping[str, Any]) -> None:
    """Make the run the owner of a container's anonymous volumes. Docker's exceptions propagate."""
    for mount in inspection["Mounts"]:
        if ANONYMOUS_NAME.fullmatch(name := mount.get("Name", "")):
            engine.api.create_volume(f"sb-{run_id}-owns-{name[:12]}", labels=run_labels(run_id, owner_pid, "volume") | {OWNS: name})


def remove_claimed_volume(engine: Engine, volume: Mapping[str, Any]) -> None:
    """Remove the anonymous volume that this one names, if any. Docker's exceptions propagate."""
    if name := (volume.get("Labels") or {}).get(OWNS):
        with contextlib.suppress(NotFound):
            engine.api.remove_volume(name)
