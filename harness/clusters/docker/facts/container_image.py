"""Inspects the image of a container, which can outlast it.

With the containerd image store, a second `up --build` of the same content gives the image a new id, drops the old one, and keeps the
container: https://github.com/docker/compose/pull/14028.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from docker.errors import NotFound


def inspect_image_of(api: Any, container: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the image of an inspected container or, if that is gone, the one that now has its name. Docker's exceptions propagate."""
    try:
        image: Mapping[str, Any] = api.inspect_image(container["Image"])
    except NotFound:
        image = api.inspect_image(container["Config"]["Image"])
    return image
