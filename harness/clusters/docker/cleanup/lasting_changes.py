"""Compares attached containers before and after a run, and describes what remains changed.

Restarting a container does not always restore it: its service may not come back, and its host ports may change. The owner must be told,
with a hint for repairing it. For a service that no target checks, a listening port counts as the sign of life.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.restart_risks import (
    Inspected,
    assess_restart,
    describe_moved_ports,
    is_auto_removed,
    read_host_ports,
    suggest_repair,
)
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.states import STABLE_AFTER_S
from splitbrain.harness.clusters.docker.facts.facts import read_listening_ports
from splitbrain.harness.clusters.docker.facts.orchestrators import explain_ban, find_orchestrator
from splitbrain.harness.clusters.docker.network.address_restore import describe_address_change, read_addresses
from splitbrain.harness.clusters.docker.nodes.stop_claims import describe_own_exit
from splitbrain.harness.core.errors import Unsupported
from splitbrain.harness.core.events.cluster import LeftBehind
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.log_tail import quote_log

LISTEN_TIMEOUT_S, POLL_INTERVAL_S = 20.0, 0.5


class Baseline:
    """The attached containers as they were before the first fault. All methods block."""

    def __init__(self, engine: Engine, nodes: Sequence[Node]) -> None:
        self._engine, self._names = engine, {node.name: node.label for node in nodes}
        self._added: set[str] = set()
        with engine.translate_errors("inspecting the containers"):
            self._before = {node: engine.api.inspect_container(name) for node, name in self._names.items()}
            self._listened = read_listening_ports(engine, self._before)

    def add(self, node: Node) -> None:
        """Take on a container that a user's command has added."""
        with self._engine.translate_errors(f"inspecting {node.label}"):
            self._before[node.name] = self._engine.api.inspect_container(node.label)
            self._listened |= read_listening_ports(self._engine, {node.name: self._before[node.name]})
        if node.name not in self._names:
            self._added.add(node.name)
        self._names[node.name] = node.label

    def list_warnings(self) -> list[str]:
        """Describe what restarting the containers would break or change."""
        risks = [
            assess_restart(self._names[node], inspected) for node, inspected in self._before.items() if not find_orchestrator(inspected)
        ]
        return [text for each in risks for text in (each.breaks, *each.changes) if text]

    def has_listened(self, node: str) -> bool:
        """Return whether a container had a port open, and so is a service rather than a job."""
        return bool(self._listened.get(node))

    def explain_ban(self, effect: str) -> str:
        """Return why an orchestrator's containers rule out this effect, or ""."""
        return explain_ban(effect, list(self._before.values()))

    def refuse_deletion(self, nodes: Sequence[str]) -> None:
        """Raise Unsupported if stopping these nodes would make Docker delete a container."""
        if doomed := [self._names[node] for node in nodes if is_auto_removed(self._before[node])]:
            raise Unsupported(f"Docker would delete {', '.join(doomed)}, started with --rm; to test restarts, start it without --rm")

    def describe_changes(
        self, serves: Mapping[str, bool], skipped: Collection[str], logs: Path, own_exits: Collection[str] = ()
    ) -> list[LeftBehind]:
        """Return an event for each lasting change.

        `serves` holds the target's answer for the nodes that it checked; other restarted nodes must listen on a port again. `skipped` holds
        finished jobs and containers that their owner stopped, and `own_exits` the nodes that are down although no fault stopped them.
        """
        with self._engine.translate_errors("inspecting the containers"):
            deadline = Deadline(LISTEN_TIMEOUT_S)
            while True:
                current = {node: inspected for node, inspected in self._inspect().items() if node not in skipped}
                silent = self._find_silent({node: each for node, each in current.items() if node not in serves and node not in own_exits})
                is_unsettled = any(self._has_just_started(current[node]) for node in current if not serves.get(node, True))
                if not (silent or is_unsettled) or not deadline.left():
                    break
                time.sleep(POLL_INTERVAL_S)
        down = {node: "is not serving" for node, is_serving in serves.items() if not is_serving} | silent
        events = []
        for node, inspected in current.items():
            name, before = self._names[node], self._before[node]
            why, addresses = down.get(node), describe_address_change(read_addresses(before), read_addresses(inspected))
            is_running = inspected["State"]["Running"] and not inspected["State"].get("Restarting")
            cause = why if is_running else f"exited with code {inspected['State']['ExitCode']} after its restart"
            state = "is running, but not ready" if is_running and node in serves else f"is still down (it {cause})"
            failure = why and f"{name} {state}{quote_log(logs, node)}; to repair it, {suggest_repair(name, inspected)}"
            changes = {
                "down": describe_own_exit(name, inspected) if node in own_exits else failure,
                "added": f"{name} stays, since a command of the schedule added it" if node in self._added else "",
                "port": describe_moved_ports(name, read_host_ports(before), read_host_ports(inspected)),
                "address": addresses and f"{name} has {addresses}; restart the programs that cached its old address",
            }
            events += [LeftBehind(node=node, what=what, says=message) for what, message in changes.items() if message]
        return events

    def _has_just_started(self, inspected: Inspected) -> bool:
        """Return whether a container runs, but for so short a time that its start may still fail."""
        state = inspected["State"]
        is_running = state["Running"] and not state.get("Restarting")
        return bool(is_running) and time.time() - self._engine.to_local_time(state["StartedAt"]) < STABLE_AFTER_S

    def _inspect(self) -> dict[str, Inspected]:
        """Inspect the containers, omitting those that their owner has removed."""
        inspections = {}
        for node, name in self._names.items():
            with contextlib.suppress(NotFound):
                inspections[node] = self._engine.api.inspect_container(name)
        return inspections

    def _find_silent(self, current: Mapping[str, Inspected]) -> dict[str, str]:
        """Return node -> why a restarted container does not seem to work."""
        restarted = {
            node: inspected
            for node, inspected in current.items()
            if inspected["State"]["StartedAt"] != self._before[node]["State"]["StartedAt"]
        }
        listening = read_listening_ports(self._engine, restarted)
        reasons = {}
        for node, inspected in restarted.items():
            if not inspected["State"]["Running"] or inspected["State"].get("Restarting"):
                if inspected["State"]["ExitCode"] or self._listened[node]:  # otherwise a job that has finished
                    reasons[node] = f"exited with code {inspected['State']['ExitCode']} after its restart"
            elif self._listened[node] and not listening[node]:
                reasons[node] = f"no longer listens on port {', '.join(map(str, self._listened[node]))}"
        return reasons
