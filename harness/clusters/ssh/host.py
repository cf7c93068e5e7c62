"""Controls one host of a run: its ssh connection, its directory and its supervisor (`supervisor.py`).

One connection lasts for the whole run, and a thread reads the supervisor's output. The supervisor kills the service when the connection
ends or goes silent, so a lost connection means a lost node and is reported at once.
"""

from __future__ import annotations

import base64
import contextlib
import itertools
import os
import shlex
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from concurrent.futures import TimeoutError as FutureTimeout
from pathlib import Path
from typing import Any

from splitbrain.harness.clusters.ssh import facts as facts_of
from splitbrain.harness.clusters.ssh.bundles import Bundle
from splitbrain.harness.clusters.ssh.connection import SSH_ERRORS, Connection, ssh_error_reason
from splitbrain.harness.clusters.ssh.files import SftpSession, agent_archive, read_module_source, run_directory
from splitbrain.harness.clusters.ssh.hosts import Host
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Ssh
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.core.util.json_lines import HEARTBEAT, LineReader, encode_line

REPLY_TIMEOUT_S = 30.0
EXIT_TIMEOUT_S = 15.0
BEAT_INTERVAL_S, MAX_SILENCE_S = 1.0, 20.0
CHUNK = 1 << 16


def _choose_mode(path: Path) -> int:
    """Return the permissions of a file's copy: every user may read it, and run it if the original is executable."""
    return 0o755 if os.access(path, os.X_OK) else 0o644


