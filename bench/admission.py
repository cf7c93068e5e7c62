"""Starts the jobs of a measurement only while the machine has room, since overload stretches elections and hides bugs."""

from __future__ import annotations

import argparse
import math
import os
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from builds import Stopped
from evidence_blocks import Row
from untuned import Series, parse_count

SPACING_S = 6.0  # between two starts: the kernel updates the load average every 5 s
POLL_S = 0.5


class TimeIsUp(Exception):
    """No more jobs may start in this call."""


class Admission:
    """Admits jobs while the load average is below `max_load`, during the next `open_s` seconds. An only job is admitted at any load."""

    def __init__(self, max_load: float, open_s: float) -> None:
        self._max_load = max_load
        self._closes_at = time.monotonic() + open_s
        self._next_start = 0.0
        self._turn = threading.Lock()
        self._stopped = threading.Event()
        self._running: set[int] = set()

    def stop(self) -> None:
        """Make the waiting jobs raise Stopped."""
        self._stopped.set()

    @contextmanager
    def admit(self) -> Iterator[None]:
        """Wait until this thread's job may start. Raise TimeIsUp or Stopped if it never will."""
        with self._turn:
            while not self._has_room():
                self._stopped.wait(POLL_S)
            self._running.add(threading.get_ident())
            self._next_start = time.monotonic() + SPACING_S
        try:
            yield
        finally:
            self._running.remove(threading.get_ident())

    def _has_room(self) -> bool:
        if self._stopped.is_set():
            raise Stopped
        if time.monotonic() >= self._closes_at:
            raise TimeIsUp
        if not self._running:
            return True
        return time.monotonic() >= self._next_start and os.getloadavg()[0] < self._max_load


@contextmanager
def measure_load() -> Iterator[Row]:
    """Yield figures that afterwards hold the mean and the highest load average during the block."""
    samples = [os.getloadavg()[0]]
    ended = threading.Event()

    def sample() -> None:
        while not ended.wait(SPACING_S):
            samples.append(os.getloadavg()[0])

    threading.Thread(target=sample, daemon=True).start()
    figures: Row = {}
    try:
        yield figures
    finally:
        ended.set()
    figures |= {"mean_load": round(statistics.mean(samples), 1), "max_load": round(max(samples), 1)}


class AdmittedSeries(Series):
    """A series whose cases start when the machine has room."""

    def __init__(self, name: str, options: argparse.Namespace) -> None:
        super().__init__(name, options)
        self._admission = Admission(options.max_load, options.start_for)

    def stop(self) -> None:
        """Also release the cases that wait for their turn."""
        self._admission.stop()
        super().stop()

    def run_when_admitted(self, title: str, seed: int, measure: Callable[[Path], Row]) -> None:
        """Run a case that has no row yet, unless the time for starting cases ends first."""

        def wait_and_measure(folder: Path) -> Row:
            with self._admission.admit(), measure_load() as load:
                figures = measure(folder)
            return {**figures, **load}

        with suppress(TimeIsUp):
            self.run_case(title, seed, wait_and_measure)


def add_admission_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that AdmittedSeries reads."""
    parser.add_argument("--max-load", type=parse_count, default=4, metavar="N", help="add cases below this load average (default: 4)")
    parser.add_argument("--start-for", type=parse_count, default=math.inf, metavar="SECONDS", help="start no case after this time")
