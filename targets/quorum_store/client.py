"""quorum_store's clients, which translate a workload's calls into its protocol: one JSON object per line, one request at a time.

The node marks each failure as definite or not. A lost connection or a timeout says nothing about the outcome.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
import uuid
from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.protocols.capabilities import ErrorTable, Ext, Result
from splitbrain.harness.core.protocols.site import Access
from splitbrain.targets.quorum_store.client_clock import OPS_WITHOUT_CLOCK, NodeClock

PORT = 7070
READS = frozenset({"read", "elements", "value", "siblings"})
LINE_LIMIT = 1 << 26  # a whole set comes in one line
WORK_S = 0.2  # simulated work under a lock
FIRST_ATTEMPT_TIMEOUT_S = 0.1  # timeout of a retrying client's first attempt; it doubles for each further one
RECONNECT_DELAY_S = 0.02  # before it reconnects: a node that is down refuses at once


class QuorumClient:
    """A client of one node.

    In mode lww, `ext` may carry a request's n, r, w or level; the default is the target's read_level or write_level.
    """

    errors: ClassVar[ErrorTable] = ErrorTable((ConnectionRefusedError,))

    def __init__(self, access: Access) -> None:
        self.access = access
        self.reader: asyncio.StreamReader | None = None
        self.writer: asyncio.StreamWriter | None = None
        self.serial = 0
        self.clock = NodeClock()

    async def open(self) -> None:
        """Connect, within the op's timeout."""
        host, port = self.access.endpoint(PORT)
        connecting = asyncio.open_connection(host, port, limit=LINE_LIMIT)
        self.reader, self.writer = await asyncio.wait_for(connecting, self.access.timeout_s)
        self.clock = NodeClock()  # the node may have restarted

    async def close(self) -> None:
        """Close the connection at once."""
        if self.writer is not None:
            self.writer.transport.abort()

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return the value of a register."""
        return await self._call({"op": "read", "key": key}, ext)

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register."""
        await self._call({"op": "write", "key": key, "value": value}, ext)

    async def cas(self, key: str, old: Any, new: Any, ext: Ext = None) -> bool:
        """Compare and set; return False if the register had another value. Mode abd lacks this, since it needs consensus."""
        return bool(await self._call({"op": "cas", "key": key, "old": old, "new": new}, ext))

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an element to a set."""
        await self._call({"op": "add", "name": name, "element": element}, ext)

    async def remove(self, name: str, element: Any, ext: Ext = None) -> None:
        """Remove an element of a set (option removable)."""
        await self._call({"op": "remove", "name": name, "element": element}, ext)

    async def elements(self, name: str, ext: Ext = None) -> Sequence[Any]:
        """Return all elements of a set."""
        found: Sequence[Any] = await self._call({"op": "elements", "name": name}, ext)
        return found

    async def dump(self, prefix: str = "", ext: Ext = None) -> Mapping[str, Any]:
        """Return this node's own data."""
        held: Mapping[str, Any] = await self._call({"op": "dump", "prefix": prefix})
        return held

    async def status(self) -> Mapping[str, Any]:
        """Return the node's status, in which "ready" and "says" tell whether it reaches the replicas that it needs."""
        reply: Mapping[str, Any] = await self._call({"op": "status"})
        return reply

    def _session(self) -> dict[str, Any]:
        """Return the state that a session keeps across clients. Outside a run, each client is its own session."""
        if self.access.session is None:
            self.access = self.access._replace(session={})
        assert self.access.session is not None
        return self.access.session

    async def direct(self, command: str, **fields: Any) -> Any:
        """Send a command to a directed node (option directed; node/directed.py)."""
        return await self._call({"op": command, **fields})

    async def _call(self, request: dict[str, Any], ext: Ext = None) -> Any:
        """Send a request with its consistency level, and return the answer's value. With skew_refuse, check the node's clock first."""
        quorum_fields = {name: ext[name] for name in ("n", "r", "w", "level") if ext and name in ext}
        level_option = "read_level" if request["op"] in READS else "write_level"
        if not quorum_fields and (level := self.access.options.get(level_option)) and request["op"] not in ("dump", "status"):
            quorum_fields = {"level": level}
        if self.access.options.get("skew_refuse") and request["op"] not in OPS_WITHOUT_CLOCK:
            await self._check_node_clock(self.access.options["skew_bound"])
        return await self._exchange({**request, **quorum_fields})

    async def _check_node_clock(self, bound: float) -> None:
        """Raise Definite if the node's clock is certainly more than `bound` seconds off."""
        offset = self.clock.offset(bound)
        # Never refuse on an old measurement, since the clock may have been corrected. Every answer updates `self.clock`.
        if offset is None or offset.least() > bound:
            await self._exchange({"op": "time"})
            offset = self.clock.offset(bound)
        if offset is not None and offset.least() > bound:
            reason = f"the clock of {self.access.node.name} is {offset.text()} from this client's, the limit is {bound:g} s"
            raise Definite(f"{reason}: the request was not sent")

    async def _exchange(self, request: dict[str, Any]) -> Any:
        """Send one request and return the answer's value. Raise Definite or Indefinite for an error, as the node classified it."""
        assert self.reader is not None and self.writer is not None, "open() comes first"
        self.serial += 1
        sent = time.monotonic()
        self.writer.write(json.dumps({"id": self.serial, **request, **self.clock.request_fields()}).encode() + b"\n")
        answer = json.loads(await asyncio.wait_for(self._line(), self.access.timeout_s))
        assert answer["id"] == self.serial, "only one request at a time, so an answer belongs to the last one"
        self.clock.observe_answer(answer, sent)
        if "error" in answer:
            raise (Definite if answer["definite"] else Indefinite)(answer["error"])
        return answer["value"]

    async def _line(self) -> bytes:
        assert self.reader is not None
        line = await self.reader.readline()
        if not line.endswith(b"\n"):
            raise ConnectionResetError("the node closed the connection before it answered")
        return line


