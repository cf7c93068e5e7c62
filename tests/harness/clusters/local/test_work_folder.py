"""Local nodes that drop root's rights can reach their files, although the run's folder is private."""

import os
import tempfile

import pytest

from splitbrain.harness.clusters.local.work_folder import choose_work_folder, remove_work_folders

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root's nodes change their user")


@pytest.mark.parametrize(("owner", "has_namespaces", "is_inside"), [(0, True, True), (0, False, False), (1234, True, False)])
def test_files_leave_a_run_folder_that_nodes_could_not_enter(tmp_path, owner, has_namespaces, is_inside):
    os.chown(tmp_path, owner, owner)
    assert choose_work_folder(tmp_path / "work", "abc123", has_namespaces).is_relative_to(tmp_path) == is_inside


def test_only_the_files_of_the_dead_run_are_removed(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    dead, live = (choose_work_folder(tmp_path / "run" / "work", run_id, False) for run_id in ("abc123", "def456"))
    dead.mkdir()
    live.mkdir()
    remove_work_folders("abc123")
    assert list(tmp_path.iterdir()) == [live]
