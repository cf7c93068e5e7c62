"""Keeps the phase of a run's load, and the means to end that load early."""

from __future__ import annotations

import asyncio

from splitbrain.harness.core.events.base import Event
from splitbrain.harness.core.events.cluster import RestartedUnasked
from splitbrain.harness.core.events.faults import TracerLost
from splitbrain.harness.core.events.load import StrayLoad
from splitbrain.harness.core.events.run import Capped
from splitbrain.harness.core.op import INVOKE, NEMESIS, Op
from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.run.recovery.heal_worker import is_recovery
from splitbrain.harness.run.workers.interpreter import SECOND
from splitbrain.harness.store.events import EventLog

PHASES = ("", "healthy", "fault", "heal", "recover", "settle", "final")


class Phases:
    """The current phase, which only moves forward. `is_loading` says whether the load runs; it may end in any phase."""

    def __init__(self, events: EventLog) -> None:
        self._events = events
        self.current = ""
        self.is_loading = False

    def has_reached(self, phase: str) -> bool:
        """Return whether the run is in this phase, or in a later one."""
        return PHASES.index(self.current) >= PHASES.index(phase)

    def enter(self, phase: str) -> None:
        """Begin a phase and record that, unless it has been reached already."""
        if not self.has_reached(phase):
            self.current = phase
            self._events.phase(phase)

    def follow_heal(self, op: Op, has_recovery_ended: bool) -> None:
        """Enter the phases around the final heal. The main nemesis thread records only that, and the wait for recovery."""
        if op.process != NEMESIS:
            return
        if op.type == INVOKE:
            self.enter("recover" if is_recovery(op) else "heal")
        elif has_recovery_ended:
            self.enter("settle")


class LoadStop:
    """Ends the load early by setting `event`, and records why. The run goes on with the heal."""

    def __init__(self, phases: Phases, events: EventLog, say: Say, is_single_failure: bool) -> None:
        self._phases, self._events, self._say = phases, events, say
        self._is_single_failure = is_single_failure
        self.event = asyncio.Event()

    def on_event(self, event: Event) -> None:
        """End the load if the nodes are gone with their tracer, or if further faults could harm a running system."""
        if isinstance(event, TracerLost):
            self.event.set()
        elif isinstance(event, RestartedUnasked):
            self._say(f"ending the faults: {event.container} {event.problem}")
            self.event.set()

    def end_faults(self, problem: str) -> None:
        """Go on to the heal, because further faults would test nothing."""
        if self._phases.has_reached("heal") or self.event.is_set():
            return
        self._say(f"ending the load: {problem}")
        if not self._is_single_failure:  # that leaves nothing unplayed
            self._events.emit(Capped(f"the load ended early, at {self._events.now() / SECOND:.1f} s: {problem}"))
        self.event.set()

    def end_stray_load(self, address: str, writes: int) -> None:
        """End a load that writes to a system at which the run was not pointed."""
        self._events.emit(StrayLoad(address, writes))
        self._say(f"ending the load: its writes go to {address}, and not to the nodes")
        self.event.set()

    async def stop_on_interrupt(self, interrupted: asyncio.Event) -> None:
        """End the load when the user interrupts the run."""
        await interrupted.wait()
        self.event.set()

    async def stop_at_cap(self, cap_reached: asyncio.Event, max_traffic_mb: float) -> None:
        """End the load of a run by URL once it has used up its traffic."""
        await cap_reached.wait()
        if not self._phases.has_reached("heal"):
            says = f"the load ended early, at the cap of {max_traffic_mb:g} MB of traffic (--max-traffic)"
            self._events.emit(Capped(says))
        self.event.set()
