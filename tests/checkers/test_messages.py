"""Tests of the messages checker's metrics and limits."""

import pytest

from splitbrain.checkers.messages import format_metrics
from splitbrain.checkers.messages.checker import Messages, propagation_delays, quantiles
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History

MS = 10**6


def history(*calls):
    """Build a history from calls (f, value, result or None for a failure, node, start in ms, end in ms)."""
    ops = []
    for process, (f, value, answer, node, begin, end) in enumerate(calls):
        ops.append(Op(0, begin * MS, process, "invoke", f, value, node=node))
        ops.append(Op(0, end * MS, process, "fail" if answer is None else "ok", f, answer, node=node))
    ops.sort(key=lambda op: op.time)
    for index, op in enumerate(ops):
        op.index = index
    return History(ops)


SPREAD = history(
    ("add", 1, 1, "n1", 0, 10),
    ("add", 2, 2, "n1", 20, 30),
    ("add", 3, 3, "n1", 21, 31),
    ("read", None, [1], "n2", 40, 41),
    ("read", None, [2], "n2", 60, 61),  # 1 has gone for a while
    ("read", None, [1, 2], "n2", 80, 81),
    ("read", None, [1, 2, 3], "n1", 90, 91),
    ("add", 4, None, "n1", 92, 93),
)
TRAFFIC_EVENTS = [{"event": "messages", "servers": 24, "clients": 16, "nodes": 20, "lost": 2, "problems": [["n1", "no-message", 7]]}]


def test_propagation_delays_and_quantiles():
    done = [(call.invoke, call.completion) for call in SPREAD.calls() if call.outcome == "ok"]
    assert propagation_delays(done) == [50.0, 10.0]  # 3 is missing on n2 for ever: it is lost, not late
    assert quantiles([5, 1, 2, 3, 4]) == {"median": 3, "p95": 5, "p99": 5, "max": 5}


@pytest.mark.parametrize(
    ("limits", "broken"),
    [
        ({}, []),
        ({"messages_per_op": 3, "availability": 0.8, "spread_ms.max": 50}, []),
        ({"messages_per_op": 2.9}, ["messages_per_op"]),
        ({"availability": 1.0}, ["availability"]),
        ({"spread_ms.median": 49, "latency_ms.max": 9}, ["spread_ms.median", "latency_ms.max"]),
    ],
)
def test_limits_are_checked_and_other_metrics_are_shown(limits, broken):
    verdict = Messages(limits).check(SPREAD, CheckContext(events=TRAFFIC_EVENTS))
    assert [anomaly.kind for anomaly in verdict.anomalies] == broken and verdict.valid is (not broken)
    lines = "\n".join(format_metrics(verdict.facts, True))
    assert "88 % of 8 operations" in lines and "3.00 between nodes (24; 16 with clients; 2 lost)" in lines
    assert ("limit" in lines) == bool(limits)


def test_limit_on_an_unobserved_metric_gives_unknown():
    verdict = Messages({"spread_ms.max": 5}).check(history(("echo", "a", "a", "n1", 0, 1)), CheckContext(events=TRAFFIC_EVENTS))
    assert verdict.valid == "unknown" and "was not measured" in verdict.reason


def test_protocol_error_is_reported_with_its_count():
    bad_message = {"event": "bad-message", "node": "n1", "kind": "no-message", "says": "n1 wrote 'hello'"}
    verdict = Messages().check(SPREAD, CheckContext(events=[bad_message, *TRAFFIC_EVENTS]))
    assert verdict.valid is False and verdict.anomalies[0].message == "n1 wrote 'hello' (7 times in all)"


def test_partition_of_nodes_that_send_no_messages_is_noted():
    silent = [{**TRAFFIC_EVENTS[0], "nodes": 0}]
    verdict = Messages().check(SPREAD, CheckContext(events=silent, faults={"partition": {"possible": True}}))
    assert verdict.valid is True and "no message" in verdict.reason


def test_time_to_reach_all_nodes_says_that_it_leaves_out_missing_elements():
    missing = history(("add", 1, 1, "n1", 0, 1), ("add", 2, 2, "n1", 2, 3), ("read", None, [1], "n2", 10, 11))
    times, scope = format_metrics(Messages().check(missing, CheckContext()).facts, True)[-2:]
    assert times.startswith("until all nodes had it") and times.endswith("max 0 ms")
    assert scope.strip().startswith("elements that never reached every node are left out")
