"""The user's data is overwritten only with a copy and with consent, and its copy is kept until the data is back."""

import contextlib
import errno
import os
import stat
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, create_autospec

import pytest

from splitbrain.harness.apps.recording.state import healing, journal, project, retrying
from splitbrain.harness.apps.recording.state.journal import Journal, Manifest, Part
from splitbrain.harness.apps.recording.state.last_restore import restore_parts
from splitbrain.harness.apps.recording.state.restorable import Restorable, RestoreError
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.apps.scenarios.stores.discovery import OUTSIDE, Opened
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy
from tests.harness.apps.loopback_containers import build_container

MANIFEST = Manifest({"db": "id-1"}, (), [Part("postgres", "db")], 0.0)


@pytest.fixture(autouse=True)
def state_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(os, "fsync", lambda descriptor: None)  # it can take seconds on a busy disk
    return tmp_path / "state" / "splitbrain"


def leave_journal(run_id, manifest=MANIFEST):
    """Return the folder that a dead run has left."""
    with contextlib.closing(Journal(journal.create_folder(journal.FOLDER, run_id))) as left:
        if manifest:
            left.commit(manifest)
    return left.folder


def list_runs():
    return [folder.name for folder in journal.list_journals()]


def test_the_manifest_appears_only_when_the_copy_is_private_and_durable(monkeypatch):
    synced = {}
    with contextlib.closing(Journal(journal.create_folder(journal.FOLDER, "a1"))) as draft:
        rows = draft.add_folder(0) / "rows"
        rows.touch()
        rows.chmod(0o644)
        monkeypatch.setattr(journal, "sync_file", lambda path: synced.update({path: journal.read_manifest(draft.folder)}))
        draft.commit(MANIFEST)
    assert (synced[rows], synced[rows.parent]) == (None, None)
    assert (synced[draft.folder], synced[draft.folder.parent]) == (MANIFEST, MANIFEST)
    modes = [stat.S_IMODE(path.stat().st_mode) for path in (draft.folder, rows.parent, rows, draft.folder / journal.MANIFEST)]
    assert modes == [0o700, 0o700, 0o600, 0o600]


def test_a_part_that_begins_again_gets_an_empty_folder():
    with contextlib.closing(Journal(leave_journal("a1", None))) as draft:
        (draft.add_folder(0) / "rows").touch()
        assert list(draft.add_folder(0).iterdir()) == []


def test_a_journal_that_is_only_partly_deleted_has_no_manifest(monkeypatch):
    folder = leave_journal("a1")
    with monkeypatch.context() as patch:
        patch.setattr(journal.shutil, "rmtree", lambda *args, **options: None)
        Journal(folder).remove()
    assert journal.read_manifest(folder) is None


def test_a_state_folder_that_others_can_write_is_neither_read_nor_written(state_folder):
    leave_journal("a1")
    assert list_runs() == ["a1"]
    state_folder.chmod(0o777)
    assert state_folder not in leave_journal("b2").parents
    assert list_runs() == ["b2"]


@pytest.fixture
def heal_run(monkeypatch):
    """Replaces the step of heal that needs Docker."""
    monkeypatch.setattr(healing, "_heal_run", AsyncMock())
    return healing._heal_run


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_heal_restores_only_the_named_runs_and_then_removes_their_copies(heal_run, is_confirmed):
    leave_journal("a1")
    folder = leave_journal("b2")
    assert healing.heal_data(is_confirmed, print, []) == (0, 0)
    assert healing.heal_data(is_confirmed, print, ["b2"]) == (1, 0)
    heal_run.assert_awaited_once_with(folder, MANIFEST, is_confirmed, print)
    assert list_runs() == ["a1"]


def test_heal_leaves_a_live_run_alone(heal_run):
    with contextlib.closing(Journal(leave_journal("a1"))):
        assert healing.heal_data(True, print) == (0, 0)
    assert (heal_run.called, list_runs()) == (False, ["a1"])
    assert healing.heal_data(True, print) == (1, 0)


@pytest.mark.parametrize("error", [RestoreError("it broke"), SetupError("it broke"), OSError("it broke")])
def test_heal_keeps_the_copy_of_a_run_that_it_cannot_restore_and_goes_on(heal_run, error):
    leave_journal("a1")
    leave_journal("b2")
    heal_run.side_effect, said = [error, None], []
    assert healing.heal_data(True, said.append) == (1, 1)
    assert list_runs() == ["a1"]
    assert "run a1" in said[0] and said[0].endswith("it broke")


def test_heal_keeps_a_copy_whose_manifest_is_damaged(heal_run):
    (leave_journal("a1") / journal.MANIFEST).write_text("{")
    assert healing.heal_data(True, print) == (0, 1)
    assert (heal_run.called, list_runs()) == (False, ["a1"])


