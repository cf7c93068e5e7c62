"""Keeps a run from passing if a container of the user's own project has restarted unasked, or no longer works after the run."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.core.events.cluster import LeftBroken, RestartedUnasked
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict

LEFT_BROKEN = "left-broken"  # the verdict's name, and the code of its reason
RESTARTED_UNASKED = "restarted-unasked"  # the code of its other reason
PROJECT_HARMS = (RESTARTED_UNASKED, LEFT_BROKEN)


def check_left_broken(events: Events) -> dict[str, Verdict]:
    """Return an unknown verdict under its name if the run left such a container. A copy's containers are of no concern here."""
    reasons = [*_explain_restarts(events), *_explain_broken(events)]
    return {LEFT_BROKEN: Verdict("unknown", reasons=reasons)} if reasons else {}


def _explain_restarts(events: Events) -> Iterator[Reason]:
    if restarts := events.select(RestartedUnasked):
        names = [event.container for event in restarts]
        headline = f"{', '.join(names)} restarted, although no fault had stopped it"
        detail = f"that was seen at {restarts[0].time / 1e9:.1f} s, and no further fault was injected"
        hint = f"check your data, since the start-up code of {names[0]} has run again, and read its log; to risk nothing, test a copy"
        yield Reason(RESTARTED_UNASKED, headline, detail, hint)


def _explain_broken(events: Events) -> Iterator[Reason]:
    if broken := [event for event in events.select(LeftBroken) if event.is_borrowed]:
        names = [event.container for event in broken]
        headline = f"{', '.join(names)} worked before the run, but not after it"
        detail = f"it {broken[0].problem}" if len(broken) == 1 else "; ".join(event.says for event in broken)
        hint = f"read `docker logs --tail 30 {names[0]}`, and repair it; test a copy to leave the project alone: --compose FILE"
        yield Reason(LEFT_BROKEN, headline, detail, hint)
