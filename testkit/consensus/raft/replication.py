"""Elections, log replication and snapshots, after Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm".

A leader sends entries without waiting for answers. After a rejection it probes with empty appends until the logs match. It numbers each
batch of its messages as a *round*, which the answers repeat, and steps down if no majority answers for an election timeout.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from testkit.consensus.core import Command, Core, Environment, Message
from testkit.consensus.raft.storage import Entry, Snapshot, Storage
from testkit.consensus.state_machine import StateMachine

HEARTBEAT_S = 0.1
MIN_ELECTION_S, MAX_ELECTION_S = 0.4, 0.8
MAX_BATCH_ENTRIES = 64
SNAPSHOT_ENTRIES = 300

FOLLOWER, CANDIDATE, LEADER = "follower", "candidate", "leader"


class Progress:
    """What a leader knows about one follower."""

    def __init__(self, next_index: int, now: float) -> None:
        self.next_index = next_index
        self.match_index = 0
        self.is_probing = False
        self.rewound_in_round = 0  # rejections up to this round are out of date
        self.answered_round = 0
        self.heard_at = now
        self.send_at = now


class Replication(Core):
    """Keeps `machine` equal on all nodes. node.py adds the clients."""

    storage_class = Storage

    def __init__(self, env: Environment) -> None:
        super().__init__(env)
        self.storage = self.storage_class(env)
        self.machine = StateMachine()
        self.role = FOLLOWER
        self.leader: str | None = None
        self.commit_index = self.applied_index = 0
        self.election_at = 0.0
        self.votes: set[str] = set()
        self.progress: dict[str, Progress] = {}
        self.round = 0
        self.noop_index = 0

    # Events

    def on_start(self) -> None:
        self.storage.load()
        self.restore(self.storage.snapshot)
        self.reset_election_timer()
        self.env.log(f"started in term {self.storage.term} with snapshot {self.applied_index} and last index {self.storage.last_index}")

    def on_tick(self) -> None:
        if self.role != LEADER:
            if self.env.monotonic() >= self.election_at:
                self.start_election()
        elif not self.has_recent_quorum():
            self.env.log("lost contact with the majority")
            self.become_follower()

    def on_message(self, peer: str, message: Message) -> None:
        if message["term"] > self.storage.term:
            self.env.log(f"received term {message['term']} from {peer}")
            self.storage.save_vote(message["term"], None)
            self.become_follower()
        if message["term"] < self.storage.term:
            self.handle_outdated(peer, message)
        else:
            getattr(self, f"handle_{message['type']}")(peer, message)

    def on_flush(self) -> None:
        self.storage.sync()
        if self.role == LEADER:
            self.advance_commit_index()
        self.apply_committed()
        if self.applied_index >= self.storage.snapshot["index"] + (self.env.switches.snapshot_every or SNAPSHOT_ENTRIES):
            self.take_snapshot()
        if self.role == LEADER:
            self.replicate()

    def is_primary(self) -> bool:
        return self.role == LEADER

    def on_leader_change(self) -> None:
        """React to a new value of `leader`, which is None between any two terms."""

    def on_applied(self, index: int, result: Any) -> None:
        """React to the execution of an entry."""

    def send(self, peer: str, kind: str, **fields: Any) -> None:
        self.env.send(peer, {"type": kind, "term": self.storage.term, **fields})

    def handle_outdated(self, peer: str, message: Message) -> None:
        if message["type"] in ("request_vote", "append", "snapshot"):
            self.send(peer, "newer_term")

    def handle_newer_term(self, peer: str, message: Message) -> None:
        """Do nothing more: `on_message` has adopted the term."""

    # Elections

    def reset_election_timer(self) -> None:
        self.election_at = self.env.monotonic() + self.env.random.uniform(MIN_ELECTION_S, MAX_ELECTION_S)

    def set_leader(self, leader: str | None) -> None:
        if leader != self.leader:
            self.leader = leader
            self.on_leader_change()

    def become_follower(self) -> None:
        if self.role == LEADER:
            self.env.log(f"stepping down in term {self.storage.term}")
            self.reset_election_timer()
        self.role = FOLLOWER
        self.set_leader(None)

    def follow(self, leader: str) -> None:
        self.require(self.leader in (None, leader), "a term has one leader")
        if leader != self.leader:
            self.become_follower()
            self.env.log(f"following leader {leader} in term {self.storage.term}")
            self.set_leader(leader)
        self.reset_election_timer()

    def start_election(self) -> None:
        self.storage.save_vote(self.storage.term + 1, self.env.name)
        self.role, self.votes = CANDIDATE, set()
        self.set_leader(None)
        self.reset_election_timer()
        self.env.log(f"starting an election in term {self.storage.term}")
        for peer in self.peers:
            self.send(peer, "request_vote", last_term=self.storage.last_term, last_index=self.storage.last_index)
        self.count_vote(self.env.name)

    def handle_request_vote(self, peer: str, message: Message) -> None:
        if self.storage.voted_for not in (None, peer) or not self.is_up_to_date(message["last_term"], message["last_index"]):
            self.env.log(f"rejected the vote request of {peer} in term {self.storage.term}")
            return
        self.storage.save_vote(self.storage.term, peer)
        self.reset_election_timer()
        self.env.log(f"voted for {peer} in term {self.storage.term}")
        self.send(peer, "vote")

    def is_up_to_date(self, last_term: int, last_index: int) -> bool:
        return (last_term, last_index) >= (self.storage.last_term, self.storage.last_index)

    def handle_vote(self, peer: str, message: Message) -> None:
        if self.role == CANDIDATE:
            self.count_vote(peer)

    def count_vote(self, voter: str) -> None:
        self.votes.add(voter)
        if len(self.votes) < self.majority:
            return
        self.role = LEADER
        self.progress = {peer: Progress(self.storage.last_index + 1, self.env.monotonic()) for peer in self.peers}
        self.env.log(f"became leader in term {self.storage.term}")
        self.set_leader(self.env.name)
        self.begin_term()

    def begin_term(self) -> None:
        """Append a no-op: only an entry of its own term tells a leader which entries are committed."""
        self.noop_index = self.append(None)

    def has_recent_quorum(self) -> bool:
        now = self.env.monotonic()
        return now - self.find_majority_value(now, (progress.heard_at for progress in self.progress.values())) < MAX_ELECTION_S

    def find_majority_value(self, own: Any, of_peers: Iterable[Any]) -> Any:
        """Return the highest value that a majority has reached."""
        return sorted([own, *of_peers], reverse=True)[self.majority - 1]

    # The leader

    def append(self, command: Command | None) -> int:
        self.storage.put(self.storage.last_index + 1, (self.storage.term, command))
        return self.storage.last_index

    def replicate(self) -> None:
        self.round += 1
        now = self.env.monotonic()
        for peer, progress in self.progress.items():
            has_news = not progress.is_probing and progress.next_index <= self.storage.last_index
            if has_news or now >= progress.send_at:
                progress.send_at = now + HEARTBEAT_S
                self.send_entries(peer, progress)

    def send_entries(self, peer: str, progress: Progress) -> None:
        if progress.next_index <= self.storage.base_index:
            snapshot = self.storage.snapshot
            self.env.log(f"sending snapshot {snapshot['index']} to {peer}")
            self.send(peer, "snapshot", round=self.round, snapshot=snapshot)
            progress.next_index, progress.is_probing = snapshot["index"] + 1, True
            return
        previous = progress.next_index - 1
        entries = [] if progress.is_probing else self.storage.list_entries(progress.next_index, MAX_BATCH_ENTRIES)
        position = {"previous": previous, "previous_term": self.storage.find_term(previous)}
        self.send(peer, "append", round=self.round, entries=entries, commit=self.commit_index, **position)
        progress.next_index += len(entries)

    def handle_accepted(self, peer: str, message: Message) -> None:
        if self.role != LEADER:
            return
        progress = self.note_answer(peer, message)
        index = min(message["index"], self.storage.last_index)
        progress.match_index = max(progress.match_index, index)
        if index + 1 >= progress.next_index:
            progress.next_index, progress.is_probing = index + 1, False

    def handle_rejected(self, peer: str, message: Message) -> None:
        if self.role != LEADER:
            return
        progress = self.note_answer(peer, message)
        if message["round"] > progress.rewound_in_round:
            progress.next_index, progress.is_probing = min(message["hint"], self.storage.last_index) + 1, True
            progress.rewound_in_round, progress.send_at = self.round, 0.0

    def note_answer(self, peer: str, message: Message) -> Progress:
        progress = self.progress[peer]
        progress.heard_at = self.env.monotonic()
        progress.answered_round = max(progress.answered_round, message["round"])
        return progress

    def advance_commit_index(self) -> None:
        index = self.find_majority_value(self.storage.last_index, (progress.match_index for progress in self.progress.values()))
        if index > self.commit_index and self.may_commit(index):
            self.commit_index = index

    def may_commit(self, index: int) -> bool:
        """Return whether a majority's copies commit this entry. One of an earlier term could still be overwritten (figure 8)."""
        return self.storage.find_term(index) == self.storage.term

    # The follower

    def handle_append(self, peer: str, message: Message) -> None:
        self.follow(peer)
        previous = message["previous"]
        is_compacted = previous < self.storage.base_index  # then it is committed, so it matches
        if not is_compacted and self.storage.find_term(previous) != message["previous_term"]:
            hint = self.storage.last_index if previous > self.storage.last_index else min(self.commit_index, previous - 1)
            self.send(peer, "rejected", round=message["round"], hint=hint)
            return
        for index, (term, command) in enumerate(message["entries"], previous + 1):
            self.store_entry(index, (term, command))
        matched = previous + len(message["entries"])
        self.learn_commit_index(message["commit"], matched)
        self.acknowledge(peer, message, matched)

    def store_entry(self, index: int, entry: Entry) -> None:
        if index <= self.storage.base_index or self.storage.find_term(index) == entry[0]:
            return
        if index <= self.storage.last_index:
            self.require(index > self.commit_index, "a committed entry is never replaced")
            self.env.log(f"truncating the log from index {index}")
        self.storage.put(index, entry)

    def learn_commit_index(self, leader_commit: int, matched: int) -> None:
        self.commit_index = max(self.commit_index, min(leader_commit, matched))

    def acknowledge(self, leader: str, message: Message, matched: int) -> None:
        self.send(leader, "accepted", round=message["round"], index=matched)

    def handle_snapshot(self, peer: str, message: Message) -> None:
        self.follow(peer)
        snapshot = message["snapshot"]
        if snapshot["index"] > self.commit_index:
            self.storage.install(snapshot)
            self.restore(snapshot)
            self.env.log(f"installed snapshot {snapshot['index']} from {peer}")
        self.acknowledge(peer, message, snapshot["index"])

    # The state machine

    def apply_committed(self) -> None:
        self.require(self.commit_index <= self.storage.last_index, "the log reaches the commit index")
        while self.applied_index < min(self.commit_index, self.storage.last_index):
            self.applied_index += 1
            [(_, command)] = self.storage.list_entries(self.applied_index, 1)
            self.on_applied(self.applied_index, None if command is None else self.machine.apply(command))

    def take_snapshot(self) -> None:
        self.storage.compact(self.build_snapshot())
        self.env.log(f"saved snapshot {self.storage.snapshot['index']} and compacted the log")

    def build_snapshot(self) -> Snapshot:
        return {"index": self.applied_index, "term": self.storage.find_term(self.applied_index), "state": self.machine.dump()}

    def restore(self, snapshot: Snapshot) -> None:
        self.machine = StateMachine(snapshot["state"])
        self.commit_index = self.applied_index = snapshot["index"]
