"""Compares measured outages with the truth: when no node of a simulated system would have served a request.

Unlike the oracle, this knows nothing of the checker's rules, so it can show that they are wrong.
"""

from random import Random
from typing import NamedTuple

from splitbrain.checkers.availability import Availability
from testkit.checkers.histories_availability import ANSWER_NO, HANG, NODES, REFUSE, SimulatedRun, isolate

WAIT = "wait"  # the request is served when the trouble ends, unless its client has given up
START_S, TOLERANCE_S = 3.0, 0.05  # the simulation's times are rounded, and a request takes 10 ms
KINDS = ("writes", "reads")
SYSTEMS = ("all paused", "all killed", "election", "no quorum", "primary down", "follower down")


class Trouble(NamedTuple):
    """What some nodes do with some kinds of requests, instead of serving them."""

    nodes: list[str]
    how: str
    end_s: float
    kinds: tuple[str, ...] = KINDS
    start_s: float = START_S


class Comparison(NamedTuple):
    """The longest outage of writes or reads."""

    true_s: float
    down_s: float
    precision_s: float

    @property
    def is_covered(self):
        return abs(self.down_s - self.true_s) <= self.precision_s + TOLERANCE_S


def inject_trouble(run, system, rng):
    """Inject a fault, and return what it does to the system."""
    end_s = round(START_S + rng.uniform(1.5, 6), 2)
    if system == "all paused":
        run.inject("pause", START_S, end_s, nodes=NODES)
        return [Trouble(NODES, WAIT, end_s)]
    if system == "all killed":
        run.inject("kill", START_S, end_s, nodes=NODES)
        return [Trouble([node], REFUSE, end_s + rng.random()) for node in NODES]
    kind = rng.choice(["kill", "pause", "partition"])
    run.inject(kind, START_S, end_s, **(isolate("n1") if kind == "partition" else {"nodes": ["n1"]}))
    victim = Trouble(["n1"], {"kill": REFUSE, "pause": WAIT, "partition": HANG}[kind], end_s)
    others, how = NODES[1:], rng.choice([REFUSE, WAIT, HANG])
    if system == "election":
        return [victim, Trouble(others, how, rng.uniform(START_S + 1, end_s))]
    if system == "no quorum":  # the others go on serving reads from their own copy
        return [victim, Trouble(others, how, end_s, ("writes",))]
    if system == "primary down":
        return [victim, Trouble(others, REFUSE, 99, ("writes",), start_s=0)]
    return [victim]


def measure_truth(troubles, kind):
    """Return the seconds from the fault until some node would have served this kind of request."""
    ends = [max((each.end_s for each in troubles if node in each.nodes and kind in each.kinds), default=START_S) for node in NODES]
    return min(ends) - START_S


def simulate(seed):
    """Return a run, and the true length of the outage of each kind."""
    rng = Random(seed)
    run = SimulatedRun(16)
    troubles = inject_trouble(run, SYSTEMS[seed % len(SYSTEMS)], rng)
    timeout_s, operations = rng.choice([1.0, 2.0, 5.0]), rng.choice([("read", "write"), ("read", "write", "cas")])

    def behave(at, node, f, value):
        kind = "reads" if f == "read" else "writes"
        trouble = next((each for each in troubles if node in each.nodes and kind in each.kinds and each.start_s <= at < each.end_s), None)
        if trouble is None:
            return ANSWER_NO if f == "cas" and rng.random() < 0.8 else None
        if trouble.how != WAIT:
            return trouble.how
        return trouble.end_s - at + 0.01 if trouble.end_s - at < timeout_s else HANG

    rate, clients = rng.choice([10, 30, 100]), rng.choice([1, 2, 4])
    run.add_load(behave, rate, lambda number: (rng.choice(operations), number), seed, clients=clients, timeout_s=timeout_s)
    return run, {kind: measure_truth(troubles, kind) for kind in KINDS}


def compare_with_truth(seed):
    """Return the comparison for each kind, and the verdicts that are wrong if the limit is just above or just below the truth."""
    run, truth = simulate(seed)
    history, context = run.finish()

    def check(limit_s):
        context.max_outage = f"{limit_s:.2f}s"
        return Availability().check(history, context)

    generous = check(max(truth.values()) + TOLERANCE_S)
    wrong = ["INVALID"] if generous.valid is False else []
    if truth["writes"] and check(truth["writes"] - TOLERANCE_S).valid is True:
        wrong.append("VALID")
    row = generous.facts["costs"][-1]
    return [Comparison(truth[kind], row[kind]["down_s"], row[kind]["precision_s"]) for kind in KINDS], wrong
