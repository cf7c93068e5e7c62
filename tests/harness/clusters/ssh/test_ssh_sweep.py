"""`heal --ssh-hosts` takes only what a run has made for a leftover."""

import subprocess
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.ssh import sweep


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(sweep, "RUNS_FOLDER", str(tmp_path))
    monkeypatch.setattr(sweep, "run_nft", lambda *_: SimpleNamespace(returncode=1, stdout=""))
    return tmp_path


def make_directory(folder, name, file):
    (folder / name / "data").mkdir(parents=True)
    (folder / name / file).touch()
    return folder / name


@pytest.mark.parametrize(
    ("name", "file", "found"),
    [
        ("splitbrain-0a1b2c", "agent.zip", {"0a1b2c"}),
        ("splitbrain-backup", "dump.sql", set()),
        ("splitbrain-backup", "agent.zip", set()),  # the user's copy of a run's directory
        ("splitbrain-202501", "dump.sql", set()),
    ],
)
@pytest.mark.promise(name="own-folders")
def test_a_directory_needs_a_runs_id_and_its_agent(folder, name, file, found):
    make_directory(folder, name, file)
    assert sweep.runs_with_leftovers() == found


def test_a_table_needs_a_runs_id(folder, monkeypatch):
    tables = "".join(f"table inet splitbrain_{name}\n" for name in ("backup", "0a1b2c_ports", "doctor123abc", "copy_ffffff"))
    monkeypatch.setattr(sweep, "run_nft", lambda *_: SimpleNamespace(stdout=tables))
    assert sweep.runs_with_leftovers() == {"0a1b2c", "doctor123abc"}


def test_a_table_does_not_cost_a_directory_of_the_same_name(folder, monkeypatch):
    directory = make_directory(folder, "splitbrain-202501", "dump.sql")
    monkeypatch.setattr(subprocess, "run", lambda *_, **__: SimpleNamespace(stdout='{"removed": [], "left": []}'))
    assert sweep.sweep("202501", {"agents": [], "services": []}, "agent.zip") == ([], []) and directory.exists()


@pytest.mark.parametrize(("file", "is_inside", "is_ours"), [("agent.zip", False, True), ("other", True, True), ("other", False, False)])
def test_the_variable_alone_does_not_make_a_process_a_leftover(folder, file, is_inside, is_ours):
    directory = make_directory(folder, "splitbrain-0a1b2c", file)
    streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    cwd = directory / "data" if is_inside else folder
    with subprocess.Popen(["/bin/sh", "-c", "echo; read line"], env={"SPLITBRAIN_RUN": "0a1b2c"}, cwd=cwd, **streams) as process:
        process.stdout.readline()
        assert (process.pid in sweep.processes_by_run().get("0a1b2c", {}).get("services", ())) == is_ours
