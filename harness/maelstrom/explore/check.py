"""Checks one explored order (a simulated execution, see `order.py`) for protocol violations, and with the workload's checkers.

The checkers run in this process, because producing a full verdict takes longer than playing an order. Nodes that gossip on timers get real
time to converge before data counts as lost.
"""

from __future__ import annotations

import time
from typing import NamedTuple

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import WITNESS_REJECTED, check_and_verify
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.history.history import History
from splitbrain.harness.maelstrom.explore.simulation import Execution, Simulation

FIRST_PAUSE_S = 0.05


class Finding(NamedTuple):
    """An anomaly's type and description."""

    type: str
    says: str


def check_order(simulation: Simulation, execution: Execution) -> Finding | None:
    """Return the first protocol violation or anomaly of an execution, or None. If a checker gives up, set the simulation's `undecided`."""
    simulation.undecided, simulation.is_rejected = "", False
    if execution.says:
        _, kind, description = execution.says[0]
        return Finding(kind, description)
    context = CheckContext(expected=simulation.workload.context.consistency, nodes=simulation.names, phases=execution.phases)
    for spec in simulation.workload.judges():
        # Checkers that only inform cannot produce a finding.
        if not spec.informs:
            verdict = check_and_verify(find("checkers", spec.name)(**spec.options), History(execution.ops), context)
            if verdict.valid is False:
                return Finding(verdict.anomalies[0].type, verdict.anomalies[0].message) if verdict.anomalies else Finding("invalid", "")
            # Record why the verdict is unknown, but do not overwrite the news that a witness was rejected.
            if verdict.valid is not True and not simulation.is_rejected:
                simulation.is_rejected = any(reason.code == WITNESS_REJECTED for reason in verdict.reasons)
                simulation.undecided = verdict.reason or f"{spec.name} gave no verdict"
    return None


def play_and_check(simulation: Simulation, settle_s: float) -> tuple[Execution, Finding | None]:
    """Play an order and check it.

    If data is missing at the end, give nodes with timers up to `settle_s` of real time, repeating the final reads with growing pauses.
    """
    execution = simulation.play()
    finding = check_order(simulation, execution)
    deadline, pause_s = time.monotonic() + settle_s, FIRST_PAUSE_S
    while (
        finding is not None and not execution.says and simulation.is_eventually_consistent and simulation.let_timers_run(deadline, pause_s)
    ):
        pause_s *= 2
        simulation.run_final_reads()
        finding = check_order(simulation, execution)
    return execution, finding
