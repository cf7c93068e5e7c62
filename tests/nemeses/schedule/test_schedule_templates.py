"""Tests that each shipped schedule loads for 3 and 5 nodes and does what its description says, in simulated time."""

import msgspec
import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.generators import any_of, clients, cycle, delay, limit
from splitbrain.harness.core.generators.simulate import simulate
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.nemeses.schedule.schedule_file import schedule_path, shipped
from tests.nemeses.schedule_drivers import S, make_driver

AT_CRASH_POINTS = "kill-during-apply"  # only a real process reaches its points; `track etcd/13766` runs it
HANDWRITTEN = sorted(set(shipped()) - {"default", "leaderless", "mix", AT_CRASH_POINTS})


def driver(name, nodes=3, seed=7, **changes):
    names = [f"n{i + 1}" for i in range(nodes)]
    plan = {"interval_s": 10.0, "failover_s": 1.0, "time_limit_s": 60.0, "nodes": names, **changes}
    return make_driver(nemesis=[], schedule=name, seed=seed, **plan)


def simulate_schedule(made, facts=(), load=()):
    """Simulate 60 s and return (seconds, line, fault) for each nemesis invocation. `load` is (number of writes, their interval)."""
    generator = made.generator(0, 60 * S)

    def ends(op):
        return Op(-1, op.time + S // 10, op.process, OK, op.f, op.value)

    timed_facts = [(round(at * S), f, value) for at, f, value in (*facts, (61, "over", None))]
    if load:
        generator = any_of(clients(limit(load[0], delay(load[1], cycle({"f": "write", "value": 1})))), generator)
    ops = simulate(generator, ends, clients=2, nemeses=made.threads(), facts=timed_facts)
    return [
        (round(op.time / S, 1), int(op.process.partition(":")[2]) + 1, op.f)
        for op in ops
        if op.type == INVOKE and isinstance(op.process, str)
    ]


@pytest.mark.parametrize("nodes", [3, 5])
def test_the_schedule_at_crash_points_loads_and_kills_only_there(nodes):
    made = driver(AT_CRASH_POINTS, nodes)
    assert [line.name for line in made.lines] == ["first", "second", "third"] and made.threads()
    assert not simulate_schedule(made, load=(900, 0.05))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["default", "leaderless", "mix", *HANDWRITTEN])
@pytest.mark.parametrize("nodes", [3, 5])
def test_each_schedule_loads_and_begins_within_seconds(name, nodes):
    made = driver(name, nodes)
    assert len(shipped()[name]) > 30
    starts = [line.at[0] for line in made.lines if line.at]
    assert starts and min(starts) <= 12.0 and made.threads()
    assert all(line.loose == (name in ("default", "leaderless", "mix")) for line in made.lines)


@pytest.mark.slow
@pytest.mark.parametrize("name", HANDWRITTEN)
def test_each_schedule_injects_within_a_minute_and_alternates_with_heals(name):
    changes = [(t + 0.5, "primary-changed", None) for t in range(60)]
    for seed in range(10):
        made = driver(name, seed=seed)
        instant = {kind for kind, fault in made.faults.items() if getattr(fault, "instant", False)}
        invocations = simulate_schedule(made, changes, load=(900, 0.05))
        assert [each for each in invocations if each[2] != "heal"], name
        shown = [each for each in invocations if each[2] not in instant]
        open_lines = set()
        for _, line, f in shown:
            assert (f == "heal") == (line in open_lines)
            open_lines ^= {line}


def test_amnesia_majority_restarts_the_powered_off_node_in_the_new_majority():
    shown = simulate_schedule(driver("amnesia-majority"), load=(400, 0.1))
    assert [(line, f) for _, line, f in shown[:6]] == [
        (1, "partition"),
        (2, "power"),  # after 40 acknowledged operations
        (1, "heal"),
        (3, "partition"),
        (2, "heal"),  # the node without memory starts inside the new majority
        (3, "heal"),
    ]
    made = driver("amnesia-majority")
    assert [line.target for line in made.lines] == ["one", "one of others of cut", "others of cut and lost"]


def test_zombie_leader_resumes_after_the_new_primary_acknowledges_writes():
    shown = simulate_schedule(driver("zombie-leader"), [(4.5, "primary-changed", None)], load=(400, 0.05))
    (paused, _, _), (resumed, _, f) = shown[:2]
    assert (paused, f) == (3.0, "heal") and 5.0 < resumed < 6.5  # 20 writes after the election at 4.5 s
    shown = simulate_schedule(driver("zombie-leader"))  # nobody says who is primary: two to four T
    assert 5.0 <= shown[1][0] <= 7.1


def test_flap_period_scales_with_failover_time():
    made = driver("flapping-link", failover_s=2.0)
    periods = [made.lines[0].injection(turn).params["period"] for turn in range(50)]
    assert all(0.4 <= period <= 2.0 for period in periods) and len(set(periods)) > 40


def test_a_minority_comes_up_first():
    ends = {line: at for at, line, f in simulate_schedule(driver("minority-up-first"))[:4] if f == "heal"}
    assert ends[2] + 3 < ends[1]


def test_unsupported_fault_is_reported_and_unknown_schedule_is_refused():
    mechanisms = {"links": Mechanism("links", "nft"), "disk:power": Mechanism("disk:power", works=False, why="w")}
    possible = msgspec.to_builtins(driver("amnesia-majority", mechanisms=mechanisms).possible(mechanisms))
    assert possible["power"] == {"possible": False, "why": "w", "lacking": True} and possible["partition"]["possible"]
    with pytest.raises(UsageError, match="neither a file nor a built-in schedule"):
        schedule_path("zombie-king")
