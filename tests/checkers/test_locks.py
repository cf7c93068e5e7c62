"""Lock violations are explained in terms of acquires, and the operations that the message names are a contradiction by themselves."""

import json
import random

import pytest

from splitbrain.checkers.objects import Linearizable, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from splitbrain.harness.report.explain import explain_anomaly
from testkit.checkers import oracle_objects as oracle


def history(*rows):
    """Build a history of lock k from rows (start in s, end in s, process, f, result)."""
    events = [(when, row, at) for row in rows for at, when in enumerate(row[:2])]
    ops = []
    for when, (_, _, process, f, answer), at in sorted(events, key=lambda event: event[0]):
        value = {"key": "k", "value": answer if at else None}
        ops.append(Op(len(ops), round(when * 1e9), process, "ok" if at else "invoke", f, value))
    return History(ops)


def check_lock(model, *rows, **settings):
    recorded = history(*rows)
    verdict = Linearizable(model, **settings).check(recorded, CheckContext(expected="linearizable"))
    [anomaly] = verdict.anomalies
    assert verify_witness(recorded, anomaly)
    return anomaly, recorded


QUIET = [(t / 10, t / 10 + 0.05, 5, "acquire", False) for t in range(13, 23)]  # the lock works for a while


def test_lease_message_names_both_acquires_and_their_releases():
    holds = [(1.2 + t / 10, 1.24 + t / 10, 3, "holds", True) for t in range(10)]
    last = [
        (2.4, 2.45, 5, "acquire", True),
        (2.5, 2.55, 3, "holds", True),
        (2.6, 2.65, 3, "release", None),
        (2.7, 2.75, 5, "release", None),
    ]
    anomaly, recorded = check_lock("lease", (1.0, 1.1, 3, "acquire", True), *holds, *QUIET, *last)
    assert anomaly.message == (
        "process 3 acquired lock k at 1.100 s (#0) and still held it when process 5 acquired it at 2.450 s (#42): "
        "process 3 was told that it held it at 2.550 s (#44)."
    )
    assert {0, 1, 42, 43, 44, 45, 46, 47, 48, 49} <= {*anomaly.ops}  # both acquires, and the releases
    text = explain_anomaly(anomaly, recorded)
    assert "acquire k: true" in text and text.count("acquire") >= 4


def test_concurrent_lease_acquires_are_explained_by_later_uses():
    rows = [(1.0, 1.2, 3, "acquire", True), (1.1, 1.3, 5, "acquire", True), (1.4, 1.45, 5, "holds", True), (1.5, 1.55, 3, "use", 7)]
    assert check_lock("lease", *rows)[0].message == (
        "process 3 acquired lock k at 1.200 s (#0), and process 5 at 1.300 s (#1); then both held it at once: "
        "one used the protected resource at 1.550 s (#6), the other at 1.450 s (#4)."
    )


def test_paused_holder_and_its_successor_are_named_by_their_acquires():
    rows = [(1.0, 1.1, 3, "acquire", True), (1.2, 3.0, 3, "use", 10), (2.0, 2.1, 5, "acquire", True), (2.2, 2.3, 5, "use", 10)]
    assert check_lock("lease", *rows)[0].message == (
        "process 3 acquired lock k at 1.100 s (#0), and had not released it when process 5 got it at 2.100 s (#3), "
        "so the first lease had expired or the lock was granted twice; "
        "both incremented the protected counter to 10, at 2.300 s (#5) and 3.000 s (#2): one update was lost."
    )


def test_mutex_message_names_the_releases():
    rows = [(1.0, 1.1, 3, "acquire", None), *QUIET, (2.4, 2.45, 5, "acquire", None), (2.6, 2.7, 3, "release", None)]
    anomaly, _ = check_lock("mutex", *rows)
    assert anomaly.message == (
        "process 3 acquired lock k at 1.100 s (#0) and still held it when process 5 acquired it at 2.450 s (#22); "
        "process 3 released it at 2.700 s (#24)."
    )
    assert check_lock("mutex", *rows[:-1])[0].message.endswith("process 3 had not released it.")
    assert "still held it when process 5" in check_lock("mutex", *rows, holder="anyone")[0].message
    again = [(1.0, 1.1, 3, "acquire", None), (1.2, 1.3, 3, "acquire", None)]
    assert check_lock("mutex", *again)[0].message.endswith(
        "and again at 1.300 s (#2) without having released it; a mutex is not re-entrant."
    )


def test_messages_for_fencing_tokens_lost_updates_and_permits():
    fenced = [(1.0, 1.1, 3, "acquire", 7), (1.2, 1.3, 3, "release", None), (1.4, 1.5, 5, "acquire", 7)]
    assert check_lock("fenced-mutex", *fenced)[0].message == (
        "process 3 acquired lock k with token 7 at 1.100 s (#0), and process 5 with token 7 at 1.500 s (#4): tokens must be unique."
    )
    fenced[2] = (*fenced[2][:4], 6)
    assert check_lock("fenced-mutex", *fenced)[0].message.endswith(
        "and process 5 with token 6 at 1.500 s (#4): a later token must be greater."
    )
    used = [(1.0, 1.1, 3, "acquire", True), (1.2, 1.3, 3, "use", 4), (1.4, 1.5, 3, "use", 4)]
    assert (
        "gave process 3 number 4 at 1.300 s (#2), and process 3 the same number at 1.500 s (#4): an update was lost"
        in check_lock("lease", *used)[0].message
    )
    permits = [(1.0 + n, 1.1 + n, n, "acquire", None) for n in range(3)]
    assert check_lock("semaphore", *permits, permits=2)[0].message == (
        "semaphore k has 2 permits, but 3 were held at once: acquired by process 0 at 1.100 s (#0), process 1 at 2.100 s (#2), "
        "process 2 at 3.100 s (#4)."
    )
    late = [(1.0, 1.1, 3, "acquire", True), (1.2, 1.3, 3, "release", None), (1.4, 1.5, 3, "holds", True)]
    assert "released it at 1.300 s (#2), and still was told that it held it at 1.500 s (#4)" in check_lock("lease", *late)[0].message
    assert check_lock("lease", *late[2:])[0].message == "process 3 was told that it held lock k at 1.500 s (#0), and had never acquired it."


# minimum share that gets a lock message
LOCKS = {"mutex": 0.95, "anyones-mutex": 0.75, "fenced-mutex": 0.95, "lease": 0.95, "permits": 0.7}


@pytest.mark.costly
@pytest.mark.parametrize("name", LOCKS)
def test_the_named_operations_alone_have_no_order(name, sample):
    thing, model, settings = oracle.ORACLE_OBJECTS[name]
    plain = invalid = 0
    for seed in range(sample(600, quick=150)):
        recorded = oracle.random_history(random.Random(f"lock {name} {seed}"), name)
        for anomaly in Linearizable(model, **settings).check(recorded, CheckContext(expected="linearizable")).anomalies:
            invalid += 1
            if (named := anomaly.witness.get("named")) is None:
                continue
            plain += 1
            alone = [op for op in oracle.operations(recorded) if op.call in named]
            assert len(alone) == len({*named}) and not oracle.linearizable(alone, thing), (seed, anomaly.message, json.dumps(named))
            assert {*named} <= {*anomaly.ops}
    assert invalid > sample(100, quick=25) and plain >= LOCKS[name] * invalid, (plain, invalid)
