"""The helper container that stays with a copy, so that each run on it starts processes there, and no containers of its own.

Such a process is like the first one of a helper: its stdin closes when the harness dies, its mounts end with it, and it gets SIGTERM when
the container is stopped.
"""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import socket
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

from docker.errors import APIError, NotFound

from splitbrain.harness.clusters.backends.agent_link import AgentLink
from splitbrain.harness.clusters.docker.engine import streams
from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine
from splitbrain.harness.clusters.docker.engine.helper import (
    create_helper,
    detach_socket,
    make_agent_command,
    remove_container,
    stop_helper,
)
from splitbrain.harness.clusters.docker.facts.facts import list_processes
from splitbrain.harness.clusters.docker.resident import first_process

POLL_INTERVAL_S = 1.0
WRAPPER = ("sh", "-c", f'exec flock --no-fork {first_process.LOCK_PREFIX}$$ unshare --mount "$@"', "sh")


class Resident:
    """The helper of one copy, as one run uses it. `labels` and `host` are for its container. Docker's exceptions propagate."""

    def __init__(self, engine: Engine, labels: Mapping[str, str], host: Mapping[str, Any]) -> None:
        self._engine, self._labels, self._host = engine, labels, host
        self._name = _name_resident(labels[RUN])
        self._lock = threading.Lock()

    def start_process(self, command: Sequence[str]) -> socket.socket:
        """Return the stream of a new process. The container is created if it is missing or has ended."""
        with self._lock:
            try:
                return self._execute(command)
            except APIError:  # Engines answer differently for a container that does not run
                if self._is_running():
                    raise
            self._replace_container()
            return self._execute(command)

    def _execute(self, command: Sequence[str]) -> socket.socket:
        process = self._engine.api.exec_create(self._name, [*WRAPPER, *command], stdin=True)["Id"]
        stream = detach_socket(self._engine.api.exec_start(process, socket=True))
        threading.Thread(target=self._end_with_container, args=(process, stream.dup()), name="docker-exec", daemon=True).start()
        return stream

    def _end_with_container(self, process: str, stream: socket.socket) -> None:
        """If the container is killed, the Engine forgets its processes, but leaves their streams open."""
        with stream, contextlib.suppress(OSError):
            try:
                while (state := self._engine.api.exec_inspect(process))["Running"] or state["ExitCode"] is None:
                    time.sleep(POLL_INTERVAL_S)
            except NotFound:
                stream.shutdown(socket.SHUT_RDWR)

    def _is_running(self) -> bool:
        with contextlib.suppress(NotFound):
            return bool(self._engine.api.inspect_container(self._name)["State"]["Running"])
        return False

    def _replace_container(self) -> None:
        remove_container(self._engine, self._name)
        command = ["python3", "-I", "-S", "-c", inspect.getsource(first_process)]
        self._engine.api.start(create_helper(self._engine, self._name, command, self._labels, host=self._host))


class ResidentLink(AgentLink):
    """The connection to a fault agent in the helper of a copy."""

    def __init__(self, resident: Resident) -> None:
        super().__init__()
        self._resident = resident

    async def start(self, argv: Sequence[str], keep: Sequence[int] = ()) -> None:
        """Start this command in the helper. Docker's exceptions are kinds of OSError."""
        with await asyncio.to_thread(self._resident.start_process, argv) as stream:
            await super().start([sys.executable, "-P", "-m", streams.__name__, str(stream.fileno())], [stream.fileno()])


def dismiss_resident(engine: Engine, copy_id: str) -> None:
    """End the helper of a copy, whose agents heal first. The next run starts another. If this fails, it is removed with the copy."""
    with contextlib.suppress(OSError):
        stop_helper(engine, _name_resident(copy_id))


def list_hosted_runs(engine: Engine, copy_id: str) -> set[str]:
    """Return the runs whose agent is in the helper of this copy. They may have no object of their own on the Engine."""
    try:
        inspection = engine.api.inspect_container(_name_resident(copy_id))
    except NotFound:
        return set()
    commands = [line.split() for line in list_processes(engine, inspection)]
    return {words[-1] for words in commands if words == make_agent_command(words[-1])}


def _name_resident(copy_id: str) -> str:
    return f"sb-{copy_id}-helper"
