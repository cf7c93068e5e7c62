"""Doubts a run whose writes were seen to go to something else than its nodes (`run/clients/stray_load.py`)."""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import SEEN_WITHOUT_CLIENTS, Evidence
from splitbrain.harness.core.events.load import StrayLoad
from splitbrain.harness.core.verdicts.rulings import Doubt, Scope
from splitbrain.harness.core.verdicts.verdict import Reason

STRAY_LOAD = "stray-load"
HINT = "make the client use only the endpoints that it is given, or the servers advertise their own addresses"


def doubt_stray_load(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if the load strayed. What clients saw then proves nothing, since the nodes never got those writes."""
    stray = evidence.events.first(StrayLoad)
    if stray is None:
        return
    headline = f"the clients wrote to {stray.address}, which is not a node under test"
    detail = f"{stray.writes} sampled writes were acknowledged while no node received a packet; the run's data may remain there"
    voids = tuple(Scope(name) for name in evidence.verdicts if name not in SEEN_WITHOUT_CLIENTS)
    yield Doubt(STRAY_LOAD, Reason(STRAY_LOAD, headline, detail, HINT), voids)
