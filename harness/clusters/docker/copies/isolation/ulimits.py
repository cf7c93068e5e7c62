"""Lowers a copy's limits on open files to what the Engine can grant.

A file that was written for a server may ask for more than a rootless or nested Engine has itself. Its containers would then not start.
"""

from __future__ import annotations

import functools

from docker.errors import APIError
from docker.types import Ulimit

from splitbrain.harness.clusters.docker.copies.project.blueprint import Blueprint
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import run_once


def lower_open_file_limits(engine: Engine, blueprint: Blueprint) -> None:
    """Replace each `ulimits.nofile` that the Engine refuses, and add a note."""
    find_ceiling = functools.cache(functools.partial(_find_ceiling, engine, blueprint))
    for name, service in blueprint.model["services"].items():
        limit = service.get("ulimits", {}).get("nofile")
        if limit is None:
            continue
        soft, hard = (int(limit["soft"]), int(limit["hard"])) if isinstance(limit, dict) else (int(limit), int(limit))
        ceiling = find_ceiling(hard)
        if ceiling is None:
            continue
        service["ulimits"]["nofile"] = {"soft": soft if 0 <= soft <= ceiling else ceiling, "hard": ceiling}  # -1 is unlimited
        blueprint.notes.append(f"{name} may open only {ceiling:,} files, because this Engine refuses its ulimits.nofile of {hard}")


def _find_ceiling(engine: Engine, blueprint: Blueprint, wanted: int) -> int | None:
    """Return the Engine's own hard limit if it refuses the wanted one, else None. No request reports either, so containers try it."""
    labels = blueprint.make_labels("once")
    try:
        run_once(engine, ["true"], labels, host={"ulimits": [Ulimit(name="nofile", soft=wanted, hard=wanted)]})
    except APIError as error:
        if "rlimit" in str(error).lower():
            answer = run_once(engine, ["sh", "-c", "ulimit -Hn"], labels).out.strip()
            return int(answer) if answer.isdecimal() else None
    return None  # Compose reports any other problem, with the service's name
