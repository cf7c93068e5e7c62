"""Simulates failovers in a row, each of which loses the writes of a known period. Periods may adjoin, but never overlap."""

from random import Random
from typing import NamedTuple

from testkit.checkers.histories_availability import LOSE, NODES, SimulatedRun, isolate, to_ns

SAMPLED_WRITES = 6


class Failover(NamedTuple):
    """A partition of the primary, and the period whose writes it lost."""

    node: str
    start_s: float
    healed_s: float
    rejoined_s: float
    lost_from_s: float
    lost_to_s: float

    @property
    def loss_s(self):
        return self.lost_to_s - self.lost_from_s


def draw_failovers(rng: Random):
    """Return one to three failovers. A loss may begin before its fault, as with a lagging replica, and outlast the rejoin."""
    failovers, free_s, lost_to_s = [], 6.0, 0.0
    for node in NODES[: rng.randint(1, 3)]:
        start_s = free_s + rng.uniform(0.5, 3)
        healed_s = start_s + rng.uniform(2, 5)
        rejoined_s = healed_s + rng.uniform(0.2, 3)
        onset_s = rng.choice([start_s, start_s - rng.uniform(0.6, 4), rng.uniform(start_s, healed_s)])
        lost_from_s = max(lost_to_s, onset_s)
        lost_to_s = max(lost_from_s + 2, start_s, rng.choice([healed_s, rejoined_s, rejoined_s + rng.uniform(0, 4)]))
        failovers.append(Failover(node, start_s, healed_s, rejoined_s, lost_from_s, lost_to_s))
        free_s = max(rejoined_s, lost_to_s - 1)
    return failovers


def simulate_failovers(failovers, is_sampled, limits_s=None):
    """Return the run. `limits_s` has the accepted loss of each failover, if its line states one."""
    run = SimulatedRun(seconds=round(max(failovers[-1].lost_to_s, failovers[-1].rejoined_s)) + 5)
    run.emit(0, "primary-changed", primaries=[NODES[0]])
    for position, each in enumerate(failovers):
        line = {"max_loss_s": limits_s[position]} if limits_s else {}
        run.inject("partition", each.start_s, each.healed_s, rejoins={each.node: each.rejoined_s}, **isolate(each.node), **line)
        run.emit(each.start_s + 1.5, "primary-changed", before=[each.node], primaries=[NODES[(position + 1) % len(NODES)]])
    run.add_load(lambda at, *_: LOSE if find_culprit(failovers, at) else None, rate=20)
    if is_sampled:
        run.finish()
        for each in failovers:
            add_sample(run, failovers, each.rejoined_s + 0.1)
    return run


def find_culprit(failovers, sent_s):
    return next((each for each in failovers if each.lost_from_s <= sent_s < each.lost_to_s), None)


def add_sample(run, failovers, at_s):
    """Read some earlier writes on all nodes. A lost write is on all of them until its fault begins, and on none afterwards."""
    acknowledgements = [op for op in run.ops if (op.type, op.f) == ("ok", "add") and op.time < to_ns(at_s)]
    present, missing = [], []
    for op in acknowledgements[:: -len(acknowledgements) // SAMPLED_WRITES]:
        is_gone = op.value not in run.kept and not any(each.lost_from_s * 1e9 <= op.time and at_s < each.start_s for each in failovers)
        (missing if is_gone else present).append(op.index)
    run.emit(at_s, "writes-sampled", began=to_ns(at_s), ended=to_ns(at_s + 0.05), present=present, missing=missing, is_complete=True)
