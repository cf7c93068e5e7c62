"""One case of a fault matrix (`matrices.py`): it injects faults into one real node, and asserts what the node then reports."""

import asyncio
import contextlib
import itertools
import json
import time
from random import Random

from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.nemesis.fault import Outcome, Running, View
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.settings import registry
from splitbrain.nemeses.schedule.parameters import parse_parameters

PORT, OFFSET_S, ANSWER_TIMEOUT_S, FULL_BYTES = 7097, 3600, 15.0, 1 << 20
DAMAGE = {"files": "table", "majority_too": True}
PROCESS_FAULTS = {
    "pause": {},
    "kill": {},
    "stop": {"limit": 3.0},  # su takes 2 s
    "restart": {},
    "rolling": {"by": "kill", "limit": 3.0},
    "slow_cpu": {"percent": 30.0},
    "memory": {"headroom": 64.0},
    "fds": {"left": 16},
    "scheduling": {"idle": 0.0},
}
DISK_FAULTS = {
    "power": {},
    "disk_eio": {},
    "disk_full": {},
    "disk_slow": {},
    "io_error": {},
    "bit_flip": DAMAGE,
    "truncate": {**DAMAGE, "bytes": 8},
    "chunks": {**DAMAGE, "chunk_kib": 1},
}
FAULTS = {**PROCESS_FAULTS, "clock": {"offset": OFFSET_S}, **DISK_FAULTS}  # name -> parameters
KEEPING_DOWN = {"kill", "stop", "power", "bit_flip", "truncate", "chunks"}
RESTARTING = KEEPING_DOWN | {"restart", "rolling", "disk_eio", "io_error"}
# The steps of each way to overlap: A and B begin the faults, a and b heal them. The letters of one word happen at the same moment.
TIMINGS = {"nested": "A B b a", "crossed": "A B a b", "together": "AB ab", "handover": "A aB b"}
_tokens = itertools.count(1)


async def ask_node(site, node, limit_s=1.0):
    """Return the state of a node's server, or None if it does not answer."""
    with contextlib.suppress(OSError, ValueError):
        async with asyncio.timeout(limit_s):
            reader, writer = await asyncio.open_connection(*site.endpoint(node, PORT))
            with contextlib.closing(writer):
                return json.loads(await reader.read())
    return None


async def list_no_primaries():
    return ()


class Injection:
    """One fault of a case."""

    def __init__(self, name):
        self.name, self.fault, self.token = name, registry.find("faults", name)(), str(next(_tokens))
        self.outcome = None
        self.is_active = False


class Case:
    """Runs one or two faults on a node."""

    def __init__(self, cluster, node, names, steps="A a"):
        self.cluster, self.node, self.names, self.steps = cluster, node, names, steps
        self.launcher = cluster.spec.target.launchers[node.index]
        self.injections = dict(zip("ab", map(Injection, names), strict=False))

    async def run(self):
        """Run the steps, and raise AssertionError if a fault does less or more than it says. Return the server's last state."""
        before = await self.wait_for("it serves", lambda state: True)
        for word in self.steps.split():
            await asyncio.gather(*map(self._take_step, word))
            await self._check_active_faults()
        first = await self.wait_for("it serves after the heal", lambda state: True)
        after = await self.wait_for("it syncs after the heal", lambda state: state["syncs"] > first["syncs"])
        assert not after["held"], f"still stopped or traced: {after['held']}"
        assert abs(after["time"] - time.time()) < OFFSET_S / 2, "its clock is still wrong"
        assert after["free"] > FULL_BYTES, "its disk is still full"
        injected = {each.name for each in self.injections.values() if each.outcome.result == "injected"}
        if injected & RESTARTING:
            assert after["start"] != before["start"], "the old server still runs"
        elif not RESTARTING.intersection(self.names):
            assert after["start"] == before["start"], "the server was restarted"
        return after

    async def wait_for(self, what, holds):
        """Return the server's first state for which the condition holds."""
        deadline = time.monotonic() + ANSWER_TIMEOUT_S
        while (state := await ask_node(self.cluster, self.node)) is None or not holds(state):
            assert time.monotonic() < deadline, f"expected that {what}, but its answer is {state}"
            await asyncio.sleep(0.02)
        return state

    async def _take_step(self, letter):
        injection = self.injections[letter.lower()]
        if letter.isupper():
            await self._inject(injection)
        elif injection.is_active:
            injection.is_active = False
            outcome = await injection.fault.heal(self.cluster.plane, injection.token)
            assert outcome.result == "healed", f"{injection.name} was not healed: {outcome.why}"

    async def _inject(self, injection):
        cluster, fault = self.cluster, injection.fault
        running = Running(cluster.spec.target, cluster, lambda _: Access(self.node, cluster, cluster.spec.target.opt, 1.0))
        view = View([node.name for node in cluster.nodes], {}, list_no_primaries, Random(injection.token), 1.0, running=running)
        parameters = parse_parameters(fault, FAULTS[injection.name], "a test", failover_s=1.0)
        try:
            injection.outcome = await fault.inject(cluster.plane, injection.token, [self.node.name], parameters, view)
        except Unsupported as refusal:
            injection.outcome = Outcome("skipped", str(refusal))
        injection.is_active = injection.outcome.result == "injected" and not fault.instant
        assert self._is_acceptable(injection), f"{injection.name} was not injected: {injection.outcome.why}"

    def _is_acceptable(self, injection):
        """Return True if the fault was injected, or if the other fault or the launcher explains why not."""
        others = {each.name for each in self.injections.values() if each is not injection}
        if injection.outcome.result == "injected":
            return True
        if not others:  # as a container's first process, a shell ignores SIGTERM
            return injection.name == "stop" and self.cluster.name == "docker" and self.launcher in ("wait", "fg")
        if injection.name in ("stop", "rolling", "io_error"):  # these wait for the server to do something
            return bool(others & {*RESTARTING, "pause", "disk_full", "disk_slow"})
        if injection.outcome.result == "skipped":
            return bool(others & RESTARTING)
        if injection.name == "disk_slow" and "disk_full" in others:  # it is verified by a write
            return True
        return "stop" in others  # the server may exit in the middle of the injection

    async def _check_active_faults(self):
        active = {each.name for each in self.injections.values() if each.is_active}
        if active & KEEPING_DOWN:
            assert not (await self.cluster.status(self.node.name)).running, f"it runs during {sorted(active)}"
            assert await ask_node(self.cluster, self.node, 0.05) is None, f"it answers during {sorted(active)}"
        elif "pause" in active:
            if not RESTARTING.intersection(self.names):  # a restart ends a pause
                assert await ask_node(self.cluster, self.node, 0.15) is None, "it answers during a pause"
        elif "disk_eio" not in active:  # a node is not started on a failed disk
            if "clock" in active:
                await self.wait_for("its clock is wrong", lambda state: state["time"] - time.time() > OFFSET_S / 2)
            if "disk_full" in active:
                await self.wait_for("its disk is full", lambda state: state["free"] < FULL_BYTES)
