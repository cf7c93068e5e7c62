"""Checks a run while it is in progress, so that --stop-on-anomaly can end it at the first confirmed violation.

Once an anomaly is certain, more load is wasted time, especially in a series of runs. Stopping is sound because a violation in a prefix of
the history is also a violation in the whole history. The run's checkers work on a copy of the history, in a separate process that is mostly
idle.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import msgspec

from splitbrain.harness.core.events.run import EarlyViolation
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.store.assertions import ASSERTIONS_FILE
from splitbrain.harness.store.statuses import STATUS_FILE

MIN_PAUSE_S, PAUSE_FACTOR = 1.0, 4  # pause at least this long, and this many times the duration of the last check
RARELY = 10  # the factor for a run whose user has not asked for these checks: they get less than a tenth of a core
POLL_INTERVAL_S = 0.1
CHECK_TIMEOUT_S = 30.0
MAX_MESSAGE_CHARS = 4000  # a reply must fit into the buffer of the pipe's reader


async def wait_for_violation(folder: Path, is_suspected: Callable[[], bool], pause_factor: float = PAUSE_FACTOR) -> EarlyViolation:
    """Check the run periodically, and return its first confirmed violation.

    The callback is a cheap test for a suspected violation, and is polled between checks. The first time that it returns True, the next
    check starts immediately.
    """
    was_suspected = False
    with (
        tempfile.TemporaryDirectory(prefix=get_temporary_prefix()) as copy,
        contextlib.closing(_CheckerProcess(folder, Path(copy))) as checker,
    ):
        while True:
            begun = clock.monotonic()
            violation = await checker.ask()
            if violation.type:
                return violation
            next_check_at = clock.monotonic() + max(MIN_PAUSE_S, pause_factor * (clock.monotonic() - begun))
            while clock.monotonic() < next_check_at and (was_suspected or not is_suspected()):
                await asyncio.sleep(POLL_INTERVAL_S)
            was_suspected = was_suspected or is_suspected()


class _CheckerProcess:
    """A child process that checks the run each time it reads a line. It is reused, because starting it takes longer than a short check."""

    def __init__(self, folder: Path, copy: Path) -> None:
        self.folder, self.copy = folder, copy
        self.child: asyncio.subprocess.Process | None = None

    async def ask(self) -> EarlyViolation:
        """Return the first violation so far. A process that fails or times out is replaced on the next call."""
        child = self.child or await self._start()
        assert child.stdin is not None and child.stdout is not None
        try:
            child.stdin.write(b"\n")
            return msgspec.json.decode(await asyncio.wait_for(child.stdout.readline(), CHECK_TIMEOUT_S), type=EarlyViolation)
        except (OSError, RuntimeError, ValueError, msgspec.DecodeError):  # harness.log has the reason; the run is still checked at its end
            self.close()
            return EarlyViolation()

    async def _start(self) -> asyncio.subprocess.Process:
        command, pipe = [sys.executable, "-P", "-m", __name__, str(self.folder), str(self.copy)], asyncio.subprocess.PIPE
        with (self.folder / "harness.log").open("ab") as log:
            self.child = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=log, start_new_session=True)
        return self.child

    def close(self) -> None:
        """Kill the process and its checkers."""
        if self.child is not None and self.child.returncode is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses if only zombies are left
                os.killpg(self.child.pid, signal.SIGKILL)
        self.child = None


def check_so_far(folder: Path, copy: Path) -> EarlyViolation:
    """Check what a run has recorded so far. Pass the same folder `copy` each time, so that only new lines are copied."""
    from splitbrain.harness.compiled.policy import NotCompiled, run_without_compiling

    shutil.copy(folder / "plan.toml", copy)
    for name in (STATUS_FILE, ASSERTIONS_FILE):  # first, so that the events and the history have each restart that these files show
        if (folder / name).exists():
            _add_lines(folder / name, copy / name)
    shutil.copy(folder / "events.jsonl", copy)
    if not _add_lines(folder / "history.jsonl", copy / "history.jsonl"):
        return EarlyViolation()
    try:
        return run_without_compiling(lambda: _find_violation(copy, folder / "logs"))  # the compiler would take a core from the nodes
    except NotCompiled:  # a key that only the compiled search decides is left to the check at the end
        return EarlyViolation()


def _find_violation(copy: Path, logs: Path) -> EarlyViolation:
    from splitbrain.harness.check.checking import check_case
    from splitbrain.harness.check.interface.inside import INSIDE_CHECKERS
    from splitbrain.harness.check.jobs.case import Budget, CheckRequest, read_case
    from splitbrain.harness.store.logs import RunLogs, ServiceLines

    request = CheckRequest(budget=Budget(timeout_s=CHECK_TIMEOUT_S / 2), allow_code=True)  # the copy is of our own run
    case = read_case(copy, request)
    case.context.logs, case.context.service_lines = RunLogs(logs), ServiceLines(logs, case.context.log)
    client_specs = case.clients_only().specs  # nodes that are down and faults not yet injected mean nothing before the end
    inside_specs = [spec for spec in case.specs if spec.name in (*INSIDE_CHECKERS, "unexpected-exit")]
    if not any(op.is_client for op in case.history.ops):
        return EarlyViolation()
    results = check_case(case._replace(specs=[*client_specs, *inside_specs]), request)
    if results.valid is not False:
        return EarlyViolation()
    worst = next((anomaly for anomaly in results.anomalies if anomaly.type in results.broken), None)
    at_s = results.example.between_s[1] if results.example is not None else case.history.ops[-1].time / 1e9
    return EarlyViolation(worst.type if worst else results.broken[0], worst.message if worst else "", at_s)


def _add_lines(source: Path, copy: Path) -> bool:
    """Append the complete lines that the copy lacks. Return False if it is still empty."""
    copied_bytes = copy.stat().st_size if copy.exists() else 0
    with contextlib.suppress(FileNotFoundError), source.open("rb") as reader, copy.open("ab") as writer:
        reader.seek(copied_bytes)
        new_bytes = reader.read()
        writer.write(new_bytes[: new_bytes.rfind(b"\n") + 1])
    return copy.exists() and copy.stat().st_size > 0


def _serve(folder: Path, copy: Path) -> None:
    """Answer check requests until the run's process closes the pipe or dies."""
    os.nice(10)
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # a user's checker may print
    for _ in sys.stdin.buffer:
        violation = check_so_far(folder, copy)
        answers.write(msgspec.json.encode(msgspec.structs.replace(violation, says=violation.says[:MAX_MESSAGE_CHARS])) + b"\n")
        answers.flush()


if __name__ == "__main__":
    _serve(Path(sys.argv[1]), Path(sys.argv[2]))
