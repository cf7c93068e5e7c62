"""The agent's main loop: it reads commands on stdin, replies on stdout (`json_lines.py`), and undoes all faults if the harness goes silent.

One thread does everything, so that no command overlaps a heal. The agent undoes its faults
at once when stdin closes, and after `silence_s` seconds without input. If the agent itself is killed, its watchdog undoes them.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import time
from collections.abc import Callable
from typing import Any

from .busy import scale_timeout, set_slowdown
from .descriptors import raise_open_file_limit, wait_readable
from .effects import DOWN_TOPIC, Effects
from .errors import format_error
from .json_lines import STDIN, LineReader, run_command, write_line
from .leftovers import undo_effects
from .links.at_receiver import own_ssh_connection
from .sdk_output import OutputFolder
from .undo.claims import Claims, LeaseLost
from .undo.ledger import Ledger
from .undo.watchdog import fork_agent, watch

MAX_SILENCE_S, LEASE_S = 6.0, 8.0
TICK_INTERVAL_S, SWEEP_INTERVAL_S = 1.0, 0.05


class Agent:
    """Dispatches the commands of one run."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        self.silence_s = MAX_SILENCE_S
        self.effects = Effects(ledger)
        self.sdk_folders: dict[str, OutputFolder] = {}
        self.commands: dict[str, Callable[[dict[str, Any]], dict[str, Any]]] = {
            **self.effects.commands,
            "open": self.open,
            "undo": lambda request: self.effects.undo(request["token"]),
            "heal": self.heal,
            "traces": lambda request: {"traces": self.effects.describe_active()},
            "sdk_prepare": self.prepare_sdk_folders,
            "sdk_read": lambda request: {"pieces": [folder.read() for folder in self._find_sdk_folders(request)]},
        }

    def open(self, request: dict[str, Any]) -> dict[str, Any]:
        """Begin a run, and report which fault mechanisms work on this machine.

        Optional keys of the request:
            sweep      node -> pids to clean up first, if a previous agent of this run died
            record     a private location for the record of claims, if no other harness injects faults into these nodes
            slowdown   the factor for timeouts on a busy machine
        """
        set_slowdown(float(request.get("slowdown", 1.0)))
        lease_s = float(request.get("lease_s", scale_timeout(LEASE_S)))
        record_folder = str(request.get("record") or "")
        self.ledger.record("run", request["run"], lease_s, record_folder)
        self.silence_s = float(request.get("silence_s", scale_timeout(MAX_SILENCE_S)))
        if request.get("sweep"):  # the previous watchdog may have died too, leaving processes stopped
            undo_effects(request["run"], [pid for pids in request["sweep"].values() for pid in pids], record_folder)
        mechanisms = self.effects.open(request["run"], lease_s, request)
        self.commands.update(self.effects.commands)  # in a pod, opening adds and replaces commands
        return {"mechanisms": mechanisms, "pid": os.getpid(), "watchdog": os.getppid(), "ssh": own_ssh_connection()}

    def heal(self, request: dict[str, Any]) -> dict[str, Any]:
        """Undo all faults. Return the evidence for each, and any effects that remain."""
        evidence = {token: self.effects.undo(token) for token in self.effects.fault_ids}
        remaining = self.effects.describe_active()
        return {"healed": not remaining, "left": remaining, "tokens": evidence}

    def prepare_sdk_folders(self, request: dict[str, Any]) -> dict[str, Any]:
        """Make way for the assertions of containers that are about to start. `folders` are on a volume that they share with the agent."""
        for output in self._find_sdk_folders(request):
            output.prepare_start()
            os.chmod(output.folder, 0o777)  # an image may run as any user
        return {}

    def _find_sdk_folders(self, request: dict[str, Any]) -> list[OutputFolder]:
        return [self.sdk_folders.setdefault(path, OutputFolder(path)) for path in request["folders"]]

    def execute(self, request: dict[str, Any]) -> dict[str, Any]:
        """Execute one command and return its result."""
        return self.commands[request["do"]](request)

    def tick(self) -> None:
        """Send the watchdog a heartbeat, renew leases and check the active effects. Called every second."""
        self.ledger.send_heartbeat()
        try:
            self.ledger.claims.renew()
        except OSError as error:
            message = f"the shared record of active faults was not renewed: {format_error(error)}"
            print(message, file=sys.stderr, flush=True)
            self.effects.note_error(self.effects.fault_ids, message)
        self.effects.tick()


