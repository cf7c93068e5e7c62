"""Plays one reboot of a project's host, for the fault `host_restart`: the shutdown, the boot, and the owner's start of what stays down."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence

from msgspec.structs import replace

from splitbrain.harness.core.decisions.node_roles import make_target_site
from splitbrain.harness.core.decisions.readiness import start_ready_timeout
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.fault_backend import Evidence, NodeEvidence, UndoEvidence
from splitbrain.harness.core.protocols.restarts import Restarter, Sighting
from splitbrain.harness.core.records.restarts import KILLED_CODE, Absentee, Boot, Fate, Host
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.deadlines import Deadline

MAX_BOOT_S = 300.0  # whatever the target's `ready_timeout` is
MAX_MANUAL_START_S = 20.0  # for all waits between the starts by hand
STABLE_S = 2.0  # a container whose policy can give up must run for this long beside servers that serve
LOOP_EXITS = 2  # beside servers that serve; the first may still be due to their absence
PROBE_S, POLL_INTERVAL_S = 1.0, 0.2


class Reboot:
    """Call `shut_down`, `boot` and `start_the_rest`. The last also works alone. `host` has the containers that were running."""

    is_power_cut = False

    def __init__(self, token: str, restarter: Restarter, running: Running, host: Host) -> None:
        self._token, self._restarter, self._running, self._host = token, restarter, running, host
        self._names = list(host.containers)
        members = {node.name for node in make_target_site(running.cluster).nodes}
        self._servers = {name: container.node for name, container in host.containers.items() if container.node in members}
        self._before: Mapping[str, Sighting] = {}  # the shutdown
        self._excused: dict[str, int] = {}  # container -> its retries until all that it may need was there
        self._absent: dict[str, Absentee] = {}
        self._attempts: dict[tuple[str, str], float] = {}  # (container, its start) -> when that was first seen after the time limit
        self._has_booted = False

    async def note_state(self) -> None:
        """Remember how the containers are while all is well."""
        await self._restarter.note_ports(self._names)
        self._before = await self._observe()

    async def shut_down(self) -> Evidence:
        """Stop all containers."""
        await self.note_state()
        await self._restarter.shut_down(self._token, self._names)
        seen = await self._observe()
        reports = {
            container.node: NodeEvidence(was_up=True, in_place=seen[name].is_down, graceful=seen[name].code != KILLED_CODE)
            for name, container in self._host.containers.items()
            if container.node
        }
        evidence: Evidence = {"mechanism": "SIGTERM", "nodes": reports, "in_place": True}
        if survivors := [name for name in self._names if not seen[name].is_down]:
            return {**evidence, "in_place": False, "why": f"{', '.join(survivors)} did not stop"}
        return evidence

    async def boot(self) -> None:
        """Start what Docker would start, let the policies work, and record the outcome."""
        began = clock.monotonic()
        for name, seen in (await self._observe()).items():
            if not seen.policy.restarts_after(seen.code):
                self._absent[name] = Absentee(Fate.NOT_STARTED, seen.code, seen.policy)
        if starting := [name for name in self._names if name not in self._absent]:
            refusals = await self._restarter.boot(self._token, starting)
            self._absent |= {name: Absentee(Fate.UNDECIDED, says=f"could not be started: {why}") for name, why in refusals.items()}
            await self._await_policies()
        await self._record_boot(began)

    async def _record_boot(self, began: float) -> None:
        for name, absentee in self._absent.items():
            if absentee.fate is Fate.LOOPS or (absentee.fate is Fate.GAVE_UP and absentee.code and not absentee.awaited):
                self._absent[name] = replace(absentee, line=await self._restarter.read_last_words(name))
        up = {name: seen for name, seen in (await self._observe()).items() if seen.is_running and name not in self._absent}
        moved = [name for name, seen in up.items() if seen.addresses != self._before[name].addresses]
        retried = {name: seen.policy for name, seen in up.items() if seen.policy.max_retries and seen.policy.retries}
        took_s = round(clock.monotonic() - began, 3)
        self._restarter.record_boot(Boot(self._host, self._absent, moved, retried, took_s, self.is_power_cut))
        self._has_booted = True

    async def _await_policies(self) -> None:
        """Wait until all that were started are up, or a needed one is down for good. Others may then only be waiting for that one."""
        timeout, backstop = start_ready_timeout(self._running.target), Deadline(MAX_BOOT_S)
        runs: Mapping[str, str] = {}  # container -> its start, if nothing has been amiss since `calm_since`
        calm_since = 0.0
        while True:
            seen = {name: each for name, each in (await self._observe()).items() if name not in self._absent}
            unwatched = await self._observe_prerequisites()
            self._note_ends(seen, {**unwatched, **seen})
            if self._has_lost_needed() or any(each.is_down for each in unwatched.values()):
                return
            alive = {name: each for name, each in seen.items() if name not in self._absent}
            mortal = {name for name, each in alive.items() if not each.policy.is_permanent}
            shaky = {name for name, each in alive.items() if self._may_loop(name) and (each.policy.retries or not each.has_listened)}
            starts = {name: each.started for name, each in alive.items()}
            do_servers_serve = bool(mortal or shaky) and await self._do_servers_serve()
            self._excuse_retries(alive, {**unwatched, **alive}, do_servers_serve)
            if not all(each.is_ready for each in alive.values()) or (mortal and not do_servers_serve):
                runs = {}
            elif mortal.issubset(self._servers) and not shaky:
                return
            elif starts != runs:
                runs, calm_since = starts, clock.monotonic()
            elif clock.monotonic() - calm_since >= STABLE_S:
                return
            if not backstop.left() or not (timeout.left() or self._is_trying_again(alive)):
                self._note_undecided(alive, min(timeout.limit_s, backstop.limit_s))
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _observe_prerequisites(self) -> Mapping[str, Sighting]:
        """Return the state of the containers that something else starts and judges."""
        return {}

    def _may_loop(self, name: str) -> bool:
        """Return whether repeated exits would be news. A container without a port may end and start all the time, by design."""
        before = self._before[name]
        return name not in self._servers and before.is_ready and (before.has_listened or not before.policy.retries)

    def _list_awaited(self, name: str, seen: Mapping[str, Sighting]) -> tuple[str, ...]:
        """Return the containers that this one may need, and that are not ready."""
        prerequisites = self._host.list_dependencies(name) or list(self._servers)
        return tuple(other for other in prerequisites if other != name and not (other in seen and seen[other].is_ready))

    def _excuse_retries(self, alive: Mapping[str, Sighting], seen: Mapping[str, Sighting], do_servers_serve: bool) -> None:
        for name, each in alive.items():
            if not do_servers_serve or self._list_awaited(name, seen):
                self._excused.pop(name, None)
            else:
                self._excused.setdefault(name, each.policy.retries)

    def _is_looping(self, name: str, seen: Sighting) -> bool:
        """Return whether a container keeps failing, although all that it may need is there."""
        exits = seen.policy.retries - self._excused.get(name, seen.policy.retries)
        return self._may_loop(name) and exits >= LOOP_EXITS and seen.is_restarting and seen.code != 0

    def _note_ends(self, watched: Mapping[str, Sighting], seen: Mapping[str, Sighting]) -> None:
        """Record the containers that have ended since the boot, and that their policy does not start again."""
        for name, each in watched.items():
            if not each.is_down:
                continue
            fate = Fate.FINISHED if each.is_finished_job(self._host.containers[name]) else Fate.GAVE_UP
            if fate is Fate.GAVE_UP and each.is_left_to_swarm:
                self._absent[name] = Absentee(Fate.UNDECIDED, says="exited with 0, after which Swarm would try again, but the copy cannot")
            else:
                self._absent[name] = Absentee(fate, each.code, each.policy, self._list_awaited(name, seen))

    def _has_lost_needed(self) -> bool:
        return any(self._absent[name].fate is not Fate.FINISHED for name in self._host.list_needed() if name in self._absent)

    def _is_trying_again(self, alive: Mapping[str, Sighting]) -> bool:
        """Return whether a container that has failed has only just been started again. That attempt decides."""
        now = clock.monotonic()
        attempts = [(name, each.started) for name, each in alive.items() if each.is_running and each.policy.retries]
        return any(now - self._attempts.setdefault(attempt, now) < STABLE_S for attempt in attempts)

    def _note_undecided(self, alive: Mapping[str, Sighting], waited_s: float) -> None:
        """Record the containers that loop, may yet give up, or never succeed. One that is only slow is left to the recovery's check."""
        for name, each in alive.items():
            if each.is_ready:
                continue
            if self._is_looping(name, each):
                self._absent[name] = Absentee(Fate.LOOPS, each.code, each.policy, says=f"still exited at each start {waited_s:.0f} s later")
            elif each.is_restarting or each.policy.retries:
                self._absent[name] = Absentee(Fate.UNDECIDED, says=f"still kept restarting {waited_s:.0f} s after the boot")
            elif not each.policy.is_permanent:
                self._absent[name] = Absentee(Fate.UNDECIDED, says=f"did not listen within {waited_s:.0f} s of the boot")

    async def _do_servers_serve(self) -> bool:
        """A server may listen long before it serves, as while it replays its log."""
        return not any(await asyncio.gather(*(self._running.serves(node, PROBE_S) for node in self._servers.values())))

    async def start_the_rest(self) -> UndoEvidence:
        """Start what is down as a careful owner would: the system first, and then its users, each after its dependencies."""
        finished = {name for name, absentee in self._absent.items() if absentee.fate is Fate.FINISHED}
        down = [name for name, seen in (await self._observe()).items() if seen.is_down and name not in finished]
        system = self._host.add_dependencies(name for name, each in self._host.containers.items() if each.is_tested and not each.is_front)
        deadline = Deadline(MAX_MANUAL_START_S)
        await self._start_in_order([name for name in down if name in system], finished, deadline)
        if users := [name for name in down if name not in system]:
            while deadline.left() and not await self._do_servers_serve():
                await asyncio.sleep(POLL_INTERVAL_S)
            await self._start_in_order(users, finished, deadline)
        return {"exercised": self._has_booted, "in_place": True, "started_again": down}

    async def _start_in_order(self, names: Sequence[str], finished: Collection[str], deadline: Deadline) -> None:
        waiting = list(names)
        while waiting:
            seen = await self._observe()
            pending = {name for name, each in seen.items() if not each.is_ready and name not in finished}
            due = [name for name in waiting if not deadline.left() or pending.isdisjoint(self._host.list_dependencies(name))]
            if due:
                await self._restarter.start_by_hand(self._token, due)
                waiting = [name for name in waiting if name not in due]
            else:
                await asyncio.sleep(POLL_INTERVAL_S)

    async def _observe(self) -> Mapping[str, Sighting]:
        return await self._restarter.observe(self._names)