@pytest.mark.parametrize(("age_s", "left"), [(healing.MIN_DRAFT_AGE_S - 1, ["a1"]), (healing.MIN_DRAFT_AGE_S, [])])
def test_heal_removes_a_folder_without_a_manifest_unless_it_is_new(heal_run, monkeypatch, age_s, left):
    os.utime(leave_journal("a1", None), (1000, 1000))
    monkeypatch.setattr(healing, "time", SimpleNamespace(time=lambda: 1000 + age_s))
    healing.heal_data(True, print)
    assert (heal_run.called, list_runs()) == (False, left)


@pytest.fixture
def offer(monkeypatch):
    """Return a function that offers to heal a database, and returns the steps taken. `answer` is None if there is no terminal."""

    def offer(is_confirmed, answer, anew=(), changes=("orders",), save_error=None):
        steps = []

        def ask(question):
            steps.append("ask")
            return bool(answer)

        def save(folder):
            if save_error:
                raise save_error
            steps.append("save")

        def restore():
            steps.append("restore")
            return []

        monkeypatch.setattr(healing, "can_ask", lambda: answer is not None)
        monkeypatch.setattr(healing, "is_agreed", ask)
        recovery = SimpleNamespace(describe_changes=lambda: list(changes), save_current=save, restore=restore, is_erased=lambda: False)
        try:
            healing._offer({"db": recovery}, MagicMock(problems=[]), "a1", 0, list(anew), is_confirmed, print)
        except (SetupError, RestoreError):
            steps.append("refuse")
        return steps

    return offer


@pytest.mark.parametrize(
    ("is_confirmed", "answer", "anew", "steps"),
    [
        (False, True, [], ["save", "ask", "save", "restore"]),
        (False, False, [], ["save", "ask", "refuse"]),
        (False, None, [], ["refuse"]),
        (True, None, [], ["save", "restore"]),
        (True, False, [], ["save", "restore"]),
        (True, None, ["db"], ["refuse"]),
        (True, False, ["db"], ["save", "ask", "refuse"]),
        (True, True, ["db"], ["save", "ask", "save", "restore"]),
        (True, None, ["web"], ["save", "restore"]),  # none of its data is overwritten
    ],
)
def test_heal_overwrites_only_with_consent_and_after_saving_the_present_state(offer, state_folder, is_confirmed, answer, anew, steps):
    assert offer(is_confirmed, answer, anew) == steps
    assert bool(list(state_folder.glob(f"{healing.SAVED}/*"))) == ("restore" in steps)


def test_heal_does_nothing_if_the_data_is_unchanged(offer):
    assert offer(False, None, changes=[]) == []


def test_heal_overwrites_nothing_if_the_present_state_cannot_be_saved(offer):
    assert offer(True, None, save_error=OSError(errno.ENOSPC, "no space")) == ["refuse"]


@pytest.mark.parametrize(
    ("name", "identity", "before", "now", "is_replaced"),
    [
        ("db", "same", ["data"], ["other"], False),
        ("db", "new", ["data"], ["data"], False),
        ("db", "new", ["data"], ["other"], True),
        ("db", "new", [], [], True),  # its data was inside the old container
        ("web", "new", [], [], False),
        ("db", "new", None, ["data"], True),  # an earlier release did not record the volumes
    ],
)
def test_a_recreated_container_has_the_same_data_only_if_it_has_kept_its_volumes(name, identity, before, now, is_replaced):
    mounts = [SimpleNamespace(source=source) for source in now]
    present = SimpleNamespace(ids={name: identity}, databases={"db"}, mounts={name: mounts})
    manifest = Manifest({name: "same"}, (), [], 0.0, storage={} if before is None else {name: before})
    assert healing._list_replaced(present, manifest) == ([name] if is_replaced else [])


@pytest.fixture
def shop(monkeypatch):
    """A project with the databases db and cache, which are `parts`. `open` returns its state."""
    parts = {name: create_autospec(Restorable, instance=True) for name in ("db", "cache")}
    for part in parts.values():
        part.finish.return_value, part.is_erased.return_value, part.explain_unrestorable.return_value = [], False, ""
    application = create_autospec(ContainerApplication, instance=True, copy=None)
    application.notes, application.get_service = [], str
    owner = MagicMock(application=application, run_id="a1", ids={"db": "id-1"}, mounts={}, compose_projects=("shop",))
    owner.list_named_sources.return_value = ()
    unseen = {}

    def open_stores(application, open_database, reports_sqlite):
        return Opened([open_database("postgres", name, None) for name in parts], unseen)

    monkeypatch.setattr(project, "Project", lambda *args: owner)
    monkeypatch.setattr(project, "ApplicationHalt", lambda *args: MagicMock(problems=[], build_site=lambda name, locate: name))
    monkeypatch.setattr(project, "MODULES", {"postgres": "postgres"})
    monkeypatch.setattr(project, "import_kind", lambda kind: SimpleNamespace(open_state=parts.get))
    monkeypatch.setattr(project, "open_stores", open_stores)
    return SimpleNamespace(application=application, parts=parts, unseen=unseen, open=lambda: project.ProjectState(application, "a1"))


