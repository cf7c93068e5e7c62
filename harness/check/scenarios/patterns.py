"""Recognizes the usual mistakes in a trial's messages, by comparing them with those of the same step without a fault.

    read-modify-write      in a race, the held message is a write or a lock that follows a stale read; check/blame.py says which one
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

from splitbrain.harness.check.accesses import share_table, takes_lock
from splitbrain.harness.check.blame import list_stale_reads
from splitbrain.harness.check.scenarios.roles import is_side_table
from splitbrain.harness.store.trials import Message, Point, TrialRecord

WORK = ("write", "commit")  # as opposed to a queue's bookkeeping
CACHE_CHANGES = ("set", "invalidate")
NOT_DELIVERED = ("lost-request", "crash-before")


class Pattern(NamedTuple):
    """A mistake's name, and what the application did, as a clause."""

    name: str = ""
    consequence: str = ""


def recognize_pattern(trial: TrialRecord, reference: Sequence[Message]) -> Pattern:
    """Return the pattern of a trial with a fault. `reference` has the messages of its first step without one."""
    if not trial.injections or not (hit := next((each for each in trial.messages if each.fault), None)):
        return Pattern()
    if hit.fault == "race":
        return _recognize_race(hit, trial)
    done, expected = _count_effects(trial.messages), _count_effects(reference)
    work = {_unnumber(each.point) for each in reference if _has_meaning(each, *WORK)}
    repeated = [point for point in expected if done[point] > expected[point] and point.on == "request"]
    own = _unnumber(hit.point)
    if work.intersection(repeated) or (own in repeated and _has_meaning(hit, "publish")):
        point = own if own in repeated else next(each for each in repeated if each in work)  # other repeats follow from its own
        who = (
            f"{point.receiver} got {point.name} twice"
            if hit.fault == "duplicate"
            else f"{point.sender} sent {point.name} to {point.receiver} again"
        )
        return Pattern("retry-without-key", who)
    sender = hit.point.sender
    sent = [point for point in expected if point.sender == sender]
    missing = [point for point in sent if point.on == "request" and not done[point]]
    if stored := _find_refused_write(trial):
        is_dual = any(point.receiver != stored.receiver for point in missing)
        return Pattern("dual-write" if is_dual else "", f"{stored.name} had taken effect on {stored.receiver}, but the request was refused")
    if not missing:
        return Pattern()
    taken = [point for point in sent if point.on == "answer" and done[point]]
    if taken and all(done[point] <= expected[point] for point in taken):
        never = _describe_missing(next((point for point in missing if point in work), missing[0]), hit)
        name = "lost-job" if hit.point.on == "answer" and not hit.fault.startswith("crash") else "early-acknowledgement"
        later = (_unnumber(each.point) for each in trial.messages if each.at_s > hit.at_s)
        if hit.point.on == "request" and not hit.fault.startswith("crash") and any(point in sent for point in later):
            name = ""  # it may have acknowledged the job only after it had failed
        return Pattern(name, f"the job that {sender} had taken was not delivered again, and {never}") if name else Pattern("", never)
    never = _describe_missing(missing[0], hit)
    if first := next((point for point in sent if point.on == "request" and done[point] and point.receiver != missing[0].receiver), None):
        took_effect = "it took effect" if first == _unnumber(hit.point) else f"{first.name} had taken effect on {first.receiver}"
        return Pattern("dual-write", f"{took_effect}, but {never}")
    return Pattern("", never)


def _find_refused_write(trial: TrialRecord) -> Point | None:
    """Return the first message that stored data of the application's own, if the trial's request was refused."""
    stored = (each for each in trial.messages if count_deliveries(each) and _has_meaning(each, *WORK))
    own = (each.point for each in stored if any(table != "*" and not is_side_table(table) for table in each.writes))
    return next(own, None) if [each.outcome for each in trial.requests] == ["refused"] else None


def _describe_missing(point: Point, hit: Message) -> str:
    return f"{point.name} was not sent again" if point == _unnumber(hit.point) else f"{point.name} never reached {point.receiver}"


def _recognize_race(held: Message, trial: TrialRecord) -> Pattern:
    point = held.point
    messages = trial.messages
    earlier = (each for each in messages if each.at_s < held.at_s and each.point.sender == point.sender)
    reads = [each for each in earlier if _has_meaning(each, "read") and not takes_lock(each)]
    meanwhile = [each for each in messages if each.at_s > held.at_s and each.point.receiver == point.receiver and _is_write(each)]
    changed = next((each.point for each in meanwhile if _has_meaning(each, *CACHE_CHANGES)), None)
    fills_cache = _has_meaning(held, "set") and set(held.list_meanings()) <= {*CACHE_CHANGES, "read"}  # a queue's batch has more in it
    if fills_cache and changed and any(each.point.receiver != point.receiver for each in reads):
        return Pattern("cache-aside-race", f"{point.sender} filled the cache after another request's {changed.name}")
    if trial.injections[0].released_s is not None:
        # If the rival had to wait for a lock, its own copy of the held request's read is the stale one.
        own = {each.point.name for each in reads}
        has_stale_read = any(each.staleness.is_held or each.read.point.name in own for each in list_stale_reads(trial))
    else:  # earlier releases marked no reads, and the first ones stored no tables
        same = [each for each in reads if each.point.receiver == point.receiver]
        has_stale_read = any(share_table(read.reads or ["*"], write.writes or ["*"]) for read in same for write in meanwhile)
    return Pattern("read-modify-write") if (_is_write(held) or takes_lock(held)) and has_stale_read else Pattern()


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
