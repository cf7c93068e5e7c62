"""A model of a system with elections, for tests in virtual time."""

import asyncio
import time

from splitbrain.harness.core.op import FAIL, OK, Op


class ModelSystem:
    """The worker of all threads. A fault on the primary causes a failover after `failover_s`, and writes fail until then.

    The old primary keeps its claim for `demotion_s` after the heal, and writes also fail for `sick_s` after it.
    """

    blocking, read_only, node = False, frozenset(), None

    def __init__(self, failover_s, demotion_s=0.0, sick_s=0.0, refuses=()):
        self.failover_s, self.demotion_s, self.sick_s, self.refuses = failover_s, demotion_s, sick_s, refuses
        self.election, self.deposed_until, self.sick_until = None, 0.0, 0.0
        self.on_new_primary = None

    def invoke(self, op):
        now = time.monotonic()
        if op.is_client:
            return Op(-1, 0, op.process, FAIL if self.election or now < self.sick_until else OK, op.f, op.value)
        if op.f in self.refuses:
            return Op(-1, 0, op.process, FAIL, op.f, op.value)
        if op.f == "heal":
            if self.election:
                self.election.cancel()
            self.election, self.deposed_until, self.sick_until = None, now + self.demotion_s, now + self.sick_s
        elif str(op.value["target"]).startswith("primary") and not self.election:
            self.election = asyncio.get_running_loop().call_later(self.failover_s, self.elect)
        return Op(-1, 0, op.process, OK, op.f, op.value)

    def elect(self):
        self.election = None
        self.on_new_primary()

    def retire(self):
        pass

    async def close(self):
        pass
