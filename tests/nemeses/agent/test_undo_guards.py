"""The invariants of undoing: the ledger's order, write-ahead, leases, and what is kept for a retry."""

import contextlib
import json
import os
from unittest.mock import Mock

import pytest

from splitbrain.nemeses.agent.undo import shared_record
from splitbrain.nemeses.agent.undo.changes import UNDO_FUNCTIONS
from splitbrain.nemeses.agent.undo.claims import GRACE_S, ClaimResult, Claims, LeaseLost, ReleaseResult, summarize_release
from splitbrain.nemeses.agent.undo.kinds import KINDS
from splitbrain.nemeses.agent.undo.ledger import Ledger
from splitbrain.nemeses.agent.undo.shared_record import SharedRecord
from tests.nemeses.agent.memory_quotas import EMPTY, LEASE_S, Killed, clock, folder, join, quotas

__all__ = ["clock", "folder", "join", "quotas"]  # fixtures


@pytest.fixture
def undone(monkeypatch):
    """The key and data of each change of the kind "file" that was undone."""
    calls = []
    monkeypatch.setitem(UNDO_FUNCTIONS, "file", lambda key, data: calls.append((key, data)))
    return calls


def make_ledger(folder, pipe=None):
    ledger = Ledger(pipe)
    ledger.record("run", "a", LEASE_S, str(folder))
    return ledger


def test_changes_are_undone_newest_first_and_only_once(folder, undone):
    ledger = make_ledger(folder)
    for number, key in enumerate(["first", "second", "third"]):
        ledger.record_change("file", key, number)
    assert ledger.undo() == []
    assert ledger.undo() == []
    assert undone == [("third", 2), ("second", 1), ("first", 0)]


def test_a_change_that_was_not_undone_is_tried_again(folder, undone, monkeypatch):
    ledger = make_ledger(folder)
    ledger.record_change("file", "hosts", "old")
    with monkeypatch.context() as patch:
        patch.setitem(UNDO_FUNCTIONS, "file", lambda key, data: os.rmdir(folder))
        (failure,) = ledger.undo()
    assert failure.startswith("file of hosts was not undone: ")
    assert ledger.undo() == []
    assert undone == [("hosts", "old")]


def test_the_watchdogs_copy_undoes_what_is_still_in_effect(folder, undone, quotas):
    reading, writing = os.pipe()
    ledger = make_ledger(folder, writing)
    ledger.record_change("file", "kept", [1])
    ledger.record_change("file", "undone", [2])
    ledger.record_undone("file", "undone")
    ledger.claims.acquire("quota", {"n1": 20})
    os.close(writing)
    copy = Ledger()
    with open(reading) as lines:
        for line in lines:
            copy.apply_record(json.loads(line))
    assert (copy.run, copy.lease_s) == ("a", LEASE_S)
    assert copy.undo() == []
    assert (undone, quotas.values["n1"]) == ([("kept", [1])], 100)


def test_changes_are_still_recorded_when_the_watchdog_is_dead(folder, undone):
    reading, writing = os.pipe()
    os.close(reading)
    try:
        ledger = make_ledger(folder, writing)
        ledger.record_change("file", "hosts", None)
    finally:
        os.close(writing)
    assert (ledger.undo(), undone) == ([], [("hosts", None)])


def test_a_damaged_record_does_not_keep_changes_in_effect(folder, undone):
    ledger = make_ledger(folder)
    ledger.record_change("file", "hosts", None)
    folder.mkdir()
    (folder / "record").write_text("{")
    (failure,) = ledger.undo()
    assert "JSONDecodeError" in failure
    assert undone == [("hosts", None)]


def test_the_ledger_reports_a_claim_that_it_could_not_release(folder, quotas):
    ledger = make_ledger(folder)
    ledger.claims.acquire("quota", {"n1": 20})
    quotas.error = OSError("busy")
    (failure,) = ledger.undo()
    assert failure.startswith("quota of n1: ") and "busy" in failure


@pytest.mark.parametrize(("first", "last", "between"), [("a", "b", 5), ("b", "a", 20)])
def test_only_the_last_claim_restores_the_original(join, quotas, folder, first, last, between):
    runs = {"a": join("a"), "b": join("b")}
    assert runs["a"].acquire("quota", {"n1": 20}) == {"n1": ClaimResult(100, 20, ())}
    assert runs["b"].acquire("quota", {"n1": 5}) == {"n1": ClaimResult(100, 5, ("a",))}
    assert runs[first].release("quota", ["n1"]) == {"n1": ReleaseResult(between, (last,))}
    assert quotas.values["n1"] == between
    assert runs[last].release("quota", ["n1"]) == {"n1": ReleaseResult(100, ())}
    assert quotas.values["n1"] == 100
    assert not folder.exists()


