"""Chooses the schedule of each run of a search, from the results so far.

A *strategy* is a way to make a schedule. On a system with elections, most runs play episodes (`episodes.py`) or chains (`chains.py`), which
follow the primary. Composed and mutated schedules have fixed times (`composition.py`, `mutation.py`), so there they only add the faults
that no episode has. Streams (`streams.py`) get a turn too, and those of chains where there are no elections. For named faults, composed and
mutated schedules are the whole search.
"""

from __future__ import annotations

import statistics
from collections.abc import Callable, Sequence
from random import Random
from typing import NamedTuple

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.experiments.search.chains import compose_chains
from splitbrain.harness.experiments.search.composition import Moves, compose_schedule, discover_moves
from splitbrain.harness.experiments.search.corpus import Corpus
from splitbrain.harness.experiments.search.credit import Step
from splitbrain.harness.experiments.search.election_lines import ElectionLine, merge_election_lines
from splitbrain.harness.experiments.search.episodes import NO_BACKGROUND, choose_background, compose_episodes
from splitbrain.harness.experiments.search.mutation import GeneratedSchedule, mutate_schedule
from splitbrain.harness.experiments.search.streams import compose_streams
from splitbrain.harness.run.planning.setup import check_points_supported, set_up
from splitbrain.harness.store.plan import Plan

EPISODES, CHAINS, COMPOSED, MUTATED, DRAWN = "episodes", "chains", "composed", "mutated", "drawn"
STREAMS = "streams"
AT_PLACES = "crashes at rare file operations"
# The turns on a system with episodes. A few minutes hold only about eight runs, too few to learn which strategy is best.
AS_DEFAULT = "as default"  # a turn with the default's own order, whose first episodes find the most
TURNS = (AS_DEFAULT, EPISODES, CHAINS, AS_DEFAULT, CHAINS, AT_PLACES, CHAINS, EPISODES, COMPOSED, AT_PLACES, CHAINS, MUTATED, STREAMS)
RANDOM_SHARE = 0.1  # so that the search still reaches whatever random faults reach
MIN_STRATEGY_SHARE = 0.2  # of the other schedules, mutating and composing each get at least this share
RUNS_BEFORE_MUTATION = 5  # finished runs before any schedule is mutated


class NextSchedule(NamedTuple):
    """The schedule for a run: mutated from the run `parent`, composed of `steps`, or, if `made` is None, sampled from the run's seed.

    `background` is that of its episodes.
    """

    made: GeneratedSchedule | None = None
    parent: int = 0
    steps: Sequence[Step] = ()
    strategy: str = DRAWN
    background: str = NO_BACKGROUND

    @property
    def how(self) -> str:
        """A description for the user."""
        if self.made is not None:
            return self.made.how
        return "the default's episodes" if self.strategy == EPISODES else "drawn"


