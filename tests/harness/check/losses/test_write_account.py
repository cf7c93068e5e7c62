"""Every workload gives an acknowledged write the same fate: present, lost or undecided."""

from itertools import combinations

import pytest
from msgspec.structs import replace

import splitbrain as sb
from splitbrain.checkers import list_append
from splitbrain.checkers.log import Log
from splitbrain.checkers.set_full import SetFull
from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.harness.check.losses.write_fates import find_fates
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.report.summary import describe_headline
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, to_ns
from testkit.checkers.histories_fates import CACHED, KEPT, LATE, LOST, QUEUED, RUNS, SEEN_THEN_LOST, UNREAD
from testkit.checkers.histories_samples import with_txns
from testkit.checkers.tables import with_table

CHECKERS = {
    "set": SetFull(),
    "write-once": SetFull("keys"),
    "list-append": list_append.ListAppend(),
    "total-queue": TotalQueue(),
    "log": Log(),
}
FATES = (LOST, SEEN_THEN_LOST, LATE, QUEUED, CACHED)
TROUBLES = [*(chosen for size in range(len(FATES) + 1) for chosen in combinations(FATES, size)), (UNREAD,), (UNREAD, LATE)]


def judge(run, on_arrays=False, model=""):
    history, context = run.finish()
    checker = CHECKERS[run.workload]
    if on_arrays:
        plain, history = history, with_table(history)
        if run.workload == "list-append":
            history.txns = with_txns(plain).txns
        if hasattr(checker, "warm"):
            checker.warm(history)
    return check_and_verify(checker, history, replace(context, expected=model or run.model))


def check(run, folder, **limits):
    results = sb.check(run.store_as(run.workload, folder / "run"), consistency=run.model, **limits).results
    assert not results.incomplete
    return results


def compare_with_truth(name, seeds, on_arrays):
    for seed in seeds:
        troubles = TROUBLES[seed % len(TROUBLES)]
        run = RUNS[name](seed, troubles)
        verdict, (lost, undecided) = judge(run, on_arrays), run.count_truth()
        (counts,) = verdict.at_end
        assert (counts.acknowledged, counts.on_no_node, counts.undecided) == (len(run.writes), lost, undecided), (seed, troubles)
        assert sum(loss.count for loss in counts.lost) == lost
        if lost:
            assert verdict.valid is False and verdict.counts.get("lost-write", lost) == lost
        elif UNREAD in troubles:  # the workload's demand for final reads makes the run unknown
            assert verdict.valid is not False and verdict.reason
        elif name in ("lists", "log") and run.select(LOST, SEEN_THEN_LOST):  # an order or an offset may betray the loss
            assert verdict.valid is not True
        else:
            assert verdict.valid == ("unknown" if undecided or CACHED in troubles else True), (seed, troubles)


@pytest.mark.costly
@pytest.mark.parametrize("on_arrays", [False, True])
@pytest.mark.parametrize("name", RUNS)
def test_verdicts_and_counts_match_the_true_fates(name, on_arrays):
    compare_with_truth(name, range(len(TROUBLES)), on_arrays)


@pytest.mark.slow
@pytest.mark.parametrize("name", RUNS)
def test_both_paths_match_the_true_fates_on_more_seeds(name):
    compare_with_truth(name, range(100, 300), on_arrays=False)
    compare_with_truth(name, range(100, 300), on_arrays=True)


@pytest.mark.parametrize("name", RUNS)
def test_headline_table_and_fixes_have_one_exact_count(tmp_path, name):
    run = RUNS[name](5, (LOST, SEEN_THEN_LOST, LATE))
    results, lost = check(run, tmp_path), run.count_truth()[0]
    assert f"{lost} of {len(run.writes)} " in describe_headline(results)[1]
    assert [(row.lost, row.lost_in_doubt, row.maybe_lost) for row in results.availability] == [(lost, 0, 0)]
    assert len(find_fates(Timeline(run.finish()[0], run.events), results.at_end).lost) == lost


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("limit_s", "valid"), [(4, True), (0.1, False)])
@pytest.mark.parametrize("name", RUNS)
def test_every_workload_can_accept_a_loss(tmp_path, name, limit_s, valid):
    run = RUNS[name](5, (LOST, SEEN_THEN_LOST))
    assert check(run, tmp_path, max_loss=limit_s).checkers[CHECKERS[run.workload].name]["valid"] is valid


