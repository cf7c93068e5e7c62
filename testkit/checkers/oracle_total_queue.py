"""A brute-force oracle for the total-queue checker, and random queues that lose, repeat and invent elements.

`surely_lost` tries every way in which crashed dequeues may have taken the missing elements, instead of subtracting as the checker does.
"""

from itertools import product

from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers.interleave import interleave

CHECKER = TotalQueue
TYPES = ["lost-write", "phantom-element", "duplicate-element"]
NEVER = float("inf")


def random_history(rng):
    queue, given, next_ = [], [], [0]
    fault = {kind: rng.random() < 0.27 and rng.random() * 0.8 for kind in ("lost", "again", "junk", "early")}
    crash, fail, repeat = rng.choice([0.0, 0.0, 0.25]), rng.choice([0.0, 0.2]), rng.choice([0.0, 0.3])

    def occurs(kind):
        return fault[kind] and rng.random() < fault[kind]

    def ask(rng, client):
        draw = rng.random()
        if draw < 0.5:
            next_[0] += 1
            return "enqueue", rng.randint(1, next_[0]) if rng.random() < repeat else next_[0]
        return ("dequeue", None) if draw < 0.93 else ("drain", None)

    def take():
        if given and occurs("again"):
            return rng.choice(given)
        if occurs("junk"):
            return rng.choice([77, next_[0] + 1])
        if not queue:
            return None
        given.append(queue.pop(rng.randrange(len(queue))))
        return given[-1]

    def act(asked):
        if asked.f == "enqueue":
            queue.extend([] if occurs("lost") else [asked.value])
        elif asked.f == "dequeue":
            asked.result = None if occurs("early") else take()
        else:
            taken = []
            while len(taken) < 20 and (value := take()) is not None:
                taken.append(value)
            asked.result = taken

    final = [("drain", None, "n1")] if rng.random() < 0.7 else []
    count = rng.randint(5, 13)
    history = interleave(rng, ask, act, clients=rng.randint(1, 4), count=count, crash=crash, fail=fail, final=final, dirty=0.1)
    return history, CheckContext(expected="linearizable"), {"delivery": rng.choice(["at-least-once", "at-least-once", "exactly-once"])}


def expected(history, context, options):
    puts, takes, empty, unclear = [], [], -1, []
    for invoke, done in history.calls():
        outcome = done.type if done else "info"
        if invoke.f == "enqueue":
            puts += [(invoke.value, invoke.index, done.index if outcome == "ok" else NEVER)] if outcome != "fail" else []
        elif outcome == "info":
            unclear.append(invoke.f)
        elif outcome == "ok":
            values = done.value if invoke.f == "drain" else [] if done.value is None else [done.value]
            takes += [(value, done.index) for value in values]
            empty = max(empty, invoke.index) if invoke.f == "drain" or not values else empty
    phantoms = [(v, at) for v, at in takes if not any(v == w and call < at for w, call, _ in puts)]
    rest = [take for take in takes if take not in phantoms]
    duplicates = len(rest) - max_matching(puts, rest)
    acked = [put for put in puts if put[2] < NEVER]
    missing, left = [], []
    for v in sorted({v for v, _, _ in puts}):
        mine = [put for put in acked if put[0] == v]
        before = [put for put in mine if put[2] < empty]
        missing += [v] * (len(before) - max_matching(before, rest))
        left += [v] * (len(mine) - max_matching(mine, rest))
    lost = 0 if "drain" in unclear else surely_lost(missing, unclear.count("dequeue"))
    counts = {"lost-write": lost, "phantom-element": len(phantoms), "duplicate-element": duplicates}
    counts = {type_: count for type_, count in counts.items() if count}
    if set(counts) - ({"duplicate-element"} if options["delivery"] == "at-least-once" else set()):
        return False, counts
    something = takes or any(ret < NEVER for _, _, ret in puts)
    return ("unknown" if missing or left or not something else True), counts


def max_matching(puts, takes):
    """Return the size of a maximum matching between puts and takes of the same value that completed after the put began."""
    holder = {}

    def place(put, tried):
        for n, (value, at) in enumerate(takes):
            if value == put[0] and at > put[1] and n not in tried:
                tried.add(n)
                if n not in holder or place(holder[n], tried):
                    holder[n] = put
                    return True
        return False

    return sum(place(put, set()) for put in puts)


def surely_lost(missing, dequeues):
    """Return the fewest elements that stay missing, over all choices of what each crashed dequeue took."""
    if not missing or not dequeues:
        return len(missing)
    least = len(missing)
    for chosen in product([None, *range(len(missing))], repeat=min(dequeues, len(missing))):
        least = min(least, len(missing) - len(set(chosen) - {None}))
    return least
