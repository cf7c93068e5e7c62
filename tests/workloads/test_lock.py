"""The lock workload in simulated time, against a leased lock that is either correct or allows two holders."""

import random

import msgspec
import pytest

from splitbrain.checkers.objects import Linearizable
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.generators import limit
from splitbrain.harness.core.generators.simulate import simulate
from splitbrain.harness.core.op import FAIL, INFO, OK, Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.history.history import History
from splitbrain.workloads.lock import MAX_CRASHES, LockWorkload

LEASE_NS = 100


class Locks:
    """A fake lock service. Each lock expires after LEASE_NS, but its holder believes that it holds it for `late_ns` longer."""

    def __init__(self, late_ns, crash=0.0):
        self.rng, self.late_ns, self.crash = random.Random(3), late_ns, crash
        self.held, self.mine, self.numbers = {}, {}, {}

    def __call__(self, op):
        key, now = op.value["key"], op.time + 10
        if self.rng.random() < self.crash:
            return msgspec.structs.replace(op, type=INFO, time=now)
        believes = now < self.mine.get((key, op.process), 0) + self.late_ns
        type_, value = OK, None
        if op.f == "acquire":
            value = now >= self.held.get(key, 0)
            if value:
                self.held[key] = self.mine[key, op.process] = now + LEASE_NS
        elif op.f == "holds":
            value = believes
        elif op.f == "release":
            if self.mine.pop((key, op.process), 0) == self.held.get(key):
                self.held[key] = 0
        elif believes:
            value = self.numbers[key] = self.numbers.get(key, 0) + 1
        else:
            type_ = FAIL
        return msgspec.structs.replace(op, type=type_, time=now, value={"key": key, "value": value})


def simulate_and_check(locks, use, ops=1500):
    workload = LockWorkload(WorkloadContext(("n1", "n2", "n3"), 7, "run1-", {"use": use}, "linearizable", 7))
    (spec,) = workload.judges()
    history = History(simulate(limit(ops, workload.load()), locks, 7))
    return history, Linearizable(**spec.options).check(history, CheckContext(expected="linearizable"))


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("use", [False, True])
@pytest.mark.parametrize(("late_ns", "valid"), [(0, True), (40, False)])
def test_a_holder_that_stops_too_late_is_found(use, late_ns, valid):
    history, verdict = simulate_and_check(Locks(late_ns), use)
    assert verdict.valid is valid, verdict
    asked = {op.f for op in history.ops if op.type == "invoke"}
    assert asked == {"acquire", "release", "use" if use else "holds"}


@pytest.mark.costly
def test_only_holders_use_a_lock_and_a_lock_with_many_crashes_is_retired():
    history, verdict = simulate_and_check(Locks(0, crash=0.1), use=True)
    assert verdict.valid is True
    got, crashed = set(), {}
    for op in history.ops:
        key = op.value["key"]
        if op.type == "invoke":
            assert op.f == "acquire" or (op.process, key) in got
            assert crashed.get(key, 0) < MAX_CRASHES
        elif op.type == OK and op.f == "acquire" and op.value["value"]:
            got.add((op.process, key))
        elif op.type == INFO:
            crashed[key] = crashed.get(key, 0) + 1
    assert max(crashed.values()) >= MAX_CRASHES


def test_holds_answering_false_is_a_failed_operation():
    workload = LockWorkload(WorkloadContext(("n1",), 1, "run1-", {}, "linearizable", 7))
    asked = Op(0, 0, 0, "invoke", "holds", {"key": "l", "value": None})
    assert [workload.complete(asked, answer)[0] for answer in (True, False)] == [OK, FAIL]
    assert {require.f for require in workload.requires()} == {"acquire", "holds"}
