"""The plots of report.html start at the load, label their lanes, describe operations, and stay small."""

import numpy as np
import pytest
from bokeh.models import ColumnDataSource, CustomJSHover

from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.history.history import History
from splitbrain.harness.report.page import plots
from splitbrain.harness.report.page.calls import Calls, assign_lanes, choose_described
from splitbrain.harness.report.page.op_text import describe_call
from splitbrain.harness.report.panel import RunData
from splitbrain.harness.store.results import combine_verdicts

S = 10**9


def build_history(calls, step=S, start=20 * S):
    """Build a history of consecutive operations, each given as (process, node, outcome)."""
    lines = [(process, type_, node) for process, node, outcome in calls for type_ in ("invoke", outcome)]
    value = {"key": "abcdef-x", "value": 1}
    return History([Op(i, start + i * step, process, type_, "write", value, None, node) for i, (process, type_, node) in enumerate(lines)])


def draw(history, anomalies=()):
    return plots.build_plots(Timeline(history), RunData(combine_verdicts("20260101T000000-x-abcdef", {}, "", [])), anomalies)


def read_tooltips(layout):
    return layout.select_one({"type": CustomJSHover}).args["texts"].data["bytes"].tobytes().decode().split("\n")


def test_axis_starts_at_the_first_operation():
    axis = draw(build_history([(0, "n1", "ok")] * 5)).children[0].x_range
    assert (axis.start, axis.end) == (pytest.approx(20, abs=0.1), pytest.approx(29, abs=0.1))


@pytest.mark.parametrize("step", [0, 1], ids=["no times", "a counter"])
def test_history_without_times_is_plotted_by_position(step):
    (plot,) = draw(build_history([(0, "n1", "ok")] * 5, step=step, start=0)).children
    assert plot.xaxis.axis_label == "position in the history" and plot.x_range.end == pytest.approx(9, abs=0.1)


def test_wall_clock_times_are_labelled_from_the_first_operation():
    axis = draw(build_history([(0, "n1", "ok")] * 5, start=1_790_000_000 * S)).children[-1].xaxis[0]
    assert (axis.axis_label, axis.formatter.args["origin"]) == ("seconds since the first operation", 1_790_000_000)


def test_sessions_start_side_by_side_if_only_their_own_order_is_known():
    history = build_history([(0, "n1", "ok"), (0, "n1", "ok"), (1, "n1", "ok")])
    history.header["order"] = "session"
    assert Calls(history).begin.tolist() == [0, 2, 0]


def test_process_continues_the_lane_of_one_that_ended_indeterminate_on_its_node():
    calls = [(1, "n2", "info"), (0, "n1", "ok"), (2, "n1", "ok"), (3, "n2", "ok"), (4, "n1", "ok"), (4, "n2", "ok")]
    lanes, rows = assign_lanes(Calls(build_history(calls)))
    assert [lane.format_label({"n2": "db"}) for lane in lanes] == ["p4", "n1 · p0", "n1 · p2", "db · p1+"]
    assert rows.tolist() == [3, 1, 2, 3, 0, 0]


def test_every_operation_of_a_small_run_has_a_tooltip_with_a_short_key():
    assert read_tooltips(draw(build_history([(0, "n1", "ok"), (1, "n2", "fail")]))) == [
        "write x 1\tok after 1,000.0 ms\t#0, process 0 on n1, at 20.000 s",
        "write x 1\tfailed after 1,000.0 ms\t#2, process 1 on n2, at 22.000 s",
    ]


def test_sample_has_the_cited_and_the_failed_operations():
    calls = Calls(build_history([(0, "n1", "fail" if number == 777 else "ok") for number in range(2000)]))
    chosen = choose_described(calls, [2 * 1234 + 1, 2 * 31], 100).tolist()
    assert len(chosen) <= 100 and {0, 31, 777, 1233, 1234, 1235, 1999} <= set(chosen)


