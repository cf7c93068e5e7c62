"""An injection gets the right nodes and view, is recorded with its evidence, and can be healed from its first moment."""

from random import Random
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, call

import pytest

from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Outcome, View
from splitbrain.harness.core.nemesis.fault_gate import judge_faults
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.fault_backend import LINK_EFFECTS
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.nemeses.agent.undo import watchdog
from splitbrain.nemeses.schedule import worker as worker_module
from splitbrain.nemeses.schedule.worker import NemesisWorker

REQUEST = {"line": 2, "target": "n1", "params": {"for": 1}}
HIT = SimpleNamespace(key="the thread")
VIEW = View(["n1", "n2"], {}, AsyncMock(return_value=[]), Random(0), 1.0)._replace(linkless=frozenset({"n2"}), stopped=lambda: {"n2"})


@pytest.fixture
def fault(monkeypatch):
    """A fault that is injected without evidence. `steps` lists its calls and the releases of held threads."""
    steps = AsyncMock(**{"inject.return_value": Outcome("injected")})
    fault = SimpleNamespace(name="pause", effect="pause", instant=False, needs_nodes=True, steps=steps, inject=steps.inject)
    fault.needs, fault.get_impact = lambda params: (), lambda params: None
    fault.plane, fault.refusals = SimpleNamespace(points=SimpleNamespace(release=steps.release)), {}
    monkeypatch.setattr(worker_module, "combination_error", lambda given, params: given.refusals.get(params["for"], ""))
    monkeypatch.setattr(worker_module, "works_without_selector", lambda given: not given.needs_nodes)
    return fault


def make_worker(fault, **options):
    return NemesisWorker(fault.plane, judge_faults({"f": fault}, Hazards(), ["f"]), VIEW, {}, **options)


def inject(**changes):
    return Op(4, 9, "nemesis:2", "invoke", "f", REQUEST | changes)


def complete(type_, error=None, **fields):
    return Op(-1, 0, "nemesis:2", type_, "f", REQUEST | fields, error)


def arrive(hit, targets=()):
    return {2: SimpleNamespace(hit=hit, why="the point was not reached", record={"call": "fsync"}, targets=targets)}


@pytest.mark.parametrize(
    ("evidence", "fields"),
    [
        ({"mechanism": "signal", "nodes": {"n2": {}, "n1": {}}}, {"mechanism": "signal", "nodes": ["n1", "n2"]}),
        ({"nodes": 2}, {"mechanism": "", "nodes": ["n1"]}),
        ({"pairs": [{"src": "n1", "dst": "n2"}], "nodes": {"n2": {}}}, {"mechanism": "", "nodes": ["n1"], "pairs": [["n1", "n2"]]}),
    ],
)
async def test_an_injection_is_recorded_with_what_its_evidence_says_was_affected(fault, evidence, fields):
    fault.inject.return_value = Outcome("injected", evidence=evidence)
    worker = make_worker(fault)
    assert await worker.invoke(inject()) == complete("ok", result="injected", evidence=evidence, **fields)
    assert fault.inject.call_args.args[:4] == (fault.plane, "4", ["n1"], {"for": 1})
    assert (worker.active_faults, worker.nodes_by_line) == ({4: fault}, {})


async def test_randomness_depends_only_on_the_seed_the_line_and_the_repetition(fault):
    seeded = make_worker(fault, seed=7)
    for worker in (seeded, seeded, seeded, make_worker(fault)):
        await worker.invoke(inject())
    drawn = [each.args[4].rng.random() for each in fault.inject.mock_calls]
    assert drawn == [Random(seed).random() for seed in ("7 2 1", "7 2 2", "7 2 3", "0 2 1")]


@pytest.mark.parametrize(("effect", "linkless", "stopped"), [("pause", set(), {"n2"}), (f"{min(LINK_EFFECTS)}:a:b", {"n2"}, set())])
async def test_a_link_fault_may_hit_stopped_nodes_and_any_other_fault_those_without_links(fault, effect, linkless, stopped):
    fault.effect = effect
    await make_worker(fault).invoke(inject())
    view = fault.inject.call_args.args[4]
    assert (view.linkless, view.stopped()) == (linkless, stopped)


async def test_a_point_that_was_not_reached_injects_nothing(fault):
    done = await make_worker(fault, arrivals=arrive(None)).invoke(inject())
    assert done == complete("fail", "the point was not reached", result="skipped", nodes=[], missed=True)
    assert fault.steps.mock_calls == []