def test_a_run_sees_and_releases_only_its_own_claims(join, quotas):
    ours, theirs = join("a"), join("b")
    ours.acquire("quota", {"n1": 20})
    theirs.acquire("quota", {"n2": 5})
    assert (ours.own_claims("quota"), ours.own_claims("other")) == ([("quota", "n1", 20)], [])
    assert ours.foreign_claims() == [("quota", "n2", ["b"])]
    assert (ours.other_claimants("quota", "n1"), ours.other_claimants("quota", "n2")) == ([], ["b"])
    assert (ours.value("quota", "n2"), ours.value("quota", "n3")) == (5, None)
    assert ours.release("quota", ["n2"]) == {}
    assert ours.release_all() == (["quota of n1"], [])
    assert quotas.values == {"n1": 100, "n2": 5}


def test_a_repeated_claim_takes_no_lock_and_a_changed_one_takes_effect(join, quotas, monkeypatch):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    with monkeypatch.context() as patch:
        patch.setattr(SharedRecord, "transaction", None)
        assert ours.acquire("quota", {"n1": 20}) == {"n1": ClaimResult(100, 20, ())}
    assert ours.acquire("quota", {"n1": 30}) == {"n1": ClaimResult(100, 30, ())}
    assert quotas.values["n1"] == 30


def test_a_repeated_claim_is_applied_again_if_the_value_was_reset(join, quotas):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    quotas.values["n1"] = 100
    ours.acquire("quota", {"n1": 20})
    assert quotas.values["n1"] == 20


@pytest.mark.parametrize("is_applied", [False, True])
@pytest.mark.parametrize("step", ["first claim", "second claim", "release"])
def test_another_run_restores_the_original_wherever_an_agent_is_killed(join, quotas, folder, step, is_applied):
    victim = join("a")
    if step != "first claim":
        victim.acquire("quota", {"n1": 20})
    quotas.error, quotas.is_applied = Killed(), is_applied
    fatal_step = victim.release if step == "release" else victim.acquire
    with pytest.raises(Killed):
        fatal_step("quota", {"n1": 10})
    quotas.error = None
    assert join("b").release_all("a") == (["quota of n1"], [])
    assert quotas.values["n1"] == 100
    assert not folder.exists()


def test_any_run_finishes_an_interrupted_restore(join, quotas):
    victim = join("a")
    victim.acquire("quota", {"n1": 20})
    quotas.error = Killed()
    with pytest.raises(Killed):
        victim.release("quota", ["n1"])
    quotas.error = None
    assert join("b").release_all() == (["quota of n1"], [])
    assert quotas.values["n1"] == 100


@pytest.mark.parametrize(("is_watched", "restored"), [(True, 70), (False, 100)])
def test_the_owners_change_becomes_the_original_only_if_the_kind_is_watched(join, quotas, is_watched, restored):
    ours, quotas.watched = join("a"), is_watched
    ours.acquire("quota", {"n1": 20})
    quotas.values["n1"] = 70
    assert ours.release("quota", ["n1"]) == {"n1": ReleaseResult(restored, (), owners=is_watched)}
    assert quotas.values["n1"] == restored


def test_a_claim_that_cannot_be_written_says_why(join, quotas):
    quotas.error = OSError("busy")
    assert "busy" in join("a").acquire("quota", {"n1": 20})["n1"].why
    assert "busy" in join("a").acquire("quota", {"n1": 20})["n1"].why


def test_a_failed_restore_keeps_the_claim_and_the_lease_for_a_retry(join, quotas, clock):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    quotas.error = OSError("busy")
    restored, (failure,) = ours.release_all()
    assert restored == [] and "busy" in failure
    assert ours.own_claims("quota") == [("quota", "n1", 20)]
    quotas.error, clock.now = None, 100.0
    join("b").renew()
    assert quotas.values["n1"] == 100


def test_a_value_that_has_ceased_to_exist_is_no_failure(join, quotas, folder):
    ours = join("a")
    assert list(ours.acquire("quota", {"n1": 20, "n2": 20, "n3": 20})) == ["n1", "n2"]
    del quotas.values["n1"]
    assert ours.own_claims("quota") == [("quota", "n2", 20)]
    assert ours.release_all() == (["quota of n2"], [])
    assert not folder.exists()


def test_a_value_that_cannot_be_read_is_not_taken_for_gone(join, quotas, monkeypatch):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    with monkeypatch.context() as patch:
        patch.setattr(quotas, "read", Mock(side_effect=PermissionError("denied")))
        assert "denied" in ours.acquire("quota", {"n1": 20})["n1"].why
        assert "denied" in ours.release("quota", ["n1"])["n1"].why
        assert ours.own_claims("quota") == [("quota", "n1", 20)]
    assert ours.release_all() == (["quota of n1"], [])
    assert quotas.values["n1"] == 100


@pytest.mark.parametrize("is_gone", [False, True])
def test_children_that_inherited_a_value_are_restored_with_its_last_claim(join, quotas, is_gone):
    quotas.restore_children = Mock(return_value={"child": "busy"})
    ours, theirs = join("a"), join("b")
    ours.acquire("quota", {"n1": 20})
    theirs.acquire("quota", {"n1": 30})
    theirs.release_all()
    assert not quotas.restore_children.called
    if is_gone:
        del quotas.values["n1"]
    assert ours.release_all()[1] == ["quota of child: busy"]
    ended = quotas.restore_children.call_args.args[0]["n1"]
    assert ended["was"] == 100 and 20 in ended["ours"]


