"""Kills a container's first process without the Engine's knowledge. Only a signal from outside its pid namespace can."""

from __future__ import annotations

import os
import signal
from typing import Any


def kill_process(pid: int) -> dict[str, Any]:
    """Send SIGKILL to one process. Nothing needs to be undone: the container's restart policy starts another."""
    if pid <= 1:  # these mean whole groups of processes, or the host's init
        raise ValueError(f"{pid} is not the pid of a container's process")
    os.kill(pid, signal.SIGKILL)
    return {}
