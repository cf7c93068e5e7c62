"""An exploration is valid only if its orders could be checked."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.check.witnesses.verify import REJECTED
from splitbrain.harness.cli.commands.maelstrom_explore import ExploreResult, _report_no_anomaly
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.maelstrom.explore import check
from splitbrain.harness.maelstrom.explore.simulation import Execution
from splitbrain.harness.store.plan import Plan


def test_an_unknown_verdict_is_recorded_with_its_reason(monkeypatch):
    workload = SimpleNamespace(context=SimpleNamespace(consistency="linearizable"), judges=lambda: [CheckerSpec("echo")])
    world = SimpleNamespace(workload=workload, names=["n1"])
    monkeypatch.setattr(check, "check_and_verify", lambda *arguments: Verdict("unknown", reason="out of budget"))
    assert check.check_order(world, Execution([], [], [], [], [], [], {})) is None
    assert world.undecided == "out of budget"


@pytest.mark.parametrize(("undecided", "reason", "code"), [(10, "out of budget", 2), (1, REJECTED, 2), (1, "out of budget", 0)])
def test_undecided_orders_are_reported(undecided, reason, code, capsys):
    exploration = ExploreResult(10, 100, 50, 1.0, undecided=undecided, reason=reason, is_rejected=reason == REJECTED)
    assert _report_no_anomaly(exploration, Plan("maelstrom"), False) == code
    assert f"could not be checked: {reason}" in capsys.readouterr().out
