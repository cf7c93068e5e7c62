"""Explains violations of locks: who acquired a lock when, and still held it when another process acquired it.

"No possible order" does not help users, who need to see the two acquires and what became of them. The search has already found the
violation, and verifier.py verifies it. This module only supplies a better message, if the operations that it names are a contradiction by
themselves. Otherwise the general message stays.

A process certainly holds a mutex from the return of its acquire until a release that may end it is invoked. It certainly holds a lease,
which may expire, if `holds` or `use` confirms it and no other process can have acquired it since.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from splitbrain.checkers.linearizable.operations import show
from splitbrain.checkers.objects.model import Model
from splitbrain.checkers.objects.models.fenced_mutex import FencedMutex
from splitbrain.checkers.objects.models.lease import Lease
from splitbrain.checkers.objects.models.mutex import REFUSED, Mutex
from splitbrain.checkers.objects.models.semaphore import Semaphore
from splitbrain.checkers.objects.operations import Operation
from splitbrain.harness.history.history import History

HELD_TWICE, HELD_TWICE_LOST, LOST_CHANGE = "held-twice", "held-twice-lost", "lost-change"  # kinds of violations
MAX_ACQUIRES_IN_MESSAGE = 12  # maximum number of acquires in a sentence
MAX_ACQUIRES_EXAMINED = 16  # acquires examined before the violation; in most histories no more can be active at once


class Explanation(NamedTuple):
    """A message, the operations that it names, and the kind of violation, if it is a usual one."""

    message: str
    operations: list[Operation]
    kind: str | None = None


class Lock(NamedTuple):
    """One lock: its operations in order of invocation, its model, its name for messages, and `at`, which formats an operation's time."""

    operations: Sequence[Operation]
    model: Any
    name: str
    at: Callable[[Operation], str]

    def list_granted(self, before: int) -> list[Operation]:
        """Return the acquires that had certainly succeeded before a position, the latest first."""
        return sorted((op for op in self.operations if op.ret < before and self.may_acquire(op)), key=lambda op: -op.ret)

    def may_acquire(self, op: Operation) -> bool:
        """Return whether the operation is an acquire that was not refused."""
        return op.f in ("acquire", "decr") and self.model.result_of(op) != REFUSED

    def find_release(self, acquire: Operation) -> Operation | None:
        """Return the first release that may have ended this acquire: by its process, or by any if anyone may release the lock."""
        anyone = not self.model.by_process
        releases = (op for op in self.operations if op.f == "release" and (anyone or op.process == acquire.process))
        return next((op for op in releases if op.ret > acquire.call), None)


def explain_lock(operations: Sequence[Operation], stuck_call: int, model: Model, key: Any, history: History) -> Explanation | None:
    """Explain a violation in terms of the lock, or return None. `stuck_call` is the call of the operation that no order explains."""
    explain = next((explain for kind, explain in EXPLAINERS.items() if isinstance(model, kind)), None)
    op = next((op for op in operations if op.call == stuck_call), None)
    if explain is None or op is None:
        return None
    noun = "semaphore" if isinstance(model, Semaphore) else "lock"
    name = f"the {noun}" if key is None else f"{noun} {key if isinstance(key, str) and key.isprintable() else show(key)}"
    return explain(Lock(operations, model, name, _make_time_formatter(operations, history)), op)


def _make_time_formatter(operations: Sequence[Operation], history: History) -> Callable[[Operation], str]:
    """Return a function that formats the time of an operation, or only its index if the history has no times."""

    def moment(op: Operation) -> int:
        return history.ops[op.done if op.done >= 0 else op.index].time

    if not any(moment(op) for op in operations):
        return lambda op: f"#{op.index}"
    return lambda op: f"{moment(op) / 1e9:.3f} s (#{op.index})"


def _explain_mutex(lock: Lock, op: Operation) -> Explanation | None:
    if op.f == "release":
        message = f"{_describe_process(op)} released {lock.name} at {lock.at(op)}, and did not hold it"
        return Explanation(message if lock.model.by_process else message.replace("and did not hold it", "which was not held"), [op])
    if not lock.may_acquire(op):
        return _explain_refusal(lock, op, "the lock was held, but no process held it")
    # Look for an earlier acquire that no release could have ended before `op` returned.
    own_release = lock.find_release(op)
    for earlier_acquire in lock.list_granted(op.ret)[:MAX_ACQUIRES_EXAMINED]:
        end = lock.find_release(earlier_acquire)
        # otherwise `op` may have been released before `first` took effect
        certainly_overlap = earlier_acquire.ret < op.call or own_release is None or own_release.call > op.ret
        if certainly_overlap and (end is None or end.call > op.ret):
            return _explain_held_twice(lock, earlier_acquire, op, [end for end in (end, own_release) if end is not None])
    return _explain_tokens(lock, op) if isinstance(lock.model, FencedMutex) else None


