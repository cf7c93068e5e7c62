"""Runs `search` and `shrink` on a simulated store. Their runs are in virtual time, but the limit that `--for` gives them is not."""

from __future__ import annotations

import contextlib
import json
import multiprocessing
import tempfile
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.util import clock
from splitbrain.harness.experiments.batch import ChildResult, use_runner
from testkit.simulation.clock import VirtualClock


class Finished(NamedTuple):
    """A command that has ended."""

    exit_code: int
    stdout: str
    stderr: str


def call(*words: object) -> Finished:
    """Execute any command of Splitbrain in this process, in virtual time."""
    with tempfile.TemporaryDirectory() as folder:
        out, err = Path(folder, "stdout"), Path(folder, "stderr")  # files, since the run's forked process prints too
        with (
            out.open("a", buffering=1) as stdout,
            err.open("a", buffering=1) as stderr,
            contextlib.redirect_stdout(stdout),
            contextlib.redirect_stderr(stderr),
            clock.use(VirtualClock()),
        ):
            exit_code = main([str(word) for word in words])
        return Finished(exit_code, out.read_text(), err.read_text())


def run_series(*words: object, jobs: int = 1) -> Finished:
    """Execute a command that makes many runs. Each job keeps one process for all its runs, since starting one takes longer than a run."""
    with ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn")) as pool:

        def run_child(arguments: Sequence[str], limit_s: float) -> ChildResult:
            run = pool.submit(call, "run", *arguments, "--quiet", "--json").result(limit_s)
            return ChildResult(run.exit_code, json.loads(run.stdout or "{}"), run.stderr)

        with use_runner(run_child):
            return call(*words, "--jobs", jobs)
