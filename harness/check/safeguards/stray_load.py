"""Withdraws the verdicts of a run whose writes were seen to go to something else than its nodes (`run/clients/stray_load.py`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.core.verdict import Verdict

STRAY_LOAD = "stray-load"  # the event, and the reason
HINT = "make the client use only the endpoints that it is given, or the servers advertise their own addresses"


def discard_if_load_strayed(verdicts: dict[str, Verdict], events: Sequence[Mapping[str, Any]]) -> dict[str, Verdict]:
    """Replace the verdicts by an unknown one if the load strayed. An anomaly proves nothing either: the nodes never got those writes."""
    stray = next((event for event in events if event["event"] == STRAY_LOAD), None)
    if stray is None:
        return verdicts
    headline = f"the clients wrote to {stray.get('address')}, which is not a node under test"
    detail = f"{stray.get('writes')} sampled writes were acknowledged while no node received a packet; the run's data may remain there"
    return {"coverage": Verdict.unknown(STRAY_LOAD, headline, detail, HINT)}
