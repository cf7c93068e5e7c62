"""Comparing replicas: differences match their definition, unresponsive nodes time out, and convergence after a heal is measured."""

import asyncio
import json
import random
import threading

from splitbrain.harness.clusters.replicas.compare import _format_cell
from splitbrain.harness.clusters.replicas.convergence import DUMP_TIMEOUT_S, ConvergenceMonitor, format_convergence
from splitbrain.harness.clusters.replicas.differences import can_dump_replicas, find_differences, format_difference, snapshot_replicas
from splitbrain.harness.core.events.replicas import ConvergenceResult, Difference, ReplicasCompared
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.capabilities import ErrorTable
from testkit.harness.stored_events import to_pair
from tests.harness.fake_replicas import NODES, Client, Held


class NeverCloses(Client):
    async def close(self):
        await asyncio.Event().wait()


class Blocking:
    errors = ErrorTable()
    never = threading.Event()

    def __init__(self, target, node):
        self.target, self.node = target, node

    def open(self):
        pass

    def dump(self, prefix="", ext=None):
        if self.target.wrong.get(self.node) == "silent":
            self.never.wait()
        return self.target.held[self.node]

    def close(self):
        pass


def is_same_json(one, other):
    """Compare as JSON does: 1, 1.0, true and "1" are four different values."""
    return repr(one) == repr(other)


def find_differences_naively(dumps, placed):
    """Return the keys on which two holders differ. If the holders are unknown, compare only nodes that have the key."""
    apart = set()
    for key in {key for held in dumps.values() for key in held}:
        for one in dumps:
            for other in dumps:
                if placed is None and not (key in dumps[one] and key in dumps[other]):
                    continue
                if placed is not None and not {one, other} <= set(placed.get(key, dumps)):
                    continue
                if not is_same_json(dumps[one].get(key) or None, dumps[other].get(key) or None):
                    apart.add(key)
    return apart


async def conclude(run):
    """Return the last comparison as it is stored."""
    return to_pair(ReplicasCompared(await run.looks.conclude()))[1]


def test_differences_of_random_dumps_match_the_definition():
    rng, apart, equal = random.Random(7), 0, 0
    values = [None, [], True, 1, 2, "1", [1], [1, 2], [2, 1], [1, 1]]
    for _ in range(1500):
        usual, strange = {key: rng.choice(values) for key in "abc"}, rng.choice([0.0, 0.05, 0.3])
        dumps = {
            node.name: {
                key: rng.choice(values) if rng.random() < strange else usual[key] for key in "abc" if rng.random() >= strange or key == "c"
            }
            for node in NODES
        }
        placed = rng.choice([None, {}, {"a": ["n1", "n2"], "b": ["n3"]}])
        found = find_differences(dumps, Held(dumps, placed), NODES)
        assert {each.key for each in found} == find_differences_naively(dumps, placed), (dumps, placed)
        apart, equal = apart + bool(found), equal + (not found)
        for each in found:
            for node, elements in each.lacks.items():  # what a node is said to lack, another one has
                assert elements and not any(is_same_json(element, own) for element in elements for own in dumps[node].get(each.key) or [])
                assert all(any(is_same_json(e, own) for held in dumps.values() for own in held.get(each.key) or []) for e in elements)
    assert apart > 450 and equal > 450


def test_difference_is_formatted_per_node():
    (one,) = find_differences({"n1": {"k": 1}, "n2": {"k": 2}, "n3": {}}, Held({}, {}), NODES)
    assert format_difference(one) == "k: 1 on n1; 2 on n2; null on n3"
    (one,) = find_differences({"n1": {"s": [1, 2, 3]}, "n2": {"s": [1]}}, Held({}), NODES)
    assert one == Difference("s", lacks={"n2": [2, 3]}, behind={"n1": 0, "n2": 2})
    assert format_difference(one.truncate(1)) == "s: n2 lacks 2 (2)"
    assert [_format_cell(one, node) for node in ("n1", "n2", "n3")] == ["lacks nothing", "lacks 2 (2, 3)", "-"]  # n3 need not hold it
    assert one.restrict_to({("s", "3"), ("s", "4"), ("t", "2")}) == Difference("s", lacks={"n2": [3]}, behind={"n1": 0, "n2": 1})
    assert one.restrict_to({("s", "4")}) is None  # what was just on its way in another look


