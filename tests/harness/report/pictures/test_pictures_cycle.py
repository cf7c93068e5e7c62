"""The picture of a cycle connects the very operations that force each edge, for every checker that finds cycles."""

import random
import re
from collections import Counter

import pytest

from splitbrain.checkers.list_append import ListAppend
from splitbrain.checkers.log import Log
from splitbrain.checkers.rw_register import RwRegister
from splitbrain.checkers.serial import Serial
from splitbrain.checkers.weak_isolation import WeakIsolation
from splitbrain.harness.report.cycle_picture import format_dot, list_drawings
from splitbrain.harness.report.pictures.dependencies import derive_cycle, read_dependency, read_transactions
from splitbrain.harness.report.pictures.op_text import format_value
from testkit.checkers import oracle_list_append, oracle_log, oracle_rw_register, oracle_serial, oracle_weak_isolation
from testkit.harness.stored_runs import HOSTILE_TEXT
from testkit.pictures import check, draw, make_history, read_text, read_texts, run_in_turn, select


def run_at_once(*txns):
    """Return the rows of committed transactions that all overlap."""
    return [(process, type_, "txn", txn) for type_ in ("invoke", "ok") for process, txn in enumerate(txns)]


def draw_type(checker, history, type_, expected="serializable", **options):
    results = check(checker, history, expected, **options)
    return draw(next(anomaly for anomaly in results.anomalies if anomaly.type == type_), history, results)


def read_arrows(svg):
    """Return, for each arrow, the texts of the highlighted rows at which it starts and ends; None for a box's heading."""
    rows = [(float(row[0].get("y")), float(row[0].get("height")), read_text(row)) for row in select(svg, "sb-marked")]
    arrows = []
    for edge in select(svg, "sb-edge"):
        start, end = float(edge.find("circle").get("cy")), float(re.match(r"M\S+ ([\d.]+)", select(edge, "sb-tip", "path")[0].get("d"))[1])
        arrows.append(tuple(next((text for top, height, text in rows if top < y < top + height), None) for y in (start, end)))
    return arrows


def test_write_skew_has_labelled_arrows_between_its_operations():
    rows = run_at_once([["r", "x", []], ["append", "y", 1]], [["r", "y", []], ["append", "x", 2]])
    history = make_history(*((*row, "n2") for row in rows), *run_in_turn((2, "txn", *[[["r", "x", [2]], ["r", "y", [1]]]] * 2)))
    picture = draw_type(ListAppend(), history, "G2-item")
    assert read_arrows(picture) == [("read x → []", "append x 2"), ("read y → []", "append y 1")]
    labels = [[text.text for text in edge.findall("text")] for edge in select(picture, "sb-edge")]
    assert labels == [["read-write (rw)", "key x: T1 did not see T2's 2"], ["read-write (rw)", "key y: T2 did not see T1's 1"]]
    assert read_texts(picture, "sb-txn")[0].startswith("T1 process 0 on n2#0–#2, 0.000–0.002 s")


def test_real_time_edge_connects_whole_transactions():
    txns = [["append", "x", 1]], [["r", "x", []]], [["r", "x", [1]]]
    history = make_history(*run_in_turn(*((process, "txn", txn, txn) for process, txn in enumerate(txns))))
    picture = draw_type(ListAppend(), history, "G-single-item-realtime", "strict-serializable")
    assert set(read_arrows(picture)) == {(None, None), ("read x → []", "append x 1")}
    assert re.search(r"real timeT\d completed before T\d began", read_text(picture))


def test_cycle_of_twelve_long_transactions_keeps_the_operations_that_matter():
    padding = [[["r", f"other{i}", []] for i in range(count)] for count in (30, 20)]
    txns = [[*padding[0], ["r", i, []], *padding[1], ["append", (i + 1) % 12, 1]] for i in range(12)]
    final = [["r", i, [1]] for i in range(12)]
    picture = draw_type(ListAppend(), make_history(*run_at_once(*txns), *run_in_turn((12, "txn", final, final))), "G2-item")
    assert sorted(read_arrows(picture)) == sorted((f"read {i} → []", f"append {i} 1") for i in range(12))
    assert all(re.search(r"… 30 moreread \d+ → \[\]… 20 moreappend \d+ 1$", box) for box in read_texts(picture, "sb-txn"))


