"""--max-loss accepts a fault's loss of recent writes, says so, and excuses nothing else."""

import pytest

import splitbrain as sb
from splitbrain.harness.core.verdicts.verdict import Primaries
from splitbrain.harness.report.summary import HARMLESS_PRIMARIES, build_summary_parts, describe_headline
from splitbrain.harness.run.planning.setup import set_up
from splitbrain.harness.store.plan import Plan
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate


def simulate(*lost, **line):
    """n1 is isolated from 5 to 12 s, and all nodes are down from 20 to 22 s."""
    run = SimulatedRun().inject("partition", 5, 12, **isolate("n1"), **line).inject("kill", 20, 22, nodes=NODES)
    return run.add_load(lambda at, *_: LOSE if any(start <= at < end for start, end in lost) else REFUSE if 20 <= at < 22 else None)


def check(run, folder, **limits):
    results = sb.check(run.store(folder / "run"), **limits).results
    assert not results.incomplete
    return results


def list_added(run, until_s):
    return [op.value for op in run.ops if (op.f, op.type) == ("add", "ok") and op.time <= until_s * 1e9]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("lost", "limit", "valid"),
    [
        ([], 0, True),
        ([(5, 9)], 5, True),
        ([(5, 9)], 3, False),
        ([(5, 5.1)], 0, False),
        ([(5, 9), (17, 20)], 5, True),  # each fault has the whole allowance
        ([(5, 6), (10, 12)], 5, False),
        ([(1, 2)], 5, False),  # no fault lost these
        ([(26, 27)], 5, False),
    ],
)
def test_a_loss_passes_only_within_the_limit(tmp_path, lost, limit, valid):
    assert check(simulate(*lost), tmp_path, max_loss=limit).valid is valid


@pytest.mark.costly
@pytest.mark.parametrize(("others", "valid"), [({}, True), ({"max_outage": 1}, False), ({"max_latency": 1}, "unknown")])
def test_every_headline_states_an_accepted_loss(tmp_path, others, valid):
    results = check(simulate((5, 9)), tmp_path, max_loss=5, **others)
    assert results.valid == valid and "lost-write" not in results.broken and not results.holds
    assert f"accepted loss: {results.at_end[0].on_no_node} " in describe_headline(results)[1]


@pytest.mark.costly
@pytest.mark.parametrize(("lost", "valid"), [((5, 9), True), ((19, 20), False)])
def test_a_line_accepts_only_its_own_loss(tmp_path, lost, valid):
    assert check(simulate(lost, max_loss_s=5), tmp_path).valid is valid


def test_two_primaries_that_lost_writes_are_not_called_harmless(tmp_path):
    results = check(simulate((5, 9)), tmp_path, max_loss=5)
    results.several_primaries = [Primaries(["n1", "n2"], 6, 9)]
    assert HARMLESS_PRIMARIES not in dict(build_summary_parts(results))["two primaries"]


def test_a_loss_does_not_pass_by_being_divided_between_two_faults(tmp_path):
    assert check(simulate((5, 20)), tmp_path, max_loss=10).valid is not True


def test_a_loss_that_only_the_end_of_the_load_stopped_is_not_accepted(tmp_path):
    run = SimulatedRun().inject("partition", 22, 25, **isolate("n1")).add_load(lambda at, *_: LOSE if at >= 22 else None)
    assert check(run, tmp_path, max_loss=20).valid == "unknown"


def test_an_old_write_is_not_among_the_last_seconds(tmp_path):
    run = simulate((1, 2))
    run.add_call(18, 18.1, 999, "read", None, "n1", result=list_added(run, 18.1))
    assert check(run, tmp_path, max_loss=5).valid is False


@pytest.mark.costly
@pytest.mark.parametrize(
    ("spoil", "valid"),
    [
        (lambda seen: seen, True),
        (lambda seen: seen[1:], False),
        (lambda seen: [*seen, seen[0]], False),
        (lambda seen: [*seen, seen[-1]], False),
        (lambda seen: [*seen, -1], False),
    ],
    ids=["seen before the loss", "stale", "doubled", "doubled and lost", "phantom"],
)
def test_the_loss_excuses_no_other_anomaly(tmp_path, spoil, valid):
    run = simulate((5, 9))
    run.add_call(8, 8.1, 999, "read", None, "n1", result=spoil(list_added(run, 8.1)))
    assert check(run, tmp_path, max_loss=5, consistency="linearizable").valid is valid


