"""Late data is waited for, so that it is not reported as lost, and the wait has a limit, so that lost data is."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from splitbrain.harness.check.final_reads.final_wait import IN_SYNC, LIMIT, STANDSTILL
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.recovery import FinalWaitResult
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.recovery import final_phase, final_wait
from splitbrain.harness.run.recovery.final_wait import FinalAnswers, repeat_final_reads, wait_until_in_sync, wait_until_replicas_equal
from testkit.harness.stored_events import collect_by_tag

NODES = [SimpleNamespace(node=SimpleNamespace(name=name)) for name in ("n1", "n2")]


@pytest.fixture
def clock(monkeypatch):
    """A clock that only pauses move. `on_tick` is called after each."""
    clock = SimpleNamespace(now=100.0, on_tick=lambda: None)

    async def sleep(seconds):
        clock.now = round(clock.now + seconds, 6)
        clock.on_tick()

    monkeypatch.setattr(final_wait, "clock", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(final_wait, "asyncio", SimpleNamespace(sleep=sleep, gather=asyncio.gather, wait_for=asyncio.wait_for))
    return clock


def build_target(clock, answer, until_s):
    async def in_sync(access):
        if access is NODES[0] or clock.now >= 100 + until_s:
            return None
        if isinstance(answer, Exception):
            raise answer
        return answer

    return SimpleNamespace(in_sync=in_sync)


@pytest.mark.parametrize(("until_s", "waited_s", "ended"), [(0, 0, IN_SYNC), (2.9, 3, IN_SYNC), (3.1, 3, LIMIT)])
async def test_a_lagging_node_is_waited_for_until_the_limit(clock, until_s, waited_s, ended):
    said = []
    result = await wait_until_in_sync(build_target(clock, "9 entries", until_s), NODES, 3, said.append)
    assert result == FinalWaitResult("in_sync", waited_s, 3, ended, {"n2": "9 entries"} if until_s else {})
    assert said == (["final reads wait up to 3 s for n2 (9 entries)"] if until_s else [])


@pytest.mark.parametrize(("error", "why"), [(TimeoutError(), "it did not answer"), (ConnectionError("refused"), "refused")])
async def test_a_node_that_does_not_answer_has_not_caught_up(clock, error, why):
    result = await wait_until_in_sync(build_target(clock, error, 9), NODES, 0.25, print)
    assert (result.ended, result.waited_s) == (LIMIT, 0.25) and why in result.behind["n2"]


@pytest.mark.parametrize(("answer", "problem"), [(False, "in_sync returned False, which is neither"), (NameError("x"), "in_sync")])
async def test_a_bug_in_the_hook_is_not_taken_for_an_answer(clock, answer, problem):
    with pytest.raises(UsageError, match=f"(?s){problem}.*hint: "):
        await wait_until_in_sync(build_target(clock, answer, 9), NODES, 1, print)


APART = [SimpleNamespace(lacks=["n2"])]


@pytest.mark.parametrize(
    ("state", "is_patient", "ended", "waited_s"),
    [
        ({}, False, IN_SYNC, 0.05),  # only after a comparison of its own
        ({"apart": APART, "still_s": 2}, False, STANDSTILL, 2),
        ({"apart": APART, "still_s": 1.9}, False, LIMIT, 4),
        ({"apart": APART, "still_s": 2}, True, LIMIT, 4),
        ({"silent": ["n2"]}, False, None, 0.05),
        ({"silent": ["n2"]}, True, None, 2),
        ({"silent": ["n1"], "apart": APART}, True, LIMIT, 4),
    ],
)
async def test_replicas_are_compared_until_they_are_equal_or_stand_still(clock, monkeypatch, state, is_patient, ended, waited_s):
    monkeypatch.setattr(final_wait, "format_missing_elements", lambda difference, node: f"{node} lacks {len(difference.lacks)}")
    monitor, said = SimpleNamespace(comparison_count=7, healed_event=asyncio.Event(), silent=[], apart=[], still_s=0), []
    clock.on_tick = lambda: vars(monitor).update(state, comparison_count=8)
    result = await wait_until_replicas_equal(monitor, 4, lambda: is_patient, said.append)
    assert result == (ended and FinalWaitResult("replicas", waited_s, 4, ended, {"n2": "n2 lacks 1"} if "apart" in state else {}))
    assert clock.now == 100 + waited_s and monitor.waited_for and monitor.healed_event.is_set()
    assert said == (["replicas differ, so the final reads wait up to 4 s"] if is_patient and "apart" in state else [])


def read(observer, node, value, f="read", argument=None, type_="ok"):
    for each, given in (("invoke", argument), (type_, value)):
        observer.observe(Op(0, 0, 0, each, f, given, node=node))


@pytest.mark.parametrize(
    ("first", "second", "options", "disagree"),
    [
        ([1, 2], [2, 1], {}, False),
        ({"k": [["a", "b"], [None]]}, {"k": [[None], ["b", "a"]]}, {}, False),
        ({"k": [1, 2]}, {"k": [1]}, {}, True),
        ([1], [1], {"type_": "fail"}, True),
        (1, 2, {"argument": "another key"}, False),
    ],
)
def test_nodes_disagree_if_one_lacks_an_element_or_an_answer(first, second, options, disagree):
    answers = FinalAnswers(frozenset({"read"}))
    read(answers, "n1", first)
    read(answers, "n2", second, **options)
    assert bool(answers.find_disagreements()) == disagree


@pytest.mark.parametrize(
    ("argument", "is_repeated"), [([["r", 1, None]], True), ([["r", 1, None], ["w", 1, 2]], False), ([], False), (None, False)]
)
def test_only_reads_are_ever_repeated(argument, is_repeated):
    answers = FinalAnswers(frozenset({"read"}))
    for node in ("n1", "n2"):
        read(answers, node, node, "txn", argument)
    assert bool(answers.find_disagreements()) == is_repeated


@pytest.mark.parametrize(
    ("answers_of_n2", "is_patient", "ended", "waited_s"),
    [([1, 9], False, IN_SYNC, 1.5), ([0] * 9, False, STANDSTILL, 7.5), ([0] * 9, True, LIMIT, 20), (range(1, 9), False, LIMIT, 20)],
)
async def test_final_reads_are_repeated_while_they_change(clock, answers_of_n2, is_patient, ended, waited_s):
    answers, later = FinalAnswers(frozenset({"read"})), iter(answers_of_n2)
    read(answers, "n1", 9)
    read(answers, "n2", 0)

    async def run_reads(reads, limit_s):
        assert reads is not None and limit_s == max(5, 120 - clock.now)
        read(answers, "n2", next(later))

    assert await repeat_final_reads(answers, run_reads, 2, 20, lambda: is_patient) == FinalWaitResult("reads", waited_s, 20, ended)


@pytest.fixture
def finish(monkeypatch):
    """Return a function that ends a run whose nodes disagree. It returns the ways of waiting that were used, and the events."""

    async def finish(in_sync=None, replicas=None, limit_s=10, is_thorough=False, urls=(), consistency=""):
        used, events, monitor = [], {}, MagicMock(watch=AsyncMock(), conclude=AsyncMock(return_value={"equal": True}))

        async def wait_for_hook(target, accesses, limit_s, say, is_futile):
            used.append(("in_sync", limit_s, accesses))
            if isinstance(in_sync, Exception):
                raise in_sync
            return FinalWaitResult("in_sync", 2, limit_s, in_sync, {"n2": "9 entries"})

        async def wait_for_dumps(convergence, limit_s, is_patient, say):
            used.append(("replicas", limit_s, is_patient()))
            return FinalWaitResult("replicas", 3, limit_s, replicas) if replicas != "silent" else None

        async def repeat(answers, run_reads, threads, limit_s, is_patient):
            used.append(("reads", limit_s, is_patient()))
            return FinalWaitResult("reads", 4, limit_s, IN_SYNC)

        replaced = {"wait_until_in_sync": wait_for_hook, "wait_until_replicas_equal": wait_for_dumps, "repeat_final_reads": repeat}
        replaced |= {"can_dump_replicas": lambda target: bool(replicas), "list_data_nodes": lambda cluster: ["n1"]}
        replaced |= {"list_controllers": lambda target, cluster: []}
        for name, value in (replaced | {"ConvergenceMonitor": lambda *arguments: monitor}).items():
            monkeypatch.setattr(final_phase, name, value)
        target = type("Store", (), {"in_sync": print if in_sync else Target.in_sync, "identical_replicas": is_thorough})()
        running = type("Nodes", (tuple,), {"target": target, "access": str})((target, SimpleNamespace(nodes=[]), str))
        context = SimpleNamespace(nodes=["n1", "n2", "n3"], prefix="", concurrency=2, consistency=consistency)
        workload = SimpleNamespace(context=context, read_only=frozenset({"read"}), final=lambda: [{"f": "read"}], grows=True)
        plan = SimpleNamespace(final_wait=limit_s, full_final_wait=False, urls=urls)
        phase = final_phase.FinalPhase(
            plan, running, workload, SimpleNamespace(emit=collect_by_tag(events), now=int), print, asyncio.Event()
        )
        interpreter = MagicMock(run=AsyncMock(side_effect=lambda reads, limit_s, stop: [read(phase, node, node) for node in ("n1", "n2")]))
        phase.start()
        await phase.await_replicas(frozenset({"n3"}))
        await phase.read(interpreter)
        interpreter.extend_timeout.assert_called_once_with(15)
        assert interpreter.run.call_args.args[1] == 60
        return used, events

    return finish


HOOK = ("in_sync", 10, ["n1", "n2"])


@pytest.mark.parametrize(
    ("options", "used"),
    [
        ({}, [("reads", 10, False)]),
        ({"consistency": "eventual"}, [("reads", 10, True)]),
        ({"limit_s": 0, "in_sync": IN_SYNC, "replicas": IN_SYNC}, []),
        ({"in_sync": IN_SYNC, "replicas": IN_SYNC}, [HOOK]),
        ({"in_sync": LIMIT, "replicas": IN_SYNC, "is_thorough": True}, [HOOK]),
        ({"in_sync": IN_SYNC, "replicas": IN_SYNC, "is_thorough": True}, [HOOK, ("replicas", 8, True), ("reads", 5, True)]),
        ({"replicas": STANDSTILL}, [("replicas", 10, False)]),
        ({"replicas": "silent"}, [("replicas", 10, False), ("reads", 10, False)]),
        ({"replicas": IN_SYNC, "urls": ["redis://db"]}, [("reads", 10, False)]),  # a production system is not dumped
    ],
)
async def test_the_next_way_of_waiting_is_used_only_if_the_lag_is_still_unknown(finish, options, used):
    assert (await finish(**options))[0] == used


async def test_the_waits_are_recorded_as_one(finish):
    _, events = await finish(IN_SYNC, IN_SYNC, is_thorough=True)
    wait = events.pop("final-reads")
    assert (wait["how"], wait["waited_s"], wait["limit_s"], wait["behind"]) == ("reads", 9, 10, {"n2": "9 entries"})
    assert events == {"identical-replicas": {}, "convergence": {"equal": True}}


async def test_a_bug_in_the_hook_is_recorded_and_the_reads_are_repeated_instead(finish):
    used, events = await finish(UsageError("in_sync has a bug"))
    assert (used, events["hook-failed"]) == ([HOOK, ("reads", 10, False)], {"says": "in_sync has a bug; the final reads did not use it"})