class AbdClient(QuorumClient):
    """A client for mode abd, whose registers have no compare-and-set and whose sets only grow."""

    remove = None  # type: ignore[assignment]
    cas = None  # type: ignore[assignment]


class GrowOnlyClient(QuorumClient):
    """A client for sets without removal."""

    remove = None  # type: ignore[assignment]


class CounterClient(QuorumClient):
    """A client for counters. It has no sets, because both capabilities have a method `add`."""

    elements = None  # type: ignore[assignment]

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Add an amount to a counter."""
        await self._call({"op": "count", "name": name, "amount": element}, ext)

    async def value(self, name: str, ext: Ext = None) -> int:
        """Return a counter's value."""
        return int(await self._call({"op": "value", "name": name}, ext))


class LockClient(QuorumClient):
    """A client for locks with a lease, each protecting a number. Fencing tokens belong to the client: a new one holds no locks."""

    def __init__(self, access: Access) -> None:
        super().__init__(access)
        self.tokens: dict[str, int] = {}

    async def acquire(self, name: str, ext: Ext = None) -> Any:
        """Try to take the lock. Return True with the fencing token as ext, or False if it is taken."""
        token = await self._call({"op": "acquire", "name": name})
        if token is False:
            return False
        self.tokens[name] = token
        return Result(True, {"token": token})

    async def holds(self, name: str, ext: Ext = None) -> bool:
        """Return True if this client still holds the lock, by its node's clock."""
        return name in self.tokens and bool(await self._call({"op": "holds", "name": name, "token": self.tokens[name]}))

    async def release(self, name: str, ext: Ext = None) -> None:
        """Release the lock. The token is forgotten only on success, since after a refusal the lock may still be ours."""
        if name not in self.tokens:
            raise Definite("not released: this client does not have the lock any more")
        await self._call({"op": "release", "name": name, "token": self.tokens[name]})
        del self.tokens[name]

    async def use(self, name: str, ext: Ext = None) -> int:
        """Read the protected number, work, write the next one. Like most programs, it checks the lease only once, before that."""
        if not await self.holds(name):
            raise Definite("the lock is not held any more")
        request_fields = {"key": f"guarded by {name}", "token": self.tokens[name]}
        number = (await self._call({"op": "read", **request_fields}) or 0) + 1
        await asyncio.sleep(WORK_S)
        await self._call({"op": "write", **request_fields, "value": number})
        return int(number)


class SessionClient(QuorumClient):
    """A client for registers with session guarantees (node/sessions.py).

    A tag is the version of a value. For each key, the session keeps the greatest tag that it has read ("saw") and written ("wrote"), and
    sends those that the guarantees need.
    """

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return a value of the register that is recent enough for the guarantees."""
        after = self._after(key, ("read-your-writes", "wrote"), ("monotonic-reads", "saw"))
        answer = await self._call({"op": "read", "key": key, **after}, ext)
        self._keep("saw", key, answer["tag"])
        return answer["value"]

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register, ordered after the tags that the guarantees name."""
        after = self._after(key, ("monotonic-writes", "wrote"), ("writes-follow-reads", "saw"))
        answer = await self._call({"op": "write", "key": key, "value": value, **after}, ext)
        self._keep("wrote", key, answer["tag"])

    def _after(self, key: str, *rules: tuple[str, str]) -> dict[str, Any]:
        """Return the request's field "after": the greatest tag that an enabled guarantee needs, or {} if there is none.

        Each of `rules` is (a guarantee, the tag that it needs: "saw" or "wrote").
        """
        guarantees = self.access.options["sessions"].split("+")
        tags = [self._session().get(f"{action} {key}") for guarantee, action in rules if guarantee in guarantees or "all" in guarantees]
        known_tags = [tag for tag in tags if tag is not None]
        return {"after": max(known_tags)} if known_tags else {}

    def _keep(self, action: str, key: str, tag: Any) -> None:
        """Remember the greatest tag of this key that the session "saw" or "wrote"."""
        remembered = self._session().get(f"{action} {key}")
        self._session()[f"{action} {key}"] = tag if remembered is None else max(remembered, tag)


