"""The session of a sweep: its clients, its load in portions, its history, and what its checkers are given."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import AsyncMock, MagicMock, call

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.compiled.policy import NotCompiled
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec, Require
from splitbrain.harness.core.protocols.points import DETAILS, FILE_CALLS, UNTRACED, list_point_effects
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.run.load.driver import SLACK_S
from splitbrain.harness.run.planning.crash_needs import explain_unpromised, get_effect, list_crash_effects
from splitbrain.harness.run.recovery.final_phase import FINAL_LIMIT_S, LARGE_READ_TIMEOUT_S
from splitbrain.harness.store.crashes import Crash
from splitbrain.harness.sweeps.crashes import checks, loads
from splitbrain.harness.sweeps.crashes import session as sessions
from splitbrain.harness.sweeps.crashes.coverage import classify_op, describe_load

PATH = Path("histories/1.jsonl")


class Access(NamedTuple):
    node: str
    session: object = None
    timeout_s: float = 0


class Counting(NamedTuple):
    """A generator of the numbers up to `last`. It moves on when it hears that its number was invoked."""

    number: int
    last: int

    def op(self, ctx):
        assert ctx == "context"
        return (None, None) if self.number > self.last else (self.number, self)

    def update(self, ctx, event):
        assert ctx == "context"
        return self._replace(number=event.value + 1)


class Bench:
    """A session whose interpreter completes each operation in a second, as the next of `answers` says, or else as an add that succeeds."""

    def __init__(self, monkeypatch, op_timeout=1, last=99):
        self.answers, self.runs, self.now, self.monotonic = [], [], 50, lambda: self.now
        self.journal, self.interpreter = MagicMock(), MagicMock(return_value=SimpleNamespace(run=self.run, close=AsyncMock()))
        self.journal.return_value.record.side_effect = lambda op: setattr(op, "index", 7)
        self.workers = MagicMock(side_effect=lambda *arguments: MagicMock(arguments=arguments))
        self.generators = SimpleNamespace(lift=Counting._make, stagger=MagicMock(side_effect=lambda gap_s, inner, seed: inner))
        replaced = {"Journal": self.journal, "Interpreter": self.interpreter, "ClientWorker": self.workers, "gen": self.generators}
        replaced |= {"time": self, "is_blocking": {"Client": True}.get, "scale_limit": float}
        for name, value in replaced.items():
            monkeypatch.setattr(sessions, name, value)
        target = SimpleNamespace(name="store", client_class=lambda: "Client")
        setup = SimpleNamespace(plan=SimpleNamespace(rate=4, seed=9, op_timeout=op_timeout), target=target, client=lambda access: access)
        context = SimpleNamespace(nodes=["n1", "n2"], concurrency=3)
        self.workload = SimpleNamespace(name="set", context=context, read_only={"read"}, load=lambda: (1, last), final=lambda: None)
        self.session = sessions.Session(setup, SimpleNamespace(access=Access), self.workload, PATH, self.monotonic, lambda op: op.value)

    async def run(self, generator, limit_s, tune_gc):
        self.runs.append((limit_s, tune_gc, self.session.is_loading))
        observe = self.interpreter.call_args.kwargs["observe"]
        while (answer := generator.op("context")) != (None, None):
            value, generator = answer
            type_, f, error = self.answers.pop(0) if self.answers else ("ok", "add", None)
            observe(invocation := Op(0, 0, 0, "invoke", f, value))
            generator = generator.update("context", invocation)
            observe(Op(0, 0, 0, type_, f, value, error))
            self.now += 1


@pytest.fixture
def bench(monkeypatch):
    return Bench(monkeypatch)


@pytest.mark.parametrize(("op_timeout", "timeout_s"), [(1, LARGE_READ_TIMEOUT_S), (9999, 9999)])
def test_clients_are_spread_over_the_nodes_and_wait_long_enough_for_a_large_read(monkeypatch, op_timeout, timeout_s):
    bench = Bench(monkeypatch, op_timeout)
    (workers, journal), options = bench.interpreter.call_args
    assert (journal, options["clock"], options["op_timeout_s"]) == (bench.journal.return_value, bench.monotonic, timeout_s)
    bench.journal.assert_called_once_with(PATH, {"splitbrain": 1, "run": "histories", "workload": "set", "target": "store"})
    for thread, home in enumerate(["n1", "n2", "n1"]):
        workload, open_client, node, blocking = workers[thread].arguments
        assert (workload, open_client("n2"), node, blocking) == (bench.workload, Access("n2", {}, timeout_s), home, True)
    assert (len(workers), bench.session.path, bench.session.is_loading, bench.session.halted) == (3, PATH, False, False)


@pytest.mark.parametrize(("ops", "seconds", "done"), [(3, 0, 3), (3, 2, 3), (3, 5, 5), (0, 0, 0)])
async def test_a_load_lasts_for_both_its_operations_and_its_seconds(bench, ops, seconds, done):
    await bench.session.load(ops, seconds)
    assert (len(bench.session.invoked_at), bench.runs) == (done, [(seconds + ops / 4 + SLACK_S, False, True)])
    assert bench.generators.stagger.call_args.args[::2] == (0.25, 9)


async def test_the_next_portion_continues_with_new_values_until_the_load_is_halted_or_exhausted(monkeypatch):
    bench = Bench(monkeypatch, last=6)
    session = bench.session
    for halted, ops in ((False, 0), (False, 2), (True, 9), (False, 2)):
        session.halted = halted
        await session.load(ops)
    assert (session.invoked_at, [op.type for op in session.ops]) == ([1, 2, 3, 4], ["invoke", "ok"] * 4)
    await session.load(9)
    assert (session.invoked_at[4:], session.acknowledged) == ([5, 6], 6)


async def test_only_three_unanswered_operations_in_a_row_end_a_portion(bench):
    lost, read = ("info", "add", "timeout"), ("ok", "read", None)
    bench.answers = [lost, lost, read, lost, lost, lost, lost, lost, ("info", "add", "reset"), read]
    assert bench.session.describe_last_error() == ""
    await bench.session.load(20)
    assert (len(bench.session.invoked_at), bench.session.acknowledged) == (6, 0)
    await bench.session.load(20)
    assert (len(bench.session.invoked_at), bench.session.describe_last_error()) == (9, "; the last error was: reset")


async def test_final_reads_are_in_the_history_but_are_no_load(bench):
    await bench.session.read()
    bench.workload.final = lambda: Counting(1, 1)
    await bench.session.read()
    assert bench.runs == [(FINAL_LIMIT_S, False, False)]
    assert (len(bench.session.ops), bench.session.invoked_at, bench.session.acknowledged) == (2, [], 0)


async def test_a_fault_is_written_at_once_and_the_history_is_closed_with_the_clients(bench):
    assert bench.session.record("nemesis:0", "invoke", "kill", {"line": 0}) == 7
    bench.session.record("nemesis:0", "fail", "kill", None, "too late")
    await bench.session.close()
    ops = [Op(7, 50, "nemesis:0", "invoke", "kill", {"line": 0}), Op(7, 50, "nemesis:0", "fail", "kill", None, "too late")]
    assert bench.session.ops == ops
    assert bench.journal.return_value.mock_calls == [call.record(ops[0]), call.flush(), call.record(ops[1]), call.flush(), call.close()]
    bench.interpreter.return_value.close.assert_awaited_once_with()


def test_after_a_restart_each_client_connects_again_without_a_backoff(bench):
    bench.session.reconnect()
    workers = bench.interpreter.call_args.args[0].values()
    assert [(worker.retire.call_count, worker.backoff_s, worker.not_before) for worker in workers] == [(1, 0, 0)] * 3


async def test_a_load_that_waits_for_a_write_or_a_delete_gives_up_after_sixty_operations(bench):
    bench.answers, bench.workload.context.options = [("ok", "read", None)] * 99, {"removes": "0.2"}
    await loads.load_one_write(bench.session)
    assert len(bench.session.invoked_at) == 60
    await loads.load_until_delete(bench.session, SimpleNamespace(kinds=["add", "add", "remove"]))
    assert len(bench.session.invoked_at) == 61


@pytest.mark.parametrize(
    ("max_ops", "max_s", "answers", "since"), [(5, 10, [], [1, 50]), (15, 0, [], [1, 50, 55]), (15, 0, ["fail"] * 5, [])]
)
async def test_the_load_to_a_point_lasts_for_its_operations_and_seconds_unless_writes_fail(
    bench, monkeypatch, max_ops, max_s, answers, since
):
    monkeypatch.setattr(loads, "time", SimpleNamespace(monotonic=bench.monotonic, monotonic_ns=bench.monotonic))
    watch, crash = SimpleNamespace(mark=lambda: 1, has_recurred=AsyncMock(return_value=False)), Crash(max_ops=max_ops, max_s=max_s)
    bench.answers = [(type_, "add", "full") for type_ in answers]
    await loads.load_until_point(bench.session, watch, crash, "n1", asyncio.Event())
    # Each look goes back to the start of the portion before, since the two calls of a point may lie in two portions.
    assert watch.has_recurred.await_args_list == [call(crash, "n1", since_ns) for since_ns in since]


def check_session(monkeypatch, ops, expected="", verdict=None):
    """Return the results, and the arguments of each check."""
    checked = []

    def check(checker, history, context):
        checked.append((checker, list(history.ops), context))
        if isinstance(verdict, BaseException):
            raise verdict
        return verdict or Verdict(True)

    monkeypatch.setattr(checks, "make_checker", lambda spec, request: (spec.name, request))
    monkeypatch.setattr(checks, "check_and_verify", check)
    workload = SimpleNamespace(model="eventual", context=SimpleNamespace(nodes=("n1", "n2")), judges=lambda: [CheckerSpec("set")])
    workload.requires = lambda: [Require("read", "final", per_node=1)]
    target = SimpleNamespace(judges=lambda options: [CheckerSpec(name) for name in options])
    setup = SimpleNamespace(plan=SimpleNamespace(expected=expected, target_options={"own": 1}), target=target)
    return checks.check_session(setup, SimpleNamespace(workload=workload, ops=ops, path=PATH), Events([{"event": "exit"}]), 100), checked


@pytest.mark.parametrize(("times", "end", "promised", "model"), [([], 101, "", "eventual"), ([90, 95, 120], 121, "strong", "strong")])
def test_the_checkers_of_a_session_take_its_last_reads_for_the_final_phase_of_a_run(monkeypatch, times, end, promised, model):
    ops = [Op(index, time, 0, "ok", "add", 1) for index, time in enumerate(times)]
    results, checked = check_session(monkeypatch, ops, promised)
    context = CheckContext(model, ["n1", "n2"], [Phase("final", 100, end)], events=[{"event": "exit"}], is_run=True)
    assert checked == [((name, CheckRequest()), ops, context) for name in ("set", "own", "not-recovered", "unexpected-exit")]
    assert (results.path, results.expected, results.notes, list(results.checkers)) == (str(PATH), model, [], ["set", "own", "reads"])
    assert results.reasons == [Reason("no-final-read", "no read succeeded on n1, n2")]


def test_a_session_that_needs_the_compiler_says_how_to_get_it(monkeypatch):
    results, _ = check_session(monkeypatch, [], verdict=NotCompiled())
    assert Reason("not-compiled", "the history needs compiled code", hint="`splitbrain prepare --kernels` builds it") in results.reasons


@pytest.mark.parametrize(("type_", "start"), [("stale", "stale:"), ("not-recovered", "it does not start again:")])
def test_a_long_effect_is_cut_at_three_hundred_characters(type_, start):
    def describe(text):
        return checks.describe_effect(SimpleNamespace(broken=[type_], at_end=[], anomalies=[Anomaly(type_, text, witness={"says": text})]))

    fitting = "a" * (299 - len(start))
    assert (describe(fitting), describe(f"{fitting}a")) == (f"{start} {fitting}", f"{start} …")


def test_a_loss_is_given_with_the_other_anomalies():
    results = SimpleNamespace(broken=["stale", "lost-write", "corrupt"], at_end=[SimpleNamespace(on_no_node=count) for count in (1, 2)])
    assert checks.describe_effect(results) == "3 acknowledged writes lost (also found: stale, corrupt)"


def test_a_target_may_classify_its_operations_and_describe_its_load():
    target = SimpleNamespace(choose_sweep_load=print, classify_op=lambda op: f"over{op.f}", describe_load=lambda done: f"{len(done)} kind")
    write = Op(0, 0, 0, "invoke", "write", 1)
    assert (classify_op(target, write), classify_op(None, write)) == ("overwrite", "write")
    assert describe_load(target, {"write": 2}) == "2 write; 1 kind"
    assert describe_load(None, {"add": 2}) == "2 add; no element was changed or removed; try -w removes=0.2, or another --workload"


def test_a_cluster_for_crashes_records_all_calls_and_has_the_effects_of_its_faults():
    recording = {"process", *list_point_effects((*FILE_CALLS, UNTRACED, DETAILS), record=True)}
    assert list_crash_effects([]) == recording
    assert list_crash_effects(["lost", "eio"]) >= recording | {get_effect("lost"), get_effect("eio")}
    assert list_crash_effects(["metadata"]) > list_crash_effects(["lost"])  # the disk needs another option
    target = SimpleNamespace(unpromised=lambda: {get_effect("lost"): "it never syncs"})
    assert [explain_unpromised(fault, target) for fault in ("kill", "torn")] == ["", "it never syncs"]
