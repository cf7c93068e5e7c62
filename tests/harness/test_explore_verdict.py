"""An exploration is valid only if its orders could be checked."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.checker_spec import CheckerSpec
from splitbrain.harness.cli.maelstrom_explore import Found, _told_none
from splitbrain.harness.judge.verify import REJECTED
from splitbrain.harness.messages.explore import judge
from splitbrain.harness.messages.explore.world import Played
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.verdict import Verdict


def test_an_unknown_verdict_is_recorded_with_its_reason(monkeypatch):
    workload = SimpleNamespace(context=SimpleNamespace(consistency="linearizable"), judges=lambda: [CheckerSpec("echo")])
    world = SimpleNamespace(workload=workload, names=["n1"])
    monkeypatch.setattr(judge, "check_and_verify", lambda *arguments: Verdict("unknown", reason="out of budget"))
    assert judge.judge(world, Played([], [], [], [], [], [], {})) is None
    assert world.undecided == "out of budget"


@pytest.mark.parametrize(("undecided", "reason", "code"), [(10, "out of budget", 2), (1, REJECTED, 2), (1, "out of budget", 0)])
def test_undecided_orders_are_reported(undecided, reason, code, capsys):
    assert _told_none(Found(10, 100, 50, 1.0, undecided=undecided, reason=reason), Plan("maelstrom"), False) == code
    assert f"could not be checked: {reason}" in capsys.readouterr().out
