"""The load of the queue workloads keeps enqueuing when elements leave the queue without its knowledge."""

import pytest

from splitbrain.harness.core.generators import Context
from splitbrain.harness.core.op import FAIL, OK, Op
from splitbrain.workloads.total_queue import NOT_DELIVERED, _Load


def count_enqueues(acks, type_, error):
    """Return the enqueues among 1,000 operations whose dequeues all end like this."""
    load, context, count = _Load(1, 20, acks), Context(0, frozenset({0}), (0,), {0: 0}, 1), 0
    for _ in range(1000):
        op, load = load.op(context)
        count += op.f == "enqueue"
        load = load.update(context, Op(0, 0, 0, OK, op.f, op.value) if op.f == "enqueue" else Op(0, 0, 0, type_, op.f, None, error))
    return count


@pytest.mark.parametrize(("acks", "type_", "error"), [(False, OK, None), (True, FAIL, NOT_DELIVERED)])
def test_queue_that_turns_out_to_be_empty_is_filled_again(acks, type_, error):
    assert count_enqueues(acks, type_, error) > 400


def test_backlog_is_bounded_while_dequeues_fail():
    assert count_enqueues(True, FAIL, "connection refused") == 20
