"""Replaces an episode's waits for any rare call by the places at which a run injected faults, so that shrinking keeps the right one."""

from __future__ import annotations

import re
from collections.abc import Sequence

from splitbrain.harness.check.timeline.intervals import FaultInterval
from splitbrain.harness.core.protocols.points import RARE_CALL
from splitbrain.harness.core.settings.durations import format_time
from splitbrain.harness.experiments.reductions import EpisodeCase
from splitbrain.harness.experiments.relative_lines import Line, remove_lines

_RARE_CONDITION = re.compile(rf"\s*{RARE_CALL}( while starting)?")


def pin_places(episode: EpisodeCase, faults: Sequence[FaultInterval]) -> EpisodeCase:
    """Return the episode with a line for each of these faults at places, except for repeats. It is unchanged if it had none of them."""
    rare = {position: line for position, line in enumerate(episode.lines) if _RARE_CONDITION.match(str(line.get("when", "")))}
    pinned: dict[str, Line] = {}  # by name
    for fault in faults:
        point = fault.value.get("point", {})
        if not fault.in_place or fault.value.get("episode") != episode.name or point.get("position") not in rare:
            continue
        line = rare[point["position"]]
        when = point["place"] + _RARE_CONDITION.sub("", line["when"], count=1)
        at_place = {**line, "when": when, "after": format_time(point["held_s"]), "times": 1, "optional": True}
        if at_place not in pinned.values():  # a bug may need a particular hold or fault, so the place alone does not make a repeat
            pinned[f"place-{fault.invoked}"] = at_place
    if not pinned:
        return episode
    named = [{**line, "name": name} for name, line in pinned.items()]
    return episode._replace(lines=remove_lines([*episode.lines, *named], rare))
