"""Tests faults on a whole local cluster, injected as in a run and observed by the nodes. Other clusters have their own such tests."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.harness.clusters.local.sandbox import sandbox_unavailable_reason

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

TOP = Path(__file__).parents[3]
FAULTS = ["dns", "restart", "rolling"]


@pytest.mark.slow
@pytest.mark.skipif(bool(sandbox_unavailable_reason()), reason=f"no namespaces: {sandbox_unavailable_reason()}")
def test_each_fault_takes_effect_and_is_healed(tmp_path):
    argv = [sys.executable, "-P", "-m", "testkit.nemeses.tour", "local", str(tmp_path), *FAULTS]
    done = subprocess.run(argv, cwd=TOP, env={**os.environ, "PYTHONPATH": str(TOP)}, capture_output=True, text=True, timeout=150)
    assert done.returncode == 0, done.stderr
    assert [json.loads(line)["fault"] for line in done.stdout.splitlines()] == FAULTS
