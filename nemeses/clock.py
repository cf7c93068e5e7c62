"""Clock faults: a node's service sees a wall clock that is wrong.

Breaks        whatever relies on wall time: leases, TTLs, last-write-wins, time-based ids. Monotonic time stays true.
Kinds         bump (a fixed offset), drift (a wrong rate), strobe (an offset that switches on and off), reset (ends all clock faults on the
              selected nodes). With back_after, a bump ends after that time, and the rest of `for` is its aftermath.
Mechanism     the vDSO of the live process is patched; the host's clock is never touched, except by `real = true` on ssh hosts (bump only).
Proof         the process's own clock code, run in a child of the agent, shows the time asked for, within 50 ms. Exercised: it still did at
              the end. With back_after, the target also asks the server for its time, and the fault is skipped if that has not moved.
Undone by     heal, reset, the run's end, the harness's death, the agent's death. A node that restarts during the fault is patched again.
Cannot reach  raw system calls, Linux timers, file timestamps. A wait for an absolute deadline can overrun by a positive offset, so such
              stalls may be artefacts (safety verdicts still hold); random offsets stay below a few seconds.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, Running, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import ClockChange, FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import proved, undone
from splitbrain.nemeses.shared.server_clock import Lead, has_ignored_bump, measure_lead

SHAPES = ("bump", "drift", "strobe", "reset")
NOT_FOLLOWED = "the time that its server reports did not follow the step, as when a program reads the clock by a raw system call"
AMPLITUDE_S = (0.3, 3.0)  # last-write-wins loses writes if the offset exceeds an operation's duration; large offsets stall waits


class Clock(Fault):
    """Skew wall clocks."""

    name: ClassVar[str] = "clock"
    effect: ClassVar[str] = "clock"
    consequences: ClassVar = (Consequence.SKEWS_CLOCK, Consequence.ISOLATES_NODE)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "a service's wall clock is skewed: bump, drift, strobe, reset"
    options: ClassVar = {
        "shape": Option("bump", "how the clock is wrong", SHAPES),
        "offset": Option("1s", "offset of a bump", bounds=(-1e9, 1e9), is_time=True),
        "rate": Option(1.5, "speed of a drifting clock; 1 is correct", bounds=(0, 1000)),
        "amplitude": Option("1s", "offset of a strobe while it is on", bounds=(-1e9, 1e9), is_time=True),
        "period": Option("400ms", "period of a strobe", bounds=(0.002, 86400), is_time=True),
        "back_after": Option(0.0, "time after which a bump jumps back; 0: when the fault ends", bounds=(0, 86400), is_time=True),
        "real": Option(False, "bump the system clock of an ssh host"),
    }
    long: ClassVar[bool] = True  # random schedules let it last long, so that other faults overlap it

    def __init__(self) -> None:
        self._active_faults: dict[str, list[str]] = {}  # fault id -> its nodes, so that a reset can end it
        self._steps: dict[str, Outcome] = {}  # fault id -> the outcome of its jump back

    def nonsense(self, params: Mapping[str, Any]) -> str:
        """Return an error message if the parameters would not change the clock, otherwise ""."""
        if params.get("back_after") and params["shape"] != "bump":
            return f"back_after is for a bump, not for a {params['shape']}"
        key, neutral = {"bump": ("offset", 0), "drift": ("rate", 1), "strobe": ("amplitude", 0)}.get(params["shape"], ("shape", ""))
        return f"{key} = {params[key]} does not change the clock" if params[key] == neutral else ""

    def needs(self, params: Mapping[str, Any]) -> list[str]:
        """Return what these parameters need from the cluster besides `effect`."""
        return ["clock:real"] if params.get("real") is True else []

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the time for which the injection waits before it jumps back."""
        return float(params.get("back_after", 0))

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose a skew of at most a few seconds, and only some of the nodes, because disagreement breaks more than a common error."""
        low, high = (math.log(limit) for limit in AMPLITUDE_S)
        amplitude = round(math.exp(rng.uniform(low, high)) * rng.choice([-1, 1]), 3)
        target = rng.choice(["one", "one", "primary-or-one", "minority", "majority"])
        shape = rng.choice(["bump", "bump", "drift", "strobe"])
        if shape == "bump":
            return target, {"shape": shape, "offset": amplitude}
        if shape == "drift":
            return target, {"shape": shape, "rate": rng.choice([0.5, 0.8, 1.25, 1.5, 2.0])}
        return target, {"shape": shape, "amplitude": amplitude, "period": round(rng.uniform(0.1, 1.0), 2)}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Change the selected nodes' clocks. A node without processes is patched when it starts during the fault."""
        if params["shape"] == "reset":
            return await self._reset(plane, targets)
        if params.get("back_after"):
            return await self._step(plane, token, targets, params, view.running)
        return await self._skew(plane, token, targets, params)

    async def _step(
        self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], running: Running | None
    ) -> Outcome:
        """Bump the clocks, confirm that the servers see it, and set them back."""
        before = await _measure_leads(running, targets)
        outcome = await self._skew(plane, token, targets, params)
        if outcome.result == "failed":
            return Outcome("skipped", outcome.why, {**outcome.evidence, "impossible": True, "lacking": True})
        if outcome.result != "injected":
            return outcome
        after, _ = await asyncio.gather(_measure_leads(running, targets), asyncio.sleep(params["back_after"]))
        back = await self.heal(plane, token)
        if back.result != "healed":
            return back
        if any(has_ignored_bump(before[node], after[node], params["offset"]) for node in targets):
            return Outcome("skipped", NOT_FOLLOWED, {"impossible": True})
        self._steps[token] = back
        confirmed = [node for node in targets if before[node] and after[node]]
        return Outcome("injected", evidence={**outcome.evidence, "ended": True, "confirmed_by_server": confirmed})

    async def _skew(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any]) -> Outcome:
        change = _clock_change(params)
        if change.real and params["shape"] != "bump":
            return Outcome("failed", f"a machine's system clock can only be bumped, not {params['shape']}")
        evidence = await plane.skew(token, dict.fromkeys(targets, change))
        down = [node for node, report in evidence.get("nodes", {}).items() if not report["pids"] and not change.real]
        # Nodes that are down cannot be verified. The fault counts as injected if it is verified on all others.
        if down and len(down) < len(targets) and all(report["in_place"] for node, report in evidence["nodes"].items() if node not in down):
            evidence = {**evidence, "in_place": True, "left_out": down}
        if down and len(down) == len(targets):
            await plane.undo(token)
            return Outcome("skipped", f"{', '.join(down)} had no running process: already down", evidence)
        outcome = await proved(plane, token, evidence)
        if outcome.result == "injected":
            self._active_faults[token] = list(targets)
        return outcome

    async def _reset(self, plane: FaultPlane, targets: Sequence[str]) -> Outcome:
        """End every clock fault that affects one of the selected nodes."""
        fault_ids = [token for token, nodes in self._active_faults.items() if set(nodes) & set(targets)]
        if not fault_ids:
            return Outcome("skipped", "none of these nodes has a skewed clock")
        evidences = {token: (await self.heal(plane, token)).evidence for token in fault_ids}
        exercised = any(evidence["exercised"] for evidence in evidences.values())
        in_place = all(evidence["in_place"] for evidence in evidences.values())
        evidence = {"mechanism": "heal", "in_place": in_place, "exercised": exercised, "tokens": evidences}
        return Outcome("injected" if in_place else "failed", "" if in_place else "a clock is still skewed", evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Restore the true time, unless another fault still changes the clock."""
        self._active_faults.pop(token, None)
        return self._steps.pop(token, None) or await undone(plane, token)


async def _measure_leads(running: Running | None, nodes: Sequence[str]) -> Mapping[str, Lead | None]:
    if running is None:
        return dict.fromkeys(nodes)
    return dict(zip(nodes, await asyncio.gather(*(measure_lead(running, node) for node in nodes)), strict=True))


def _clock_change(params: Mapping[str, Any]) -> ClockChange:
    real = bool(params.get("real"))
    if params["shape"] == "bump":
        return ClockChange(offset_ns=round(params["offset"] * 1e9), real=real)
    if params["shape"] == "drift":
        return ClockChange(rate=float(params["rate"]), real=real)
    return ClockChange(strobe_ns=round(params["amplitude"] * 1e9), strobe_period_ns=round(params["period"] * 1e9), real=real)
