"""The last heal of a run is ok only if nothing is left, and what remains is never blamed on the system under test."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.events.recovery import NotRecovered
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.deadlines import MAX_SLOWDOWN
from splitbrain.harness.run.recovery import heal_worker
from splitbrain.harness.run.recovery.heal_worker import HealWorker, is_recovery
from splitbrain.harness.run.workers.interpreter import NEMESIS_TIMEOUT_S

HEAL = {"f": "heal", "value": {"of": "all"}}
WAIT = {"f": "heal", "value": {"of": "all", "awaits": "recovery"}}


def invoke(template):
    return Op(7, 9, "nemesis", "invoke", template["f"], template["value"])


def complete(template, type_, error=None, **fields):
    return Op(-1, 0, "nemesis", type_, "heal", template["value"] | fields, error)


def make_worker(answer, not_recovered=()):
    return HealWorker(SimpleNamespace(heal=AsyncMock(side_effect=[answer])), AsyncMock(return_value=list(not_recovered)), 30)


def test_a_new_worker_has_both_ops_before_it_and_time_for_the_nodes_to_become_ready():
    worker = make_worker(None)
    assert worker.list_remaining_ops() == [HEAL, WAIT]
    assert [is_recovery(invoke(template)) for template in (HEAL, WAIT)] == [False, True]
    assert (worker.lost, worker.healed_s, worker.unrecovered) == (None, None, frozenset())
    assert (worker.blocking, worker.read_only, worker.node) == (False, frozenset(), None)
    assert worker.limit_s == (NEMESIS_TIMEOUT_S + 30) * MAX_SLOWDOWN


@pytest.mark.parametrize(
    ("left", "type_", "result", "error"),
    [([], "ok", "healed", None), (["n1 is paused", "n2 is cut off"], "fail", "failed", "n1 is paused; n2 is cut off")],
)
async def test_faults_are_lifted_once_and_only_the_second_op_waits_for_the_nodes(monkeypatch, left, type_, result, error):
    monkeypatch.setattr(heal_worker, "clock", SimpleNamespace(monotonic=lambda: 12.5))
    evidence = {"healed": not left, "left": left, "tokens": {"4": {"exercised": True}}}
    down = {"node": "n2", "waited_s": 5.0, "says": "it is down"}
    worker = make_worker(dict(evidence), [NotRecovered(**down)])
    healed = await worker.invoke(invoke(HEAL))
    assert (worker.list_remaining_ops(), worker.healed_s, worker.recover.called) == ([WAIT], None, False)
    waited = await worker.invoke(invoke(WAIT))
    assert healed == complete(HEAL, type_, error, result=result, evidence=evidence)
    assert waited == complete(WAIT, type_, error, result=result, evidence=evidence | {"tokens": {}}, not_recovered=[down])
    assert (worker.list_remaining_ops(), worker.healed_s, worker.unrecovered, worker.lost) == ([], 12.5, {"n2"}, None)
    worker.plane.heal.assert_awaited_once_with(closing=True)


@pytest.mark.parametrize(
    ("error", "why"),
    [
        (LostError("the agent is gone"), "the agent is gone"),
        (SetupError("n1 does not start", way_out="read its log"), "n1 does not start."),
        (OSError("a broken pipe\nin line 1\nin line 2"), "a broken pipe"),
        (TimeoutError(), "no answer in time"),
    ],
)
async def test_a_heal_that_raises_has_failed_through_our_own_fault(error, why):
    worker = make_worker(error)
    evidence = {"healed": False, "left": [why], "ours": [why], "tokens": {}}
    assert await worker.invoke(invoke(HEAL)) == complete(HEAL, "fail", why, result="failed", evidence=evidence)
    assert worker.lost is (error if isinstance(error, LostError) else None)
