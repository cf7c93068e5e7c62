"""Operations on a run's containers: inspect, start, kill and run commands. All calls block, so the cluster runs them in threads.

Created and attached containers are handled alike, except for configuration files. Containers are identified by name, so one that its owner
recreates is still the same node. Kills use Docker's kill command, after which a restart policy does not restart the container.
"""

from __future__ import annotations

import contextlib
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.docker.engine.engine import Engine, format_api_error
from splitbrain.harness.clusters.docker.engine.exec_command import exec_in_container
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.network.address_restore import AddressRestorer, NetworkAddresses, describe_address_change
from splitbrain.harness.clusters.docker.network.home_addresses import HomeAddresses
from splitbrain.harness.clusters.docker.network.inspector import ContainerSnapshot, Inspector
from splitbrain.harness.clusters.docker.nodes.created import CreatedContainers, make_tar, read_first_file
from splitbrain.harness.clusters.docker.nodes.logs.files import LogFiles
from splitbrain.harness.clusters.docker.nodes.logs.service_log import ServiceLog
from splitbrain.harness.clusters.docker.nodes.stop_claims import StopClaims
from splitbrain.harness.clusters.docker.nodes.watch import EventWatcher
from splitbrain.harness.core.errors import LostError, SetupError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.recipe import Service
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.util.deadlines import scale_limit

KILL_TIMEOUT_S, LAST_OUTPUT_TIMEOUT_S, POLL_INTERVAL_S, STATE_UPDATE_TIMEOUT_S = 12, 1.0, 0.02, 2.0
MAX_SHUTDOWN_S = 60.0  # an older line is not the reason for an exit
REMOVED = "its container was removed from outside the run"
STOPPED = "its container was stopped with `docker stop`, so it stays down"
NOT_OURS = "no fault has stopped its container, so it stays down"
UnexpectedExit = Callable[[str, int, str], None]  # node, exit code, last output; called in the events thread


