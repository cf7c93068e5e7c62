"""Composes schedules of streams: short faults that recur independently of each other, on slow links.

Episodes aim at known weak moments, and let the system recover in between. Streams do neither, so they reach other overlaps.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from random import Random
from typing import Any

from splitbrain.harness.experiments.search.episodes import scale_ranges
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule

SLOW_LINKS = {"at": 0, "fault": "delay", "fallback": "none", "target": "all", "delay": "15ms", "jitter": "5ms"}
# Pairs are ranges of failover times.
STREAM_LINES: Sequence[Mapping[str, Any]] = (
    {"fault": "partition", "fallback": "none", "target": "one|halves", "every": (2.0, 4.0), "for": (0.3, 2.0)},
    {"fault": "power", "fallback": ["kill", "none"], "target": "one|one|all", "every": (3.0, 6.0), "for": (0.05, 0.1)},
    {"fault": "pause", "fallback": "none", "target": "one", "every": (2.0, 4.0), "for": (0.3, 0.7)},
    {"fault": "maintenance", "fallback": "none", "target": "all", "every": (1.5, 3.0), "for": (0.2, 0.4)},
)
FIRST_START_T = (0.3, 2.0)


def compose_streams(faults: Collection[str], failover_s: float, rng: Random) -> GeneratedSchedule:
    """Compose a schedule with the streams of these faults."""
    lines: list[Mapping[str, Any]] = [SLOW_LINKS] if "delay" in faults else []
    for line in STREAM_LINES:
        if line["fault"] in faults or (line["fault"] == "power" and "kill" in faults):
            lines.append({**scale_ranges(line, failover_s), "from": round(rng.uniform(*FIRST_START_T) * failover_s, 3)})
    return GeneratedSchedule(lines, "streams of short faults")
