"""What a short run with one fault needs for a verdict, and what it calls that fault."""

import pytest

from splitbrain.checkers.enough_ops import find_missing_ops
from splitbrain.harness.check.timeline.intervals import describe_fault_clause, fault_intervals, name_fault
from splitbrain.harness.core.records.conditions import DeclaredConditions
from splitbrain.harness.history.history import History
from tests.checkers.coverage_runs import Log, S, context


@pytest.mark.parametrize(
    ("kind", "nodes", "before", "after", "is_enough"),
    [
        ("kill", ["n1"], 40, 32, True),
        ("kill", ["n1"], 40, 19, False),
        ("kill", ["n1"], 19, 32, False),
        ("kill", ["n1", "n2"], 40, 32, False),
        ("clock", ["n1"], 40, 32, False),
    ],
)
def test_outage_of_all_servers_needs_successes_only_around_it(kind, nodes, before, after, is_enough):
    history = History(Log().client(5 * S, count=before).fault(kind, 11 * S, 19 * S).client(25 * S, count=after).ops)
    run = context(nodes=nodes, faults={kind: {"possible": True}})
    gaps = list(find_missing_ops(history, run, DeclaredConditions(), fault_intervals(history)))
    assert (not gaps) is is_enough


def make_fault(kind, **value):
    (fault,) = fault_intervals(History(Log().fault(kind, S, 2 * S).ops))
    return fault._replace(value={**fault.value, **value})


@pytest.mark.parametrize(("reported", "named"), [("16.1", "16.1"), ("15.4", "db:next"), ("", "db:next")])
def test_upgrade_names_the_new_version_or_else_the_image(reported, named):
    fault = make_fault("upgrade", params={"image": "db:next"}, evidence={"nodes": {"n1": {"before": "15.4", "says": reported}}})
    assert named in name_fault(fault, 1)


def test_power_is_called_a_power_cut():
    assert "power cut" in make_fault("power").text()
    assert "power cut" in describe_fault_clause(make_fault("power", nodes=[]), 1, ())
