"""The steps of the failure `replica-absence`."""

from __future__ import annotations

from splitbrain.harness.core.failures.declaration import Step
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import hit_replica

LONGEST_ABSENCE_S = 60.0  # a backstop: the replica returns as soon as the primary has moved on


def outlast_log(layout: Layout) -> list[Step]:
    """Return the steps that keep a replica away while the primary recycles its log. With shards, each primary does."""
    away = {**hit_replica(layout, LONGEST_ABSENCE_S, "stop", force=True), "name": "away", "until": "recycling done"}
    primaries = "all-primaries" if layout.primaries > 1 else "primary"
    return [away, {"fault": "log_recycling", "target": primaries, "name": "recycling", "when": "away begins"}]
