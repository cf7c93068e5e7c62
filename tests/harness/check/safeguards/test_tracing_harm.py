"""Tests that a failure which the tracer's filter can cause is no finding, and that others remain findings."""

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.store.logs import STAMP_LENGTH, RunLogs, ServiceLines
from testkit.harness.decisions import decide_on

SUDO = 'sudo: The "no new privileges" flag is set, which prevents sudo from running as root.'
EINTR = "could not fsync: Interrupted system call"


@pytest.mark.parametrize(
    ("line", "second", "is_traced", "valid"),
    [
        (SUDO, 10, True, "unknown"),
        (EINTR, 30, True, "unknown"),
        (EINTR, 10, True, False),
        (EINTR, 30, False, False),
        ("panic", 30, True, False),
    ],
)
def test_an_exit_is_a_finding_unless_tracing_explains_it(tmp_path, line, second, is_traced, valid):
    (tmp_path / "n1").mkdir()
    stamp = f"00:00:{second}.".ljust(STAMP_LENGTH - 1, "0")
    (tmp_path / "n1" / "service.log").write_text(f"{stamp} {line}\n")
    events = [{"event": "start", "time": 0, "wall_ns": 0}, {"event": "unexpected-exit", "time": 30 * 10**9, "node": "n1"}]
    events.insert(1, {"event": "rejoined", "time": 10 * 10**9, "node": "n1", "of": 0})  # a call that the node survived explains nothing
    if is_traced:
        events.insert(1, {"event": "traced", "time": 1})
    context = CheckContext(events=events, logs=RunLogs(tmp_path), service_lines=ServiceLines(tmp_path, Events(events)))
    assert decide_on({"exits": Verdict(False)}, context=context).valid == valid
