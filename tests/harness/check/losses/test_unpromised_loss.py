"""Where durability rests on replication, a power cut of all replicas may lose the last writes. That excuses nothing else."""

import msgspec
import pytest

import splitbrain as sb
from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.core.fixes import FoundRisk, RecordedRisks, Risk, UnsyncedReplicas
from splitbrain.harness.report.assessment.headline import write_headline
from splitbrain.harness.report.assessment.rows import list_table_cells
from splitbrain.harness.report.summary import describe_headline
from splitbrain.harness.store.assessment import AssessedService, AssessmentRecord, Part
from splitbrain.workloads.final_polls import FROM_START
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate

UNSYNCED = UnsyncedReplicas(NODES, "its manual says so")


def start_run(fault="power", nodes=NODES, unsynced=UNSYNCED, risks=()):
    """n1 leads, and the nodes are down from 20 to 22 s."""
    found = [FoundRisk(Risk((name,), name, name), False, NODES) for name in ("power-cut", *risks)]
    run = SimulatedRun().emit(0, "risks", **msgspec.to_builtins(RecordedRisks(found, unsynced=unsynced)))
    return run.emit(0, "primary-changed", primaries=["n1"], before=[], unseen_s=0).inject(fault, 20, 22, nodes=nodes)


def simulate(*lost, **settings):
    def behave(at, *_):
        if 20 <= at < 22:
            return REFUSE
        return LOSE if any(start <= at < end for start, end in lost) else None

    return start_run(**settings).add_load(behave, rate=20)


def check(run, folder, **limits):
    results = sb.check(run.store(folder / "run"), **limits).results
    assert not results.incomplete
    return results


@pytest.mark.parametrize(
    ("lost", "settings", "valid"),
    [
        ([(0, 20)], {}, True),
        ([(15, 20)], {"unsynced": None}, False),
        ([(15, 20)], {"fault": "kill"}, False),
        ([(15, 20)], {"nodes": ["n1", "n2"]}, False),
        ([(15, 20)], {"nodes": ["n1", "n2"], "unsynced": UnsyncedReplicas(["n1", "n2"], "n3 has no replica")}, True),
        ([(5, 6), (15, 20)], {}, False),
        ([(15, 23)], {}, False),
    ],
)
def test_only_the_last_writes_before_a_cut_of_all_replicas_are_excused(tmp_path, lost, settings, valid):
    assert check(simulate(*lost, **settings), tmp_path).valid is valid


@pytest.mark.parametrize(("limit", "valid"), [(0, False), (3, False), (8, True)])
def test_a_limit_on_losses_still_applies(tmp_path, limit, valid):
    assert check(simulate((15, 20)), tmp_path, max_loss=limit).valid is valid


def test_another_anomaly_is_not_excused(tmp_path):
    run = simulate((15, 20))
    run.kept.append(run.kept[0])
    assert check(run, tmp_path).valid is False


def test_the_row_and_the_headlines_show_the_loss(tmp_path):
    part = check(simulate((15, 20)), tmp_path)
    lost = str(part.at_end[0].on_no_node)
    assert lost in describe_headline(part)[1]
    record = AssessmentRecord([AssessedService("kafka", "Kafka", 3)], [Part("kafka", "power-cut", "all nodes lose power", "run")])
    results = judge_assessment(tmp_path, record, {"run": part})
    assert results.valid is True
    assert UNSYNCED.says in write_headline(results)
    assert list_table_cells(results)[1][2].startswith(lost)


@pytest.mark.parametrize(
    ("away", "risks", "valid"), [(["n2", "n3"], (), "unknown"), (["n2", "n3"], ("lone-copy",), False), (["n2"], (), False)]
)
def test_a_cut_of_the_last_replica_in_sync_is_never_valid(tmp_path, away, risks, valid):
    results = check(simulate((12, 20), nodes=["n1"], risks=risks).inject("pause", 15, 24, nodes=away), tmp_path)
    assert results.valid == valid
    assert set(risks) <= {fix.mechanism for fix in results.fixes}


@pytest.mark.parametrize(("risks", "valid"), [((), True), (("failover",), "unknown")])
def test_a_cut_does_not_clear_an_unsafe_failover_whose_writes_it_erased(tmp_path, risks, valid):
    run = simulate((0, 20), risks=risks).inject("partition", 5, 12, **isolate("n1"))
    run.emit(9, "primary-changed", primaries=["n2"], before=["n1"], unseen_s=0)
    assert check(run, tmp_path).valid == valid


@pytest.mark.parametrize(("second_offset", "is_excused"), [(2, True), (1, False)])
def test_a_record_that_was_overwritten_before_the_cut_is_not_excused(tmp_path, second_offset, is_excused):
    run = start_run()
    for value, (at, offset) in enumerate([(1, 0), (10, 1), (15, second_offset), (25, 1)]):
        run.add_call(at, at + 0.1, value, "send", [["send", "t", value]], "n1", result=[["send", "t", [offset, value]]])
    for process, node in enumerate(NODES, 10):
        run.add_call(33.1, 33.2, process, "assign", ["t"], node).ext = FROM_START
        run.add_call(33.3, 33.4, process, "poll", [["poll"]], node, result=[["poll", {"t": [[0, 0], [1, 3]]}]])
        run.add_call(33.5, 33.6, process, "poll", [["poll"]], node, result=[["poll", {}]])
    assert sb.check(run.store_as("log", tmp_path / "run")).results.checkers["log"]["valid"] is is_excused


@pytest.mark.parametrize(("isolated_s", "valid"), [(20.5, "unknown"), (25, False)])
def test_a_leader_that_fails_before_its_unpowered_followers_are_back_leaves_no_replica_in_sync(tmp_path, isolated_s, valid):
    run = simulate((15, 20), nodes=["n2", "n3"]).inject("partition", isolated_s, 27, **isolate("n1"))
    assert check(run, tmp_path).valid == valid