def test_long_list_is_shortened_around_the_elements_that_matter():
    assert format_value(list(range(14))) == "[…, 12, 13]" and format_value([1, 2, 3]) == "[1, 2, 3]"
    assert format_value(list(range(100)), [0, 50]) == "[0, …, 49, 50, …, 98, 99]"


def test_interleaved_appends_are_connected_in_the_order_that_was_read():
    final = [["r", "x", [1, 2, 3]]]
    rows = run_at_once([["append", "x", 1], ["append", "x", 3]], [["append", "x", 2]])
    history = make_history(*rows, *run_in_turn((2, "txn", final, final)))
    results = check(ListAppend(), history, "serializable")
    for anomaly in (anomaly for anomaly in results.anomalies if anomaly.type == "G0"):
        picture = draw(anomaly, history, results)
        assert set(read_arrows(picture)) == {("append x 1", "append x 2"), ("append x 2", "append x 3")}
        assert "(read #5 returned [1, 2, 3])" in read_text(picture)
    assert "G0" in results.counts


@pytest.mark.parametrize(
    ("checker", "f", "read", "arrows"),
    [
        (ListAppend(), "append", [], [("read x → []", "append x 2"), ("read x → []", "append x 1")]),
        (RwRegister(), "w", None, [("read x → null", "write x 2"), ("read x → null", "write x 1")]),
    ],
)
def test_lost_update_is_drawn_as_the_cycle_that_it_implies(checker, f, read, arrows):
    history = make_history(*run_at_once(*([["r", "x", read], [f, "x", value]] for value in (1, 2))))
    assert read_arrows(draw_type(checker, history, "lost-update")) == arrows


def test_each_case_of_an_open_write_order_names_the_order_that_it_draws():
    txns = [["w", "x", 1], ["w", "y", 1]], [["w", "x", 2], ["w", "y", 2]], [["r", "x", 1], ["r", "y", 2]]
    history = make_history(*run_at_once(*txns))
    results = check(Serial(), history, "serializable")
    cases = draw(results.anomalies[0], history, results).iter("details")
    (case,) = (case for case in cases if "write-read" not in read_text(case))  # the cycle of the two writers alone
    values = {box[:2]: re.search(r"write x (\d)", box)[1] for box in read_texts(case, "sb-txn")}
    assumed = []
    for one, key, order, other in re.findall(r"(T\d) wrote (\w) (before|after) (T\d)", case.findtext("summary")):
        first, second = (one, other) if order == "before" else (other, one)
        assumed.append((f"write {key} {values[first]}", f"write {key} {values[second]}"))
    assert sorted(assumed) == sorted(read_arrows(case))


def test_anomaly_without_a_cycle_highlights_the_operations_on_its_key():
    read = [["r", "y", []], ["r", "x", [1]]]
    history = make_history(
        (0, "invoke", "txn", [["append", "x", 1]]), (0, "fail", "txn", [["append", "x", 1]]), *run_in_turn((1, "txn", read, read))
    )
    picture = draw_type(ListAppend(), history, "G1a")
    assert sorted(read_texts(picture, "sb-marked")) == ["append x 1", "read x → [1]"] and "process 0, failed" in read_text(picture)


def test_keys_are_escaped_and_lose_the_prefix_of_the_run():
    x, y = f"abcdef-x{HOSTILE_TEXT}", "abcdef-y<b>"
    history = make_history(*run_at_once([["r", x, None], ["w", y, "</svg>"]], [["r", y, None], ["w", x, 2]]))
    picture = draw_type(RwRegister(), history, "G2-item", path="20260101T000000-db-abcdef")
    assert {element.tag for element in picture.iter()}.isdisjoint({"script", "img", "b"})
    assert 'write y<b> "</svg>"' in read_texts(picture, "sb-marked") and "abcdef" not in read_text(picture)


