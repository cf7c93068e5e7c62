"""The containers of a trial's copy, each under the name of the original's that it stands in for. Docker's exceptions propagate."""

from __future__ import annotations

import json
import posixpath
import threading
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from docker.errors import NotFound

from splitbrain.harness.clusters.attached.restart_risks import Inspected
from splitbrain.harness.clusters.docker.copies.disks.disks import is_placeholder
from splitbrain.harness.clusters.docker.copies.start.evidence import quote_logs
from splitbrain.harness.clusters.docker.copies.start.hooks import POST_START
from splitbrain.harness.clusters.docker.copies.start.waiting import FIRST_RANDOM_PORT
from splitbrain.harness.clusters.docker.engine.engine import Engine, run_labels
from splitbrain.harness.clusters.docker.engine.health_checks import get_health_command, run_health_check
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.labels import ONEOFF, PROJECT
from splitbrain.harness.clusters.docker.facts.facts import read_listening_ports
from splitbrain.harness.clusters.docker.network.address_restore import AddressRestorer, read_addresses
from splitbrain.harness.clusters.docker.nodes.created import make_tar
from splitbrain.harness.clusters.docker.restart_trial.original import RunningProject, get_service, map_places
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy

MARKER, MARKER_MODE = "splitbrain-trial", 0o666  # a script's `rm DIR/*` would spare a hidden file; pg_rewind writes to each file
STOP_GRACE_S = 10


class StandIn:
    """Acts on a copy that is up. `names` maps each running container of the original to the copy's."""

    def __init__(self, engine: Engine, copy: Copy, original: RunningProject) -> None:
        self._engine, self._copy, self._original = engine, copy, original
        listed = engine.api.containers(all=True, filters={"label": [f"{PROJECT}={copy.project}", f"{ONEOFF}=False"]})
        inspections = [engine.api.inspect_container(each["Id"]) for each in listed if not is_placeholder(each)]
        places = map_places({each["Name"].lstrip("/"): each for each in inspections})
        self.names = {name: places.get(place, "") for place, name in map_places(original.containers).items() if name in original.running}
        if missing := [name for name, own in self.names.items() if not own]:
            raise SetupError(f"the copy has no container for {missing[0]}")
        self._before: dict[str, Inspected] = {}
        self._markers: list[tuple[str, str]] = []

    def list_with_start_hook(self) -> list[str]:
        """Return the nodes that Compose sets up further after it has started them."""
        services = json.loads(Path(self._copy.file).read_bytes())["services"]
        return [name for name in self._original.nodes if services[get_service(self._original.containers[name])].get(POST_START)]

    def take_baseline(self) -> None:
        """Remember each container's present start and addresses."""
        self._before = {name: self._inspect(name) for name in self.names}

    def mark_data(self, folders: Mapping[str, Sequence[str]]) -> None:
        """Put a file into each data folder of these containers."""
        self._markers = [(name, folder) for name, own in folders.items() for folder in own]
        for name, folder in self._markers:
            self._engine.api.put_archive(self.names[name], folder, make_tar({MARKER: b""}, MARKER_MODE))

    def find_erased_data(self) -> str:
        """Return which container has lost a marked folder's content, or ""."""
        for name, folder in self._markers:
            try:
                archive, _ = self._engine.api.get_archive(self.names[name], posixpath.join(folder, MARKER))
                list(archive)  # the Engine locks the container until this has been read
            except NotFound:
                return f"{name} had emptied {folder}"
        return ""

    def pause(self, names: Collection[str]) -> None:
        """Freeze these containers."""
        for name in names:
            self._engine.api.pause(self.names[name])

    def resume(self, names: Collection[str]) -> None:
        """Undo `pause`."""
        for name in names:
            self._engine.api.unpause(self.names[name])

    def end(self, names: Collection[str], is_kill: bool) -> None:
        """Stop or kill these containers, and wait until they are down."""

        def end_one(name: str) -> None:
            if not is_kill:
                self._engine.api.stop(self.names[name], timeout=STOP_GRACE_S)
            elif self._inspect(name)["State"]["Running"]:
                self._engine.api.kill(self.names[name])

        with ThreadPoolExecutor() as pool:
            list(pool.map(end_one, names))

    def start(self, names: Collection[str]) -> str:
        """Start these containers at their former addresses, as a run would. Return why one could not be started, or ""."""
        restorer = AddressRestorer(self._engine, run_labels(self._copy.id, 0, "holds"), helper_tag())
        wanted = {name: read_addresses(self._before[name]) for name in names}
        failed = restorer.start(wanted, lambda name: self._engine.api.start(self.names[name]))
        return f"Docker could not start {min(failed)}" if failed else ""

    def find_exit(self, names: Collection[str]) -> str:
        """Return which of these containers has exited since the baseline, even if it runs again; or ""."""
        for name in names:
            state = self._inspect(name)["State"]
            if state["Status"] not in ("running", "paused"):
                return f"{name} exited with code {state['ExitCode']}"
            if state["StartedAt"] != self._before[name]["State"]["StartedAt"]:
                return f"{name} exited, and Docker started it again"
        return ""

    def find_down(self, names: Collection[str]) -> str:
        """Return which of these containers has exited for good, with its last words; or ""."""
        for name in names:
            inspected = self._inspect(name)
            if not inspected["State"]["Running"]:
                quotes = "".join(f" ({quote})" for quote in quote_logs(self._engine, inspected)[:1])
                return f"{name} exited with code {inspected['State']['ExitCode']}{quotes}"
        return ""

    def find_unready(self, names: Collection[str]) -> str:
        """Return which of these containers lacks a port that the original's has open, or fails its health check; or ""."""
        inspections = {name: self._inspect(name) for name in names}
        listening = read_listening_ports(self._engine, inspections)
        for name, inspected in inspections.items():
            if closed := [port for port in self._original.ports[name] if port < FIRST_RANDOM_PORT and port not in listening[name]]:
                return f"{name} did not listen on port {closed[0]}"
            if get_health_command(inspected) and run_health_check(self._engine, inspected, threading.Event()):
                return f"{name} failed its health check"
        return ""

    def _inspect(self, name: str) -> Inspected:
        return dict(self._engine.api.inspect_container(self.names[name]))
