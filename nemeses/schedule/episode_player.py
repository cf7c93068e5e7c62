"""Plays a schedule's episodes in rounds, at the tempo of the system.

    episode -(no fault is active or due)-> calm -(the system has recovered)-> next episode

The calm lets an episode reach its consequence. Writes that a deposed primary accepted are lost only when it is demoted, and a fault that
came sooner could make it the primary again. The calm ends on what the system does, so a fast system gets more episodes than a slow one.

The calm has three steps, each with a time limit. It waits for the affected nodes to rejoin. It then waits for a few acknowledged writes,
and for a deposed primary to give up its role. If the run has had too small a share of its healthy rate of writes, it waits for more.
No episode begins while a node seems to be broken.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from random import Random
from typing import NamedTuple

from splitbrain.harness.core.events.faults import EpisodeBegan, EpisodesEnded
from splitbrain.harness.core.nemesis.schedule import EpisodeStage
from splitbrain.harness.core.op import OK, Op
from splitbrain.harness.core.settings import defaults
from splitbrain.nemeses.schedule.episode_generator import DISARMED_FACT, EPISODE_FACT, Cue
from splitbrain.nemeses.schedule.episodes import Episode, iterate_round
from splitbrain.nemeses.schedule.generator import schedule_generator
from splitbrain.nemeses.schedule.line import ScheduleContext
from splitbrain.nemeses.schedule.point_triggers import PointTriggers
from splitbrain.nemeses.schedule.tempo import FailoverTimer, WriteMeter

SECOND = 1_000_000_000
CALM_POLL_S = 0.02
MIN_CALM_T = 0.3  # unless the primary has served enough before that
MAX_REJOIN_WAIT_T = 3.0  # a node that is slower than this gets its next fault while it recovers
MAX_RECOVERY_WAIT_T, MIN_RECOVERY_WAIT_S = 6.0, 20.0  # Redis Sentinel demotes on a timer of 10 s or more, whatever T is
CALM_WRITES = 10
OPENING_WRITES, MAX_OPENING_SHARE = 25, 0.2  # before the first episode: the writes to wait for, and the share of the time limit for that
MIN_WRITE_SHARE, MAX_EXTRA_CALM_T = 0.2, 3.0  # a run with a smaller share of the healthy writes gets up to this much more calm
AMPLE_WRITES = 300  # a calm with this many needs no more, whatever the share
SLOW_FAILOVER_FACTOR = 3.0  # the first episode is repeated with this multiple of an assumed T, if it caused no failover
ESTIMATE_MARGIN, ESTIMATE_STEP_S = 1.25, 10  # for the time limit that would cover all episodes
MAX_PLAYS_IN_VAIN = 3  # in a row, without a new place; some places never come again, such as those of a first snapshot
TYPICAL_EPISODE_T = 7.0  # with its calm; the estimate for a run in which none was completed


class Slot(NamedTuple):
    """An episode, and the index of its first line among all lines of the schedule.

    `nodes_by_line` maps its named lines to the nodes that they affected last. Its workers fill that.
    """

    episode: Episode
    first_line: int
    nodes_by_line: dict[str, list[str]]


class EpisodePlayer:
    """Plays the episodes of one run. `context` has the failover time that the target states or, if it does not, an assumed one.

    With `is_single_round`, it plays each episode once, and then goes on with untried places.
    `is_finished` says that it will begin no further fault.
    """

    def __init__(
        self,
        slots: Sequence[Slot],
        context: ScheduleContext,
        stage: EpisodeStage,
        is_single_round: bool = False,
        triggers: PointTriggers | None = None,
    ) -> None:
        self._slots, self._context, self._stage = slots, context, stage
        self._is_single_round = is_single_round
        self._triggers = triggers
        self.is_last_episode = self._is_out_of_time = self.is_finished = False
        self._suspicion = ""
        self._instant = frozenset(name for name, fault in context.faults.items() if fault.instant)
        self._failovers = FailoverTimer()
        self._writes = WriteMeter(stage.read_only, stage.start_ns)
        self._played: list[int] = []  # the positions of the episodes that reached their end
        self._with_faults: set[str] = set()  # the names of those that injected a fault

    @property
    def failover_s(self) -> float:
        """T, as far as it is known now."""
        measured_s = self._failovers.median_s if self._stage.measures_failover else None
        return measured_s or self._context.failover_s

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        if op.is_client:
            self._writes.observe(op)
            return
        self._failovers.observe(op)
        if op.type == OK and "episode" in op.value:
            self._with_faults.add(op.value["episode"])

    def note_new_primary(self) -> None:
        """Note that another node claims to be primary."""
        self._failovers.note_new_primary(self._stage.now())

    def end_after_episode(self, suspicion: str = "") -> None:
        """Begin no further episode. The current one still gets its calm, so that the verdict shows all that it has caused.

        `suspicion` is the reason, if that is no confirmed violation. The verdict may then be valid, and must explain the early end.
        """
        self.is_last_episode, self._suspicion = True, suspicion

    async def play(self) -> None:
        """Play rounds of episodes from the start of the fault phase to its end."""
        if not self._slots:  # all were left out
            return
        await asyncio.sleep(self._get_seconds_until(self._stage.start_ns))
        try:
            await asyncio.wait_for(self._play_rounds(), self._get_seconds_until(self._stage.end_ns))
        except TimeoutError:
            self._is_out_of_time = True
        finally:
            self.is_finished = True

    def _get_seconds_until(self, time_ns: int) -> float:
        return max(0.0, (time_ns - self._stage.now()) / SECOND)

    async def _play_rounds(self) -> None:
        await self._await_opening_writes()
        episodes = [slot.episode for slot in self._slots]
        for number in range(1) if self._is_single_round else count():
            for position in iterate_round(episodes, Random(f"{self._context.seed} round {number}"), self._stage.now):
                await self._play_episode(position, self.failover_s)
                may_repeat = len(self._played) == 1 and not self.is_last_episode
                if may_repeat and self._stage.measures_failover and self._failovers.has_waited_in_vain:
                    await self._play_episode(position, SLOW_FAILOVER_FACTOR * self.failover_s)
                if self.is_last_episode:
                    return
        if self._context.time_limit_s < defaults.ROUND_LIMIT:  # the end of an assessment, whose table must not wait for minutes more
            return
        for position, episode in enumerate(episodes):
            if self._triggers is not None and episode.awaits_rare_calls(self._context):
                await self._try_remaining_places(position, self._triggers)

    async def _try_remaining_places(self, position: int, triggers: PointTriggers) -> None:
        """Repeat an episode that waits for rare calls, until it has tried all places or the others seem out of its reach."""
        tried, plays_in_vain = triggers.tries.on_held_node, 0
        while not self.is_last_episode and set(await triggers.list_places()).difference(tried):
            count_before = len(tried)
            await self._play_episode(position, self.failover_s)
            plays_in_vain = plays_in_vain + 1 if len(tried) == count_before else 0
            if plays_in_vain == MAX_PLAYS_IN_VAIN:
                return

    async def _await_opening_writes(self) -> None:
        """Give the first episode some writes to lose. One failover of a slow system may take the rest of the time."""
        limit_ns = self._stage.start_ns + MAX_OPENING_SHARE * (self._stage.end_ns - self._stage.start_ns)
        while self._writes.has_load and self._writes.count < OPENING_WRITES and self._stage.now() < limit_ns:
            await asyncio.sleep(CALM_POLL_S)

    async def _play_episode(self, position: int, failover_s: float) -> None:
        """Play one episode with this T, and then the calm after it."""
        slot, stage = self._slots[position], self._stage
        if stage.await_health is not None and (problem := await stage.await_health()):
            self.end_after_episode(problem)
            return
        seed = Random(f"{self._context.seed} episode {len(self._played)}").getrandbits(32)
        lines = slot.episode.parse_lines(self._context._replace(failover_s=failover_s, seed=seed))
        slot.nodes_by_line.clear()
        stage.emit(EpisodeBegan(slot.episode.name, slot.episode.says, failover_s, **self._measure_progress(position)))
        is_over = asyncio.Event()
        generator = schedule_generator(lines, self._instant, stage.now(), stage.end_ns, slot.first_line, slot.episode.name)
        has_points = any(line.point for line in lines)
        stage.notify(EPISODE_FACT, Cue(generator, is_over.set, has_points))
        if has_points:
            assert self._triggers is not None
            await self._triggers.arm_episode(lines, slot.first_line, slot.nodes_by_line)
            stage.notify(DISARMED_FACT, None)
        await is_over.wait()
        self._played.append(position)
        await self._await_calm()

    def _measure_progress(self, position: int) -> dict[str, int]:
        """Return how far a single round is as this episode begins, and the seconds that it will still take at its pace so far."""
        if not self._is_single_round:
            return {}
        done = len(set(self._played) - {position})  # the first one may be repeated
        spent_s = (self._stage.now() - self._stage.start_ns) / SECOND
        each_s = (spent_s + TYPICAL_EPISODE_T * self.failover_s) / (len(self._played) + 1)
        left_s = min((len(self._slots) - done) * each_s, self._get_seconds_until(self._stage.end_ns))
        return {"number": done + 1, "total": len(self._slots), "left_s": math.ceil(left_s)}

    async def _await_calm(self) -> None:
        """Wait until the last episode has had its consequence, and the system serves again."""
        stage, failover_s, began_ns = self._stage, self.failover_s, self._stage.now()
        ample_writes = self._writes.count + AMPLE_WRITES
        needed_writes = self._writes.count + CALM_WRITES if self._writes.has_load else 0

        async def wait_until(is_met: Callable[[], bool], limit_s: float) -> None:
            while not is_met() and not stage.is_overdue() and stage.now() - began_ns < limit_s * SECOND:
                await asyncio.sleep(CALM_POLL_S)

        def has_enough_writes() -> bool:
            return self._writes.count >= ample_writes or self._writes.compute_share(stage.now()) >= MIN_WRITE_SHARE

        def has_recovered() -> bool:
            return self._writes.count >= needed_writes and not stage.has_deposed_primary()

        await asyncio.sleep(CALM_POLL_S)  # keeps episodes without any fault from spinning
        await wait_until(stage.has_served, MIN_CALM_T * failover_s)
        await wait_until(lambda: not stage.has_absent_nodes(), MAX_REJOIN_WAIT_T * failover_s)
        # The next episode could hide a broken pool, by closing its connections or by making their server the primary again.
        if stage.await_application is not None and (problem := await stage.await_application()):
            self.end_after_episode(problem)
            return
        await wait_until(has_recovered, max(MIN_RECOVERY_WAIT_S, MAX_RECOVERY_WAIT_T * failover_s))
        is_round_over = self._is_single_round and len(set(self._played)) == len(self._slots)
        if is_round_over and self._writes.count >= OPENING_WRITES + CALM_WRITES:
            return
        # Faults find nothing without writes to lose. So a run that has had too few gets a longer calm.
        recovery_s = (stage.now() - began_ns) / SECOND
        await wait_until(has_enough_writes, recovery_s + MAX_EXTRA_CALM_T * failover_s)

    def summarize(self, left_out: Mapping[str, Sequence[str]]) -> EpisodesEnded:
        """Return the record of what was played. `left_out` maps the episodes that could not be played to the faults that they lack."""
        unplayed = [slot.episode.name for position, slot in enumerate(self._slots) if position not in self._played]
        ended = [self._slots[position].episode.name for position in self._played]
        reasons = {name: f"needs {' and '.join(faults)}" for name, faults in left_out.items()}
        reasons |= {name: "no fault could be injected" for name in ended if name not in self._with_faults}
        lacked_time = self._is_out_of_time or self._stage.now() >= self._stage.end_ns  # a run that was stopped did not
        return EpisodesEnded(
            played=[name for name in ended if name in self._with_faults],
            unplayed=list(dict.fromkeys(unplayed)),
            left_out=reasons,
            suspicion=self._suspicion if unplayed else "",
            needed_s=self._estimate_time_limit(len(unplayed)) if unplayed and (lacked_time or self._suspicion) else None,
            measured_failover_s=self._failovers.median_s if self._stage.measures_failover else None,
        )

    def _estimate_time_limit(self, unplayed: int) -> int:
        """Return a time limit that would also cover this many more episodes, at the pace of the run so far."""
        spent_s = (min(self._stage.now(), self._stage.end_ns) - self._stage.start_ns) / SECOND
        each_s = TYPICAL_EPISODE_T * self.failover_s
        if self._played:
            begun = len(self._played) + (0 if self.is_last_episode else 1)
            each_s = max(each_s, spent_s / begun)
        return suggest_time_limit(spent_s + unplayed * each_s)


def suggest_time_limit(expected_s: float) -> int:
    """Return a round time limit, with a margin, for episodes that are expected to take this long."""
    return ESTIMATE_STEP_S * math.ceil(ESTIMATE_MARGIN * expected_s / ESTIMATE_STEP_S)