@pytest.mark.parametrize("troubles", [(CACHED,), (QUEUED,), (UNREAD,), (LOST, CACHED)])
def test_undecided_writes_are_neither_lost_0_nor_accepted(tmp_path, troubles):
    results = check(RUNS["items"](1, troubles), tmp_path, max_loss=4)
    assert results.checkers["set-full"]["valid"] == "unknown"
    assert 0 not in [row.lost for row in results.availability]


def test_data_that_still_arrives_was_stale_if_no_read_may_be():
    verdict = judge(RUNS["set"](1, (QUEUED,)), model="linearizable")
    assert (verdict.valid, verdict.broken, verdict.at_end[0].on_no_node) == (False, ["stale-read"], 0)


def test_the_last_append_is_lost_without_a_cycle():
    run = RUNS["lists"](1, (QUEUED,))
    run.events = [event for event in run.events if event["event"] != "writes-in-doubt"]
    verdict = judge(run)
    assert (verdict.valid, verdict.counts["lost-write"]) == (False, run.fates[QUEUED])
    (loss,) = [anomaly for anomaly in verdict.anomalies if anomaly.type == "lost-write"]
    history = run.finish()[0]
    kept = next(op for op in history.ops if op.f == "txn" and op.value[0][:2] == ["append", loss.key])
    assert not list_append.verify_witness(
        history, replace(loss, witness=loss.witness | {"append": kept.index, "element": kept.value[0][2]})
    )


@pytest.mark.parametrize(("is_arriving", "valid", "counts"), [(True, "unknown", (0, 3)), (False, False, (3, 0))])
def test_a_counter_that_still_rises_is_undecided(is_arriving, valid, counts):
    run = SimulatedRun()
    run.add_call(1, 2, 0, "add", 5, "n1")
    run.add_call(33.1, 33.2, 1, "read", None, "n1", result=2)
    if is_arriving:
        run.emit(33.5, "writes-in-doubt", kind="still-arriving", says="data was still arriving")
    history, context = run.finish()
    verdict = check_and_verify(find("checkers", "counter")(), history, replace(context, expected="eventual"))
    assert (verdict.valid, (verdict.at_end[0].on_no_node, verdict.at_end[0].undecided)) == (valid, counts)


def miss_in_sample(run, fate, is_complete=True):
    at = to_ns(run.select(fate)[0].at)
    missing = [op.index for op in run.finish()[0].ops if op.is_client and op.type == "ok" and op.time == at]
    return run.emit(9, "writes-sampled", began=to_ns(8.9), ended=to_ns(9), present=[], missing=missing, is_complete=is_complete)


@pytest.mark.parametrize("on_arrays", [False, True])
@pytest.mark.parametrize("name", ["set", "keyed sets", "items", "lists"])
def test_a_sampled_loss_is_named_if_the_final_reads_fail(name, on_arrays):
    verdict = judge(miss_in_sample(RUNS[name](1, (SEEN_THEN_LOST, UNREAD)), SEEN_THEN_LOST), on_arrays)
    assert (verdict.valid, verdict.reasons[0].code) == ("unknown", "sampled-loss")


@pytest.mark.parametrize(
    ("model", "is_complete", "valid", "code"),
    [
        ("linearizable", True, "unknown", "conflicting-evidence"),
        ("linearizable", False, True, "sampled-delay"),
        ("eventual", True, True, "sampled-delay"),
    ],
)
def test_a_sample_that_contradicts_the_final_reads_is_stated(model, is_complete, valid, code):
    verdict = judge(miss_in_sample(RUNS["set"](1, ()), KEPT, is_complete), model=model)
    assert (verdict.valid, verdict.reasons[0].code) == (valid, code)


def lose_in_two_crashes(folder, is_sampled):
    """The first crash loses 5 s of writes, and the second 6 s. The nodes answer before they count as rejoined."""
    run = SimulatedRun(40).inject("kill", 10, 16, dict.fromkeys(NODES, 17), nodes=NODES).inject("kill", 22, 28, nodes=NODES)
    run.add_load(lambda at, *_: REFUSE if 10 <= at < 16 or 22 <= at < 28 else LOSE if 5 <= at < 22 else None)
    first = [op.index for op in run.finish()[0].ops if (op.f, op.type) == ("add", "ok") and to_ns(5) < op.time < to_ns(11)]
    if is_sampled:
        run.emit(17.2, "writes-sampled", began=to_ns(17.1), ended=to_ns(17.2), present=[], missing=first[-2:], is_complete=True)
    return run.store(folder / "run"), len(first)


