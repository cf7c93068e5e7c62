"""The shared record has the documented place and format, and one value's trouble never keeps another from being restored."""

import errno
import json
import os
import stat
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from splitbrain.nemeses.agent.errors import format_error
from splitbrain.nemeses.agent.undo import claims, shared_record
from splitbrain.nemeses.agent.undo.changes import UNDO_FUNCTIONS
from splitbrain.nemeses.agent.undo.claims import ClaimResult, LeaseLost, ReleaseResult, summarize_release
from splitbrain.nemeses.agent.undo.kinds import KINDS, register_kind
from splitbrain.nemeses.agent.undo.ledger import Ledger
from splitbrain.nemeses.agent.undo.shared_record import SharedRecord
from tests.nemeses.agent.memory_quotas import EMPTY, Killed, clock, folder, join, quotas

__all__ = ["clock", "folder", "join", "quotas"]  # fixtures
BUSY = OSError(errno.EBUSY, "busy")


def read_entries(folder):
    return json.loads((folder / "record").read_text())["things"]


def test_the_record_has_the_format_that_other_versions_read(join, quotas, folder, clock):
    clock.now = 5.0
    join("a").acquire("quota", {"n1": 20})
    join("b").acquire("quota", {"n1": 5})
    entry = {"was": 100, "ours": [5], "by": {"a": 20, "b": 5}}
    assert json.loads((folder / "record").read_text()) == {
        "runs": {"a": {"until": 13.0}, "b": {"until": 13.0}},
        "things": {"quota n1": entry},
    }
    assert (os.listdir(folder), stat.S_IMODE(folder.stat().st_mode)) == (["record"], 0o700)


def test_only_the_last_two_values_can_be_in_force_after_interrupted_writes(join, quotas, folder):
    ours = join("a")
    ours.acquire("quota", {"n1": 30})
    quotas.error, quotas.is_applied = Killed(), True
    for request in (20, 10):
        with pytest.raises(Killed):
            ours.acquire("quota", {"n1": request})
    assert (read_entries(folder)["quota n1"]["ours"], ours.value("quota", "n1")) == ([20, 10], 10)


def test_a_failed_write_is_repeated_with_the_planned_value(join, quotas):
    ours = join("a")
    ours.acquire("quota", {"n1": 30})
    quotas.error = BUSY
    assert ours.acquire("quota", {"n1": 20}) == {"n1": ClaimResult(100, 20, (), format_error(BUSY))}
    quotas.error, quotas.combine = None, Mock()
    assert (ours.acquire("quota", {"n1": 20}), quotas.values["n1"]) == ({"n1": ClaimResult(100, 20, ())}, 20)


def test_a_repeated_claim_names_the_others_and_a_value_that_is_set_is_not_written(join, quotas):
    ours = join("b")
    join("c").acquire("quota", {"n1": 5})
    quotas.error = BUSY
    join("a").acquire("quota", {"n1": 30})
    assert [ours.acquire("quota", {"n1": 20}) for _ in range(2)] == [{"n1": ClaimResult(100, 5, ("a", "c"))}] * 2


def test_a_kind_that_its_claimants_write_is_only_restored(join, quotas, monkeypatch):
    ours, quotas.watched, quotas.combine = join("a"), False, lambda original, requests: None
    assert (ours.acquire("quota", {"n1": 20}), quotas.values["n1"]) == ({"n1": ClaimResult(100, None, ())}, 100)
    quotas.values["n1"] = 7
    with monkeypatch.context() as patch:
        patch.setattr(SharedRecord, "transaction", None)
        assert ours.acquire("quota", {"n1": 20}) == {"n1": ClaimResult(100, None, ())}
    assert (ours.release("quota", ["n1"]), quotas.values["n1"]) == ({"n1": ReleaseResult(100, ())}, 100)


def test_an_unreadable_value_does_not_keep_the_next_from_being_claimed(join, quotas):
    quotas.read = lambda key: quotas.values[key] if key == "n2" else Mock(side_effect=BUSY)()
    results = join("a").acquire("quota", {"n1": 20, "n2": 20})
    assert results == {"n1": ClaimResult(None, None, (), format_error(BUSY)), "n2": ClaimResult(50, 20, ())}


def test_the_owners_change_is_adopted_once_it_is_complete_and_the_claims_apply_to_it(join, quotas, clock):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    quotas.values["n1"] = 70
    clock.sleep = Mock(side_effect=lambda seconds: quotas.values.update(n1=10))
    assert ours.acquire("quota", {"n1": 20}) == {"n1": ClaimResult(10, 10, ())}
    clock.sleep.assert_called_once_with(0.02)


