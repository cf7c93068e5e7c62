"""Only faults within a violation's window are blamed, by the headline, the table, the likely cause and known findings alike."""

import re

import pytest

import splitbrain as sb
from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.explanations.circumstances import annotate_causes
from splitbrain.harness.check.known.known_findings import _coincides_with_faults, match_known_finding
from splitbrain.harness.check.losses.write_fates import find_fates
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.verdicts.verdict import Anomaly, Example
from splitbrain.harness.report.cause import describe_cause
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.page.costs import build_cost_table
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate, to_ns
from testkit.harness.known_culprits import HARMS, CulpritRun
from testkit.pictures import draw, read_text


def check(folder):
    results = sb.check(folder).results
    return results, dict(make_report(results).list_brief_parts())


def find_losses(run):
    history, context = run.finish()
    context.expected = "linearizable"
    return SetFull("keys").check(history, context).at_end[0].lost


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("has_samples", [True, False])
@pytest.mark.parametrize("harm", HARMS)
def test_the_culprit_is_a_candidate_for_every_loss(harm, has_samples, seed):
    run = CulpritRun(harm, seed, has_samples)
    losses = find_losses(run)
    assert sum(loss.count for loss in losses) == len(run.doomed) > 0
    assert all(run.culprit.index in loss.candidates for loss in losses)
    if harm != "scatter":
        assert [loss.candidates[0] for loss in losses] == [run.culprit.index]


def test_the_crash_that_empties_a_store_gets_all_losses_despite_stale_reads(tmp_path):
    run = CulpritRun("empty", 0)
    results, parts = check(run.store_as("write-once", tmp_path / "run"))
    assert [(row.ops, row.lost) for row in results.availability if row.lost] == [([run.culprit.index], len(run.doomed))]
    assert "lost when all nodes" in parts["INVALID"]


def test_without_samples_all_candidates_are_named_and_none_is_cleared(tmp_path):
    results, parts = check(CulpritRun("empty", 0, has_samples=False).store_as("write-once", tmp_path / "run"))
    (loss,) = results.at_end[0].lost
    assert len(loss.candidates) > 1 and " when " not in parts["INVALID"]
    assert all(fault in parts["likely cause"] for fault in loss.happened.faults) and "splitbrain shrink" in parts["likely cause"]
    assert {row.ops[0] for row in results.availability if row.lost_in_doubt or row.maybe_lost} == set(loss.candidates)


def test_a_damaged_sample_costs_only_the_blame(tmp_path):
    results, parts = check(CulpritRun("empty", 0).emit(9, "writes-sampled", present=3).store_as("write-once", tmp_path / "run"))
    assert results.valid is False and " when " not in parts["INVALID"]


def test_a_bystander_comes_after_the_power_cut(tmp_path):
    run = SimulatedRun().inject("delay", 0, 20, **isolate("n1")).inject("power", 8, 9, nodes=NODES)
    cause = check(run.add_load(lambda at, *_: LOSE if at < 8 else None).store(tmp_path / "run"))[1]["likely cause"]
    assert cause.index("power") < cause.index("delay")


@pytest.mark.costly
@pytest.mark.parametrize("episode", ["", "blackout"])
def test_the_headline_names_overlapping_faults_only_if_the_cause_does_not_offer_them_as_alternatives(tmp_path, episode):
    run = SimulatedRun().inject("delay", 0, 20, episode=episode, **isolate("n1")).inject("power", 8, 9, nodes=NODES, episode=episode)
    _, parts = check(run.add_load(lambda at, *_: LOSE if at < 8 else None).store(tmp_path / "run"))
    assert (" when " in parts["INVALID"], "; or " in parts["likely cause"]) == (bool(episode), not episode)


def test_a_later_kill_of_a_replica_does_not_blur_a_failover(tmp_path):
    run = SimulatedRun().inject("partition", 5, 15, **isolate("n1")).inject("kill", 20, 23, nodes=["n3"])
    run.emit(0, "primary-changed", primaries=["n1"]).emit(12, "primary-changed", before=["n1"], primaries=["n2"])
    run.add_load(lambda at, *_: LOSE if 5 <= at < 8 else REFUSE if 8 <= at < 12 else None)
    results, parts = check(run.store(tmp_path / "run"))
    assert parts["INVALID"].endswith("lost when n1, the primary, was isolated") and "likely cause" not in parts
    assert [(bool(row.lost), row.lost_in_doubt, row.maybe_lost) for row in results.availability] == [(True, 0, 0), (False, 0, 0)]