def test_a_crash_does_not_lose_what_the_restarted_nodes_acknowledged(tmp_path):
    folder, lost_first = lose_in_two_crashes(tmp_path, is_sampled=True)
    results = sb.check(folder, max_loss=7).results
    assert results.valid is True and results.availability[0].lost == lost_first
    assert [row.loss_s for row in results.availability] == pytest.approx([5, 6], abs=0.15)


@pytest.mark.costly
@pytest.mark.parametrize(("limit_s", "valid"), [(12, True), (7, "unknown"), (4, False)])
def test_a_loss_that_spans_an_outage_has_no_downtime_in_it(tmp_path, limit_s, valid):
    results = sb.check(lose_in_two_crashes(tmp_path, is_sampled=False)[0], max_loss=limit_s).results
    assert results.valid == valid
    assert sum(row.lost_over_s or 0 for row in results.availability) == pytest.approx(11, abs=0.3)


def test_an_outage_that_began_with_a_crash_is_not_put_down_to_an_earlier_fault_alone(tmp_path):
    run = SimulatedRun().inject("pause", 4, 6, nodes=["n1"]).emit(16, "unexpected-exit", node="n1", code=1, says="n1 exited with code 1")
    run.add_load(lambda at, *_: REFUSE if 4 <= at < 6 or 16 <= at < 24 else None)
    (row,) = sb.check(run.store(tmp_path / "run")).results.availability
    assert "n1 crashed" in row.occasion and "n1 crashed" in row.fault


@pytest.mark.parametrize("seed", range(4))
def test_a_lost_record_is_outlived_by_the_next_one_of_its_topic_that_was_kept(seed):
    run = RUNS["log"](seed, (LOST, SEEN_THEN_LOST))
    history = run.finish()[0]
    fates = find_fates(Timeline(history, run.events), judge(run).at_end)
    lost = {write.ack.index for write in fates.lost}
    kept = [(call, done) for call, done in history.calls() if (done.f, done.type) == ("send", "ok") and done.index not in lost]
    assert lost
    for write in fates.lost:
        at = min(done.time for call, done in kept if call.time > write.ack.time and call.value[0][1] == write.call.value[0][1])
        assert fates.is_outlived(write, at + 1) and not fates.is_outlived(write, at)


def test_an_undecided_record_outlives_no_lost_one():
    run = RUNS["log"](0, (LOST,))
    history, (at_end,) = run.finish()[0], judge(run).at_end
    for loss in at_end.by_topic.values():
        loss.undecided = sorted(set(range(len(history))).difference(loss.lost))
    fates = find_fates(Timeline(history, run.events), [at_end])
    assert len(fates.lost) == at_end.on_no_node > 0
    assert not any(fates.is_outlived(write, history.ops[-1].time) for write in fates.lost)


def test_a_write_that_a_later_sample_showed_is_no_sampled_loss():
    run = miss_in_sample(RUNS["set"](1, (UNREAD,)), KEPT)
    [missed] = [event["missing"] for event in run.events if event["event"] == "writes-sampled"]
    run.emit(10, "writes-sampled", began=to_ns(9.9), ended=to_ns(10), present=missed, missing=[], is_complete=True)
    codes = [doubt.code for doubt in judge(run).at_end[0].doubts]
    assert "sampled-delay" in codes and "sampled-loss" not in codes


def test_a_dequeue_of_unknown_outcome_leaves_one_missing_element_undecided():
    run = SimulatedRun()
    for element in range(3):
        run.add_call(element + 1, element + 1.1, 0, "enqueue", element, "n1")
    run.add_call(5, 6, 1, "dequeue", None, "n1", "info")
    run.add_call(33.1, 33.2, 0, "drain", None, "n1", result=[])
    [counts] = TotalQueue().check(*run.finish()).at_end
    assert (counts.on_no_node, counts.undecided) == (2, 1)


def test_no_loss_is_accepted_while_a_key_is_unread(tmp_path):
    run = RUNS["lists"](5, (LOST,))
    run.add_call(2, 2.1, 900, "txn", [["append", "unread", 1]], "n1")
    assert check(run, tmp_path, max_loss=4).checkers["list-append"]["codes"] == ["loss-undecided", "no-final-read"]
