"""Shared code of the measurements (`./dev bench`): runs the real command line, and stores results so that an interrupted one can go on.

A measurement is a list of named cases. Each finished case is one line in bench/figures/NAME.jsonl, with its commit. A second call at the
same commit runs only the cases that have not passed yet. `--again` runs all cases; `--since=COMMIT` keeps those that passed at that commit
or a later one.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any

# For the projects that a measurement starts itself, and then attaches to.
ALLOW_FAULTS = "--allow-faults=partition,kill,stop,pause,delay,clock,slow_cpu,loss,flap,reset,fds,dns,rate,hold,release,rolling,clients"
TOP = Path(__file__).resolve().parent.parent
FIGURES = TOP / "bench" / "figures"
# A git pathspec that excludes the results.
CODE_PATHS = ("--", ".", ":!bench/figures", ":!bench/RESULTS.md", ":!docs/evidence")


def _git(*arguments: str, checkout: Path = TOP) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["git", *arguments], cwd=checkout, capture_output=True, text=True)


def describe_commit(checkout: Path = TOP) -> str:
    """Return the newest commit that changed more than figures, followed by "+" if there are such changes in the working tree."""
    newest = _git("log", "-1", "--format=%h", *CODE_PATHS, checkout=checkout).stdout.strip()
    return newest + ("+" if _git("status", "--porcelain", *CODE_PATHS, checkout=checkout).stdout.strip() else "")


def run_splitbrain(*arguments: str, timeout_s: float = 600, env: dict[str, str] | None = None) -> tuple[int, str, float]:
    """Run the command line as a user would. Return the exit code, stdout and stderr together, and the seconds it took."""
    start = time.monotonic()
    result = subprocess.run(
        [sys.executable, "-P", "-m", "splitbrain", *arguments],
        cwd=TOP,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        stdin=subprocess.DEVNULL,
        text=True,
        timeout=timeout_s,
        env={**os.environ, **(env or {})},
    )
    return result.returncode, result.stdout, time.monotonic() - start


def read_int_option(option: str, default: int) -> int:
    """Return the value of `--option=N` on the command line, or the default."""
    text = next((word.partition("=")[2] for word in sys.argv if word.startswith(f"--{option}=")), str(default))
    if not text.isdecimal() or int(text) < 1:
        sys.exit(f"--{option}={text} is no number above 0; leave it out for {default}")
    return int(text)


def select_cases(cases: Collection[str]) -> list[str]:
    """Return the cases that the command line names, or all of them if it names none."""
    requested = [word for word in sys.argv[1:] if not word.startswith("-")]
    if unknown := [word for word in requested if word not in cases]:
        sys.exit(f"there is no case {unknown[0]!r}; there are: {', '.join(cases)}")
    return requested or list(cases)


class Validation:
    """Runs named cases and stores their figures in bench/figures/NAME.jsonl."""

    def __init__(self, name: str) -> None:
        self.name, self.commit = name, describe_commit()
        self.path = FIGURES / f"{name}.jsonl"
        self.again = "--again" in sys.argv
        self.since = next((word.partition("=")[2] for word in sys.argv if word.startswith("--since=")), "")
        if self.since and _git("cat-file", "-e", f"{self.since}^{{commit}}").returncode:
            sys.exit(f"--since={self.since}: there is no such commit; `git log --oneline` lists them")
        self.rows: list[dict[str, Any]] = []

    def run_case(self, name: str, run: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """Run a case unless it already passed at this commit, and return its row. `run` returns figures that include "passed"."""
        row = None if self.again else self._find_reusable_row(name)
        if row is None:
            print(f"{self.name}: {name} …", flush=True)
            start = time.monotonic()
            figures = run()
            row = {"commit": self.commit, "case": name, "seconds": round(time.monotonic() - start, 1), **figures}
            FIGURES.mkdir(exist_ok=True)
            with self.path.open("a") as file:
                file.write(json.dumps(row).replace(f"{TOP}/", "") + "\n")  # keeps this machine's paths out of the figures
        self.rows.append(row)
        print(
            f"  {'passed' if row['passed'] else 'FAILED'}  " + ", ".join(f"{k}={v}" for k, v in row.items() if k not in ("case", "passed")),
            flush=True,
        )
        return row

    def _find_reusable_row(self, name: str) -> dict[str, Any] | None:
        """Return the case's newest row if it passed and is recent enough, else None."""
        if not self.path.is_file():
            return None
        rows = [json.loads(line) for line in self.path.read_text().splitlines()]
        newest = next((row for row in reversed(rows) if row["case"] == name), None)
        return newest if newest is not None and newest["passed"] and self._is_recent_enough(newest["commit"]) else None

    def _is_recent_enough(self, row_commit: str) -> bool:
        """Return whether a result from this commit still counts: it is the current commit, or `--since` includes it."""
        if row_commit == self.commit or not self.since:
            return row_commit == self.commit
        return _git("merge-base", "--is-ancestor", self.since, row_commit.rstrip("+")).returncode == 0

    def finish(self) -> int:
        """Print a summary and return the exit code: 0 if every case passed."""
        failed = [row["case"] for row in self.rows if not row["passed"]]
        print(
            f"{self.name}: {len(self.rows) - len(failed)} of {len(self.rows)} cases passed"
            + (f"; failed: {', '.join(failed)}" if failed else "")
        )
        return 1 if failed else 0