async def test_unresponsive_nodes_are_reported_and_not_waited_for():
    held = {node.name: {"p-a": 1, "q": 2} for node in NODES}
    target = Held(held, wrong={"n1": ConnectionRefusedError("refused"), "n2": "silent"})
    seen = await asyncio.wait_for(snapshot_replicas(target, target.accesses(), "p-", 0.05), 5)
    assert seen.dumps == {"n3": {"p-a": 1}}
    assert seen.silent == {"n1": "refused", "n2": "no answer within 0.05 s"}
    closing = Held(held, wrong={"n2": "silent"}, client=NeverCloses)
    seen = await asyncio.wait_for(snapshot_replicas(closing, closing.accesses(), "", 0.05), 5)
    assert set(seen.silent) == {"n1", "n2", "n3"}
    blocking = Held(held, wrong={"n2": "silent"}, client=Blocking)
    assert can_dump_replicas(blocking)
    seen = await asyncio.wait_for(snapshot_replicas(blocking, blocking.accesses(), "", 0.5), 5)
    assert set(seen.dumps) == {"n1", "n3"} and set(seen.silent) == {"n2"}
    Blocking.never.set()


async def test_invalid_dump_counts_as_no_answer():
    target = Held({"n1": {"k": 2**70}, "n2": {"k": "\ud800"}, "n3": {"k": {1, 2}}})
    seen = await snapshot_replicas(target, target.accesses(), "", 5)
    assert set(seen.silent) == {"n2"} and [each.key for each in find_differences(seen.dumps, target, NODES)] == ["k"]
    target = Held({node.name: ["k"] for node in NODES}, client=Blocking)
    seen = await snapshot_replicas(target, target.accesses(), "", 5)
    assert seen.silent["n1"] == 'TypeError: dump must return a mapping, not ["k"]'


class FakeRun:
    """Drives a `Convergence` with a clock that the test controls, one comparison at a time."""

    def __init__(self, held, **more):
        self.s, self.index, self.target = 0.0, 0, Held(held, {}, **more)
        self.looks = ConvergenceMonitor(self.target, self.target.accesses(), "", lambda: round(self.s * 1e9))

    def nemesis(self, type_, f, value=None, process="nemesis:0"):
        self.looks.observe(Op(self.index, 0, process, type_, f, value))
        self.index += 1
        return self.index - 1

    def fault(self, heal=True):
        index = self.nemesis(INVOKE, "partition")
        self.nemesis(OK, "partition")
        if heal:
            self.nemesis(INVOKE, "heal", {"of": index})
            self.nemesis(OK, "heal", {"of": index})
        return index

    async def look(self, at_s, **held):
        self.s = at_s
        self.target.held.update(held)
        await self.looks._compare()


async def test_convergence_time_counts_from_the_heal_and_ignores_later_writes():
    run = FakeRun({"n1": {"a": 1, "b": 1}, "n2": {"a": 1}, "n3": {"a": 1}})
    await run.look(0.5)  # before any fault nothing is counted
    run.s = 2.0
    run.fault()
    await run.look(2.1, n1={"a": 1, "b": 1, "under way": 1})
    await run.look(2.2, n1={"a": 1, "b": 1, "new": 1})  # "under way" has arrived, "new" is not what the fault left
    await run.look(2.5, n2={"a": 1, "b": 1}, n3={"a": 1, "b": 1})
    await run.look(3.0, n1={"a": 1, "b": 1})
    told = await conclude(run)
    assert told["heals"] == [{"at_s": 2.0, "apart": 1, "equal_after_s": 0.5}]
    assert (told["still"], told["worst"], told["keys"]) == (0, 2, 2)
    assert format_convergence(told) == [
        "replicas: all equal at the end; largest difference seen: 2 entries",
        "  healed at 2.0 s: 1 entry differed at that time, converged 0.5 s later",
    ]


class SlowClient(Client):
    async def dump(self, prefix="", ext=None):
        await asyncio.sleep(DUMP_TIMEOUT_S + 0.1)
        return await super().dump(prefix)


async def test_the_last_comparison_waits_for_dumps_that_are_too_slow_during_the_load():
    told = await conclude(FakeRun({"n1": {"a": 2}, "n2": {"a": 2}, "n3": {"a": 1}}, client=SlowClient))
    assert (told["silent"], told["still"]) == ({}, 1)


async def test_a_comparison_during_the_load_does_not_wait_for_slow_dumps():
    run = FakeRun({node.name: {"a": 1} for node in NODES}, client=SlowClient)
    await run.look(1)
    assert set(run.looks.silent) == {"n1", "n2", "n3"}


async def test_the_result_has_text_for_a_value_that_json_lacks():
    told = await conclude(FakeRun({"n1": {"a": 1j}, "n2": {"a": 2j}, "n3": {"a": 2j}}))
    assert told["still"] == 1 and "1j" in json.dumps(told)


