"""Voids the findings of a run whose log has a line that cannot be read, and may have excused them.

Whatever such a line was, the run is not valid: see `checkers/coverage.py`.
"""

from __future__ import annotations

from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.core.events import cluster, exits, faults, load, primaries, projects, recovery, run, subject
from splitbrain.harness.core.events.base import Damaged, UnknownEvent
from splitbrain.harness.core.events.codec import KINDS
from splitbrain.harness.core.verdicts.rulings import ALL, Doubt
from splitbrain.harness.core.verdicts.verdict import Reason

UNREAD_EXCUSE = "unread-excuse"
VOIDING = (
    cluster.Figures,
    cluster.NodeChanged,
    exits.DataDiscarded,
    faults.Traced,
    faults.TracerLost,
    load.StrayLoad,
    projects.ChangeDoubt,
    projects.RecreationDoubt,
)
LOWERING_PROMISES = (cluster.NodesApart, load.Shards, load.SparseKeys, subject.Overwrites, subject.Promised, subject.Waived)
EXPLAINING_ABSENCES = (cluster.HostLost, exits.ExitByOthers, exits.MayExit, exits.StartFailed, recovery.Retired)
EXPLAINING_OUTAGES = (
    faults.AgentLost,
    faults.ClientRelayLost,
    load.ClientsPaused,
    load.DatabaseProbed,
    load.WritesHeld,
    primaries.FailoverTimes,
    run.EngineStalled,
    run.Overloaded,
    run.Stalled,
)
EXPLAINING_MISSING_DATA = (
    recovery.FinalReadsCut,
    recovery.FinalWaitEnded,
    recovery.LateWritesAwaited,
    recovery.WritesInDoubt,
    run.Interrupted,
)
EXCUSING_KINDS = frozenset({*VOIDING, *LOWERING_PROMISES, *EXPLAINING_ABSENCES, *EXPLAINING_OUTAGES, *EXPLAINING_MISSING_DATA})


def doubt_unread_excuse(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt if there are findings, and an unread event is of a kind that can excuse one, or of no known kind."""
    if all(verdict.valid is not False for verdict in evidence.verdicts.values()):
        return
    for event in evidence.events.select(Damaged, UnknownEvent):
        if event.kind not in KINDS or KINDS[event.kind] in EXCUSING_KINDS:
            headline = "an event that cannot be read may explain what was found"
            yield Doubt(UNREAD_EXCUSE, Reason(UNREAD_EXCUSE, headline, event.says), voids=(ALL,))
            return
