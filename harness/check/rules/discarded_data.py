"""Voids the violations that follow a loss of data for which the cluster, not the system, is responsible.

Kubernetes discards an emptyDir with its pod, and a container's own files whenever it restarts. No system promises to keep data whose disk
is taken away, and a member that returns empty can break any guarantee of the others. So from the first `data-discarded` event on, anomalies
prove nothing. One that was complete before it still does. The same holds for some changes of the nodes: see `node_changes.py`.

Likewise, a target may report that the system's own settings made it drop the run's data (the figure `explains_loss`). When that began is
unknown, so no anomaly proves anything. Only what needs none of the run's data still counts, such as a crash or an unready node.
"""

from __future__ import annotations

import math
from collections.abc import Iterator

from splitbrain.harness.check.jobs.evidence import SEEN_WITHOUT_CLIENTS, Evidence
from splitbrain.harness.check.timeline.node_changes import find_unfair_change
from splitbrain.harness.core.events.cluster import Figures
from splitbrain.harness.core.events.exits import DataDiscarded
from splitbrain.harness.core.op import INVOKE
from splitbrain.harness.core.verdicts.checker_rulings import list_violations
from splitbrain.harness.core.verdicts.rulings import Doubt, Scope
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

DATA_DISCARDED, NODES_CHANGED = "data-discarded", "nodes-changed"
ABOUT_THE_PROJECT = ("stays-down", "applied-change")  # these checks judge a project's files, which no loss of data excuses
NEEDING_NO_DATA = (*SEEN_WITHOUT_CLIENTS, *ABOUT_THE_PROJECT, "not-recovered")
REPORT_DELAY_NS = 3_000_000_000  # the kubelet may restart a container this long before the run hears of it


def doubt_dropped_data(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each invalid checker that needs the run's data, if the system's own settings made it drop some."""
    drop = next((event for event in evidence.events.select(Figures) if event.figures.get("explains_loss")), None)
    if drop is None:
        return
    cause = f"{drop.node} {drop.figures['warning']}"
    for name, verdict in evidence.verdicts.items():
        if verdict.valid is False and name not in NEEDING_NO_DATA:
            reason = Reason(DATA_DISCARDED, f"what was found ({_name_violations(verdict)}) proves nothing", cause)
            yield Doubt(DATA_DISCARDED, reason, voids=(Scope(name),))


def doubt_after_change(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each checker that has found violations only after an unfair change of the nodes."""
    change = find_unfair_change(evidence.events)
    if change is None:
        return
    for name, verdict in _list_later_verdicts(evidence, change.time):
        headline = f"a change of the nodes may explain what was found later ({_name_violations(verdict)})"
        detail = f"at {change.time / 1e9:.1f} s, {change.says}"
        yield Doubt(NODES_CHANGED, Reason(NODES_CHANGED, headline, detail, change.hint), voids=(Scope(name),))


def doubt_after_discard(evidence: Evidence) -> Iterator[Doubt]:
    """Yield a doubt for each checker that has found violations only after the cluster discarded data."""
    discard = evidence.events.first(DataDiscarded)
    if discard is None:
        return
    for name, verdict in _list_later_verdicts(evidence, discard.time):
        reason = Reason(
            DATA_DISCARDED,
            f"the cluster discarded data, which may explain what was found later ({_name_violations(verdict)})",
            f"{discard.says} (at {discard.time / 1e9:.1f} s)",
            "put the data on a persistent volume, or use no fault that ends a container",
        )
        yield Doubt(DATA_DISCARDED, reason, voids=(Scope(name),))


def _list_later_verdicts(evidence: Evidence, time: int) -> Iterator[tuple[str, Verdict]]:
    """Yield the invalid verdicts that have no violation from before this time, with their checkers' names."""
    for name, verdict in evidence.verdicts.items():
        if verdict.valid is not False or name in ABOUT_THE_PROJECT:
            continue
        if all(_find_end(anomaly, evidence.case.history) >= time for anomaly in list_violations(verdict)):
            yield name, verdict


def _name_violations(verdict: Verdict) -> str:
    return ", ".join(verdict.broken or verdict.counts) or "a violation"


def _find_end(anomaly: Anomaly, history: History) -> float:
    """Return a time by which the anomaly was certainly complete, allowing for the delay of reports, or infinity."""
    if not anomaly.ops:  # such as an exit, which is recorded before the loss that it causes
        time = anomaly.witness.get("time")
        return time if isinstance(time, int) else math.inf
    return max(_find_completion_time(history, index) for index in anomaly.ops) + REPORT_DELAY_NS


def _find_completion_time(history: History, index: int) -> float:
    op = history.ops[index]
    if op.type != INVOKE:
        return op.time
    later = (history.ops[position] for position in range(index + 1, len(history)))
    return next((each.time for each in later if each.process == op.process), math.inf)
