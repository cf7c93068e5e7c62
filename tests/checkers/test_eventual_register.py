"""Registers that promise only eventual consistency: stale reads are valid if the replicas converge without a loss."""

import pytest

from splitbrain.checkers.registers.checker import LinearizableRegister
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.op import INVOKE, OK, Op
from splitbrain.harness.history.history import History

STALE = [("write", 1, "n1"), ("write", 2, "n1"), ("read", 1, "n2")]


def check(load, final, phases=True):
    ops = []
    for f, value, node in [*load, *(("read", value, node) for node, value in final)]:
        for kind in (INVOKE, OK):
            shown = None if (f, kind) == ("read", INVOKE) else value
            ops.append(Op(len(ops), len(ops), int(node[1]), kind, f, {"key": "k", "value": shown}, node=node))
    context = CheckContext(expected="eventual-consistency", phases=[Phase("final", 2 * len(load), len(ops))] if phases else [])
    return LinearizableRegister().check(History(ops), context)


def test_stale_reads_that_converge_are_valid_but_reported():
    verdict = check(STALE, [("n2", 1), ("n1", 2), ("n2", 2)])
    assert verdict.valid is True and "not linearizable" in verdict.reason and verdict.counts == {"nonlinearizable": 1}


@pytest.mark.parametrize(
    ("load", "final", "says"),
    [
        (STALE, [("n1", 2), ("n2", 1)], "at the end"),
        (STALE, [("n1", 1), ("n2", 1)], "wrote 2"),
        (STALE, [("n1", None), ("n2", None)], "wrote 1"),
        ([("read", 2, "n2"), *STALE], [("n1", 2)], "no client had written 2"),
        (STALE, [], "no final read"),
    ],
)
def test_divergence_loss_or_unwritten_values_give_unknown(load, final, says):
    verdict = check(load, final)
    assert verdict.valid == "unknown" and says in verdict.reason


def test_a_file_has_no_final_reads_that_would_show_convergence():
    assert check(STALE, [("n1", 2), ("n2", 2)], phases=False).valid == "unknown"
