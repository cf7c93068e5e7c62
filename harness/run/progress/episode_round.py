"""Ends the fault phase of a run that is measured in episodes, and tells the user how far the round is."""

from __future__ import annotations

from collections.abc import Callable

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.faults import EpisodeBegan
from splitbrain.harness.core.events.load import WritesSampled
from splitbrain.harness.core.generators.core import Answer, Context, Generator
from splitbrain.harness.core.op import Op

POLL_S = 0.1
MIN_S_IN_MINUTES = 90


class EndWhen(Generator):
    """Yields its child's ops until `is_over` returns True, which it must then keep doing. Ops in flight still finish."""

    __slots__ = ("child", "is_over")

    def __init__(self, is_over: Callable[[], bool], child: Generator) -> None:
        self.is_over, self.child = is_over, child

    def op(self, ctx: Context) -> Answer:
        if self.is_over():
            return None, None
        op, successor = self.child.op(ctx)
        return op, (EndWhen(self.is_over, successor) if successor is not None else None)

    def update(self, ctx: Context, event: Op) -> Generator:
        updated = self.child.update(ctx, event)
        return self if updated is self.child else EndWhen(self.is_over, updated)


def sleep_until(is_over: Callable[[], bool]) -> Generator:
    """Make one thread idle until `is_over` returns True."""
    return EndWhen(is_over, gen.cycle(gen.sleep(POLL_S)))


def shows_lost_write(event: Event) -> bool:
    """Return whether an event is a sample in which every node lacked a write, but had a later one. Lag would not explain that."""
    if not isinstance(event, WritesSampled) or not event.sample.is_complete:
        return False
    return any(missing < present for missing in event.sample.missing for present in event.sample.present)


def describe_round(event: EpisodeBegan) -> str:
    """Describe the progress in the event with which an episode begins."""
    left_s = event.left_s or 0
    left = f"{left_s / 60:.0f} min" if left_s >= MIN_S_IN_MINUTES else f"{left_s:.0f} s"
    return f"episode {event.number} of {event.total}: {event.name}; about {left} left"
