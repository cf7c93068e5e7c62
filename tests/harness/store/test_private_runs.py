"""The folders of runs are private and ignored by git, and the user's own folders stay as they are."""

import os
import stat
import subprocess

import pytest

from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.runs import create_run_folder
from splitbrain.harness.store.trust import record_run

as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a folder away")


@pytest.fixture
def project(tmp_path, monkeypatch):
    folder = tmp_path / "shop"
    subprocess.run(["git", "init", "-q", str(folder)], check=True)
    folder.chmod(0o755)
    monkeypatch.chdir(folder)
    monkeypatch.delenv("SUDO_UID", raising=False)
    return folder


def list_untracked():
    return subprocess.run(["git", "ls-files", "--others", "--exclude-standard"], capture_output=True, text=True, check=True).stdout.split()


def read_mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.promise(name="private-store")
def test_a_new_store_is_private_and_ignored_by_git(project):
    run = create_run_folder(project / "out" / "store", Plan("etcd"), "abc123")
    (project / "out" / "notes.txt").touch()
    assert (read_mode(run.parent), read_mode(run)) == (0o700, 0o700)
    assert list_untracked() == ["out/notes.txt"]


@pytest.mark.promise(name="private-store")
def test_in_a_folder_of_the_user_only_the_run_is_protected(project):
    (project / "compose.yaml").touch()
    run = create_run_folder(project, Plan("etcd"), "abc123")
    assert (read_mode(project), read_mode(run)) == (0o755, 0o700)
    assert list_untracked() == ["compose.yaml", "latest"]


@pytest.mark.parametrize("create", [lambda path: path.touch(), lambda path: path.mkdir(), lambda path: path.symlink_to(".git")])
def test_a_latest_of_the_user_is_not_replaced(project, create):
    create(project / "latest")
    before = (project / "latest").lstat()
    create_run_folder(project, Plan("etcd"), "abc123")
    assert (project / "latest").lstat().st_ino == before.st_ino


def test_latest_leaves_a_run_that_has_lost_its_plan(project):
    (create_run_folder(project, Plan("etcd"), "abc123") / "plan.toml").unlink()
    run = create_run_folder(project, Plan("etcd"), "def456")
    assert (project / "latest").samefile(run)


def test_the_state_is_private_and_ignored_by_git(project, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(project / "state"))
    record_run("1", {}, {})
    assert list((project / "state" / "splitbrain" / "runs").iterdir())
    assert (read_mode(project / "state" / "splitbrain"), list_untracked()) == (0o700, [])


@as_root
@pytest.mark.parametrize("has_old_store", [False, True])
def test_root_in_a_container_gives_its_runs_to_the_owner_of_the_project(project, has_old_store):
    os.chown(project, 1234, 1235)
    if has_old_store:
        (project / "store").mkdir()
    run = create_run_folder(project / "store", Plan("etcd"), "abc123")
    assert (run.stat().st_uid, run.stat().st_gid) == (1234, 1235)
    assert run.parent.stat().st_uid == (0 if has_old_store else 1234)


@as_root
def test_runs_under_sudo_belong_to_its_user(project, monkeypatch):
    monkeypatch.setenv("SUDO_UID", "1234")
    monkeypatch.setenv("SUDO_GID", "1235")
    run = create_run_folder(project / "store", Plan("etcd"), "abc123")
    assert (run.stat().st_uid, run.parent.stat().st_uid, project.stat().st_uid) == (1234, 1234, 0)
