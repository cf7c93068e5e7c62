"""If writes are lost from one fault into the next, neither is cleared, and no limit is decided by a guess at their shares."""

import pytest

import splitbrain as sb
from splitbrain.harness.check.losses.write_fates import find_fates
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.report.kinds import make_report
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate, to_ns


def partition_primary(rejoined=9.5, **value):
    """Return a run in which n1 is isolated from 3 to 9 s, and still claims to be primary after n2 was promoted."""
    run = SimulatedRun().inject("partition", 3, 9, rejoins={"n1": rejoined}, **value, **isolate("n1"))
    return run.emit(0, "primary-changed", primaries=["n1"]).emit(5, "primary-changed", before=["n1"], primaries=["n1", "n2"])


def lose_and_check(run, folder, max_loss=None, down=(0, 0), missed_at=10):
    """Lose all writes from 3 to 24 s, except that none succeeds while `down`. A sample misses an early one."""
    run.add_load(lambda at, *_: REFUSE if down[0] <= at < down[1] else LOSE if 3 <= at < 24 else None).finish()
    if missed_at:
        missing = [next(op.index for op in run.ops if (op.type, op.f) == ("ok", "add") and op.time > to_ns(6))]
        run.emit(
            missed_at, "writes-sampled", began=to_ns(missed_at), ended=to_ns(missed_at + 0.1), present=[], missing=missing, is_complete=True
        )
    return sb.check(run.store(folder / "run"), **({"max_loss": max_loss} if max_loss else {})).results


def test_a_loss_is_not_accepted_because_a_pause_of_the_deposed_primary_cut_it_in_two(tmp_path):
    run = partition_primary().inject("pause", 13, 15, nodes=["n1"])
    assert lose_and_check(run, tmp_path, "15s", down=(13, 15)).valid == "unknown"


@pytest.mark.costly
@pytest.mark.parametrize(("first_s", "second_s", "wrong"), [(12, 30, True), (30, 2, False)])
def test_the_limit_of_a_fault_that_may_be_harmless_does_not_decide(tmp_path, first_s, second_s, wrong):
    run = partition_primary(max_loss_s=first_s).inject("pause", 13, 13.3, nodes=["n1"], max_loss_s=second_s)
    assert lose_and_check(run, tmp_path).valid != wrong


def test_the_first_fault_is_not_cleared_of_the_losses_after_the_next_one(tmp_path):
    first, second = lose_and_check(partition_primary().inject("pause", 13, 13.3, nodes=["n1"]), tmp_path).availability
    assert first.maybe_lost == second.lost_in_doubt == second.lost > 0


def test_a_second_failover_is_not_cleared_by_rejoining_before_the_losses_end(tmp_path):
    run = partition_primary().inject("partition", 13, 16, rejoins={"n2": 17}, **isolate("n2"))
    first, second = lose_and_check(run, tmp_path, missed_at=None).availability
    assert second.maybe_lost == first.lost > 0


@pytest.mark.costly
@pytest.mark.parametrize(("limit", "valid"), [("11s", "unknown"), ("10s", False)])
def test_the_second_failover_may_have_begun_to_lose_writes_long_after_its_fault(tmp_path, limit, valid):
    run = partition_primary(rejoined=13.5).inject("partition", 10, 16, rejoins={"n2": 24}, **isolate("n2"))
    assert lose_and_check(run, tmp_path, limit, missed_at=None).valid == valid


def test_two_failovers_that_an_outage_joins_in_one_row_each_have_the_limit(tmp_path):
    run = partition_primary().inject("partition", 13, 20, rejoins={"n2": 24}, **isolate("n2"))
    results = lose_and_check(run, tmp_path, "12s", down=(9, 13))
    assert (results.valid, len(results.availability)) == ("unknown", 1)


def test_the_first_failover_has_its_share_if_the_second_is_the_likelier_cause(tmp_path):
    run = partition_primary().inject("partition", 13, 20, rejoins={"n2": 24}, **isolate("n2")).inject("kill", 24, 25, nodes=["n2"])
    results = lose_and_check(run, tmp_path, "12s", missed_at=None)
    assert (results.valid, results.availability[0].lost) == ("unknown", 0)


