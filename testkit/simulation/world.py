"""All nodes of one copy, and the passing of time. It is kept in a file between runs, since each run has its own process."""

from __future__ import annotations

import contextlib
import pickle
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.backends.client_names import ALL_CLIENTS, clients_of
from splitbrain.harness.core.util import clock
from testkit.simulation.replication import Shard
from testkit.simulation.servers import CUT, DOWN, FULL, SKEWED, Conditions, Effect, Server, Write
from testkit.simulation.stores import START_S, Store
from testkit.simulation.truth import LostWrite, Truth, update_periods

TICK_S = 0.05


class World:
    """A store's servers. Call `advance` before looking at them. They change only in a tick, by a fault, or by a client's write."""

    def __init__(self, store: Store) -> None:
        self.store, self.conditions = store, Conditions(clock.monotonic())
        count = store.shards * store.nodes
        self.servers = {f"n{number}": Server(f"n{number}", f"db{number}") for number in range(1, count + 1)}
        data_nodes = list(self.servers.values())
        self.founder = data_nodes[-1] if store.has_founder else None
        self.controller = Server(f"n{count + 1}", "controller") if store.controller else None
        if self.controller is not None:
            self.servers[self.controller.name] = self.controller
        groups = [data_nodes[first : first + store.nodes] for first in range(0, count, store.nodes)]
        self.shards = [Shard(store, group, self.controller, self.conditions) for group in groups]
        self._next_tick = self.conditions.now
        self._starting: dict[str, list[str]] = {}  # node -> the faults after which it has not begun to serve yet
        self._led_before: set[str] = set()  # the nodes that were primary when they went down
        self.offsets_s: dict[str, float] = {}  # node -> how far its wall clock is ahead
        self.replacement: tuple[float, str] | None = None  # when the controller will replace the primaries, and for which fault
        self.begin_run()

    def begin_run(self) -> None:
        """Forget the earlier runs' truth, and count its times from now on."""
        self._origin, self._truth, self._writes = self.conditions.now, Truth(), list[Write]()
        self._reads: list[tuple[float, str, list[Write]]] = []  # when each was sent, its key, and its answer
        self._observe()

    def tell_truth(self) -> Truth:
        """Return what has happened since the run began."""
        kept = {write for server in self.servers.values() if not server.is_stuck for write in server.log}
        self._truth.acknowledged = len(self._writes)
        self._truth.lost = [self._describe_loss(write) for write in self._writes if write not in kept]
        self._truth.stuck = [server.name for server in self.servers.values() if server.is_stuck or server.is_lost]
        self._truth.read_ages = [self._measure_age(sent, key, kept.difference(answer)) for sent, key, answer in self._reads]
        return self._truth

    def _measure_age(self, sent: float, key: str, missed: Iterable[Write]) -> float:
        return max([0.0, *(sent - write.at for write in missed if write.key == key)])

    def note_left_down(self, nodes: list[str]) -> None:
        """Record that these nodes had to be started by hand, although they have a restart policy."""
        self._truth.left_down += nodes

    def note_crash(self, node: str) -> None:
        """Record that a process of this node crashed by itself."""
        self._truth.crashed.append(node)

    def count_writes(self) -> int:
        """Return how many writes this run has had acknowledged."""
        return len(self._writes)

    def forget_write(self, number: int) -> None:
        """Let all servers drop one of this run's writes, as a bug would."""
        write = self._writes[number]
        write.lost_at = self.conditions.now
        for server in self.servers.values():
            if write in server.log:
                server.synced -= server.log.index(write) < server.synced
                server.log.remove(write)

    def _describe_loss(self, write: Write) -> LostWrite:
        faults = sorted(map(int, write.lost_to))
        return LostWrite(write.node, write.at - self._origin, write.lost_at - self._origin, faults, write.was_unsynced)

    def advance(self) -> None:
        """Catch up with the clock."""
        now = clock.monotonic()
        while self._next_tick <= now:
            self.conditions.now = self._next_tick
            self._tick()
            self._next_tick += TICK_S
        self.conditions.now = now

    def find_shard(self, server: Server) -> Shard | None:
        """Return a server's shard, or None for the controller."""
        return next((shard for shard in self.shards if server in shard.servers), None)

    def is_cut_from_clients(self, server: Server) -> bool:
        """Return whether the requests of a server's clients do not arrive."""
        return any(self.conditions.has(CUT, (clients, server.name)) for clients in (ALL_CLIENTS, clients_of(server.name)))

    def find_writer(self, entry: Server, shard: Shard) -> Server | None:
        """Return the primary that would acknowledge a write for this shard, which a client has sent to the server `entry`."""
        members = [entry] if entry in shard.servers else [each for each in shard.servers if self.conditions.can_talk(entry, each)]
        primaries = filter(None, map(shard.find_primary, members))
        return next(filter(shard.accepts_writes, primaries), None)

    def write(self, shard: Shard, primary: Server, key: str, element: Any) -> None:
        """Store a write, which is acknowledged at the same moment."""
        self._writes.append(shard.write(primary, key, element))

    def note_read(self, sent: float, key: str, answer: list[Write]) -> None:
        """Take note of a read that is answered now."""
        self._reads.append((sent, key, answer))

    def recycle_log(self, primary: Server) -> None:
        """Drop the log that the followers of this primary need, if they are down."""
        shard = self.find_shard(primary)
        assert shard is not None
        for server in shard.servers:
            if self.conditions.has(DOWN, server.name) and not self.store.resyncs:
                server.is_stuck = True

    def inject(self, fault: str, effect: Effect) -> None:
        """Put a fault into effect."""
        self.conditions.effects[fault] = effect
        for node in effect.subjects if effect.kind == FULL else ():
            self.servers[node].was_full = True
        for node in effect.subjects if effect.kind == DOWN else ():
            server = self.servers[node]
            if server.was_full:
                self._reveal_damage(server, fault)
            if server.leads:
                self._led_before.add(node)
            server.leads, server.serves_at = False, None
        self._note_faults()
        self._observe()

    def _reveal_damage(self, server: Server, fault: str) -> None:
        server.is_stuck = server.is_stuck or not self.store.keeps_files
        if not self.store.keeps_saving and (shard := self.find_shard(server)) is not None:
            shard.erase(server, fault)

    def lift(self, fault: str) -> None:
        """End a fault, and start the nodes that nothing else keeps down."""
        effect = self.conditions.effects.pop(fault, None)
        if effect is not None and effect.kind == SKEWED:
            self._set_clocks_back(effect.subjects)
        if effect is not None and effect.kind == DOWN:
            for node in sorted(effect.subjects):
                self._starting.setdefault(node, []).append(fault)
                if not self.conditions.has(DOWN, node):
                    self._start(self.servers[node], fault)
        if effect is not None and self._isolates_controller(effect) and not self.store.trusts_primary:
            self.replacement = self.conditions.now + self.store.hesitation_s, fault
            self._replace_primaries_if_due()
        self._observe()

    def _replace_primaries_if_due(self) -> None:
        if self.replacement is None:
            return
        due_at, fault = self.replacement
        if self.conditions.now >= due_at:
            self.replacement = None
            for shard in self.shards:
                shard.replace_primary([fault])

    def _isolates_controller(self, effect: Effect) -> bool:
        return effect.kind == CUT and self.controller is not None and all(self.controller.name in pair for pair in effect.subjects)

    def _set_clocks_back(self, nodes: Iterable[str]) -> None:
        for node in nodes:
            offset_s = self.offsets_s.pop(node, 0.0)
            if not self.store.steady_timers:
                self.servers[node].wakes_at = self.conditions.now + offset_s

    def _start(self, server: Server, fault: str) -> None:
        is_follower = server is not self.controller and server.name not in self._led_before
        self._led_before.discard(server.name)
        if is_follower and not self.store.keeps_data and (shard := self.find_shard(server)) is not None:
            shard.erase(server, fault)
            self._truth.emptied += [] if shard.list_primaries() else [server.name]
        server.is_stuck = server.is_stuck or (is_follower and not self.store.rejoins)
        server.is_stuck |= server is self.founder and not self.store.founds_once
        if not server.is_stuck:
            server.serves_at = self._find_tick_after(self.conditions.now + START_S)

    def _find_tick_after(self, moment: float) -> float:
        tick = self._next_tick
        while tick < moment:
            tick += TICK_S
        return tick

    def _tick(self) -> None:
        self._note_faults()
        self._replace_primaries_if_due()
        for node in [node for node in self._starting if self.conditions.has_started(self.servers[node])]:
            self._finish_start(self.servers[node], self._starting.pop(node))
        for shard in self.shards:
            shard.tick(TICK_S)
        self._observe()

    def _finish_start(self, server: Server, faults: list[str]) -> None:
        server.heard_at = self.conditions.now
        if server is self.controller and not self.store.keeps_primary:
            for shard in self.shards:
                shard.replace_primary(faults)

    def _note_faults(self) -> None:
        """Tell each shard which faults act on it. A crash does so until its nodes serve again."""
        for fault, effect in self.conditions.effects.items():
            self._note_fault(fault, effect.list_nodes())
        for node, faults in self._starting.items():
            for fault in faults:
                self._note_fault(fault, [node])

    def _note_fault(self, fault: str, nodes: Iterable[str]) -> None:
        servers = [self.servers[node] for node in nodes if node in self.servers]
        for shard in self.shards:
            if any(server in shard.servers or server is self.controller for server in servers):
                shard.note_fault(fault)

    def _observe(self) -> None:
        now_s, shards = self.conditions.now - self._origin, list(enumerate(self.shards))
        terms = {(number, server.name) for number, shard in shards for server in shard.servers if server.leads}
        claims = {(number, server.name) for number, shard in shards for server in shard.list_primaries()}
        absences = {(number, server.name) for number, shard in shards for server in shard.servers if not self.conditions.is_awake(server)}
        update_periods(self._truth.absences, absences, now_s)
        update_periods(self._truth.terms, terms, now_s)
        update_periods(self._truth.claims, claims, now_s)
        loaded = shards if self.store.names_shards else shards[:1]  # otherwise the run has no key in the others
        update_periods(self._truth.outages, {(number, "") for number, shard in loaded if not self._is_writable(shard)}, now_s)

    def _is_writable(self, shard: Shard) -> bool:
        entries = [server for server in self.servers.values() if server is not self.controller and self.conditions.is_awake(server)]
        return any(self.find_writer(entry, shard) for entry in entries if not self.is_cut_from_clients(entry))


def save_world(world: World, path: Path) -> None:
    """Store a world for the next run or survey."""
    path.write_bytes(pickle.dumps(world))


def load_world(path: Path) -> World:
    """Return a stored world as it is now."""
    world: World = pickle.loads(path.read_bytes())
    world.advance()
    return world


@contextlib.contextmanager
def open_world(path: Path) -> Iterator[World]:
    """Yield a stored world, and store it again afterwards."""
    world = load_world(path)
    yield world
    save_world(world, path)