def test_pruning_a_large_record_keeps_the_values_that_exist(join, quotas):
    ours, quotas.values = join("a"), {f"n{number}": 100 for number in range(201)}
    ours.acquire("quota", dict.fromkeys(quotas.values, 20))
    quotas.values = {"n1": 20}
    ours.renew()
    assert list(ours.record.read()["things"]) == ["quota n1"]


def test_a_claim_of_an_unknown_kind_is_reported_and_kept(join, quotas, monkeypatch):
    join("a").acquire("quota", {"n1": 20})
    with monkeypatch.context() as patch:
        patch.delitem(KINDS, "quota")
        assert join("b").release_all("a") == ([], ["quota n1: only the version of Splitbrain that changed it can restore it"])
    assert join("b").release_all("a") == (["quota of n1"], [])


@pytest.mark.parametrize(("now", "quota"), [(LEASE_S - 0.1, 20), (LEASE_S + GRACE_S, 20), (LEASE_S + GRACE_S + 0.1, 100)])
def test_another_runs_faults_are_undone_only_after_its_lease_and_the_grace(join, quotas, clock, now, quota):
    join("a").acquire("quota", {"n1": 20})
    clock.now = now
    join("b").renew()
    assert quotas.values["n1"] == quota


def test_a_late_renewal_keeps_the_runs_own_claims_and_extends_their_lease(join, quotas, clock):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    clock.now = 100.0
    ours.renew()
    clock.now += LEASE_S
    join("b").renew()
    assert quotas.values["n1"] == 20


def test_a_run_learns_that_it_was_taken_for_dead(join, quotas):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    ours.renew()
    join("b").release_all("a")
    with pytest.raises(LeaseLost):
        ours.renew()


@pytest.mark.parametrize("release", [Claims.release_all, lambda own: own.release("quota", ["n1"])])
def test_a_run_without_claims_has_no_lease_to_lose(join, quotas, release):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    release(ours)
    ours.renew()
    assert ours.record.read() == EMPTY


def test_the_lease_lasts_until_the_last_claim_and_announcement_have_ended(join, quotas):
    ours = join("a")
    ours.acquire("quota", {"n1": 20, "n2": 20})
    ours.release("quota", ["n1"])
    assert list(ours.record.read()["runs"]) == ["a"]
    ours.announce("cut", ["n1"])
    ours.release("quota", ["n2"])
    assert join("b").announced("cut") == {"a": ["n1"]}
    ours.announce("cut", [])
    assert ours.record.read() == EMPTY


@pytest.mark.parametrize(("now", "seen"), [(LEASE_S + GRACE_S - 0.1, {"a": ["n1"]}), (LEASE_S + GRACE_S + 0.1, {})])
def test_an_announcement_is_seen_by_others_until_its_run_counts_as_dead(join, clock, now, seen):
    ours = join("a")
    assert ours.announce("cut", ["n1"]) == ""
    clock.now = now
    assert (join("b").announced("cut"), ours.announced("cut")) == (seen, {})


def test_an_objection_prevents_an_announcement(join):
    join("a").announce("cut", ["n1"])
    assert join("b").announce("cut", ["n1"], unless=lambda others: f"taken by {min(others)}") == "taken by a"
    assert join("c").announced("cut") == {"a": ["n1"]}


@pytest.mark.parametrize(
    ("result", "left", "notes"),
    [
        (ReleaseResult(100, ()), [], []),
        (ReleaseResult(100, (), why="busy"), ["n1: busy"], []),
        (ReleaseResult(5, ("b",)), [], ["another harness (run b) still limits it"]),
        (ReleaseResult(70, (), True), [], ["its owner changed the limit during the fault, and that limit now applies"]),
    ],
)
def test_only_a_failure_counts_as_left_behind(result, left, notes):
    assert summarize_release("n1", {"key": result}) == (left, notes)


def test_a_transaction_that_fails_saves_nothing(folder):
    record = SharedRecord(str(folder))
    with contextlib.suppress(KeyError), record.transaction() as content:
        content["runs"]["a"] = {"until": 1}
        raise KeyError
    assert record.read() == EMPTY


@pytest.mark.parametrize(("mode", "is_refused"), [(0o755, False), (0o720, True), (0o702, True)])
def test_a_folder_that_others_can_write_is_refused(folder, mode, is_refused):
    folder.mkdir()
    folder.chmod(mode)
    if is_refused:
        with pytest.raises(PermissionError), SharedRecord(str(folder)).transaction():
            pass
    else:
        with SharedRecord(str(folder)).transaction() as content:
            assert content == EMPTY


def test_only_one_writer_holds_the_record(folder, monkeypatch):
    monkeypatch.setattr(shared_record, "LOCK_TIMEOUT_S", 0.0)
    first, second = SharedRecord(str(folder)), SharedRecord(str(folder))
    with first.transaction() as content:
        content["runs"]["a"] = {"until": 1}
        with pytest.raises(TimeoutError), second.transaction():
            pass
    with second.transaction() as content:
        assert list(content["runs"]) == ["a"]
