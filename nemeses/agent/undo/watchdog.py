"""The watchdog: the agent's parent process, which undoes the agent's faults if the agent dies or hangs.

A stopped process or a patched clock does not recover by itself, so a killed agent would leave them behind. The agent therefore forks at
startup, and the two processes watch each other through two pipes. However a process dies, Linux closes its end of each pipe, and the other
process reads end of file (see pipe(7)).

    agent -> watchdog    the records of its ledger (the undo log, `ledger.py`), and a heartbeat every second
    watchdog -> agent    no data; only its closing matters

The agent counts as hung if it is silent for the duration of its lease, normally 8 s. The watchdog then kills it.

The invariant is that if either process dies, the other undoes the faults, and that the watchdog starts undoing only once the agent is dead.
For example, the agent pauses a node and is then killed. The watchdog reads end of file, releases the run's claims (`claims.py`), and the
node continues. If both are killed at once, `leftovers.py` has to clean up later.
"""

from __future__ import annotations

import contextlib
import os
import signal

from ..descriptors import wait_readable
from ..json_lines import LineReader
from .ledger import Ledger


def fork_agent() -> tuple[bool, int, int]:
    """Fork, making this process the watchdog and the child the agent.

    In the agent, return (True, the ledger pipe, the pipe that closes when the watchdog dies). In the watchdog, return (False, the ledger
    pipe, the agent's pid).
    """
    ledger_read, ledger_write = os.pipe()
    life_read, life_write = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(ledger_read)
        os.close(life_write)
        return True, ledger_write, life_read
    os.close(ledger_write)
    os.close(life_read)
    return False, ledger_read, child


def watch(pipe: int, agent: int) -> int:
    """Mirror the agent's ledger until the agent exits, then undo what it left. Return 0 if the agent exited cleanly, otherwise 3."""
    # The watchdog must outlive the agent: ignore the terminal's signals, and pass SIGTERM on to the agent.
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: os.kill(agent, signal.SIGTERM))
    ledger, records, status = Ledger(), LineReader(pipe), None
    while not records.closed:
        # `status` is set once we have killed the agent. From then on, only read what is already in the pipe.
        silent = not wait_readable([pipe], ledger.lease_s if status is None else 0.0)
        if silent and status is not None:
            break  # the pipe is drained; do not wait for its end, since a child of the agent may hold it open
        if silent:  # no heartbeat for a whole lease: the agent hangs, and its leases have expired
            os.kill(agent, signal.SIGKILL)
            status = os.waitpid(agent, 0)[1]
            continue
        for record in records.read():
            if "note" in record:  # otherwise a heartbeat
                ledger.apply_record(record)
    why = f"it hung for {ledger.lease_s:g} s, so its watchdog killed it"
    if status is None:
        status = os.waitpid(agent, 0)[1]
        why = f"it was killed by signal {os.WTERMSIG(status)}"
    # This also runs after a clean exit, which is harmless because undoing is idempotent.
    for failure in [*([why] if os.WIFSIGNALED(status) else []), *ledger.undo()]:
        with contextlib.suppress(OSError):  # the harness, which reads stderr, may be dead
            os.write(2, f"{failure}\n".encode(errors="replace"))
    return 0 if status == 0 else 3
