"""A fake fault backend for tests that drive a run without a cluster."""

import asyncio
import time


class FakeFaultBackend:
    """Each heal takes the next entry of `heals`: the seconds that it lasts, or an exception to raise."""

    def __init__(self, heals):
        self.heals, self.begun, self.done = list(heals), 0, []

    async def mechanisms(self):
        return {}

    async def settle_disks(self):
        pass

    async def heal(self, closing=False):
        self.begun += 1
        step = self.heals.pop(0)
        if isinstance(step, Exception):
            raise step
        await asyncio.sleep(step)
        self.done.append(time.monotonic())
        return {"healed": True, "left": [], "ours": [], "tokens": {}}
