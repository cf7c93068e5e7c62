"""The small process between the harness and the fault agent that sends heartbeats while the harness's event loop is alive.

The agent heals when heartbeats stop. A long call into C can block every thread of the harness for seconds; a harness that is merely busy
must keep its faults, but one that hangs must not. So the event loop sends a lease, {"alive_until": t}, and this process sends heartbeats
until t. Both use the same monotonic clock. All other lines are forwarded unchanged, in both directions.

When the harness exits, its pipe closes, this process closes the agent's stdin at once, and the agent heals. Only the standard library is
used, so that it starts in 20 ms.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import subprocess
import sys
import time

HEARTBEAT_INTERVAL_S = 1.0
AGENT_EXIT_TIMEOUT_S = 15.0  # the agent heals before it exits
LEASE_PREFIX, HEARTBEAT = b'{"alive_until"', b'{"do": "beat"}\n'


def relay(agent: subprocess.Popen[bytes]) -> int:
    """Forward lines both ways and send heartbeats until either side exits. Return the agent's exit code."""
    assert agent.stdin is not None and agent.stdout is not None
    to_agent, from_agent = agent.stdin.fileno(), agent.stdout.fileno()
    alive_until, next_beat_at, partial_line = 0.0, 0.0, b""
    while True:
        ready = select.select([0, from_agent], [], [], max(0.0, next_beat_at - time.monotonic()))[0]
        try:
            if from_agent in ready:
                data = os.read(from_agent, 65536)
                if not data:
                    return agent.wait()
                write_all(1, data)
            if 0 in ready:
                data = os.read(0, 65536)
                if not data:
                    break
                *lines, partial_line = (partial_line + data).split(b"\n")
                for line in lines:
                    if line.startswith(LEASE_PREFIX):
                        alive_until = json.loads(line)["alive_until"]
                    else:
                        write_all(to_agent, line + b"\n")
            now = time.monotonic()
            if now >= next_beat_at:
                next_beat_at = now + HEARTBEAT_INTERVAL_S
                # Once the lease has expired, heartbeats stop and the agent heals.
                if now < alive_until:
                    write_all(to_agent, HEARTBEAT)
        except BrokenPipeError:  # in either direction: close the agent's stdin, so that it heals
            break
    return _stop_agent(agent)


def _stop_agent(agent: subprocess.Popen[bytes]) -> int:
    """Close the agent's stdin, forward its last output, and return its exit code."""
    assert agent.stdin is not None and agent.stdout is not None
    with contextlib.suppress(BrokenPipeError):
        agent.stdin.close()
    deadline = time.monotonic() + AGENT_EXIT_TIMEOUT_S
    while time.monotonic() < deadline:
        if not select.select([agent.stdout], [], [], 0.5)[0]:
            continue
        data = os.read(agent.stdout.fileno(), 65536)
        if not data:
            break
        with contextlib.suppress(OSError):
            write_all(1, data)
    try:
        return agent.wait(max(0.1, deadline - time.monotonic()))
    except subprocess.TimeoutExpired:
        return 1


def write_all(fd: int, data: bytes) -> None:
    """Write all of the data, without a buffer."""
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view) :]


def main() -> int:
    """`heartbeat.py -- AGENT ARGV...`: start the agent and relay between both."""
    with contextlib.suppress(OSError):
        os.nice(-5)  # on a busy machine a late heartbeat would end the faults
    # close_fds=False: the agent inherits the file descriptors that were deliberately passed to this process.
    agent = subprocess.Popen(sys.argv[2:], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, close_fds=False)
    return relay(agent)


if __name__ == "__main__":
    sys.exit(main())
