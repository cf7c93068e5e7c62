"""Marks the reads of a race that the other request's write has made stale.

A read is a candidate if the other request wrote its table, and that write took effect only after it. The fault-free trials then decide:
the read is stale if it gets another answer when the other request runs first. A read under a lock is never stale.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from splitbrain.harness.apps.verdict.accesses import share_table, takes_lock
from splitbrain.harness.store.trials import Message, Staleness, TrialRecord

FAILED = ("error", "rolled back", "not run")  # how the answer to a write begins if it has had no effect


class Turns(NamedTuple):
    """The messages of one request without a fault: when it runs before the other one, and when it runs after it."""

    first: Sequence[Message]
    second: Sequence[Message]


class Phases(NamedTuple):
    """The messages of a race: the held request's before the hold, the rival's during it, and those of both from its release on."""

    before: list[Message]
    held: Message
    during: list[Message]
    after: list[Message]
    released_s: float


def mark_stale_reads(race: TrialRecord, trials: Sequence[TrialRecord]) -> None:
    """Set `stale` in the messages of a race. `trials` are those of the run."""
    if (phases := _split_at_hold(race)) is None:
        return
    serial = [each for each in trials if each.scenario == race.scenario and len(each.requests) > 1 and not each.injections]
    held_turns = _find_turns(serial, race.steps[0])
    rival_turns = _find_turns(serial, race.steps[1])
    callers = {message.point.sender for message in race.messages}

    def mark(reads: Sequence[Message], until_s: float, writes: Sequence[Message], turns: Turns, is_held: bool) -> None:
        for read in reads:
            if not _is_plain_read(read, until_s):
                continue
            if read.point.receiver in callers:  # such a call only leads to the real read
                continue
            if write := _find_write(read, writes):
                position = next(at for at, message in enumerate(race.messages) if message is write)
                read.stale = _compare_with_turns(read, reads, turns, Staleness(position, is_held))

    rivals_writes = list(_list_committed(phases.during, phases.released_s))
    mark(phases.before, phases.held.at_s, rivals_writes, held_turns, is_held=True)
    mark(phases.during, phases.released_s, _list_unseen_messages(phases, held_turns), rival_turns, is_held=False)


def _split_at_hold(race: TrialRecord) -> Phases | None:
    """Return the phases of a race, or None if nothing was held and released."""
    held = next((message for message in race.messages if message.fault == "race"), None)
    released_s = race.injections[0].released_s
    if held is None or released_s is None:
        return None
    before = [message for message in race.messages if message.at_s < held.at_s]
    during = [message for message in race.messages if held.at_s < message.at_s < released_s]
    after = [message for message in race.messages if message.at_s >= released_s]
    return Phases(before, held, during, after, released_s)


def _list_unseen_messages(phases: Phases, held_turns: Turns) -> list[Message]:
    """Return the held request's messages whose effect the rival could not see: those not committed before the hold, and the later ones."""
    committed = list(_list_committed(phases.before, phases.held.at_s))
    pending = [message for message in phases.before if not any(message is each for each in committed)]
    # After the hold, a rival that had to wait sends messages too.
    own_names = {message.point.name for message in held_turns.first}
    later = [message for message in phases.after if message.point.name in own_names]
    return [*pending, phases.held, *later]


def _find_turns(serial: Sequence[TrialRecord], step: str) -> Turns:
    """Return a step's messages in the latest serial orders."""
    ran = [trial for trial in reversed(serial) if trial.messages]
    # An order that was copied, not run, has the same request twice. So one trial shows it in both places.
    if any(trial.is_copy for trial in serial):
        begun = followed = ran
    else:
        begun = [trial for trial in ran if trial.steps[0] == step]
        followed = [trial for trial in ran if trial.steps[0] != step]
    first = _split_turns(begun[0]).first if begun else []
    second = _split_turns(followed[0]).second if followed else []
    return Turns(first, second)


def _split_turns(serial: TrialRecord) -> Turns:
    """Return the messages of a serial order's first request, and those of its second."""
    second_s = serial.requests[1].at_s
    return Turns([each for each in serial.messages if each.at_s < second_s], [each for each in serial.messages if each.at_s >= second_s])


def _is_plain_read(message: Message, until_s: float) -> bool:
    is_answered = message.answered_s is not None and message.answered_s <= until_s and not message.answer.startswith(FAILED)
    return is_answered and message.list_meanings() == ["read"] and "effect" not in message.traits and not takes_lock(message)


def _list_committed(messages: Sequence[Message], until_s: float) -> Iterator[Message]:
    """Yield the writes that others could see by a time: those outside a transaction, and those whose commit was answered."""
    for position, message in enumerate(messages):
        effects = (each for each in messages[position:] if "effect" in each.traits and each.point.receiver == message.point.receiver)
        effect = next((each for each in effects if share_table(each.writes, message.writes)), None)
        if effect and effect.answered_s is not None and effect.answered_s <= until_s and not effect.answer.startswith(FAILED):
            yield message


def _find_write(read: Message, messages: Sequence[Message]) -> Message | None:
    """Return the write to a read's table that has the longest value in common with it, which is usually a key."""
    writes = [
        message
        for message in messages
        if message.point.receiver == read.point.receiver
        and share_table(message.writes, read.reads)
        and "commit" not in message.list_meanings()
        and not message.answer.startswith((*FAILED, "0 rows"))
    ]

    def rank(write: Message) -> tuple[bool, int]:
        shared = set(write.words or ()) & set(read.words or ())
        return "*" not in write.writes, max(map(len, shared), default=0)

    return max(writes, key=rank, default=None)


def _compare_with_turns(read: Message, own: Sequence[Message], turns: Turns, staleness: Staleness) -> Staleness | None:
    """Return None if a read gets the same answer after the other request, and otherwise `staleness` with what is known."""
    first, second = _find_twin(read, own, turns.first), _find_twin(read, own, turns.second)
    if second is None:
        return staleness
    if second.answer != read.answer:
        staleness.is_proved, staleness.answer_in_turn = True, second.answer
    elif read.digest and second.digest == read.digest:
        return None
    else:  # other values prove nothing if they differ in every trial
        staleness.is_proved = bool(read.digest) and first is not None and first.digest == read.digest
    return staleness


def _find_twin(read: Message, own: Sequence[Message], others: Sequence[Message]) -> Message | None:
    """Return the same read in another trial: the n-th one with its text."""

    def list_alike(messages: Sequence[Message]) -> list[Message]:
        return [each for each in messages if (each.point.name, each.statement) == (read.point.name, read.statement)]

    number, alike = next(at for at, each in enumerate(list_alike(own)) if each is read), list_alike(others)
    return alike[number] if number < len(alike) else None
