"""Viewstamped Replication, after Liskov and Cowling, "Viewstamped Replication Revisited" (2012).

The nodes take turns as the primary, one in each view. It numbers the writes, and executes one when a majority has it on disk. A new primary
collects the logs of a majority that has left the earlier views, and continues the one with the latest view and then the most operations.

Invariant: a replica's log is a prefix of the log of the primary of its `log_view`, and holds all that was committed in earlier views.

Differences from the paper:
- The view and the log are on disk, so there is no recovery protocol. A restarted primary begins the next view.
- StartViewChange only proposes to leave a view, so that an isolated backup does not depose a working primary.
- A backup keeps its log until the new one has arrived. The paper's truncation before a state transfer loses data.
- Reads use a lease: each PrepareOk promises to stay in the view for LEASE_S. The primary counts from when it sent the Prepare.
"""

from __future__ import annotations

import math
from typing import Any

from testkit.consensus.backup.journal import Entry, Journal
from testkit.consensus.backup.proxy import Proxy
from testkit.consensus.core import Command, Core, Environment, Message, refuse
from testkit.consensus.state_machine import is_read

HEARTBEAT_S = 0.1
RESEND_S = 0.2
VIEW_TIMEOUT_S = (0.6, 0.75)
LEASE_S = 0.5
LEASE_MARGIN_S = 0.05  # for clocks that run at slightly different rates
ABDICATE_S = 2.0  # a primary leaves its view if no majority answers for this long
CHECKPOINT_OPS = 100