def test_doubled_writes_are_counted_in_the_row_of_their_fault(tmp_path):
    run = simulate()
    run.kept += list_added(run, 10)[-2:]
    assert [row.doubled for row in check(run, tmp_path).availability] == [2, 0]


def test_a_write_that_only_one_node_lacks_is_not_accepted(tmp_path):
    run = simulate((5, 9))
    run.add_call(33.3, 33.4, 999, "read", None, "n1", result=run.kept[1:])
    assert check(run, tmp_path, max_loss=5).valid is False


@pytest.mark.costly
@pytest.mark.parametrize(("limit_s", "valid"), [(8, True), (5, False)])
def test_a_restore_may_lose_the_writes_since_the_backup(tmp_path, limit_s, valid):
    run = SimulatedRun().inject("command", 5, 5.2, nodes=["n1"], name="backup")
    run.inject("command", 12, 14, nodes=["n1"], name="restore", max_loss_s=limit_s)
    results = check(run.add_load(lambda at, *_: LOSE if 5.1 <= at < 12 else REFUSE if 12 <= at < 14 else None), tmp_path)
    assert results.valid is valid
    assert ["restore" in row.fault for row in results.availability if row.lost] == [True]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("seen_of_y", "kept_of_y", "valid"), [([1, 2], [1, 3], True), ([1, 2], [1, 2, 3], False), ([1, 2, 2], [1, 3], False)]
)
def test_a_transaction_may_be_lost_only_whole_and_not_doubled(tmp_path, seen_of_y, kept_of_y, valid):
    run = SimulatedRun().inject("partition", 5, 12, **isolate("n1"))
    reads = [["r", "x", None], ["r", "y", None]]
    for at, element in [(1, 1), (5.2, 2), (15, 3)]:
        run.add_call(at, at + 0.1, 0, "txn", [["append", "x", element], ["append", "y", element]], "n1")
    run.add_call(6, 6.1, 0, "txn", reads, "n1", result=[["r", "x", [1, 2]], ["r", "y", seen_of_y]])
    for process, node in enumerate(NODES):
        run.add_call(33.1, 33.2, process, "txn", reads, node, result=[["r", "x", [1, 3]], ["r", "y", kept_of_y]])
    results = sb.check(run.store_as("list-append", tmp_path / "run", max_loss="5s")).results
    assert results.checkers["list-append"]["valid"] is valid


@pytest.mark.parametrize(("limit", "valid"), [(5, True), (3, False)])
def test_the_limit_applies_to_a_plain_history(tmp_path, limit, valid):
    run = simulate((5, 9))
    run.store(tmp_path / "run")
    assert sb.check(run.ops, as_="set", max_loss=limit).results.valid is valid


@pytest.mark.costly
@pytest.mark.parametrize("shift_s", [-7, -100])
@pytest.mark.parametrize(("lost", "limit", "valid"), [((5, 9), 5, True), ((5, 9), 3, False), ((26, 31), 5, "unknown")])
def test_the_clock_of_a_plain_history_may_begin_below_zero(tmp_path, shift_s, lost, limit, valid):
    run = simulate(lost)
    run.store(tmp_path / "run")
    for op in run.ops:
        op.time += shift_s * 10**9
    assert sb.check(run.ops, as_="set", max_loss=limit).results.valid == valid


def test_a_limit_that_the_workload_cannot_measure_is_not_passed():
    run = SimulatedRun()
    run.add_call(1, 2, 0, "write", 1)
    run.add_call(3, 4, 0, "read", None, result=1)
    assert sb.check(run.finish()[0].ops, as_="register", max_loss=1).results.valid == "unknown"


def test_a_run_chooses_a_workload_that_counts_losses_and_refuses_others(tmp_path):
    schedule = tmp_path / "drill.toml"
    schedule.write_text('[[line]]\nat = 1\nfault = "kill"\nfor = 1\nmax-loss = "2s"\n')
    assert set_up(Plan("quorum_store", schedule=str(schedule))).workload.name == "set"
    with pytest.raises(sb.UsageError, match="cannot count"):
        set_up(Plan("quorum_store", workload="register", max_loss="2s")).make_workload(NODES, "run")


def lose(run, *spans):
    return run.add_load(lambda at, *_: LOSE if any(start <= at < end for start, end in spans) else None)


