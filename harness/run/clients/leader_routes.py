"""Moves writers to the leader, if followers refuse their requests.

The first client of each node stays there, and so does any that only reads: they show what a deposed leader still answers. A writer that has
moved returns now and then. Otherwise all might stay with a deposed leader that accepts their writes, and none would reach its successor.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence

from splitbrain.harness.core.decisions.followers import generalize_refusal, is_built_in
from splitbrain.harness.core.events.base import EventSink
from splitbrain.harness.core.events.load import LeaderReads
from splitbrain.harness.core.op import FAIL, INVOKE, OK, Op
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.protocols.workload import Workload
from splitbrain.harness.core.records.not_leader import NOT_LEADER, is_not_leader
from splitbrain.harness.core.verdicts.service import is_answer, is_read_only_txn
from splitbrain.harness.run.clients.client_routes import ClientRoutes
from splitbrain.harness.run.watchers.node_follower import can_move_clients
from splitbrain.harness.run.workers.client_worker import ClientWorker

DEFINITE = "Definite"
MIN_REFUSALS = 2  # of one kind of operation by each follower, before the first fault
MIN_STAY_S, STAY_PER_OPENING = 0.5, 20  # a client that is slow to open stays with the leader for longer


class FollowerRefusals:
    """Learns before the first fault which `Definite` errors mean "not the leader": those of an operation that only one node serves."""

    def __init__(self, target: Target, nodes: Sequence[str]) -> None:
        self._target, self._nodes = target, nodes
        self._is_learning = not is_built_in(target)  # a built-in client finds the primary itself
        self._servers: dict[str, set[str]] = defaultdict(set)  # by operation
        self._refusers: dict[tuple[str, str], Counter[str]] = defaultdict(Counter)  # by operation and error

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        if not op.is_client and op.f != "log":
            self._is_learning = False
        if not self._is_learning or op.node is None:
            return
        if op.type == OK:
            self._servers[op.f].add(op.node)
        elif op.type == FAIL and str(op.error).startswith(DEFINITE) and op.node not in self._servers[op.f]:
            self._refusers[op.f, generalize_refusal(str(op.error))][op.node] += 1

    def _is_given_by_all_followers(self, f: str, refusal: str) -> bool:
        servers, refusers = self._servers[f], self._refusers.get((f, refusal), Counter())
        counts = [refusers[node] for node in self._nodes if node not in servers]
        return len(servers) == 1 and min(counts, default=0) >= MIN_REFUSALS

    def _is_learned(self, f: str, refusal: str) -> bool:
        if len(self._servers.get(f, ())) > 1:  # healthy followers serve this operation, so one that refuses it is broken
            return False
        # Any operation can teach it, since a load may have no reads before the final ones. The list is for clients in threads.
        return any(self._is_given_by_all_followers(seen, refusal) for seen in list(self._servers))

    def rename(self, f: str, error: str) -> str:
        """Return an operation's error as the history records it: as that of `NotLeader` if it is a follower's refusal."""
        if not error.startswith(DEFINITE):
            return error
        refusal = generalize_refusal(error)
        if refusal in self._target.run_facts.follower_refusals or self._is_learned(f, refusal):
            return NOT_LEADER + error.removeprefix(DEFINITE)
        return error


class LeaderRoutes:
    """Chooses the node of each client's next operation from the outcome of its last one."""

    def __init__(
        self, target: Target, workload: Workload, routes: ClientRoutes, clients: Sequence[ClientWorker], events: EventSink
    ) -> None:
        self._workload, self._routes, self._clients, self._events = workload, routes, clients, events
        self._refusals = FollowerRefusals(target, routes.serving)
        for client in clients:
            client.rename_error = self._refusals.rename
        self._leader: str | None = None  # the last node to acknowledge a write
        self._moved_at: dict[int, int] = {}  # thread -> when it left its own node, in ns
        self._has_refused_read = False

    def observe(self, op: Op) -> None:
        """Note a recorded operation."""
        self._refusals.observe(op)
        if not isinstance(op.process, int) or op.type == INVOKE:
            return
        thread = op.process % len(self._clients)
        is_read = op.f in self._workload.read_only or (op.f == "txn" and is_read_only_txn(op.value))
        is_refused = op.type == FAIL and is_not_leader(op.error)
        if is_read and is_refused and not self._has_refused_read:
            self._has_refused_read = True
            self._events.emit(LeaderReads())
        if not is_read:
            self._note_leader(op)
        if thread in self._moved_at:
            self._return_if_due(thread, op)
        elif is_refused and not is_read:
            self._move_to_leader(thread, op.time)

    def _note_leader(self, write: Op) -> None:
        if write.type == OK:
            self._leader = write.node
        elif write.node == self._leader and not _was_served(write):
            self._leader = None

    def _move_to_leader(self, thread: int, now: int) -> None:
        if self._leader is not None and thread >= len(self._routes.serving) and can_move_clients(self._workload):
            self._clients[thread].node = self._leader
            self._moved_at[thread] = now

    def _return_if_due(self, thread: int, op: Op) -> None:
        client = self._clients[thread]
        stay_s = max(MIN_STAY_S, STAY_PER_OPENING * client.fastest_open_s)
        if not _was_served(op) or op.time - self._moved_at[thread] >= stay_s * 1e9:
            client.node = self._routes.choose_node(thread)
            del self._moved_at[thread]


def _was_served(completion: Op) -> bool:
    return completion.type == OK or (completion.type == FAIL and is_answer(completion.error))