class Replica(Core):
    journal_class = Journal

    def __init__(self, env: Environment) -> None:
        super().__init__(env)
        self.journal = self.journal_class(env.disk)
        self.proxy = Proxy(env, self.forward)
        self.promised_until = 0.0
        self.timeout_at = 0.0
        self.resend_at = 0.0
        self.ask_state_at = 0.0
        self.proposers: set[str] = set()  # the nodes that propose to leave this view
        self.offers: dict[str, Message] = {}  # the DoViewChange messages of this view
        # Only a primary uses the rest.
        self.inherited_op = 0  # the end of the log with which the view began
        self.sent_op = 0
        self.heartbeat_at = 0.0
        self.acked_ops: dict[str, int] = {}
        self.acked_stamps: dict[str, float] = {}  # when the last Prepare that a backup answered was sent
        self.heard_at: dict[str, float] = {}
        self.waiting_reads: list[Entry] = []

    @property
    def view(self) -> int:
        return self.journal.view

    @property
    def primary(self) -> str:
        return self.env.nodes[self.view % len(self.env.nodes)]

    def is_normal(self) -> bool:
        return self.journal.log_view == self.view

    def is_primary(self) -> bool:
        return self.is_normal() and self.primary == self.env.name

    def read_clock(self) -> float:
        return self.env.monotonic()

    def send(self, peer: str, kind: str, **fields: Any) -> None:
        self.env.send(peer, {"kind": kind, "view": self.view, **fields})

    def broadcast(self, kind: str, **fields: Any) -> None:
        for peer in self.peers:
            self.send(peer, kind, **fields)

    def find_majority_value(self, of_peers: dict[str, Any]) -> Any:
        """Return the highest value that enough peers have reached to form a majority with this node."""
        return sorted([math.inf, *of_peers.values()], reverse=True)[self.majority - 1]

    # Events

    def on_start(self) -> None:
        self.recover()
        self.env.log(f"recovered view {self.view}, op {self.journal.op}, commit {self.journal.commit}")
        self.reset_timeout()
        if self.is_primary():
            self.begin_view_change(self.view + 1)

    def recover(self) -> None:
        self.journal.recover()
        self.promised_until = self.read_clock() + LEASE_S  # the last process may just have promised

    def on_request(self, request: str, command: Command) -> None:
        if self.is_normal():
            self.proxy.submit(request, command)
        else:
            self.env.reply(request, refuse("view change in progress"))

    def on_message(self, peer: str, message: Message) -> None:
        is_about_clients = message["kind"] in ("forward", "reply")
        if is_about_clients or message["view"] >= self.view:
            getattr(self, f"on_{message['kind']}")(peer, message)

    def on_tick(self) -> None:
        self.proxy.check_timers()
        now = self.read_clock()
        if self.is_primary():
            self.check_majority()
        elif now >= self.resend_at:
            if not self.is_normal():
                self.announce_view_change()
            if now >= self.timeout_at:
                self.propose_view_change()

    def on_flush(self) -> None:
        self.require(self.journal.commit <= self.journal.op, "the log reaches the commit number")
        if self.is_primary():
            self.commit_acknowledged()
            self.serve_reads()
            self.send_prepare()
        if self.journal.commit - self.journal.base >= (self.env.switches.snapshot_every or CHECKPOINT_OPS):
            self.journal.trim()
            self.env.log(f"checkpoint at op {self.journal.commit}")
        self.save()

    def save(self) -> None:
        self.journal.save()

    # Clients

    def forward(self, entry: Entry) -> None:
        if self.primary == self.env.name:
            self.accept(entry)
        else:
            self.send(self.primary, "forward", entry=entry)

    def on_forward(self, peer: str, message: Message) -> None:
        self.accept(message["entry"])

    def accept(self, entry: Entry) -> None:
        """Take a request as the primary. Any other node ignores it, and its proxy will send it again."""
        if not self.is_primary():
            return
        if is_read(entry["command"]):
            self.waiting_reads.append(entry)
            self.serve_reads()
        else:
            self.journal.replace_entries(self.journal.op, [entry])

    def answer(self, entry: Entry, result: Any) -> None:
        if entry["node"] == self.env.name:
            self.proxy.finish(entry["client"], entry["number"], result)
        else:
            self.send(entry["node"], "reply", client=entry["client"], number=entry["number"], result=result)

    def on_reply(self, peer: str, message: Message) -> None:
        self.proxy.finish(message["client"], message["number"], message["result"])

    def serve_reads(self) -> None:
        # An earlier primary may have acknowledged any inherited operation, so reads wait for those.
        if self.waiting_reads and self.journal.commit >= self.inherited_op and self.has_lease():
            for entry in self.waiting_reads:
                self.answer(entry, self.read(entry["command"]))
            self.waiting_reads = []

    def read(self, command: Command) -> Any:
        return self.journal.machine.apply(command)

    def read_lease_clock(self) -> float:
        return self.read_clock()

    def has_lease(self) -> bool:
        return self.read_lease_clock() < self.find_majority_value(self.acked_stamps) + LEASE_S - LEASE_MARGIN_S

    # Normal operation

    def send_prepare(self) -> None:
        """Send the new operations. A Prepare without any is the paper's Commit message."""
        now = self.read_clock()
        if self.sent_op < self.journal.op or now >= self.heartbeat_at:
            entries = self.journal.list_entries(self.sent_op)
            self.broadcast("prepare", after=self.sent_op, entries=entries, commit=self.journal.commit, stamp=self.read_lease_clock())
            self.sent_op = self.journal.op
            self.heartbeat_at = now + HEARTBEAT_S

    def on_prepare(self, peer: str, message: Message) -> None:
        if message["view"] > self.view:  # that view has begun, so no earlier lease is left to respect
            self.enter_view(message["view"])
        self.reset_timeout()
        if not self.is_normal() or message["after"] > self.journal.op:
            self.ask_for_state()
            return
        self.extend_log(message)
        self.promised_until = self.read_clock() + LEASE_S
        self.send(peer, "prepare_ok", op=self.journal.op, stamp=message["stamp"])

    def extend_log(self, state: Message) -> None:
        """Add what is new in a part of this view's log."""
        if state["after"] + len(state["entries"]) > self.journal.op:
            self.journal.adopt(state, self.journal.op)
        self.journal.execute_to(state["commit"])

    def on_prepare_ok(self, peer: str, message: Message) -> None:
        if self.is_primary() and message["view"] == self.view:
            self.require(message["op"] <= self.journal.op, "no backup is ahead of its primary")
            self.acked_ops[peer] = message["op"]
            self.acked_stamps[peer] = message["stamp"]
            self.heard_at[peer] = self.read_clock()

    def find_committed_op(self) -> int:
        return min(self.find_majority_value(self.acked_ops), self.journal.op)

    def commit_acknowledged(self) -> None:
        committed_op = self.find_committed_op()
        while self.journal.commit < committed_op:
            self.answer(*self.journal.execute_next())

    def check_majority(self) -> None:
        if self.read_clock() > self.find_majority_value(self.heard_at) + ABDICATE_S:
            self.env.log(f"no answer from a majority, stepping down as primary of view {self.view}")
            self.begin_view_change(self.view + 1)

    # State transfer

    def find_agreed_op(self) -> int:
        """Return how far the log is known to equal the primary's. A view change may have replaced all that is not committed."""
        return self.journal.op if self.is_normal() else self.journal.commit

    def ask_for_state(self) -> None:
        if self.read_clock() >= self.ask_state_at:
            self.ask_state_at = self.read_clock() + RESEND_S
            self.env.log(f"requesting state transfer from {self.primary} after op {self.find_agreed_op()}")
            self.send(self.primary, "get_state", after=self.find_agreed_op())

    def on_get_state(self, peer: str, message: Message) -> None:
        if self.is_primary() and message["view"] == self.view:
            self.send(peer, "new_state", **self.journal.export(message["after"]))

    def on_new_state(self, peer: str, message: Message) -> None:
        """Handle NewState, which also serves as StartView."""
        if message["view"] > self.view:
            self.enter_view(message["view"])
        if message["after"] > self.find_agreed_op():
            if message["checkpoint"] is None:  # it answers a request from before a restart
                return
            self.env.log(f"installing checkpoint at op {message['checkpoint']['op']} from {peer}")
        if self.is_normal():
            self.extend_log(message)
        else:
            self.become_backup(message)

    def become_backup(self, state: Message) -> None:
        self.journal.adopt(state, self.find_agreed_op())
        self.journal.set_views(self.view, self.view)
        self.journal.execute_to(state["commit"])
        self.env.log(f"backup of {self.primary} in view {self.view} at op {self.journal.op}")
        self.reset_timeout()
        self.proxy.resend_all()

    # View changes

    def reset_timeout(self) -> None:
        self.timeout_at = self.read_clock() + self.env.random.uniform(*VIEW_TIMEOUT_S)
        self.proposers.clear()

    def may_leave_view(self) -> bool:
        return self.read_clock() >= self.promised_until

    def propose_view_change(self) -> None:
        if self.env.name not in self.proposers:
            self.env.log(f"view {self.view} timed out, proposing view {self.view + 1}")
        self.proposers.add(self.env.name)
        self.resend_at = self.read_clock() + RESEND_S
        self.broadcast("start_view_change")

    def on_start_view_change(self, peer: str, message: Message) -> None:
        self.on_view_change(peer, message)
        if message["view"] != self.view:
            return
        self.proposers.add(peer)
        supporters = self.proposers if self.is_primary() else self.proposers | {self.env.name}
        if len(supporters) >= self.majority and self.may_leave_view():
            self.begin_view_change(self.view + 1)

    def on_view_change(self, peer: str, message: Message) -> None:
        """Follow a peer into a later view, since it can never come back."""
        if message["view"] > self.view and self.may_leave_view():
            self.begin_view_change(message["view"])

    def enter_view(self, view: int) -> None:
        if self.is_primary():
            self.env.log(f"no longer primary, leaving view {self.view}")
        self.journal.set_views(view, self.journal.log_view)
        self.offers = {}
        self.waiting_reads = []
        self.ask_state_at = 0.0
        self.resend_at = self.read_clock() + RESEND_S
        self.reset_timeout()

    def begin_view_change(self, view: int) -> None:
        self.enter_view(view)
        self.env.log(f"changing to view {view}, whose primary is {self.primary}")
        self.announce_view_change()

    def announce_view_change(self) -> None:
        self.resend_at = self.read_clock() + RESEND_S
        self.broadcast("view_change")
        if self.primary != self.env.name:
            self.send(self.primary, "do_view_change", **self.make_offer())

    def make_offer(self) -> Message:
        return {"log_view": self.journal.log_view, "op": self.journal.op, **self.journal.export(0)}

    def on_do_view_change(self, peer: str, message: Message) -> None:
        self.on_view_change(peer, message)
        if message["view"] != self.view or self.is_normal():
            return
        self.offers[peer] = message
        if len(self.offers) + 1 >= self.majority:
            self.inherit_log([self.make_offer(), *self.offers.values()])
            self.become_primary()

    def choose_log(self, offers: list[Message]) -> Message:
        """Return the offer that has every committed operation. The first is this node's."""
        return max(offers, key=lambda offer: (offer["log_view"], offer["op"]))

    def inherit_log(self, offers: list[Message]) -> None:
        self.journal.adopt(self.choose_log(offers), self.journal.commit)
        self.journal.execute_to(max(offer["commit"] for offer in offers))

    def become_primary(self) -> None:
        self.journal.set_views(self.view, self.view)
        self.env.log(f"became primary of view {self.view} at op {self.journal.op}")
        self.inherited_op = self.sent_op = self.journal.op
        self.heartbeat_at = 0.0
        self.acked_ops = dict.fromkeys(self.peers, 0)
        self.acked_stamps = dict.fromkeys(self.peers, -math.inf)
        self.heard_at = dict.fromkeys(self.peers, self.read_clock())
        for peer, offer in self.offers.items():  # the other backups will ask for the state
            self.send(peer, "new_state", **self.journal.export(offer["commit"]))
        self.proxy.resend_all()
