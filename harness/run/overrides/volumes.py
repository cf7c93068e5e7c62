"""Mounts a new named volume at a service's data folder."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Sequence
from itertools import count

from splitbrain.harness.run.overrides.services import Service

SUFFIX = "fix"  # a name such as `redis-data` may belong to a volume that only another file declares, or an earlier version of this one


def mount_volumes(service: Service, points: Sequence[str], declared: Collection[str]) -> None:
    """Give the service a volume at each point. Compose lets it replace an anonymous one of the user's files at the same point."""
    for point in points:
        name = re.sub(r"[^\w.-]+", "-", f"{service.name}{point}-{SUFFIX}", flags=re.ASCII)
        # An existing volume may have other files, which a server would refuse, or take for its data.
        keys = (name if number == 1 else f"{name}-{number}" for number in count(1))
        service.volumes[_find_spelling(service, point)] = next(key for key in keys if key not in (*declared, *service.volumes.values()))


def _find_spelling(service: Service, point: str) -> str:
    """Return a mount point as the user's anonymous volume has it. Compose 1 does not let `/data` replace `/data/`, and refuses the pair."""
    targets = (mount["target"] if isinstance(mount, dict) else mount for mount in service.written["volumes"])
    return next((target for target in targets if posixpath.normpath(target) == point), point)
