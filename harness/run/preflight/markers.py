"""Writes a marker with a target's own client, and looks for it: a value under a name that only this run uses."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import itertools
from collections.abc import Callable
from typing import Any, NamedTuple

from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols import capabilities
from splitbrain.harness.core.protocols.site import Access
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.util.user_code import call_in_thread

VALUE = 1
MISSING = "it is not there"
REQUESTS_PER_CALL = 3  # open, the operation, and close


class MarkerKind(NamedTuple):
    """How a client with one capability writes a marker and reads it, given its name, and whether the read's answer shows it."""

    capability: type
    write: Callable[[Any, str], Any]
    read: Callable[[Any, str], Any]
    is_shown: Callable[[Any], bool]


KINDS = (
    MarkerKind(
        capabilities.Register,
        write=lambda client, name: client.write(name, VALUE, ext=None),
        read=lambda client, name: client.read(name, ext=None),
        is_shown=lambda value: value in (VALUE, [VALUE]),  # a multi-value register returns a list
    ),
    MarkerKind(
        capabilities.Set,
        write=lambda client, name: client.add(name, VALUE, ext=None),
        read=lambda client, name: client.elements(name, ext=None),
        is_shown=lambda elements: VALUE in (elements or ()),
    ),
    MarkerKind(
        capabilities.Counter,
        write=lambda client, name: client.add(name, VALUE, ext=None),
        read=lambda client, name: client.value(name, ext=None),
        is_shown=bool,
    ),
    MarkerKind(
        capabilities.Transactions,
        write=lambda client, name: client.txn([["append", name, VALUE]], ext=None),
        read=lambda client, name: client.txn([["r", name, None]], ext=None),
        is_shown=lambda micro_ops: VALUE in (micro_ops[0][2] or ()),
    ),
)


def choose_marker_kind(client: type, needed: type) -> MarkerKind | None:
    """Return a kind that the client supports, or None. A set workload gets a set, since the user may lack the rights for other objects."""
    supported = [kind for kind in KINDS if not capabilities.missing(client, kind.capability)]
    if needed is capabilities.Set:
        supported = [kind for kind in supported if kind.capability is needed]
    return supported[0] if supported else None


class Marker:
    """One marker. Each call uses a new client, and passes on that client's errors."""

    def __init__(self, target: Target, kind: MarkerKind, name: str) -> None:
        self._target, self._kind = target, kind
        self._names = (f"{name}-{attempt}" for attempt in itertools.count(1))
        self.name = ""

    async def write(self, access: Access) -> None:
        """Write the marker. Each attempt has a new name, since some systems refuse a second write."""
        self.name = next(self._names)
        await self._call(access, self._kind.write)

    async def write_at_once(self, access: Access, count: int) -> None:
        """Write it under several names, with clients that all stay connected until the last has written. They must not be blocking."""
        barrier = asyncio.Barrier(count)

        async def write_and_stay(client: Any, _: str) -> None:
            await _resolve(self._kind.write(client, next(self._names)))
            await barrier.wait()

        outcomes = await asyncio.gather(*(self._call(access, write_and_stay) for _ in range(count)), return_exceptions=True)
        if error := next(filter(None, outcomes), None):
            raise error

    async def find(self, access: Access) -> None:
        """Read the marker. Raise Definite(MISSING) if the answer does not show it."""
        answer = await self._call(access, self._kind.read)
        if isinstance(answer, capabilities.Result):
            answer, _ = answer
        if not self._kind.is_shown(answer):
            raise Definite(MISSING)

    async def _call(self, access: Access, request: Callable[[Any, str], Any]) -> Any:
        async def use_client() -> Any:
            client = capabilities.client_of(self._target.client(access._replace(session={})), self._kind.capability)
            try:
                await _resolve(client.open())
                return await _resolve(request(client, self.name))
            finally:
                with contextlib.suppress(Exception):  # errors on close are irrelevant
                    await _resolve(client.close())

        def use_blocking_client() -> Any:
            client = capabilities.client_of(self._target.client(access._replace(session={})), self._kind.capability)
            try:
                client.open()
                return request(client, self.name)
            finally:
                with contextlib.suppress(Exception):
                    client.close()

        is_blocking = capabilities.is_blocking(self._target.client_class())
        call = call_in_thread(use_blocking_client) if is_blocking else use_client()
        return await asyncio.wait_for(call, REQUESTS_PER_CALL * access.timeout_s)


async def _resolve(answer: Any) -> Any:
    return await answer if inspect.isawaitable(answer) else answer