def test_the_kind_decides_on_the_original_and_on_the_order_of_restoring(join, quotas):
    seen, ours = [], join("a")
    quotas.original = lambda key, current, entries: seen.append((key, current, list(entries))) or current + 1
    quotas.sort_for_release = lambda keys: sorted(keys, reverse=True)
    quotas.restore_children = Mock(return_value={"child": ""})
    ours.acquire("quota", {"n1": 20, "n2": 20})
    assert seen == [("n1", 100, []), ("n2", 50, ["quota n1"])]
    results = ours.release("quota", ["n1", "n2"])
    assert list(results.items()) == [("n2", ReleaseResult(51, ())), ("n1", ReleaseResult(101, ())), ("child", ReleaseResult(None, ()))]
    ended = {key: {"was": was, "ours": [20, was], "by": {}} for key, was in (("n1", 101), ("n2", 51))}
    quotas.restore_children.assert_called_once_with(ended, {})


@pytest.mark.parametrize("step", ["acquire", "release"])
def test_a_value_that_vanishes_while_it_is_written_is_forgotten(join, quotas, step):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    quotas.error = FileNotFoundError()
    assert getattr(ours, step)("quota", {"n1": 10}) == {}
    assert ours.record.read()["things"] == {}


def test_a_key_may_contain_spaces(join, quotas):
    ours, quotas.values = join("a"), {"a b": 100}
    ours.acquire("quota", {"a b": 20})
    assert (ours.own_claims("quota"), join("b").foreign_claims()) == ([("quota", "a b", 20)], [("quota", "a b", ["a"])])
    assert (ours.release_all(), ours.other_claimants("quota", "a b")) == ((["quota of a b"], []), [])


def test_every_failure_is_named_and_the_known_kinds_are_still_restored(join, quotas, monkeypatch):
    ours = join("a")
    monkeypatch.setattr(claims, "KINDS", kinds := {"quota": quotas})
    for name in ("newer", "newest"):
        kinds[name] = type(quotas)()
        kinds[name].name = name
        ours.acquire(name, {"n1": 1})
        del kinds[name]
    ours.acquire("quota", {"n1": 20})
    failures = [f"{name} n1: only the version of Splitbrain that changed it can restore it" for name in ("newer", "newest")]
    assert ours.release_all() == (["quota of n1"], failures)


def test_a_registered_kind_is_found_by_its_name(quotas):
    register_kind(other := type(quotas)())
    assert KINDS["quota"] is other


def test_a_run_with_only_an_announcement_is_removed_and_one_without_anything_takes_no_lock(join, folder, monkeypatch):
    ours = join("a")
    ours.announce("cut", ["n1"])
    with monkeypatch.context() as patch:
        patch.setattr(SharedRecord, "transaction", None)
        assert (ours.announce("cut", ["n1"]), ours.announce("other", []), join("b").release_all()) == ("", "", ([], []))
        join("b").renew()
    assert (ours.release_all(), folder.exists()) == (([], []), False)


def test_an_announcement_ends_exactly_with_the_grace(join, clock):
    join("a").announce("cut", ["n1"])
    clock.now = 12.0
    assert join("b").announced("cut") == {}


def test_healing_another_run_keeps_the_own_lease(join, quotas):
    ours = join("a")
    ours.acquire("quota", {"n1": 20})
    join("b").acquire("quota", {"n2": 20})
    ours.release_all("b")
    join("c").release_all("a")
    with pytest.raises(LeaseLost):
        ours.renew()


def test_the_record_is_pruned_only_when_it_has_doubled(join, quotas):
    ours, sizes = join("a"), []
    for added, living in ((200, 0), (1, 150), (150, 0), (1, 0), (200, 0), (1, 0)):
        keys = [f"n {len(sizes)} {number}" for number in range(added)]
        quotas.values = dict.fromkeys(keys, 100)
        ours.acquire("quota", dict.fromkeys(keys, 20))
        quotas.values = {f"n 0 {number}": 20 for number in range(living)}
        ours.renew()
        sizes.append(len(ours.record.read()["things"]))
    assert sizes == [200, 150, 300, 0, 200, 0]


def test_the_notes_name_every_other_run_and_the_owner():
    results = {"a": ReleaseResult(5, ("c",), True)}, {"b": ReleaseResult(5, ("b", "c"))}
    notes = ["another harness (run b, c) still pauses it", "its owner changed the limit during the fault"]
    assert summarize_release("n1", *results, still="pauses it") == ([], notes)


