"""Published mistakes in Raft that only measure the schedules. Do not read this file if you work on those."""

from __future__ import annotations

from testkit.consensus.core import Command, Environment, Message
from testkit.consensus.raft.needs import OUTAGE, RESTART, SILENCE
from testkit.consensus.raft.node import Raft
from testkit.consensus.raft.replication import LEADER, Progress
from testkit.consensus.raft.storage import Snapshot, Storage


class VolatileVoteStorage(Storage):
    def save_vote(self, term: int, voted_for: str | None) -> None:
        super().save_vote(term, None)
        self.voted_for = voted_for


class VoteNotSaved(Raft):
    name = "vote-not-saved"
    says = "The term is saved without the vote, so a restarted node votes again in the same term."
    source = "after NodeDB, which saved neither: https://github.com/NodeDB-Lab/nodedb/issues/161"
    needs = (RESTART,)
    storage_class = VolatileVoteStorage


class VoteClearedWithinTerm(Raft):
    name = "vote-cleared-within-term"
    says = "A node forgets its vote when it learns of a leader or steps down, although the term stays the same."
    source = "Zeebe, https://github.com/camunda/camunda/issues/5356; CCF, https://github.com/microsoft/CCF/pull/8094"
    needs = (OUTAGE,)

    def become_follower(self) -> None:
        super().become_follower()
        self.storage.save_vote(self.storage.term, None)


class AckAfterVote(Raft):
    name = "ack-after-vote"
    says = "A follower goes on acknowledging its leader's entries after it has voted in a later term, until it hears from the winner."
    source = "Tarantool, https://github.com/tarantool/tarantool/issues/7253"
    needs = (SILENCE,)

    followed: tuple[str, int] | None = None  # the last leader, with its term

    def set_leader(self, leader: str | None) -> None:
        super().set_leader(leader)
        if leader is not None:
            self.followed = (leader, self.storage.term)

    def handle_outdated(self, peer: str, message: Message) -> None:
        is_from_last_leader = message["type"] == "append" and self.followed == (peer, message["term"])
        has_voted = self.storage.voted_for not in (None, self.env.name)
        if not (is_from_last_leader and has_voted and self.storage.find_term(message["previous"]) == message["previous_term"]):
            super().handle_outdated(peer, message)
            return
        for index, (term, command) in enumerate(message["entries"], message["previous"] + 1):
            self.store_entry(index, (term, command))
        matched = message["previous"] + len(message["entries"])
        self.env.send(peer, {"type": "accepted", "term": message["term"], "round": message["round"], "index": matched})


class FullyCompactedStorage(Storage):
    def compact(self, snapshot: Snapshot) -> None:
        self.entries = self.list_entries(snapshot["index"] + 1, len(self.entries))
        self.base_index, self.base_term = snapshot["index"], snapshot["term"]
        super().compact(snapshot)


class EmptyLogVotesForAll(Raft):
    name = "empty-log-votes-for-all"
    says = "A voter whose whole log is in its snapshot takes its last term to be 0, so every candidate looks up to date."
    source = "NuRaft, https://github.com/eBay/NuRaft/pull/668"
    needs = (OUTAGE,)
    storage_class = FullyCompactedStorage

    def is_up_to_date(self, last_term: int, last_index: int) -> bool:
        own_term = self.storage.last_term if self.storage.entries else 0
        return (last_term, last_index) >= (own_term, self.storage.last_index)


class RollbackBeforeConflict(Raft):
    name = "rollback-before-conflict"
    says = "A follower drops the entries after an append's position without comparing them, even for a heartbeat."
    source = "CCF, https://github.com/microsoft/CCF/pull/5991"
    needs = (OUTAGE,)

    def handle_append(self, peer: str, message: Message) -> None:
        previous, storage = message["previous"], self.storage
        if self.commit_index <= previous < storage.last_index and storage.find_term(previous) == message["previous_term"]:
            self.env.log(f"truncating the log from index {previous + 1}")
            del storage.entries[previous - storage.base_index :]
            storage.rewrite_log()
        super().handle_append(peer, message)


class MatchFromRejection(Raft):
    name = "match-from-rejection"
    says = "A leader stores the index that a rejection suggests as the follower's match, and counts it towards a commit."
    source = "CCF, https://github.com/microsoft/CCF/issues/5325"
    needs = (OUTAGE,)

    def handle_rejected(self, peer: str, message: Message) -> None:
        super().handle_rejected(peer, message)
        if self.role == LEADER:
            self.progress[peer].match_index = min(message["hint"], self.storage.last_index)


class ReadBeforeNoop(Raft):
    name = "read-before-noop"
    says = "A new leader reads at its commit index before its no-op is committed, when that index may still be out of date."
    source = "etcd, https://github.com/etcd-io/etcd/issues/7331"
    needs = (OUTAGE,)

    def choose_read_index(self) -> int:
        return self.commit_index


class RetriedReadConfirmsOthers(Raft):
    name = "retried-read-confirms-others"
    says = "A late answer to a read's first round also counts for its retry, and so confirms every read that waits before the retry."
    source = "etcd, https://github.com/etcd-io/etcd/issues/20418"
    needs = (SILENCE,)

    def __init__(self, env: Environment) -> None:
        super().__init__(env)
        self.first_rounds: dict[str, int] = {}

    def accept_read(self, origin: str, request: str) -> None:
        self.first_rounds.setdefault(request, self.round + 1)
        super().accept_read(origin, request)

    def note_answer(self, peer: str, message: Message) -> Progress:
        answered_before = self.progress[peer].answered_round
        for position, (_, _, _, request) in enumerate(self.unconfirmed_reads):
            if answered_before < self.first_rounds[request] <= message["round"]:
                confirmed = self.unconfirmed_reads[: position + 1]
                self.unconfirmed_reads[: position + 1] = [(min(number, message["round"]), *read) for number, *read in confirmed]
        return super().note_answer(peer, message)


class ForwardRepeated(Raft):
    name = "forward-repeated"
    says = "A follower forwards an unanswered write again, and the leader does not recognise it."
    source = "after etcd, which dropped a proposed retry for this reason: https://github.com/etcd-io/etcd/pull/4691"
    needs = (SILENCE,)

    def accept_request(self, origin: str, request: str, command: Command) -> None:
        self.answers.pop(request, None)
        super().accept_request(origin, request, command)
