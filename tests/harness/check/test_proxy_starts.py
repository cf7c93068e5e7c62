"""The cause and the fix of a proxy that does not start again."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.store.plan import read_plan, write_plan
from tests.harness.core.made_up_run import Run


@pytest.mark.parametrize(
    ("line", "has_exited", "advice"),
    [
        ("FATAL pidfile exists, another instance running?", True, ["tmpfs"]),
        ("mkdir: cannot create directory '/run/pool': File exists", True, ["Repair"]),
        ("LOG listening on 0.0.0.0:6432", True, []),
        ("ERROR client sent a bad packet", False, []),
    ],
)
def test_only_an_error_at_an_exit_is_a_cause(tmp_path, line, has_exited, advice):
    run = Run(tmp_path)
    run.add_event(0, "start", wall_ns=0)
    run.add_fault("stop", ["n4"], 10, 12)
    run.add_event(39, "not-recovered", node="n4", waited_s=5, says="refused", stuck=has_exited)
    (tmp_path / "logs/n4").mkdir(parents=True)
    (tmp_path / "logs/n4/service.log").write_text(f"00:00:01.000 ERROR an old complaint\n00:00:13.000 {line}\n")
    assert run.check().fixes == []  # in other rows, something else may keep it from starting
    write_plan(replace(read_plan(tmp_path / "plan.toml"), failure="proxy-restart"), tmp_path / "plan.toml")
    for fix, word in zip(check_path(tmp_path, CheckRequest(), has_idle_core=False).fixes, advice, strict=True):
        assert line in fix.says
        assert word in fix.action
