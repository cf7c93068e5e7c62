"""Sampling a node's status: what is stored, and how mistakes in the target's code are reported."""

import asyncio
from types import SimpleNamespace

import pytest

import splitbrain as sb
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.run.watchers import status_sampler
from splitbrain.harness.run.watchers.status_sampler import NodeSampler, Problems, list_invariants, sample_statuses
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.statuses import STATUS_FILE, read_statuses
from testkit import virtual_time

NODE = sb.Node("n1", 0)


class Scripted(sb.Target):
    """Returns or raises its answers in turn, and then repeats the last one."""

    def __init__(self, answers, invariants=()):
        super().__init__({})
        self.answers, self.invariants = list(answers), invariants

    async def node_status(self, access):
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer

    def status_invariants(self):
        return self.invariants


async def poll(target, folder, times):
    """Return the stored samples and the warnings."""
    events = EventLog(folder / "events.jsonl")
    sampler = NodeSampler(target, sb.Access(NODE, None, {}, 1.0), list_invariants(target), Problems(events), folder / STATUS_FILE)
    for _ in range(times):
        await sampler.poll()
    await sampler.close()
    events.close()
    return read_statuses(folder).records, [event["says"] for event in events.log.for_users() if event["event"] == "hook-failed"]


async def test_a_node_that_is_down_for_a_while_is_no_problem(tmp_path):
    samples, warnings = await poll(Scripted([{"term": 1}, ConnectionRefusedError(), None, {"term": 2}]), tmp_path, 4)
    assert ([sample.status for sample in samples], warnings) == ([{"term": 1}, None, None, {"term": 2}], [])


async def test_a_new_status_is_confirmed_only_if_a_rule_needs_that(tmp_path):
    samples, _ = await poll(Scripted([{"term": 1}], [sb.OneVotePerTerm()]), tmp_path, 3)
    assert len(samples) == 4
    (tmp_path / STATUS_FILE).unlink()
    samples, _ = await poll(Scripted([{"term": 1}], [sb.OneVotePerTerm(atomic=True)]), tmp_path, 3)
    assert len(samples) == 3


@pytest.mark.parametrize(
    ("answer", "warning"),
    [
        (KeyError("raftTerm"), "node_status failed"),
        (NameError("oops"), "node_status failed"),
        (ConnectionRefusedError("closed"), "node_status never succeeded for n1"),
        ("term=3", "returned 'term=3', which is not a dict"),
        ({"term": b"3"}, "a value that JSON cannot hold"),
        ({"term": float("nan")}, "a value that JSON cannot hold"),
        ({"term": 3, "log": "x" * 5000}, "report a hash instead of the data"),
        ({"term": "10"}, "returned '10' for n1, but term must be a number"),
    ],
)
async def test_what_is_not_understood_is_reported_once(tmp_path, answer, warning):
    _, warnings = await poll(Scripted([answer], [sb.NeverDecreases("term")]), tmp_path, 3)
    assert len(warnings) == 1 and warning in warnings[0]


async def test_the_results_of_functions_are_stored(tmp_path):
    invariants = [sb.Holds("small", lambda size: size < 3, atomic=True), sb.HoldsOverTime("grows", "size", lambda old, new: old <= new)]
    samples, _ = await poll(Scripted([{"size": 3}, {}, {"size": 2}], invariants), tmp_path, 3)
    assert [sample.held for sample in samples] == [{"small": False}, {}, {"small": True, "grows": False}]


@pytest.mark.parametrize(("test", "warning"), [(lambda size: None, "returned None instead"), (lambda size: size["x"], "TypeError")])
async def test_a_broken_function_blames_nobody(tmp_path, test, warning):
    samples, warnings = await poll(Scripted([{"size": 3}], [sb.Holds("mine", test)]), tmp_path, 2)
    assert not any(sample.held for sample in samples)
    assert len(warnings) == 1 and "the invariant 'mine'" in warnings[0] and warning in warnings[0]


async def test_a_blocking_hook_keeps_its_connection_until_it_fails(tmp_path):
    opened, closed = [], []

    class Connected(sb.Target):
        def node_status(self, access):
            if "connection" not in access.session:
                opened.append(number := len(opened))
                access.session.update(connection=SimpleNamespace(close=lambda: closed.append(number)), calls=0)
            access.session["calls"] += 1
            if access.session["calls"] > 2:
                raise ConnectionResetError
            return {"boot": opened[-1]}

    samples, _ = await poll(Connected({}), tmp_path, 4)
    assert [sample.status for sample in samples] == [{"boot": 0}, {"boot": 0}, None, {"boot": 1}]
    assert closed == [0, 1]


def test_invariants_that_cannot_be_used_are_refused():
    class WithoutHook(sb.Target):
        def status_invariants(self):
            return [sb.NeverDecreases("term")]

    for target, problem in [
        (WithoutHook({}), "has no method node_status"),
        (Scripted([], [sb.OneVotePerTerm]), "must return a list of invariants"),
        (Scripted([], None), "must return a list of invariants"),
        (Scripted([], [sb.OneVotePerTerm(), sb.OneVotePerTerm()]), "two invariants named"),
    ]:
        with pytest.raises(sb.UsageError, match=problem):
            list_invariants(target)
    with pytest.raises(sb.UsageError, match="a parameter for each field"):
        sb.Holds("mine", lambda: True)
    with pytest.raises(sb.UsageError, match="a function of two values"):
        sb.HoldsOverTime("mine", "term", lambda term: True)


@pytest.mark.parametrize(("time_limit", "urls", "count"), [(10, (), 50), (86_400, (), 100), (10, ("etcd://db",), 0)])
def test_the_number_of_samples_is_bounded(tmp_path, monkeypatch, time_limit, urls, count):
    monkeypatch.setattr(status_sampler, "MAX_POLLS", 100)
    running = Running(Scripted([{"term": 1}]), SimpleNamespace(nodes=[NODE], apart={}), lambda node: sb.Access(NODE, None, {}, 1.0))
    events = EventLog(tmp_path / "events.jsonl")

    async def run():
        async with sample_statuses(running, SimpleNamespace(healthy=0, max_fault_phase_s=time_limit, urls=urls), events, tmp_path):
            await asyncio.sleep(time_limit - 0.01)

    virtual_time.run(run)
    events.close()
    assert len(read_statuses(tmp_path).records) == count
