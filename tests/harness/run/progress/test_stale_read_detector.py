"""The live stale-read detector has no false alarms: the checkers confirm whatever it reports."""

import random

import pytest

from splitbrain.checkers.registers import LinearizableRegister
from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.run.progress.stale_read_detector import MAX_KEYS, MAX_VALUES, StaleReadDetector


def random_history(rng, grows):
    """Return a history of two sets (if `grows`) or two registers, in which reads sometimes return an older state."""
    ops, open_, states, number = [], {}, {"a": [()], "b": [()]}, 0
    for _ in range(rng.randrange(4, 60)):
        process = rng.randrange(3)
        if process in open_:
            f, key, value = open_.pop(process)
            outcome = rng.choice(["ok", "ok", "ok", "fail", "info"])
            if f != "read" and outcome != "fail":
                states[key].append((*states[key][-1], value))
            if f == "read":
                seen = states[key][-1 if rng.random() < 0.8 else rng.randrange(len(states[key]))]
                value = list(seen) if grows else seen[-1] if seen else None
            ops.append((process, outcome, f, {"key": key, "value": value if outcome == "ok" or f != "read" else None}))
            continue
        f, number = rng.choice(["read", "add" if grows else "write"]), number + 1
        open_[process] = (f, key := rng.choice("ab"), number)
        ops.append((process, "invoke", f, {"key": key, "value": None if f == "read" else number}))
    return [Op(index, index, *op) for index, op in enumerate(ops)]


@pytest.mark.costly
@pytest.mark.parametrize(("grows", "checker"), [(False, LinearizableRegister), (True, SetFull)])
def test_every_detected_stale_read_is_confirmed_by_the_checker(grows, checker):
    rng, found = random.Random(3), 0
    for _ in range(600):
        ops, suspicion = random_history(rng, grows), StaleReadDetector()
        for op in ops:
            suspicion.observe(op)
        if suspicion.first:
            found += 1
            assert checker().check(History(ops), CheckContext("linearizable")).valid is False, (suspicion.first, ops)
    assert found > 50


def test_key_is_ignored_after_an_unsupported_operation():
    suspicion = StaleReadDetector()
    rows = [
        ("invoke", "write", 1),
        ("ok", "write", 1),
        ("invoke", "cas", [1, 2]),
        ("ok", "cas", [1, 2]),
        ("invoke", "read", None),
        ("ok", "read", None),
    ]
    for index, (type_, f, value) in enumerate(rows):
        suspicion.observe(Op(index, index, 0, type_, f, value))
    assert not suspicion.first


def test_an_operation_may_have_a_key_and_no_value():
    suspicion, index = StaleReadDetector(), 0
    for f, asked, given in (("delete", {}, {}), ("write", {"value": 1}, {"value": 1}), ("read", {}, {"value": None})):
        for kind, value in (("invoke", asked), ("ok", given)):
            suspicion.observe(Op(index, index, 0, kind, f, {"key": "a", **value}))
            index += 1
    assert "returned None" in suspicion.first


def test_long_runs_keep_only_the_latest_keys_and_values():
    suspicion, index = StaleReadDetector(), 0

    def done(f, key, value):
        nonlocal index
        for kind in ("invoke", "ok"):
            suspicion.observe(Op(index, index, 0, kind, f, {"key": key, "value": None if (f, kind) == ("read", "invoke") else value}))
            index += 1

    for number in range(3 * MAX_VALUES):
        done("write", "long-lived", number)
        done("write", f"short-lived {number}", number)
    assert len(suspicion._keys) <= MAX_KEYS
    assert max(len(watched.done) for watched in suspicion._keys.values()) <= MAX_VALUES
    done("read", "long-lived", 7)  # so old that nothing is known of it
    assert not suspicion.first
    done("read", "long-lived", 3 * MAX_VALUES - 2)
    assert "had been overwritten" in suspicion.first
