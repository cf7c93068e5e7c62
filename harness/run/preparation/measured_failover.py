"""Keeps the failover times that `prepare --measure` has found on this machine, by target, cluster and options."""

from __future__ import annotations

import json
import math
import statistics
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.install.recipes import cache_root
from splitbrain.harness.core.secrets.masking import mask_option

MIN_FAILOVER_S = 0.1  # shorter times are not failovers


def save_failover_time(target: str, cluster: str, options: Mapping[str, Any], times: list[float]) -> float:
    """Save the median of the failover times, rounded up to a tenth of a second, as T for later runs, and return it."""
    failover_s = max(MIN_FAILOVER_S, math.ceil(statistics.median_high(times) * 10) / 10)
    path = _get_cache_path()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(json.dumps({**_read_cache(), _make_cache_key(target, cluster, options): failover_s}, indent=1))
    return failover_s


def load_failover_time(target: str, cluster: str, options: Mapping[str, Any]) -> float | None:
    """Return the saved T for this target, cluster and options, or None."""
    saved = _read_cache().get(_make_cache_key(target, cluster, options))
    return float(saved) if isinstance(saved, int | float) else None


def _get_cache_path() -> Path:
    return cache_root() / "failover.json"


def _read_cache() -> dict[str, Any]:
    try:
        cache = json.loads(_get_cache_path().read_text())
    except (OSError, ValueError):
        return {}
    return cache if isinstance(cache, dict) else {}


def _make_cache_key(target: str, cluster: str, options: Mapping[str, Any]) -> str:
    return json.dumps([target, cluster, {key: mask_option(str(value)) for key, value in sorted(options.items()) if key != "T"}])
