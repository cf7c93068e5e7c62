"""Checks many small files in parallel, with one forked worker per core.

Forking for each checker of each file, as budgets require, takes five times as long as checking a small history. So a worker first runs
checkers in its own process, and dies if one fails or is slow (budget.py). A second worker then continues with a process per checker. If
that dies too, the remaining files are checked here. A file's results never depend on other files.
"""

from __future__ import annotations

import os
import signal
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import IO, NoReturn

import msgspec

from splitbrain.harness.children import end_with_parent
from splitbrain.harness.compiled.threads import cores
from splitbrain.harness.judge import budget
from splitbrain.harness.judge.case import Question
from splitbrain.harness.judge.judging import judge_path
from splitbrain.harness.store.results import Results

MANY, SMALL = 8, 4_000_000  # a large file uses several cores by itself
MOST = 8


def judge_all(paths: Sequence[Path], question: Question) -> Iterator[tuple[Results, float]]:
    """Yield the results of each path in order, with the seconds that it took."""
    if len(paths) < MANY or not all(path.is_file() and path.stat().st_size < SMALL for path in paths):
        yield from (_timed(path, question) for path in paths)
        return
    first = _timed(paths[0], question)  # the workers inherit the modules that this loads
    rest, count = paths[1:], min(cores(), MOST)
    with ExitStack() as stack:
        workers = [stack.enter_context(closing(_Worker(rest[number::count], question))) for number in range(count)]
        yield first
        yield from (workers[at % count].answer() for at in range(len(rest)))


class _Worker:
    """A child process that checks its paths in turn, and is replaced once if it dies."""

    def __init__(self, paths: Sequence[Path], question: Question) -> None:
        self.paths, self.question = deque(paths), question
        self.process: tuple[int, IO[bytes]] | None = None
        self._start(expendable=True)

    def _start(self, *, expendable: bool) -> None:
        reading, writing = os.pipe()
        parent, pid = os.getpid(), os.fork()
        if pid == 0:
            os.close(reading)
            _judge(list(self.paths), self.question, writing, expendable, parent)
        os.close(writing)
        self.process, self.expendable = (pid, os.fdopen(reading, "rb")), expendable

    def answer(self) -> tuple[Results, float]:
        """Return the results of the next path, and the seconds that it took."""
        while self.process is not None:
            line = self.process[1].readline()
            if line.endswith(b"\n"):
                self.paths.popleft()
                seconds, _, text = line.partition(b" ")
                return msgspec.json.decode(text, type=Results), float(seconds)
            self.close()
            if self.expendable:
                self._start(expendable=False)
        return _timed(self.paths.popleft(), self.question)

    def close(self) -> None:
        """Kill the process."""
        if self.process is not None:
            (pid, pipe), self.process = self.process, None
            os.kill(pid, signal.SIGKILL)
            os.waitpid(pid, 0)
            pipe.close()


def _timed(path: Path, question: Question) -> tuple[Results, float]:
    start = time.monotonic()
    return judge_path(path, question), time.monotonic() - start


def _judge(paths: Sequence[Path], question: Question, writing: int, expendable: bool, parent: int) -> NoReturn:
    """In the child: check the paths, and write one line of results for each."""
    try:
        end_with_parent(parent)
        budget.expendable = expendable
        with os.fdopen(writing, "wb") as pipe:
            for path in paths:
                results, seconds = _timed(path, question)
                pipe.write(b"%f %s\n" % (seconds, results.to_json()))
                pipe.flush()
    finally:
        os._exit(0)
