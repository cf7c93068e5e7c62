"""The drawing of a cycle has every transaction and micro-operation, and attaches each edge in the right place."""

import subprocess

import networkx
import pytest

from splitbrain.checkers.list_append.checker import check_list_txns as lists
from splitbrain.checkers.rw_register import RwRegister
from splitbrain.checkers.serial import Serial
from splitbrain.checkers.transactions.txns import read_list_txns
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.report.cycle_picture import build_cycle_graph, format_dot, list_drawings
from testkit.programs import needs_programs
from tests.checkers.list_append_examples import ONE_OF_EACH, concurrent_history, judge
from tests.checkers.rw_register_examples import ONE_OF_EACH as REGISTERS
from tests.checkers.serial_examples import together


@pytest.mark.parametrize("type_", [name for name in ONE_OF_EACH if name[0] == "G" and name[:3] not in ("G1a", "G1b")])
def test_graph_is_one_cycle_through_all_transactions(type_):
    anomaly = next(x for x in judge(ONE_OF_EACH[type_]).anomalies if x.type == type_)
    graph = build_cycle_graph(anomaly, list_drawings(anomaly)[0])
    assert len(networkx.find_cycle(graph)) == len(graph) == len(anomaly.witness["edges"])
    for _, _, about in graph.edges(data=True):
        assert (about["ports"] == (None, None)) == (about["kind"] in ("process", "realtime"))


def test_register_cycles_are_drawn_with_their_reads():
    drawn = 0
    for type_, recorded in REGISTERS.items():
        for anomaly in RwRegister().check(recorded, CheckContext()).anomalies:
            if anomaly.witness.get("edges") and not anomaly.type.startswith("causality"):
                graph = build_cycle_graph(anomaly, list_drawings(anomaly)[0])
                assert len(networkx.find_cycle(graph)) == len(anomaly.witness["edges"]) and format_dot([anomaly]).startswith("digraph"), (
                    type_
                )
                drawn += 1
    assert drawn > 10
    text = format_dot(RwRegister().check(REGISTERS["G2-item"], CheckContext()).anomalies[:1])
    assert 'T1:m0 -> T2:m1 [label="rw"' in text and '<td port="m0">r x null</td>' in text


def test_edges_attach_to_the_micro_ops_that_cause_them():
    anomaly = next(x for x in judge(ONE_OF_EACH["G-single-item"]).anomalies if x.type == "G-single-item")
    text = format_dot([anomaly])
    assert 'T1:m0 -> T2:m0 [label="wr"' in text  # append x 1 -> r x [1]
    assert 'T2:m1 -> T1:m1 [label="rw"' in text  # r y [] -> append y 1
    assert "<b>T1: process 0, #0 #2</b>" in text and '<td port="m1">r y []</td>' in text


def test_each_possible_write_order_gets_its_own_cycle():
    blind = concurrent_history(
        [["r", "j", []], ["append", "i", 1], ["append", "k", 1]], [["r", "i", []], ["append", "j", 1], ["append", "k", 2]]
    )
    either = lists(read_list_txns(blind), "snapshot-isolation").anomalies[0]
    assert [one.title for one in list_drawings(either)] == [
        "G-single-item: if T2 came before T1 in k",
        "G-single-item: if T1 came before T2 in k",
    ]
    assert format_dot([either]).count("digraph") == 2 == format_dot([either]).count("style=dashed")
    written = together("w x 1, w y 1", "w x 2, w y 2", "r x 1, r y 2")
    refuted = Serial(consistency="serializable").check(written, CheckContext()).anomalies
    assert len(list_drawings(refuted[0])) > 1 and format_dot(refuted).count("digraph") == sum(len(list_drawings(one)) for one in refuted)


def test_anomaly_without_a_cycle_is_not_drawn():
    assert format_dot(judge(ONE_OF_EACH["garbage-read"]).anomalies) == ""


@needs_programs("dot")
def test_graphviz_accepts_the_output():
    text = format_dot([anomaly for name in ("G0", "G1c", "G-single-item", "G2-item") for anomaly in judge(ONE_OF_EACH[name]).anomalies])
    assert subprocess.run(["dot", "-Tsvg"], input=text, text=True, capture_output=True, check=True).stdout.count("<svg") >= 4