def _explain_refusal(lock: Lock, op: Operation, why: str) -> Explanation:
    """Explain a refused acquire that no order explains. It is wrong even by itself, since all locks start free."""
    return Explanation(f"{_describe_process(op)} did not get {lock.name} at {lock.at(op)}: it was told that {why}", [op])


def _explain_held_twice(lock: Lock, first: Operation, op: Operation, releases: list[Operation]) -> Explanation:
    if first.process == op.process:
        message = f"{_describe_process(op)} acquired {lock.name} at {lock.at(first)}, and again at {lock.at(op)} without having released it"
        return Explanation(f"{message}; a {lock.model.name} is not re-entrant", [first, op, *dict.fromkeys(releases)])
    message = (
        f"{_describe_process(first)} acquired {lock.name} at {lock.at(first)} and still held it when {_describe_process(op)} acquired it "
        f"at {lock.at(op)}"
    )
    release = releases[0] if releases and releases[0].process == first.process else None
    release_clause = (
        f"; {_describe_process(first)} released it at {lock.at(release)}"
        if release is not None
        else f"; {_describe_process(first)} had not released it"
    )
    return Explanation(message + release_clause, [first, op, *dict.fromkeys(releases)], HELD_TWICE)


def _explain_tokens(lock: Lock, op: Operation) -> Explanation | None:
    """Explain an acquire whose fencing token is a duplicate, or lower than an earlier one."""
    tokens = {other: lock.model.result_of(other) for other in lock.list_granted(op.ret)}
    own_token = lock.model.result_of(op)
    conflicting = {other: token for other, token in tokens.items() if token == own_token or (token > own_token and other.ret < op.call)}
    first = max(conflicting, key=conflicting.__getitem__, default=None)
    if first is None:
        return None
    rule = "tokens must be unique" if conflicting[first] == own_token else "a later token must be greater"
    acquired = f"{_describe_process(first)} acquired {lock.name} with token {conflicting[first]} at {lock.at(first)}"
    return Explanation(f"{acquired}, and {_describe_process(op)} with token {own_token} at {lock.at(op)}: {rule}", [first, op])


def _explain_lease(lock: Lock, op: Operation) -> Explanation | None:
    if op.f == "acquire" and not lock.may_acquire(op):
        return _explain_refusal(lock, op, "the lock was held, but no process had acquired it since its last release")
    if not _confirms_lease(op):
        return None
    return _explain_two_holders(lock, op) or (_explain_lost_update(lock, op) if op.f == "use" else None)


def _explain_two_holders(lock: Lock, op: Operation) -> Explanation | None:
    """Explain that a process used a lease that it never acquired, had released, or had lost to another process."""
    action = "was told that it held it" if op.f == "holds" else "used the protected resource"
    own_acquires = _list_earlier_acquires(lock, op)
    if not own_acquires:
        return Explanation(
            f"{_describe_process(op)} {action.replace('held it', f'held {lock.name}')} at {lock.at(op)}, and had never acquired it", [op]
        )
    first = own_acquires[-1]
    if any(other.crashed for other in own_acquires):
        return None  # a crashed acquire may have taken effect at any later moment
    acquired = f"{_describe_process(first)} acquired {lock.name} at {lock.at(first)}"
    own_ops = (other for other in lock.operations if other.process == op.process and first.call < other.call and other.ret < op.call)
    if (released := next((other for other in own_ops if other.f == "release"), None)) is not None:
        return Explanation(f"{acquired}, released it at {lock.at(released)}, and still {action} at {lock.at(op)}", [first, released, op])
    # Look for another process that acquired the lease after `first` and before `op`.
    for second in lock.list_granted(op.call)[:MAX_ACQUIRES_EXAMINED]:
        if second.process == op.process or second.ret < first.call:
            continue
        if second.call > first.ret:
            text = f"{acquired} and still held it when {_describe_process(second)} acquired it at {lock.at(second)}"
            ends = [end for end in (lock.find_release(first), lock.find_release(second)) if end is not None]
            return Explanation(f"{text}: {_describe_process(op)} {action} at {lock.at(op)}", [first, second, op, *ends], HELD_TWICE)
        # The two acquires overlap, so either may be the later one. It is a contradiction only if the other process also
        # confirmed its lease after both had returned, without acquiring it again.
        confirmations = (
            other for other in lock.operations if _confirms_lease(other) and other.process == second.process and other.ret < op.ret
        )
        confirmation = next((other for other in confirmations if other.call > max(first.ret, second.ret)), None)
        others = _list_earlier_acquires(lock, confirmation) if confirmation is not None else []
        if confirmation is not None and others[-1:] == [second] and not any(other.crashed for other in others):
            text = f"{acquired}, and {_describe_process(second)} at {lock.at(second)}; then both held it at once"
            message = f"{text}: one {action} at {lock.at(op)}, the other at {lock.at(confirmation)}"
            return Explanation(message, [first, second, confirmation, op], HELD_TWICE)
    return None


def _confirms_lease(op: Operation) -> bool:
    """Return whether the operation shows that its process held the lease."""
    return op.f in ("holds", "use") and not op.crashed and op.result != REFUSED


