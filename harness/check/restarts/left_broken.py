"""Keeps a run from passing if a container of the user's own project worked before it, and does not afterwards."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.verdict import Reason, Verdict

LEFT_BROKEN = "left-broken"  # the event, the verdict's name, and the code of its reason


def check_left_broken(events: Sequence[Mapping[str, Any]]) -> dict[str, Verdict]:
    """Return an unknown verdict under its name if the run left such a container. A copy's containers are of no concern here."""
    broken = [event for event in events if event["event"] == LEFT_BROKEN and event.get("is_borrowed")]
    if not broken:
        return {}
    names = [event["container"] for event in broken]
    headline = f"{', '.join(names)} worked before the run, but not after it"
    detail = f"it {broken[0]['problem']}" if len(broken) == 1 else "; ".join(event["says"] for event in broken)
    hint = f"read `docker logs --tail 30 {names[0]}`, and repair it; test a copy to leave the project alone: --compose FILE"
    return {LEFT_BROKEN: Verdict("unknown", reasons=[Reason(LEFT_BROKEN, headline, detail, hint)])}
