"""Keeps a run from passing if a container of the user's own project worked before it, and does not afterwards."""

from __future__ import annotations

from splitbrain.harness.core.events.cluster import LeftBroken
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict

LEFT_BROKEN = "left-broken"  # the verdict's name, and the code of its reason


def check_left_broken(events: Events) -> dict[str, Verdict]:
    """Return an unknown verdict under its name if the run left such a container. A copy's containers are of no concern here."""
    broken = [event for event in events.select(LeftBroken) if event.is_borrowed]
    if not broken:
        return {}
    names = [event.container for event in broken]
    headline = f"{', '.join(names)} worked before the run, but not after it"
    detail = f"it {broken[0].problem}" if len(broken) == 1 else "; ".join(event.says for event in broken)
    hint = f"read `docker logs --tail 30 {names[0]}`, and repair it; test a copy to leave the project alone: --compose FILE"
    return {LEFT_BROKEN: Verdict("unknown", reasons=[Reason(LEFT_BROKEN, headline, detail, hint)])}
