"""Only faults within a violation's window are blamed, by the headline, the table, the likely cause and known findings alike."""

import pytest

import splitbrain as sb
from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.circumstances import annotate_causes
from splitbrain.harness.check.known_findings import match_known_finding
from splitbrain.harness.core.verdict import Anomaly
from splitbrain.harness.core.write_samples import SAMPLE_EVENT
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate, to_ns
from testkit.harness.known_culprits import HARMS, CulpritRun


def check(folder):
    results = sb.check(folder).results
    return results, dict(make_report(results).list_brief_parts())


def find_losses(run):
    history, context = run.finish()
    context.expected = "linearizable"
    return SetFull("keys").check(history, context).at_end[0].lost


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
    results, parts = check(CulpritRun("empty", 0).emit(9, SAMPLE_EVENT, present=3).store_as("write-once", tmp_path / "run"))
    assert results.valid is False and " when " not in parts["INVALID"]


def test_a_bystander_comes_after_the_power_cut(tmp_path):
    run = SimulatedRun().inject("delay", 0, 20, **isolate("n1")).inject("power", 8, 9, nodes=NODES)
    cause = check(run.add_load(lambda at, *_: LOSE if at < 8 else None).store(tmp_path / "run"))[1]["likely cause"]
    assert cause.index("power") < cause.index("delay")


def test_a_later_kill_of_a_replica_does_not_blur_a_failover(tmp_path):
    run = SimulatedRun().inject("partition", 5, 15, **isolate("n1")).inject("kill", 20, 23, nodes=["n3"])
    run.emit(0, "primary-changed", primaries=["n1"]).emit(12, "primary-changed", before=["n1"], primaries=["n2"])
    run.add_load(lambda at, *_: LOSE if 5 <= at < 8 else REFUSE if 8 <= at < 12 else None)
    results, parts = check(run.store(tmp_path / "run"))
    assert parts["INVALID"].endswith("lost when n1, the primary, was isolated") and "likely cause" not in parts
    assert [(bool(row.lost), row.lost_in_doubt, row.maybe_lost) for row in results.availability] == [(True, 0, 0), (False, 0, 0)]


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
    text = check(store_replicas(tmp_path, [[2], on_others, on_others]))[1]["replicas"]
    assert ("diverged" in text, "late" in text) == (has_diverged, not has_diverged)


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
    annotate_causes(history, context.events, NODES, results)
    assert results.example.type == "failed-assertion"
