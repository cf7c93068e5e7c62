"""Keeps a run's load from burdening an attached system in vain.

A load in which no write can succeed ends early, and the clients give their connections back if the server needs one to show that it serves.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import TypeVar

from splitbrain.harness.core.decisions.role_poll import NO_TIMELY_ANSWER
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.op import INVOKE, OK, TIMED_OUT, Op
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.deadlines import SLOWDOWN_VARIABLE, scale_limit
from splitbrain.harness.core.util.user_code import call_hook

T = TypeVar("T")
HOPELESS_AFTER_S, MIN_FAILURES = 5.0, 5
MIN_TRIAL_S, BEFORE_FAULT_S = 2.0, 0.2  # a shorter healthy phase may be over before the clients have found the primary
RECOVERY_PATIENCE_S, PROBE_LIMIT_S = 1.0, 2.0
CLIENT_ERROR = re.compile(
    r"(no-client: )?(Definite: |Indefinite: |(?=\w+: ))"
)  # begins an exception's text, unlike a workload's own `fail`
SERVER_FULL = re.compile(r"too many (conn|clients)|connection slots|max\w* (number of )?(client|conn)|max_(user|client)_conn", re.I)


class FailureWatch:
    """Notices that no write has succeeded, although some were tried before the first fault."""

    def __init__(self, read_only: Collection[str]) -> None:
        self._read_only, self._errors = read_only, Counter[str]()
        self._has_succeeded = self._has_faults = self._has_read = self._has_ended_load = False

    def observe(self, op: Op) -> None:
        """Count a recorded operation. One that completes after the load was ended cannot make up for the rest of the run."""
        if self._has_ended_load:
            return
        if not op.is_client:
            self._has_faults = True
        elif op.type == OK:
            self._has_read |= op.f in self._read_only
            self._has_succeeded |= op.f not in self._read_only
        elif op.type != INVOKE and not self._has_faults and op.f not in self._read_only:
            if start := CLIENT_ERROR.match(str(op.error)):
                self._errors[str(op.error)[start.end() :]] += 1
            elif op.error == TIMED_OUT:
                self._errors[TIMED_OUT] += 1

    def find_error(self) -> SetupError | None:
        """Return the error that ends the run, or None if it may still test something."""
        if self._has_succeeded or self._errors.total() < MIN_FAILURES:
            return None
        message = f"no {'write' if self._has_read else 'operation'} succeeded, even before any fault: {self._errors.most_common(1)[0][0]}"
        if NO_TIMELY_ANSWER in message or TIMED_OUT in message:
            return SetupError(message, way_out=f"if the nodes are only slow, export {SLOWDOWN_VARIABLE}=10 and add --op-timeout 10")
        return SetupError(message, way_out="resolve that error, or choose a --workload that this set-up supports")

    async def stop_if_hopeless(self, stop_load: asyncio.Event, first_fault_s: float | None = None) -> None:
        """End the load if nothing has succeeded after a few seconds, or just before the faults would begin."""
        wait_s = scale_limit(HOPELESS_AFTER_S)
        if first_fault_s is not None and first_fault_s >= MIN_TRIAL_S:
            wait_s = min(wait_s, first_fault_s - BEFORE_FAULT_S)
        await asyncio.sleep(wait_s)
        while not self._has_succeeded and self.find_error() is None:
            await asyncio.sleep(HOPELESS_AFTER_S / 10)
        if self.find_error() is not None:
            self._has_ended_load = True
            stop_load.set()


async def is_any_server_full(target: Target, accesses: Sequence[Access]) -> bool:
    """Return whether a node is not ready because it has no connection left."""

    async def probe(access: Access) -> str | None:  # if it is cancelled before it starts, no call is left unawaited
        return await asyncio.wait_for(call_hook(target.ready, access), scale_limit(PROBE_LIMIT_S))

    probes = map(probe, accesses)
    return any(SERVER_FULL.search(str(reply)) for reply in await asyncio.gather(*probes, return_exceptions=True))


async def recover_without_clients(
    recovery: Awaitable[T], are_in_the_way: Callable[[], Awaitable[bool]], pause: Callable[[bool], None]
) -> T:
    """Await the nodes' recovery. If that takes a while and the clients may be the reason, `pause` them until it has ended."""

    async def pause_if_needed() -> None:
        await asyncio.sleep(scale_limit(RECOVERY_PATIENCE_S))
        while not await are_in_the_way():
            await asyncio.sleep(RECOVERY_PATIENCE_S)
        pause(True)

    watcher = asyncio.create_task(pause_if_needed())
    try:
        return await recovery
    finally:
        watcher.cancel()
        pause(False)