def test_a_deposed_primary_answers_for_what_it_loses_after_the_first_miss(tmp_path):
    run = SimulatedRun().inject("partition", 5, 8, rejoins={"n1": 15}, **isolate("n1")).inject("pause", 20, 21, nodes=["n2"])
    run.add_load(lambda at, node, *_: LOSE if node == "n1" and 5 <= at < 15 else None).finish()
    missing = [next(op.index for op in run.ops if (op.type, op.node) == ("ok", "n1") and op.time > to_ns(6))]
    run.emit(13, "writes-sampled", began=to_ns(13), ended=to_ns(13.1), present=[], missing=missing, is_complete=True)
    assert check(run.store(tmp_path / "run"))[1]["INVALID"].endswith("lost when n1 was isolated")


def test_the_cause_begins_with_the_first_loss_and_not_the_largest(tmp_path):
    run = SimulatedRun().inject("partition", 3, 4, **isolate("n1")).inject("power", 20, 21, nodes=NODES)
    run.add_load(lambda at, *_: REFUSE if 3 <= at < 7 else LOSE if at < 20 else None)
    run.add_call(6, 6.1, 999, "read", None, "n1", result=[])
    first, second = check(run.store(tmp_path / "run"))[1]["likely cause"].splitlines()
    assert "partition" in first and "power" not in first and "power" in second


@pytest.mark.parametrize(
    ("workload", "f", "nothing", "found"), [("write-once", "add", [], [1]), ("register", "write", None, 1)], ids=["set", "register"]
)
def test_the_window_of_a_stale_read_ends_with_that_read(tmp_path, workload, f, nothing, found):
    run = SimulatedRun().inject("pause", 5, 8, nodes=["n2"]).inject("kill", 20, 21, nodes=NODES)
    run.add_call(4, 4.1, 0, f, {"key": "k", "value": 1}, "n1")
    for process, (at, node, value) in enumerate([(7, "n2", nothing), *((33.1, node, found) for node in NODES)], 1):
        run.add_call(at, at + 0.1, process, "read", {"key": "k", "value": None}, node, result={"key": "k", "value": value})
    example = check(run.store_as(workload, tmp_path / "run"))[0].example
    assert (example.between_s[1], example.happened.kinds) == (7.1, ["pause"])


def store_replicas(folder, held, powered_off=("n3",), missed_at=None):
    """Store a run in which 1 and 2 are added while n1 is isolated, nodes lose power much later, and each ends with `held`."""
    run = SimulatedRun().inject("partition", 3, 6, **isolate("n1")).inject("power", 22, 23, nodes=list(powered_off))
    for element in (1, 2):
        run.add_call(3 + element, 3.1 + element, 0, "add", element, "n2")
    if missed_at:
        run.add_call(missed_at, missed_at + 0.1, 9, "read", None, "n1", result=held[0])
    for process, (node, elements) in enumerate(zip(NODES, held, strict=True)):
        run.add_call(33.1, 33.2, process, "read", None, node, result=elements)
    return run.store_as("set", folder / "run")


@pytest.mark.parametrize(("on_others", "has_diverged"), [([1], True), ([1, 2], False)])
def test_replicas_that_each_lack_something_are_not_late(tmp_path, on_others, has_diverged):
    _, parts = check(store_replicas(tmp_path, [[2], on_others, on_others]))
    text = parts["replicas"]
    assert "--final-wait" in text and "lost" not in " ".join(parts.values())
    assert ("diverged" in text, "late" in text) == (has_diverged, not has_diverged)


@pytest.mark.slow
@pytest.mark.parametrize("on_others", [[2], [1, 2]])
@pytest.mark.parametrize(("missed_at", "is_known"), [(None, True), (10, False)])
def test_a_known_finding_needs_its_fault_before_the_first_miss(tmp_path, on_others, missed_at, is_known):
    results, _ = check(store_replicas(tmp_path, [[2], on_others, on_others], NODES, missed_at))
    assert is_known_to_nats(results) == is_known