class NodeContainers:
    """The containers of a run's nodes. `made` is None if the run attached to them; `service` supplies the files of created ones.

    Borrowed containers have `claims`, and are started only if a fault has stopped them.
    """

    claims: StopClaims | None = None

    def __init__(
        self,
        engine: Engine,
        nodes: Sequence[Node],
        made: CreatedContainers | None,
        service: Callable[[Node], Service],
        logs: Path,
        on_exit: UnexpectedExit,
        on_start: Callable[[str], None] = lambda node: None,  # called in the events thread, after the node was inspected again
        on_stop: Callable[[str], None] = lambda node: None,  # called in the events thread: after a `docker stop` from outside
        on_signal: Callable[[str], None] = lambda node: None,  # called in the events thread: before a signal from outside
        on_snapshot: Callable[[str, ContainerSnapshot], None] = lambda node, snapshot: None,  # called after each inspection
    ) -> None:
        self._engine, self._created, self._service, self._on_exit, self._on_start = engine, made, service, on_exit, on_start
        self._on_stop, self._on_snapshot = on_stop, on_snapshot
        self._inspecting = {node.name: threading.Lock() for node in nodes}  # an older answer must not replace a newer one
        self._inspector = Inspector(engine)
        self._homes = HomeAddresses()
        self._by_name = {node.name: node for node in nodes}
        self._log_folder = logs
        self._logs = {node.name: self._open_log(node) for node in nodes}
        names = {self.container(node): node.name for node in nodes}
        self._exits = EventWatcher(engine, names, self._handle_start, self._handle_exit, self._handle_stop, on_signal, self._handle_down)
        self._closing = False
        self._log_files: LogFiles | None = None
        self._signals: Counter[tuple[str, str]] = Counter()  # (node, the time of a start) -> our kills and stops of that start
        self._signals_lock = threading.Lock()
        self._stopped_externally: set[str] = set()  # nodes that were stopped from outside
        self._held_down: set[str] = set()  # nodes that the run has killed or stopped, and not started since
        self._left_down: dict[str, str] = {}  # node -> the start after which it exited by itself, and so was not started again
        self._starting = threading.RLock()
        self.snapshots: dict[str, ContainerSnapshot] = {}  # last seen state; start events update the addresses

    @property
    def events(self) -> EventWatcher:
        """The watcher of the Engine's events."""
        return self._exits

    def add(self, node: Node) -> None:
        """Take on a container that has appeared during the run."""
        if node.name not in self._by_name:
            self._inspecting[node.name] = threading.Lock()
            self._logs[node.name] = self._open_log(node)
            self._by_name[node.name] = node
            self._exits.add(self.container(node), node.name)
        self.follow_output(node, is_new=True)

    def keep_addresses(self, node: Node, addresses: tuple[NetworkAddresses, ...]) -> None:
        """Let a container that the run has recreated start at the addresses of its predecessor."""
        self.inspect(node)
        with self._inspecting[node.name]:
            self.snapshots[node.name] = self.snapshots[node.name]._replace(came_from=addresses)

    def release_addresses(self, node: Node) -> None:
        """Let the Engine choose the container's addresses at its next start. Later starts keep those."""
        self._homes.release(node.name, self.inspect(node))
        self.inspect(node)

    def _open_log(self, node: Node) -> ServiceLog:
        return ServiceLog(self._engine, self._log_folder / node.name / "service.log", is_attached=self._created is None)

    def watch(self) -> None:
        """Start watching for starts and exits."""
        self._exits.start()

    def container(self, node: Node) -> str:
        """Return the name of the node's container."""
        return self._created.container(node) if self._created is not None else node.label

    def inspect(self, node: Node) -> ContainerSnapshot:
        """Return the container's current state. A removed container counts as down, since it may be recreated under the same name."""
        with self._inspecting[node.name], self._engine.translate_errors(f"inspecting {node.name}"):
            try:
                snapshot = self._inspector.inspect(self.container(node))
            except NotFound:
                if node.name not in self.snapshots:
                    raise
                snapshot = self.snapshots[node.name]._replace(running=False, paused=False, pid=0, detail=REMOVED)
            came_from = self._homes.choose(node.name, self.snapshots.get(node.name), snapshot)
            snapshot = self.snapshots[node.name] = snapshot._replace(came_from=came_from)
            self._on_snapshot(node.name, snapshot)
        return snapshot

    def read_start_times(self) -> dict[str, float]:
        """Return node -> when its container last started, on our clock."""
        with self._engine.translate_errors("reading the Engine's clock"):
            return {name: self._engine.to_local_time(snapshot.started) for name, snapshot in self.snapshots.items()}

    def inspect_with_pids(self, node: Node) -> tuple[ContainerSnapshot, list[int]]:
        """Return the container's current state and pids. Retry while the Engine still shows an exited one as running (about 0.1 s)."""
        deadline = time.monotonic() + scale_limit(STATE_UPDATE_TIMEOUT_S)
        while True:
            snapshot = self.inspect(node)
            with self._engine.translate_errors(f"inspecting {node.name}'s processes"):
                pids = self._inspector.pids(snapshot)
            if pids or not snapshot.running or time.monotonic() > deadline:
                return snapshot, pids
            time.sleep(POLL_INTERVAL_S)

    def follow_output(self, node: Node, is_new: bool = False) -> None:
        """Record the output of a running container from now on, or all of it if the container `is_new`."""
        snapshot = self.inspect(node)
        with self._engine.translate_errors(f"reading {node.name}'s output"):
            self._logs[node.name].follow(snapshot.container, snapshot.terminal, is_new)

    def follow_log_files(self, start_process: Callable[[Sequence[str]], socket.socket], warn: Callable[[str], None]) -> None:
        """Record what the servers log to files from now on. `start_process` runs a command in a helper container."""
        for node in list(self._by_name.values()):
            self.inspect(node)
        self._log_files = LogFiles(self._engine, self.snapshots, lambda name: self._logs[name].writer, warn)
        self._log_files.open(start_process)

    def start(self, node: Node) -> None:
        """Rewrite the node's configuration files and start it, unless it is running. Raise SetupError if it does not start."""
        snapshot = self.inspect(node)
        if snapshot.running and not snapshot.paused:
            return
        if snapshot.detail == REMOVED:
            raise SetupError(f"{node.name} could not be started: {REMOVED}", "", f"recreate the container {self.container(node)}")
        if node.name in self._stopped_externally:
            raise SetupError(f"{node.name} could not be started: {STOPPED}", "", f"docker start {self.container(node)}")
        if not self._may_start(node):
            self._left_down[node.name] = snapshot.started
            raise SetupError(f"{node.name} was not started: {NOT_OURS}", "", f"docker logs {self.container(node)}")
        with self._engine.translate_errors(f"starting {node.name}"):
            try:
                if snapshot.paused:
                    self._engine.api.unpause(snapshot.container)
                else:
                    if self._created is not None:
                        self._created.write_conf(node, self._service(node))
                    # Let the previous output be written, then attach before the start so that no line is missed.
                    self._logs[node.name].wait_for_end(scale_limit(LAST_OUTPUT_TIMEOUT_S))
                    self._finish_log_files(node.name)
                    self._logs[node.name].follow(snapshot.container, snapshot.terminal)
                    self._engine.api.start(snapshot.container)
            except APIError as error:
                hint = f"docker logs {self.container(node)}" + (
                    "; the command is defined by the target's service()" if self._created else ""
                )
                raise SetupError(f"{node.name} could not be started: {format_api_error(error)}", "", hint) from error
        self.inspect(node)

    def _may_start(self, node: Node) -> bool:
        return self.claims is None or self.claims.take_over(node.label)

    def list_own_exits(self, nodes: Sequence[Node]) -> list[str]:
        """Return those of these nodes that are down, although no fault has stopped them."""
        return [node.name for node in nodes if not self._may_start(node)]

    def claim_stops(self, nodes: Sequence[Node]) -> None:
        """Record that the run is about to end these containers. One may die with another, so name all before the first signal."""
        if self.claims is not None:
            self.claims.claim_stops(node.label for node in nodes)

    def start_all(self, nodes: Sequence[Node], labels: Mapping[str, str]) -> dict[str, Exception]:
        """Start these nodes, attached ones at their previous addresses. Return node -> error for those that do not start."""
        by_name = {node.name: node for node in nodes}
        # Only attached containers that are down need their addresses restored. Created ones have fixed addresses.
        wanted: dict[str, Sequence[NetworkAddresses]] = dict.fromkeys(by_name, ())
        if self._created is None:
            snapshots = {node.name: self.inspect(node) for node in nodes if self._may_start(node)}
            wanted |= {name: snapshot.came_from for name, snapshot in snapshots.items() if not snapshot.running}
        with self._starting, self._engine.translate_errors("starting containers"):
            self._held_down.difference_update(by_name)
            return AddressRestorer(self._engine, labels, helper_tag()).start(wanted, lambda name: self.start(by_name[name]))

    def explain_early_exit(self, node: Node) -> str:
        """Return why the process that has just ended gave up its start by design, or "" if its output does not say that it did."""
        known = node.instance.early_exits if node.instance is not None else {}
        if not known:
            return ""
        began_s, ended_s = self.find_lifetime(node.name)
        output = "\n".join(self._logs[node.name].writer.list_lines(max(began_s, ended_s - MAX_SHUTDOWN_S), ended_s))
        return next((why for line, why in known.items() if line in output), "")

    def start_again(self, node: Node, labels: Mapping[str, str]) -> None:
        """Start a node that has exited, unless a fault has taken it down meanwhile. If that fails, the node does not recover."""
        with self._starting, contextlib.suppress(SetupError, LostError):
            if node.name not in self._held_down and not self._closing:
                self.inspect_with_pids(node)  # waits until the Engine shows the exit
                self.start_all([node], labels)

    def _hold_down(self, node: Node) -> None:
        """Keep `start_again` from undoing a fault."""
        if node.instance is not None and node.instance.early_exits:
            with self._starting:
                self._held_down.add(node.name)

    def restore(self, nodes: Sequence[Node], labels: Mapping[str, str]) -> tuple[list[str], dict[str, str]]:
        """Start the nodes that a fault has stopped, unless their owner has removed or stopped them since.

        Return the error messages, and node -> a description of its changed address.
        """
        try:
            present = [node for node in nodes if self.inspect(node).detail != REMOVED]
            restartable = [node for node in present if not self.is_stopped(node) and self._may_start(node)]
            failed = self.start_all(restartable, labels)
        except SetupError as error:
            return [f"containers may still be down: {error.seen}"], {}
        container_names = {node.name: node.label for node in nodes}
        problems = [f"{container_names[name]} could not be restarted: {getattr(error, 'seen', error)}" for name, error in failed.items()]
        return problems, {node.name: change for node in restartable if (change := self.describe_new_address(node))}

    def explain_shared_links(self, snapshot: ContainerSnapshot) -> str:
        """Return why a container has no network links of its own, or "" if it has."""
        if snapshot.on_host:
            return "it uses the host's network, where faults must not be injected"
        snapshots, nodes = list(self.snapshots.values()), list(self._by_name.values())  # another thread may add a node
        node_containers = [*(each.container for each in snapshots), *(node.label for node in nodes)]
        if snapshot.guest_of and snapshot.guest_of not in node_containers:
            return f"it shares the network of the container {snapshot.guest_of[:12]}, which is not a node"
        return "it has no network" if snapshot.running and not snapshot.addresses and not snapshot.guest_of else ""

    def is_stopped(self, node: Node) -> bool:
        """Return True if the node was stopped from outside the run and has not been started since."""
        return node.name in self._stopped_externally

    def describe_start(self, node: Node) -> dict[str, Any]:
        """Return what to add to the evidence of a node's start. A heal has not failed if it leaves down what no fault has stopped."""
        snapshot = self.snapshots[node.name]
        if not snapshot.running and self._left_down.get(node.name) == snapshot.started:
            return {"started": False, "in_place": True, "waits_for": "its owner, since no fault has stopped it"}
        moved = self.describe_new_address(node)
        return {"moved": moved} if moved else {}

    def describe_new_address(self, node: Node) -> str:
        """Describe a container's new address, or return "" if it is unchanged."""
        snapshot = self.snapshots.get(node.name)
        change = describe_address_change(snapshot.came_from, snapshot.homes) if snapshot is not None and snapshot.running else ""
        return f"{self.container(node)} has {change}" if change else ""

    def kill(self, node: Node) -> None:
        """Send SIGKILL to all processes of the container and wait until they are gone. The exit is marked as expected."""
        self._hold_down(node)
        snapshot = self.inspect(node)
        if not snapshot.running:
            return
        self.count_signals(node, snapshot, 1)
        with self._engine.translate_errors(f"killing {node.name}"):
            try:
                if snapshot.paused:
                    self._engine.api.unpause(snapshot.container)
                self._engine.api.kill(snapshot.container, "SIGKILL")
            except APIError as error:
                self.count_signals(node, snapshot, -1)
                if error.status_code != 409:  # it ended by itself just before
                    raise
            with contextlib.suppress(NotFound):
                if self.inspect(node).running:
                    self._engine.api.wait(snapshot.container, timeout=scale_limit(KILL_TIMEOUT_S), condition="not-running")

    def stop(self, node: Node, limit_s: float) -> bool:
        """Send the stop signal, then SIGKILL after `limit_s`. Return True if it exited in time. The exit is marked as expected."""
        self._hold_down(node)
        snapshot = self.inspect(node)
        if not snapshot.running:
            return True
        self.count_signals(node, snapshot, 1)
        api = self._engine.api
        with self._engine.translate_errors(f"stopping {node.name}"):
            signal = api.inspect_container(snapshot.container)["Config"].get("StopSignal") or "SIGTERM"
            try:
                api.kill(snapshot.container, signal)
            except APIError as error:
                self.count_signals(node, snapshot, -1)
                if error.status_code != 409:  # it ended by itself just before
                    raise
                return True
            deadline = time.monotonic() + limit_s
            while self.inspect(node).running:
                if time.monotonic() > deadline:
                    with contextlib.suppress(NotFound, APIError):
                        api.kill(snapshot.container, "SIGKILL")
                        api.wait(snapshot.container, timeout=scale_limit(KILL_TIMEOUT_S), condition="not-running")
                    return False
                time.sleep(POLL_INTERVAL_S)
            with contextlib.suppress(NotFound, APIError):
                api.stop(snapshot.container, timeout=0)  # a restart policy may have restarted it; this keeps it down
        return True

    def count_signals(self, node: Node, snapshot: ContainerSnapshot, change: int) -> None:
        """Add or withdraw a signal. However many one start gets, only one exit is expected: a second would hide the next crash."""
        key = (node.name, snapshot.started)
        with self._signals_lock:
            was_signalled = self._signals[key] > 0
            self._signals[key] += change
            if was_signalled != (self._signals[key] > 0):
                self._exits.expect_exit(node.name, change)

    def exec(self, node: Node, argv: Sequence[str], timeout_s: float, env: Mapping[str, str], stop: threading.Event) -> Completed:
        """Run a command in the container."""
        with self._engine.translate_errors(f"running {argv[0]} in {node.name}"):
            try:
                return exec_in_container(self._engine, self.container(node), argv, env, timeout_s, stop)
            except APIError as error:  # it is down
                return Completed(125, "", format_api_error(error))

    def put(self, node: Node, path: str, content: bytes) -> None:
        """Write a file."""
        with self._engine.translate_errors(f"writing {path} on {node.name}"):
            self._engine.api.put_archive(self.container(node), "/", make_tar({path: content}))

    def get(self, node: Node, path: str) -> bytes:
        """Read a file. Raise FileNotFoundError if it does not exist."""
        with self._engine.translate_errors(f"reading {path} of {node.name}"):
            try:
                stream, _ = self._engine.api.get_archive(self.container(node), path)
            except NotFound as error:
                raise FileNotFoundError(2, format_api_error(error), path) from error
            return read_first_file(b"".join(stream))

    def ignore_events(self) -> None:
        """Ignore all starts and exits from now on."""
        self._closing = True

    def close(self) -> None:
        """Stop watching events and output."""
        self._exits.close()
        if self._log_files is not None:
            self._log_files.close()
        for log in self._logs.values():
            log.close()

    def _handle_stop(self, name: str) -> None:
        self._stopped_externally.add(name)
        if not self._closing:
            self._on_stop(name)

    def _handle_start(self, name: str) -> None:
        self._stopped_externally.discard(name)
        if not self._closing:
            with contextlib.suppress(SetupError, LostError):
                self.follow_output(self._by_name[name])  # restarted automatically or from outside: its address may have changed
                self._on_start(name)
        else:
            self._refresh(name)  # the run's data is still to be removed from it

    def _refresh(self, name: str) -> None:
        with contextlib.suppress(SetupError, LostError):
            self.inspect(self._by_name[name])

    def _handle_down(self, name: str) -> None:
        """Inspect the node at once, and those that share its network, since another container may get their address now."""
        self._refresh(name)
        if not self._closing:
            with contextlib.suppress(SetupError, LostError):
                self._may_start(self._by_name[name])  # another run may have stopped it, and may end before it starts it
        owner = self.snapshots.get(name)
        identities = {self.container(self._by_name[name]), owner.container if owner else None}
        for guest, snapshot in list(self.snapshots.items()):
            if snapshot.guest_of in identities:
                self._refresh(guest)

    def _handle_exit(self, name: str, code: int, expected: bool) -> None:
        if not expected and not self._closing:
            self._finish_log_files(name)
            lines = self._logs[name].read_last_lines(*self.find_lifetime(name), scale_limit(LAST_OUTPUT_TIMEOUT_S))
            self._on_exit(name, code, " | ".join(lines)[-400:])

    def _finish_log_files(self, name: str) -> None:
        """Read the files of a node that has ended. That mounts its disks, so after the run's own faults it must wait for the start."""
        if self._log_files is not None:
            self._log_files.read_rest(name, self.find_lifetime(name)[1])

    def find_lifetime(self, name: str) -> tuple[float, float]:
        """Return the times of the node's last two exits, on our clock. The event of a start comes only after its first output."""
        exits = [at - self._engine.clock_ahead_s for at in self._exits.exit_times[name][-2:]]
        before = exits[0] if len(exits) == 2 else 0.0
        return before, exits[-1] if exits else time.time()
