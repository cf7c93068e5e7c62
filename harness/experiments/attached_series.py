"""Guards a series of runs (`search`, `shrink`) on containers or pods that Splitbrain has not started.

Such a cluster is not created anew for each run. Damage would accumulate, and a later run would be blamed for what an earlier one broke. So
the runs are made one at a time, each after `admit_run`, and `await_recovery` ends the series unless the cluster is as healthy as before.

Each run passes its own faults through the gate. But it cannot ask, so the series ends if a fault that the user has named becomes dangerous
only after the first inspection.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import LostError, SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.events.cluster import NotRemoved, RestartedUnasked
from splitbrain.harness.core.events.node_names import read_node_labels
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.nemesis.fault_gate import Clearance, judge_faults, load_faults
from splitbrain.harness.core.util.formatting import escape_line
from splitbrain.harness.run.planning.setup import add_plan_hazards
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import Plan

RECOVERY_POLL_S = 1.0


class NotRecoveredError(LostError):
    """An attached cluster is still unhealthy after a run of a series: exit 2."""


class ClusterState(NamedTuple):
    """The result of one inspection of an attached cluster.

    running   the names of its running containers; empty for pods, whose names may change
    trouble   why the system is unhealthy or does not answer; "" if it is healthy, or if its target cannot tell
    hazards   what faults could destroy there
    risk      what a run's writes put at risk; it needs the user's consent
    """

    running: frozenset[str] = frozenset()
    trouble: str = ""
    hazards: Hazards = Hazards()
    risk: str = ""


def refuse_parallel_runs(plan: Plan, jobs: int, scheduler: str) -> None:
    """Raise UsageError if the options would make several runs at once on the plan's containers or pods, or make them elsewhere."""
    if jobs <= 1 and not scheduler:
        return
    where, shared = ("pods", "a namespace") if plan.namespace else ("attached containers", "containers")
    message = f"runs on {where} are made on this machine, one run at a time, because runs cannot share {shared}"
    raise UsageError(message, way_out=f"leave out {'--scheduler' if scheduler else '--jobs'}")


class AttachedSeries:
    """The guard of one series. `open_attached_series` in `series_admission.py` creates it, and asks for consent.

    inspect     inspects the cluster without changing it
    state       the latest inspection; the first one must have found the cluster healthy
    named       the faults that the user has asked for by name
    accepts_any_risk  the user has given --yes; otherwise only the risk of the first inspection has been accepted
    limit_s     how long the cluster may take to recover after a run
    """

    def __init__(
        self, inspect: Callable[[], ClusterState], state: ClusterState, named: Collection[str], accepts_any_risk: bool, limit_s: float
    ) -> None:
        self.inspect, self.first, self.state = inspect, state, state
        self.named, self.accepts_any_risk, self.limit_s = frozenset(named), accepts_any_risk, limit_s

    @property
    def confirmed(self) -> bool:
        """Whether the runs get --yes. They cannot ask, and the user has agreed before the first one."""
        return self.accepts_any_risk or bool(self.first.risk)

    def judge(self, plan: Plan, state: ClusterState) -> Clearance:
        """Return what the gate decides for runs of this plan, on a cluster in this state."""
        hazards = add_plan_hazards(plan, state.hazards)
        return judge_faults(load_faults(plan.own_faults), hazards, self.named)

    def admit_run(self, plan: Plan) -> None:
        """Raise SplitbrainError unless this run may be made now."""
        if self.state.risk not in ("", self.first.risk) and not self.accepts_any_risk:
            raise UsageError(f"{self.state.risk}, and this was not confirmed", way_out="repeat the command, which then asks")
        warned = self.judge(plan, self.first).dangerous
        for fault, harm in self.judge(plan, self.state).dangerous.items():
            if fault not in warned:
                raise SetupError(f"{fault} could now destroy existing data: {harm}", way_out="repeat the command to inject it anyway")

    def await_recovery(self, run: str, folder: Path | None, say: Callable[[str], None]) -> None:
        """Wait until the cluster is healthy after a run. Raise NotRecoveredError if it is not.

        `run` names the run for the user, and `folder` is the run's folder, if it has one.
        """
        # The run has already waited for these nodes.
        problem = _read_damage(folder) if folder is not None else ""
        if not problem:
            problem = self._poll(say)
        if problem:
            hint = "repair it (`splitbrain look` shows its state, and `splitbrain heal` undoes leftover faults), then repeat the command"
            raise NotRecoveredError(f"the cluster has not recovered from {run}: {problem}", "no further run was started", hint)

    def _poll(self, say: Callable[[str], None]) -> str:
        """Inspect the cluster until it is healthy or the time is up. Return what is still wrong, or ""."""
        deadline = time.monotonic() + self.limit_s
        problem = self._find_problem()
        if problem:
            say(escape_line(f"waiting up to {self.limit_s:.0f} s for the cluster to recover: {problem}"))
        while problem and time.monotonic() < deadline:
            time.sleep(RECOVERY_POLL_S)
            problem = self._find_problem()
        return problem

    def _find_problem(self) -> str:
        try:
            state = self.inspect()
        except SplitbrainError as error:
            return error.seen
        if stopped := sorted(self.first.running - state.running):
            return f"{', '.join(stopped)} {'is' if len(stopped) == 1 else 'are'} not running"
        if not state.trouble:  # an unhealthy system may show only a part of its data
            self.state = state
        return state.trouble


def _read_damage(folder: Path) -> str:
    """Return what a run says it could not restore: nodes that do not serve again, unasked restarts, and faults or data that are left."""
    events = read_events(folder / "events.jsonl")
    labels = read_node_labels(events)
    problems = []
    for event in events:
        match event:
            case NotRecovered():
                problems.append(f"{labels.get(event.node, event.node)} does not serve again ({event.says})")
            case RestartedUnasked():
                problems.append(f"{event.container} {event.problem}")
            case NotRemoved():
                problems.append(" ".join(event.says.split()))
    return "; ".join(problems)
