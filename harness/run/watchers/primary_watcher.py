"""Polls the target for its primaries during a run, and records what changes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Sequence

from splitbrain.harness.check.timeline.primary_polls import FIRST_POLLS_NS
from splitbrain.harness.core.decisions.leader_groups import LeaderGroups
from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.decisions.primary_support import can_name_primary
from splitbrain.harness.core.decisions.role_poll import CURRENT_POLL, RolePoll
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.error_words import explain_error
from splitbrain.harness.core.events.primaries import GroupFailover, GroupsFound, PrimaryChanged, RoleAnswer
from splitbrain.harness.core.events.run import HookFailed
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.shards import list_shards
from splitbrain.harness.core.protocols.target import Leaders
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.user_code import call_hook, describe_hook_bug
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.primary_claims import PrimaryClaims, Sighting
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog

log = logging.getLogger(__name__)
PRIMARIES_EVERY_S, PRIMARIES_LIMIT_S = 0.5, 2.0
PATIENCE = 3.0  # the factor for the timeouts of a poll that is expected to be slow
MAX_OPEN_POLLS = 4


class PrimaryWatcher:
    """Knows the primaries. `on_change` is called when another node has claimed the role, and `on_sighting` after each poll."""

    def __init__(self, running: Running, events: EventLog, active: ActiveFaults, seed: int = 0) -> None:
        self._running, self._events, self._active = running, events, active
        self.claims = PrimaryClaims(events, active, [shard.nodes for shard in list_shards(running.target)])
        self._groups = LeaderGroups(seed)
        self.has_groups = False  # if so, `claims` knows only the group that the run follows
        self.has_hook = can_name_primary(running.target)
        self.on_change: Callable[[], None] = lambda: None
        self.on_sighting: Callable[[Sighting], None] = lambda _: None
        self.problem = ""  # why the latest poll may have missed a primary
        self._is_watching = False
        self._latest_asked = 0
        self.last_primaries: list[str] = []  # those of the latest poll that found any
        self._last_seen_ns = 0
        self._first_seen_ns = 0

    async def watch(self, every_s: float) -> None:
        """Poll until cancelled."""
        if isinstance(self._running.target, FileTarget):
            every_s = max(every_s, self._running.target.role_pause_s)
        self._is_watching = True
        polls: set[asyncio.Task[list[str]]] = set()
        try:
            while True:
                polls.add(asyncio.create_task(self.poll()))
                # A poll that hangs on a dead node must not hold up the next one. A system that is merely slow gets one at a time.
                done, polls = await asyncio.wait(polls, timeout=PRIMARIES_EVERY_S)
                while len(polls) >= (MAX_OPEN_POLLS if self._active.down else 1):
                    finished, polls = await asyncio.wait(polls, timeout=PRIMARIES_EVERY_S, return_when=asyncio.FIRST_COMPLETED)
                    done |= finished
                await asyncio.gather(*done)  # raises what they raised
                if not polls:
                    await asyncio.sleep(every_s)
        finally:
            for poll in polls:
                poll.cancel()

    def stop_recording(self) -> None:
        """Leave the claims as they are, since what follows is not the doing of a fault."""
        self._is_watching = False

    async def ask(self) -> Sequence[str]:
        """Return the nodes that claim to be primary now. If one may have been missed, ask again with longer timeouts."""
        claimants = await self.poll()
        is_one_missing = bool(self.claims.get_ranks().keys() - claimants)
        if is_one_missing or (self.problem and not claimants):
            return await self.poll(PATIENCE)
        return claimants

    async def poll(self, patience: float = 1.0) -> list[str]:
        """Ask the target once, and return the claimants; [] if it does not answer in time."""
        # A busy machine gets longer timeouts, unless every poll would spend them on a node that is down.
        asked, details = self._events.now(), RolePoll(patience if self._active.down else scale_limit(patience))
        down = self._active.down
        answer, claimants = await self._call_hook(details)
        self._record_dead_answers(asked, details, down)
        if self._is_watching and asked >= self._latest_asked:  # else a later poll has overtaken this one
            self._latest_asked = asked
            self._record_groups(answer)
            answered = {node: time - self._events.origin_ns for node, time in details.answered.items()}
            claimed = {node: answered.get(node, self._events.now()) for node in claimants}
            newcomers = claimed.keys() - self.claims.get_ranks()  # not those that have only missed a poll
            sighting = Sighting(asked, claimed, frozenset(answered.keys() - claimants), frozenset(details.silent))
            self.claims.update(sighting)
            self.on_sighting(sighting)
            self._record_change(sorted(claimants), newcomers)
        return claimants

    def _record_groups(self, answer: Leaders) -> None:
        """Record which group the run follows, and the failovers of the others."""
        if answer and self._groups.followed is not None and not self.has_groups:
            self.has_groups = True
            self.claims.follow_one_group()
            self._events.emit(GroupsFound(self._groups.followed, count=len(answer)))
        if leaders := self._groups.find_other_failovers(answer):
            self._events.emit(GroupFailover(leaders))

    def _record_dead_answers(self, asked: int, details: RolePoll, down: set[str]) -> None:
        """Record the answers of nodes that were down when they were asked. The check decides whether their heal had begun."""
        for node in sorted(down & details.direct & details.answered.keys()):
            self._events.emit(RoleAnswer(node, asked, at=details.answered[node] - self._events.origin_ns))

    async def _call_hook(self, details: RolePoll) -> tuple[Leaders, list[str]]:
        """Return the hook's answer, and the claimants in it that the run follows."""
        site = make_target_site(self._running.cluster)
        # A hook that asks one node after the other first waits for those that are down.
        limit_s = PRIMARIES_LIMIT_S * (scale_limit(PATIENCE) if self._active.down else details.patience)
        token = CURRENT_POLL.set(details)
        try:
            answer = await asyncio.wait_for(call_hook(self._running.target.primaries, site), limit_s)
            claimants = self._groups.select(answer)
        except TimeoutError:
            self.problem = "the poll for the primary timed out"
        except Exception as error:  # the target's code may fail while its nodes are broken
            self.problem = f"the poll for the primary failed: {explain_error(error)}"
            self._report_bug(error)
        else:
            unexplained = sorted(details.silent - self._active.down)
            self.problem = f"{', '.join(unexplained)} did not answer the poll for the primary" if unexplained else ""
            return answer, claimants
        finally:
            CURRENT_POLL.reset(token)
        log.info("primaries: %s", self.problem)
        details.answered.clear()  # what they answered is lost
        details.silent.update(node.name for node in site.nodes)
        return [], []

    def _report_bug(self, error: Exception) -> None:
        bug = describe_hook_bug("primaries", error)
        if bug and not any(event.says == bug for event in self._events.log.select(HookFailed)):
            self._events.emit(HookFailed(bug))

    def _record_change(self, primaries: list[str], newcomers: set[str]) -> None:
        """Emit `primary-changed` for each new list of claimants, with the time for which none was seen: the observed failover time."""
        if not primaries:
            return
        now, before = self._events.now(), self.last_primaries
        is_before_faults = self._active.last_injection_ns is None
        if not before:
            self._first_seen_ns = now
        if primaries != before:
            unseen_s = round((now - (self._last_seen_ns or now)) / SECOND, 2)
            self._events.emit(PrimaryChanged(primaries, before, unseen_s, before_faults=is_before_faults))
        is_late_shard = is_before_faults and now - self._first_seen_ns <= FIRST_POLLS_NS and set(before) <= set(primaries)
        # The first answer is not a change, nor is an old primary that steps down late.
        if before and newcomers.difference(before) and not is_late_shard:
            self.on_change()
        self.last_primaries, self._last_seen_ns = primaries, now