def test_the_watchdog_gets_one_line_for_each_record_and_heartbeat(folder):
    reading, writing = os.pipe()
    ledger = Ledger(writing)
    assert (ledger.run, ledger.lease_s, ledger.group_users, ledger.claims.run, ledger.claims.lease_s) == ("", 8.0, {}, "", 8.0)
    ledger.record("run", "a", 3.0, str(folder))
    ledger.send_heartbeat()
    ledger.record_undone("file", "never changed")
    os.close(writing)
    with open(reading) as lines:
        assert list(map(json.loads, lines)) == [
            {"note": "run", "details": ["a", 3.0, str(folder)]},
            {"beat": 1},
            {"note": "undid", "details": ["file", "never changed"]},
        ]
    assert (ledger.claims.run, ledger.claims.lease_s, ledger.claims.record.place) == ("a", 3.0, str(folder))


def test_a_change_that_cannot_be_undone_does_not_keep_older_ones_in_effect(folder, monkeypatch):
    monkeypatch.setitem(UNDO_FUNCTIONS, "file", undo := Mock(side_effect=[BUSY, None]))
    ledger = Ledger()
    ledger.record("run", "a", 3.0, str(folder))
    ledger.record_change("file", "older", 1)
    ledger.record_change("file", "newer", 2)
    assert ledger.undo() == [f"file of newer was not undone: {format_error(BUSY)}"]
    assert (undo.mock_calls, ledger.changes) == ([call("newer", 2), call("older", 1)], {("file", "newer"): 2})


@pytest.fixture
def system(monkeypatch):
    """A copy of `os` that only the record uses."""
    monkeypatch.setattr(shared_record, "os", system := SimpleNamespace(**vars(os)))
    return system


@pytest.mark.parametrize(
    ("path", "has_shared_memory", "place"),
    [("", True, "/dev/shm/splitbrain-5-71"), ("host", True, "/dev/shm/splitbrain-5-71-72"), ("", False, "/temporary/splitbrain-5-71")],
)
def test_agents_share_a_folder_by_user_and_namespace(system, monkeypatch, path, has_shared_memory, place):
    inodes = {"/proc/self/ns/pid": 71, "/proc/self/ns/net": 72}
    system.stat, system.geteuid = lambda path: SimpleNamespace(st_ino=inodes[path]), lambda: 5
    system.access = lambda path, mode: has_shared_memory and (path, mode) == ("/dev/shm", os.W_OK)
    monkeypatch.setattr(shared_record, "tempfile", SimpleNamespace(gettempdir=lambda: "/temporary"))
    assert SharedRecord(path).place == place
    assert shared_record.shared_folder() == place.removesuffix("-72")


def add_run(record, run="a"):
    with record.transaction() as content:
        content["runs"][run] = {"until": 1}


def test_an_unchanged_record_is_neither_parsed_nor_written_again(folder):
    add_run(record := SharedRecord(str(folder)))
    first = record.read()
    record.save = Mock()
    add_run(record)
    assert record.read() is first and not record.save.called


def test_another_users_folder_or_a_link_is_refused(folder, system, tmp_path):
    (tmp_path / "link").symlink_to(tmp_path)
    with pytest.raises(OSError, match="link"):
        add_run(SharedRecord(str(tmp_path / "link")))
    system.geteuid = lambda: os.geteuid() + 1
    with pytest.raises(PermissionError) as caught:
        add_run(SharedRecord(str(folder)))
    assert caught.value.args == (errno.EPERM, f"{folder} belongs to another user, who could change the values to be restored")


def test_a_writer_waits_six_seconds_for_the_lock(folder, monkeypatch):
    pauses = []
    monkeypatch.setattr(shared_record, "scale_timeout", lambda seconds: seconds)
    monkeypatch.setattr(shared_record, "time", SimpleNamespace(monotonic=lambda: len(pauses), sleep=pauses.append))
    with SharedRecord(str(folder)).transaction(), pytest.raises(TimeoutError) as caught:
        add_run(SharedRecord(str(folder)))
    assert (caught.value.args, pauses) == ((110, f"another harness has locked {folder} for 6 s"), [0.002] * 7)


@pytest.mark.parametrize("moment", ["before opening", "while waiting", "while waiting, and created anew"])
def test_a_writer_starts_over_if_the_folder_was_removed(folder, system, moment):
    attempts = []

    def open_folder(path, flags):
        attempts.append(path)
        if len(attempts) > 1:
            return os.open(path, flags)
        descriptor = -1 if moment == "before opening" else os.open(path, flags)
        folder.rename(folder.with_name("removed"))
        if moment.endswith("anew"):
            folder.mkdir(mode=0o700)
        return os.open(path, flags) if descriptor < 0 else descriptor

    system.open = open_folder
    add_run(record := SharedRecord(str(folder)))
    assert (len(attempts), record.read()) == (2, EMPTY | {"runs": {"a": {"until": 1}}})