class EventsClient(QuorumClient):
    """Accounts as event logs, with the capability Counter. A session remembers the last known version of each account.

    An append expects that version; on a conflict it gets the new one and decides again. With `retries` an append without an answer is
    repeated until the op's timeout, under the same id (keyed) or as a new request (blind).
    """

    elements = None  # type: ignore[assignment]
    remove = None  # type: ignore[assignment]

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Append a deposit of this amount."""
        retries = self.access.options["retries"]
        # All attempts share one id, by which the nodes recognise a repeat (node/idempotency.py).
        event = {"amount": element, **({"id": uuid.uuid4().hex} if retries == "keyed" else {})}
        deadline, attempt_timeout_s, unknown_reason = time.monotonic() + self.access.timeout_s, FIRST_ATTEMPT_TIMEOUT_S, ""
        while True:
            request = {"op": "append", "name": name, "event": event, "expected": self._known_version(name)}
            remaining_s = deadline - time.monotonic()
            try:
                answer = await asyncio.wait_for(
                    self._call(request, ext), remaining_s if retries == "off" else min(remaining_s, attempt_timeout_s)
                )
            except (TimeoutError, Definite, Indefinite, OSError) as error:
                if retries == "off":
                    raise
                # Once any attempt has an unknown outcome, so has the whole op: a later definite failure does not show that the
                # earlier attempt had no effect.
                unknown_reason = (
                    unknown_reason if isinstance(error, Definite) else f"an attempt had no answer: {str(error) or type(error).__name__}"
                )
                # Stop when no time is left for another attempt. The error is definite only if every attempt's was.
                if time.monotonic() + FIRST_ATTEMPT_TIMEOUT_S > deadline:
                    raise Indefinite(unknown_reason) if unknown_reason else error from None
                attempt_timeout_s *= 2
                await self._reconnect()
                continue
            # On a conflict the answer carries the account's current version, which the next attempt expects.
            self._keep(name, answer["version"])
            if answer["appended"]:
                return

    async def value(self, name: str, ext: Ext = None) -> int:
        """Return an account's balance: from the log, or with projections from this node's read model."""
        if self.access.options["projections"] == "off":
            answer = await self._call({"op": "state", "name": name}, ext)
        else:
            answer = await self._call({"op": "projection", "name": name, "at_least": self._known_version(name)}, ext)
        self._keep(name, answer["version"])
        return int(answer["balance"])

    async def _reconnect(self) -> None:
        """Open a new connection, since an old answer may still arrive on this one."""
        await self.close()
        await asyncio.sleep(RECONNECT_DELAY_S)
        with contextlib.suppress(OSError, asyncio.TimeoutError):
            await self.open()

    def _known_version(self, name: str) -> int:
        return int(self._session().get(f"version {name}", 0))

    def _keep(self, name: str, version: int) -> None:
        self._session()[f"version {name}"] = max(version, self._known_version(name))


class MergingClient(QuorumClient):
    """A set stored in one value, like a shopping cart: read, merge the siblings, add, write back with the context of the read."""

    remove = None  # type: ignore[assignment]

    async def add(self, name: str, element: Any, ext: Ext = None) -> None:
        """Read, merge, add, write back."""
        siblings = await self._call({"op": "siblings", "key": name}, ext)
        value = [*_merged(siblings["values"]), element]
        await self._call({"op": "replace", "key": name, "value": value, "context": siblings["context"]}, ext)

    async def elements(self, name: str, ext: Ext = None) -> Sequence[Any]:
        """Return the union of all siblings."""
        return _merged((await self._call({"op": "siblings", "key": name}, ext))["values"])


def _merged(values: Sequence[Sequence[Any]]) -> list[Any]:
    return list({json.dumps(element): element for value in values for element in value}.values())


class CausalClient(QuorumClient):
    """A client for registers whose session sends a vector clock of everything that it has read and written, over all keys."""

    async def read(self, key: str, ext: Ext = None) -> Any:
        """Return the value of a register, once the node has everything that this session has seen."""
        answer = await self._call({"op": "read", "key": key, "after": self._clock()}, ext)
        self._keep(answer["clock"])
        return answer["value"]

    async def write(self, key: str, value: Any, ext: Ext = None) -> None:
        """Write a register; its readers also see everything that this session has seen."""
        answer = await self._call({"op": "write", "key": key, "value": value, "after": self._clock()}, ext)
        self._keep(answer["clock"])

    def _clock(self) -> dict[str, int]:
        clock: dict[str, int] = self._session().setdefault("clock", {})
        return clock

    def _keep(self, clock: Mapping[str, int]) -> None:
        remembered = self._clock()
        remembered.update({node: max(number, remembered.get(node, 0)) for node, number in clock.items()})
