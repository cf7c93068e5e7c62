"""Starts node programs. Python scripts are forked from a fork server (`fork_server.py`), and other programs are started normally.

Otherwise, starting interpreters would take most of the time of a small order. A script is also started normally if its #! line has
interpreter options, or if the fork server does not answer.
"""

from __future__ import annotations

import array
import contextlib
import os
import re
import socket
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

import msgspec

from splitbrain.harness.maelstrom.explore import fork_server

REPLY_TIMEOUT_S = 5.0
_PYTHON_SHEBANG = re.compile(rb"#!\s*(/\S*/env\s+)?(\S*python[\d.]*)\s*$")


class RunningProcess(Protocol):
    """A started process: the part of subprocess.Popen that is needed here."""

    pid: int

    def poll(self) -> int | None: ...

    def wait(self) -> int: ...


class _ForkedProcess:
    """A process started by the fork server. It is not our child, so it need not be reaped."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def poll(self) -> int | None:
        """Return None while the process is running."""
        try:
            os.kill(self.pid, 0)
        except ProcessLookupError:
            return 0
        return None

    def wait(self) -> int:
        """Return 0: the real exit code is not available."""
        return 0


class ProgramStarter:
    """Starts one program as often as needed."""

    def __init__(self, argv: Sequence[str]) -> None:
        self.argv = list(argv)
        self.never_idle = False  # set once the program has failed to become idle in time
        self._socket: socket.socket | None = None
        self._fork_server: subprocess.Popen[bytes] | None = None
        if python := find_python_interpreter(argv[0]):
            self._socket, server_end = socket.socketpair()
            self._socket.settimeout(REPLY_TIMEOUT_S)
            command = [python, str(Path(fork_server.__file__)), argv[0]]
            devnull = subprocess.DEVNULL
            with server_end:
                self._fork_server = subprocess.Popen(
                    command, stdin=server_end.fileno(), stdout=devnull, stderr=devnull, env=_make_deterministic_env()
                )

    def start(self, folder: Path, stdin: int, stdout: int, stderr: int) -> RunningProcess:
        """Start a process in this folder with these file descriptors."""
        if self._socket is not None:
            request = msgspec.json.encode({"folder": str(folder), "arguments": self.argv[1:]})
            with contextlib.suppress(OSError, ValueError):
                fds = array.array("i", [stdin, stdout, stderr])
                self._socket.sendmsg([request], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, fds)])
                return _ForkedProcess(int(self._socket.recv(32)))
            # The fork server did not answer, so start this and all later processes normally.
            self.close()
        return subprocess.Popen(
            self.argv, stdin=stdin, stdout=stdout, stderr=stderr, cwd=folder, start_new_session=True, env=_make_deterministic_env()
        )

    def close(self) -> None:
        """Stop the fork server."""
        if self._socket is not None and self._fork_server is not None:
            self._socket.close()
            self._socket = None
            self._fork_server.kill()
            self._fork_server.wait()


def _make_deterministic_env() -> dict[str, str]:
    """Return an environment in which Python's sets iterate in the same order in every process."""
    return {"PYTHONHASHSEED": "0", **os.environ}


def find_python_interpreter(program: str) -> str:
    """Return the path of the Python that runs this script, or "" if it is not a Python script or its #! line has options."""
    with open(program, "rb") as file:
        shebang = _PYTHON_SHEBANG.match(file.readline(256).rstrip())
    if shebang is None:
        return ""
    name = shebang[2].decode()
    with contextlib.suppress(OSError, subprocess.SubprocessError):  # `name` may be a shim for the real interpreter
        result = subprocess.run([name, "-c", "import sys; print(sys.executable)"], capture_output=True, text=True, timeout=REPLY_TIMEOUT_S)
        return result.stdout.strip()
    return ""
