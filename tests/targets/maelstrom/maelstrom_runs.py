"""Builds and runs Maelstrom nodes for tests."""

import json
import subprocess
from pathlib import Path

from testkit.programs import require_program
from tests.harness.runs import find_only_run, splitbrain

TOP = Path(__file__).resolve().parents[3]
EXAMPLES = TOP / "examples" / "maelstrom"
NODES = Path(__file__).parents[1] / "nodes"


def run(store, workload, node, *more):
    """Run `splitbrain maelstrom test`, and return the exit code, the results (stderr if there are none), and the run's folder."""
    done = splitbrain("maelstrom", "test", "-w", workload, "--bin", node, "--store", store, "--seed", 7, "--settle", 3, "--json", *more)
    return done.returncode, json.loads(done.stdout) if done.stdout else done.stderr, find_only_run(store) if done.stdout else None


def build_go_program(name, folder):
    """Compile a Go program and return its path. Skip the test if Go is not installed."""
    require_program("go")
    subprocess.run(["go", "build", "-o", folder / name.stem, name], check=True)
    return folder / name.stem