def test_a_known_finding_is_not_matched_by_a_later_fault_on_another_replica(tmp_path):
    assert not is_known_to_nats(check(store_replicas(tmp_path, [[2], [1, 2], [1, 2]]))[0])


def is_known_to_nats(results):
    results.coverage["faults"] = {"power": {"exercised": 1}}
    return match_known_finding(Plan("nats", workload="set", target_options={"version": "2.9.10"}), results) is not None


def test_the_end_of_an_outage_does_not_precede_an_earlier_failed_assertion():
    history, context = SimulatedRun().inject("kill", 9, 13, nodes=["n1"]).add_load(lambda *_: None).finish()
    outage = Anomaly("outage-too-long", "", [next(op.index for op in history.ops if op.time >= to_ns(13.4))])
    assertion = Anomaly("failed-assertion", "", witness={"since": to_ns(9.5), "time": to_ns(9.7)})
    results = Results(1, "", False, anomalies=[outage, assertion])
    annotate_causes(Timeline(history, context.events, NODES), NODES, results)
    assert results.example.type == "failed-assertion"


@pytest.mark.parametrize("every", [200, 60])
def test_losses_throughout_the_load_are_not_blamed_on_the_last_fault_alone(tmp_path, every):
    run = SimulatedRun().inject("delay", 20, 27, rejoins={"n1": 29.5}, **isolate("n1"))
    run.add_load(lambda at, node, f, value: LOSE if value % every == 50 else None)
    results, parts = check(run.store(tmp_path / "run"))
    assert " when " not in parts["INVALID"] and "no fault" in parts["likely cause"]
    assert [row.ops for row in results.availability if row.lost] == [[]]


def test_scattered_losses_that_cease_with_a_crash_are_blamed_on_it(tmp_path):
    run = SimulatedRun().inject("power", 15, 16, nodes=NODES)
    run.add_load(lambda at, node, f, value: LOSE if at < 15 and value % 60 == 50 else None)
    assert "lost when all nodes" in check(run.store(tmp_path / "run"))[1]["INVALID"]


def test_each_mild_fault_answers_for_the_losses_that_began_and_ended_with_it(tmp_path):
    run = SimulatedRun()
    for start in (5, 10, 15, 20):
        run.inject("delay", start, start + 2, **isolate("n1"))
    results, _ = check(run.add_load(lambda at, *_: LOSE if 5 <= at < 23 and at % 5 < 2 else None).store(tmp_path / "run"))
    assert [bool(row.lost) for row in results.availability] == [True] * 4


def test_a_fault_with_an_unknown_outcome_stays_a_candidate(tmp_path):
    run = SimulatedRun().inject("power", 10, 11, nodes=NODES)
    run.ops[-3].type = "info"
    run.inject("delay", 7, 9.5, **isolate("n1")).add_load(lambda at, *_: LOSE if at < 10 else None)
    results, parts = check(run.store(tmp_path / "run"))
    assert " when " not in parts["INVALID"] and "unverified power" in parts["likely cause"]
    assert all(row.lost == row.lost_in_doubt for row in results.availability)


def test_a_fault_that_failed_is_no_candidate(tmp_path):
    run = SimulatedRun().inject("kill", 15, 16, nodes=NODES)
    run.ops[-3].type = "fail"
    run.inject("power", 10, 11, nodes=NODES).add_load(lambda at, *_: LOSE if at < 10 else None)
    assert check(run.store(tmp_path / "run"))[0].at_end[0].lost[0].happened.kinds == ["power"]


def store_two_crashes(folder):
    """Store a run in which the second crash loses more writes than the first, and only the final reads miss them."""
    run = SimulatedRun().inject("power", 5, 6, nodes=NODES).inject("kill", 20, 21, nodes=NODES)
    return run.add_load(lambda at, *_: LOSE if 4 <= at < 5 or 16 <= at < 20 else None).store(folder / "run")


def test_the_deciding_command_is_given_if_only_the_second_loss_is_in_doubt(tmp_path):
    assert "splitbrain shrink" in check(store_two_crashes(tmp_path))[1]["likely cause"].splitlines()[1]


