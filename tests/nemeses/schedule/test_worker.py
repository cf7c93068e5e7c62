"""Tests of the nemesis worker with a fake fault backend: it records only what was verified."""

from random import Random

import pytest

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import LostError, Unsupported
from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.nemesis.fault_gate import judge_faults
from splitbrain.harness.core.op import Op
from splitbrain.nemeses.clock import Clock
from splitbrain.nemeses.kill import Kill
from splitbrain.nemeses.partition import Partition
from splitbrain.nemeses.pause import Pause
from splitbrain.nemeses.restart import Restart
from splitbrain.nemeses.schedule.node_selectors import check_selector
from splitbrain.nemeses.schedule.parameters import parse_parameters
from splitbrain.nemeses.schedule.worker import NemesisWorker

FAULTS = {fault.name: fault for fault in (Partition(), Kill(), Pause(), Restart(), Clock())}
NODES = ["n1", "n2", "n3"]


class Plane:
    """A fake fault backend on which everything works, unless `leaks`, `down`, `refuses` or `lost` says otherwise."""

    def __init__(self, leaks=False, down=(), refuses="", lost=False):
        self.leaks, self.down, self.refuses, self.lost, self.calls = leaks, set(down), refuses, lost, []

    def _check(self):
        if self.refuses:
            raise Unsupported(self.refuses)
        if self.lost:
            raise LostError("the fault agent is gone")

    async def cut(self, token, pairs):
        self.calls.append(("cut", token, pairs))
        self._check()
        reports = [{"src": a, "dst": b, "in_place": not self.leaks} for a, b in pairs]
        return {"mechanism": "m", "in_place": not self.leaks, "pairs": reports, "why": "the probes still got through" if self.leaks else ""}

    async def _nodes(self, what, token, nodes):
        self.calls.append((what, token, list(nodes)))
        self._check()
        reports = {n: {"pids": [] if n in self.down else [9], "in_place": what == "kill" or n not in self.down} for n in nodes}
        for node, each in reports.items():
            each["was_up"] = node not in self.down
        return {"mechanism": "m", "in_place": all(each["in_place"] for each in reports.values()), "nodes": reports, "why": "down"}

    async def pause(self, token, nodes):
        return await self._nodes("pause", token, nodes)

    async def kill(self, token, nodes):
        return await self._nodes("kill", token, nodes)

    async def skew(self, token, clocks):
        self.clocks = clocks
        return await self._nodes("skew", token, clocks)

    async def undo(self, token):
        self.calls.append(("undo", token))
        return {"exercised": True, "in_place": True, "nodes": {"n1": {}}}

    async def heal(self, closing=False):
        self.calls.append(("heal", closing))
        return {"healed": True, "left": [], "tokens": {"4": {"exercised": True}}}


def worker(plane, primaries=()):
    async def ask():
        return primaries

    view = View(NODES, {}, ask, Random(0), 1.0)
    return NemesisWorker(plane, judge_faults(FAULTS, Hazards()), view, {}, seed=3)


def op(f, target="one", index=4, **params):
    given = parse_parameters(FAULTS[f], params, "a test", failover_s=1.0)
    return Op(index, 0, "nemesis:0", "invoke", f, {"line": 0, "target": target, "params": given})


async def test_injection_and_heal_record_nodes_mechanism_and_evidence():
    plane = Plane()
    made = worker(plane, primaries=["n2"])
    done = await made.invoke(op("partition", "primary", shape="split"))
    pairs = [["n1", "n2"], ["n2", "n1"], ["n2", "n3"], ["n3", "n2"]]
    assert (done.type, done.error, done.f, done.process) == ("ok", None, "partition", "nemesis:0")
    assert (done.value["nodes"], done.value["pairs"], done.value["mechanism"], done.value["result"]) == (["n2"], pairs, "m", "injected")
    assert done.value["target"] == "primary" and done.value["params"]["shape"] == "split"
    healed = await made.invoke(Op(9, 0, "nemesis:0", "invoke", "heal", {"of": 4}))
    assert (healed.type, healed.value["of"], healed.value["evidence"]["exercised"]) == ("ok", 4, True)
    again = await made.invoke(Op(11, 0, "nemesis:0", "invoke", "heal", {"of": 4}))
    assert again.type == "ok" and not again.value["evidence"]["exercised"]
    assert [call[:2] for call in plane.calls] == [("cut", "4"), ("undo", "4")]
    last = await made.invoke(Op(13, 0, "nemesis", "invoke", "heal", {"of": "all"}))
    assert last.type == "ok" and last.value["evidence"]["tokens"]["4"]["exercised"] and plane.calls[-1] == ("heal", True)


