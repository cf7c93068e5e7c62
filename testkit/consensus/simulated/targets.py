"""The servers' targets, with a client that reaches a simulated cluster."""

from __future__ import annotations

import asyncio
from typing import Any, ClassVar

import splitbrain as sb
from testkit.consensus.backup.replica import Replica
from testkit.consensus.base_target import Client, ConsensusTarget
from testkit.consensus.core import TICK_S, Answer, Command, succeed
from testkit.consensus.raft.node import Raft
from testkit.consensus.simulation import STEP_S


class SimulatedClient(Client):
    async def open(self) -> None:
        await asyncio.sleep(STEP_S)
        self._cluster: Any = self.access.site
        self._machine = self._cluster.simulation.machines[self.access.node.name]
        self._process = self._machine.core
        if self._process is None:
            raise ConnectionRefusedError("connection refused")

    async def exchange(self, command: Command) -> Answer:
        while self._machine.is_paused and command["op"] == "role":
            await asyncio.sleep(TICK_S)
        if self._cluster.simulation.machines[self._machine.name].core is not self._process:
            raise ConnectionResetError("the server closed the connection")
        if command["op"] == "role":
            return succeed("primary" if self._process.is_primary() else "replica")
        answer: Answer = await self._cluster.ask(self._machine.name, command)
        return answer


class SimulatedTarget(ConsensusTarget):
    options: ClassVar = {**ConsensusTarget.options, "seed": sb.Option(0, "the seed of the servers' timers")}

    def client_class(self) -> type[Client]:
        return SimulatedClient


class SimulatedRaft(SimulatedTarget):
    name, core = "raft", Raft


class SimulatedBackup(SimulatedTarget):
    name, core = "backup", Replica


TARGETS = {target.name: f"{__name__}:{target.__name__}" for target in (SimulatedRaft, SimulatedBackup)}
