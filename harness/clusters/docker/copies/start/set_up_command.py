"""Runs the user's command that forms the cluster of a copy."""

from __future__ import annotations

import contextlib
import threading

from splitbrain.harness.clusters.docker.compose.program import quote_last_words
from splitbrain.harness.clusters.docker.copies.isolation.command_gate import run_user_command
from splitbrain.harness.clusters.docker.copies.start.waiting import ReadinessWait
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy


def run_set_up(copy: Copy, command: str, limit_s: float, cancel: threading.Event) -> None:
    """Run the command in a shell on this machine. Raise SetupError if it fails."""
    completed = run_user_command(command, copy.environment, limit_s, cancel)
    if completed.code:
        problem = f"the set-up command failed: {quote_last_words(completed)}"
        raise SetupError(problem, way_out="it has no terminal, so `exec` needs -T; --keep keeps the copy, to try it by hand")


def repeat_set_up(copy: Copy, command: str, limit_s: float, cancel: threading.Event) -> None:
    """Wait for the copy's new containers as for its first ones, and run the command. Raise SetupError if either fails."""

    def check_cancellation() -> bool:
        if cancel.is_set():
            raise SetupError("the run has ended")
        return False  # no more containers are being started

    with contextlib.closing(Engine()) as engine, engine.translate_errors("waiting for the copy"):
        readiness = ReadinessWait(engine, copy.project, lambda _: None, data_services=copy.data_services)
        readiness.wait(check_cancellation, needs_health=False)
    run_set_up(copy, command, limit_s, cancel)
