"""Maelstrom's built-in services, on top of which its exercises build databases.

lin-kv   a single linearizable copy
seq-kv   sequentially consistent: a node may see an old state, but never one older than it has seen; changes apply to the newest
lww-kv   five replicas with last-write-wins; each request goes to a random one, and makes one replica learn from another
lin-tso  a timestamp oracle that counts up from 0

Requests and replies are those of the lin-kv workload, and `cas` may have create_if_not_exists. All random choices derive from the seed.

As in Maelstrom, only requests make seq-kv and lww-kv fresher; waiting does not. In Maelstrom, a node that relies on a single late read of
seq-kv fails only by chance. Here, after QUIET_PERIOD_S without a change, a lagging node's first request for each key does not see the
newest state.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from random import Random
from typing import Any, Protocol

import msgspec

from splitbrain.harness.core.message import NO_KEY, NOT_SUPPORTED, PRECONDITION_FAILED

REPLICAS, RETAINED_STATES, QUIET_PERIOD_S = 5, 32, 1.0
Clock = Callable[[], float]
MISSING = object()
_canonical_json = msgspec.json.Encoder(order="deterministic").encode
Body = dict[str, Any]


class Service(Protocol):
    """A service that handles requests one at a time."""

    def answer(self, src: str, body: Mapping[str, Any]) -> Body: ...


def apply_request(body: Mapping[str, Any], now: Any) -> tuple[Body, Any]:
    """Apply a request to a key whose value is `now` (or MISSING). Return the reply and the new value, or MISSING if it is unchanged."""
    request_type = body.get("type")
    if request_type == "read":
        return (_no_key() if now is MISSING else {"type": "read_ok", "value": now}), MISSING
    if request_type == "write":
        return {"type": "write_ok"}, body.get("value")
    if request_type != "cas":
        return {
            "type": "error",
            "code": NOT_SUPPORTED,
            "text": f"unsupported request type {request_type!r}; supported: read, write, cas",
        }, MISSING
    if now is MISSING and not body.get("create_if_not_exists"):
        return _no_key(), MISSING
    if now is not MISSING and _canonical_json(now) != _canonical_json(body.get("from")):  # 1, 1.0 and true are equal in Python
        text = f"the current value is {_canonical_json(now).decode()}, not {_canonical_json(body.get('from')).decode()}"
        return {"type": "error", "code": PRECONDITION_FAILED, "text": text}, MISSING
    return {"type": "cas_ok"}, body.get("to")


def _no_key() -> Body:
    return {"type": "error", "code": NO_KEY, "text": "key does not exist"}


class LinearizableKv:
    """The lin-kv service."""

    def __init__(self) -> None:
        self.values: dict[bytes, Any] = {}

    def answer(self, src: str, body: Mapping[str, Any]) -> Body:
        """Read or change the only copy."""
        key = _canonical_json(body.get("key"))
        answer, value = apply_request(body, self.values.get(key, MISSING))
        if value is not MISSING:
            self.values[key] = value
        return answer


class SequentialKv:
    """The seq-kv service. It numbers its states, and keeps recent versions of each key and the newest state that each node has seen."""

    def __init__(self, random: Random, clock: Clock) -> None:
        self.random, self.clock = random, clock
        self.changed = 0.0  # when the newest state began
        self.asked_late: set[tuple[str, bytes]] = set()  # (node, key) of the requests more than QUIET_PERIOD_S after that
        self.versions: dict[bytes, list[tuple[int, Any]]] = {}  # key -> (state, value) for the retained states and the one before them
        self.last = 0  # the number of the newest state
        self.seen: dict[str, int] = {}  # node -> the state that it saw last

    def answer(self, src: str, body: Mapping[str, Any]) -> Body:
        """Answer from a state that this node may see. A request that would change that state is applied to the newest state instead."""
        key = _canonical_json(body.get("key"))
        state = self._choose_state(src, key)
        current = self._value(key, state)
        answer, value = apply_request(body, current)
        if value is not MISSING and (current is MISSING or _canonical_json(value) != _canonical_json(current)):
            # The request would change the old state. Only the newest state may change, so evaluate it again there.
            state, current = self.last, self._value(key, self.last)
            answer, value = apply_request(body, current)
            if value is not MISSING and (current is MISSING or _canonical_json(value) != _canonical_json(current)):
                state = self.last = self.last + 1
                self.changed = self.clock()
                self.asked_late.clear()
                versions = self.versions.setdefault(key, [])
                versions.append((state, value))
                # Drop a version once its successor already covers the oldest retained state.
                while len(versions) > 1 and versions[1][0] <= self.last - RETAINED_STATES:
                    del versions[0]
        self.seen[src] = state
        return answer

    def _choose_state(self, src: str, key: bytes) -> int:
        """Choose a random retained state that is not older than the one the node saw last."""
        oldest, newest = max(self.seen.get(src, 0), self.last - RETAINED_STATES + 1), self.last
        # Per key, because a node that reads several keys would otherwise catch up before it reaches the one that changed.
        if self.clock() - self.changed > QUIET_PERIOD_S and (src, key) not in self.asked_late:
            self.asked_late.add((src, key))
            newest = max(oldest, newest - 1)
        return self.random.randint(oldest, newest)

    def _value(self, key: bytes, state: int) -> Any:
        return next((value for since, value in reversed(self.versions.get(key, ())) if since <= state), MISSING)


class LastWriteWinsKv:
    """The lww-kv service. Each replica maps key -> (Lamport time, replica, value), and logs the keys that it has updated."""

    def __init__(self, random: Random, clock: Clock | None = None) -> None:
        self.random = random  # the clock is not used: replicas learn with requests, not with time
        self.replicas: list[dict[bytes, tuple[int, int, Any]]] = [{} for _ in range(REPLICAS)]
        self.logs: list[list[bytes]] = [[] for _ in range(REPLICAS)]
        self.learned: dict[tuple[int, int], int] = {}  # (from, to) -> how much of the log has been passed on
        self.clocks = [0] * REPLICAS

    def answer(self, src: str, body: Mapping[str, Any]) -> Body:
        """Let one random replica learn from another, then answer from a random replica."""
        source, destination, replica_index = (self.random.randrange(REPLICAS) for _ in range(3))
        self._learn(source, destination)
        key = _canonical_json(body.get("key"))
        stored = self.replicas[replica_index].get(key)
        answer, value = apply_request(body, MISSING if stored is None else stored[2])
        if value is not MISSING:
            self.clocks[replica_index] += 1
            self._merge(replica_index, key, (self.clocks[replica_index], replica_index, value))
        return answer

    def _learn(self, source: int, destination: int) -> None:
        """Merge into one replica the keys that `source` has updated since that replica last learned from it."""
        if source != destination:
            for key in self.logs[source][self.learned.get((source, destination), 0) :]:
                self._merge(destination, key, self.replicas[source][key])
            self.learned[source, destination] = len(self.logs[source])
            self.clocks[destination] = max(self.clocks[destination], self.clocks[source])

    def _merge(self, replica: int, key: bytes, entry: tuple[int, int, Any]) -> None:
        stored = self.replicas[replica].get(key)
        # The later Lamport time wins, and the replica's number breaks ties.
        if stored is None or stored[:2] < entry[:2]:
            self.replicas[replica][key] = entry
            self.logs[replica].append(key)


class TimestampOracle:
    """The lin-tso service."""

    def __init__(self) -> None:
        self.next = 0

    def answer(self, src: str, body: Mapping[str, Any]) -> Body:
        """Reply with the next timestamp."""
        if body.get("type") != "ts":
            return {"type": "error", "code": NOT_SUPPORTED, "text": f"unsupported request type {body.get('type')!r}; supported: ts"}
        self.next += 1
        return {"type": "ts_ok", "ts": self.next - 1}


def create_services(seed: int, clock: Clock) -> dict[str, Service]:
    """Create all services, empty. `clock` returns the time in seconds."""
    factories: dict[str, Callable[[], Service]] = {
        "lin-kv": LinearizableKv,
        "seq-kv": lambda: SequentialKv(Random(f"{seed} seq-kv"), clock),
        "lww-kv": lambda: LastWriteWinsKv(Random(f"{seed} lww-kv")),
        "lin-tso": TimestampOracle,
    }
    return {name: make() for name, make in factories.items()}
