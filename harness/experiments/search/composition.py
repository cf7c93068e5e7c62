"""Composes new schedules step by step: first each move once, then the moves and sequences that promise the most new behaviour.

A *move* is a kind of fault with its shape and node selector, such as "kill of the primary". The moves are those that a random run of the
plan would sample; for the default, those of the schedule `mix` and of EXTRA_FAULTS. Random faults have fixed weights, so a rare one such as
a power cut of all nodes takes dozens of runs to appear, and a particular pair in a row takes hundreds.

A *step* is one use of a move in a schedule, and its *traits* are its move, its length and how it follows the previous step. To choose the
next step, one candidate per move is generated with a random length and timing. One of them is then picked at random, weighted by how well
its traits have done so far (`credit.py`).
"""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence
from random import Random
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.protocols.points import MIN_PLACES_LIMIT_S
from splitbrain.harness.core.protocols.private_targets import MessageTarget
from splitbrain.harness.core.protocols.target import node_names
from splitbrain.harness.core.settings.registry import find, is_registered
from splitbrain.harness.experiments.search.credit import Step, TraitScores
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule
from splitbrain.harness.run.planning.setup import Setup, set_up
from splitbrain.harness.store.plan import Plan

SAMPLE_SIZE = 1000  # roughly this many random faults are sampled to discover the moves
# A search for the default also tries these. The faults that remain need a promise of the system, such as to survive a failing disk.
EXTRA_FAULTS, EXTRA_LINK_FAULTS = ("restart", "stop", "rolling", "clients"), ("reorder", "duplicate")
EXTRA_SAMPLE_SIZE = 15  # of each; about as many as of the rarest faults of the mix
DEFAULT_NAMES = frozenset({"default", "all"})
LENGTHS_T = {"short": (0.2, 0.8), "long": (1.3, 3.0)}  # in failover times: a short fault ends before a failover, a long one does not
GAP_T = (0.3, 1.0)  # pause before a step that comes after all others, in failover times
MIN_FAULT_S = 0.4
ONE, PRIMARY = "one", "primary-or-one"
AFTER, AT_END, DURING = TIMINGS = ("after", "at the end of", "during")


class Move(NamedTuple):
    """A kind of fault with its shape and node selector. `drawn` holds the sampled schedule lines of this move, with their parameters."""

    name: str
    drawn: Sequence[dict[str, Any]]


class Moves(NamedTuple):
    """The moves available for a plan, with its number of nodes, its failover time and the length of its fault phase.

    `episodes` names those that a run of the plan would play, and those that only a search does.
    `place_episodes` names those that crash its nodes at rare file operations.
    """

    moves: Sequence[Move]
    nodes: int
    failover_s: float
    limit_s: float
    episodes: Sequence[str] = ()
    has_elections: bool = True
    place_episodes: Sequence[str] = ()

    @property
    def faults(self) -> set[str]:
        """The kinds of fault that the moves have."""
        return {move.drawn[0]["fault"] for move in self.moves}


class _PlacedStep(NamedTuple):
    """A scheduled step, its schedule line, and the node selector of its move (`whom`)."""

    step: Step
    line: dict[str, Any]
    whom: str


def discover_moves(plan: Plan) -> Moves:
    """Find the plan's moves by sampling a long random schedule."""
    setup = set_up(plan)
    nodes = setup.nodes or node_names(plan.nodes)  # the names of attached nodes are not known yet, and no move has a name
    episodes = setup.schedule(nodes, is_searched=True).episodes
    has_primary = can_name_primary(setup.target) and len(nodes) > 1
    lines_by_move: dict[str, list[dict[str, Any]]] = {}
    for line in _sample_faults(setup, nodes, bool(episodes)):
        if line["target"] == PRIMARY and not has_primary:
            line["target"] = ONE
        selector = {PRIMARY: "the primary"}.get(line["target"], line["target"])
        name = " ".join(filter(None, (line["fault"], line.get("shape"), selector and f"of {selector}")))
        lines_by_move.setdefault(name, []).append(line)
    moves = [Move(name, lines) for name, lines in lines_by_move.items()]
    topology = plan.admission.topology
    has_elections = plan.admission.fails_over and setup.has_elections(topology.data_nodes if topology is not None else len(nodes))
    return Moves(moves, len(nodes), setup.failover_s, plan.time_limit, episodes, has_elections, _list_place_episodes(setup, nodes))


def _list_place_episodes(setup: Setup, nodes: Sequence[str]) -> list[str]:
    """A search's runs are usually too short for the default to include them."""
    return list(setup.revise(time_limit=MIN_PLACES_LIMIT_S).schedule(nodes).place_episodes)


