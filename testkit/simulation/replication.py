"""How the servers of one shard accept, copy and lose writes, and elect a primary. With all safeguards this is Viewstamped Replication."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import Any

from testkit.simulation.servers import FULL, Conditions, Server, Write
from testkit.simulation.stores import COPY_LAG_S, FAILOVER_S, LEASE_S, NEWS_LAG_S, SYNC_LAG_S, Store


class Shard:
    """Servers with the same data. The first one begins as the primary."""

    def __init__(self, store: Store, servers: list[Server], controller: Server | None, conditions: Conditions) -> None:
        self.servers, self._store, self._controller, self._conditions = servers, store, controller, conditions
        self._disturbed_at: dict[str, float] = {}  # fault -> when it last acted on these servers
        self._election_causes: dict[int, frozenset[str]] = {}  # term -> the faults that led to it
        self._reset_by: str | None = None  # the fault after which the first server is going to lead again
        self._appoint(servers[0], servers, ())

    def list_primaries(self) -> list[Server]:
        """Return the servers that would answer that they are the primary."""
        return [server for server in self.servers if server.leads and self._conditions.is_awake(server)]

    def find_primary(self, server: Server) -> Server | None:
        """Return the primary to which a server passes its clients' writes."""
        if server.leads:
            return server
        reached = [peer for peer in self._list_peers(server) if peer.leads and peer.term >= server.term]
        return max(reached, key=lambda peer: peer.term, default=None)

    def accepts_writes(self, primary: Server) -> bool:
        """Return whether a primary would acknowledge a write now."""
        if self._store.checks_space and self.lacks_space(primary):
            return False
        if not self._store.waits_for_replicas:
            return True
        return self._is_majority(self._list_followers(primary) if self._store.fences else self._list_peers(primary))

    def lacks_space(self, server: Server) -> bool:
        """Return whether a server cannot store a write."""
        return self._store.needs_space and self._conditions.has(FULL, server.name)

    def write(self, primary: Server, key: str, element: Any) -> Write:
        """Store a write that the primary accepts."""
        write = Write(key, element, primary.name, self._conditions.now)
        if self.lacks_space(primary):
            write.lost_to, write.lost_at = frozenset(self._conditions.effects), write.at
            return write
        primary.log.append(write)
        if self._store.syncs:
            primary.synced = len(primary.log)
        if self._store.waits_for_replicas:
            self._replicate(primary, lag_s=0.0)
        return write

    def note_fault(self, fault: str) -> None:
        """Take note that a fault acts on these servers, or on their controller, now."""
        self._disturbed_at[fault] = self._conditions.now

    def shut_down(self, server: Server) -> None:
        """Do what a server does before a clean exit."""
        server.synced = len(server.log)
        if server.leads and self._store.hands_over:
            self._replicate(server, lag_s=0.0)

    def crash(self, server: Server, fault: str) -> None:
        """Drop what a server has only in memory."""
        if not self._store.persists:
            self._replace_log(server, [], frozenset({fault}))

    def cut_power(self, server: Server, fault: str) -> None:
        """Drop the writes that a server has not synced."""
        for write in server.log[server.synced :]:
            write.was_unsynced = True
        self._replace_log(server, server.log[: server.synced], frozenset({fault}))

    def erase(self, server: Server, fault: str) -> None:
        """Drop all writes and files of a server."""
        server.files.clear()
        self._replace_log(server, [], frozenset({fault}))

    def forget_roles(self, fault: str) -> None:
        """Let the first server lead as soon as it has started."""
        self._reset_by = fault

    def replace_primary(self, faults: Iterable[str]) -> None:
        """Appoint a follower, without a vote and without regard to the primary."""
        awake = [server for server in self.servers if self._conditions.is_awake(server) and not server.leads]
        if awake:
            self._appoint(awake[0], awake, faults)

    def tick(self, tick_s: float) -> None:
        """Let the servers do their periodic work."""
        if self._reset_by is not None and self._conditions.is_awake(self.servers[0]):
            self._appoint(self.servers[0], self.servers, [self._reset_by])
            self._reset_by = None
        for primary in self._list_working_primaries():
            self._check_role(primary, tick_s)
        for primary in self._list_working_primaries():
            self._replicate(primary, 0.0 if self._store.waits_for_replicas else COPY_LAG_S)
        for server in filter(self._conditions.is_awake, self.servers):
            server.synced = max(server.synced, self._count_older(server.log, SYNC_LAG_S))
        if self._store.fails_over and self._store.promotes and len(self.servers) > 1:
            self._hold_election()
        elif not (first := self.servers[0]).leads and self._conditions.is_awake(first):
            self._appoint(first, [first], self._list_recent_faults(first.heard_at))

    def _list_working_primaries(self) -> list[Server]:
        return [primary for primary in self.list_primaries() if primary.wakes_at <= self._conditions.now]

    def _list_peers(self, server: Server) -> list[Server]:
        """Return the servers that it reaches, including itself."""
        return [peer for peer in self.servers if self._conditions.can_talk(server, peer)]

    def _list_followers(self, primary: Server) -> list[Server]:
        return [peer for peer in self._list_peers(primary) if peer.term <= primary.term]

    def _is_majority(self, servers: list[Server]) -> bool:
        return 2 * len(servers) > len(self.servers)

    def _count_older(self, log: list[Write], age_s: float) -> int:
        return bisect_right(log, self._conditions.now - age_s, key=lambda write: write.at)

    def _check_role(self, primary: Server, tick_s: float) -> None:
        peers = self._list_peers(primary)
        latest_term = max(peer.term for peer in peers)
        primary.outdated_s = primary.outdated_s + tick_s if latest_term > primary.term else 0.0
        primary.alone_s = 0.0 if self._is_majority(peers) and self._holds_lease(primary) else primary.alone_s + tick_s
        has_lost_lease = self._store.steps_down and self._store.fails_over and self._store.promotes and primary.alone_s >= LEASE_S
        if has_lost_lease or primary.outdated_s >= NEWS_LAG_S:
            primary.leads, primary.term = False, latest_term

    def _holds_lease(self, primary: Server) -> bool:
        return self._controller is None or self._store.outlasts_controller or self._conditions.can_talk(primary, self._controller)

    def _replicate(self, primary: Server, lag_s: float) -> None:
        primary.heard_at = self._conditions.now
        sent = primary.log[: self._count_older(primary.log, lag_s)]
        for follower in self._list_followers(primary):
            if follower.leads:  # a deposed primary must step down first
                continue
            if follower.log_term < primary.term:
                terms = range(follower.log_term + 1, primary.term + 1)
                self._replace_log(follower, list(sent), frozenset().union(*(self._election_causes[term] for term in terms)))
            else:
                follower.log += sent[len(follower.log) :]
            follower.term = follower.log_term = primary.term
            follower.heard_at = self._conditions.now
            if self._store.syncs:
                follower.synced = len(follower.log)

    def _replace_log(self, server: Server, log: list[Write], faults: frozenset[str]) -> None:
        for write in set(server.log).difference(log):
            write.lost_to, write.lost_at = faults, self._conditions.now
        server.log, server.synced = log, min(server.synced, len(log))

    def _hold_election(self) -> None:
        """Elect the most current of a majority that has not heard from a primary for long enough."""
        now, patience_s = self._conditions.now, FAILOVER_S + self._store.election_delay_s
        waiting = [server for server in self.servers if not server.leads and now - server.heard_at >= patience_s]
        for candidate in waiting:
            if self._controller is not None and not self._conditions.can_talk(candidate, self._controller):
                continue
            progress = candidate.log_term, len(candidate.log)
            voters = [peer for peer in self._list_peers(candidate) if peer in waiting and (peer.log_term, len(peer.log)) <= progress]
            if self._is_majority(voters):
                self._appoint(candidate, voters, self._list_recent_faults(min(voter.heard_at for voter in voters)))
                return

    def _list_recent_faults(self, since: float) -> list[str]:
        return [fault for fault, at in self._disturbed_at.items() if at >= since]

    def _appoint(self, winner: Server, voters: list[Server], faults: Iterable[str]) -> None:
        term = len(self._election_causes) + 1
        self._election_causes[term] = frozenset(faults)
        for voter in voters:
            voter.term, voter.heard_at = term, self._conditions.now
        winner.leads, winner.log_term = True, term
        winner.alone_s = winner.outdated_s = 0.0
