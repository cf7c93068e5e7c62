"""Ends the child processes of a killed command. While one is alive, it may create what `heal` has just found absent."""

from __future__ import annotations

import contextlib
import os
import signal
import time

from splitbrain.harness.core.protocols.cluster import Say
from splitbrain.harness.core.util.command_record import CommandRecord
from splitbrain.harness.core.util.deadlines import Deadline
from splitbrain.harness.core.util.formatting import format_count

CLEAN_UP_LIMIT_S, KILL_LIMIT_S, POLL_INTERVAL_S = 30.0, 5.0, 0.1


def end_children(record: CommandRecord, say: Say) -> tuple[int, int]:
    """Give them time for their own clean-up, and then kill them. Return the counts (killed, failed)."""
    if not record.has_processes():
        return 0, 0
    say("waiting for the processes of a killed command, which are cleaning up")
    deadline = Deadline(CLEAN_UP_LIMIT_S)
    while record.has_processes() and deadline.left():
        time.sleep(POLL_INTERVAL_S)
    deadline, killed = Deadline(KILL_LIMIT_S), set[int]()
    while record.has_processes() and deadline.left():
        for pid in record.list_processes():  # anew each time, since one may have forked
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
                killed.add(pid)
        time.sleep(POLL_INTERVAL_S)
    if record.has_processes():
        say(f"a process of a killed command could not be ended; `lsof +D {record.folder}` names it. End it, and heal again")
        return 0, 1
    if killed:
        say(f"killed {format_count(len(killed), 'process', 'processes')} that did not end: {', '.join(map(str, sorted(killed)))}")
    return len(killed), 0
