"""The workload write-once counts lost writes exactly, and never passes a run whose final reads are incomplete."""

from itertools import count

import pytest

from splitbrain.checkers.set_full.checker import SetFull
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.errors import Indefinite
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from testkit.twins.play import play
from testkit.twins.registers import Copies


def play_with(change_read, **settings):
    """Play correct registers whose reads go through `change_read(node, value)`. Return the history and the verdict."""

    class Changed(Copies):
        async def read(self, key, ext=None):
            return change_read(self.node, await super().read(key, ext))

    return play("write-once", Changed, broken=False, seed=1, **settings)


@pytest.mark.costly
@pytest.mark.parametrize("threads", [1, 4, 6])
def test_lost_writes_are_counted_on_each_node(threads):
    history, _ = play_with(
        lambda node, value: None if value in range(5) or (node == "n2" and value in range(9)) else value, threads=threads
    )
    final = Phase("final", max(op.time for op in history.ops if op.f == "add") + 500_000_000, history.ops[-1].time)
    verdict = SetFull("keys").check(history, CheckContext(expected="eventual-consistency", nodes=["n1", "n2", "n3"], phases=[final]))
    (counts,) = verdict.at_end
    acknowledged = {op.value["value"] for op in history.ops if (op.type, op.f) == ("ok", "add")}  # the twin fails some writes
    assert (verdict.valid, counts.acknowledged, counts.unread) == (False, len(acknowledged), [])
    assert (counts.on_no_node, counts.not_on) == (len(acknowledged & {1, 2, 3, 4}), {"n2": len(acknowledged & {5, 6, 7, 8})})


@pytest.mark.costly
def test_a_final_read_is_repeated():
    calls = count()

    def fail_sometimes(node, value):
        if next(calls) % 10 == 0:
            raise Indefinite("busy")
        return value

    assert play_with(fail_sometimes)[1].valid is True


@pytest.mark.costly
def test_a_node_that_stops_answering_gives_unknown():
    def fail_late_keys(node, value):
        if node == "n3" and (value or 0) > 50:
            raise Indefinite("down")
        return value

    _, verdict = play_with(fail_late_keys)
    assert verdict.valid == "unknown" and "acknowledged keys on n3" in verdict.reason


def test_a_stale_read_of_a_key_without_final_reads_is_no_loss():
    lines = [("invoke", "add", 1), ("ok", "add", 1), ("invoke", "read", None), ("ok", "read", [])]
    ops = [Op(i, i + 1, 0, type_, f, {"key": "k", "value": value}, None, "n1") for i, (type_, f, value) in enumerate(lines)]
    context = CheckContext(expected="eventual-consistency", nodes=["n1"], phases=[Phase("final", 10, 20)])
    verdict = SetFull("keys").check(History(ops), context)
    assert (verdict.valid, verdict.facts["lost"]) == ("unknown", 0)
