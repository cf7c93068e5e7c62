"""Replaces an episode's waits for any rare call by the places at which a run injected faults, so that shrinking keeps the right one."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.harness.check.intervals import FaultInterval
from splitbrain.harness.core.durations import format_time
from splitbrain.harness.core.protocols.points import RARE_CALL
from splitbrain.harness.experiments.reductions import EpisodeCase
from splitbrain.harness.experiments.relative_lines import Line, remove_lines

_RARE_CONDITION = re.compile(rf"\s*{RARE_CALL}( while starting)?")


def pin_places(episode: EpisodeCase, faults: Sequence[FaultInterval]) -> EpisodeCase:
    """Return the episode with a line for each place of these faults. It is unchanged if it had none of them."""
    rare = {position: line for position, line in enumerate(episode.lines) if _RARE_CONDITION.match(str(line.get("when", "")))}
    pinned: dict[str, Line] = {}
    for fault in faults:
        point = fault.value.get("point", {})
        if not fault.in_place or fault.value.get("episode") != episode.name or point.get("position") not in rare:
            continue
        line = rare[point["position"]]
        when = point["place"] + _RARE_CONDITION.sub("", line["when"], count=1)
        changes = {"name": f"place-{fault.invoked}", "when": when, "after": format_time(point["held_s"]), "times": 1, "optional": True}
        pinned[when] = {**line, **changes}
    if not pinned:
        return episode
    return episode._replace(lines=remove_lines([*episode.lines, *pinned.values()], rare))
