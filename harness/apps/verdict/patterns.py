"""Recognizes the usual mistakes in a trial's messages, by comparing them with those of the same step without a fault.

    read-modify-write      in a race, the held message is a write or a lock that follows a stale read; blame.py says which one
    cache-aside-race       in a race, the held message fills a cache from a read elsewhere, and another request invalidated it meanwhile
    retry-without-key      an effect was carried out more often than without a fault
    early-acknowledgement  a consumer took a job and crashed or failed, its work is missing, and the job was not delivered again
    lost-job               the same, but the connection broke while the job was being delivered
    dual-write             a service had its effect on one server, and its effect on another is missing

A pattern is named only if the messages show it; otherwise the finding has none.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

from splitbrain.harness.apps.verdict.accesses import share_table, takes_lock
from splitbrain.harness.apps.verdict.blame import list_stale_reads
from splitbrain.harness.apps.verdict.roles import is_side_table
from splitbrain.harness.store.trials import Message, Point, TrialRecord

WORK = ("write", "commit")  # as opposed to a queue's bookkeeping
CACHE_CHANGES = ("set", "invalidate")
NOT_DELIVERED = ("lost-request", "crash-before")


class Pattern(NamedTuple):
    """A mistake's name, and what the application did, as a clause."""

    name: str = ""
    consequence: str = ""


class FaultEffects:
    """The effects of a trial beside those of the same step without a fault. Points are compared without their numbers.

    hit      the message that got the fault, and `point` its point
    sent     the effects that the sender of that message has without a fault
    missing  those of them that are requests, and never took place in the trial
    """

    def __init__(self, trial: TrialRecord, hit: Message, reference: Sequence[Message]) -> None:
        self.trial = trial
        self.hit = hit
        self.point = _unnumber(hit.point)
        self.done = _count_effects(trial.messages)
        self.expected = _count_effects(reference)
        self.work = {_unnumber(message.point) for message in reference if _has_meaning(message, *WORK)}
        self.sent = [point for point in self.expected if point.sender == hit.point.sender]
        self.missing = [point for point in self.sent if point.on == "request" and not self.done[point]]

    def describe_missing(self, point: Point) -> str:
        """Return a clause for an effect that never took place."""
        if point == self.point:
            return f"{point.name} was not sent again"
        return f"{point.name} never reached {point.receiver}"


def recognize_pattern(trial: TrialRecord, reference: Sequence[Message]) -> Pattern:
    """Return the pattern of a trial with a fault. `reference` has the messages of its first step without one."""
    hit = next((message for message in trial.messages if message.fault), None)
    if not trial.injections or hit is None:
        return Pattern()
    if hit.fault == "race":
        return _recognize_race(hit, trial)
    effects = FaultEffects(trial, hit, reference)
    # The first that applies decides.
    for recognize in (_recognize_retry, _recognize_refused_write, _recognize_abandoned_job, _recognize_partial_write):
        pattern = recognize(effects)
        if pattern is not None:
            return pattern
    return Pattern()


def _recognize_retry(effects: FaultEffects) -> Pattern | None:
    """Apply if work was done, or the faulted message published, more often than without a fault."""
    repeated = [point for point, count in effects.expected.items() if point.on == "request" and effects.done[point] > count]
    repeated_work = [point for point in repeated if point in effects.work]
    is_hit_repeated = effects.point in repeated
    is_published_again = is_hit_repeated and _has_meaning(effects.hit, "publish")
    if not repeated_work and not is_published_again:
        return None
    # If the faulted message was repeated, the other repeats follow from it.
    point = effects.point if is_hit_repeated else repeated_work[0]
    if effects.hit.fault == "duplicate":
        return Pattern("retry-without-key", f"{point.receiver} got {point.name} twice")
    return Pattern("retry-without-key", f"{point.sender} sent {point.name} to {point.receiver} again")


def _recognize_refused_write(effects: FaultEffects) -> Pattern | None:
    """Apply if the request was refused although it had stored data. It is a dual write only if another server lacks its effect."""
    stored = _find_refused_write(effects.trial)
    if stored is None:
        return None
    consequence = f"{stored.name} had taken effect on {stored.receiver}, but the request was refused"
    if any(point.receiver != stored.receiver for point in effects.missing):
        return Pattern("dual-write", consequence)
    return Pattern("", consequence)


def _recognize_abandoned_job(effects: FaultEffects) -> Pattern | None:
    """Apply if a consumer took a job, some of its work is missing, and the job was not delivered again."""
    taken = [point for point in effects.sent if point.on == "answer" and effects.done[point]]
    if not effects.missing or not taken:
        return None
    if any(effects.done[point] > effects.expected[point] for point in taken):
        return None  # it was delivered again
    missing_work = [point for point in effects.missing if point in effects.work]
    never = effects.describe_missing((missing_work or effects.missing)[0])
    name = _name_abandoned_job(effects)
    if not name:
        return Pattern("", never)
    return Pattern(name, f"the job that {effects.point.sender} had taken was not delivered again, and {never}")


