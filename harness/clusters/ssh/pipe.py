"""The process on the controller that connects its stdin and stdout to the fault agent on an ssh host.

The fault backend starts an agent as a command; this is that command for ssh. It has its own connection, so sshd closes the agent's stdin
when this process exits for any reason. The agent then heals, even if the harness hangs or is killed.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
import threading
from typing import Any

import msgspec

from splitbrain.harness.clusters.backends.heartbeat import write_all
from splitbrain.harness.clusters.ssh.connection import SSH_ERRORS, Connection, ssh_error_reason
from splitbrain.harness.clusters.ssh.dial import CONNECT_TIMEOUT_S
from splitbrain.harness.clusters.ssh.hosts import Host
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.cluster import Ssh

CHUNK = 1 << 16


def pipe_argv(host: Host, ssh: Ssh, command: str) -> list[str]:
    """Return the command line for this process. A password stays in the environment."""
    plan = {"host": list(host), "ssh": msgspec.to_builtins(ssh), "command": command}
    return [sys.executable, "-P", "-u", "-m", "splitbrain.harness.clusters.ssh.pipe", json.dumps(plan)]


def main(text: str) -> int:
    """Connect, start the agent, and copy bytes both ways until it exits. Return its exit code."""
    plan = json.loads(text)
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    connection = Connection(Host(*plan["host"]), msgspec.convert(plan["ssh"], Ssh))
    channel = connection.transport.open_session(timeout=CONNECT_TIMEOUT_S)
    channel.exec_command(plan["command"])
    for pump in (_copy_stdin, _copy_stderr):
        threading.Thread(target=pump, args=(channel,), daemon=True).start()
    try:
        while data := channel.recv(CHUNK):
            with contextlib.suppress(BrokenPipeError):  # the reader is gone, but the agent must still end properly
                write_all(1, data)
        return int(channel.recv_exit_status())
    finally:
        connection.close()


def _copy_stdin(channel: Any) -> None:
    with contextlib.suppress(*SSH_ERRORS):
        while data := os.read(0, CHUNK):
            channel.sendall(data)
    with contextlib.suppress(*SSH_ERRORS):
        channel.shutdown_write()


def _copy_stderr(channel: Any) -> None:
    with contextlib.suppress(*SSH_ERRORS):
        while data := channel.recv_stderr(CHUNK):
            write_all(2, data)


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1]))
    except SplitbrainError as error:
        print(error.seen, file=sys.stderr)
    except SSH_ERRORS as error:
        print(ssh_error_reason(error), file=sys.stderr)
    sys.exit(1)
