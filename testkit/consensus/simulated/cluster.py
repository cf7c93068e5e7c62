"""A `Simulation` as the cluster of a run."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

from splitbrain.harness.core.events.cluster import ClusterDescribed
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.core.protocols.cluster import ClusterDefaults, ClusterSpec, Status
from splitbrain.harness.core.util import clock
from splitbrain.harness.store.logs import SERVICE_LOG
from testkit.consensus.core import Answer, Command
from testkit.consensus.simulated.faults import SimulatedFaults
from testkit.consensus.simulation import STEP_S, Call, Machine, Simulation
from testkit.consensus.switches import Switches

CLUSTER = f"{__name__}:SimulatedCluster"
ANSWER_EVERY_S = 0.01  # waking the event loop for each step would take longer than the step


class SimulatedCluster(ClusterDefaults):
    """Keeps a simulation in step with the run's clock. It is also the target's site."""

    name, keeps = "simulated", False

    def __init__(self, spec: ClusterSpec) -> None:
        self._spec = spec
        self.nodes, self.options, self.run_id = spec.nodes, spec.options, spec.run_id
        switches = Switches(**{name: spec.options[name] for name in Switches._fields})
        target: Any = spec.target
        self._simulation = Simulation(target.find_core(), spec.options["seed"], len(spec.nodes), switches)
        self.plane = SimulatedFaults(lambda: self.simulation)
        self._origin = clock.monotonic()
        self._waiting: list[tuple[Call, asyncio.Future[Answer]]] = []
        for machine in self._simulation.machines.values():
            self._report_crashes(machine)

    @property
    def simulation(self) -> Simulation:
        """The simulation as it is now."""
        for _ in range(int((clock.monotonic() - self._origin - self._simulation.now) / STEP_S)):
            self._simulation.step()
        return self._simulation

    @classmethod
    def prepare(cls, *_: Any, **__: Any) -> None:
        pass

    async def up(self) -> None:
        self._delivering = asyncio.create_task(self._deliver_answers())

    async def start(self, nodes: Sequence[str]) -> None:
        self.simulation.start(*nodes)

    async def status(self, node: str) -> Status:
        is_running = self.simulation.machines[node].core is not None
        return Status(running=is_running, exit_code=None if is_running else 1)

    def describe(self) -> ClusterDescribed:
        return ClusterDescribed(self.name, "simulated", endpoints={}, networks=[])

    async def down(self, keep: bool = False) -> None:
        self._delivering.cancel()
        for node in self.simulation.nodes:
            (self._spec.logs / node).mkdir(parents=True, exist_ok=True)
            lines = [line for line in self.simulation.lines if line.split()[1] == node]
            (self._spec.logs / node / SERVICE_LOG).write_text("".join(f"{line}\n" for line in lines))

    async def ask(self, node: str, command: Command) -> Answer:
        """Send a client's command to a node, and return its answer."""
        answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._waiting.append((self.simulation.submit(node, **command), answer))
        return await answer

    async def _deliver_answers(self) -> None:
        while True:
            await asyncio.sleep(ANSWER_EVERY_S)
            self.simulation.calls.clear()  # the run has its own history
            for call, answer in self._waiting:
                if call.answer is not None and not answer.done():
                    answer.set_result(call.answer)
            self._waiting = [(call, answer) for call, answer in self._waiting if not answer.done()]

    def _report_crashes(self, machine: Machine) -> None:
        """Make an exception in a core end its node, as it would end the process."""
        handle_events = machine.handle_events

        def handle_events_or_crash() -> None:
            try:
                handle_events()
            except Exception as error:  # a seeded bug may break its server in any way
                machine.log(repr(error))
                self._simulation.kill(machine.name)
                self._spec.emit(UnexpectedExit(node=machine.name, code=1, says=repr(error)))

        machine.handle_events = handle_events_or_crash  # type: ignore[method-assign]