def _name_abandoned_job(effects: FaultEffects) -> str:
    """Return the mistake by which a job was given up, or "" if the messages do not show it."""
    hit = effects.hit
    if hit.fault.startswith("crash"):
        return "early-acknowledgement"
    if hit.point.on == "answer":
        return "lost-job"  # the fault hit the delivery itself
    later = (_unnumber(message.point) for message in effects.trial.messages if message.at_s > hit.at_s)
    if any(point in effects.sent for point in later):
        return ""  # it may have acknowledged the job only after it had failed
    return "early-acknowledgement"


def _recognize_partial_write(effects: FaultEffects) -> Pattern | None:
    """Apply if an effect is missing. It is a dual write only if the same sender had an effect on another server."""
    if not effects.missing:
        return None
    missing = effects.missing[0]
    never = effects.describe_missing(missing)
    done = [point for point in effects.sent if point.on == "request" and effects.done[point]]
    elsewhere = next((point for point in done if point.receiver != missing.receiver), None)
    if elsewhere is None:
        return Pattern("", never)
    if elsewhere == effects.point:
        return Pattern("dual-write", f"it took effect, but {never}")
    return Pattern("dual-write", f"{elsewhere.name} had taken effect on {elsewhere.receiver}, but {never}")


def _find_refused_write(trial: TrialRecord) -> Point | None:
    """Return the first message that stored data of the application's own, if the trial's request was refused."""
    stored = (each for each in trial.messages if count_deliveries(each) and _has_meaning(each, *WORK))
    own = (each.point for each in stored if any(table != "*" and not is_side_table(table) for table in each.writes))
    return next(own, None) if [each.outcome for each in trial.requests] == ["refused"] else None


def _recognize_race(held: Message, trial: TrialRecord) -> Pattern:
    """Return the pattern of a race, from what the held request had read and what the others wrote while it was held."""
    reads = _list_earlier_reads(held, trial)
    writes = _list_overtaking_writes(held, trial)
    cache_change = next((write.point for write in writes if _has_meaning(write, *CACHE_CHANGES)), None)
    if cache_change and _fills_cache(held, reads):
        return Pattern("cache-aside-race", f"{held.point.sender} filled the cache after another request's {cache_change.name}")
    if not _is_write(held) and not takes_lock(held):
        return Pattern()
    if trial.injections[0].released_s is None:  # earlier releases marked no reads
        has_stale_read = _has_overwritten_read(held, reads, writes)
    else:
        has_stale_read = _has_marked_stale_read(trial, reads)
    return Pattern("read-modify-write") if has_stale_read else Pattern()


def _list_earlier_reads(held: Message, trial: TrialRecord) -> list[Message]:
    """Return the reads without a lock that the held message's sender made before it."""
    earlier = (message for message in trial.messages if message.at_s < held.at_s and message.point.sender == held.point.sender)
    return [message for message in earlier if _has_meaning(message, "read") and not takes_lock(message)]


def _list_overtaking_writes(held: Message, trial: TrialRecord) -> list[Message]:
    """Return the writes that were sent to the held message's server after it."""
    later = (message for message in trial.messages if message.at_s > held.at_s)
    return [message for message in later if message.point.receiver == held.point.receiver and _is_write(message)]


def _fills_cache(held: Message, reads: Sequence[Message]) -> bool:
    """Return True if a message only sets a cached value, after a read from another server."""
    if not _has_meaning(held, "set"):
        return False
    if not set(held.list_meanings()) <= {*CACHE_CHANGES, "read"}:
        return False  # a queue's batch has more in it
    return any(read.point.receiver != held.point.receiver for read in reads)


def _has_marked_stale_read(trial: TrialRecord, reads: Sequence[Message]) -> bool:
    """Return True if the run has marked one of the held request's reads as stale."""
    # If the rival had to wait for a lock, its own copy of the held request's read is the stale one.
    names = {read.point.name for read in reads}
    return any(stale.staleness.is_held or stale.read.point.name in names for stale in list_stale_reads(trial))


def _has_overwritten_read(held: Message, reads: Sequence[Message], writes: Sequence[Message]) -> bool:
    """Return True if a write went to a table that had been read. The first releases stored no tables, so then any table matches."""
    on_same_server = [read for read in reads if read.point.receiver == held.point.receiver]
    return any(share_table(read.reads or ["*"], write.writes or ["*"]) for read in on_same_server for write in writes)


def _is_write(message: Message) -> bool:
    return "effect" in message.traits or _has_meaning(message, "write")


def _has_meaning(message: Message, *meanings: str) -> bool:
    return any(meaning in meanings for meaning in message.list_meanings())


def count_deliveries(message: Message) -> int:
    """Return how often an effect reached its server and was not rejected. A duplicated HTTP request counts twice."""
    is_lost = message.fault in NOT_DELIVERED or (message.fault == "duplicate" and "acknowledges" in message.traits)
    if "effect" not in message.traits or is_lost or re.match(r"error|rolled back|[45]\d\d\b", message.answer):
        return 0
    return 2 if message.fault == "duplicate" else 1


def _count_effects(messages: Sequence[Message]) -> Counter[Point]:
    return Counter(_unnumber(each.point) for each in messages for _ in range(count_deliveries(each)))


def _unnumber(point: Point) -> Point:
    return Point(point.sender, point.receiver, point.name, point.on)