def test_shrinking_is_not_offered_for_a_run_with_commands(tmp_path):
    results, _ = check(store_two_crashes(tmp_path))
    results.coverage["commands"] = [{"line": 1}]
    assert "splitbrain shrink" not in str(list(describe_cause(results)))


def test_the_deciding_command_shrinks_the_violation_that_was_described(tmp_path):
    results, parts = check(store_two_crashes(tmp_path))
    results.broken.insert(0, "duplicate-element")
    assert "--anomaly lost-write`" in str(list(describe_cause(results))) and "--anomaly" not in parts["likely cause"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "rejoined_s", "can_act"), [("kill", 7, False), ("kill", 16, True), ("kill", None, True), ("truncate", 7, True)]
)
def test_a_fault_acts_until_its_node_has_rejoined_and_damage_for_ever(tmp_path, kind, rejoined_s, can_act):
    run = SimulatedRun().inject(kind, 5, 6, rejoins={"n1": rejoined_s}, nodes=["n1"])
    results, _ = check(run.add_load(lambda at, *_: LOSE if 14 <= at < 15 else None).store(tmp_path / "run"))
    assert bool(results.at_end[0].lost[0].candidates) == can_act


@pytest.mark.parametrize("is_complete", [True, False])
def test_where_reads_may_be_stale_only_a_sample_of_all_nodes_ends_a_window(is_complete):
    run = CulpritRun("empty", 0)
    for event in run.events:
        if event["event"] == "writes-sampled":
            event["is_complete"] = is_complete
    history, context = run.finish()
    context.expected = "eventual"
    (loss,) = SetFull("keys").check(history, context).at_end[0].lost
    assert (loss.between_s[1] < run.seconds) == is_complete


def test_a_later_kill_of_a_replica_is_a_candidate_if_the_primary_then_changed(tmp_path):
    run = SimulatedRun().inject("kill", 10, 11, nodes=["n3"])
    run.emit(0, "primary-changed", primaries=["n1"]).emit(12, "primary-changed", before=["n1"], primaries=["n3"])
    results, _ = check(run.add_load(lambda at, *_: LOSE if at < 9 else None).store(tmp_path / "run"))
    assert results.at_end[0].lost[0].happened.kinds == ["kill"]


def test_losses_from_the_whole_load_need_a_fault_if_a_read_showed_them(tmp_path):
    run = SimulatedRun().inject("power", 26, 27, nodes=NODES)
    run.add_load(lambda at, node, f, value: LOSE if at < 25 and value % 200 == 50 else None)
    run.add_call(25.5, 25.6, 999, "read", None, "n1", result=list({op.value for op in run.ops if op.f == "add" and op.time <= to_ns(25.5)}))
    assert [loss.may_need_no_fault for loss in check(run.store(tmp_path / "run"))[0].at_end[0].lost] == [False]


@pytest.mark.parametrize(("later_kinds", "is_known"), [(["kill"], False), (["pause"], True)])
def test_a_known_finding_of_another_anomaly_needs_its_fault_to_have_begun(later_kinds, is_known):
    results = Results(1, "", False, example=Example("duplicate-element", (1, 2), of=1, later_kinds=later_kinds))
    assert _coincides_with_faults(results, ["duplicate-element"], ["kill"]) == is_known


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("node", "removed_s", "can_act"), [("n1", 7, False), ("n1", 16, True), ("n2", 7, True)])
def test_a_fault_acts_no_longer_once_its_absent_node_is_removed(tmp_path, node, removed_s, can_act):
    run = SimulatedRun().inject("kill", 5, 6, rejoins={"n1": None}, nodes=["n1"])
    run.emit(removed_s, "node-changed", node=node, change="removed", basis="api", took_s=0, says="")
    results, _ = check(run.add_load(lambda at, *_: LOSE if 14 <= at < 15 else None).store(tmp_path / "run"))
    assert bool(results.at_end[0].lost[0].candidates) == can_act


def test_a_replica_that_was_cut_off_during_a_write_is_likelier_than_a_later_blackout(tmp_path):
    results, _ = check(store_replicas(tmp_path, [[2], [1, 2], [1, 2]], powered_off=NODES))
    first, second = results.example.happened.faults
    assert "partition" in first and "power" in second