def serve(agent: Agent, watchdog_pipe: int) -> str:
    """Handle commands until stdin closes or goes silent, or the watchdog dies. Return the reason.

    `watchdog_pipe` becomes readable only when the watchdog's end closes, that is, when it has died.
    """
    now = time.monotonic()
    requests, next_tick, next_sweep = LineReader(), now, now
    while True:
        # Sleep until there is input or the next periodic work is due: a tick, a sweep, or the toggle of a flapping link.
        timeout_s = min(next_tick, next_sweep if agent.effects.needs_sweep else next_tick, agent.effects.next_due) - time.monotonic()
        ready = wait_readable([STDIN, watchdog_pipe], max(0.0, timeout_s))
        if watchdog_pipe in ready:
            return "its watchdog exited"
        if STDIN in ready:
            for request in requests.read():
                write_line(run_command(request, agent.execute, format_error))
                if time.monotonic() >= next_tick:  # several commands in a row may take longer than a lease
                    agent.tick()
                    next_tick = time.monotonic() + TICK_INTERVAL_S
            if requests.closed:
                return "its stdin was closed"
        now = time.monotonic()
        if requests.is_silent(agent.silence_s) and not wait_readable([STDIN], 0):  # the agent itself may have been stalled
            return f"no heartbeat from the harness for {agent.silence_s:g} s"
        if now >= next_tick:
            agent.tick()
            next_tick = time.monotonic() + TICK_INTERVAL_S
        if now >= agent.effects.next_due:
            agent.effects.run_due()
        if agent.effects.needs_sweep and now >= next_sweep:
            agent.effects.sweep()
            next_sweep = time.monotonic() + SWEEP_INTERVAL_S


class _Terminated(BaseException):
    """Raised on SIGTERM to make the agent undo its faults and exit."""


def _terminate(*_: object) -> None:
    raise _Terminated


def main(arguments: list[str]) -> int:
    """Run the agent or one of its subcommands, and return the exit code.

    of RUN            serve; RUN is on the command line only so that cleanup can find the process
    inside PID        serve in the mount namespace of that process
    heal RUN PID...   remove what a dead run left behind, also in these processes
    down RUN          list the containers that other live runs have killed or stopped
    trace RUN         be the tracer of system calls (`points/serve.py`)
    firewall JSON     keep strangers away from the service on an ssh host (`firewall.py`)
    volume ...        manage the nodes' own disks (`volume_command.py`)
    """
    raise_open_file_limit()
    if arguments[:1] == ["volume"]:
        from .disks.volume_command import main as volume

        return volume(arguments[1:])
    if arguments[:1] == ["trace"]:
        from .points.serve import main as trace

        return trace()
    if arguments[:1] == ["firewall"]:
        from .firewall import main as firewall

        return firewall(arguments[1])
    if arguments[:1] == ["heal"]:
        return heal_leftovers(arguments[1], [int(text) for text in arguments[2:]])
    if arguments[:1] == ["down"]:
        claims = Claims()
        claims.configure(arguments[1], 0.0)
        print(json.dumps(claims.announced(DOWN_TOPIC)))
        return 0
    if arguments[:1] == ["inside"]:
        from .disks.mount_namespace import enter_mount_namespace

        enter_mount_namespace(int(arguments[1]))
    # Both processes continue here. The original one becomes the watchdog, and its child the agent.
    is_agent, pipe, other = fork_agent()
    if not is_agent:
        os.close(STDIN)
        return watch(pipe, other)
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, _terminate)
    ledger = Ledger(pipe)
    agent = Agent(ledger)
    try:
        why = serve(agent, other)
    except _Terminated:
        why = "it was asked to exit"
    except LeaseLost:
        why = "other harnesses considered it dead and undid its faults"
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    remaining = ledger.undo()
    print(f"the fault agent is exiting: {why}" + (f"; left: {remaining}" if remaining else ""), file=sys.stderr, flush=True)
    os._exit(0 if not remaining else 1)


def heal_leftovers(run: str, pids: list[int]) -> int:
    """Undo what a dead run left behind and print the result as JSON. Return 1 if anything remains, else 0."""
    from .leftovers import heal

    done, remaining = heal(run, pids)
    print(json.dumps({"removed": done, "left": remaining}))
    return 1 if remaining else 0
