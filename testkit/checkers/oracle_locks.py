"""Mutexes and leases for the brute-force oracle (oracle_objects.py), each by its definition."""

from __future__ import annotations

from typing import Any

MISSING = "<nobody knows>"
REFUSED = "<refused>"


class Mutex:
    """A mutex. An acquire completes with no value, or with false if somebody holds it."""

    start: Any = None
    tokens = False
    owned = True

    def ask(self, rng, state, process):
        mine = self.holder(state) == (process if self.owned else 0)
        return ("release" if rng.random() < (0.85 if mine else 0.1) else "acquire"), None

    def holder(self, state):
        return state

    def after(self, state, op):
        who = op.process if self.owned else 0
        if op.f == "release":
            return [None] if state == who else []
        if op.answer is False:
            return [] if state is None else [state]
        return [who] if state is None else []

    def do(self, rng, state, f, argument, process):
        who = process if self.owned else 0
        if f == "release":
            return (None, None) if state == who else (REFUSED, state)
        return (None, who) if state is None else (rng.choice([False, REFUSED, REFUSED]), state)


class UnownedMutex(Mutex):
    owned = False
    faults = (0.0, 0.4, 0.8)


class FencedMutex(Mutex):
    """The state is the holder and all tokens issued so far."""

    start: Any = (None, ())
    tokens = True

    def holder(self, state):
        return state[0]

    def after(self, state, op):
        holder, given = state
        after = super().after(holder, op)
        if op.f == "acquire" and after and op.answer is MISSING:
            return [(after[0], (*given, token)) for token in range(12) if all(token > other for other in given)]
        if op.f == "acquire" and after and op.answer is not False:
            return [(after[0], (*given, op.answer))] if all(op.answer > other for other in given) else []
        return [(one, given) for one in after]

    def do(self, rng, state, f, argument, process):
        answer, holder = super().do(rng, state[0], f, argument, process)
        if f == "acquire" and answer is None:
            answer = max(state[1], default=0) + rng.choice([1, 1, 2])
            return answer, (holder, (*state[1], answer))
        return answer, (holder, state[1])


class Lease:
    """The state is the process that acquired it last, unless that one released it, and the numbers issued so far."""

    start: Any = (None, ())
    faults = (0.3,)
    of_holder = ("use",) * 5 + ("holds",) * 2 + ("release",)

    def ask(self, rng, state, process):
        if state[0] is None:
            return "acquire", None
        return rng.choice(self.of_holder if state[0] == process else ("acquire", "holds")), None

    def after(self, state, op):
        holder, numbers = state
        mine = holder == op.process
        if op.f == "release":
            return [(None if mine else holder, numbers)]
        if op.f == "acquire":
            return [(op.process, numbers)] if op.answer is not False else [] if holder is None else [state]
        if op.answer is False or (op.f == "holds" and (mine or op.answer is MISSING)):
            return [state]
        if op.answer is MISSING:  # without an effect, or with a number that nobody saw: the smallest forbids the least
            return [state]
        return [(holder, (*numbers, op.answer))] if mine and op.f == "use" and all(op.answer > other for other in numbers) else []

    def do(self, rng, state, f, argument, process):
        holder, numbers = state
        if f == "release":
            return None, (None if holder == process else holder, numbers)
        if f == "acquire":
            return (True, (process, numbers)) if holder is None or rng.random() < 0.05 else (False, state)
        if f == "holds":
            return holder == process, state
        if holder != process:
            return REFUSED, state
        number = max(numbers, default=0) + 1
        return number, (holder, (*numbers, number))
