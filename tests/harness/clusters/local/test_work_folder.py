"""Local nodes that drop root's rights can reach their files, although the run's folder is private. `heal` removes what is outside it."""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from splitbrain.harness.clusters.local import cluster, work_folder
from splitbrain.harness.clusters.local.cluster import LocalCluster
from splitbrain.harness.clusters.local.sandbox import sandbox_unavailable_reason
from splitbrain.harness.clusters.local.work_folder import WorkFolder

pytestmark = pytest.mark.skipif(sys.platform != "linux" or os.geteuid() != 0, reason="only root's nodes change their user")

AS_ANOTHER_USER = """
import os, pathlib, subprocess, sys
from splitbrain.harness.clusters.local.work_folder import WorkFolder
from splitbrain.harness.clusters.local.sandbox import run_in_sandbox

def main():
    os.umask(0o077)
    usual = pathlib.Path(sys.argv[1])
    work = WorkFolder(usual, "abc123", True)
    work.create()
    (data := work.path / "data").mkdir()
    os.chown(data, 1234, 1234)
    subprocess.run(["touch", data / "log"], user=1234, group=1234)
    print(os.listdir(usual / "data"))
    work.remove()
    return 0

sys.exit(run_in_sandbox(main))
"""


@pytest.fixture
def temporary(monkeypatch):
    """A temporary folder that other users can enter, unlike those of pytest."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o755)
        monkeypatch.setenv("TMPDIR", folder)
        monkeypatch.setattr(tempfile, "tempdir", folder)
        yield Path(folder)


def test_a_node_of_another_user_writes_to_the_private_run_folder(tmp_path, temporary):
    if why := sandbox_unavailable_reason():
        pytest.skip(why)
    tmp_path.chmod(0o700)
    done = subprocess.run([sys.executable, "-P", "-c", AS_ANOTHER_USER, tmp_path / "work"], capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("['log']\n", "")
    assert not (tmp_path / "work").exists() and not list(temporary.iterdir())


def test_the_sandbox_of_an_ordinary_user_needs_no_other_path(tmp_path, monkeypatch):
    monkeypatch.setattr(work_folder, "USER_MAP", tmp_path / "uid_map")
    work_folder.USER_MAP.write_text("         0       1000          1\n")
    assert WorkFolder(tmp_path / "work", "abc123", True).path == tmp_path / "work"


def test_heal_removes_only_the_folders_of_dead_runs(tmp_path, temporary, monkeypatch):
    monkeypatch.setattr(cluster, "kill_leftovers", lambda *arguments, **options: (0, 0))
    live = WorkFolder(tmp_path / "work", "c3", False)
    live.create()
    named, other, foreign, link = (WorkFolder(tmp_path / "work", run_id, False).path for run_id in ("a1", "b2", "d4", "e5"))
    for folder in (named, other, foreign):
        (folder / "n1").mkdir(parents=True)
    os.chown(foreign, 1234, 1234)
    link.symlink_to(tmp_path)
    assert LocalCluster.heal_named_run("a1", False, print) == (1, 0) and other.exists()
    assert LocalCluster.heal_leftovers(True, print) == (1, 0)
    assert set(temporary.iterdir()) == {live.path, foreign, link}
    live.remove()
    assert not live.path.exists()
