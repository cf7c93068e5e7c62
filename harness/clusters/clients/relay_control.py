"""Controls the client relay from the harness: hands out relay addresses to clients, and blocks and unblocks their links.

Clients use the relay only if the run's faults may isolate them; no other traffic is affected. The relay (`relay.py`) is a separate process,
driven in the same way as the fault agent: it gets heartbeats while this event loop is alive, and exits with this process. If it dies, all
connections through it are reset, a new relay is started, and the partitions that were active do not count as exercised.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import random
import socket
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from splitbrain.harness.clusters.backends.agent_link import AgentError, AgentGone, AgentLink
from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, EFFECT, clients_of, is_client_group, node_of_clients
from splitbrain.harness.clusters.clients.redirect import Address, relay_addresses
from splitbrain.harness.clusters.clients.relay import BACKLOG
from splitbrain.harness.clusters.clients.socket_filter import filter_unsupported_reason
from splitbrain.harness.core.errors import LostError
from splitbrain.harness.core.events.base import Emit
from splitbrain.harness.core.events.faults import ClientRelayLost, Mechanism
from splitbrain.harness.core.protocols.fault_backend import Evidence, Pair, PairEvidence, UndoEvidence
from splitbrain.harness.core.protocols.optional import SiteDefaults, with_defaults
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.platforms import is_linux

MECHANISM_NAME = "relay for the run's client connections (socket filters)"
HOLDING_MECHANISM_NAME = "relay for the run's client connections (holds their bytes)"  # holding_relay.py
SILENCE_S, MAX_SILENCE_S = 6.0, 18.0  # same as for the fault agent; the maximum applies on a busy machine
RELAY_LOST_MESSAGE = "the client relay was lost, along with all client connections"
LAPSED_MESSAGE = "no heartbeat from the harness for too long, so the partition was healed early"


def can_filter_sockets() -> bool:
    """Return whether this process can use `ClientRelay`. Otherwise it must use `HoldingRelay`, which works everywhere."""
    return is_linux() and not filter_unsupported_reason()


def client_partition_mechanism() -> Mechanism:
    """Return the mechanism that isolates clients on this machine; it is the same for every cluster."""
    return Mechanism(EFFECT, MECHANISM_NAME if can_filter_sockets() else HOLDING_MECHANISM_NAME)


class _Partition(NamedTuple):
    """An active partition: its pairs, its start time, and the drop counts at that time."""

    pairs: tuple[Pair, ...]
    since: float
    base: Mapping[Pair, int]


class ClientRelay:
    """The handle on one run's client relay. Call `open` before use and `close` afterwards."""

    def __init__(self, emit: Emit, silence_s: float | None = None) -> None:
        self.emit, self.silence_s = emit, silence_s or min(scale_limit(SILENCE_S), MAX_SILENCE_S)
        self._link = AgentLink()
        self._listener_channel: socket.socket | None = None  # sends new listeners to the relay; None while there is no relay
        # (clients' node, node, port) -> (listener id, listener address, upstream address)
        self._listeners: dict[tuple[str, str, int], tuple[int, tuple[str, int], tuple[str, int]]] = {}
        self._address = f"127.{random.randint(64, 250)}.{random.randint(1, 250)}.{random.randint(1, 250)}"
        self._listeners_lock = threading.Lock()  # clients may be threads
        self._partitions_lock = asyncio.Lock()
        self._partitions: dict[str, _Partition] = {}
        self._ended_early: dict[str, str] = {}  # fault id -> why its partition ended early
        self._watcher: asyncio.Task[None] | None = None

    async def open(self) -> None:
        """Start the relay. Raise OSError if that fails."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        link = AgentLink()
        argv = [sys.executable, "-I", "-u", "-m", "splitbrain.harness.clusters.clients.relay", str(theirs.fileno()), str(self.silence_s)]
        with theirs:
            await link.start([*argv, str(os.getpid())], keep=[theirs.fileno()])
        with self._listeners_lock:
            self._link, self._listener_channel = link, ours
            self._listeners.clear()
        self._watcher = asyncio.create_task(self._watch(link))

    async def close(self) -> None:
        """Stop the relay, which closes all connections through it."""
        if self._watcher is not None:
            self._watcher.cancel()
        await self._link.close()
        with self._listeners_lock:
            relay_addresses.difference_update(address for _, address, _ in self._listeners.values())
        if self._listener_channel is not None:
            self._listener_channel.close()

    async def _watch(self, link: AgentLink) -> None:
        """Replace a relay that has died."""
        await link.gone.wait()
        with self._listeners_lock:
            if self._listener_channel is not None:
                self._listener_channel.close()
            self._listener_channel = None
        self._end_early(RELAY_LOST_MESSAGE)
        self.emit(ClientRelayLost(RELAY_LOST_MESSAGE))
        await link.close()
        with contextlib.suppress(OSError):
            await self.open()

    def _end_early(self, why: str) -> None:
        self._ended_early.update(dict.fromkeys(self._partitions, why))

    def site(self, site: Any, home: str) -> Any:
        """Return the site for a client that belongs to the node `home`."""
        with_defaults(site, SiteDefaults).pin_endpoints()  # the relay keeps each address, also while its node is down
        return RelayedSite(site, self.endpoint, home)

    def endpoint(self, home: str, node: str, port: int, to: tuple[str, int]) -> tuple[str, int]:
        """Return the relay address at which a client of `home` reaches this port of `node`, whose current address is `to`.

        Raise ConnectionRefusedError while there is no relay.
        """
        with self._listeners_lock:
            if self._listener_channel is None:
                raise ConnectionRefusedError("not sent: the client relay is being restarted")
            listener_id, address, previous_upstream = self._listeners.get((home, node, port), (0, ("", 0), ("", 0)))
            if previous_upstream == to:
                return address
            message = {"home": home, "node": node, "to": to}
            # The listener exists, but the node's address has changed. Otherwise create one and pass its socket to the relay.
            if listener_id:
                self._listener_channel.send(json.dumps({**message, "door": listener_id}).encode())
            else:
                listener_id = len(self._listeners) + 1
                with _create_listener(self._address) as listener:
                    address = listener.getsockname()
                    relay_addresses.add(address)
                    socket.send_fds(self._listener_channel, [json.dumps({**message, "door": listener_id}).encode()], [listener.fileno()])
            self._listeners[home, node, port] = (listener_id, address, to)
            return address

    # partitions

    @property
    def fault_ids(self) -> list[str]:
        """The ids of the faults whose partitions are active."""
        return list(self._partitions)

    def traces(self) -> list[str]:
        """Describe the blocked links."""
        return [f"{source} cannot reach {destination}" for source, destination in sorted(self._blocked_pairs())]

    def _blocked_pairs(self) -> set[Pair]:
        return {pair for cut in self._partitions.values() for pair in cut.pairs}

    async def _request(self, do: str, **fields: Any) -> dict[str, Any]:
        """Send a command to the relay and return its reply. Raise `AgentGone` if the relay has died."""
        answer = await self._link.call(do, **fields)
        if answer["lapsed"]:
            self._end_early(LAPSED_MESSAGE)
        return answer

    async def _drop_counts(self) -> Counter[Pair]:
        """Return the packets dropped per pair since the relay started. Pairs that name all clients hold the sum over all nodes' clients."""
        counts: Counter[Pair] = Counter()
        for home, node, direction, count in (await self._request("counts"))["counts"]:
            for group in (ALL_CLIENTS, clients_of(home)):
                counts[(group, node) if direction == "requests" else (node, group)] += count
        return counts

    async def cut(self, token: str, pairs: Sequence[Pair], begun: asyncio.Event | None = None) -> Evidence:
        """Drop all packets between these pairs of clients and nodes. The fault is verified if the relay's own probe cannot connect.

        `begun` is set as soon as the links are blocked, before the probe has finished.
        """
        async with self._partitions_lock:
            start = time.monotonic()
            try:
                self._partitions[token] = _Partition(tuple(pairs), start, await self._drop_counts())
                probe_task = asyncio.ensure_future(self._request("cut", pairs=sorted(self._blocked_pairs()), prove=list(pairs)))
                if begun is not None:
                    await self._request("counts")  # the relay replies in order, so the links are blocked by then
                    begun.set()
                probe_result = await probe_task
            except (AgentGone, AgentError) as error:
                raise LostError(f"{RELAY_LOST_MESSAGE}: {error}", "no client link is blocked", "run again") from error
            took_ms = round((time.monotonic() - start) * 1e3, 2)
            pair_reports: list[PairEvidence] = [
                {"src": a, "dst": b, "in_place": not _covers_any((a, b), probe_result["wrong"]), "proof": _proof_kind((a, b), probe_result)}
                for a, b in pairs
            ]
            leaks = [f"{pair['src']} still reach {pair['dst']}" for pair in pair_reports if not pair["in_place"]]
            evidence: Evidence = {"mechanism": MECHANISM_NAME, "in_place": not leaks, "pairs": pair_reports, "took_ms": took_ms}
            return {**evidence, "why": "; ".join(leaks)} if leaks else evidence

    async def undo(self, token: str) -> UndoEvidence:
        """Lift a fault's partition. It counts as exercised if requests of the run's clients, or responses to them, were dropped."""
        async with self._partitions_lock:
            if token not in self._partitions:
                return {"exercised": False, "in_place": True}
            partition, counts, wrong = self._partitions[token], Counter[Pair](), []
            with contextlib.suppress(AgentGone, AgentError):  # without a relay nothing is blocked
                counts = await self._drop_counts()
                del self._partitions[token]
                freed = [pair for pair in partition.pairs if pair not in self._blocked_pairs()]
                wrong = (await self._request("cut", pairs=sorted(self._blocked_pairs()), prove=freed))["wrong"]
            self._partitions.pop(token, None)
            ended_early_reason = self._ended_early.pop(token, "")
            pair_reports: list[PairEvidence] = [
                {"src": a, "dst": b, "dropped": max(0, counts[a, b] - partition.base.get((a, b), 0))} for a, b in partition.pairs
            ]
            evidence: UndoEvidence = {
                "exercised": not ended_early_reason and any(pair["dropped"] for pair in pair_reports),
                "in_place": not wrong,
                "pairs": pair_reports,
                "idle": [[pair["src"], pair["dst"]] for pair in pair_reports if not pair["dropped"]],
                "lasted_s": round(time.monotonic() - partition.since, 3),
            }
            if ended_early_reason:
                evidence["unverified"] = ended_early_reason
            why = ended_early_reason or "; ".join(f"clients of {home} still do not reach {node}" for home, node in wrong)
            return {**evidence, "why": why} if why else evidence


