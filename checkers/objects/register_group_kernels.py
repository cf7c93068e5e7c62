"""The kernels of register_groups.py: a depth-first search for one linearization of transactions on registers.

The complete search (search.py) keeps every order that is still possible, although one is enough. This one lets each transaction take
effect as late as it can: right before its return. Only when that leads nowhere does it go back, and try other pending ones first. A
read-only transaction takes effect as soon as it is legal, which forbids nothing.

Invariant: `held` is the result of a legal order, which respects real time, of all transactions that have returned and of the pending ones
in the mask `applied`. So whatever the search skips, by a heuristic or a collision of hashes, can only make it give up.

Example: write 1 and write 2 overlap and return in this order, and then a read returns 1. Write 1 cannot go first, since write 2 would
overwrite it before that read. So the search applies write 2 at the return of write 1, and then write 1.

`txns` is (first, size, ret, has_results) by transaction, and `mops` is (is_write, key, version, needed_until) by micro-op. An *event* is
2t for the call of transaction t, and 2t + 1 for its return. A pending transaction has a *slot*, its bit in the masks.

Source: Wing & Gong 1993, with Lowe's cache of visited configurations.
"""

from __future__ import annotations

import numpy as np

from splitbrain.checkers.budget import OPS_PER_REFILL
from splitbrain.harness.compiled.kernels import njit

SLOTS = 62
VISITED_BITS = 20  # the cache of visited configurations has one entry for each value of this many bits of the hash
# The columns of a choice: a configuration at a return, the length of the trail then, and the mask of the transactions left to try.
EVENT, APPLIED, HASH, TRAIL, UNTRIED = range(5)
_MULTIPLIER = 0x2545F4914F6CDD1D


@njit(cache=True, nogil=True, _nrt=False)
def _find_leader(leader, key):  # type: ignore[no-untyped-def]
    """Return the root of a key's tree, and halve the path to it."""
    while leader[key] != key:
        leader[key] = leader[leader[key]]
        key = leader[key]
    return key


@njit(cache=True, nogil=True, _nrt=False)
def label_groups(first, size, key, leader, group):  # type: ignore[no-untyped-def]
    """Set group[t] to one key of those that transactions connect with t's, or to -1 if t is empty. leader[k] must be k at first."""
    for t in range(len(first)):
        for mop in range(first[t] + 1, first[t] + size[t]):
            leader[_find_leader(leader, np.int64(key[mop]))] = _find_leader(leader, np.int64(key[first[t]]))
    for t in range(len(first)):
        group[t] = _find_leader(leader, np.int64(key[first[t]])) if size[t] else -1
    return True


@njit(cache=True, nogil=True, _nrt=False)
def _mix(number):  # type: ignore[no-untyped-def]
    """Return a hash of a number. Overflow is intended."""
    number = (number + 1) * _MULTIPLIER
    return (number ^ (number >> 32)) * _MULTIPLIER


@njit(cache=True, nogil=True, _nrt=False)
def _assign_slots(events, slot):  # type: ignore[no-untyped-def]
    """Give each transaction a slot that is free while it is pending. Return how many are needed, or -1 if there are too few."""
    taken, slot_count = 0, 0
    for event in events:
        if not event & 1:
            free = 0
            while free < SLOTS and taken >> free & 1:
                free += 1
            if free == SLOTS:
                return -1
            slot[event >> 1], slot_count = free, max(slot_count, free + 1)
        taken ^= 1 << slot[event >> 1]
    return slot_count


@njit(cache=True, nogil=True, _nrt=False)
def _undo(held, trail, length, new_length):  # type: ignore[no-untyped-def]
    """Undo the latest writes. The trail has (key, former version) of each."""
    for row in range(length - 1, new_length - 1, -1):
        held[trail[row, 0]] = trail[row, 1]


@njit(cache=True, nogil=True, _nrt=False)
def _apply(t, txns, mops, held, trail, length):  # type: ignore[no-untyped-def]
    """Run a transaction. Return (the new length of the trail, the change of the state's hash), or (-1, 0) and no change if illegal."""
    first, size, _, has_results = txns
    is_write, key, version, _ = mops
    new_length, change = length, 0
    for mop in range(first[t], first[t] + size[t]):
        if is_write[mop]:
            trail[new_length, 0], trail[new_length, 1] = key[mop], held[key[mop]]
            change ^= _mix(held[key[mop]]) ^ _mix(version[mop])
            held[key[mop]], new_length = version[mop], new_length + 1
        elif has_results[t] and held[key[mop]] != version[mop]:
            _undo(held, trail, new_length, length)
            return -1, 0
    return new_length, change


