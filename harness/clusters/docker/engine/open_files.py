"""Chooses the limit on open files for the containers that a run creates.

Engine 29 gives containers a soft limit of 1,024, where earlier ones gave about a million. A server that does not raise the limit itself
would run out of files under load, and be blamed for it.
"""

from __future__ import annotations

from collections.abc import Mapping

from docker.types import Ulimit

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import run_once
from splitbrain.harness.core.errors import SetupError

WANTED_OPEN_FILES = 65_536


def choose_ulimits(engine: Engine, labels: Mapping[str, str]) -> list[Ulimit]:
    """Return the `ulimits` that raise a container's soft limit to WANTED_OPEN_FILES, or as far as its hard limit allows.

    The API demands a hard limit too, and a rootless Engine cannot grant one above its own. No request reports it, so a container is asked.
    """
    result = run_once(engine, ["sh", "-c", "ulimit -Sn && ulimit -Hn"], labels)
    if result.code:
        raise SetupError(
            f"a container could not read its limit on open files: {result.err.strip()}",
            "no node was started",
            "run `splitbrain doctor --cluster docker`",
        )
    soft, hard = map(int, result.out.split())
    wanted = min(WANTED_OPEN_FILES, hard)
    return [Ulimit(name="nofile", soft=wanted, hard=hard)] if soft < wanted else []
