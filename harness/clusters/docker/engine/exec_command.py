"""Runs a command in a container and collects its output until it exits, times out, or the harness dies.

The Engine does not kill a command whose client is gone, and has no call to kill one. So the command is wrapped in a shell that kills it
when stdin closes (`commands.py`), and Docker closes stdin together with our connection.
"""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.helper import unwrap_socket
from splitbrain.harness.clusters.docker.engine.streams import CHUNK, STDERR, FrameParser
from splitbrain.harness.clusters.install.commands import (
    EXIT_TIMEOUT_S,
    MAX_OUTPUT_BYTES,
    POLL_INTERVAL_S,
    TIMEOUT_EXIT_CODE,
    wrap_kill_on_eof,
)
from splitbrain.harness.core.protocols.cluster import Completed

MAX_QUIET_POLLS = 10  # polls without output after the command has exited


def exec_in_container(
    engine: Engine, container: str, argv: Sequence[str], env: Mapping[str, str], limit_s: float, stop: threading.Event
) -> Completed:
    """Run a command and wait for it. After `limit_s` kill it and report exit code 124. Docker's exceptions propagate."""
    api = engine.api
    with engine.watch_for_stall():
        exec_id = api.exec_create(container, wrap_kill_on_eof(argv), stdin=True, environment=dict(env))["Id"]
        stream = api.exec_start(exec_id, socket=True)
    output, frames = {1: b"", STDERR: b""}, FrameParser()
    give_up_at, timed_out, quiet_polls = time.monotonic() + limit_s, False, 0
    with unwrap_socket(stream) as raw:
        raw.settimeout(POLL_INTERVAL_S)
        while True:
            try:
                if not (data := raw.recv(CHUNK)):
                    break
                quiet_polls = 0
                for kind, part in frames.feed(data):
                    output[kind] = (output[kind] + part)[-MAX_OUTPUT_BYTES:]
            except TimeoutError:
                if not timed_out and not _is_running(engine, exec_id):
                    quiet_polls += 1  # its last output may still be on its way
                if quiet_polls > MAX_QUIET_POLLS:
                    break  # something in the background keeps its output open
            except OSError:
                break
            if not timed_out and (stop.is_set() or time.monotonic() > give_up_at):
                timed_out, give_up_at = True, time.monotonic() + EXIT_TIMEOUT_S
                # Closing the command's stdin makes the wrapping shell kill it.
                raw.shutdown(socket.SHUT_WR)
            elif timed_out and time.monotonic() > give_up_at:  # in a paused node the command dies only when the node resumes
                break
    out, err = (output[kind].decode(errors="replace") for kind in (1, STDERR))
    if timed_out:
        return Completed(TIMEOUT_EXIT_CODE, out, f"{err}timed out after {limit_s:g} s")
    return Completed(wait_for_exit_code(api, exec_id), out, err)


def _is_running(engine: Engine, exec_id: str) -> bool:
    with engine.watch_for_stall():
        return bool(engine.api.exec_inspect(exec_id)["Running"])


def wait_for_exit_code(api: Any, exec_id: str) -> int:
    """Return the command's exit code, which the Engine may learn a moment after the output ends."""
    deadline = time.monotonic() + EXIT_TIMEOUT_S
    while (code := api.exec_inspect(exec_id)["ExitCode"]) is None and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL_S)
    return 125 if code is None else int(code)
