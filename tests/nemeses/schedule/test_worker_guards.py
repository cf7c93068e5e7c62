"""A heal is recorded as ok only if it succeeded, and a fault that may be in effect stays on the list of those to heal."""

from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import LostError
from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.nemesis.fault_gate import judge_faults
from splitbrain.harness.core.op import Op
from splitbrain.nemeses.pause import Pause
from splitbrain.nemeses.schedule.parameters import parse_parameters
from splitbrain.nemeses.schedule.worker import NemesisWorker


def make_worker(plane, fault, active):
    return NemesisWorker(
        plane, judge_faults({"pause": fault}, Hazards(), ["pause"]), View(["n1"], {}, AsyncMock(return_value=[]), Random(0), 1.0), active
    )


def heal(of):
    return Op(9, 0, "nemesis", "invoke", "heal", {"of": of})


@pytest.mark.parametrize(
    ("answer", "recorded"),
    [
        ({"healed": True, "left": []}, ("ok", "healed", None)),
        ({"healed": False, "left": ["n1 is paused", "n2 is cut off"]}, ("fail", "failed", "n1 is paused; n2 is cut off")),
        (LostError("the agent is gone"), ("info", "unknown", "the agent is gone.")),
        (TimeoutError(), ("info", "unknown", "no answer in time")),
    ],
)
async def test_the_final_heal_is_ok_only_if_nothing_is_left(answer, recorded):
    plane = SimpleNamespace(heal=AsyncMock(side_effect=[answer]))
    done = await make_worker(plane, Pause(), {}).invoke(heal("all"))
    assert (done.type, done.value["result"], done.error) == recorded
    plane.heal.assert_awaited_once_with(closing=True)


@pytest.mark.parametrize(("outcome", "type_"), [(Outcome("healed"), "ok"), (Outcome("failed", "n1 is paused"), "fail")])
async def test_the_heal_of_one_fault_has_that_faults_outcome(outcome, type_):
    fault = SimpleNamespace(heal=AsyncMock(return_value=outcome))
    active = {4: fault, 5: fault}
    done = await make_worker("plane", fault, active).invoke(heal(4))
    assert (done.type, list(active)) == (type_, [5])
    fault.heal.assert_awaited_once_with("plane", "4")


async def test_a_fault_that_was_never_injected_does_not_count_as_exercised():
    done = await make_worker(None, Pause(), {}).invoke(heal(4))
    assert (done.type, done.value["evidence"]["exercised"]) == ("ok", False)


@pytest.mark.parametrize(
    ("answer", "type_", "to_heal"),
    [
        (Outcome("injected"), "ok", [4]),
        (Outcome("unknown", "no answer"), "info", [4]),
        (LostError("the agent is gone"), "info", [4]),
        (Outcome("failed", "it still runs"), "fail", []),
        (Outcome("skipped", "it is down"), "fail", []),
    ],
)
async def test_a_fault_needs_healing_unless_it_is_known_not_to_be_in_effect(monkeypatch, answer, type_, to_heal):
    monkeypatch.setattr(Pause, "inject", AsyncMock(side_effect=[answer]))
    fault, active = Pause(), {}
    request = {"line": 0, "target": "n1", "params": parse_parameters(fault, {}, "a test", failover_s=1.0)}
    done = await make_worker(None, fault, active).invoke(Op(4, 0, "nemesis:0", "invoke", "pause", request))
    assert (done.type, list(active)) == (type_, to_heal)
