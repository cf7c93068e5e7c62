"""Compose down: a whole project is taken down and brought up again, as by `docker compose down` and `docker compose up`.

Breaks        data outside named volumes and bind mounts, volumes at the wrong path, remembered addresses, jobs that fail a second time.
Kinds         By default it hits all containers of the project, whatever `target` selects; `for` is the time between `down` and `up`.
              With `apply`, there is no `down`: `up` applies the override of --apply, and replaces only the containers that it changes. The
              override's steps before `up` begin the fault. That works once for each copy.
Mechanism     Compose stops the containers. They are removed, with each volume that the original would not get back: anonymous ones, those
              of an image's VOLUME, and those that the copy has added. Each network without a fixed subnet gets another, unless it is
              external. Compose then starts new containers, and repeats the jobs.
Proof         the Engine has removed each container. Exercised: the same.
Undone by     `up`. No heal starts what that leaves down. Erased data stays erased.
Cannot reach  anything but a copy; an image's tag that has moved. It is skipped while another fault is active. Afterwards, the volumes
              that were replaced are on no disk that can fail.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from random import Random
from typing import Any, ClassVar

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.addresses import MOVING_ADDRESSES
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import FaultPlane
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.recreation import RECREATION_EFFECT, STEP_LIMIT_S
from splitbrain.harness.core.records.conditions import FaultCondition, Recovery
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.outcomes import proved, undone


class ComposeDown(Fault):
    """Remove all containers of a project, and create them again when the fault ends."""

    name: ClassVar[str] = "compose_down"
    effect: ClassVar[str] = RECREATION_EFFECT
    consequences: ClassVar = (Consequence.REPLACES_NODE, Consequence.ENDS_PROCESS)
    impact: ClassVar = Impact(state="down", crashes=True, disk="removed")
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Recovery(),)
    title: ClassVar[str] = "`docker compose down`, and `up` when the fault ends (only on a copy)"
    options: ClassVar = {
        "apply": Option(False, "instead of `down`, let `up` apply the override of --apply"),
        "with_stopped": Option(False, "begin while another fault keeps nodes stopped, and keep them down until `up`"),
    }
    everywhere: ClassVar[bool] = True
    extra_heal_s: ClassVar[float] = 3 * STEP_LIMIT_S  # for `up`, the jobs and the set-up

    def get_impact(self, params: Mapping[str, Any]) -> Impact | None:
        """Return the impact. Which containers an override replaces, and when, is up to Compose."""
        return Impact(crashes=True, is_staggered=True) if params.get("apply") else super().get_impact(params)

    def needs(self, params: Mapping[str, Any]) -> list[str]:
        """Return that the clients must follow the nodes, which may swap their addresses."""
        return [MOVING_ADDRESSES]

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that the services may take to stop, one after the other."""
        return STEP_LIMIT_S

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Choose all nodes."""
        return "all", {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Take the project down, or begin to apply the override."""
        cluster = view.running.cluster if view.running is not None else None
        if cluster is None or cluster.recreator is None:
            return Outcome("skipped", "it needs a copy of a Compose project: --compose FILE")
        if params.get("with_stopped"):
            if not (stopped := sorted(view.stopped())):
                return Outcome("skipped", "no other fault keeps a node stopped")
            await plane.kill(token, stopped)  # the other fault's heal then leaves them down
        elif active := await plane.traces():
            return Outcome("skipped", f"it would end another fault early: {active[0]}")
        if not params.get("apply"):
            return await proved(plane, token, await cluster.recreator.take_down(token))
        if cluster.applier is None:
            return Outcome("skipped", "it needs an override: --apply FILE")
        return await proved(plane, token, await cluster.applier.begin(token))

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Bring the project up."""
        return await undone(plane, token)