def test_an_early_fault_that_loses_everything_is_not_accepted(tmp_path):
    run = lose(SimulatedRun().inject("kill", 4, 6, nodes=NODES), (0, 4))
    assert check(run, tmp_path, max_loss=5).valid == "unknown"


@pytest.mark.costly
@pytest.mark.parametrize(("is_rolling", "valid"), [(False, "unknown"), (True, False)])
def test_a_long_fault_does_not_make_an_old_write_recent(tmp_path, is_rolling, valid):
    run = SimulatedRun()
    if is_rolling:
        turns = {node: {"began_after_s": 7 * turn, "ended_after_s": 7 * turn + 7} for turn, node in enumerate(NODES)}
        run.inject("rolling", 5, 26, nodes=NODES, evidence={"nodes": turns})
    else:
        run.inject("delay", 5, 26, nodes=["n2"]).inject("kill", 20, 22, nodes=NODES)
    lose(run, (6, 7)).add_call(18, 18.1, 999, "read", None, "n1", result=list_added(run, 18.1))
    assert check(run, tmp_path, max_loss=5).valid == valid


@pytest.mark.costly
@pytest.mark.parametrize(
    ("delay", "kill", "option", "valid"),
    [
        ({"max_loss_s": 5}, {}, "", "unknown"),
        ({}, {"max_loss_s": 0}, "5s", "unknown"),
        ({"max_loss_s": 5}, {}, "1T", "unknown"),
        ({"max_loss_s": 5}, {}, "2T", True),
        ({}, {"max_loss_s": 5}, "", True),
    ],
)
def test_a_fault_does_not_borrow_the_limit_of_an_overlapping_one(tmp_path, delay, kill, option, valid):
    run = SimulatedRun(T=1.5).inject("delay", 5, 26, nodes=["n2"], **delay).inject("kill", 20, 22, nodes=NODES, **kill)
    assert check(lose(run, (17.5, 20)), tmp_path, max_loss=option).valid == valid


@pytest.mark.costly
@pytest.mark.parametrize(("lost", "valid"), [([(7.5, 8), (13.5, 14)], True), ([(5, 9), (9.8, 14)], "unknown")])
def test_each_fault_of_a_row_has_its_own_loss(tmp_path, lost, valid):
    run = SimulatedRun().inject("delay", 2, 26, nodes=["n2"]).inject("kill", 8, 9, nodes=NODES).inject("kill", 14, 15, nodes=NODES)
    assert check(lose(run, *lost), tmp_path, max_loss=5).valid == valid


@pytest.mark.costly
@pytest.mark.parametrize(("at", "valid"), [(6, True), (15, False)])
def test_an_unacknowledged_write_that_was_read_may_vanish_only_near_a_fault(tmp_path, at, valid):
    run = simulate()
    run.add_call(at, at + 0.1, 998, "add", -1, "n1", "info")
    run.add_call(at + 0.2, at + 0.3, 999, "read", None, "n1", result=[*list_added(run, at + 0.3), -1])
    assert check(run, tmp_path, max_loss=1, consistency="linearizable").valid is valid


def test_a_loss_just_over_its_limit_is_stated_as_longer_and_as_in_the_table(tmp_path):
    run = SimulatedRun().inject("partition", 5, 12, **isolate("n1")).add_load(lambda at, *_: LOSE if 5 <= at < 9.05 else None, rate=100)
    results = check(run, tmp_path, max_loss=4)
    assert [4 < row.loss_s < 4.05 for row in results.availability if row.lost] == [True]
    assert "4.1 s" in describe_headline(results)[1]


@pytest.mark.costly
@pytest.mark.parametrize(("limit", "valid"), [(3, True), (1, False)])
def test_each_turn_of_a_rolling_restart_answers_for_its_own_loss(tmp_path, limit, valid):
    turns = {node: {"began_after_s": 7 * turn, "ended_after_s": 7 * turn + 7} for turn, node in enumerate(NODES)}
    run = SimulatedRun().inject("rolling", 5, 26, nodes=NODES, evidence={"nodes": turns})
    run.add_load(lambda at, *_: LOSE if any(start - 2 <= at < start for start in (5, 12, 19)) else None)
    results = check(run, tmp_path, max_loss=limit)
    assert results.valid is valid
    assert [row.loss_s for row in results.availability] == pytest.approx([2, 2, 2], abs=0.1)