def test_data_that_another_run_has_overwritten_is_not_taken_for_the_original(shop):
    leave_journal("other-project", Manifest({"other-db": "id-2"}, (), [], 0.0))
    leave_journal("wrote-nothing", None)
    shop.open().close()
    leave_journal("killed")
    with pytest.raises(SetupError, match="the run killed has not put back the data of db"):
        shop.open()


def test_a_database_outside_the_project_is_refused_and_an_unseen_one_is_named(shop):
    shop.unseen["search"] = SimpleNamespace(reason="search is not observed")
    assert shop.open().unrestored == {"search": "search is not observed"}
    shop.unseen["web"] = SimpleNamespace(reason=f"web uses {OUTSIDE}")
    with pytest.raises(SetupError, match="web uses"):
        shop.open()
    assert all(part.close.called for part in shop.parts.values())


def test_brokers_unseen_stores_and_other_files_count_as_data_that_is_not_put_back(shop):
    shop.application.containers = {"bus": build_container("bus", "nats-server"), "web": build_container("web", "gunicorn")}
    shop.unseen["search"] = SimpleNamespace(reason="search is not observed")
    state = shop.open()
    state.notes = ["files on the bind mount /srv are not restored"]
    broker, *others = state.list_lasting()
    assert "bus" in broker and others == ["search is not observed", *state.notes]


def test_a_copy_is_not_put_back_and_leaves_nothing_for_heal(shop, tmp_path):
    shop.application.copy = Copy("1", "sb-1", str(tmp_path / "compose.json"))
    state = shop.open()
    state.begin()
    assert not list(journal.list_journals())
    assert not state.close().losses and not any(part.finish.called for part in shop.parts.values())


def test_every_part_is_copied_saved_and_restored(shop):
    state = shop.open()
    state.begin()
    (folder,) = journal.list_journals()
    assert journal.read_manifest(folder).parts == [Part("postgres", "db"), Part("postgres", "cache")]
    assert (state.save(), state.save()) == (1, 2)
    state.restore(1)
    assert state.close() == ([], [])
    assert list_runs() == []
    for index, part in enumerate(shop.parts.values()):
        steps = [(name, *args) for name, args, _ in part.method_calls]
        assert steps[:5] == [("begin", folder / str(index)), ("save", 1), ("save", 2), ("restore", 1), ("finish",)]


@pytest.mark.parametrize("error", [RestoreError("too large"), OSError(errno.ENOSPC, "no space")])
def test_an_incomplete_copy_is_removed_and_never_restored(shop, error):
    shop.parts["cache"].begin.side_effect = error
    state = shop.open()
    with pytest.raises(SetupError):
        state.begin()
    assert state.close() == ([], [])
    assert (list_runs(), shop.parts["db"].finish.called) == ([], False)


def test_a_part_that_is_not_back_leaves_the_copy_to_heal(shop, heal_run):
    shop.parts["db"].finish.side_effect = RestoreError("orders is gone")
    state = shop.open()
    state.begin()
    assert state.close().losses == ["orders is gone"]
    assert shop.parts["cache"].finish.called
    assert healing.heal_data(True, print) == (1, 0)
    assert heal_run.called


def test_a_difference_is_restorable_only_if_it_is_so_in_every_part(shop):
    state = shop.open()
    assert state.explain_unrestorable(0, 1) == ""
    shop.parts["cache"].explain_unrestorable.return_value = "a table was dropped"
    assert state.explain_unrestorable(0, 1) == "a table was dropped"


def test_a_bug_in_one_restore_is_a_loss_that_quotes_no_data_and_spares_the_others():
    (loss,), remarks = restore_parts([("db", lambda: {}["a secret"]), ("cache", lambda: ["a counter is higher"])])
    assert loss.startswith("Splitbrain failed to restore db: KeyError") and "secret" not in loss
    assert remarks == ["a counter is higher"]


@pytest.mark.parametrize(
    ("error", "patience_s", "problem"),
    [
        (ConnectionRefusedError(), 600.0, ""),
        (ConnectionRefusedError(), 0.0, "db was unavailable"),
        (OSError(errno.ENOSPC, "no space"), 600.0, "the copy of db cannot be used"),
        (FileNotFoundError(errno.ENOENT, "no such file", "rows"), 600.0, "the copy of db cannot be used"),
    ],
)
def test_a_call_is_repeated_only_while_its_server_may_come_back(monkeypatch, error, patience_s, problem):
    monkeypatch.setattr(retrying, "time", SimpleNamespace(sleep=lambda seconds: None))
    monkeypatch.setattr(retrying, "PATIENCE_S", patience_s)
    call = MagicMock(side_effect=[error, "done"])
    if problem:
        with pytest.raises(RestoreError, match=problem):
            retrying.call_patiently("db", call)
    else:
        assert retrying.call_patiently("db", call) == "done"
