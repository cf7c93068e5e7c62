"""The generator for a schedule's episodes. It runs the lines of one episode at a time, and reports when that is over.

Generators cannot wait for anything but operations, so `episode_player.py` decides what comes next, and sends it as the fact "episode".
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from splitbrain.harness.core.generators.core import PENDING, Answer, Context, Generator
from splitbrain.harness.core.op import FACT, Op
from splitbrain.nemeses.schedule.generator import ScheduleGenerator

EPISODE_FACT, DISARMED_FACT = "episode", "episode-disarmed"


class Cue(NamedTuple):
    """The value of the fact that starts an episode: the generator of its lines, and what to call when they are over.

    If it `is_armed`, its crash points may still be hit, so it lasts at least until DISARMED_FACT.
    """

    lines: ScheduleGenerator
    on_over: Callable[[], None]
    is_armed: bool = False


class EpisodeGenerator(Generator):
    """Emits the operations of the current episode, until the time `end`. `cue` is None between two episodes."""

    __slots__ = ("cue", "end")

    def __init__(self, end: int, cue: Cue | None = None) -> None:
        self.end, self.cue = end, cue

    def op(self, ctx: Context) -> Answer:
        """Return the episode's next operation, PENDING if it has none now, or None when the fault phase is over."""
        if ctx.time >= self.end:
            return None, None
        if self.cue is None:
            return PENDING, self
        op, successor = self.cue.lines.op(ctx)
        if op is None or op is PENDING:
            return PENDING, self
        assert isinstance(successor, ScheduleGenerator)
        return op, EpisodeGenerator(self.end, self.cue._replace(lines=successor))

    def update(self, ctx: Context, event: Op) -> Generator:
        """Return the generator after an event, which may start or end an episode."""
        if event.process == FACT and event.f == EPISODE_FACT:
            return self._continue_with(event.value)
        if self.cue is None:
            return self
        if event.process == FACT and event.f == DISARMED_FACT:
            return self._continue_with(self.cue._replace(is_armed=False))
        lines = self.cue.lines.update(ctx, event)
        if lines is self.cue.lines:
            return self
        return self._continue_with(self.cue._replace(lines=lines))

    def _continue_with(self, cue: Cue) -> EpisodeGenerator:
        if cue.is_armed or cue.lines.is_active():
            return EpisodeGenerator(self.end, cue)
        # Unlike the successors of `op`, the result of an update is never discarded. So this is called exactly once.
        cue.on_over()
        return EpisodeGenerator(self.end)
