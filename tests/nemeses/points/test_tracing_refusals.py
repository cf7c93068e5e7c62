"""Which unreadable processes are blamed on Yama. The kernel's answers are faked."""

import pytest

from splitbrain.nemeses.agent.processes import tracing
from splitbrain.nemeses.agent.processes.process import PF_EXITING
from splitbrain.nemeses.agent.processes.procfs import ProcessStat


@pytest.mark.parametrize(
    ("scope", "stat", "is_blamed"),
    [
        (1, ProcessStat("S", 1, 1, 0, b""), True),
        (0, ProcessStat("S", 1, 1, 0, b""), False),
        (1, ProcessStat("R", 1, 1, PF_EXITING, b""), False),
        (1, ProcessStat("Z", 1, 1, 0, b""), False),
        (1, None, False),
    ],
)
def test_only_a_live_process_is_taken_for_an_untraceable_child(monkeypatch, scope, stat, is_blamed):
    monkeypatch.setattr(tracing, "read_ptrace_scope", lambda: scope)
    monkeypatch.setattr(tracing, "_is_refused", lambda pid: True)
    monkeypatch.setattr(tracing, "read_stat", lambda pid: stat)
    assert ("not its child 7" in tracing.explain_child_refusal([7])) is is_blamed