def _sample_faults(setup: Setup, nodes: Sequence[str], has_episodes: bool) -> list[dict[str, Any]]:
    """Return many random faults of the plan, as lines without times."""
    plan, unpromised = setup.plan, setup.target.unpromised()

    known = {"elections": False} if has_episodes else {}  # so that no opening fault is sampled

    def sample(nemesis: Sequence[str], size: int, schedule: str = plan.schedule) -> list[dict[str, Any]]:
        time_limit = size * max(plan.interval, 3 * setup.failover_s, 2.0)
        long_plan = msgspec.structs.replace(plan, nemesis=list(nemesis), time_limit=time_limit, schedule=schedule)
        driver = setup._replace(plan=long_plan).schedule(nodes, **known)
        return [line for line in driver.strikes() if driver.faults[line["fault"]].effect not in unpromised]

    if has_episodes and not plan.schedule:  # their lines depend on each other, so the mix stands in for them
        named = [name for name in plan.nemesis if name not in DEFAULT_NAMES]
        lines = sample((), SAMPLE_SIZE, "mix") + sample(named, SAMPLE_SIZE)
    else:
        lines = sample(plan.nemesis, SAMPLE_SIZE)
    # An attached system gets only the faults that `run` would choose for it, and nodes without sockets have faults of their own.
    if DEFAULT_NAMES.isdisjoint(plan.nemesis) or plan.is_borrowed or isinstance(setup.target, MessageTarget):
        return lines
    if setup.target.maintenance() and is_registered("faults", "maintenance"):
        lines += sample(["maintenance"], EXTRA_SAMPLE_SIZE)
    extra = EXTRA_FAULTS + (EXTRA_LINK_FAULTS if len(nodes) > 1 else ())
    return lines + sample([name for name in extra if find("faults", name).effect not in setup.unsuitable], EXTRA_SAMPLE_SIZE)


def compose_schedule(moves: Moves, scores: TraitScores, tried: Collection[str], rng: Random) -> tuple[GeneratedSchedule, list[Step]]:
    """Compose a schedule that fills the time limit. Moves that are not in `tried` come first, and do not overlap other faults."""
    placed: list[_PlacedStep] = []
    untried = [move for move in moves.moves if move.name not in tried]
    description = "faults not tried yet" if untried else "composed"
    while True:
        choices = [(move, _place_step(move, placed, moves, not untried, rng)) for move in untried or moves.moves]
        # The square root flattens the random weights, so that rare moves still get their turn.
        weights = [math.sqrt(len(move.drawn)) * math.prod(map(scores.score, placed_step.step.traits)) for move, placed_step in choices]
        move, chosen = rng.choices(choices, weights)[0]
        # The schedule is full when the chosen step no longer fits.
        if placed and chosen.step.at_s + MIN_FAULT_S > moves.limit_s:
            break
        placed.append(chosen)
        untried = [other for other in untried if other is not move]
    return GeneratedSchedule([placed_step.line for placed_step in placed], description), [placed_step.step for placed_step in placed]


def _place_step(move: Move, earlier_steps: Sequence[_PlacedStep], moves: Moves, may_overlap: bool, rng: Random) -> _PlacedStep:
    """Create a random step with this move after the steps so far. With `may_overlap`, it may touch or overlap the last one."""
    line = dict(rng.choice(move.drawn))
    fault, selector, length = line["fault"], line["target"], rng.choice(list(LENGTHS_T))
    at_s, for_s = 0.0, max(MIN_FAULT_S, rng.uniform(*LENGTHS_T[length]) * moves.failover_s)
    traits = [move.name, f"{length} {fault}"]
    if earlier_steps:
        last = earlier_steps[-1]
        # Choose how this step follows the last one. Two faults of the same kind are not nested.
        timing = rng.choice(TIMINGS if last.step.fault != fault else (AFTER, AT_END)) if may_overlap else AFTER
        at_s = _choose_start(timing, earlier_steps, moves.failover_s, rng)
        # If both steps hit a single node, choose whether it is the same one. A selector can refer to an earlier line by its name.
        node_relation = (
            rng.choice(("the same node", "another node")) if selector == ONE and last.whom in (ONE, PRIMARY) and moves.nodes > 1 else ""
        )
        if node_relation:
            line["target"] = last.line["name"] if node_relation == "the same node" else f"one of others of {last.line['name']}"
        traits += [f"{timing}, {node_relation}", f"{fault} {timing} {last.step.fault}, {node_relation}"]
    for_s = max(MIN_FAULT_S, min(for_s, moves.limit_s - at_s))
    line |= {"name": f"step{len(earlier_steps) + 1}", "at": round(at_s, 3)}
    # An instant fault has no duration in the schedule, but still takes up time when later steps are placed.
    if line.pop("instant", False):
        for_s = MIN_FAULT_S
    else:
        line["for"] = round(for_s, 3)
    return _PlacedStep(Step(fault, traits, round(at_s, 3), round(for_s, 3)), line, selector)


def _choose_start(timing: str, earlier_steps: Sequence[_PlacedStep], failover_s: float, rng: Random) -> float:
    """Choose a step's start time: during the last step, at its end, or after all steps have ended."""
    last = earlier_steps[-1].step
    if timing == DURING:
        return last.at_s + rng.uniform(0.3, 0.9) * last.for_s
    if timing == AT_END:
        return last.at_s + last.for_s + rng.uniform(-0.05, 0.05)
    return max(placed_step.step.at_s + placed_step.step.for_s for placed_step in earlier_steps) + rng.uniform(*GAP_T) * failover_s
