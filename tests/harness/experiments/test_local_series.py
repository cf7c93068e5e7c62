"""When a series is terminated, each run gets the signal once, heals and exits, and finished results are kept."""

import os
import signal
from pathlib import Path

import pytest

from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.experiments.matrix import read_matrix_rows
from splitbrain.harness.experiments.matrix_results import Measurement, keep, read_measurements
from splitbrain.harness.store.events import read_events
from tests.harness.runs import find_marked_pids, read_phases, start_command, wait_until_false

pytestmark = [pytest.mark.cluster, pytest.mark.timing]


def in_fault_phase(store):
    return [path for path in Path(store).glob("*-quorum_store-*") if "fault" in read_phases(path)]


@pytest.mark.slow
def test_sigterm_ends_a_matrix_as_ctrl_c_does(tmp_path):
    """Without forwarding, the runs would continue for half a minute with nobody to record their results."""
    (row,) = read_matrix_rows(find("targets", "quorum_store").matrix, "tunable quorums")
    kept = Measurement(row.pattern, "off", 1, "local", 1, True, False, mark=row.fingerprint("off"))
    keep(tmp_path / "matrix-quorum_store.jsonl", kept)
    matrix = start_command(
        "matrix", "quorum_store", "--pattern", row.pattern, "--sides", "off,on", "--seeds", 3, "--jobs", 2, "--store", tmp_path
    )
    assert wait_until_false(lambda: len(in_fault_phase(tmp_path)) < 2, 60)
    for _ in range(2):  # as `timeout` does: the command, and then its group
        os.kill(matrix.pid, signal.SIGTERM)
    out, err = matrix.communicate(timeout=60)
    assert matrix.returncode == 130 and "the same command resumes from there" in err, err
    assert "Traceback" not in out + err
    runs = in_fault_phase(tmp_path)
    assert len(runs) == 2
    for folder in runs:
        assert read_phases(folder)[-6:] == ["heal", "recover", "settle", "final", "down", "end"]
        assert [event["signal"] for event in read_events(folder / "events.jsonl").for_users() if event["event"] == "interrupted"] == [
            signal.SIGTERM
        ]
        assert find_marked_pids(f"SPLITBRAIN_RUN={folder.name.rpartition('-')[2]}") == []
    assert read_measurements(tmp_path / "matrix-quorum_store.jsonl", [row]) == [kept]
