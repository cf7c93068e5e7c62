"""Replicas differ: a target promises `identical_replicas`, but its nodes still hold different data after the whole `--final-wait`.

The nodes' dumps are compared after all faults were healed and the load has ended. The anomaly `replicas-differ` rules out no consistency
model. The verdict is `unknown` if the replicas could not be compared, were still changing, or a fault remained. A target without the
promise always passes, except in a row of an assessment: there, a replica of a built-in system must not be stuck after the failure.
"""

from __future__ import annotations

from typing import Any, ClassVar

import msgspec

from splitbrain.harness.check.final_reads.differing_replicas import describe_differing_replicas
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.replicas import ConvergenceResult, IdenticalReplicasPromised, ReplicasCompared, ReplicasRemainApart
from splitbrain.harness.core.events.run import Interrupted
from splitbrain.harness.core.op import OK
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History

RUNS = frozenset({"load"})
REPLICAS_DIFFER = "replicas-differ"
MEANS = {REPLICAS_DIFFER: "nodes still hold different data, although they should have converged"}
NOT_COMPARED = "the target promises identical replicas, but they could not be compared"
MIN_UNCHANGED_S = 2.0  # a difference that changed more recently may be a repair in progress


class ReplicasDiffer:
    """Reads the run's last comparison of the replicas, if the target promises that they end up identical."""

    name: ClassVar[str] = REPLICAS_DIFFER

    def __init__(self, **options: Any) -> None:
        self.options = options

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict, with one anomaly for all lasting differences."""
        events = context.log
        if remaining := events.last(ReplicasRemainApart):
            return _judge_stuck_replicas(remaining)
        if not events.has(IdenticalReplicasPromised) or context.unfinished:  # an unfinished run is unknown for its own reason
            return Verdict(True)
        compared = events.last(ReplicasCompared)
        if compared is None:
            return Verdict.unknown("replicas-not-compared", NOT_COMPARED, "that needs a client with dump(prefix), and is not done by URL")
        comparison = compared.result
        difference = describe_differing_replicas(comparison.to_dict())
        if not difference:
            return _judge_without_difference(comparison)
        heals = [op for op in history.of_nemesis() if op.f == "heal"]
        if heals and heals[-1].type != OK:
            return Verdict.unknown("replicas-unsettled", "replicas differ, but not all faults could be healed", difference)
        if events.has(Interrupted):
            return Verdict.unknown("replicas-unsettled", "replicas differ, but an interrupted run does not wait for them", difference)
        if comparison.unchanged_s < MIN_UNCHANGED_S:
            headline = "replicas differ, but may still have been catching up"
            return Verdict.unknown("replicas-unsettled", headline, difference, "give them more time with --final-wait SECONDS")
        return _report_difference(comparison, "replicas still differ, although the target promises identical ones")


def _judge_stuck_replicas(remaining: ReplicasRemainApart) -> Verdict:
    """Return the verdict on a difference that has outlasted the wait at the end of a row."""
    comparison = remaining.result
    if remaining.may_be_busy:
        headline = "replicas differ, but may have been busy with the system's other data"
        hint = "give them more time with --final-wait SECONDS, or test a copy: --compose FILE"
        return Verdict.unknown("replicas-unsettled", headline, describe_differing_replicas(comparison.to_dict()), hint)
    return _report_difference(comparison, "replicas still differ, although they had the time to catch up")


def _report_difference(comparison: ConvergenceResult, headline: str) -> Verdict:
    detail = f"{describe_differing_replicas(comparison.to_dict())}, unchanged for {comparison.unchanged_s:.0f} s"
    witness = {
        "still": comparison.still,
        "still_keys": comparison.still_keys,
        "examples": msgspec.to_builtins(comparison.examples),
        "unchanged_s": comparison.unchanged_s,
    }
    anomaly = Anomaly(REPLICAS_DIFFER, detail, witness=witness)
    return Verdict(False, anomalies=[anomaly], counts={REPLICAS_DIFFER: 1}, reasons=[Reason(REPLICAS_DIFFER, headline, detail)])


def _judge_without_difference(comparison: ConvergenceResult) -> Verdict:
    """Return a valid verdict only if the comparison could have found a difference."""
    if comparison.silent:
        return Verdict.unknown(
            "replicas-not-compared", NOT_COMPARED, "; ".join(f"{node}: {why}" for node, why in comparison.silent.items())
        )
    if not comparison.keys:
        return Verdict.unknown("replicas-not-compared", NOT_COMPARED, "every node's dump was empty")
    return Verdict(True)
