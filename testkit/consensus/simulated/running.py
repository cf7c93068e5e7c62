"""Runs `splitbrain run` on a simulated server, in this process."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import io
import tempfile
from pathlib import Path
from unittest import mock

import msgspec

from splitbrain.harness.cli.main import main
from splitbrain.harness.core.events.run import EarlyViolation
from splitbrain.harness.core.util import clock
from splitbrain.harness.run.progress import early_end
from splitbrain.harness.run.progress.early_check import check_so_far
from splitbrain.harness.store.results import Results
from testkit.consensus.simulated.cluster import CLUSTER
from testkit.consensus.simulated.targets import TARGETS
from testkit.simulation.clock import VirtualClock
from testkit.simulation.running import RUN_MODULES, Run

FIRST_CHECK_S = 20.0


async def _wait_for_violation(folder: Path, *_: object) -> EarlyViolation:
    """Check the run at doubling intervals. The process that usually does so beside it would not keep up with virtual time."""
    pause_s = FIRST_CHECK_S
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as copy:
        while True:
            await asyncio.sleep(pause_s)
            if (violation := check_so_far(folder, Path(copy))).type:
                return violation
            pause_s *= 2


def run(store: Path, server: str, bug: str, *words: str, seed: int = 1) -> Run:
    """Test a server that has this bug, or "none", with these further words of the command."""
    system = [TARGETS[server], "--cluster", CLUSTER, "-o", f"bug={bug}", "-o", f"seed={seed}"]
    for module in RUN_MODULES:  # otherwise each run's process loads them anew
        importlib.import_module(module)
    printed = io.TextIOWrapper(io.BytesIO(), write_through=True)  # --json writes bytes
    checks_in_turn = mock.patch.object(early_end, "wait_for_violation", _wait_for_violation)
    with clock.use(VirtualClock()), checks_in_turn, contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
        exit_code = main(["run", *system, "--seed", str(seed), "--store", str(store), "--no-html", *words])
    printed.seek(0)
    output, latest = printed.read(), (store / "latest").resolve()
    if not (latest / "results.json").is_file():
        errors = [path.read_text() for name in ("error.txt", "crash.txt") for path in store.rglob(name)]
        raise AssertionError("\n".join([f"the run ended with code {exit_code}, and without results", output, *errors]))
    return Run(latest, msgspec.json.decode((latest / "results.json").read_bytes(), type=Results), exit_code, output)
