"""A service that exits because its disk is dead or full, or its files are damaged, is not an anomaly. Any other exit is."""

from functools import partial

import pytest

from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.checkers.unexpected_exit import UnexpectedExit
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History


def may_exit(token, node, for_good=False):
    return {"event": "may-exit", "token": token, "nodes": [node], "why": "its disk is dead", "for_good": for_good}


def may_exit_no_more(token, node, **fields):
    return {"event": "may-exit-no-more", "token": token, "nodes": [node], **fields}


def exit_event(node):
    return {"event": "unexpected-exit", "node": node, "code": 1, "time": 10**9}


@pytest.mark.parametrize(
    ("events", "findings"),
    [
        ([may_exit("1", "n1"), exit_event("n1"), may_exit_no_more("1", "n1")], 0),
        ([may_exit("1", "n1"), exit_event("n2"), may_exit_no_more("1", "n1")], 1),  # another node's disk
        ([exit_event("n1"), may_exit("1", "n1"), may_exit_no_more("1", "n1")], 1),  # before
        ([may_exit("1", "n1"), may_exit_no_more("1", "n1"), exit_event("n1")], 1),  # after
        (
            [may_exit("1", "n1"), may_exit("2", "n1"), may_exit_no_more("1", "n1"), exit_event("n1"), may_exit_no_more("2", "n1")],
            0,
        ),  # two at once
        ([may_exit("1", "n1", for_good=True), may_exit_no_more("1", "n1"), exit_event("n1")], 0),  # damage stays
        ([may_exit("1", "n1"), may_exit_no_more("1", "n1", running=["n1"], time=0), exit_event("n1")], 0),  # it was already stopping
        ([may_exit("1", "n1"), may_exit_no_more("1", "n1", running=["n1"], time=0), exit_event("n1"), exit_event("n1")], 1),
        ([may_exit("1", "n1"), may_exit_no_more("1", "n1", running=["n1"], time=-(2 * 10**9)), exit_event("n1")], 1),  # too late
        ([may_exit("1", "n1"), may_exit_no_more("1", "n1", running=[], time=0), exit_event("n1")], 1),  # after its restart
    ],
)
def test_an_exit_counts_unless_its_disk_explains_it(events, findings):
    verdict = UnexpectedExit().check(History([]), CheckContext(events=events))
    assert (verdict.valid, len(verdict.anomalies)) == (findings == 0, findings)


def test_a_node_with_damaged_files_may_refuse_to_start_and_one_with_a_full_disk_may_not():
    lost = [{"event": "not-recovered", "node": node, "waited_s": 5.0, "says": "damaged", "time": 9 * 10**9} for node in ("n1", "n2")]
    verdict = NotRecovered().check(History([]), CheckContext(events=[may_exit("1", "n1", for_good=True), may_exit("2", "n2"), *lost]))
    assert [anomaly.witness["node"] for anomaly in verdict.anomalies] == ["n2"]


@pytest.mark.parametrize(
    ("last_served_s", "exit_s", "code", "findings"),
    [
        (5, 13, 1, 0),  # it has been shutting down since it met the full disk
        (12, 13, 1, 1),  # it had got over that
        (5, 13, 139, 1),
        (5, 39, 1, 1),
    ],
)
def test_a_slow_shutdown_belongs_to_the_full_disk_that_began_it(last_served_s, exit_s, code, findings):
    add = partial(Op, process=0, f="add", value=1, error=None, node="n1")
    history = History([add(index=0, time=0, type="invoke"), add(index=1, time=last_served_s * 10**9, type="ok")])
    events = [
        {**may_exit("1", "n1"), "time": 4 * 10**9},
        may_exit_no_more("1", "n1", running=["n1"], time=8 * 10**9),
        {**exit_event("n1"), "time": exit_s * 10**9, "code": code},
    ]
    verdict = UnexpectedExit().check(history, CheckContext(events=events))
    assert (verdict.valid, len(verdict.anomalies)) == (findings == 0, findings)
