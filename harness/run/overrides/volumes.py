"""Mounts a new named volume at a service's data folder."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path

from splitbrain.harness.run.overrides.services import Service, Unwritable, read_document


def mount_volumes(service: Service, points: Sequence[str]) -> None:
    """Give the service a volume at each point. Compose lets it replace an anonymous one of the user's files at the same point."""
    declared = {key for file in service.source.files for key in read_document(Path(file)).get("volumes") or ()}
    for point in points:
        # An existing volume may have other files, which a server would refuse, or take for its data.
        key = re.sub(r"[^\w.-]+", "-", f"{service.name}{point}", flags=re.ASCII)
        if key in declared:
            raise Unwritable(f"the project already has a volume {key}")
        service.volumes[point] = key
