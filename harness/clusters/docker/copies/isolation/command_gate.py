"""Keeps a user's commands from the published ports of a copy's original.

`user_commands.py` refuses a command that names such a port. But it cannot see into a Makefile, nor know a client's default address.
Where there is no gate, as on macOS, a command that could connect is refused while the original publishes a port.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import threading
from collections.abc import Collection, Iterator, Mapping, Sequence

from splitbrain.harness.clusters.clients.connect_gate import ConnectGate, explain_missing_gate
from splitbrain.harness.clusters.clients.original_addresses import is_local
from splitbrain.harness.clusters.clients.own_sockets import is_own_address
from splitbrain.harness.clusters.docker.compose.scratch import uses_snap
from splitbrain.harness.clusters.install.commands import run_local_command
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.cluster import Completed
from splitbrain.harness.core.protocols.copies import Copy, PublishedPort
from splitbrain.harness.core.util.procfs import LISTENING, SocketAddress, read_sockets
from splitbrain.harness.core.util.shell_syntax import list_texts, parse_script

# These connect to no server from this machine, and start no other program on it.
OFFLINE_PROGRAMS = ("docker", "docker-compose", "sleep", "seq", "echo", "printf", "cat", "grep", "test", "true", "set", "break", "exit")

_open_copies: list[Copy] = []


@contextlib.contextmanager
def gate_commands(copy: Copy) -> Iterator[None]:
    """Keep the commands that start during the block from this copy's original. A run inherits this, since on Linux it is a fork."""
    _open_copies.append(copy)
    try:
        yield
    finally:
        _open_copies.remove(copy)


def refuse_ungated_commands(commands: Sequence[str], open_ports: Sequence[PublishedPort]) -> None:
    """Raise UsageError if a command could connect to a port that the running original publishes, and no gate can prevent it."""
    port = next((each for each in open_ports if each.protocol == "tcp"), None)
    program = next((program for command in commands for program in _list_connecting_programs(command)), "")
    if port is not None and program and not _can_gate():
        problem = f"on this machine, nothing can keep {program} from port {port.host_port}, which the original's {port.service} publishes"
        raise UsageError(problem, "nothing was started", "stop the original, or run it in the copy: `docker compose exec -T SERVICE ...`")


def _list_connecting_programs(command: str) -> list[str]:
    if not command:
        return []
    if parse_script(command).has_error:
        return ["your command"]
    return [f"`{name}`" for name in list_texts(command, "command_name") if os.path.basename(name) not in OFFLINE_PROGRAMS]


def run_user_command(command: str, env: Mapping[str, str], limit_s: float, stop: threading.Event) -> Completed:
    """Run a user's command in a shell on this machine, as `run_local_command` does. If it fails, its output names what was refused."""
    argv = ["/bin/sh", "-c", command]
    ports = _list_open_ports()
    if not ports or not _can_gate():
        return run_local_command(argv, env, limit_s, stop)
    refused: list[int] = []
    gate = ConnectGate(functools.partial(_refuse_original, ports, refused))
    try:
        completed = run_local_command(argv, env, limit_s, stop, gate.enter)
    finally:
        gate.close_when_unused()  # the command may have left a process in the background
    if not completed.code or not refused:
        return completed
    reason = f"Splitbrain refused its connection to port {refused[0]}, which the original publishes; use `docker compose exec -T`"
    return completed._replace(stderr=f"{completed.stderr}\n{reason}")


def _list_open_ports() -> set[int]:
    """Return the original's ports on which something listens. A connection, to try them, would reach the original."""
    published = {port.host_port for copy in _open_copies for port in copy.original_ports if port.protocol == "tcp"}
    sockets = read_sockets(("tcp", "tcp6")) if published else ()
    return published.intersection(each.own[1] for each in sockets if each.state == LISTENING)


@functools.cache
def _can_gate() -> bool:
    return not uses_snap() and not explain_missing_gate()  # a snap starts through a privileged program, which the gate would prevent


def _refuse_original(ports: Collection[int], refused: list[int], host: str, port: int) -> SocketAddress:
    if port in ports and is_local(host) and not is_own_address(host, port):
        refused.append(port)
        raise ConnectionRefusedError(errno.ECONNREFUSED, f"{host}:{port} is outside the copy")
    return host, port
