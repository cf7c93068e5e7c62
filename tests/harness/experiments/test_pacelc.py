"""PACELC measurements on histories with known answers, and predicted staleness against a closed form and a direct simulation."""

import xml.etree.ElementTree as ElementTree
from itertools import combinations
from random import Random

import numpy as np
import pytest

from splitbrain.checkers.staleness import Staleness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.cli.commands.pacelc_command import select_levels
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.cluster import Figures
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import PhaseBegan
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.private_targets import Quorum
from splitbrain.harness.experiments.pacelc import pbs, scatter
from splitbrain.harness.experiments.pacelc.letters import classify_healthy, classify_partitioned
from splitbrain.harness.experiments.pacelc.level import check_time, collect_round_trips
from splitbrain.harness.experiments.pacelc.read_lag import measure_read_lags
from splitbrain.harness.experiments.pacelc.window import OpStatistics, Span, Window, extract_window_history, measure_window
from splitbrain.harness.history.history import History
from splitbrain.harness.store.plan import Plan

MS = 1_000_000


def make_history(*ops):
    """Build a history on key k from (ms, process, type, f, value) tuples. Process 0 is on n1, process 1 on n2, and so on."""
    return History([Op(i, t * MS, p, type_, f, {"key": "k", "value": v}, None, f"n{p + 1}") for i, (t, p, type_, f, v) in enumerate(ops)])


STALE = make_history(
    (0, 0, "invoke", "write", 1), (5, 0, "ok", "write", 1),
    (10, 0, "invoke", "write", 2), (15, 0, "ok", "write", 2),
    (20, 0, "invoke", "write", 3), (25, 0, "ok", "write", 3),
    (30, 1, "invoke", "read", None), (31, 1, "ok", "read", 1),
    (40, 0, "invoke", "write", 4),
    (41, 1, "invoke", "read", None), (43, 1, "ok", "read", 4),
    (45, 2, "invoke", "read", None), (95, 2, "fail", "read", None),
)  # fmt: skip


def test_read_lag_counts_writes_acknowledged_before_the_read():
    first, second = measure_read_lags(STALE.calls())
    assert (first.since_ns, first.missed, first.behind_ns) == (5 * MS, 2, 15 * MS)  # missed 2 (since 15 ms) and 3
    assert (second.since_ns, second.missed, second.behind_ns) == (16 * MS, 0, 0)  # saw what nobody had acknowledged yet


def random_history(rng):
    """Return a history with one writer and three readers, which return any version that has been invoked so far."""
    ops, now, version = [], 0, 0
    reading, writing = {}, False
    while len(ops) < 60:
        now += rng.randint(1, 4)
        process = rng.randrange(4)
        if process == 0 and writing:
            writing = False
            ops.append((now, 0, "ok", "write", version))
        elif process == 0:
            version, writing = version + 1, True
            ops.append((now, 0, "invoke", "write", version))
        elif reading.pop(process, False):
            ops.append((now, process, "ok", "read", rng.randint(0, version) or None))
        else:
            reading[process] = True
            ops.append((now, process, "invoke", "read", None))
    return make_history(*ops)


