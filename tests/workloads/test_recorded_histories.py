"""The benchmark's recorder writes run folders that `check` finds valid and invalid."""

import sys
from pathlib import Path

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.settings.registry import list_registered

sys.path.append(str(Path(__file__).resolve().parents[2] / "bench"))

from workload_histories import list_rows, write_row


def test_every_workload_has_a_row():
    assert set(list_registered("workloads")) <= set(list_rows())


@pytest.mark.slow
@pytest.mark.parametrize("row", ["register-cas", "watch"])
def test_the_runs_differ_only_in_the_bug(row, tmp_path):
    valid, invalid = (check_path(folder, CheckRequest()) for folder in write_row(row, 3500, tmp_path, broken_share=0.2))
    assert (valid.valid, invalid.valid) == (True, False)
    assert valid.coverage["faults"]["partition"]["exercised"] == 1
    assert min(max(anomaly.ops) for anomaly in invalid.anomalies) > 3500  # a stale read may miss a write from before the bug