async def test_heal_counts_only_when_no_fault_is_active():
    run = FakeRun({node.name: {"a": node.index} for node in NODES})
    first = run.fault(heal=False)
    run.nemesis(INVOKE, "pause", process="nemesis:1")
    run.nemesis(FAIL, "pause", process="nemesis:1")  # it never was in place
    run.nemesis(OK, "heal", {"of": 99})
    assert not run.looks.result.heals
    run.nemesis(OK, "heal", {"of": first})
    await run.look(1.0)
    run.fault(heal=False)
    run.nemesis(INVOKE, "heal", {"of": "all"}, "nemesis")
    run.nemesis(OK, "heal", {"of": "all"}, "nemesis")
    assert [heal.equal_after_s for heal in run.looks.result.heals] == [None, None]
    told = await conclude(run)
    assert (told["still"], told["still_keys"], told["examples"]) == (1, 1, [{"key": "a", "values": {"n1": 0, "n2": 1, "n3": 2}}])
    assert "replicas still differ at the end, in 1 of 1 keys" in format_convergence(told)[0]


async def test_convergence_needs_answers_from_all_nodes():
    run = FakeRun({"n1": {"a": 2}, "n2": {"a": 2}, "n3": {"a": 1}}, wrong={"n3": ConnectionRefusedError("down")})
    run.fault()
    await run.look(0.1)
    await run.look(0.2)  # the two that answer are equal
    told = await conclude(run)
    assert format_convergence(told) == [
        "replicas: not all nodes could be compared at the end; largest difference seen: 0 entries",
        "  healed at 0.0 s: not seen to converge before the end",
        "  n3 did not answer: down",
    ]
    run.target.wrong.clear()
    await run.look(1.0)
    run.target.wrong["n3"] = TimeoutError()
    await run.look(1.2)  # it held something else when it was last heard
    run.target.wrong.clear()
    await run.look(1.5, n3={"a": 2})
    assert run.looks.result.heals[0].equal_after_s == 1.5 and run.looks.result.silent == {}


async def test_refused_fault_does_not_interrupt_the_convergence_measurement():
    run = FakeRun({"n1": {"a": 1}, "n2": {"a": 1}, "n3": {"a": 0}})
    run.nemesis(INVOKE, "clock")
    run.nemesis(FAIL, "clock")
    assert run.looks.result.heals == []
    run.fault()
    await run.look(0.5)
    run.nemesis(INVOKE, "clock")
    await run.look(0.6)  # whether it breaks anything is not known yet
    run.nemesis(FAIL, "clock")
    await run.look(0.9)
    await run.look(1.0, n3={"a": 1})
    (heal,) = run.looks.result.heals
    assert (heal.apart, heal.equal_after_s) == (1, 1.0)


def test_a_key_with_control_characters_stays_text():
    assert format_difference(Difference("a\x00\x1b[31m", {"n1": 1, "n2": None})) == "a\\x00\\x1b[31m: 1 on n1; null on n2"


def test_drop_in_a_nodes_entry_count_is_recorded():
    told = ConvergenceResult()
    for at, sizes in enumerate(({"n1": 5, "n2": 5}, {"n1": 9, "n2": 9}, {"n2": 0}, {"n1": 2, "n2": 3}, {"n1": 1})):
        told.record_sizes(at, at + 0.25, {node: {"set": list(range(size)), "key": "value"} for node, size in sizes.items()})
    assert [(one.node, one.between_s, one.before, one.after) for one in told.shrank] == [
        ("n2", (1, 2.25), 10, 1),
        ("n1", (1, 3.25), 10, 3),
        ("n1", (3, 4.25), 3, 2),
    ]
    assert told.held["n2"] == [(0, 6), (1, 10), (2, 1), (3, 4)]
    for at in range(2_000):
        told.record_differences(at, at)
    assert 100 < len(told.course) <= 400 and (told.course[0], told.course[-1], told.worst) == ((0, 0), (1999, 1999), 1999)


def test_large_data_is_compared_only_if_final_reads_wait_for_it(monkeypatch):
    for name, value in {"MAX_ENTRIES": 3, "POLL_INTERVAL_S": 0.0, "DIVERGED_POLL_INTERVAL_S": 0.0}.items():
        monkeypatch.setattr(f"splitbrain.harness.clusters.replicas.convergence.{name}", value)
    held = {node.name: {"set": [1, 2]} for node in NODES}
    run = FakeRun(held)

    async def wait_until(condition):
        async with asyncio.timeout(30):
            while not condition():
                await asyncio.sleep(0.005)

    async def watched():
        looking = asyncio.create_task(run.looks.watch())
        await wait_until(lambda: run.looks.comparison_count > 1)
        held["n1"]["set"] = [1, 2, 3, 4]
        await wait_until(lambda: run.looks.apart)
        until = run.looks.comparison_count
        await asyncio.sleep(0.05)
        assert run.looks.comparison_count == until  # the one that noticed was the last
        told = await conclude(run)
        assert run.looks.comparison_count == until
        assert any("n1 was left out: it held more than" in line for line in format_convergence(told))
        run.looks.waited_for = True
        run.looks.healed_event.set()
        await wait_until(lambda: run.looks.comparison_count > until)
        looking.cancel()
        return until

    assert asyncio.run(watched()) < run.looks.comparison_count
    assert run.looks.apart