@pytest.mark.costly
def test_read_lag_agrees_with_the_staleness_checker_for_one_writer():
    stale = 0
    for seed in range(200):
        made = random_history(Random(seed))
        found = measure_read_lags(made.calls())
        facts = Staleness().check(made, CheckContext()).facts
        for name, mine in (("versions", [one.missed for one in found]), ("seconds", [one.behind_ns / 1e9 for one in found])):
            assert facts[name]["least"] == facts[name]["most"]
            assert facts[name]["least"]["0.5"] == pytest.approx(sorted(mine)[len(mine) // 2])
            assert facts[name]["least"]["1"] == pytest.approx(max(mine))
        stale += sum(one.missed > 0 for one in found)
    assert stale > 1000


def test_a_window_counts_ops_of_its_nodes_and_its_time():
    calls = list(STALE.calls())
    both = measure_window(calls, measure_read_lags(calls), Span(("n2", "n3"), 0, 100 * MS))
    assert both.reads == OpStatistics(3, 2, 1.5, 1.99) and both.writes == OpStatistics()
    assert (both.stale, both.versions, both.behind_ms) == (1, 2, 15.0)
    late = measure_window(calls, measure_read_lags(calls), Span(("n1", "n2"), 40 * MS, 100 * MS))
    assert (late.reads.asked, late.reads.ok, late.writes.asked, late.writes.ok) == (1, 1, 1, 0)
    assert measure_window(calls, measure_read_lags(calls), Span(("n1", "n2"), 0, 40 * MS)).reads.asked == 1


def test_window_history_keeps_all_writes_and_the_windows_reads():
    kept = extract_window_history(STALE, Span(("n2",), 40 * MS, 100 * MS))
    assert [op.index for op in kept.ops] == [0, 1, 2, 3, 4, 5, 8, 9, 10]


ALL_OK, NONE_OK = OpStatistics(100, 100, 1.0, 2.0), OpStatistics(20, 0)


def make_window(reads=ALL_OK, writes=ALL_OK, linearizable=True, stale=0):
    return Window(["n1"], reads, writes, stale, linearizable=linearizable)


@pytest.mark.parametrize(
    ("letter", "cut", "sides"),
    [
        ("A", make_window(linearizable=False, stale=9), [make_window(), make_window()]),
        ("C", make_window(), [make_window(NONE_OK, NONE_OK), make_window()]),
        ("C", make_window(), [make_window(ALL_OK, NONE_OK), make_window()]),  # only reads are no availability
        ("-", make_window(linearizable=False, stale=9), [make_window(NONE_OK, NONE_OK), make_window()]),
        (
            "-",
            make_window(NONE_OK),
            [make_window(NONE_OK, NONE_OK), make_window(NONE_OK, NONE_OK)],
        ),  # nobody is served: neither of the two was bought
        ("A", make_window(), [make_window(OpStatistics(100, 90)), make_window()]),
        ("C", make_window(), [make_window(OpStatistics(100, 89)), make_window()]),
        ("?", make_window(), [make_window(OpStatistics(2, 2)), make_window()]),
        ("?", make_window(linearizable="unknown"), [make_window(NONE_OK, NONE_OK), make_window()]),
        ("?", make_window(OpStatistics(29, 29, 1.0, 1.0)), [make_window(NONE_OK, NONE_OK), make_window()]),
    ],
)
def test_letters_of_a_partition(letter, cut, sides):
    assert classify_partitioned(cut, sides).letter == letter


SLOW = OpStatistics(100, 100, 15.0, 20.0)


@pytest.mark.parametrize(
    ("letter", "quiet"),
    [
        ("L", make_window(linearizable=False, stale=9)),
        ("L", make_window(ALL_OK, SLOW, linearizable=False)),
        ("C", make_window(SLOW, SLOW)),
        ("C", make_window(ALL_OK, SLOW)),
        ("-", make_window(SLOW, SLOW, linearizable=False)),  # slow and wrong
        ("-", make_window()),  # linearizable for less than a round trip: nothing was traded, or nothing was tested
        ("?", make_window(linearizable="unknown")),
        ("?", make_window(OpStatistics(29, 29, 1.0, 1.0))),
    ],
)
def test_letters_without_a_partition(letter, quiet):
    assert classify_healthy(quiet, 10.0).letter == letter


def test_overlapping_quorums_always_see_the_write():
    times = pbs.ReplicaTimes(list(np.random.default_rng(1).exponential(9, 500)), [0.5, 3.0, 40.0])
    for n in range(1, 6):
        for r in range(1, n + 1):
            for w in range(n + 1 - r, n + 1):
                assert pbs.predict_freshness(pbs.simulate_visibility_times(times, Quorum(n, r, w), n, 7, 2000), [0.0])[0] == 1.0


@pytest.mark.parametrize("n", [2, 3, 5])
def test_one_of_n_follows_the_closed_form(n):
    # The writer's own node acknowledges at once, the reader's own answers at once: it is the same one in 1 of n cases, else it has the
    # write half a round trip later. With round trips of exponential length (mean 10 ms), P(t) = 1 - (n - 1) / n * exp(-2 t / 10).
    trip = np.random.default_rng(3).exponential(10, 200_000)
    found = pbs.simulate_visibility_times(pbs.ReplicaTimes(trip, [0.0]), Quorum(n, 1, 1), n, 7)
    after = np.array([0.0, 1.0, 3.0, 10.0, 30.0])
    assert pbs.predict_freshness(found, after) == pytest.approx(1 - (n - 1) / n * np.exp(-2 * after / 10), abs=0.01)


def simulate_trial(rng, times, quorum, nodes, after):
    """Simulate one write and one read, message by message, and return whether the read saw the write."""
    writer, reader = rng.randrange(nodes), rng.randrange(nodes)
    holds, acknowledgements, answers = {}, [], []
    for replica in range(quorum.n):
        trip = rng.choice(times.own if replica == writer else times.peer)
        holds[replica] = trip if replica == writer else trip / 2
        acknowledgements.append(trip)
    begun = sorted(acknowledgements)[quorum.w - 1] + after
    for replica in range(quorum.n):
        there, back = (0, 0) if replica == reader else (rng.choice(times.peer) / 2, rng.choice(times.peer) / 2)
        answers.append((there + back, holds[replica] <= begun + there))
    return any(saw for _, saw in sorted(answers)[: quorum.r])


@pytest.mark.costly
@pytest.mark.parametrize(("quorum", "nodes"), [((3, 1, 1), 3), ((3, 2, 1), 3), ((3, 1, 2), 3), ((3, 1, 2), 5), ((5, 2, 2), 5)])
def test_the_prediction_agrees_with_trials_played_one_by_one(quorum, nodes):
    rng = Random(5)
    times = pbs.ReplicaTimes([rng.uniform(5, 30) for _ in range(300)], [rng.uniform(0, 9) for _ in range(300)])
    found = pbs.simulate_visibility_times(times, Quorum(*quorum), nodes, 7)
    for after in (0.0, 4.0, 9.0):
        share = sum(simulate_trial(rng, times, Quorum(*quorum), nodes, after) for _ in range(6000)) / 6000
        assert pbs.predict_freshness(found, [after])[0] == pytest.approx(share, abs=0.025)


def test_prediction_and_measurement_are_bucketed_together():
    moments = np.array([-1.0, 0.0, 3.0, 8.0])  # half of the trials see it at once, three of four after 3 ms
    points = pbs.compare_with_reads(moments, [(0.5, True), (1.0, False), (4.0, True), (90.0, True)])
    assert points == [pbs.FreshnessBucket(0, 5, 3, 2 / 3, 1.75 / 3), pbs.FreshnessBucket(80, None, 1, 1.0, 1.0)]


def test_round_trips_are_selected_by_their_age():
    figures = Figures("n1", {"trips": [[9.0, "own", 1.0], [5.0, "peer", 2.0], [1.0, "peer", 3.0]]}, time=10_000 * MS)
    assert collect_round_trips(Events([figures, PhaseBegan("end")]), Span((), 900 * MS, 9000 * MS)) == ([2.0], [1.0])


def test_labels_cover_neither_each_other_nor_a_point():
    rng = Random(2)
    points = [scatter.Point(f"level-{i} PA/EL", rng.choice([3.0, 15.0, 16.0, 30.0]), rng.choice([0.0, 0.0, 9.0])) for i in range(12)]
    drawn = ElementTree.fromstring(scatter.draw_scatter_plot("a < b", "ms", "%", points))
    places = [(float(c.get("cx")), float(c.get("cy"))) for c in drawn.iter("{http://www.w3.org/2000/svg}circle")]
    boxes = scatter.place_labels([point.label for point in points], places)
    assert all(
        box.bottom - box.top >= 12 and box.right - box.left >= 6 * len(point.label) for box, point in zip(boxes, points, strict=True)
    )
    assert not [pair for pair in combinations(boxes, 2) if pair[0].overlaps(pair[1])]
    assert not [(box, x, y) for box in boxes for x, y in places if box.left < x < box.right and box.top < y < box.bottom]
    assert all(box.left >= 0 and box.right <= scatter.WIDTH and box.top >= 0 and box.bottom <= scatter.HEIGHT for box in boxes)


def test_log_ticks_enclose_the_values():
    for values, marks in (([3, 550], [2, 5, 10, 20, 50, 100, 200, 500, 1000]), ([1, 1], [1, 2]), ([0.3, 7], [0.2, 0.5, 1, 2, 5, 10])):
        assert scatter.choose_log_ticks(values) == pytest.approx(marks)


def test_levels_are_chosen_by_name():
    levels = {"fast": {"r": 1}, "safe": {"r": 2}}
    assert select_levels(levels, "") == levels
    assert list(select_levels(levels, "safe, fast")) == ["safe", "fast"]
    assert select_levels({}, "") == {"given": {}} == select_levels(levels, "given")
    with pytest.raises(UsageError, match="unknown level 'slow'"):
        select_levels(levels, "slow")


def test_too_short_partition_is_refused_with_a_sufficient_time_limit():
    with pytest.raises(UsageError, match=r"--time-limit 14\b"):
        check_time(Plan("etcd", time_limit=13), failover_s=1.5)
    check_time(Plan("etcd", time_limit=14), failover_s=1.5)