def assert_ends_force_the_edge(edge, dependency, txns):
    """Compare the two micro-operations of an edge with the definition of its kind."""
    if edge["kind"] not in ("ww", "wr", "rw"):
        return
    if edge["from"] not in txns:  # the initial state, in which every key is null
        assert dependency.rows[0] is None and txns[edge["to"]].steps[dependency.rows[1]] == ["r", edge["key"], None]
        return
    (f, key, value), (g, other_key, other) = (txns[edge[end]].steps[row] for end, row in zip(("from", "to"), dependency.rows, strict=True))
    assert key == other_key == edge["key"] and "".join("r" if name == "r" else "w" for name in (f, g)) == edge["kind"]
    if edge["kind"] == "wr":
        assert value in other if f == "append" else value == other
    elif edge["kind"] == "rw" and g == "append":
        assert ("did not see" in dependency.label) == (other not in (value or []))
        assert other not in (value or []) or value.index(value[-1]) < value.index(other)
    elif "before" in edge:
        assert (value, other) == (edge["before"], edge["value"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("checker", "oracle", "expected", "kinds"),
    [
        (ListAppend(), oracle_list_append, "strict-serializable", {"ww", "wr", "rw", "realtime", "process"}),
        (RwRegister(), oracle_rw_register, "strict-serializable", {"ww", "wr", "rw", "realtime", "process", "demand"}),
        (Serial(), oracle_serial, "serializable", {"ww", "wr", "rw"}),
        (WeakIsolation(), oracle_weak_isolation, "causal", {"wr", "session", "forced", "first"}),
    ],
    ids=["list-append", "rw-register", "serial", "weak-isolation"],
)
def test_every_edge_of_random_histories_connects_the_right_operations(checker, oracle, expected, kinds):
    seen = Counter()
    for seed in range(200):
        history = oracle.random_history(random.Random(seed))
        results = check(checker, history, expected)
        for anomaly in results.anomalies:
            picture, txns = draw(anomaly, history, results), read_transactions(anomaly)
            assert select(picture, "sb-txn")
            cycles = [drawing.edges for drawing in list_drawings(anomaly)]
            assert format_dot([anomaly]).count("digraph") == len(cycles)
            cycles = cycles or list(filter(None, [derive_cycle(anomaly, txns)]))
            assert len(select(picture, "sb-columns")) == min(len(cycles), 12)
            for cycle, column in zip(cycles, select(picture, "sb-columns"), strict=False):
                assert [edge["to"] for edge in cycle] == [edge["from"] for edge in [*cycle[1:], cycle[0]]]
                for edge, ends in zip(cycle, read_arrows(column[0]), strict=True):
                    dependency = read_dependency(edge, txns, history)
                    assert_ends_force_the_edge(edge, dependency, txns)
                    assert [end is None for end in ends] == [row is None for row in dependency.rows] and dependency.label
                    evidence = [txns[name].steps[row] for name, row in dependency.evidence]
                    assert edge["kind"] not in ("demand", "forced") or ["r", edge["key"], edge["value"]] in evidence
                    assert not edge.get("saw") or [step[:2] for step in evidence] == [["w", edge["key"]]]
                    seen[edge["kind"]] += 1
    assert kinds <= seen.keys()


@pytest.mark.costly
def test_cycles_of_a_log_connect_sends_and_polls():
    arrows = []
    for seed in range(400):
        history, context, options = oracle_log.random_history(random.Random(seed))
        results = check(Log(**options), history, context.expected)
        for anomaly in results.anomalies:
            drawn = read_arrows(draw(anomaly, history, results))
            arrows += zip((edge["kind"] for edge in anomaly.witness.get("edges", ())), drawn, strict=True)
    verbs = {(kind, *(end and end.split()[0] for end in ends)) for kind, ends in arrows}
    assert {("wr", "send", "poll"), ("ww", "send", "send")} == {verb for verb in verbs if verb[0] in ("wr", "ww")}
