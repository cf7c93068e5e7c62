"""A partition with `client_timeout`: whose requests time out early, how often, and until when."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest

from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.op import INFO, INVOKE, OK, Op
from splitbrain.harness.run.clients.impatient_clients import MAX_ABANDONED_OPS, ImpatientClients
from splitbrain.harness.run.workers.interpreter import SECOND, Interpreter
from splitbrain.harness.store.journal import Journal
from tests.harness.run.failing_over import FailingOver, run_schedule

TIMEOUT_S = 0.003
PAIRS = [["n1", "n2"], ["n2", "n1"], ["n1", "n3"], ["n3", "n1"]]


def isolate_n1(impatient, **params):
    impatient.observe(Op(7, 0, "nemesis:0", INVOKE, "partition", {"params": params}))
    impatient.observe(Op(8, 0, "nemesis:0", OK, "partition", {"params": params, "nodes": ["n1"], "pairs": PAIRS}))


def list_timeouts(params, node="n1", sent_s=0, opening=False, healed=None, clients=1):
    """Return the threads that time out, for clients whose requests are always pending. It is 1 s after the start."""
    timed_out = []
    pending = Op(1, sent_s * SECOND, 0, INVOKE, "write", None, None, node)
    interpreter = SimpleNamespace(clock=lambda: SECOND, get_pending_op=lambda thread: pending, time_out=timed_out.append)

    async def play():
        impatient = ImpatientClients(interpreter, [SimpleNamespace(opening=opening)] * clients)
        isolate_n1(impatient, **params)
        if healed is not None:
            impatient.observe(Op(9, 0, "nemesis:0", INVOKE, "heal", {"of": healed}))
        for _ in range(2 * MAX_ABANDONED_OPS):
            await asyncio.sleep(TIMEOUT_S)
        impatient.close()

    asyncio.run(play())
    return timed_out


@pytest.mark.parametrize("healed", [None, 3])
def test_the_number_of_early_timeouts_is_limited_and_another_heal_does_not_end_them(healed):
    assert list_timeouts({"client_timeout": TIMEOUT_S}, healed=healed) == [0] * MAX_ABANDONED_OPS


def test_the_limit_holds_when_more_clients_wait_than_it_has_left():
    assert len(list_timeouts({"client_timeout": TIMEOUT_S}, clients=5)) == MAX_ABANDONED_OPS


@pytest.mark.parametrize("reason", [{"node": "n2"}, {"sent_s": 1}, {"opening": True}, {"healed": 7}, {"healed": "all"}])
def test_other_requests_keep_their_timeout(reason):
    assert list_timeouts({"client_timeout": TIMEOUT_S}, **reason) == []


@pytest.mark.parametrize("params", [{}, {"client_timeout": 0.0}])
def test_an_ordinary_partition_changes_no_timeout(params):
    assert list_timeouts(params) == []


class StuckClient:
    read_only, node, blocking, opening = frozenset(), "n1", False, False

    async def invoke(self, op):
        await asyncio.Event().wait()

    def retire(self):
        return False


def test_an_abandoned_write_is_indefinite_and_its_thread_writes_again(tmp_path):
    seen, clients, ticks = [], [StuckClient()], itertools.count(0, SECOND // 1000)
    journal = Journal(tmp_path / "history.jsonl", {"splitbrain": 1})
    interpreter = Interpreter(dict(enumerate(clients)), journal, clock=lambda: next(ticks), op_timeout_s=1000, observe=seen.append)

    async def play():
        impatient = ImpatientClients(interpreter, clients)
        isolate_n1(impatient, client_timeout=TIMEOUT_S)
        await asyncio.wait_for(interpreter.run(gen.limit(3, lambda: {"f": "write"}), 2000, tune_gc=False), 30)
        impatient.close()

    asyncio.run(play())
    journal.close()
    completions = [(op.process, op.type, op.error) for op in seen if op.type != INVOKE]
    assert completions == [(process, INFO, "timeout") for process in range(3)]


def test_an_early_timeout_does_not_wait_for_an_older_request_to_another_node(tmp_path):
    seen, clients, ticks = [], [StuckClient(), StuckClient()], itertools.count(0, SECOND // 1000)
    clients[0].node = "n2"
    stop, journal = asyncio.Event(), Journal(tmp_path / "history.jsonl", {"splitbrain": 1})

    def observe(op):
        seen.append(op)
        if op.type == INFO:
            stop.set()

    interpreter = Interpreter(dict(enumerate(clients)), journal, clock=lambda: next(ticks), op_timeout_s=1000, observe=observe)

    async def play():
        impatient = ImpatientClients(interpreter, clients)
        isolate_n1(impatient, client_timeout=TIMEOUT_S)
        await asyncio.wait_for(interpreter.run(gen.limit(2, lambda: {"f": "write"}), 2000, stop, tune_gc=False), 10)
        impatient.close()

    asyncio.run(play())
    journal.close()
    assert seen[0].node == "n2"
    assert [(op.node, op.error) for op in seen[2:]] == [("n1", "timeout"), ("n2", "the run was stopped")]


@pytest.mark.slow
@pytest.mark.timing
def test_a_run_applies_the_timeout_of_its_schedule(tmp_path, monkeypatch):
    asked = []

    def note(self, nodes, timeout_s):  # not a coroutine, which a prompt heal would cancel before it began
        asked.append((set(nodes), timeout_s))
        return asyncio.sleep(0)

    monkeypatch.setattr(ImpatientClients, "_abandon_ops", note)
    schedule = '[[line]]\nat = "0s"\nfault = "partition"\ntarget = "n1"\nclient_timeout = "0.5T"\nfor = "2T"\n'
    run_schedule(tmp_path, FailingOver, schedule, time_limit=3)  # a garbage collection at the start must not use it up
    assert asked == [({"n1"}, 0.05)]
