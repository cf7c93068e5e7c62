"""The part of the register load whose writes stay visible: no value is overwritten before its writer has read the key again.

A key that many threads write forgets a lost write within milliseconds, long before a failover ends. A *lasting key* has one writer at a
time, and then rests. What shows each kind of bug:

- A lost write: the key is read before it is overwritten, and on every node at the end.
- A write that is applied twice: it shows only if another write came in between. So every second visit to a key writes it twice, and a key
  is overwritten as soon as a read has returned a write that is overdue or has an unknown outcome, which the system may yet retry.
  With compare-and-set, most writes are followed by one. It never hides a loss, and its second execution gives another answer.
  With `has_lists`, some keys keep all their writes (`list_keys.py`), so that any later read shows a second execution.
- A stale read on a deposed primary: most reads are of the keys that were acknowledged last, on whichever node.
- A replica that skipped a write: the other reads are of resting keys, above all those written right before an error or a stall. They
  reach that replica if it serves reads, or once it has become primary.

Once enough keys rest, the oldest is read and used again. So the number of keys, and with it the final reads, does not grow with the run.
Values come from one counter, so they are unique and increasing within each key.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from splitbrain.harness.core.generators import PENDING, Context, Dice, Generator
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.workloads import list_keys
from splitbrain.workloads.roles import Roles

ENOUGH_KEYS = 400  # from this many resting keys on, the oldest is used again
MIN_REST_NS = 5_000_000_000  # but not sooner than this, so that a fast load does not overwrite it before a failover has ended
MAX_KEYS = 2000  # from this many on, the oldest is used again however young it is, and even if it cannot be read
RECENT_KEYS, MAX_DOUBTFUL_KEYS, MAX_EXPOSED_KEYS = 8, 8, 128
SECOND_WRITE_SHARE = 0.5
CAS_SHARE = 2 / 3  # of the changes that follow a read
FOLLOWING_CAS_SHARE = 0.6  # of the acknowledged changes, those that a compare-and-set follows at once
# The shares of the readers' reads. The rest go to the key that was acknowledged last.
DOUBTFUL_READS, EXPOSED_READS, RESTING_READS, RECENT_READS = 0.2, 0.15, 0.15, 0.15


class Visit(NamedTuple):
    """A writer's turn with one key.

    next_step  "read", "write", "cas", or "" while it waits for the answer
    found      the value that its read returned, or that it has just written
    is_second  it has just written the key, and overwrites that
    written    the value of its pending write
    recent     the keys that had been acknowledged last when it sent that write
    """

    key: str
    next_step: str
    since: int
    found: Any = None
    is_second: bool = False
    written: int | None = None
    recent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class LastingKeys(Generator):
    """Generates the operations on lasting keys. It must be told of all events, also those of other keys.

    visits     thread -> its current visit
    resting    key -> when its last visit ended, oldest first
    refused    keys whose write was refused by a node that keeps refusing; they are written again, so that they do not pile up
    recent     the keys that were acknowledged last, newest last
    doubtful   key -> the value of a write with an unknown outcome that no read has returned
    exposed    keys that were written right before an error or a stall, newest last
    confirmed  keys in which a read has found an overdue or doubtful write; they are overwritten next
    """

    prefix: str
    seed: int
    cas: bool
    roles: Roles
    has_lists: bool = False
    turn: int = 0
    key_count: int = 0
    last_value: int = 0
    visits: Mapping[int, Visit] = field(default_factory=dict)
    resting: Mapping[str, int] = field(default_factory=dict)
    refused: tuple[str, ...] = ()
    recent: tuple[str, ...] = ()
    doubtful: Mapping[str, int] = field(default_factory=dict)
    exposed: tuple[str, ...] = ()
    confirmed: tuple[str, ...] = ()

    def op(self, ctx: Context) -> tuple[Any, Any]:
        free = [thread for thread in ctx.free if isinstance(thread, int)]
        if not free:
            return PENDING, self
        # A visit goes on at once: a failover between its read and its write could hide a loss.
        thread = next((thread for thread in free if thread in self.visits), free[0])
        load, dice = replace(self, turn=self.turn + 1), Dice(self.seed, self.turn)
        visit = self.visits.get(thread)
        if visit is not None and visit.is_second and ctx.time - visit.since > self.roles.overdue_ns:
            load, visit = load._end_visit(thread, ctx.time), None  # too late for that
        if visit is None and not self.roles.should_write(thread, ctx.time):
            request = {"key": self._choose_read(dice, ctx.time), "value": None}
            node = self.roles.choose_read_node(dice.below(len(self.roles.nodes)))
            return Op(-1, ctx.time, ctx.process_of[thread], INVOKE, "read", request, None, node), load
        if visit is None:
            load, visit = load._begin_visit(thread, ctx.time)
        f, value, load = load._continue_visit(thread, visit, dice, ctx.time)
        return Op(-1, ctx.time, ctx.process_of[thread], INVOKE, f, {"key": visit.key, "value": value}), load

    def _choose_read(self, dice: Dice, now: int) -> str:
        """Return the key that a reader reads next."""
        draw = dice.random()
        if draw < DOUBTFUL_READS and (unsettled := [*self.doubtful, *self._find_overdue_writes(now)]):
            return dice.choice(unsettled)
        draw -= DOUBTFUL_READS
        if 0 <= draw < EXPOSED_READS and self.exposed:
            return dice.choice(self.exposed)
        draw -= EXPOSED_READS
        if 0 <= draw < RESTING_READS and self.resting:
            return dice.choice(list(self.resting))
        draw -= RESTING_READS
        if not self.recent:
            return f"{self.prefix}0"
        return dice.choice(self.recent) if 0 <= draw < RECENT_READS else self.recent[-1]

    def _find_overdue_writes(self, now: int) -> dict[str, int]:
        """Return key -> value for the pending writes that are stuck."""
        sent_before = now - self.roles.overdue_ns
        return {visit.key: visit.written for visit in self.visits.values() if visit.written is not None and visit.since < sent_before}

    def _begin_visit(self, thread: int, now: int) -> tuple[LastingKeys, Visit]:
        """Choose the key that a writer takes next."""
        if self.confirmed:
            key = self.confirmed[0]
            return replace(self, confirmed=self.confirmed[1:], resting=_without(self.resting, key)), Visit(key, "read", now)
        # Once there are enough keys, a writer that is served leaves the refused ones to the others, who would replace them by new keys.
        if self.refused and (len(self.resting) < ENOUGH_KEYS or self.roles.get_activity(thread).has_failed):
            return replace(self, refused=self.refused[1:]), Visit(self.refused[0], "write", now)
        if len(self.resting) >= ENOUGH_KEYS:
            exposed = set(self.exposed)
            oldest = next(key for key in self.resting if key not in exposed)
            if now - self.resting[oldest] >= MIN_REST_NS or len(self.resting) >= MAX_KEYS:
                return replace(self, resting=_without(self.resting, oldest)), Visit(oldest, "read", now)
        return self._take_new_key(now)

    def _take_new_key(self, now: int) -> tuple[LastingKeys, Visit]:
        key = list_keys.name_key(self.prefix, self.key_count, self.has_lists)
        return replace(self, key_count=self.key_count + 1), Visit(key, "write", now)

    def _takes_cas(self, key: str) -> bool:
        return self.cas and not list_keys.is_list(key)

    def _continue_visit(self, thread: int, visit: Visit, dice: Dice, now: int) -> tuple[str, Any, LastingKeys]:
        """Return the name and value of a visit's next operation, and the load that waits for it."""
        if visit.next_step == "read":
            return "read", None, self._with_visit(thread, visit._replace(next_step=""))
        value = self.last_value + 1
        waiting = visit._replace(next_step="", since=now, written=value, recent=self.recent)
        load = replace(self._with_visit(thread, waiting), last_value=value)
        if visit.next_step == "cas" or (self._takes_cas(visit.key) and visit.found is not None and dice.random() < CAS_SHARE):
            return "cas", [visit.found, value], load
        return "write", value, load

    def update(self, ctx: Context, event: Op) -> Generator:
        thread = ctx.thread_of(event)
        if not isinstance(thread, int):
            return self
        load = replace(self, roles=self.roles.observe(thread, event))
        if event.type == INVOKE or not event.value["key"].startswith(self.prefix):
            return load
        if event.f != "read":
            return load._note_write(thread, event, had_failed=self.roles.get_activity(thread).has_failed)
        if thread in self.visits:
            return load._note_own_read(thread, event)
        return load._note_read(event) if event.type == OK else load

    def _note_read(self, event: Op) -> LastingKeys:
        """Have a key overwritten if a reader has found a write in it that the system may yet retry."""
        key, value = event.value["key"], event.value["value"]
        unsettled = {**self._find_overdue_writes(event.time), **self.doubtful}
        if key not in unsettled or unsettled[key] != value or key in self.confirmed:
            return self
        return replace(self, doubtful=_without(self.doubtful, key), confirmed=(*self.confirmed, key))

    def _note_own_read(self, thread: int, event: Op) -> LastingKeys:
        """Go on from the read that precedes a write."""
        visit = self.visits[thread]
        if event.type == OK or len(self.resting) >= MAX_KEYS:
            found = event.value["value"] if event.type == OK else None
            return self._with_visit(thread, visit._replace(next_step="write", found=found))
        # The key keeps its value. The thread writes another one, since a system that refuses reads may still accept writes.
        load = self._end_visit(thread, event.time)
        if load.refused:
            return replace(load, refused=load.refused[1:])._with_visit(thread, Visit(load.refused[0], "write", event.time))
        load, visit = load._take_new_key(event.time)
        return load._with_visit(thread, visit)

    def _note_write(self, thread: int, event: Op, had_failed: bool) -> LastingKeys:
        """Go on from a write or cas. `had_failed` says that the thread's operation before it did not succeed either."""
        visit, load = self.visits[thread], self
        assert visit.written is not None
        is_late = event.time - visit.since >= self.roles.overdue_ns
        if is_late or (event.type != OK and not had_failed):
            exposed = tuple(dict.fromkeys((*self.exposed, *visit.recent, visit.key)))
            load = replace(load, exposed=exposed[-MAX_EXPOSED_KEYS:])
        if event.type == FAIL and had_failed and visit.found is None:
            return replace(load._with_visit(thread, None), refused=(*self.refused, visit.key))
        if event.type == INFO:
            doubtful = [*self.doubtful.items(), (visit.key, visit.written)]
            load = replace(load, doubtful=dict(doubtful[-MAX_DOUBTFUL_KEYS:]))
        if event.type != OK:
            return load._end_visit(thread, event.time)
        load = replace(load, recent=(*self.recent, visit.key)[-RECENT_KEYS:])
        if is_late:  # it met a fault, so its value must stay visible
            return load._end_visit(thread, event.time)
        dice = Dice(~self.seed, visit.written)
        if self._takes_cas(visit.key) and dice.random() < FOLLOWING_CAS_SHARE:
            return load._with_visit(thread, Visit(visit.key, "cas", event.time, found=visit.written, is_second=True))
        if not visit.is_second and dice.random() < SECOND_WRITE_SHARE:
            return load._with_visit(thread, Visit(visit.key, "read", event.time, is_second=True))
        return load._end_visit(thread, event.time)

    def _end_visit(self, thread: int, now: int) -> LastingKeys:
        key = self.visits[thread].key
        return replace(self._with_visit(thread, None), resting={**_without(self.resting, key), key: now})

    def _with_visit(self, thread: int, visit: Visit | None) -> LastingKeys:
        others = {other: each for other, each in self.visits.items() if other != thread}
        return replace(self, visits=others if visit is None else {**others, thread: visit})


def _without(entries: Mapping[str, int], key: str) -> dict[str, int]:
    remaining = dict(entries)
    remaining.pop(key, None)
    return remaining
