"""A power cut of all replicas is neither blamed for its side effects on a log, nor allowed to cover other violations."""

import msgspec
import pytest

import splitbrain as sb
from splitbrain.harness.core.fixes import FoundRisk, RecordedRisks, Risk, UnsyncedReplicas
from splitbrain.workloads.final_polls import FROM_START
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun, isolate


def start_run(*risks, nodes=NODES, state=""):
    """n1 leads, and the nodes have no power from 20 to 22 s."""
    found = [FoundRisk(Risk((name,), name, name), False, NODES) for name in ("power-cut", *risks)]
    recorded = RecordedRisks(found, unsynced=UnsyncedReplicas(NODES, "its manual says so", state))
    run = SimulatedRun().emit(0, "risks", **msgspec.to_builtins(recorded))
    return run.emit(0, "primary-changed", primaries=["n1"], before=[], unseen_s=0).inject("power", 20, 22, nodes=nodes)


def lose_all_before_cut(at, *_):
    if at < 20:
        return LOSE
    return REFUSE if at < 22 else None


def send(run, at, f, *records):
    steps = [["send", "t", value] for _, value in records]
    run.add_call(at, at + 0.1, at, f, steps, "n1", result=[["send", "t", record] for record in records])


def poll_from_start(run, at, process, node, records):
    run.add_call(at + 0.1, at + 0.2, process, "assign", ["t"], node).ext = FROM_START
    run.add_call(at + 0.3, at + 0.4, process, "poll", [["poll"]], node, result=[["poll", {"t": records}]])
    run.add_call(at + 0.5, at + 0.6, process, "poll", [["poll"]], node, result=[["poll", {}]])


def check_log(run, folder, kept):
    for process, node in enumerate(NODES, 100):
        poll_from_start(run, 33, process, node, kept)
    return sb.check(run.store_as("log", folder / "run")).results.checkers["log"]["valid"]


def test_a_record_at_the_offset_of_a_lost_commit_marker_was_not_skipped(tmp_path):
    run = start_run()
    send(run, 5, "txn", [0, 1])
    send(run, 6, "txn", [2, 2])
    poll_from_start(run, 7, 50, "n1", [[0, 1], [2, 2]])
    send(run, 25, "txn", [0, 3], [1, 4])
    assert check_log(run, tmp_path, [[0, 3], [1, 4]]) is True


@pytest.mark.parametrize("polled", [[[0, 1], [2, 3]], [[0, 1], [2, 3], [1, 2]]])
def test_a_wrong_poll_before_the_cut_counts_although_its_records_are_lost(tmp_path, polled):
    run = start_run()
    for offset in range(3):
        send(run, 3 + offset, "send", [offset, offset + 1])
    poll_from_start(run, 7, 50, "n1", polled)
    send(run, 25, "send", [0, 4])
    assert check_log(run, tmp_path, [[0, 4]]) is False


def test_a_transaction_that_the_cut_has_torn_is_undecided(tmp_path):
    run = start_run()
    send(run, 19, "txn", [0, 1], [1, 2])
    send(run, 25, "txn", [1, 3])
    assert check_log(run, tmp_path, [[0, 1], [1, 3]]) == "unknown"


@pytest.mark.parametrize(("risks", "valid"), [((), True), (("lone-copy",), "unknown")])
def test_a_cut_does_not_clear_an_earlier_cut_of_a_lone_leader(tmp_path, risks, valid):
    run = start_run(*risks).inject("pause", 4, 12, nodes=["n2", "n3"]).inject("power", 9, 11, nodes=["n1"])
    assert sb.check(run.add_load(lose_all_before_cut, rate=20).store(tmp_path / "run")).results.valid == valid


def test_an_isolated_follower_is_no_lone_leader(tmp_path):
    run = start_run("lone-copy").inject("partition", 4, 12, **isolate("n3")).add_load(lose_all_before_cut, rate=20)
    results = sb.check(run.store(tmp_path / "run"), max_loss=0).results
    assert [fix.mechanism for fix in results.fixes] == ["power-cut"]


@pytest.mark.parametrize(("state", "valid"), [("", False), ("__transaction_state", "unknown")])
def test_a_cut_of_one_node_may_undo_a_commit_that_only_it_had(tmp_path, state, valid):
    run = start_run(nodes=["n2"], state=state)
    send(run, 19, "txn", [0, 1])
    send(run, 25, "txn", [2, 2])
    assert check_log(run, tmp_path, [[2, 2]]) == valid
