"""Replicas differ: a target promises `identical_replicas`, but its nodes still hold different data after the whole `--final-wait`.

The nodes' dumps are compared after all faults were healed and the load has ended. The anomaly `replicas-differ` rules out no consistency
model. The verdict is `unknown` if the replicas could not be compared, were still changing, or a fault remained. A target without the
promise always passes, except in a row of an assessment: there, a replica of a built-in system must not be stuck after the failure.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from splitbrain.harness.check.final_reads.differing_replicas import describe_differing_replicas
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.row_events import REPLICAS_REMAIN_EVENT
from splitbrain.harness.core.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({"load"})
REPLICAS_DIFFER = "replicas-differ"
MEANS = {REPLICAS_DIFFER: "nodes still hold different data, although they should have converged"}
MIN_UNCHANGED_S = 2.0  # a difference that changed more recently may be a repair in progress


class ReplicasDiffer:
    """Reads the run's last comparison of the replicas, if the target promises that they end up identical."""

    name: ClassVar[str] = REPLICAS_DIFFER

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly for all lasting differences."""
        latest = {event.get("event"): event for event in context.events}
        if REPLICAS_REMAIN_EVENT in latest:
            return _judge_stuck_replicas(latest[REPLICAS_REMAIN_EVENT])
        if "identical-replicas" not in latest or context.unfinished:  # an unfinished run is unknown for its own reason
            return Verdict(True)
        comparison = latest.get("convergence", {})
        difference = describe_differing_replicas(comparison)
        if not difference:
            return _judge_without_difference(comparison)
        heals = [op for op in history.of_nemesis() if op.f == "heal"]
        if heals and heals[-1].type != OK:
            return Verdict.unknown("replicas-unsettled", "replicas differ, but not all faults could be healed", difference)
        if "interrupted" in latest:
            return Verdict.unknown("replicas-unsettled", "replicas differ, but an interrupted run does not wait for them", difference)
        unchanged_s = comparison.get("unchanged_s", 0.0)
        if unchanged_s < MIN_UNCHANGED_S:
            headline = "replicas differ, but may still have been catching up"
            return Verdict.unknown("replicas-unsettled", headline, difference, "give them more time with --final-wait SECONDS")
        return _report_difference(comparison, "replicas still differ, although the target promises identical ones")


def _judge_stuck_replicas(comparison: Mapping[str, Any]) -> Verdict:
    """Return the verdict on a difference that has outlasted the wait at the end of a row."""
    if comparison["may_be_busy"]:
        headline = "replicas differ, but may have been busy with the system's other data"
        hint = "give them more time with --final-wait SECONDS, or test a copy: --compose FILE"
        return Verdict.unknown("replicas-unsettled", headline, describe_differing_replicas(comparison), hint)
    return _report_difference(comparison, "replicas still differ, although they had the time to catch up")


def _report_difference(comparison: Mapping[str, Any], headline: str) -> Verdict:
    detail = f"{describe_differing_replicas(comparison)}, unchanged for {comparison['unchanged_s']:.0f} s"
    witness = {name: comparison[name] for name in ("still", "still_keys", "examples", "unchanged_s")}
    anomaly = Anomaly(REPLICAS_DIFFER, detail, witness=witness)
    return Verdict(False, anomalies=[anomaly], counts={REPLICAS_DIFFER: 1}, reasons=[Reason(REPLICAS_DIFFER, headline, detail)])


def _judge_without_difference(comparison: Mapping[str, Any]) -> Verdict:
    """Return a valid verdict only if the comparison could have found a difference."""
    headline = "the target promises identical replicas, but they could not be compared"
    if not comparison:
        return Verdict.unknown("replicas-not-compared", headline, "that needs a client with dump(prefix), and is not done by URL")
    if comparison["silent"]:
        return Verdict.unknown("replicas-not-compared", headline, "; ".join(f"{node}: {why}" for node, why in comparison["silent"].items()))
    if not comparison["keys"]:
        return Verdict.unknown("replicas-not-compared", headline, "every node's dump was empty")
    return Verdict(True)