@pytest.mark.costly
@pytest.mark.parametrize("period", [(0.5, 26), (3.5, 26), (22, 23)], ids=["long before", "with the failover", "near the end"])
def test_a_fault_does_not_double_the_limit_unless_it_may_have_caused_half_of_the_loss(tmp_path, period):
    run = partition_primary().inject("delay", *period, **isolate("n3"))
    assert lose_and_check(run, tmp_path, "15s").valid is False


def test_the_first_failover_answers_for_the_losses_until_its_node_has_rejoined(tmp_path):
    run = partition_primary(rejoined=17).inject("partition", 12, 20, rejoins={"n2": 24}, **isolate("n2"))
    assert sorted(round(loss.acknowledged_s[1]) for loss in lose_and_check(run, tmp_path).at_end[0].lost) == [17, 24]


def test_a_kill_that_ends_the_losses_gets_no_part_of_its_own(tmp_path):
    run = partition_primary().inject("kill", 23.8, 25, nodes=["n1"])
    assert [bool(row.lost) for row in lose_and_check(run, tmp_path).availability] == [True, False]


def test_the_losses_stay_whole_if_only_the_final_reads_miss_them_and_a_node_never_rejoins(tmp_path):
    run = partition_primary().inject("partition", 13, 16, rejoins={"n2": None}, **isolate("n2"))
    (loss,) = lose_and_check(run, tmp_path, missed_at=None).at_end[0].lost
    assert len(loss.candidates) == 2


def test_a_sample_that_shows_the_first_lost_write_after_the_rejoin_clears_the_first_fault(tmp_path):
    run = partition_primary().inject("power", 24, 25, nodes=NODES).add_load(lambda at, *_: LOSE if 3 <= at < 24 else None)
    run.finish()
    early = [next(op.index for op in run.ops if (op.type, op.f) == ("ok", "add") and op.time > to_ns(6))]
    for at, present, missing in ((12, early, []), (26, [], early)):
        run.emit(at, "writes-sampled", began=to_ns(at), ended=to_ns(at + 0.1), present=present, missing=missing, is_complete=True)
    results = sb.check(run.store(tmp_path / "run")).results
    assert [(bool(row.lost), row.maybe_lost) for row in results.availability] == [(False, 0), (True, 0)]
    assert dict(make_report(results).list_brief_parts())["timeline"].endswith("; found missing at 26.1 s")
    history, context = run.finish()
    assert {round(write.missed_at / 1e9) for write in find_fates(Timeline(history, context.events), results.at_end).lost} == {26}


@pytest.mark.costly
@pytest.mark.parametrize("missed_at", [None, 10])
def test_the_first_failover_has_its_share_if_it_also_lost_the_writes_before_it(tmp_path, missed_at):
    run = SimulatedRun().inject("partition", 4.5, 9, rejoins={"n1": 9.5}, **isolate("n1"))
    run.emit(0, "primary-changed", primaries=["n1"]).emit(6, "primary-changed", before=["n1"], primaries=["n1", "n2"])
    run.inject("partition", 13, 20, rejoins={"n2": 24}, **isolate("n2"))
    results = lose_and_check(run, tmp_path, "12s", missed_at=missed_at)
    assert results.valid == "unknown" and all(row.lost or row.maybe_lost for row in results.availability)


@pytest.mark.costly
@pytest.mark.parametrize(("line", "valid"), [({"max_loss_s": 30}, True), ({"max_loss_s": 2}, "unknown"), ({}, "unknown")])
@pytest.mark.parametrize("joined_by", ["outage", "delay"])
def test_a_failover_does_not_borrow_the_limit_of_another_in_its_row(tmp_path, joined_by, line, valid):
    run = partition_primary(max_loss_s=60).inject("partition", 13, 20, rejoins={"n2": 24}, **isolate("n2"), **line)
    if joined_by == "delay":
        run.inject("delay", 2.5, 26, nodes=["n3"])
    results = lose_and_check(run, tmp_path, down=(9, 13) if joined_by == "outage" else (0, 0), missed_at=None)
    assert (results.valid, len(results.availability)) == (valid, 1 if joined_by == "outage" else 3)  # limits apply to the whole group