def _list_earlier_acquires(lock: Lock, op: Operation) -> list[Operation]:
    """Return the earlier acquires by the same process that were not refused."""
    return [other for other in lock.operations if other.process == op.process and other.call < op.call and lock.may_acquire(other)]


def _explain_lost_update(lock: Lock, op: Operation) -> Explanation | None:
    """Explain a lost update: the counter that the lease protects returned a number twice, or one that is too low."""
    earlier_uses = [other for other in lock.operations if other.f == "use" and other.ret < op.ret and isinstance(other.result, int)]
    conflicting = [other for other in earlier_uses if other.result == op.result or (other.result > op.result and other.ret < op.call)]
    other = min(conflicting, key=lambda other: (other.result != op.result, -other.result), default=None)
    if other is None:
        return None
    same = other.result == op.result
    acquires = [
        own_acquires[-1] for own_acquires in (_list_earlier_acquires(lock, other), _list_earlier_acquires(lock, op)) if own_acquires
    ]
    if same and other.process != op.process and len(acquires) == 2:
        (first_acquire, first_use), (second_acquire, second_use) = sorted(
            zip(acquires, (other, op), strict=True), key=lambda pair: pair[0].call
        )
        end = lock.find_release(first_acquire)
        still_held = end is None or end.call > second_acquire.ret
        overlap_clause = (
            f"and had not released it when {_describe_process(second_acquire)} got it"
            if still_held
            else f"and {_describe_process(second_acquire)}"
        )
        acquired = (
            f"{_describe_process(first_acquire)} acquired {lock.name} at {lock.at(first_acquire)}, {overlap_clause} at "
            f"{lock.at(second_acquire)}"
        )
        acquired += ", so the first lease had expired or the lock was granted twice" if still_held else ""
        when = " and ".join(lock.at(each) for each in sorted((first_use, second_use), key=lambda each: each.ret))
        lost_clause = f"both incremented the protected counter to {op.result}, at {when}"
        ends = [end for end in (end, lock.find_release(second_acquire)) if end is not None]
        return Explanation(
            f"{acquired}; {lost_clause}: one update was lost",
            [first_acquire, second_acquire, first_use, second_use, *ends],
            HELD_TWICE_LOST if still_held else LOST_CHANGE,
        )
    earlier_clause = f"the counter protected by {lock.name} gave {_describe_process(other)} number {other.result} at {lock.at(other)}"
    again = "the same number" if same else f"later number {op.result}"
    return Explanation(
        f"{earlier_clause}, and {_describe_process(op)} {again} at {lock.at(op)}: an update was lost", [other, op], LOST_CHANGE
    )


def _explain_semaphore(lock: Lock, op: Operation) -> Explanation | None:
    if op.f in ("acquire", "decr") and not lock.may_acquire(op) and _count_permits(op) <= lock.model.initial:
        return _explain_refusal(
            lock, op, f"there were not enough permits, but {_count_permits(op)} {'was' if _count_permits(op) == 1 else 'were'} available"
        )
    if not lock.may_acquire(op):
        return None
    outstanding = sorted(lock.list_granted(op.ret + 1), key=lambda other: other.call)  # acquires whose permits were not released
    # Let each release that may have taken effect cancel one acquire of equally many permits, preferably of the same process.
    for release in (other for other in lock.operations if other.f in ("release", "incr") and other.call < op.ret):
        alike = [other for other in outstanding if _count_permits(other) == _count_permits(release) and other.call < release.ret]
        if not alike:
            return None  # only some of the permits were released, or more than were acquired
        outstanding.remove(next((other for other in alike if other.process == release.process), alike[0]))
    count = sum(map(_count_permits, outstanding))
    if count <= lock.model.initial:
        return None
    holders = [
        f"{_describe_process(other)} {f'{_count_permits(other)} ' if _count_permits(other) > 1 else ''}at {lock.at(other)}"
        for other in outstanding
    ]
    more = f", and {len(outstanding) - MAX_ACQUIRES_IN_MESSAGE} more" if len(outstanding) > MAX_ACQUIRES_IN_MESSAGE else ""
    capacity = f"{lock.model.initial} permit{'' if lock.model.initial == 1 else 's'}"
    return Explanation(
        f"{lock.name} has {capacity}, but {count} were held at once: acquired by {', '.join(holders[:MAX_ACQUIRES_IN_MESSAGE])}{more}",
        outstanding,
    )


def _count_permits(op: Operation) -> int:
    return 1 if op.f in ("decr", "incr") or op.argument is None else int(op.argument)


def _describe_process(op: Operation) -> str:
    return f"process {op.process}" + (f" on {op.node}" if op.node else "")


EXPLAINERS: dict[type[Model], Callable[[Lock, Operation], Explanation | None]] = {
    Mutex: _explain_mutex,
    Lease: _explain_lease,
    Semaphore: _explain_semaphore,
}
