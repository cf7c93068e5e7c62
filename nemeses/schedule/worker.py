"""Executes nemesis operations: it resolves the node selector, injects or heals the fault, and returns the evidence.

A nemesis operation is recorded like a client's: ok means injected and verified, fail means skipped or failed (with the reason), and info
means unknown. Ending a fault is also an operation, `heal`, whose value refers to the injection by its index. Randomness depends only on the
seed, the line and the repetition, so concurrent faults sample the same values in any order.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any

import msgspec

from splitbrain.harness.core.error_words import name_error
from splitbrain.harness.core.errors import SplitbrainError, Unsupported
from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.nemesis.fault_gate import Clearance
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import LINK_EFFECTS, FaultPlane
from splitbrain.harness.core.protocols.impact import IMPACT_FIELD
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.workers.interpreter import NEMESIS_TIMEOUT_S
from splitbrain.nemeses.schedule.conditions import BEGAN_FIELD, ScheduleEvent, name_stop
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from splitbrain.nemeses.schedule.parameters import combination_error, works_without_selector
from splitbrain.nemeses.schedule.point_triggers import Arrival

# Effects that need the process to run, or to be traced. At a point, the thread is released just before they are injected.
RELEASING_EFFECTS = ("clock", "command", "version", "membership", "maintenance")
RELEASING_FAULTS = ("stop", "address_change", "restart", "rolling", "host_restart")
TRANSIENT_CONSEQUENCES = (Consequence.ISOLATES_NODE, Consequence.CUTS_CLIENTS)


class NemesisWorker:
    """The worker of one nemesis thread. It injects only the faults that the gate's `clearance` permits.

    All workers of a run share two dicts. `active_faults` maps the history index of each injection that is not yet healed to its fault, and
    `nodes_by_line` maps each named line to the nodes that it affected last. `arrivals` has the point at which a line is about to inject.
    `announce` gets the events of an injection that has not completed.
    """

    blocking = False
    read_only: frozenset[str] = frozenset()
    node: str | None = None

    def __init__(
        self,
        plane: FaultPlane,
        clearance: Clearance,
        view: View,
        active_faults: dict[int, Fault],
        seed: int = 0,
        nodes_by_line: dict[str, list[str]] | None = None,
        arrivals: Mapping[int, Arrival] | None = None,
        announce: Callable[[ScheduleEvent], None] = lambda event: None,
    ) -> None:
        self._announce = announce
        self.arrivals = {} if arrivals is None else arrivals
        self.plane, self.clearance, self.active_faults, self.seed = plane, clearance, active_faults, seed
        self.nodes_by_line: dict[str, list[str]] = (
            {} if nodes_by_line is None else nodes_by_line
        )  # line name -> the nodes that it affected last
        self.view = view._replace(struck=self.nodes_by_line)
        self._repetition = 0

    @property
    def limit_s(self) -> float:
        """The timeout for one injection or heal."""
        return scale_limit(NEMESIS_TIMEOUT_S)

    def count_extra_seconds(self, op: Op) -> float:
        """Return how much longer than `limit_s` this operation may take."""
        if op.f == "heal":
            healed = self.active_faults.get(op.value["of"])
            return 0.0 if healed is None else scale_limit(healed.extra_heal_s)
        fault = self.clearance.permitted.get(op.f)
        return 0.0 if fault is None else scale_limit(fault.count_extra_seconds(op.value["params"], self.view))

    async def invoke(self, op: Op) -> Op:
        """Execute the operation, and return its completion with the evidence."""
        try:
            if op.f == "heal":
                return await self._heal(op)
            return await self._inject(op)
        except (SplitbrainError, OSError, TimeoutError) as error:  # the agent or the cluster died, so the outcome is unknown
            return _completion(op, Outcome("unknown", str(error).partition("\n")[0] or name_error(error)), op.value)

    async def _inject(self, op: Op) -> Op:
        if why := self.clearance.explain_refusal(op.f, op.value["params"]):
            return _completion(op, Outcome("skipped", why), {**op.value, "nodes": []})
        fault, request = self.clearance.permitted[op.f], op.value
        self._repetition += 1
        invoked_s = clock.monotonic()
        view = self.view._replace(rng=Random(f"{self.seed} {request['line']} {self._repetition}"))
        if (
            fault.effect.partition(":")[0] not in LINK_EFFECTS
        ):  # this is not a link fault, so nodes without their own links are eligible too
            view = view._replace(linkless=frozenset())
        else:  # the links of a stopped node can be broken too, for when it returns
            view = view._replace(stopped=frozenset)
        if op.f not in self.clearance.named and not set(fault.consequences).issubset(TRANSIENT_CONSEQUENCES):
            view = _spare_fragile_backends(view)
        arrival = self.arrivals.get(request["line"])
        if arrival is not None:
            if arrival.hit is None:
                return _completion(op, Outcome("skipped", arrival.why), {**request, "nodes": [], "missed": True})
            if "place" in arrival.record and not await self.plane.points.is_held(arrival.hit.key):
                return _completion(op, Outcome("skipped", f"{arrival.hit.node} went down while it was held"), {**request, "nodes": []})
            view, request = view._replace(hit=arrival.hit), {**request, "point": arrival.record}
            if fault.effect.partition(":")[0] in RELEASING_EFFECTS or fault.name in RELEASING_FAULTS:
                await self.plane.points.release(arrival.hit.key)
        targets = list(arrival.targets) if arrival is not None else []
        onset: dict[str, float] = {}

        def report_under_way(stopped: Sequence[str]) -> None:
            if not onset:
                onset[BEGAN_FIELD] = round(clock.monotonic() - invoked_s, 3)
                if request.get("name"):
                    self.nodes_by_line[request["name"]] = targets
                self._announce(ScheduleEvent("begins", request["line"]))
            for node in stopped:
                self._announce(ScheduleEvent(name_stop(node), request["line"]))

        view = view._replace(report_under_way=report_under_way)
        try:
            if why := combination_error(fault, request["params"]):  # checked again now that the random values are sampled
                raise NoNodesSelected(why)
            if not request["target"] and not works_without_selector(fault):
                raise NoNodesSelected("no target nodes were given")
            if request["target"] and not targets:
                targets = await resolve_selector(request["target"], view, is_episode="episode" in request)
            self.active_faults[op.index] = fault  # registered first, so that an interrupted injection can be healed
            outcome = await fault.inject(self.plane, str(op.index), targets, request["params"], view)
        except (NoNodesSelected, Unsupported) as refusal:
            outcome = Outcome("skipped", str(refusal))
        if outcome.result in ("skipped", "failed"):
            self.active_faults.pop(op.index, None)
        value = {**request, **onset, **_affected(targets, outcome.evidence)}
        if outcome.result != "skipped" and (impact := fault.get_impact(request["params"])) is not None:
            value[IMPACT_FIELD] = msgspec.to_builtins(impact)
        if (fault.instant or outcome.evidence.get("over")) and outcome.result == "injected":
            self.active_faults.pop(op.index, None)
            value["over"] = True  # already complete, so no heal follows
        if request.get("name") and outcome.result == "injected":
            named = outcome.evidence.get("added") or outcome.evidence.get("chosen")
            self.nodes_by_line[request["name"]] = named or targets or value["nodes"]
        return _completion(op, outcome, value)

    async def _heal(self, op: Op) -> Op:
        injection_index = op.value["of"]
        if injection_index == "all":
            self.active_faults.clear()
            evidence = await self.plane.heal(closing=True)
            why = "; ".join(evidence["left"])
            return _completion(op, Outcome("healed" if evidence["healed"] else "failed", why, evidence), op.value)
        fault = self.active_faults.pop(injection_index, None)
        if fault is None:
            return _completion(op, Outcome("healed", evidence={"exercised": False, "in_place": True}), op.value)
        return _completion(op, await fault.heal(self.plane, str(injection_index)), op.value)

    def retire(self) -> None:
        """Do nothing: nemesis workers are never retired."""

    async def close(self) -> None:
        """Do nothing: the cluster closes the fault backend."""
        await asyncio.sleep(0)


def _spare_fragile_backends(view: View) -> View:
    """Return a view whose size selectors skip other databases, and containers that would not restart. The survey covers neither."""
    fragile = view.cluster.fragile if view.cluster is not None else ()
    robust = [node for node in view.backends() if view.roles[node] not in fragile]
    return view._replace(backends=lambda: robust)


def _affected(targets: list[str], evidence: Mapping[str, Any]) -> dict[str, Any]:
    """Return the affected nodes and, for a link fault, pairs, for the report."""
    pairs = evidence.get("pairs")
    if isinstance(pairs, list):
        return {"nodes": targets, "pairs": [[pair["src"], pair["dst"]] for pair in pairs]}
    nodes = evidence.get("nodes")
    return {"nodes": sorted(nodes) if isinstance(nodes, dict) else targets}


def _completion(op: Op, outcome: Outcome, value: Mapping[str, Any]) -> Op:
    completion_value: dict[str, Any] = {**value, "result": outcome.result}
    if outcome.evidence:
        completion_value = {**completion_value, "mechanism": outcome.evidence.get("mechanism", ""), "evidence": outcome.evidence}
    return Op(-1, 0, op.process, outcome.op_type, op.f, completion_value, outcome.why or None)