class NodeHost:
    """The machine of one node. Calls block. `on_exit(code, expected, last line)` and `on_lost(why)` are called in the reader thread."""

    def __init__(
        self, host: Host, ssh: Ssh, run_id: str, log: Path, on_exit: Callable[[int, bool, str], None], on_lost: Callable[[str], None]
    ) -> None:
        self.host, self.directory = host, run_directory(run_id)
        self._ssh, self._on_exit, self._on_lost = ssh, on_exit, on_lost
        self.error_class: type[SplitbrainError] = SetupError  # the cluster changes this to LostError once the run has started
        self.address, self.addresses = "", [""]  # the address for peers, and all addresses of the host
        self.lost = ""  # why the connection was lost; "" while it is not
        self._closing = False
        self._silence_s = scale_limit(MAX_SILENCE_S)  # after which each side gives the other up
        self._gave_up = ""  # why this side closed the connection, if it did
        self._has_directory = False
        self._request_ids = itertools.count(1)
        self._waiting: dict[int, Future[dict[str, Any]]] = {}
        self._send_lock = threading.Lock()
        self._last_log_lines: deque[str] = deque(maxlen=3)
        self._stderr_lines: deque[str] = deque(maxlen=5)
        log.parent.mkdir(parents=True, exist_ok=True)
        self._log = log.open("ab", buffering=0)

    def open(self, bundle: Bundle, machine: str) -> None:
        """Connect, check the host, copy the files and start the supervisor. Raise SetupError if something is missing."""
        self.connection = Connection(self.host, self._ssh)
        self.facts = facts_of.gather_facts(self.connection)
        facts_of.require_prerequisites(self.connection, self.facts)
        if bundle.programs and self.facts.machine != machine:
            problem = f"{self.host} is {self.facts.machine}, and the target's programs here are for {machine}"
            raise SetupError(problem, "nothing was started", "run splitbrain on a machine with the same architecture as the hosts")
        uploads = SftpSession(self.connection)
        try:
            uploads.make_directory(self.directory)
            self._has_directory = True
            uploads.write(f"{self.directory}/agent.zip", agent_archive())
            uploads.write(f"{self.directory}/keeper.py", read_module_source("supervisor"))
        finally:
            uploads.close()
        self.copy(bundle)
        self._start_supervisor()
        self.addresses = facts_of.normalize_addresses(self.request("addresses")["addresses"])
        self.address = facts_of.peer_address(self.connection, self.facts, self.addresses)

    def copy(self, bundle: Bundle) -> None:
        """Copy a target's programs, files and Python packages to the host. Raise SetupError if they cannot run there."""
        local_python, remote_python = (".".join(map(str, version)) for version in (sys.version_info[:2], self.facts.version))
        if bundle.packages and local_python != remote_python:
            problem = f"{self.host} has Python {remote_python}, and the target's Python packages here are for {local_python}"
            raise SetupError(
                problem, "nothing was started", f"run splitbrain with Python {remote_python}, or install {local_python} there as python3"
            )
        uploads = SftpSession(self.connection)
        try:
            for name, path in bundle.files.items():
                uploads.write(bundle.file(name), path.read_bytes(), _choose_mode(path))
            for name, path in bundle.programs.items():
                uploads.write(bundle.program(name), path.read_bytes(), 0o755)
            for name, path in bundle.packages.items():
                uploads.write(bundle.library(name), path.read_bytes(), _choose_mode(path))
        finally:
            uploads.close()
        for name in bundle.programs:
            result = self.connection.run(["ldd", bundle.program(name)])
            missing = [line.split()[0] for line in result.stdout.splitlines() if "not found" in line and line.strip()]
            if missing:
                problem = f"{name} needs shared libraries that {self.host} lacks: {', '.join(missing)}"
                raise SetupError(problem, "nothing was started", "install them there")

    def install_firewall(self, run_id: str, ports: Sequence[int], peers: Sequence[str]) -> None:
        """Let only these addresses and the controller reach the service. Raise SetupError if that is impossible."""
        admitted = sorted({*peers, *facts_of.list_controller_addresses(self.connection, self.facts, self.address)})
        try:
            self.request("firewall", settings={"run": run_id, "address": self.address, "ports": ports, "admitted": admitted})
        except SupervisorError as error:
            problem = f"the service needs no login, and {self.host} cannot close its ports to other machines: {error}"
            raise SetupError(problem, "nothing was started", facts_of.NFT_HINT) from error

    def as_root(self, argv: Sequence[str]) -> list[str]:
        """Return the command wrapped so that it runs as root."""
        return list(argv) if self.facts.root else ["sudo", "-n", "--", *argv]

    def agent_command(self, inside: bool = False) -> str:
        """Return the fault agent's command line. It passes on the addresses of its ssh connection, which it must never block.

        With `inside`, the agent runs in the supervisor's mount namespace, where the node's disk is mounted.
        """
        namespace_arguments = ["inside", str(self.supervisor_pid)] if inside else []
        start = shlex.join([self.facts.python, "-I", "-u", f"{self.directory}/agent.zip", *namespace_arguments])
        sudo = "" if self.facts.root else "sudo -n -- "
        return f'exec {sudo}env SPLITBRAIN_SSH="$SSH_CONNECTION" {start}'

    def _start_supervisor(self) -> None:
        argv = [self.facts.python, "-I", "-u", f"{self.directory}/keeper.py", self.directory, self.facts.user, str(self._silence_s)]
        try:
            self._channel = self.connection.channel(self.as_root(argv))
        except SSH_ERRORS as error:
            raise SetupError(
                f"the supervisor on {self.host} did not start: {ssh_error_reason(error)}", "nothing was started", ""
            ) from error
        self._ready: Future[dict[str, Any]] = Future()
        self._messages = LineReader(self._channel.recv)
        for target in (self._read, self._read_stderr, self._send_beats, self._watch_silence):
            threading.Thread(target=target, name=f"ssh {self.host.name}", daemon=True).start()
        self.supervisor_pid = int(self._await(self._ready, "start its supervisor", REPLY_TIMEOUT_S)["ready"])

    def request(self, do: str, within_s: float = REPLY_TIMEOUT_S, **fields: Any) -> dict[str, Any]:
        """Send a command to the supervisor and return its result.

        Raise SupervisorError if the command fails, and LostError (SetupError before the run) if the host is gone.
        """
        if self.lost:
            raise self.make_lost_error()
        request_id = next(self._request_ids)
        answer: Future[dict[str, Any]] = Future()
        self._waiting[request_id] = answer
        try:
            with self._send_lock:
                self._channel.sendall(encode_line({"id": request_id, "do": do, **fields}))
            reply = self._await(answer, do, within_s)
        except SSH_ERRORS as error:
            raise self.make_lost_error(ssh_error_reason(error)) from error
        finally:
            self._waiting.pop(request_id, None)
        if "error" in reply:
            raise SupervisorError(reply["error"], bool(reply.get("missing")))
        result: dict[str, Any] = reply["ok"]
        return result

    def _await(self, answer: Future[dict[str, Any]], doing: str, limit_s: float) -> dict[str, Any]:
        try:
            return answer.result(limit_s)
        except FutureTimeout:
            raise self.error_class(
                f"{self.host} did not {doing} within {limit_s:g} s", "", "check whether the host is overloaded"
            ) from None
        except ConnectionError as error:
            raise self.make_lost_error(str(error)) from None

    def make_lost_error(self, why: str = "") -> SplitbrainError:
        """Return the error for a lost connection."""
        problem = f"the connection to {self.host} was lost: {self.lost or why}"
        consequence = f"within {self._silence_s:g} s, the host itself heals its faults, stops its service and removes the run's files"
        return self.error_class(
            problem, consequence, f"splitbrain heal --ssh-hosts {shlex.quote(str(self.host))} shows whether anything is left there"
        )

    def get(self, path: str) -> bytes:
        """Return the content of a file on the host."""
        return base64.b64decode(self.request("get", path=path)["content"])

    def put(self, path: str, content: bytes, user: str) -> None:
        """Write a file as the service's user."""
        self.request("put", path=path, content=base64.b64encode(content).decode(), user=user)

    def close(self) -> str:
        """Stop the service, remove the directory and disconnect. Return what failed, or "". A second call does nothing."""
        if self._closing:
            return ""
        self._closing = True
        problem = ""
        # `open` may have failed at any step, so undo only what exists, in reverse order.
        if hasattr(self, "_channel"):
            with contextlib.suppress(*SSH_ERRORS):
                self._channel.shutdown_write()  # the supervisor exits when its stdin closes
            problem = self._wait_for_exit()
        if self._has_directory and self.connection.alive:  # a supervisor that failed or never started has removed nothing
            with contextlib.suppress(SplitbrainError):
                self.connection.run(self.as_root(["rm", "-rf", "--", self.directory]))
        if hasattr(self, "connection"):
            self.connection.close()
        self._log.close()
        return problem

    def _wait_for_exit(self) -> str:
        deadline = time.monotonic() + EXIT_TIMEOUT_S
        while not self._channel.exit_status_ready() and time.monotonic() < deadline:
            time.sleep(0.005)
        if not self._channel.exit_status_ready():
            return f"the supervisor on {self.host} did not exit within {EXIT_TIMEOUT_S:g} s"
        return (
            ""
            if self.lost or self._channel.recv_exit_status() == 0
            else f"the supervisor on {self.host} failed: {'; '.join(self._stderr_lines)}"
        )

    def _read(self) -> None:
        why = "its supervisor exited"
        try:
            while not self._messages.closed:
                for message in self._messages.read():
                    self._handle_line(message)
        except SSH_ERRORS as error:
            why = ssh_error_reason(error)
        except ValueError as error:
            why = f"unexpected output from its supervisor: {getattr(error, 'doc', str(error))[:100]!r}"  # the line, if it is not JSON
        self._handle_disconnect(why if self.connection.alive else self._gave_up or "the connection was closed")

    def _send_beats(self) -> None:
        with contextlib.suppress(*SSH_ERRORS):
            while not self._closing and not self.lost:
                with self._send_lock:
                    self._channel.sendall(encode_line(HEARTBEAT))
                time.sleep(BEAT_INTERVAL_S)

    def _watch_silence(self) -> None:
        """Close the connection if the supervisor goes silent. Behind a jump host, TCP would not notice that the host is gone."""
        while not self._closing and not self.lost:
            time.sleep(BEAT_INTERVAL_S)
            if self._messages.is_silent(self._silence_s) and not self._closing:
                self._gave_up = f"nothing came from its supervisor for {self._silence_s:g} s"
                self.connection.close()
                return

    def _read_stderr(self) -> None:
        with contextlib.suppress(*SSH_ERRORS):
            while data := self._channel.recv_stderr(CHUNK):
                self._stderr_lines.extend(data.decode(errors="replace").splitlines())

    def _handle_line(self, message: dict[str, Any]) -> None:
        if "log" in message:
            self._write_log(message["log"])
        elif "exit" in message:
            self._on_exit(message["exit"], message["asked"], self._last_log_lines[-1] if self._last_log_lines else "")
        elif "ready" in message:
            self._ready.set_result(message)
        elif "id" in message and (answer := self._waiting.get(message["id"])) is not None:
            answer.set_result(message)

    def _write_log(self, lines: Sequence[str]) -> None:
        """Write to logs/<node>/service.log with the controller's time (UTC), like other clusters."""
        now = time.time()
        stamp = time.strftime("%H:%M:%S", time.gmtime(now)) + f".{int(now * 1e3) % 1000:03d} "
        lines = list(map(mask, lines))
        self._last_log_lines.extend(lines)
        with contextlib.suppress(OSError, ValueError):  # full disk: writing the history fails too, and ends the run
            self._log.write("".join(f"{stamp}{line}\n" for line in lines).encode())

    def _handle_disconnect(self, why: str) -> None:
        message = "; ".join([why, *self._stderr_lines])
        # A disconnect during `close` is expected, and is not a loss. In both cases, fail the requests that are still waiting.
        was_closing, self.lost = self._closing, self.lost if self._closing else message
        for answer in [self._ready, *self._waiting.values()]:
            if not answer.done():
                answer.set_exception(ConnectionError(message))
        if not was_closing:
            self._on_lost(message)


class SupervisorError(Exception):
    """Raised if a command of the supervisor fails. `missing` is True if the cause is a missing file."""

    def __init__(self, why: str, missing: bool) -> None:
        super().__init__(why)
        self.missing = missing