class RelayedSite:
    """A wrapper around a site that routes node endpoints through the relay."""

    def __init__(self, site: Any, relay_endpoint: Callable[[str, str, int, Address], Address], home: str) -> None:
        self._site, self._relay_endpoint, self._home = site, relay_endpoint, home

    def __getattr__(self, name: str) -> Any:
        return getattr(self._site, name)

    def endpoint(self, node: Node, port: int) -> tuple[str, int]:
        """Return the relay address of this port for this client."""
        return self._relay_endpoint(self._home, node.name, port, self._site.endpoint(node, port))


def _create_listener(address: str) -> socket.socket:
    """Return a listening socket that keeps its port after it stops listening. Linux does so only for a port bound by number."""
    while True:
        # Let Linux pick a free port, release it, and then bind it by number.
        with socket.create_server((address, 0)) as port_finder:
            free_address = port_finder.getsockname()
        with contextlib.suppress(OSError):  # taken meanwhile
            return socket.create_server(free_address, backlog=BACKLOG)


def _covers_any(pair: Pair, listeners: Sequence[Sequence[str]]) -> bool:
    """Return True if any of these listeners, given as (the clients' node, node), belongs to the pair."""
    group, node = pair if is_client_group(pair[0]) else pair[::-1]
    return any(listener_node == node and node_of_clients(group) in ("", home) for home, listener_node in listeners)


def _proof_kind(pair: Pair, probe_result: Mapping[str, Any]) -> str:
    """Return how the block was verified: by "probe", or by "rule" if no client has connected yet and there is no listener to probe."""
    return "probe" if _covers_any(pair, probe_result["tried"]) else "rule"
