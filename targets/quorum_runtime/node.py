"""One node: its cells (the replicated values of cells.py), its peers, the placement of keys, and the operations that patterns add.

A pattern is one technique, such as hinted handoff or read repair. It is a file with a function `install(node, settings)`, which adds
operations and background work to the node. It is loaded only if the configuration names it; serve.py lists the configuration's keys. A
deadline is always a time of `time.monotonic()`.
"""

from __future__ import annotations

import asyncio
import importlib.util
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from .cells import Cells, Kind
from .coordinate import Coordinator
from .disk import Disk
from .levels import Levels
from .peer import Peer
from .quorum import Failure, Replicas
from .ring import Ring

Message = dict[str, Any]
Operation = Callable[[Message, float], Awaitable[Any]]  # (request, deadline) -> its value; Failure if it has none
Work = Callable[[], Coroutine[Any, Any, None]]


class Node:
    """Everything that a pattern may use or extend.

    client_ops  op name -> operation for clients
    peer_ops    op name -> operation for other nodes, which returns the fields of the answer
    background  coroutine functions that are started with the node
    rounds      periodic work: name -> (a function that returns the seconds until the next round, the work)
    wall        returns the wall clock in seconds since 1970; a pattern may replace it with a checked one
    beside      returns additional fields for the answer to a client's request; a Failure refuses the request
    stamps      supplies timestamps for new writes (stamps_*.py)
    counts      event counters, shown by `status`
    events      the event log, if there is one
    projection  the event log's read model, if there is one
    """

    def __init__(self, config: dict[str, Any], pattern_package: str | None = __package__) -> None:
        """Build the node. `pattern_package` is needed only without start.py, which adds the pattern files to this package."""
        self.config, self.name = config, config["node"]
        self._pattern_package = pattern_package
        kinds: dict[str, Kind] = {kind: self.load_module(f"kind_{kind}") for kind in config["kinds"]}
        self.cells = Cells(self.name, Disk(config["data"]), kinds, config["fsync"])
        others = {name: address for name, address in config["peers"].items() if name != self.name}
        peer_class = self.load_module(config["peer"]).Peer if "peer" in config else Peer  # the peers may be another kind of server
        peers = {name: peer_class(name, host, port, config["cluster"]) for name, (host, port) in others.items()}
        self.client_ops: dict[str, Operation] = {}
        self.peer_ops: dict[str, Operation] = {
            "get": self._get,
            "join": self._join,
            "join all": self._join_all,
            "scan": self._scan,
            "ping": self._ping,
        }
        self.replicas = Replicas(self.name, self.as_replica, peers)
        self.ring = Ring(list(config["peers"]))
        self.levels = Levels(self.name, self.ring, config["n"], config["r"], config["w"], self.refusal)
        self.coordinator = Coordinator(self.cells, self.replicas)
        self.wall: Callable[[], float] = time.time
        self.stamps: Any = self.load_module(f"stamps_{config['stamps']}").Stamps(lambda: self.wall())
        self.beside: Callable[[Message], Message] = lambda request: {}
        self.background: list[Work] = []
        self.rounds: dict[str, tuple[Callable[[], float], Work]] = {}
        self.round_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # one per kind of round
        self.timed = True  # False: rounds wait for commands (directed.py)
        self.ahead_s = 0.0  # how far a directed node's clocks have been moved forward; must be added to every age
        self.status: dict[str, Callable[[], Any]] = {}  # additional fields of `status`
        self.shared: dict[str, Any] = {}  # values that patterns share
        self.counts: Counter[str] = Counter()
        self.events: Any = None
        self.projection: Any = None
        for name, settings in config["patterns"].items():
            self.load_module(name).install(self, settings)

    def load_module(self, name: str) -> Any:
        """Import and return a module of the node's program: one of the runtime, or else a pattern file."""
        in_runtime = importlib.util.find_spec(f".{name}", __package__) is not None
        return importlib.import_module(f".{name}", __package__ if in_runtime else self._pattern_package)

    def count(self, counter: str, times: int = 1) -> None:
        """Increase an event counter."""
        self.counts[counter] += times

    async def repeat_round(self, name: str) -> None:
        """Run one kind of round periodically."""
        pause_s, _ = self.rounds[name]
        while True:
            await asyncio.sleep(pause_s())
            await self.round(name)

    async def round(self, name: str) -> None:
        """Run one round now. Rounds of the same kind never overlap."""
        async with self.round_locks[name]:
            await self.rounds[name][1]()

    def log(self, text: str) -> None:
        """Write a line to the node's log."""
        print(f"{self.name}: {text}", file=sys.stderr, flush=True)

    def refusal(self, why: str) -> Failure:
        """Log an invalid request, and return the Failure to raise."""
        self.log(f"refused: {why}")
        return Failure(why, definite=True)

    async def as_replica(self, message: Message) -> Message:
        """Answer a request from another node, or from this one, with this node's own data."""
        answer = await self.peer_ops[message["op"]](message, 0.0)
        return answer if isinstance(answer, dict) else {}

    async def _get(self, message: Message, deadline: float) -> Message:
        return {"state": self.cells.get(message["kind"], message["key"])}

    async def _join(self, message: Message, deadline: float) -> None:
        self.cells.check(message["kind"], message["key"], message["state"])
        await self.cells.join(message["kind"], message["key"], message["state"])

    async def _join_all(self, message: Message, deadline: float) -> None:
        kind, states = message["kind"], message["states"]
        for key, state in states.items():
            self.cells.check(kind, key, state)
        # Join one by one, since a pattern may have wrapped `join`; the log still syncs them together.
        await asyncio.gather(*(self.cells.join(kind, key, state) for key, state in states.items()))

    async def _scan(self, message: Message, deadline: float) -> Message:
        kind = message["kind"]
        return {"states": {key: self.cells.get(kind, key) for key in self.cells.keys(kind, message["prefix"])}}

    async def _ping(self, message: Message, deadline: float) -> None:
        return None
