"""The order in which the parts of a load see an op."""

from unittest.mock import Mock

from splitbrain.harness.core.op import INVOKE, NEMESIS, OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.load.observers import Observers
from splitbrain.workloads.set import SetWorkload

OF_EACH_OP = [
    "parts.stray_load.observe",
    "inputs.view.on_op",
    "parts.clients.leader_routes.observe",
    "parts.client_recovery.observe",
    "inputs.application.observe",
    "parts.hidden_losses.observe",
    "parts.failures.observe",
    "parts.read_back.observe",
    "parts.final.observe",
    "parts.sampler.pool.observe",
    "parts.system.progress.observe",
    "parts.system.health.observe",
    "episodes.observe",
]
WRITE, HEAL = Op(0, 0, 0, INVOKE, "add", 1), Op(0, 0, NEMESIS, OK, "heal", {"of": "all"})


def list_calls(op, may_probe=True, recorded_calls=()):
    world = Mock()
    world.inputs.workload = SetWorkload(WorkloadContext(["n1"], 1, "", {}, "", 1))
    world.faults.driver.recorded_calls = recorded_calls
    world.parts.clients.workers, world.parts.system.may_probe = [], may_probe
    world.parts.system.active_faults.observe.return_value = ["a lifted fault"]
    Observers(world.inputs, world.parts, world.faults, world.record, world.episodes, world.interpreter).observe(op)
    return [name for name, *_ in world.mock_calls]


def test_the_op_of_a_client_goes_to_each_part_in_order():
    assert list_calls(WRITE) == OF_EACH_OP


def test_a_lifted_fault_is_known_everywhere_before_the_phase_changes():
    assert list_calls(HEAL) == [
        *OF_EACH_OP,
        "faults.driver.triggers.observe",
        "parts.system.active_faults.observe",
        "parts.system.pending_failovers.note_lifted",
        "parts.system.health.note_lifted",
        "parts.restart.note_lifted",
        "inputs.application.recovery.note_fault",
        "parts.system.rejoins.begin",
        "parts.system.catch_up.note_lifted",
        "parts.sampler.request",
        "parts.phases.follow_heal",
        "record.observe",
    ]


def test_a_system_that_must_not_be_polled_gets_no_further_requests():
    assert not [name for name in list_calls(HEAL, may_probe=False) if "sampler" in name or "rejoins" in name]


def test_no_writes_are_sampled_while_system_calls_are_counted():
    assert "parts.sampler.pool.observe" not in list_calls(WRITE, recorded_calls=("fsync",))
