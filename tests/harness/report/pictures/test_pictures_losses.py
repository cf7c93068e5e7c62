"""The picture of lost writes places acknowledgements, faults, primaries and the loss on one axis. Other findings get a timeline."""

import random

import pytest

from splitbrain.checkers.set_full import SetFull
from splitbrain.checkers.total_queue import TotalQueue
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.pictures import read_picture_css
from splitbrain.harness.report.pictures.op_text import format_operation
from splitbrain.harness.store.results import combine_verdicts
from testkit.checkers import special_purpose
from testkit.pictures import check, draw, make_history, read_text, read_texts, run_in_turn, select

SECOND = 1_000_000_000
KEPT = list(range(10, 16))
PRIMARIES = [
    {"event": "primary-changed", "time": time * SECOND, "primaries": nodes}
    for time, nodes in ((1, ["n1"]), (17, ["n1", "n2"]), (21, ["n2"]))
]


def make_lossy_history(step_ns=SECOND):
    """Return a history in which n1 acknowledges two adds during a partition, a read shows them, and the final read does not."""
    return make_history(
        *((*row, "n1") for row in run_in_turn(*((0, "add", element, element) for element in KEPT))),
        ("nemesis", "invoke", "partition", {}),
        ("nemesis", "ok", "partition", {"pairs": [["n1", "n2"], ["n2", "n1"]]}),
        *((*row, "n1") for row in run_in_turn((0, "add", 1, 1), (0, "add", 2, 2), (0, "read", None, [1, 2, *KEPT]))),
        ("nemesis", "invoke", "heal", {"of": 12}),
        ("nemesis", "ok", "heal", {"of": 12}),
        *((*row, "n2") for row in run_in_turn((1, "read", None, KEPT))),
        step_ns=step_ns,
    )


def read_rows(picture):
    """Return each row's sentence, with the left and right end of its first mark in percent."""
    rows = {}
    for row in select(picture, "sb-row")[1:]:
        mark = {name: float(value.rstrip("%")) for name, value in select(row, "sb-mark")[0].attrib.items() if name != "class"}
        rows[row[0].text] = (mark["x"], mark["x"] + mark["width"]) if "x" in mark else (mark["cx"], mark["cx"])
    return rows


def test_lost_writes_are_shown_with_their_faults_and_primaries_on_one_axis():
    history = make_lossy_history()
    results = check(SetFull(), history)
    results.nodes = {"n1": "db<1>"}
    rows = read_rows(draw(results.anomalies[0], history, results, PRIMARIES))
    seconds = {
        "Acknowledged between 15.0 and 17.0 s to clients of db<1>": (15, 17),
        "Still returned by a read at 18.0 s": (18, 18),
        "If they vanished at once, it was between 18.0 and 23.0 s": (18, 23),
        "partition between db<1> and n2 (12.0 to 21.0 s)": (None, 21),
        "db<1> reported itself as primary from 1.0 s to 21.0 s": (None, 21),
        "n2 reported itself as primary from 17.0 s": (17, None),
        "add 1 (process 0 on db<1>, at 15.0 s)": (14, 15),
        "read → 6 elements, without 1 (process 1 on n2, at 23.0 s)": (22, 23),
    }
    assert list(rows) == list(seconds)
    at_15, at_17 = next(iter(rows.values()))
    for text, times in seconds.items():
        expected = [edge if time is None else at_15 + (time - 15) * (at_17 - at_15) / 2 for time, edge in zip(times, (0, 100), strict=True)]
        assert list(rows[text]) == pytest.approx(expected, abs=0.1), text


def test_history_without_times_has_op_numbers_as_its_axis():
    history = make_lossy_history(step_ns=0)
    results = check(SetFull(), history)
    picture = draw(results.anomalies[0], history, results)
    assert "Acknowledged between ops #15 and #17 to clients of n1" in read_rows(picture) and " s" not in read_texts(picture, "sb-axis")[0]
    assert read_texts(picture, "sb-section") == ["2 lost writes", "Faults", "One lost write"]