def test_the_page_scrolls_to_the_row_with_the_losses(tmp_path):
    run = SimulatedRun().inject("pause", 2, 3, nodes=["n2"]).inject("partition", 10, 15, **isolate("n1"))
    results, _ = check(run.add_load(lambda at, *_: LOSE if 10 <= at < 15 else None).store(tmp_path / "run"))
    table = build_cost_table(results)
    assert table.worst and "isolated" in table.rows[table.worst][0]


def lose_across_crashes(first_kind="power"):
    """Return a run that loses 3 s of writes before a crash of all nodes, and the 1 s between that and a power cut."""
    run = SimulatedRun().inject(first_kind, 8, 10, nodes=NODES).inject("power", 11, 12, nodes=NODES)
    return run.add_load(lambda at, *_: REFUSE if 8 <= at < 10 else LOSE if 5 <= at < 11 else None)


@pytest.mark.slow
@pytest.mark.parametrize(("first_kind", "is_read", "lost_s"), [("power", False, [3, 1]), ("power", True, [0, 4]), ("kill", False, [0, 4])])
def test_a_repeated_crash_answers_for_the_writes_before_it_unless_a_read_clears_it(tmp_path, first_kind, is_read, lost_s):
    run = lose_across_crashes(first_kind)
    if is_read:
        added = [op.value for op in run.ops if (op.f, op.type) == ("add", "ok") and op.time <= to_ns(10.6)]
        run.add_call(10.5, 10.6, 999, "read", None, "n1", result=added)
    results, parts = check(run.store(tmp_path / "run"))
    assert [round(row.lost / 50) for row in results.availability] == lost_s
    assert all(results.availability[1].ops[0] in loss.candidates for loss in results.at_end[0].lost)
    assert "power cut" in parts["likely cause"]


@pytest.mark.costly
@pytest.mark.parametrize(("limit", "valid"), [("3.5s", "unknown"), ("2s", False)])
def test_a_loss_is_not_accepted_because_two_crashes_may_have_shared_it(tmp_path, limit, valid):
    assert sb.check(lose_across_crashes().store(tmp_path / "run"), max_loss=limit).results.valid == valid


def lose_across_failovers(missed_at=14, second=(11, 13, 24), second_node="n2", shows_later_write=False, first_lost_s=3):
    """Return a run in which n1 and then n2 go on as deposed primaries, so that writes are lost from 3 to 24 s without a pause."""
    start, end, rejoined = second
    run = SimulatedRun().inject("partition", 3, 9, rejoins={"n1": 13.5}, **isolate("n1"))
    run.inject("partition", start, end, rejoins={second_node: rejoined}, **isolate(second_node))
    run.inject("pause", 20, 21, nodes=["n3"])
    run.emit(0, "primary-changed", primaries=["n1"]).emit(5, "primary-changed", before=["n1"], primaries=["n1", "n2"])
    run.add_load(lambda at, node, *_: LOSE if first_lost_s <= at < 24 and node == ("n1" if at < 13 else "n2") else None).finish()
    if missed_at:
        missing = [next(op.index for op in run.ops if (op.type, op.node) == ("ok", "n1") and op.time > to_ns(6))]
        began, ended = to_ns(missed_at), to_ns(missed_at + 0.1)
        later = next(op.index for op in run.ops if (op.type, op.node) == ("ok", "n2") and op.time > to_ns(13.1))
        present = [later] if shows_later_write else []
        run.emit(missed_at, "writes-sampled", began=began, ended=ended, present=present, missing=missing, is_complete=True)
    return run


@pytest.mark.costly
@pytest.mark.parametrize(
    "variant", [{}, {"shows_later_write": True}, {"second": (11, 13, 18)}], ids=["plain", "sample of both", "losses outlast the rejoin"]
)
def test_each_of_two_failovers_in_a_row_answers_for_its_own_losses(tmp_path, variant):
    results, _ = check(lose_across_failovers(**variant).store(tmp_path / "run"))
    first, second = sorted(results.at_end[0].lost, key=lambda loss: loss.acknowledged_s)
    assert [round(time) for time in (*first.acknowledged_s, *second.acknowledged_s)] == [3, 14, 14, 24]
    assert all(loss.acknowledged_s[1] <= loss.between_s[1] for loss in (first, second))
    assert [row.lost for row in results.availability] == [first.count, second.count, 0]


