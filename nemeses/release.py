"""Release: messages that a `hold` keeps back are delivered on some links, while the others stay held.

Breaks        what `hold` does, in an order that the schedule chooses.
Kinds         mode = "step": the nodes take turns, first the one that has waited longest. It ends as soon as one of them becomes primary, so
              that the winner's first messages stay held. The line's name then stands for the winner, or else for the node that spoke
              first. "almost": one turn fewer than the run's shortest election has taken, so that the deciding answer stays held, with or
              without a pre-vote; one turn if none was seen. "flow": the links carry everything until `limit`.
Mechanism     the queues of `hold`. A message is a *burst*: what a node sends on a link without a pause of 3 ms. Nothing is parsed.
Proof         the bursts that were waiting and were delivered, which the report draws; this also counts as exercised.
Undone by     itself: the links are held again when its operation completes.
Cannot reach  links that no `hold` covers. A burst may be a heartbeat, or several messages that TCP has joined. Each turn asks the target
              for its primary; if that takes over 0.2 s, the turns go on, and a winner's first messages may pass.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing
from random import Random
from typing import Any, ClassVar

import msgspec

from splitbrain.harness.core.nemesis.fault import Fault, Outcome, View
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.core.protocols.fault_backend import HOLD_EFFECT, FaultPlane, PlaneDefaults
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.core.protocols.optional import with_defaults
from splitbrain.harness.core.records.conditions import FaultCondition, Progress
from splitbrain.harness.core.settings.options import Option
from splitbrain.nemeses.shared.link_quality import affected_pairs
from splitbrain.nemeses.shared.partition_shapes import one_way
from splitbrain.nemeses.shared.stepping import STABLE_TURNS, Claims, Stepper

MODES = ("step", "almost", "flow")
MIN_ELECTION_TURNS = 2  # a request and an answer; a shorter election had begun earlier


class Release(Fault):
    """Deliver held messages."""

    name: ClassVar[str] = "release"
    effect: ClassVar[str] = HOLD_EFFECT
    consequences: ClassVar = (Consequence.ISOLATES_NODE,)
    impact: ClassVar = Impact()
    provokes: ClassVar[tuple[FaultCondition, ...]] = (Progress(),)
    title: ClassVar[str] = "held messages are delivered on some links, turn by turn or all at once"
    options: ClassVar = {
        "direction": Option(
            "among", "the links between the selected nodes, or what they receive (in), send (out), or both", ("among", "both", "in", "out")
        ),
        "mode": Option("step", "in turns until a node becomes primary, until just before that, or all as it comes", MODES),
        "turns": Option(0, f"with `step`: the most turns; 0: any number, or {STABLE_TURNS} if a receiver stays primary", bounds=(0, 1000)),
        "bursts": Option(0, "the most bursts that each link delivers at a time; 0 means all that wait", bounds=(0, 1000)),
        "gap": Option("0s", "the pause after each delivery", bounds=(0, 60), is_time=True),
        "limit": Option("2s", "the longest that it lasts", bounds=(0, 86_400), is_time=True),
    }
    instant: ClassVar[bool] = True

    def __init__(self) -> None:
        self._election_turns: set[int] = set()  # how many the run's elections have taken

    def count_extra_seconds(self, params: Mapping[str, Any], view: View) -> float:
        """Return the longest that it lasts."""
        return float(params["limit"] + params["gap"])

    def draw(self, rng: Random, nodes: Sequence[str], failover_s: float) -> tuple[Any, dict[str, Any]]:
        """Let a majority elect a primary."""
        return "majority", {}

    async def inject(self, plane: FaultPlane, token: str, targets: Sequence[str], params: Mapping[str, Any], view: View) -> Outcome:
        """Deliver what waits on the links, and what comes meanwhile."""
        is_among = params["direction"] == "among"
        links = one_way(targets, targets) if is_among else affected_pairs(targets, {**params, "pairs": []}, view.nodes)
        queues: PlaneDefaults = with_defaults(plane, PlaneDefaults)
        if (await queues.list_held()).keys().isdisjoint(links):
            return Outcome("skipped", "none of its links is held; a `hold` must be in effect")
        stepper = Stepper(queues, links, params["limit"], int(params["bursts"]), params["gap"])
        view.report_under_way(())
        elected = ""
        if params["mode"] == "flow":
            await stepper.flow()
        else:
            is_almost = params["mode"] == "almost"
            turns = min(self._election_turns, default=MIN_ELECTION_TURNS) - 1 if is_almost else int(params["turns"])
            with closing(Claims(view.primaries, view.claim_ranks())) as claims:
                elected = await stepper.step(claims, turns)
        if elected and stepper.exchange_turns >= MIN_ELECTION_TURNS:
            self._election_turns.add(stepper.exchange_turns)
        if not stepper.steps:
            return Outcome("skipped", "no message came on its links")
        evidence = {"mechanism": "the queues of the hold", "in_place": True, "exercised": True, "steps": msgspec.to_builtins(stepper.steps)}
        if params["mode"] != "flow":
            evidence |= {"elected": elected, "chosen": [elected or stepper.steps[0].src]}
            evidence["replay"] = {"limit": stepper.measure_elapsed_s()}  # a replay's next line begins at its time, and not after this one
        return Outcome("injected", evidence=evidence)

    async def heal(self, plane: FaultPlane, token: str) -> Outcome:
        """Do nothing: the hold is a fault of its own."""
        return Outcome("healed", evidence={"exercised": False, "in_place": True})