@pytest.mark.costly
def test_data_in_the_page_does_not_grow_with_a_large_history(monkeypatch):
    for name, limit in (("MAX_UNMERGED_BARS", 50), ("MAX_DETAIL_BARS", 500), ("MAX_DESCRIBED", 100)):
        monkeypatch.setattr(plots, name, limit)
    layout = draw(build_history([(number % 3, "n1", "ok") for number in range(9000)]), [Anomaly("lost-write", "", [5000])])
    sources = [source.data for source in layout.select({"type": ColumnDataSource}) if "bytes" not in source.data]
    assert max(np.size(column) for data in sources for column in data.values()) <= plots.LINE_POINTS
    assert any("#5000, " in text for text in read_tooltips(layout))


@pytest.mark.parametrize(
    ("f", "asked", "outcome", "given", "lines"),
    [
        ("read", {"key": "x", "value": None}, "ok", {"key": "x", "value": 3}, ["read x → 3", "ok"]),
        ("read", {"key": "x", "value": None}, "ok", {"key": "x", "value": None}, ["read x → null", "ok"]),
        ("read", None, "info", None, ["read", "indeterminate"]),
        ("cas", [1, 2], "fail", [1, 2], ["cas [1, 2]", "failed"]),
        ("add", 2, "ok", 7, ["add 2 → 7", "ok"]),
        ("write", "a\tb\n", None, None, ["write a\\tb\\n", "never completed"]),
        (
            "txn",
            [["r", "x", None], ["append", "y", 5]],
            "ok",
            [["r", "x", list(range(1, 100))], ["append", "y", 5]],
            ["read x → [1, 2, …, 97, 98, 99] (99 elements)", "append y 5", "ok"],
        ),
        ("txn", [["r", "x", None], ["w", "y", 5]], "fail", None, ["read x → ?", "write y 5", "failed"]),
    ],
)
def test_operation_is_described_in_words(f, asked, outcome, given, lines):
    completion = Op(8, 0, 1, outcome, f, given) if outcome else None
    assert describe_call(Op(7, 0, 1, "invoke", f, asked), completion, timed=False) == [*lines, "#7, process 1"]


def test_password_in_an_error_is_masked():
    lines = describe_call(Op(0, 0, 1, "invoke", "read"), Op(1, 0, 1, "fail", "read", None, "no route to db://u:hunter2@h"), timed=False)
    assert lines[1].startswith("failed: no route to db://u:") and "hunter2" not in lines[1]


def link(sources, destinations):
    return [[a, b] for a in sources for b in destinations] + [[b, a] for a in sources for b in destinations]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("kind", "outcome", "value", "labels"),
    [
        ("partition", "ok", {"pairs": link(["n2"], ["n1", "n3"])}, ["n2 cut off from n1, n3", "n2 cut off", "n2"]),
        ("partition", "ok", {"pairs": link(["n1"], ["n2"])}, ["n1 cut off from n2", "n1 | n2"]),  # both still reach n3
        ("partition", "ok", {"pairs": [["n1", "n2"], ["n1", "n3"]]}, ["from n1 to n2, n3", "n1→n2, n3"]),
        ("partition", "info", {"pairs": link(["n2"], ["n1", "n3"])}, ["not verified"]),
        ("latency", "ok", {"pairs": link(["n1"], ["n2", "n3"])}, ["between n1 and n2, n3", "n1↔n2, n3"]),
        ("clock", "ok", {"nodes": ["n3"], "params": {"shape": "bump"}}, ["(bump) of n3", "n3"]),
    ],
)
def test_fault_bar_says_whom_the_fault_hit(kind, outcome, value, labels):
    lines = [(0, "invoke", "read", None), ("nemesis", "invoke", kind, None), ("nemesis", outcome, kind, value), (0, "ok", "read", 1)]
    history = History([Op(i, i * S, process, type_, f, given) for i, (process, type_, f, given) in enumerate(lines)])
    results = combine_verdicts("run", {}, "", [])
    results.tested = {"nodes": 3}
    layout = plots.build_plots(Timeline(history), RunData(results), ())
    assert layout.select_one({"name": "fault-labels"}).data["labels"] == ["\n".join(labels)]
