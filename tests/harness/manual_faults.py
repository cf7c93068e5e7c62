"""Helpers for tests of the `splitbrain fault` command."""

import asyncio
import time

from splitbrain.harness.cli.diagnostics.manual_fault import ManualFault
from splitbrain.harness.cli.diagnostics.view import FaultView
from splitbrain.harness.store.plan import Plan

CONNECT = "import socket,sys; socket.create_connection((sys.argv[1], 7000), 0.4).close()"


def manual_fault(containers, kind, lasts_s=0.6, nodes=(), seed=3, **params):
    """Return a manual fault on these containers that has not started yet."""
    plan = Plan("by-hand", cluster="docker", containers=[each.name for each in containers], seed=seed)
    line = {"fault": kind, **({} if "shape" in params else {"target": "all"}), **params}
    return ManualFault(plan, line, list(nodes), lasts_s, FaultView(silent=True))


async def until(condition, seconds=8.0):
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        if await asyncio.to_thread(condition):
            return True
        await asyncio.sleep(0.05)
    return False