async def test_unverified_fault_fails_and_is_undone_at_once():
    plane = Plane(leaks=True)
    done = await worker(plane).invoke(op("partition", shape="split"))
    assert (done.type, done.value["result"], done.error) == ("fail", "failed", "the probes still got through")
    assert plane.calls[-1] == ("undo", "4")


@pytest.mark.parametrize("f", ["kill", "pause", "clock", "restart"])
async def test_a_fault_on_nodes_that_are_down_is_skipped_and_holds_nothing(f):
    plane = Plane(down=NODES)
    done = await worker(plane).invoke(op(f, "all"))
    if f == "restart":  # it starts what was down, but restarted nothing that ran
        assert done.type == "ok" or done.value["result"] == "skipped"
    else:
        assert (done.type, done.value["result"]) == ("fail", "skipped") and "down" in done.error
    assert ("undo", "4") in plane.calls


@pytest.mark.parametrize("f", ["pause", "clock"])
async def test_a_node_that_is_down_is_left_out_and_named(f):
    done = await worker(Plane(down=["n2"])).invoke(op(f, "all"))
    assert done.type == "ok" and done.value["evidence"]["left_out"] == ["n2"]


async def test_unsupported_fault_or_empty_selection_is_skipped_with_the_reason(monkeypatch):
    monkeypatch.setattr("splitbrain.nemeses.schedule.node_selectors.MAX_PRIMARY_WAIT_S", 0.0)
    done = await worker(Plane(refuses="ptrace is forbidden")).invoke(op("clock"))
    assert (done.type, done.value["result"], done.error) == ("fail", "skipped", "ptrace is forbidden")
    done = await worker(Plane()).invoke(op("kill", "primary"))
    assert done.type == "fail" and done.error.startswith("no node reports itself as primary")
    done = await worker(Plane()).invoke(op("partition", "all"))
    assert (done.type, done.error) == ("fail", "all nodes are on one side, so nothing would be partitioned")
    done = await worker(Plane()).invoke(op("partition", "", shape="minority-third"))
    assert (done.type, done.error) == ("fail", "minority-third of 3 nodes selects no node")


async def test_lost_agent_gives_an_unknown_outcome():
    done = await worker(Plane(lost=True)).invoke(op("pause"))
    assert (done.type, done.value["result"]) == ("info", "unknown") and "agent is gone" in done.error


@pytest.mark.parametrize(
    ("target", "params", "cut"),
    [
        ("n1", {"shape": "one-way"}, {("n1", "n2"), ("n1", "n3")}),
        ("n1", {"shape": "one-way", "direction": "in"}, {("n2", "n1"), ("n3", "n1")}),
        (["n1", "n2"], {"shape": "alone"}, {(a, b) for a in NODES for b in NODES if a != b}),
        ("n3", {"shape": "bridge"}, {("n1", "n2"), ("n2", "n1")}),
        ("", {"shape": "custom", "pairs": [["n1", "n3"], ["n1", "n9"]]}, {("n1", "n3")}),
    ],
)
async def test_shapes_cut_the_pairs_that_they_name(target, params, cut):
    plane = Plane()
    await worker(plane).invoke(op("partition", target, **params))
    assert set(plane.calls[0][2]) == cut


async def test_clock_parameters_become_one_change_and_reset_ends_others():
    plane = Plane()
    made = worker(plane)
    await made.invoke(op("clock", "n1", shape="strobe", amplitude=-0.5, period=0.4, index=4))
    assert (plane.clocks["n1"].strobe_ns, plane.clocks["n1"].strobe_period_ns, plane.clocks["n1"].rate) == (-500_000_000, 400_000_000, 1.0)
    done = await made.invoke(op("clock", "n2", shape="reset", index=6))
    assert (done.type, done.error) == ("fail", "none of these nodes has a skewed clock")
    done = await made.invoke(op("clock", "all", shape="reset", index=8))
    assert done.type == "ok" and plane.calls[-1] == ("undo", "4")


def test_random_parameters_and_selectors_are_valid():
    for fault in FAULTS.values():
        for seed in range(50):
            target, given = fault.draw(Random(seed), NODES, 1.0)
            check_selector(target, NODES, "drawn")
            parse_parameters(fault, given, "drawn", 1.0)
            if fault.name == "clock" and given["shape"] == "bump":
                assert 0.29 < abs(given["offset"]) < 3.01
