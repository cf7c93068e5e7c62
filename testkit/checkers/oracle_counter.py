"""A naive oracle for the counter checker, and random counters that lose or repeat adds and return stale values."""

from splitbrain.checkers.counter import Counter
from splitbrain.harness.check.interface.protocol import CheckContext
from testkit.checkers.interleave import interleave

CHECKER = Counter
TYPES = ["impossible-value", "counter-out-of-bounds", "counter-went-back"]
NEVER = float("inf")


def random_history(rng):
    amounts = rng.choice([[1], [1, 2, 0], [1, 3, -1, -2], [5]])
    fault = {kind: rng.random() < 0.25 and rng.random() for kind in ("lost", "stale", "twice", "junk")}
    start = rng.choice([0, 0, 7, -3])
    state = {"now": start, "old": [start]}

    def occurs(kind):
        return fault[kind] and rng.random() < fault[kind]

    def ask(rng, client):
        return ("add", rng.choice(amounts)) if rng.random() < 0.5 else ("read", None)

    def act(asked):
        if asked.f == "add":
            state["now"] += 0 if occurs("lost") else asked.value * (2 if occurs("twice") else 1)
            state["old"].append(state["now"])
        else:
            off = rng.choice([-9, 1, 40]) if occurs("junk") else 0
            asked.result = rng.choice(state["old"]) if occurs("stale") else state["now"] + off

    crash, fail = rng.choice([0.0, 0.2]), rng.choice([0.0, 0.2])
    count = rng.randint(5, 14)
    history = interleave(rng, ask, act, clients=rng.randint(1, 5), count=count, crash=crash, fail=fail, haste=rng.choice([0.2, 0.7]))
    models = ["", "linearizable", "sequential", "PRAM", "read-your-writes", "monotonic-reads", "serializable"]
    return history, CheckContext(expected=rng.choice(models)), {"initial": start}


def expected(history, context, options):
    adds, reads = [], []
    for invoke, done in history.calls():
        outcome = done.type if done else "info"
        ret = done.index if outcome == "ok" else NEVER
        if invoke.f == "add" and outcome != "fail":
            adds.append((invoke.index, ret, invoke.value, invoke.process))
        elif invoke.f == "read" and outcome == "ok":
            reads.append((invoke.index, ret, done.value - options["initial"], invoke.process))
    counts = dict.fromkeys(TYPES, 0)
    sound, possible, broken = [], [], set()
    for read in reads:
        call, ret, value, process = read
        anything = sum_bounds((n, False, True) for _, _, n, _ in adds)
        if not anything[0] <= value <= anything[1]:
            counts["impossible-value"] += 1
            broken.add("impossible-value")
            continue
        possible.append(read)
        low, high = sum_bounds((n, ended < call, began < ret) for began, ended, n, _ in adds)
        if low <= value <= high:
            sound.append(read)
            continue
        counts["counter-out-of-bounds"] += 1
        low, high = sum_bounds((n, who == process and ended < call, True) for _, ended, n, who in adds)
        broken |= {"linearizable"} if low <= value <= high else {"read-your-writes"}
        low, high = sum_bounds((n, who == process and ended < call, who != process or began < ret) for began, ended, n, who in adds)
        broken |= {"linearizable"} if low <= value <= high else {"PRAM"}
    for read in possible if all(n >= 0 for _, _, n, _ in adds) else ():
        call, _, value, process = read
        own = [(r, v) for _, r, v, who in possible if r < call and who == process]
        mine = [v + sum(n for b, e, n, who in adds if who == process and b > r and e < call) for r, v in own]
        all_ = [v + sum(n for b, e, n, _ in adds if b > r and e < call) for _, r, v, _ in sound if r < call and read in sound]
        counts["counter-went-back"] += any(value < demand for demand in mine + all_)
        broken |= {"monotonic-reads"} if any(value < v for _, v in own) else set()
        broken |= {"PRAM"} if any(value < demand for demand in mine) else set()
        broken |= {"linearizable"} if any(value < demand for demand in all_) else set()
    counts = {type_: count for type_, count in counts.items() if count}
    found = broken & ({"impossible-value"} | PROMISES.get(context.expected, {*broken}))
    return (not found) if reads else "unknown", counts


PROMISES = {
    "serializable": set(),
    "read-your-writes": {"read-your-writes"},
    "monotonic-reads": {"monotonic-reads"},
    "PRAM": {"PRAM", "read-your-writes", "monotonic-reads"},
    "sequential": {"PRAM", "read-your-writes", "monotonic-reads"},
}


def sum_bounds(adds):
    """Return the lowest and highest possible sum. Each add is (amount, whether it must count, whether it may count)."""
    adds = list(adds)
    return [sum(n if must else pick(n, 0) if may else 0 for n, must, may in adds) for pick in (min, max)]
