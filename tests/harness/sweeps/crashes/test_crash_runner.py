"""A crash whose fault did nothing is not counted, and a node that exits by itself needs no fault."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.core.nemesis.fault import Outcome
from splitbrain.harness.store.crashes import NOT_INJECTED, Crash
from splitbrain.harness.sweeps.crashes.outcome import is_missed_as
from splitbrain.harness.sweeps.crashes.runner import CrashOutcome, CrashRunner


def returning(value):
    async def call(*_, **__):
        return value

    return call


def make_runner(injection):
    """Return a runner whose node runs, whose data is intact, and whose faults have this outcome."""
    runner = object.__new__(CrashRunner)
    runner.node, runner.cluster, runner.plane = "n1", SimpleNamespace(status=returning(SimpleNamespace(running=True))), None
    runner.session = SimpleNamespace(load=returning(None), record=lambda *_: 0, ops=[])
    runner._record_injection, runner._restart = returning(injection), returning(True)
    runner._read_and_check = returning(SimpleNamespace(valid=True))
    return runner


@pytest.mark.parametrize(
    ("injection", "missed"),
    [
        (Outcome("failed", "it still runs", {"nodes": {"n1": {"pids": [7]}}}), NOT_INJECTED.with_detail("it still runs")),
        (Outcome("skipped", "not supported"), NOT_INJECTED.with_detail("not supported")),
        (Outcome("skipped", "it is down", {"nodes": {"n1": {"pids": []}}}), None),
    ],
)
async def test_second_crash_that_fails_is_a_miss_unless_the_node_had_exited(injection, missed):
    outcome = CrashOutcome()
    await make_runner(injection).check_again(outcome)
    assert outcome.missed == missed


@pytest.mark.parametrize("call_failed", [False, True])
async def test_error_that_the_node_never_got_is_a_miss(call_failed):
    runner = make_runner(Outcome("injected"))
    fault = SimpleNamespace(heal=returning(Outcome("healed", evidence={"call_failed": call_failed})))
    runner._active, runner._stopped, runner._first_event, runner.session.acknowledged = [(0, fault)], "", 0, 1
    runner._provoke, runner._check_writes, runner.archive = returning(""), returning(None), None
    runner.watch = SimpleNamespace(mark=int, list_calls=returning([]), beginnings=[], kinds=[])
    runner.sync_disks = returning(None)
    runner._restart = lambda is_first=False: runner._heal_all()
    outcome = await runner.try_crash(Crash(fault="eio", then="lost"))
    assert is_missed_as(outcome.missed, NOT_INJECTED) is not call_failed
