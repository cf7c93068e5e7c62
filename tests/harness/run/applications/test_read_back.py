"""A client program that reads back nothing ends the run before any fault. A partial loss, a delay or an error does not."""

import asyncio
import time

import pytest

from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.harness.run.applications.read_back import ReadBack
from splitbrain.harness.run.workers.client_worker import ClientWorker
from splitbrain.workloads.set import SetWorkload
from testkit import virtual_time


class Client:
    def __init__(self, shown, lag_s):
        self.shown, self.visible_at = shown, time.monotonic() + lag_s

    def open(self): ...

    def close(self): ...

    def elements(self, name, ext):
        if self.shown is None:
            raise ConnectionError
        return self.shown if time.monotonic() >= self.visible_at else []


@pytest.mark.parametrize(
    ("shown", "lag_s", "healthy_s", "is_refused"),
    [([], 0, 5, True), (["0", "1"], 0, 5, True), ([1], 0, 5, False), ([0, 1], 3, 5, False), (None, 0, 5, False), ([], 0, 1, False)],
)
def test_only_a_program_that_shows_no_write_is_refused(shown, lag_s, healthy_s, is_refused):
    check, stop = ReadBack(), asyncio.Event()
    workload = SetWorkload(WorkloadContext(["n1"], 1, "", {}, "eventual-consistency", 0))

    async def run():
        for number in (0, 1):
            check.observe(Op(number, 0, 0, "ok", "add", number))
        await check.watch(lambda: [ClientWorker(workload, lambda node: Client(shown, lag_s), "n1")], healthy_s, stop)

    virtual_time.run(run)
    assert stop.is_set() is is_refused
    assert (check.error is not None) is is_refused
