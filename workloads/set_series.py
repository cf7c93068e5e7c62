"""The set load with readers: a series of small sets, so that a read costs the same however long the run is.

Writers add to the newest set until it is full. Readers mostly read the set of the add that was acknowledged last, on whichever node, which
shows a stale read on a deposed primary. Their other reads go to earlier sets, which shows a replica that skipped or repeated an add if it
serves reads, or once it has become primary.

A client may have only one set, and ignore the name, or need its set to exist. So the second set is *probed* first: a thread that has just
found elements in the first set reads the second, and must find it empty. Otherwise the run stays with one set. Its reads then grow, so each
reader pauses after a read in proportion to its size.

With removes, some of the writes remove an element that the readers have confirmed (removals.py).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.workloads.removals import Removals
from splitbrain.workloads.roles import Roles

SET_SIZE = 128  # attempted adds
MAX_PROBES = 5
EARLIER_READS = 0.3  # the share of the reads that go to an earlier set
CONFIRMING_READS = 0.1  # the share that goes to a set whose elements wait for their removal, if there is one
RECENT_SETS = 16  # half of the reads of earlier sets go to one of the latest sets
PAUSE_PER_ELEMENT_NS = 100_000  # with one set, a reader gets 10,000 elements a second
IGNORES_NAME = "the client ignores the name of a set, so the run uses only one"


def name_set(prefix: str, number: int) -> str:
    """Return the name of a set. No name begins with another, since a client may list its elements by prefix."""
    return f"{prefix}s{number:06}" if number else f"{prefix}set"


@dataclass(frozen=True, slots=True)
class SetSeries(Generator):
    """Generates adds of 0, 1, 2, ..., reads and removes.

    current     the number of the set that gets the adds, and `filled` how many it has got
    latest      the set of the write that was acknowledged last
    has_names   the probe has succeeded
    probes      how many have been sent; `prober` is the thread that sends the next one, or waits for it
    not_before  reader -> the end of its pause
    """

    prefix: str
    seed: int
    roles: Roles
    removals: Removals
    turn: int = 0
    added: int = 0
    current: int = 0
    filled: int = 0
    latest: str = ""
    has_names: bool = False
    probes: int = 0
    prober: int | None = None
    not_before: Mapping[int, int] = field(default_factory=dict)

    def op(self, ctx: Context) -> tuple[Any, Any]:
        for thread in ctx.free:
            assert isinstance(thread, int)
            if thread == self.prober:
                return self._read(ctx, thread, name_set(self.prefix, 1)), replace(self, probes=self.probes + 1)
            is_pausing = ctx.time < self.not_before.get(thread, 0)
            if self.roles.should_write(thread, ctx.time) or (is_pausing and not self.roles.readers):
                return self._write(ctx, thread)
            if not is_pausing:
                return self._read(ctx, thread, self._choose_set(ctx.time)), replace(self, turn=self.turn + 1)
        return PENDING, self

    def _read(self, ctx: Context, thread: int, name: str) -> Op:
        return Op(-1, ctx.time, ctx.process_of[thread], INVOKE, "read", {"key": name, "value": None})

    def _choose_set(self, now: int) -> str:
        dice = Dice(self.seed, self.turn)
        if self.removals.candidates and dice.random() < CONFIRMING_READS and (name := self.removals.find_unconfirmed_set(now)):
            return name
        if not self.current or dice.random() >= EARLIER_READS:
            return self.latest or name_set(self.prefix, 0)
        candidates = min(self.current, RECENT_SETS) if dice.below(2) else self.current
        return name_set(self.prefix, self.current - 1 - dice.below(candidates))

    def _write(self, ctx: Context, thread: int) -> tuple[Op, SetSeries]:
        if not self.removals.candidates or Dice(~self.seed, self.turn + self.added).random() >= self.removals.share:
            return self._add(ctx, thread)
        taken, removals = self.removals.take()
        if taken is None:
            return self._add(ctx, thread)
        op = Op(-1, ctx.time, ctx.process_of[thread], INVOKE, "remove", {"key": taken.key, "value": taken.element})
        return op, replace(self, removals=removals, turn=self.turn + 1)

    def _confirm_candidates(self, thread: int, read: Op) -> Removals:
        invoked = self.roles.get_activity(thread).invoked
        assert invoked is not None
        served_readers = {reader for reader in self.roles.readers if not self.roles.get_activity(reader).has_failed}
        return self.removals.note_read(read, thread, invoked, served_readers)

    def _add(self, ctx: Context, thread: int) -> tuple[Op, SetSeries]:
        current, filled = self.current, self.filled
        if self.has_names and filled >= SET_SIZE:
            current, filled = current + 1, 0
        op = Op(-1, ctx.time, ctx.process_of[thread], INVOKE, "add", {"key": name_set(self.prefix, current), "value": self.added})
        return op, replace(self, added=self.added + 1, current=current, filled=filled + 1)

    def update(self, ctx: Context, event: Op) -> Generator:
        thread = ctx.thread_of(event)
        if not isinstance(thread, int):
            return self
        series = replace(self, roles=self.roles.observe(thread, event))
        if event.type == INVOKE:
            return series
        if thread == self.prober:
            probes = MAX_PROBES if event.error == IGNORES_NAME else self.probes
            return replace(series, has_names=event.type == OK, probes=probes, prober=None)
        if event.type != OK:
            return series
        if event.f == "add":
            return replace(series, latest=event.value["key"], removals=self.removals.note_add(event))
        if event.f == "remove":
            return replace(series, latest=event.value["key"])
        if self.removals.candidates:
            series = replace(series, removals=self._confirm_candidates(thread, event))
        size = len(event.value["value"] or ())
        if size and not self.has_names and self.prober is None and self.probes < MAX_PROBES:
            return replace(series, prober=thread)
        if size > SET_SIZE and not self.has_names:
            return replace(series, not_before={**self.not_before, thread: event.time + size * PAUSE_PER_ELEMENT_NS})
        return series