class ScheduleChooser:
    """Chooses the schedules of a search. With `random`, all are sampled from the seed. `say` prints a message.

    `tried` names the moves used so far, also by runs in progress. `no_points` says why faults cannot be placed at log lines, or is "".
    """

    def __init__(self, plan: Plan, corpus: Corpus, random: bool, say: Callable[[str], None]) -> None:
        self.plan, self.corpus, self.random, self.say = plan, corpus, random, say
        self.moves = discover_moves(plan) if plan.nemesis and not random else None
        self.tried = {step.traits[0] for run in corpus.runs for step in run.steps}
        self.no_points = ""

    @property
    def episodes(self) -> list[str]:
        """The episodes to choose from, without those whose faults a run has found missing."""
        left_out = {name for run in self.corpus.runs for name in run.left_out}
        return [name for name in (self.moves.episodes if self.moves else ()) if name not in left_out]

    @property
    def election_lines(self) -> dict[str, list[ElectionLine]]:
        """The log lines that have accompanied changes of primary, by role."""
        return merge_election_lines(line for run in self.corpus.runs for line in run.election_lines)

    @property
    def measured_failover_s(self) -> float | None:
        """The failover time that runs have measured, or None."""
        measured = [run.failover_s for run in self.corpus.runs if run.failover_s]
        return statistics.median(measured) if measured else None

    def give_up_points(self, why: str) -> None:
        """Go on without faults at log lines, and say so once."""
        if not self.no_points:
            self.no_points = why
            self.say(f"note: the search goes on without faults at log lines, because {why}")

    def choose(self, number: int) -> NextSchedule:
        """Choose the schedule for the run with this number."""
        rng = Random(f"{self.plan.seed} {number}")
        if self.random:
            return NextSchedule()
        if self.episodes and not self.no_points:
            self._check_points()
        if self.plan.is_borrowed:
            self._count_attached_nodes()
            if not any(run.nodes for run in self.corpus.runs):  # only a run shows what the cluster has
                return NextSchedule(strategy=EPISODES if self.episodes else DRAWN)
        if self.moves is not None and self.episodes:
            return self._take_turn(number, self._apply_measured_failover(self.moves), rng)
        return self._choose_by_yield(rng)

    def _count_attached_nodes(self) -> None:
        """Find the moves again if the cluster has another number of nodes than was assumed."""
        count = next((len(run.nodes) for run in reversed(self.corpus.runs) if run.nodes), 0)
        if self.moves is not None and count not in (0, self.moves.nodes):
            self.moves = discover_moves(msgspec.structs.replace(self.plan, nodes=count))

    def _apply_measured_failover(self, moves: Moves) -> Moves:
        return moves._replace(failover_s=self.measured_failover_s or moves.failover_s, limit_s=self.plan.time_limit)

    def _take_turn(self, number: int, moves: Moves, rng: Random) -> NextSchedule:
        """Choose for a system with episodes. They also take the turn of a strategy that does not apply."""
        turn, scores = TURNS[(number - 1) % len(TURNS)], self.corpus.score_traits()
        if turn == AS_DEFAULT:
            return NextSchedule(strategy=EPISODES)
        if turn == AT_PLACES and self._has_places(moves):
            return NextSchedule(GeneratedSchedule([], AT_PLACES, moves.place_episodes), strategy=EPISODES)
        if turn == CHAINS and not self.no_points and (learned := self.election_lines):
            generated, steps = compose_chains(learned, moves.failover_s, self.plan.time_limit, scores, rng)
            return NextSchedule(generated, steps=steps, strategy=CHAINS)
        if turn == STREAMS or (turn == CHAINS and not moves.has_elections):
            streams = compose_streams(moves.faults, moves.failover_s, rng)
            if streams.lines:
                return NextSchedule(streams, strategy=STREAMS)
        if turn == MUTATED and not self._has_untried_moves() and (mutated := self._mutate(rng)) is not None:
            return mutated
        if turn in (COMPOSED, MUTATED) and moves.moves:
            return self._compose(moves, rng)
        # A background slows episodes down and may spoil their aim, so the second run goes on where the first one ended.
        background = NO_BACKGROUND if number == 2 else choose_background(moves.faults, scores, rng)
        generated = compose_episodes(self.episodes, background, moves.failover_s, scores, rng)
        return NextSchedule(generated, strategy=EPISODES, background=background)

    def _has_places(self, moves: Moves) -> bool:
        """Return whether the nodes can be traced and use files, as far as the runs so far show."""
        runs = [run for run in self.corpus.runs if run.how == AT_PLACES and run.is_decided]
        return bool(moves.place_episodes) and (not runs or any(run.places for run in runs))

    def _check_points(self) -> None:
        if self.plan.compose_files:
            self.give_up_points("they need traced system calls, and a search does not trace the output of a copy")
            return
        try:
            setup = set_up(self.plan)
            check_points_supported(setup.plan, setup.cluster)
        except UsageError as error:
            self.give_up_points(error.seen)

    def _has_untried_moves(self) -> bool:
        return self.moves is not None and any(move.name not in self.tried for move in self.moves.moves)

    def _choose_by_yield(self, rng: Random) -> NextSchedule:
        """Choose for a system without episodes: first each move once, then mostly composed or mutated schedules."""
        if self.moves is not None and self._has_untried_moves():
            return self._compose(self.moves, rng)
        if rng.random() < RANDOM_SHARE:
            return NextSchedule()
        # Choose between the two strategies in proportion to their recent yield, giving each a minimum share.
        mutated = self._mutate(rng) if len(self.corpus.runs) >= RUNS_BEFORE_MUTATION else None
        mutation_share = min(1 - MIN_STRATEGY_SHARE, max(MIN_STRATEGY_SHARE, self.corpus.estimate_mutation_share()))
        if self.moves is not None and self.moves.moves and (mutated is None or rng.random() > mutation_share):
            return self._compose(self.moves, rng)
        return mutated or NextSchedule()

    def _compose(self, moves: Moves, rng: Random) -> NextSchedule:
        generated, steps = compose_schedule(moves, self.corpus.score_traits(), self.tried, rng)
        self.tried.update(step.traits[0] for step in steps)
        return NextSchedule(generated, steps=steps, strategy=COMPOSED)

    def _mutate(self, rng: Random) -> NextSchedule | None:
        """Mutate the schedule of a run that showed something new, with faults from any such run. Return None if there is none."""
        # A mutation names nodes, and could move a fault to an attached container that random faults spare.
        parent = None if self.plan.is_borrowed else self.corpus.choose_parent(rng)
        if parent is None:
            return None
        donor_schedules = [run.lines for run in self.corpus.runs if run.new and run.has_fixed_times]
        roles = parent.roles(self.plan.nodes)
        if self.plan.compose_files and parent.serving:
            # In a copy, each service is a role, and some are no part of the system. So faults move only among the servers.
            roles = dict.fromkeys(parent.serving, "node")
        generated = mutate_schedule(parent.lines, donor_schedules, roles, self.plan.time_limit, rng)
        if "membership" not in self.plan.nemesis:  # only its episode keeps other faults away from a member's first start
            generated = generated._replace(lines=[line for line in generated.lines if line["fault"] != "membership"])
        if not generated.lines:
            return None
        return NextSchedule(generated, parent.number, strategy=MUTATED)
