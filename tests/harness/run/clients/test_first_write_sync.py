"""The load is held for the sync after its first write, and goes on by itself."""

import asyncio
import time

from splitbrain.harness.core.generators import any_of, clients, cycle, delay
from splitbrain.harness.run.clients.first_write_sync import FirstWriteSync, HeldLoad
from splitbrain.harness.run.workers.interpreter import Interpreter
from splitbrain.harness.store.journal import Journal
from testkit import virtual_time
from tests.nemeses.model_system import ModelSystem
from tests.nemeses.schedule_drivers import S, driver


def test_load_resumes_long_before_the_first_fault(tmp_path):
    schedule = driver(tmp_path, '[[line]]\nat = "20s"\nfault = "kill"\ntarget = "all"\nfor = "1s"\n')
    ops = []

    async def work():
        origin, first_write = time.monotonic_ns(), FirstWriteSync(())
        workers = dict.fromkeys([0, *schedule.threads()], ModelSystem(1.0))
        journal = Journal(tmp_path / "history.jsonl", {})
        interpreter = Interpreter(workers, journal, clock=lambda: time.monotonic_ns() - origin, op_timeout_s=2.0, observe=ops.append)
        watching = asyncio.create_task(first_write.watch(lambda: asyncio.sleep(2), 5.0, interpreter.wake.set))
        load = HeldLoad(first_write, delay(0.1, cycle([{"f": "write", "value": 1}])))
        await interpreter.run(any_of(clients(load), schedule.generator(0, 30 * S)), 4.5, tune_gc=False)
        await watching
        journal.close()

    virtual_time.run(work)
    assert {op.time // S for op in ops} == {0, 2, 3, 4}