@pytest.mark.costly
@pytest.mark.parametrize(("kind", "node", "valid"), [("pause", "n2", True), ("delay", "n3", "unknown")])
def test_a_failover_shares_the_limit_of_a_simultaneous_fault_only_if_that_may_have_caused_it(tmp_path, kind, node, valid):
    run = partition_primary(max_loss_s=60).inject("partition", 13, 20, rejoins={"n2": 24}, **isolate("n2"), max_loss_s=2)
    assert lose_and_check(run.inject(kind, 13.2, 15, nodes=[node], max_loss_s=60), tmp_path, missed_at=None).valid == valid


@pytest.mark.costly
@pytest.mark.parametrize(("limit", "valid"), [("7.5s", "unknown"), ("6s", False)])
def test_a_time_in_which_no_client_asked_takes_no_share_of_a_limit(tmp_path, limit, valid):
    run = partition_primary().inject("partition", 13, 20, rejoins={"n2": 24}, **isolate("n2"))
    run.add_load(lambda at, *_: LOSE if 3 <= at < 20 else None, is_idle=lambda at: 9 < at < 13)
    assert sb.check(run.store(tmp_path / "run"), max_loss=limit).results.valid == valid


def test_a_failover_that_may_have_begun_to_lose_writes_late_does_not_borrow_the_limit_of_a_crash(tmp_path):
    run = partition_primary(max_loss_s=2).inject("kill", 14, 15, nodes=NODES, max_loss_s=60)
    run.add_load(lambda at, *_: LOSE if 6 <= at < 14 else REFUSE if 14 <= at < 15 else None)
    assert sb.check(run.store(tmp_path / "run")).results.valid == "unknown"


def test_a_loss_that_may_need_no_fault_is_not_accepted_because_it_would_fit_a_failover(tmp_path):
    run = SimulatedRun().inject("partition", 5.8, 9, **isolate("n1")).add_load(lambda at, *_: LOSE if 3 <= at < 5 else None)
    results = sb.check(run.store(tmp_path / "run"), max_loss="10s").results
    assert results.valid == "unknown" and not results.incomplete
    assert [row.ops for row in results.availability if row.lost] == [[]]
    assert "without a fault" in results.reason


def test_a_loss_between_two_failovers_does_not_ask_for_more_load_before_them(tmp_path):
    run = partition_primary(rejoined=13.5).inject("partition", 10, 16, rejoins={"n2": 24}, **isolate("n2"))
    results = lose_and_check(run, tmp_path, "11s", missed_at=None)
    assert results.valid == "unknown" and "--healthy" not in results.reason


def test_the_same_loss_is_invalid_if_the_load_runs_for_longer_before_the_fault(tmp_path):
    run = SimulatedRun().inject("partition", 15.8, 19, **isolate("n1")).add_load(lambda at, *_: LOSE if 3 <= at < 5 else None)
    assert sb.check(run.store(tmp_path / "run"), max_loss="10s").results.valid is False


def test_a_fault_that_ended_just_before_the_first_lost_write_has_no_share_in_a_later_crash(tmp_path):
    run = SimulatedRun().inject("kill", 3, 4, nodes=["n2"], rejoins={"n2": 4}).inject("kill", 10, 12, nodes=NODES)
    run.add_load(lambda at, *_: LOSE if 4.2 <= at < 10 else REFUSE if 10 <= at < 12 else None).finish()
    present = [next(op.index for op in run.ops if (op.type, op.f) == ("ok", "add") and op.time > to_ns(4.3))]
    run.emit(8, "writes-sampled", began=to_ns(8), ended=to_ns(8.1), present=present, missing=[], is_complete=True)
    first, crash = sb.check(run.store(tmp_path / "run")).results.availability
    assert (first.lost, first.maybe_lost, crash.lost_in_doubt) == (0, 0, 0)
    assert crash.lost > 0
