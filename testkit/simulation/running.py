"""Runs `splitbrain run --compose FILE` on a simulated store, in this process."""

from __future__ import annotations

import contextlib
import importlib
import io
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import tomli_w

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.util import clock
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.results import Results
from testkit.simulation.clock import VirtualClock
from testkit.simulation.cluster import CLUSTER, STORE_KEY
from testkit.simulation.stores import Store
from testkit.simulation.truth import Truth, read_truth

TARGET = "testkit.simulation.target:SimulatedStore"
RATE = 40  # requests a second; the CPU time of a run grows with it
RUN_MODULES = ("uvloop", "splitbrain.harness.run.orchestrator", "splitbrain.harness.run.load.driver")


class Run(NamedTuple):
    """A finished run, or one part of an assessment. `printed` is what the command wrote to both streams."""

    folder: Path
    results: Results
    exit_code: int
    printed: str = ""

    @property
    def truth(self) -> Truth:
        """What really happened. An assessment has none, but each of its parts has."""
        return read_truth(self.folder)

    @property
    def rows(self) -> dict[str, AssessedRow]:
        """An assessment's rows, by their failures."""
        return {row.failure: row for row in self.results.assessment}

    def get_part(self, failure: str) -> Run:
        """Return the run of one row of an assessment."""
        part = self.rows[failure].part
        return Run(self.folder / part, self.results.parts[part], self.results.parts[part].exit_code)


def write_system(folder: Path, store: Store) -> list[str]:
    """Describe the store in a Compose file in this folder. Return the words that select it, for `run` or `search`."""
    folder.mkdir(parents=True, exist_ok=True)
    compose_file = folder / "compose.yaml"
    compose_file.write_bytes(msgspec.json.encode({"services": {}, STORE_KEY: store}))
    return [TARGET, "--compose", str(compose_file), "--cluster", CLUSTER]


def run(folder: Path, store: Store, *words: str, seed: int = 1) -> Run:
    """Run the command with these further words. All its files go into `folder`."""
    system, runs = write_system(folder, store), folder / "store"
    options = ["--rate", str(RATE), "--seed", str(seed), "--store", str(runs), "--no-html"]
    for module in RUN_MODULES:  # otherwise each run's process loads them anew
        importlib.import_module(module)
    printed = io.StringIO()
    with clock.use(VirtualClock()), contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
        exit_code = main(["run", *system, *options, *words])
    latest = (runs / "latest").resolve()
    if not (latest / "results.json").is_file():
        errors = [path.read_text() for name in ("error.txt", "crash.txt") for path in runs.rglob(name)]
        raise AssertionError("\n".join([f"the run ended with code {exit_code}, and without results", printed.getvalue(), *errors]))
    return Run(latest, msgspec.json.decode((latest / "results.json").read_bytes(), type=Results), exit_code, printed.getvalue())


def assess(folder: Path, store: Store, *words: str, seed: int = 1) -> Run:
    """Play all rows of the assessment."""
    return run(folder, store, "--nemesis", "assess", *words, seed=seed)


def play(folder: Path, store: Store, lines: Sequence[Mapping[str, Any]], seconds: float | None, *words: str, seed: int = 1) -> Run:
    """Play a schedule with these lines, in a fault phase of this length or else until it is done."""
    folder.mkdir(parents=True, exist_ok=True)
    schedule = folder / "faults.toml"
    schedule.write_text(tomli_w.dumps({"line": lines}))
    limit = [] if seconds is None else ["--time-limit", str(seconds)]
    return run(folder, store, "--schedule", str(schedule), *limit, *words, seed=seed)
