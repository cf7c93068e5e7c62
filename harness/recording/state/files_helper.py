"""Runs files_agent.py in a helper container that has no network and mounts only the roots, and exchanges messages with it."""

from __future__ import annotations

import contextlib
import json
import secrets
import socket
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from splitbrain.harness.clusters.docker.engine import run_labels
from splitbrain.harness.clusters.docker.helper import STDERR, UNCONFINED, FrameParser, attach_stdio, remove_container
from splitbrain.harness.clusters.docker.images import helper_tag
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.recording.state import files_agent
from splitbrain.harness.recording.state.files_agent import Message
from splitbrain.harness.recording.state.files_roots import Root
from splitbrain.harness.recording.state.ownership import Project
from splitbrain.harness.scenarios.containers import ContainerApplication

CAPABILITIES = ("CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETFCAP", "SYS_PTRACE")  # the last one opens /proc/PID/root and /proc/PID/fd
SILENCE_S = 300.0


def build_command(python: str = "python3") -> list[str]:
    """Return the command that runs the agent."""
    return [python, "-I", "-X", "utf8", "-c", Path(files_agent.__file__).read_text()]


class Channel:
    """Messages to and from the agent. Its methods raise OSError if that has ended. `frames` is for a stream of Docker's."""

    def __init__(self, stream: socket.socket, frames: FrameParser) -> None:
        self._stream, self._frames, self._unread, self._errors = stream, frames, bytearray(), b""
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
    """The access to a project's roots through Docker. `containers` maps the id of each container to its service."""

    def __init__(self, project: Project, roots: Sequence[Root]) -> None:
        assert isinstance(project.application, ContainerApplication)
        self._project, self._application, self._engine, self._name = project, project.application, project.engine, ""
        self._names = {identity: name for name, identity in project.ids.items()}
        self.roots, self.containers = roots, {identity: self._application.get_service(name) for identity, name in self._names.items()}

    def connect(self) -> Channel:
        """Start the agent. Its container removes itself when the channel is closed, also by this process's death."""
        self.close()
        api, self._name = self._engine.api, f"sb-{self._project.run_id}-files-{secrets.token_hex(2)}"
        mounts = [
            {"Type": root.kind, "Source": root.source, "Target": f"/roots/{number}"}
            for number, root in enumerate(self.roots)
            if root.kind != "container"
        ]
        with self._engine.translate_errors("starting the helper for files"):
            host = api.create_host_config(
                network_mode="none",
                pid_mode="host",
                auto_remove=True,
                read_only=True,
                mounts=mounts,
                cap_drop=["ALL"],
                cap_add=list(CAPABILITIES),
                security_opt=[UNCONFINED],
                log_config={"type": "none"},  # its output is the user's data
                userns_mode="host" if self._engine.remaps_users else None,
            )
            labels = run_labels(self._project.run_id, 0, "once")
            api.create_container(helper_tag(), build_command(), name=self._name, labels=labels, stdin_open=True, host_config=host)
            channel = Channel(attach_stdio(self._engine, self._name), FrameParser())
            api.start(self._name)
        return channel

    def locate(self) -> list[list[str]]:
        """Return the roots as the agent sees them now."""
        ids = {root.source: self._project.ids[root.source] for root in self.roots if root.kind == "container"}
        with self._engine.translate_errors("inspecting the containers"):
            pids = {name: self._engine.api.inspect_container(identity)["State"]["Pid"] for name, identity in ids.items()}
        return [
            [f"/proc/{pids[root.source]}/root", ids[root.source], root.top] if root.kind == "container" else [f"/roots/{at}", "", root.top]
            for at, root in enumerate(self.roots)
        ]

    def explain_no_restart(self, container: str) -> str:
        """Return why the container with this id would not come back after a kill, or ""."""
        return self._application.explain_no_reboot(self._names[container])

    @contextlib.contextmanager
    def halt(self, containers: Collection[str]) -> Iterator[None]:
        """Keep these containers from running during a block, and then start them anew, also if this process dies."""
        with contextlib.ExitStack() as stack:
            for name in map(self._names.__getitem__, containers):
                is_entered = any(root.kind == "container" and root.source == name for root in self.roots)
                stack.enter_context(self._project.halt(name, keep_mounted=is_entered))
            yield

    def close(self) -> None:
        """Remove the helper, without the volumes that it mounts."""
        if self._name:
            with contextlib.suppress(SplitbrainError), self._engine.translate_errors("removing the helper for files"):
                remove_container(self._engine, self._name, volumes=False)
            self._name = ""