@pytest.mark.costly
@pytest.mark.parametrize("missed_at", [14, None])
@pytest.mark.parametrize(("limit", "valid"), [("15s", "unknown"), ("5s", False)])
def test_the_losses_of_two_failovers_in_a_row_are_not_added_up_against_the_limit(tmp_path, missed_at, limit, valid):
    assert sb.check(lose_across_failovers(missed_at).store(tmp_path / "run"), max_loss=limit).results.valid == valid


@pytest.mark.parametrize("missed_at", [14, 20.5])
def test_a_fault_amid_the_losses_is_not_cleared_by_the_window_of_one_write(tmp_path, missed_at):
    results, _ = check(lose_across_failovers(missed_at, second=(16, 17, 21), second_node="n3").store(tmp_path / "run"))
    (loss,) = results.at_end[0].lost
    assert [(row.lost, row.maybe_lost) for row in results.availability] == [(loss.count, 0), (0, loss.count), (0, loss.count)]


def test_writes_are_not_said_to_be_missing_before_they_were_acknowledged(tmp_path):
    run = lose_across_failovers(second=(16, 17, 17), second_node="n3")
    results, parts = check(run.store(tmp_path / "run"))
    assert parts["timeline"].endswith("; some were found missing at 14.1 s, and the last at 33.2 s")
    assert [(loss.first_missed_s, loss.between_s[1]) for loss in results.at_end[0].lost] == [(14.1, 33.2)]
    history, context = run.finish()
    lost = find_fates(Timeline(history, context.events), results.at_end).lost
    assert len(lost) == results.at_end[0].on_no_node and all(write.ack.time <= write.missed_at for write in lost)
    text = read_text(draw(results.anomalies[0], history, results))
    assert "Some of them vanished between" in text and "at once" not in text


def test_no_fault_can_explain_the_writes_that_a_read_had_missed_before_it(tmp_path):
    run = lose_across_failovers(second=(16, 17, 17), second_node="n3")
    results, _ = check(run.store(tmp_path / "run"))
    history, context = run.finish()
    timeline = context.get_timeline(history)
    early = [write for write in find_fates(timeline, results.at_end).lost if write.ack.time < to_ns(14)]
    assert early and all(write.missed_at < timeline.faults[1].start for write in early)


@pytest.mark.costly
@pytest.mark.parametrize("limit", ["", "5s"])
@pytest.mark.parametrize("second", [(11, 13, 18), (16, 17, 17), (16, 17, 21)])
@pytest.mark.parametrize("second_node", ["n2", "n3"])
def test_no_loss_is_dated_before_its_last_write(tmp_path, limit, second, second_node):
    run = lose_across_failovers(second=second, second_node=second_node)
    losses = sb.check(run.store(tmp_path / "run", max_loss=limit)).results.at_end[0].lost
    assert losses and all(loss.acknowledged_s[1] <= loss.between_s[1] and loss.ops[1] <= loss.ops[3] for loss in losses)


def test_a_failover_whose_losses_begin_late_does_not_answer_for_those_of_the_next(tmp_path):
    run = lose_across_failovers(first_lost_s=4)
    results, _ = check(run.store(tmp_path / "run"))
    injections = [row.ops[0] for row in results.availability]
    first, second = sorted(results.at_end[0].lost, key=lambda loss: loss.acknowledged_s)
    assert [round(time) for time in (*first.acknowledged_s, *second.acknowledged_s)] == [4, 14, 14, 24]
    assert [first.candidates[0], second.candidates[0]] == injections[:2]


def test_the_picture_puts_no_common_moment_before_the_last_write(tmp_path):
    run = lose_across_failovers()
    results, _ = check(run.store(tmp_path / "run"))
    text = read_text(draw(results.anomalies[0], run.finish()[0], results))
    since_s = float(re.search(r"vanished at once, it was (?:between|at) ([\d.]+)", text)[1])
    assert since_s >= min(loss.acknowledged_s[1] for loss in results.at_end[0].lost) - 0.05
