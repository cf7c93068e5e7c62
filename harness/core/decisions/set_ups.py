"""Tells whether containers are set up alike."""

from __future__ import annotations

import re

from splitbrain.harness.core.protocols.containers import Container


def summarize_set_up(container: Container) -> str:
    """Return how a container is started, without the numbers that tell equal nodes apart."""
    return re.sub(r"\d+", "", repr((container.command, sorted(container.env), sorted(container.files.values()))))