@njit(cache=True, nogil=True, _nrt=False)
def _compare(t, other, txns, mops):  # type: ignore[no-untyped-def]
    """Return (whether the order of two transactions may matter, whether `other` must precede t).

    It must if it writes a key of t's, and returns before the last read of t's version is called.
    """
    first, size, ret, _ = txns
    is_write, key, _, needed_until = mops
    conflicts = False
    for mop in range(first[t], first[t] + size[t]):
        for other_mop in range(first[other], first[other] + size[other]):
            if key[mop] == key[other_mop] and (is_write[mop] or is_write[other_mop]):
                conflicts = True
                if is_write[mop] and is_write[other_mop] and ret[other] < needed_until[mop]:
                    return True, True
    return conflicts, False


@njit(cache=True, nogil=True, _nrt=False)
def _select_candidates(returning_slot, pending, applied, txns, mops):  # type: ignore[no-untyped-def]
    """Return the mask of the transactions that may go next: those that conflict with the returning one, also through each other."""
    joined, examined, candidates = 1 << returning_slot, 0, 0
    while joined != examined:
        for one in range(len(pending)):
            if not (joined & ~examined) >> one & 1:
                continue
            examined, must_wait = examined | 1 << one, False
            for other in range(len(pending)):
                if other != one and pending[other] >= 0 and not applied >> other & 1:
                    conflicts, precedes = _compare(pending[one], pending[other], txns, mops)
                    joined, must_wait = joined | (1 << other if conflicts else 0), must_wait or precedes
            if not must_wait:
                candidates |= 1 << one
    return candidates


@njit(cache=True, nogil=True, _nrt=False)
def _advance(at, applied, events, slot, pending, is_read_only, txns, mops, held, trail):  # type: ignore[no-untyped-def]
    """Go on from event number `at` to the first return of a transaction that has not taken effect. Return (its number, `applied`)."""
    while at < len(events):
        t = events[at] >> 1
        if events[at] & 1:
            for each in range(len(pending)):
                is_waiting = pending[each] >= 0 and is_read_only[pending[each]] and not applied >> each & 1
                if is_waiting and _apply(pending[each], txns, mops, held, trail, np.int64(0))[0] >= 0:
                    applied |= 1 << each
            if not applied >> slot[t] & 1:
                break
            applied ^= 1 << slot[t]
        pending[slot[t]] = -1 if events[at] & 1 else t
        at += 1
    return at, applied


@njit(cache=True, nogil=True)
def find_order(events, txns, mops, is_read_only, held, budget):  # type: ignore[no-untyped-def]
    """Return True if a linearization was found from the versions in `held`, and False if the search gave up."""
    slot = np.empty(len(is_read_only), np.int64)
    slot_count = _assign_slots(events, slot)
    if slot_count < 0:
        return False
    pending, visited = np.full(slot_count, -1, np.int64), np.zeros(1 << VISITED_BITS, np.int64)
    choices, trail = np.empty((len(slot) + 1, UNTRIED + 1), np.int64), np.empty((len(mops[0]), 2), np.int64)
    at = applied = state_hash = length = depth = furthest = np.int64(0)
    left = budget
    while True:
        at, applied = _advance(at, applied, events, slot, pending, is_read_only, txns, mops, held, trail)
        if at == len(events):
            return True
        # The budget is that of checkers/budget.py. Each transaction has two events.
        if at > furthest:
            left, furthest = min(budget, left + budget // OPS_PER_REFILL * (at - furthest) // 2), at
        left -= 1
        if left < 0:
            return False
        config_hash = _mix(_mix(state_hash ^ at) ^ applied)
        entry = (config_hash >> 64 - VISITED_BITS) & (len(visited) - 1)
        if visited[entry] != config_hash:
            visited[entry], choice, depth = config_hash, choices[depth], depth + 1
            choice[EVENT], choice[APPLIED], choice[HASH], choice[TRAIL] = at, applied, state_hash, length
            choice[UNTRIED] = _select_candidates(slot[events[at] >> 1], pending, applied, txns, mops)
        # Apply the next legal candidate of the latest choice that has one. The returning transaction is the first.
        while True:
            if depth == 0:
                return False
            choice = choices[depth - 1]
            if not choice[UNTRIED]:
                depth -= 1
                continue
            _undo(held, trail, length, choice[TRAIL])
            length = choice[TRAIL]
            while at > choice[EVENT]:
                at -= 1
                pending[slot[events[at] >> 1]] = events[at] >> 1 if events[at] & 1 else -1
            chosen = slot[events[at] >> 1]
            while not choice[UNTRIED] >> chosen & 1:
                chosen = (chosen + 1) % slot_count
            choice[UNTRIED] ^= 1 << chosen
            new_length, change = _apply(pending[chosen], txns, mops, held, trail, length)
            if new_length >= 0:
                length, applied, state_hash = new_length, choice[APPLIED] | 1 << chosen, choice[HASH] ^ change
                break
