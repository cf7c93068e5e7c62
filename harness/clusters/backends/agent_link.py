"""The connection to one fault agent: sends commands, receives answers, renews the lease, and detects the agent's exit.

A command is a JSON line {"id", "do": the command's name, ...}, and its answer is {"id", "ok" or "error"}. The heartbeat process
(`heartbeat.py`) sits between the harness and the agent. The lease is the time until which that process may send heartbeats for the harness;
once they stop, the agent heals. Both processes run in a separate session, so Ctrl-C reaches only the harness, which can then heal in order.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import time
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.util.command_record import list_inherited_locks
from splitbrain.harness.core.util.deadlines import Deadline, scale_limit

LEASE_RENEWAL_S, LEASE_S = 0.5, 9.0
COMMAND_LIMIT_S = 20.0
OPEN_LIMIT_S = 60.0  # the first command also waits for the agent's container or ssh login
EXIT_LIMIT_S = 10.0
LINE_LIMIT = 1 << 24
HEARTBEAT_SCRIPT = Path(__file__).with_name("heartbeat.py")


class AgentGone(Exception):
    """Raised if the agent has exited or does not answer."""


class AgentError(Exception):
    """Raised if the agent refuses a command or fails to carry it out."""


class AgentLink:
    """The connection to one agent process. `gone` is set when it has exited."""

    def __init__(self) -> None:
        self.gone = asyncio.Event()
        self.stderr_lines: deque[str] = deque(maxlen=20)
        self._process: asyncio.subprocess.Process | None = None
        self._waiting: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._last_command_id = 0
        self._last_answer_at = 0.0  # time of the last answer (time.monotonic)

    async def start(self, argv: Sequence[str], keep: Sequence[int] = ()) -> None:
        """Start the heartbeat process and the agent, which inherits the file descriptors in `keep`. Raise OSError on failure."""
        pipe = asyncio.subprocess.PIPE
        command = [sys.executable, "-I", "-u", str(HEARTBEAT_SCRIPT), "--", *argv]
        if argv[0] == sys.executable:  # another program, such as kubectl, would hand the lock to a browser that it opens for a login
            keep = [*keep, *list_inherited_locks()]
        self._process = await asyncio.create_subprocess_exec(
            *command, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True, limit=LINE_LIMIT, pass_fds=keep
        )
        self._tasks = [asyncio.create_task(each) for each in (self._read(), self._read_stderr(), self._renew_lease())]

    async def call(self, do: str, **fields: Any) -> dict[str, Any]:
        """Send a command and return its answer. Raise AgentError if it fails, and AgentGone if the agent is lost."""
        if self.gone.is_set():
            raise AgentGone(self.exit_message())
        self._last_command_id += 1
        command_id = self._last_command_id
        answer = self._waiting[command_id] = asyncio.get_running_loop().create_future()
        self._write({"id": command_id, "do": do, **fields})
        sent_at, limit_s = time.monotonic(), OPEN_LIMIT_S if do == "open" else COMMAND_LIMIT_S
        try:
            while not answer.done():  # the agent is sequential, so each answer to another command restarts the timeout
                allowed_s = scale_limit(limit_s)
                remaining_s = max(sent_at, self._last_answer_at) + allowed_s - time.monotonic()
                if remaining_s <= 0:
                    self.close_stdin()  # then the agent heals, or its watchdog if it cannot
                    raise AgentGone(f"the fault agent did not answer {do} within {allowed_s:g} s")
                await asyncio.wait({answer}, timeout=remaining_s)
            reply = answer.result()
        finally:
            self._waiting.pop(command_id, None)
        if "error" in reply:
            raise AgentError(reply["error"])
        result: dict[str, Any] = reply["ok"]
        return result

    def close_stdin(self) -> None:
        """Close the agent's stdin, which makes it heal everything and exit."""
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()

    def kill(self) -> None:
        """Kill the heartbeat process and its child, without letting it heal."""
        if self._process is not None and self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)

    async def close(self) -> None:
        """Close the agent's stdin and wait until it has healed and exited."""
        self.close_stdin()
        if self._process is not None:
            try:
                await Deadline(EXIT_LIMIT_S).run(self._process.wait())
            except TimeoutError:
                with contextlib.suppress(ProcessLookupError):
                    self._process.kill()  # the agent still notices that its stdin is closed
                    await self._process.wait()
        self._mark_gone()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def exit_message(self) -> str:
        """Return a message about the agent's exit, with its last lines on stderr."""
        return f"the fault agent exited: {'; '.join(list(self.stderr_lines)[-3:]) or 'without a message'}"

    def _write(self, message: dict[str, Any]) -> None:
        assert self._process is not None and self._process.stdin is not None
        with contextlib.suppress(OSError, RuntimeError):  # the reader notices its end
            self._process.stdin.write(msgspec.json.encode(message) + b"\n")

    async def _read(self) -> None:
        assert self._process is not None and self._process.stdout is not None
        while line := await self._process.stdout.readline():
            if not line.startswith(b"{"):  # Docker reports there that it could not start the command
                self.stderr_lines.append(line.decode(errors="replace").strip())
                continue
            reply = msgspec.json.decode(line)
            self._last_answer_at = time.monotonic()
            future = self._waiting.get(reply["id"])
            if future is not None and not future.done():
                future.set_result(reply)
        await asyncio.sleep(0.05)  # its last output arrives through the other pipe
        self._mark_gone()

    async def _read_stderr(self) -> None:
        assert self._process is not None and self._process.stderr is not None
        while line := await self._process.stderr.readline():
            self.stderr_lines.append(line.decode(errors="replace").strip())

    async def _renew_lease(self) -> None:
        while not self.gone.is_set():
            self._write({"alive_until": time.monotonic() + LEASE_S})
            await asyncio.sleep(LEASE_RENEWAL_S)

    def _mark_gone(self) -> None:
        self.gone.set()
        for future in self._waiting.values():
            if not future.done():
                future.set_exception(AgentGone(self.exit_message()))