def test_elements_missing_from_a_queue_share_a_row():
    history = make_history(*run_in_turn(*((0, "enqueue", i, i) for i in range(6)), (1, "drain", None, [])), step_ns=SECOND)
    results = check(TotalQueue(), history)
    anomaly = results.anomalies[0]
    anomaly.ops = list(range(14))  # as if indeterminate dequeues had made one finding of all elements
    assert list(read_rows(draw(anomaly, history, results))) == [
        "enqueue 0 (process 0, at 1.0 s) and 5 more, acknowledged between 1.0 and 11.0 s",
        "drain found the queue empty, with acknowledged elements missing (process 1, at 13.0 s)",
    ]


def test_losses_follow_the_first_finding_if_none_is_a_lost_write():
    history = make_lossy_history()
    results = check(SetFull(), history)
    results.anomalies = [Anomaly("custom", "first", [14, 15]), Anomaly("custom", "second", [16, 17])]
    figures = [[figure.get("class") for figure in draw(anomaly, history, results)] for anomaly in results.anomalies]
    assert figures == [["sb-picture sb-timeline", "sb-picture sb-losses"], ["sb-picture sb-timeline"]]


def test_any_finding_has_a_timeline_with_errors_and_open_ends():
    history = make_history((0, "invoke", "pay", 5), (1, "invoke", "pay", 6), (0, "fail", "pay", 5), (1, "info", "pay", 6))
    history.ops[3].error = "<timeout>"
    results = check(SetFull(), make_history())
    results.meanings = {"custom": ""}
    picture = draw(Anomaly("custom", "", [0, 1, 2, 3], witness={"element": {"a": 1}, "lists": 3, "txns": [7]}), history, results)
    assert read_texts(picture, "sb-op") == ["pay 5 (failed)", "pay 6 (indeterminate)"]
    assert read_texts(picture, "sb-open") == ["pay 6 (indeterminate)"] and "(#1). Error: <timeout>" in read_text(picture)
    assert len(draw(Anomaly("custom", "no operations"), history, results)) == 0


@pytest.mark.costly_after(13)
@pytest.mark.parametrize("name", [*special_purpose.CASES, "set_full"])
def test_every_finding_of_random_histories_that_cites_operations_has_a_picture(name):
    oracle, drawn = special_purpose.case(name), 0
    for seed in range(60):
        history, context, *options = oracle.random_history(random.Random(seed))
        checker = oracle.CHECKER(**options[0]) if options else SetFull()
        results = combine_verdicts("history.jsonl", {name: checker.check(history, context)}, context.expected, [])
        for anomaly in results.anomalies:
            picture = draw(anomaly, history, results)
            assert select(picture, "sb-op") or select(picture, "sb-mark") or select(picture, "sb-txn") or not anomaly.ops, anomaly
            drawn += len(picture)
    assert drawn or name == "replicas"  # its findings are about dumps, not operations


@pytest.mark.parametrize(
    ("f", "argument", "result", "text"),
    [
        ("write", {"key": "x", "value": 7}, {"key": "x", "value": 7}, "write x 7"),
        ("read", {"key": "x", "value": None}, {"key": "x", "value": None}, "read x → null"),
        ("dequeue", None, 3, "dequeue → 3"),
        ("acquire", None, None, "acquire"),
        ("add", 1, True, "add 1 → true"),
        ("txn", [["r", "x", None], ["w", "y", 2]], [["r", "x", 1], ["w", "y", 2]], "read x → 1; write y 2"),
    ],
)
def test_operation_is_one_readable_line(f, argument, result, text):
    assert format_operation(Op(0, 0, 0, "invoke", f, argument), Op(1, 0, 0, "ok", f, result)) == text


def test_style_sheet_loads_nothing_and_has_dark_colours():
    css = read_picture_css()
    assert "prefers-color-scheme: dark" in css and "url(" not in css and "@import" not in css and "</" not in css
