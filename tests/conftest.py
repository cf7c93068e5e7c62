"""What runs beside what, and what a quick run leaves out (tests/ci/plugin.py).

Tests marked `cluster` or `docker` measure time, take ports and look for what others left: they run one after the other, in one process.
What only computes runs beside them, file by file, so that what a file prepares is prepared once.

`./dev test` leaves out the slow tests: those in tests/durations.tsv, and those marked `slow`. `./dev test --all` runs everything; so does
naming a file or a test.
"""

import atexit
import os
import shutil
import tempfile

import pytest

from tests.ci.plugin import is_cluster, pytest_addoption, pytest_configure

__all__ = ["pytest_addoption", "pytest_configure"]

# A failed assertion in a support module shows its values, as one in a test does.
pytest.register_assert_rewrite("testkit", "tests.checkers", "tests.harness", "tests.nemeses", "tests.targets")

# The record of a user's own runs: tests must not add to the real one.
os.environ["XDG_STATE_HOME"] = _state = tempfile.mkdtemp(prefix="splitbrain-state-")
atexit.register(shutil.rmtree, _state, ignore_errors=True)


@pytest.fixture(autouse=True)
def _fix_time_limits(request, monkeypatch):
    """Time limits grow with the machine's load. Without a cluster nothing needs that, and messages that quote a limit stay the same."""
    if not is_cluster(request.node):
        monkeypatch.setenv("SPLITBRAIN_SLOWDOWN", "1")