@pytest.mark.parametrize(
    ("name", "effect", "is_released"),
    [
        ("kill", "kill", False),
        *((name, "kill", True) for name in ("stop", "restart", "rolling")),
        *(("other", effect, True) for effect in ("clock", "clock:a:b", "command", "version", "membership")),
    ],
)
async def test_a_held_thread_is_released_first_only_if_the_fault_needs_it_to_run(fault, name, effect, is_released):
    fault.name, fault.effect = name, effect
    done = await make_worker(fault, arrivals=arrive(HIT, ("n2",))).invoke(inject())
    assert done == complete("ok", result="injected", nodes=["n2"], point={"call": "fsync"})
    *before, injection = fault.steps.mock_calls
    assert before == ([call.release("the thread")] if is_released else [])
    assert injection.args[4].hit is HIT


@pytest.mark.parametrize(
    ("target", "refusals", "why"), [("n1", {1: "it is too short"}, "it is too short"), ("", {}, "no target nodes were given")]
)
async def test_an_impossible_request_is_skipped_with_its_reason(fault, target, refusals, why):
    fault.refusals = refusals
    worker = make_worker(fault)
    assert await worker.invoke(inject(target=target)) == complete("fail", why, result="skipped", target=target, nodes=[])
    assert (fault.steps.mock_calls, worker.active_faults) == ([], {})


@pytest.mark.parametrize(
    ("answer", "completion", "to_heal"),
    [
        (Outcome("injected"), complete("ok", result="injected", nodes=["n1"], over=True), []),
        (Outcome("unknown", "no answer"), complete("info", "no answer", result="unknown", nodes=["n1"]), [4]),
        (Unsupported("no nft"), complete("fail", str(Unsupported("no nft")), result="skipped", nodes=["n1"]), []),
        (OSError("a broken pipe\nin line 1\nin line 2"), complete("info", "a broken pipe", result="unknown"), [4]),
    ],
)
async def test_an_instant_fault_is_over_only_if_it_is_known_to_have_happened(fault, answer, completion, to_heal):
    fault.instant, fault.inject.side_effect = True, [answer]
    worker = make_worker(fault)
    assert (await worker.invoke(inject()), list(worker.active_faults)) == (completion, to_heal)


@pytest.mark.parametrize(
    ("result", "target", "struck"), [("injected", "n1", {"first": ["n1"]}), ("injected", "", {"first": ["n2"]}), ("failed", "n1", {})]
)
async def test_other_lines_learn_the_nodes_of_a_named_injection(fault, result, target, struck):
    fault.needs_nodes, fault.inject.return_value = False, Outcome(result, evidence={"nodes": {"n2": {}}})
    shared = {}
    await make_worker(fault, nodes_by_line=shared).invoke(inject(name="first", target=target))
    assert shared == struck and fault.inject.call_args.args[4].struck is shared


async def test_the_heal_of_all_faults_forgets_them_and_records_its_evidence(fault):
    evidence = {"healed": True, "left": []}
    fault.plane.heal = AsyncMock(return_value=evidence)
    worker = make_worker(fault)
    await worker.invoke(inject())
    done = await worker.invoke(Op(5, 9, "nemesis", "invoke", "heal", {"of": "all"}))
    assert done == Op(-1, 0, "nemesis", "ok", "heal", {"of": "all", "result": "healed", "mechanism": "", "evidence": evidence})
    late = await worker.invoke(Op(6, 9, "nemesis:2", "invoke", "heal", {"of": 4}))
    assert late.value == {"of": 4, "result": "healed", "mechanism": "", "evidence": {"exercised": False, "in_place": True}}


@pytest.mark.parametrize(
    ("child", "kept", "closed"),
    [(0, (True, "ledger in", "life out"), ["ledger out", "life in"]), (77, (False, "ledger out", 77), ["ledger in", "life out"])],
)
def test_the_agent_and_its_watchdog_each_close_the_others_ends_of_the_pipes(monkeypatch, child, kept, closed):
    system = SimpleNamespace(pipe=MagicMock(side_effect=[("ledger out", "ledger in"), ("life out", "life in")]), close=MagicMock())
    system.fork = lambda: child
    monkeypatch.setattr(watchdog, "os", system)
    assert watchdog.fork_agent() == kept
    assert system.close.mock_calls == [call(end) for end in closed]


async def test_an_injection_records_its_impact(fault):
    fault.get_impact = lambda params: Impact(state="down", crashes=True)
    assert (await make_worker(fault).invoke(inject())).value["impact"] == {"state": "down", "crashes": True}
