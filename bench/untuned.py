"""Shared code of the measurements without tuning (power.py, real.py, controls.py and `hunt.py --untuned`): options, runs and rows.

A row's `outcome` is one of these:

found    INVALID, and the clients' history shows a safety anomaly
other    INVALID for other reasons only, such as a node that crashed or did not recover
valid    VALID
unknown  UNKNOWN
error    no verdict

Only a case with the outcome `error` is run again when a measurement resumes, so that a repetition cannot hide a miss or an UNKNOWN.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import signal
import sys
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import Any

from builds import Build, Finished
from evidence_blocks import Row
from validation import TOP, Validation

from splitbrain.harness.core.errors import EXIT_INTERRUPTED
from splitbrain.harness.experiments.batch import ChildResult, find_first_violation_s

FOUND, OTHER, VALID, UNKNOWN, ERROR = "found", "other", "valid", "unknown", "error"
# The anomalies of a run as a whole. They rest on timeouts, or on what the nodes report about themselves.
NOT_IN_HISTORY = {
    "not-recovered", "outage-too-long", "majority-outage", "replicas-differ", "unexpected-exit", "log-pattern", "broken-invariant",
    "failed-assertion",
}  # fmt: skip
RUN_TIMEOUT_S = 900
MAX_MESSAGE_CHARS = 600


def parse_count(text: str) -> int:
    """Return the value of an option that counts something."""
    if not text.isdecimal() or int(text) < 1:
        raise argparse.ArgumentTypeError(f"{text!r} is no number above 0")
    return int(text)


def build_parser(description: str | None, name: str, seeds: int, jobs: int) -> argparse.ArgumentParser:
    """Return a parser with the options that all these measurements have."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    parser.add_argument("names", nargs="*", metavar="NAME", help="the cases to run (default: all)")
    parser.add_argument("--seeds", type=parse_count, default=seeds, metavar="N", help=f"the number of seeds (default: {seeds})")
    parser.add_argument("--first-seed", type=parse_count, default=1, metavar="N", help="the first seed (default: 1)")
    parser.add_argument("--jobs", type=parse_count, default=jobs, metavar="N", help=f"the number of cases at once (default: {jobs})")
    parser.add_argument("--commit", default="", metavar="REV", help="run a copy of this commit instead of the working tree")
    parser.add_argument("--store", type=Path, default=TOP / "store" / name, metavar="DIR", help="the runs (default: %(default)s)")
    parser.add_argument("--no-record", action="store_true", help="run every case, and write the rows to the store, not to bench/figures")
    parser.add_argument("--again", action="store_true", help="also run the cases that have a row for this commit")
    return parser


def select_names(requested: Sequence[str], known: Iterable[str]) -> list[str]:
    """Return the requested names, or all known ones if none is requested."""
    names = list(known)
    if unknown := [name for name in requested if name not in names]:
        sys.exit(f"there is no case {unknown[0]!r}; there are: {', '.join(names)}")
    return list(dict.fromkeys(requested)) or names


def classify_verdict(valid: bool | str | None, broken: Iterable[str]) -> str:
    """Return the outcome of a run with this verdict and these violations."""
    if valid is False:
        return FOUND if set(broken) - NOT_IN_HISTORY else OTHER
    if valid is None:
        return ERROR
    return VALID if valid is True else UNKNOWN


class Series:
    """The cases of one measurement at one commit. Their rows go to bench/figures/NAME.jsonl."""

    def __init__(self, name: str, options: argparse.Namespace) -> None:
        self.build = Build(options.commit)
        self.jobs: int = options.jobs
        self.seeds = range(options.first_seed, options.first_seed + options.seeds)
        self.store: Path = options.store.resolve()
        self.store.mkdir(parents=True, exist_ok=True)
        self.validation = Validation(name)
        self.validation.commit = self.build.commit
        if options.no_record:
            self.validation.path = self.store / f"{name}.jsonl"
            self.validation.again = True

    @property
    def rows(self) -> list[Row]:
        """The rows of the finished cases, including those of an earlier call."""
        return self.validation.rows

    def run_case(self, title: str, seed: int, measure: Callable[[Path], Row]) -> Row:
        """Return a case's row. Unless it has one at this commit, call `measure` with an empty folder for its runs."""
        case = f"{title}, seed {seed}, at {self.build.commit}"

        def measure_in_folder() -> Row:
            folder = self.store / re.sub(r"[^\w+]+", "-", case)
            shutil.rmtree(folder, ignore_errors=True)  # a search would resume
            figures = measure(folder)
            row = {"passed": figures["outcome"] != ERROR, **figures, "seed": seed, "jobs": self.jobs, "load": round(os.getloadavg()[0], 1)}
            return json.loads(json.dumps(row).replace(f"{self.store}/", ""))  # folders are relative to the store

        return self.validation.run_case(case, measure_in_folder)

    def measure_run(self, arguments: Sequence[str], seed: int, folder: Path) -> Row:
        """Make one run, and return its figures."""
        output = ("--store", str(folder), "--quiet", "--json", "--no-html")
        finished = self.build.run("run", *arguments, "--seed", str(seed), *output, timeout_s=RUN_TIMEOUT_S)
        results: dict[str, Any] = json.loads(next((line for line in finished.output.splitlines() if line.startswith("{")), "{}"))
        outcome = classify_verdict(results.get("valid"), results.get("broken", ()))
        if outcome == ERROR:
            return describe_error(finished)
        figures = {"outcome": outcome, "broken": results["broken"], "run": results["path"], **describe_cost(finished)}
        figures["episodes"] = results["coverage"].get("episodes", {}).get("played", [])
        if outcome == FOUND:
            figures["first_s"] = find_first_violation_s(ChildResult(finished.code, results, ""))
        if outcome == UNKNOWN:
            figures["reason"] = results["reason"]
            figures["codes"] = [reason["code"] for reason in results["reasons"]]
        return figures

    def run_in_parallel(self, tasks: Iterable[Callable[[], object]]) -> None:
        """Call the tasks, `--jobs` at once. After Ctrl-C or SIGTERM, exit once the runs have healed."""
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        with ThreadPoolExecutor(self.jobs) as pool:
            try:
                for future in as_completed([pool.submit(task) for task in tasks]):
                    future.result()
            except KeyboardInterrupt:
                print("interrupted; the same command continues with the missing cases", flush=True)
                sys.exit(EXIT_INTERRUPTED)
            finally:
                for number in (signal.SIGINT, signal.SIGTERM):
                    signal.signal(number, lambda *_: None)  # a second signal must not end the clean-up
                pool.shutdown(wait=False, cancel_futures=True)
                self.stop()

    def stop(self) -> None:
        """Tell the running cases to heal and exit, and start no more."""
        self.build.stop()


def describe_cost(finished: Finished) -> Row:
    """Return the figures of the time that a command took."""
    return {"wall_s": round(finished.wall_s, 1), "cpu_s": round(finished.cpu_s, 1)}


def describe_error(finished: Finished) -> Row:
    """Return the figures of a command that gave no verdict."""
    said = (finished.errors or finished.output).strip()[-MAX_MESSAGE_CHARS:]
    return {"outcome": ERROR, "exit": finished.code, "reason": said, **describe_cost(finished)}
