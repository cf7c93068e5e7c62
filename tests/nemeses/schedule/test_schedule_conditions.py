"""Tests of conditions, chained lines, random values and mixes, by running whole schedules in simulated time."""

from itertools import pairwise
from random import Random

import pytest

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.faults import Mechanism
from splitbrain.harness.core.generators import any_of, clients, limit, repeat, stagger
from splitbrain.harness.core.generators.simulate import simulate
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from testkit.harness.stored_events import to_pair
from tests.nemeses.schedule_drivers import S, make_driver

NODES = ["n1", "n2", "n3", "n4", "n5"]


def driver(tmp_path, text, **changes):
    path = tmp_path / "schedule.toml"
    path.write_text(text)
    plan = {"nemesis": [], "interval_s": 10.0, "seed": 7, "failover_s": 2.0, "time_limit_s": 60.0, "nodes": NODES, **changes}
    return make_driver(schedule=str(path), **plan)


def complete_op(op):
    """Complete an operation. Clients' take 10 ms; "bad" ones fail and "lost" ones are unknown. Faults take 100 ms, and fail on n5."""
    if isinstance(op.process, int):
        return Op(-1, op.time + S // 100, op.process, {"bad": FAIL, "lost": INFO}.get(op.value, OK), op.f, op.value)
    failed = op.value.get("target") == "n5"
    return Op(-1, op.time + S // 10, op.process, FAIL if failed else OK, op.f, op.value)


def nemesis_invocations(made, load=None, facts=(), end_s=60.0):
    """Return (seconds, fault or "heal", line number) for each nemesis invocation. An extra fact moves the time to the end."""
    faults = made.generator(0, round(end_s * S))
    whole = any_of(clients(load), faults) if load is not None else faults
    facts = [(round(at * S), f, value) for at, f, value in [*facts, (end_s + 1, "over", None)]]
    ops = simulate(whole, complete_op, clients=2, nemeses=made.threads(), facts=facts)
    shown = [op for op in ops if op.type == INVOKE and isinstance(op.process, str)]
    return [(round(op.time / S, 3), op.f, int(op.process.partition(":")[2]) + 1) for op in shown]


def test_evidence_ends_one_wait_at_a_time_and_starts_no_line(tmp_path):
    line = '[[line]]\nwhen = "primary-changed"\nafter = "{}"\nfault = "pause"\n'
    made = driver(tmp_path, line.format("20s or recovered") + line.format("10s or recovered") + line.format("9s or served"))
    facts = [(1, "recovered", None), (2, "primary-changed", None), (3, "recovered", None), (5, "recovered", None)]
    assert nemesis_invocations(made, facts=facts) == [(3, "pause", 2), (5, "pause", 1), (11, "pause", 3)]
    with pytest.raises(UsageError, match="'soon' cannot end a wait"):
        driver(tmp_path, line.format("1s or soon"))


def test_line_starts_each_time_its_condition_occurs(tmp_path):
    made = driver(
        tmp_path,
        """
        [[line]]
        when = "primary-changed"
        after = "500ms"
        from = "5s"
        until = "30s"
        fault = "kill"
        for = "2s"
        """,
    )
    facts_in_time = [(t, "primary-changed", None) for t in (3.0, 6.0, 7.0, 12.0, 29.8, 40.0)]
    # 3 s: before its window; 7 s: its fault lasts still, so that moment is missed; 29.8 s: `after` leads out of the window.
    assert nemesis_invocations(made, facts=facts_in_time) == [(6.5, "kill", 1), (8.5, "heal", 1), (12.5, "kill", 1), (14.5, "heal", 1)]


def test_times_limits_repetitions(tmp_path):
    made = driver(
        tmp_path, '[[line]]\nwhen = "primary changed"\ntimes = 1\nfault = "restart"\n[[line]]\nevery = "10s"\ntimes = 2\nfault = "restart"'
    )
    assert nemesis_invocations(made, facts=[(1, "primary-changed", None), (3, "primary-changed", None)]) == [
        (0.0, "restart", 2), (1.0, "restart", 1), (10.0, "restart", 2)]  # fmt: skip


def test_lines_chain_on_each_other_by_name_and_number(tmp_path):
    made = driver(
        tmp_path,
        """
        [[line]]
        name = "cut"
        at = "5s"
        fault = "partition"
        for = "20s"
        until = "lost begins"
        [[line]]
        name = "lost"
        when = "cut begins"
        after = "1s"
        fault = "kill"
        for = "20s"
        until = "again begins"
        [[line]]
        name = "again"
        when = "cut ends"
        fault = "partition"
        target = "others of cut and lost"
        for = "3s"
        [[line]]
        when = "line 2 heals"
        fault = "pause"
        for = "1s"
        """,
    )
    assert nemesis_invocations(made) == [
        (5.0, "partition", 1),
        (6.1, "kill", 2),  # in place at 5.1 s, and a second later
        (6.2, "heal", 1),  # the kill is in place at 6.2 s
        (6.3, "partition", 3),  # the cut is whole again
        (6.4, "heal", 2),  # the second cut is in place: the killed one starts
        (6.4, "pause", 4),  # while it starts
        (7.4, "heal", 4),
        (9.3, "heal", 3),
    ]


def test_failed_injection_triggers_no_followers_and_they_are_reported_idle(tmp_path):
    made = driver(
        tmp_path,
        """
        [[line]]
        name = "first"
        at = "1s"
        fault = "kill"
        target = "n5"
        for = "1s"
        [[line]]
        when = "first begins"
        fault = "pause"
        [[line]]
        at = "70s"
        fault = "clock"
        """,
    )
    assert nemesis_invocations(made) == [(1.0, "kill", 1)]
    ops = [Op(0, S, "nemesis:0", INVOKE, "kill", {"line": 0, "target": "n5", "params": {}})]
    assert [idle.says for idle in made.idle(ops)] == [
        "line 2 (pause) waited for first begins, which did not happen",
        "line 3 (clock) was due at 70 s, after the time limit of 60 s",
    ]


@pytest.mark.parametrize(
    ("heading", "results", "is_named"),
    [("", ["skipped", "skipped"], True), ("", ["skipped", "injected"], False), ("drawn = true", ["skipped"], False)],
)
def test_written_line_that_was_always_skipped_is_named(tmp_path, heading, results, is_named):
    made = driver(tmp_path, f'{heading}\n[[line]]\nevery = "5s"\nfault = "kill"\ntarget = "role:x"\nfor = "1s"')
    ops = [Op(0, S, "nemesis:0", INVOKE, "kill", {"line": 0})]
    ops += [Op(1, S, "nemesis:0", "fail" if each == "skipped" else "ok", "kill", {"line": 0, "result": each}, "no x") for each in results]
    named = {"line": 1, "fault": "kill", "says": "line 1 (kill) was skipped: no x", "skipped": True}
    assert [to_pair(idle)[1] for idle in made.idle(ops)] == ([named] if is_named else [])


def test_count_conditions_count_by_outcome_from_their_start_event(tmp_path):
    made = driver(
        tmp_path,
        """
        [[line]]
        when = "writes acknowledged > 10"
        fault = "partition"
        for = "30s"
        until = "ops failed >= 3"
        [[line]]
        name = "later"
        when = "writes acknowledged >= 5 since line 1 begins"
        fault = "pause"
        for = "1s"
        """,
    )
    load = [*({"f": "write", "value": i} for i in range(30)), *({"f": "read", "value": "bad"} for _ in range(5))]
    # A write each 100 ms from 0 s on, 10 ms each. The 11th is ok at 1.01 s. In place at 1.11 s; 5 more writes: 1.2 to 1.6 s.
    # Reads fail from 3.0 s on; the third at 3.21 s.
    found = nemesis_invocations(made, limit(35, stagger(0.1, load, 0)))
    assert [(f, line) for _, f, line in found] == [("partition", 1), ("pause", 2), ("heal", 2), ("heal", 1)]
    writes = client_completions(made, limit(35, stagger(0.1, load, 0)))
    oks = [t for t, f, type_ in writes if (f, type_) == ("write", OK)]
    begun = found[0][0] + 0.1
    assert found[0][0] == oks[10]
    assert found[1][0] == [t for t in oks if t > begun][4]
    assert found[3][0] == [t for t, f, type_ in writes if type_ == FAIL and t > found[0][0]][2]


def client_completions(made, load):
    ops = simulate(
        any_of(clients(load), made.generator(0, 60 * S)), complete_op, clients=2, nemeses=made.threads(), facts=[(61 * S, "over", None)]
    )
    return [(round(op.time / S, 3), op.f, op.type) for op in ops if isinstance(op.process, int) and op.type != INVOKE]


def test_for_is_the_upper_bound_of_until(tmp_path):
    made = driver(tmp_path, '[[line]]\nat = "1s"\nfault = "pause"\nfor = "1T"\nuntil = "writes acknowledged > 1000000"')
    assert nemesis_invocations(made) == [(1.0, "pause", 1), (3.0, "heal", 1)]
    made = driver(tmp_path, '[[line]]\nat = "1s"\nfault = "pause"\nuntil = "node ready n2"')  # without `for`: the end, or the condition
    assert nemesis_invocations(made, facts=[(0.5, "ready", "n2"), (4, "ready", "n3"), (5, "ready", "n2")]) == [
        (1.0, "pause", 1),
        (5.0, "heal", 1),
    ]
    assert made.facts() == {("ready", "n2")}
    assert nemesis_invocations(made) == [(1.0, "pause", 1)]


def test_until_during_injection_still_ends_the_fault(tmp_path):
    made = driver(tmp_path, '[[line]]\nat = "1s"\nfault = "pause"\nuntil = "primary-changed"\nfor = "9s"')
    assert nemesis_invocations(made, facts=[(1.05, "primary-changed", None)]) == [(1.0, "pause", 1), (1.1, "heal", 1)]


def test_a_condition_beside_a_busy_load_delays_no_op(tmp_path):
    made = driver(
        tmp_path, '[[line]]\nwhen = "ops acknowledged > 5"\nfault = "kill"\nfor = "200ms"\n[[line]]\nwhen = "heal"\nfault = "restart"'
    )
    ops = simulate(
        any_of(clients(limit(30, stagger(0.1, repeat({"f": "read"}), 0))), made.generator(0, 60 * S)),
        complete_op,
        clients=2,
        nemeses=made.threads(),
        facts=[(61 * S, "over", None)],
    )
    reads = [op.time for op in ops if op.type == INVOKE and op.f == "read"]
    assert len(reads) == 30 and [op.f for op in ops if op.type == INVOKE and op.f != "read"] == ["kill", "heal", "restart"]


RANGES = """
[[line]]
at = "3s..6s"
fault = "partition"
shape = "split|alone"
target = "one|minority"
for = "1s..2T"
[[line]]
every = "2s..4s"
fault = "clock"
shape = "drift"
rate = "0.5..2"
for = "500ms"
"""


def all_invocations(made):
    ops = simulate(made.generator(0, 60 * S), complete_op, clients=1, nemeses=made.threads(), facts=[(61 * S, "over", None)])
    return [(op.time, op.f, op.value) for op in ops if op.type == INVOKE]


@pytest.mark.slow
def test_ranges_are_resampled_from_the_seed_for_each_repetition(tmp_path):
    selectors, rates, shapes, lasts = set(), [], set(), []
    for seed in range(30):
        made = driver(tmp_path, RANGES, seed=seed)
        assert all_invocations(made) == all_invocations(driver(tmp_path, RANGES, seed=seed))
        found = all_invocations(made)
        (cut,) = [each for each in found if each[1] == "partition"]
        assert 3 * S <= cut[0] <= 6 * S
        (end,) = [each for each in found if each[2] == {"of": partition_index(made)}] or [None]
        lasts.append((end[0] - cut[0]) / S)
        shapes.add(cut[2]["params"]["shape"])
        selectors.add(cut[2]["target"])
        clocks = [each for each in found if each[1] == "clock"]
        gaps = [(b[0] - a[0]) / S for a, b in pairwise(clocks)]
        assert gaps and all(2 <= gap <= 4 for gap in gaps) and len(set(gaps)) > 1
        rates += [each[2]["params"]["rate"] for each in clocks]
    assert selectors == {"one", "minority"} and shapes == {"split", "alone"}
    assert all(1 <= each <= 4 for each in lasts) and len(set(lasts)) > 20
    assert all(0.5 <= rate <= 2 for rate in rates) and len(set(rates)) > 100


def partition_index(made):
    ops = simulate(made.generator(0, 60 * S), complete_op, clients=1, nemeses=made.threads(), facts=[(61 * S, "over", None)])
    return next(op.index for op in ops if op.f == "partition")


def view(struck_by=None, primaries=(), seed=1):
    async def ask():
        return primaries

    return View(NODES, {"n1": "db", "n2": "db"}, ask, Random(seed), 1.0, struck_by or {})


async def test_selectors_can_refer_to_earlier_lines_and_their_complement():
    bound = {"cut": ["n2"], "lost": ["n4"], "nobody": []}
    assert await resolve_selector("cut", view(bound)) == ["n2"]
    assert await resolve_selector("cut and lost", view(bound)) == ["n2", "n4"]
    assert await resolve_selector("others of cut and lost", view(bound)) == ["n1", "n3", "n5"]
    assert await resolve_selector("others of primary", view(primaries=["n3"])) == ["n1", "n2", "n4", "n5"]
    assert await resolve_selector("primary and role:db", view(primaries=["n3"])) == ["n1", "n2", "n3"]
    found = {(await resolve_selector("one of others of cut", view(bound, seed=seed)))[0] for seed in range(40)}
    assert found == {"n1", "n3", "n4", "n5"}
    assert len(await resolve_selector("minority of others of cut and lost", view(bound))) == 1
    assert len(await resolve_selector("majority of others of cut and lost", view(bound))) == 2
    for spec, why in [
        ("cut", "no line of that name has injected a fault yet"),
        ("nobody", "has not selected any node"),
        ("others of all", "no other nodes"),
    ]:
        with pytest.raises(NoNodesSelected, match=why):
            await resolve_selector(spec, view({"nobody": []}))


def default_mix(seed=7, impossible=(), limit_s=120.0, failover_s=1.0):
    works = {effect: Mechanism(effect, "m", works=effect not in impossible, why="no") for effect in EFFECTS}
    plan = {"schedule": "mix", "interval_s": 10.0, "seed": seed, "failover_s": failover_s, "time_limit_s": limit_s, "nodes": NODES}
    return make_driver(mechanisms=works, **plan)


EFFECTS = sorted({find("faults", name).effect for name in list_registered("faults")})


@pytest.mark.costly
def test_the_default_mix_is_quiet_then_single_then_overlaps_at_moments_of_change():
    kinds, seconds, episodes = set(), 0, 0
    for seed in range(40):
        lines = default_mix(seed).lines
        assert lines == default_mix(seed).lines and all(line.loose for line in lines)
        fixed = [line for line in lines if line.at]
        assert min(line.at[0] for line in fixed) == 20.0
        single = [line for line in fixed if line.at[0] < 20 + 100 / 3]
        assert all(a.at[0] + (a.lasts or 0) <= b.at[0] for a, b in pairwise(single))  # one at a time
        assert all(1.0 <= line.lasts <= 4.0 + 0.001 or line.at[0] + line.lasts >= 119.9 for line in fixed)
        kinds |= {line.fault for line in lines}
        waiting = [line for line in lines if line.when]
        assert all(line.times == 1 and line.when[0].means.what in ("heals", "primary-changed") for line in waiting)
        seconds += len(waiting)
        episodes += len(lines)
    assert kinds >= {"partition", "pause", "kill", "clock"}
    assert 0.05 < seconds / episodes < 0.3
    assert min(line.at[0] for line in default_mix(limit_s=30.0).lines if line.at) == 6.0  # a fifth of a short run


def test_mix_omits_unsupported_faults_and_marks_the_rest_as_random():
    made = default_mix(impossible={"clock"})
    assert "clock" not in {line.fault for line in made.lines}
    assert all(facts.drawn for facts in made.possible({}).values())
    assert made.idle([]) == []
