"""After every second outage, reads reach the new primary before writes do."""

import pytest

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.generators.simulate import SECOND, simulate
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.run.clients.reads_first import MAX_HOLD_NS, ReadsFirst, WriteGate
from splitbrain.harness.run.load.pacing import pace_load
from splitbrain.harness.run.planning.default_load import should_read_first
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from testkit.twins.planted import MS, Store, is_read

NODES = ("n1", "n2", "n3")
OUTAGES = [(second * SECOND - 600 * MS, second * SECOND) for second in range(1, 7)]


def make_workload(name, **settings):
    setup = set_up(Plan("etcd", "docker", workload=name, **{"nemesis": ["default"], "seed": 1, **settings}))
    return setup.plan, setup.make_workload(NODES, "run")


def play(name, outages, has_gate=True):
    """Return the operations on a store that refuses everything during the outages, and the holds."""
    (plan, workload), store, holds = make_workload(name), Store(), []
    assert should_read_first(plan, workload)

    def complete(op):
        if any(start <= op.time < end for start, end in outages):
            return Op(-1, op.time + MS, op.process, FAIL, op.f, op.value, "Definite: no leader")
        result = workload.complete(op, workload.apply(store, op))
        return Op(-1, op.time + MS, op.process, result.type, op.f, result.value, result.error)

    load = pace_load(workload, 200, 1)
    if has_gate:
        load = ReadsFirst(WriteGate(workload.read_only, lambda event: holds.append(encode_event(event))), load)
    polls = [(time, "poll", None) for time in range(0, 7 * SECOND, 20 * MS)]
    return simulate(gen.time_limit(6.4, load), complete, 6, facts=polls), holds


def count_early_reads(ops):
    """Return, for each outage, how many reads were served after it and before the first write."""
    served_after = ([op for op in ops if op.type == OK and op.time > end] for _, end in OUTAGES)
    return [next(count for count, op in enumerate(served) if not is_read(op)) for served in served_after]


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("name", ["register", "set", "list-append", "write-once"])
def test_reads_come_first_after_every_second_outage(name):
    ops, holds = play(name, OUTAGES)
    early_reads = count_early_reads(ops)
    assert max(early_reads[::2]) < 10 <= sorted(early_reads[1::2])[1]
    writes = [op.time for op in ops if op.type == INVOKE and not is_read(op)]
    for hold in holds:
        assert hold["until"] - hold["since"] <= MAX_HOLD_NS and not any(hold["since"] < time < hold["until"] for time in writes)
    for _, end in OUTAGES:  # writes still measure each outage
        assert any(end - 250 * MS < time < end for time in writes)


@pytest.mark.costly
def test_a_healthy_system_gets_the_same_load():
    assert play("register", []) == play("register", [], has_gate=False)


@pytest.mark.parametrize(
    "settings", [{"nemesis": ["kill"]}, {"max_outage": "5s"}, {"load_style": "legacy"}, {"workload_options": {"readers": False}}]
)
def test_other_runs_hold_no_writes(settings):
    assert not should_read_first(*make_workload("set", **settings))
