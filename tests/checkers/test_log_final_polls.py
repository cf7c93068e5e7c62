"""A record that the final polls lack is lost, whoever polled it earlier, unless the log may delete it."""

import pytest
from msgspec.structs import replace

from splitbrain.checkers.log import Log, verify_witness
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.checkers.tables import with_table

FAILS = None


def make_history(*final_polls, later_passes=()):
    """Records 0 to 3 are sent and polled. Then another consumer polls these from the beginning."""
    ops = []

    def call(process, f, asked, given, outcome="ok", ext=None):
        ops.append(Op(len(ops), len(ops), process, "invoke", f, asked, ext=ext))
        ops.append(Op(len(ops), len(ops), process, outcome, f, given, ext=ext))

    for value in range(4):
        call(0, "send", [["send", "t", value]], [["send", "t", [value, value]]])
    for process, polls in enumerate([[range(4)], final_polls, *later_passes], 1):
        call(process, "assign", ["t"], ["t"], ext={"seek_to_beginning": True})
        for values in polls:
            if values is FAILS:
                call(process, "poll", [["poll"]], [["poll"]], "fail")
            else:
                call(process, "poll", [["poll"]], [["poll", {"t": [[value, value] for value in values]}]])
    return History(ops)


@pytest.mark.parametrize(
    ("polls", "option", "valid", "lost"),
    [
        ([[0, 1], [], [2, 3], []], "", True, 0),
        ([[0], []], "", False, 3),
        ([[]], "", False, 4),
        ([[2, 3], []], "", False, 2),
        ([[1, 2]], "", False, 1),  # the polls did not reach 3
        ([[0, 1]], "", "unknown", 0),
        ([[0, 1], FAILS, []], "", "unknown", 0),
        ([[2, 3], []], "retention", True, 0),
        ([[]], "retention", True, 0),
        ([[1, 2], []], "retention", False, 1),
        ([[1, 3], []], "retention", False, 1),
        ([[1, 3], []], "compaction", True, 0),
        ([[0, 2], []], "compaction", False, 1),
    ],
)
def test_final_polls_decide(polls, option, valid, lost):
    checker, history = Log(final=True, **({option: True} if option else {})), make_history(*polls)
    verdict = check_and_verify(checker, history, CheckContext())
    assert (verdict.valid, verdict.counts.get("lost-write", 0), verdict.at_end[0].on_no_node) == (valid, lost, lost)
    assert check_and_verify(checker, with_table(history), CheckContext()) == verdict


def test_an_unfinished_run_has_not_waited_for_its_last_records():
    history = make_history([0], [])
    history.replace_ops([replace(history.ops[11], value=[["poll", {}]])])  # the first consumer gets nothing
    assert Log().check(history, CheckContext()).counts == {"unseen": 3}
    assert Log().check(history, CheckContext(is_run=True)).valid == "unknown"


def test_the_verifier_rejects_a_loss_that_the_polls_do_not_show():
    history = make_history([0], [])
    loss = Log(final=True).check(history, CheckContext()).anomalies[-1]
    _, assign, last = loss.witness["ops"]
    assert verify_witness(history, loss)
    assert not verify_witness(history, replace(loss, witness=loss.witness | {"values": [0], "ops": [0, assign, last]}))
    for polls in ([[0], [1]], [FAILS, []], [[0], [], [1, 2, 3]]):
        assert not verify_witness(make_history(*polls), loss)


@pytest.mark.parametrize(("later_pass", "lost"), [([[0], FAILS], 3), ([[0, 1, 2]], 1), ([[0, 1, 2, 3]], 0)])
def test_an_unfinished_later_pass_clears_only_what_it_polled(later_pass, lost):
    history = make_history([0], [], later_passes=[later_pass])
    verdict = check_and_verify(Log(final=True), history, CheckContext())
    assert (verdict.valid, verdict.at_end[0].on_no_node) == (not lost, lost)
    assert check_and_verify(Log(final=True), with_table(history), CheckContext()) == verdict
