"""Checks many small files in parallel, with one forked worker per core.

Budgets normally need a fork for each checker of each file, which takes five times as long as checking a small history. So the first worker
is *expendable*: it runs checkers in its own process, and dies if one fails or is slow (budget.py). A second worker then takes over its
files, with a process per checker. If that dies too, the remaining files are checked in this process. A file's results never depend on other
files.
"""

from __future__ import annotations

import os
import signal
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import IO

import msgspec

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs import budget
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.compiled.parallel import count_cores
from splitbrain.harness.core.util.child_process import fork_with_pipe
from splitbrain.harness.store.results import Results

MIN_PATHS, MAX_FILE_BYTES = 8, 4_000_000  # a large file uses several cores by itself
MAX_WORKERS = 8


def check_paths(paths: Sequence[Path], request: CheckRequest) -> Iterator[tuple[Results, float]]:
    """Yield the results of each path in order, with the seconds that it took."""
    if len(paths) < MIN_PATHS or not all(path.is_file() and path.stat().st_size < MAX_FILE_BYTES for path in paths):
        yield from (_check_timed(path, request) for path in paths)
        return
    first = _check_timed(paths[0], request)  # the workers inherit the modules that this loads
    rest, worker_count = paths[1:], min(count_cores(), MAX_WORKERS)
    with ExitStack() as stack:
        workers = [stack.enter_context(closing(_Worker(rest[number::worker_count], request))) for number in range(worker_count)]
        yield first
        # The paths were dealt out in turn, so asking the workers in turn restores their order.
        yield from (workers[i % worker_count].answer() for i in range(len(rest)))


class _Worker:
    """A child process that checks its paths in turn, and is replaced once if it dies."""

    def __init__(self, paths: Sequence[Path], request: CheckRequest) -> None:
        self.paths, self.question = deque(paths), request
        self.process: tuple[int, IO[bytes]] | None = None
        self._start(expendable=True)

    def _start(self, *, expendable: bool) -> None:
        pid, read_fd = fork_with_pipe(partial(_run_worker, list(self.paths), self.question, expendable))
        self.process, self.expendable = (pid, os.fdopen(read_fd, "rb")), expendable

    def answer(self) -> tuple[Results, float]:
        """Return the results of the next path, and the seconds that it took."""
        while self.process is not None:
            line = self.process[1].readline()
            if line.endswith(b"\n"):
                self.paths.popleft()
                seconds, _, text = line.partition(b" ")
                return msgspec.json.decode(text, type=Results), float(seconds)
            # An incomplete line means that the worker died. The path stays in the queue, and is tried again.
            self.close()
            if self.expendable:
                self._start(expendable=False)
        return _check_timed(self.paths.popleft(), self.question)

    def close(self) -> None:
        """Kill the process."""
        if self.process is not None:
            (pid, pipe), self.process = self.process, None
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
            pipe.close()


def _check_timed(path: Path, request: CheckRequest, *, has_idle_core: bool = True) -> tuple[Results, float]:
    start = time.monotonic()
    return check_path(path, request, has_idle_core=has_idle_core), time.monotonic() - start


def _run_worker(paths: Sequence[Path], request: CheckRequest, expendable: bool, write_fd: int) -> None:
    """In the child: check the paths, and write one line of results for each."""
    budget.expendable = expendable
    with os.fdopen(write_fd, "wb") as pipe:
        for path in paths:
            results, seconds = _check_timed(path, request, has_idle_core=False)
            pipe.write(b"%f %s\n" % (seconds, results.to_json()))
            pipe.flush()
