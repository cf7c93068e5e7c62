"""Throwaway child processes: to try a mechanism before any node is touched, or to do what must not change the agent itself.

Capabilities, ptrace policies and kernels differ between machines. A run must know at its start which faults it can inject, and its report
must say how. What fails on our own child would also fail on the nodes' processes.
"""

from __future__ import annotations

import errno
import json
import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from ..descriptors import wait_readable


@contextmanager
def sleeping_child(prepare: Callable[[], object] = lambda: None) -> Iterator[int]:
    """Yield the pid of a child that has called `prepare`, and sleeps until the block ends or this process exits."""
    ready, preparing = os.pipe()
    parent, pid = os.getpid(), os.fork()
    if pid == 0:
        try:
            prepare()
            os.write(preparing, b"1")
            while os.getppid() == parent:
                time.sleep(0.01)
        finally:
            os._exit(0)
    try:
        os.close(preparing)
        with open(ready, "rb", buffering=0) as pipe:
            pipe.read(1)
        yield pid
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def call_in_child(function: Callable[[], Any], limit_s: float | None = None) -> Any:
    """Return the result of a call in a child, which JSON must be able to hold. Raise its OSError, or one for any other failure.

    After `limit_s`, kill the child and raise TimeoutError.
    """
    read_end, write_end = os.pipe()
    if (pid := os.fork()) == 0:
        try:
            try:
                outcome = {"ok": function()}
            except OSError as error:
                outcome = {"error": error.args[:2]}  # the number and the text, or only a text
            os.write(write_end, json.dumps(outcome).encode())
        finally:
            os._exit(0)
    os.close(write_end)
    if limit_s is not None and not wait_readable([read_end], limit_s):
        os.close(read_end)
        os.kill(pid, signal.SIGKILL)
        raise TimeoutError  # without waiting for it: a process dies only once its disk has answered
    try:
        with open(read_end, "rb") as pipe:
            outcome = json.loads(pipe.read() or "{}")
    finally:
        os.waitpid(pid, 0)
    if "ok" not in outcome:
        raise OSError(*outcome.get("error", (errno.EIO, "a test process did not finish")))
    return outcome["ok"]
