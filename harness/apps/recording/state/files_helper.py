"""Runs files_agent.py in a helper container that has no network and mounts only the roots, and exchanges messages with it."""

from __future__ import annotations

import contextlib
import json
import secrets
import socket
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from docker.errors import NotFound

from splitbrain.harness.apps.recording.state import files_agent
from splitbrain.harness.apps.recording.state.files_agent import Message
from splitbrain.harness.apps.recording.state.files_roots import Root, find_source, list_servers
from splitbrain.harness.apps.recording.state.ownership import Project
from splitbrain.harness.apps.scenarios.containers import ContainerApplication
from splitbrain.harness.clusters.docker.engine.engine import run_labels
from splitbrain.harness.clusters.docker.engine.helper import UNCONFINED, attach_stdio, remove_container
from splitbrain.harness.clusters.docker.engine.images import helper_tag
from splitbrain.harness.clusters.docker.engine.streams import STDERR, FrameParser
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.util.deadlines import scale_limit

CAPABILITIES = ("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP", "SYS_PTRACE")  # the last one opens /proc/PID/root and /proc/PID/fd
SILENCE_S = 300.0


def build_command(python: str = "python3", script: str = files_agent.__file__) -> list[str]:
    """Return the command that runs an agent."""
    return [python, "-I", "-X", "utf8", "-c", Path(script).read_text()]


class Channel:
    """Messages to and from the agent. Its methods raise OSError if that has ended. `frames` is for a stream of Docker's."""

    def __init__(self, stream: socket.socket, frames: FrameParser) -> None:
        self._stream = stream
        self._frames = frames
        self._unread = bytearray()
        self._errors = b""
        stream.settimeout(scale_limit(SILENCE_S))

    def send(self, message: Message, data: bytes = b"") -> None:
        """Send a message."""
        self._stream.sendall(json.dumps({**message, "size": len(data)}).encode() + b"\n" + data)

    def receive(self) -> tuple[Message, bytes]:
        """Return the next message."""
        while (end := self._unread.find(b"\n") + 1) == 0:
            self._read()
        message = json.loads(self._unread[:end])
        while len(self._unread) < end + message["size"]:
            self._read()
        data = bytes(self._unread[end : end + message["size"]])
        del self._unread[: end + len(data)]
        return message, data

    def close(self) -> None:
        """End the agent's input, and with that the agent."""
        with contextlib.suppress(OSError):
            self._stream.shutdown(socket.SHUT_RDWR)
        self._stream.close()

    def _read(self) -> None:
        if not (data := self._stream.recv(1 << 18)):
            raise ConnectionError(f"the helper for files exited: {self._errors.decode(errors='replace').strip()[-200:]}")
        for kind, part in self._frames.feed(data):
            if kind == STDERR:
                self._errors += part
            else:
                self._unread += part


class Helper:
    """The access to a project's roots through Docker. A container that is recreated takes the place of the former one.

    It runs the agent in `script`, which may need `capabilities` besides those for files.
    """

    def __init__(
        self, project: Project, roots: Sequence[Root], script: str = files_agent.__file__, capabilities: Sequence[str] = ()
    ) -> None:
        assert isinstance(project.application, ContainerApplication)
        self._project = project
        self._application = project.application
        self._engine = project.engine
        self._name = ""
        self.roots = roots
        self._script = script
        self._capabilities = capabilities
        self._sources: list[str] = []  # what the running helper has for each root

    @property
    def containers(self) -> dict[str, str]:
        """The id of each container -> its service."""
        return {identity: self._application.get_service(name) for identity, name in self._names.items()}

    @property
    def _names(self) -> dict[str, str]:
        return {identity: name for name, identity in self._project.ids.items()}

    def connect(self) -> Channel:
        """Start the agent. Its container removes itself when the channel is closed, also by this process's death."""
        self.close()
        api = self._engine.api
        self._name = f"sb-{self._project.run_id}-files-{secrets.token_hex(2)}"
        self._sources = self._find_sources()
        mounts = [
            {"Type": root.kind, "Source": source, "Target": f"/roots/{number}"}
            for number, (root, source) in enumerate(zip(self.roots, self._sources, strict=True))
            if source
        ]
        with self._engine.translate_errors("starting the helper for files"):
            host = api.create_host_config(
                network_mode="none",
                pid_mode="host",
                auto_remove=True,
                read_only=True,
                mounts=mounts,
                cap_drop=["ALL"],
                cap_add=[*CAPABILITIES, *self._capabilities],
                security_opt=[UNCONFINED],
                log_config={"type": "none"},  # its output is the user's data
                userns_mode="host" if self._engine.remaps_users else None,
            )
            labels = run_labels(self._project.run_id, 0, "once")
            command = build_command(script=self._script)
            api.create_container(helper_tag(), command, name=self._name, labels=labels, stdin_open=True, host_config=host)
            channel = Channel(attach_stdio(self._engine, self._name), FrameParser())
            api.start(self._name)
        return channel

    def locate(self) -> list[list[str]]:
        """Return the roots as the agent sees them now. One that cannot be reached has no base."""
        sources = self._find_sources()
        if self._name and sources != self._sources:
            self.close()
            raise ConnectionError("the project's mounts have changed")
        places = []
        for number, root in enumerate(self.roots):
            if root.kind != "container":
                places.append([f"/roots/{number}" if sources[number] else "", "", root.top])
                continue
            identity = self._project.ids.get(root.source, "")
            pid = self._read_pid(identity) if identity else 0
            places.append([f"/proc/{pid}/root" if pid else "", identity, root.top])
        return places

    def explain_no_restart(self, container: str) -> str:
        """Return why the container with this id would not come back after a kill, or ""."""
        name = self._names[container]
        if name in list_servers(self._project):
            return "it is a server"
        return self._application.explain_no_reboot(name)

    @contextlib.contextmanager
    def halt(self, containers: Collection[str]) -> Iterator[None]:
        """Keep these containers from running during a block, and then start them anew, also if this process dies."""
        with contextlib.ExitStack() as stack:
            for name in map(self._names.__getitem__, containers):
                if not self._read_pid(self._project.ids[name]):  # it holds nothing, and stays stopped
                    continue
                is_entered = any(root.kind == "container" and root.source == name for root in self.roots)
                stack.enter_context(self._project.halt(name, keep_mounted=is_entered))
            yield

    def close(self) -> None:
        """Remove the helper, without the volumes that it mounts."""
        if self._name:
            with contextlib.suppress(SplitbrainError), self._engine.translate_errors("removing the helper for files"):
                remove_container(self._engine, self._name, volumes=False)
            self._name = ""

    def _find_sources(self) -> list[str]:
        self._project.follow_recreated()
        return [find_source(self._project, root) for root in self.roots]

    def _read_pid(self, identity: str) -> int:
        """Return the pid of a container, or 0 if it is stopped or gone."""
        with self._engine.translate_errors("inspecting the containers"), contextlib.suppress(NotFound):
            return int(self._engine.api.inspect_container(identity)["State"]["Pid"])
        return 0
