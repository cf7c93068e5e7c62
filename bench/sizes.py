"""Measures how time and memory grow with a history: each checker, format and spelling of time, valid and invalid, in three ways.

    ./dev bench sizes [WORD ..] [--sizes N ..] [--verdicts VERDICT ..] [--ways WAY ..] [--rotate] [--seed N] [--jobs N]
                      [--only-write] [--again] [--no-record]

The ways are `check` (`splitbrain check`), `report` (`splitbrain open --out`) and `python` (`splitbrain.check`). With `--rotate`, a history
gets only one way at each size, and the next way at the next size. A WORD selects a group (checkers, formats), the case of that name,
or else all whose names contain it. Histories are written to a temporary folder, or to $HISTORIES, where they are kept.

Each cell is one run of a whole process. It is a miss if its verdict is not the expected one, or if it is stopped at 2 GB or at its size's
limit on time. A history that was stopped counts as missed at the larger sizes, without a run. The cells are stored in
bench/figures/sizes.jsonl, from which `./dev bench page` writes their table in docs/evidence/index.md. The exit code is 1 after a miss.
"""

from __future__ import annotations

import argparse
import gc
import json
import os
import re
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial
from itertools import product
from pathlib import Path
from typing import NamedTuple

import simulated_objects as objects
import simulated_services as services
from evidence_blocks import Row
from process_usage import run_measured
from realistic_histories import AppendLists, CasRegisters, Run, System
from simulated_objects import Keys
from size_formats import WRITERS
from validation import FIGURES, describe_commit

SIZES = (10_000, 100_000, 1_000_000)
WAYS = ("check", "report", "python")
VERDICTS = ("valid", "invalid")
VERDICT = r"\b(INVALID|VALID|UNKNOWN)\b"
LIMIT_MB, LIMIT_S_PER_OP, MIN_LIMIT_S = 2000, 60e-6, 10
CLIENTS = 20
FALSIFY_EVERY = 5000  # operations, in the second half of an invalid history
PYTHON_CALL = """import json, sys, splitbrain
print(judged := splitbrain.check(sys.argv[1], **json.loads(sys.argv[2])))
sys.exit(0 if judged.valid else 1 if judged.invalid else 2)"""


class Source(NamedTuple):
    """A simulated system, and the share of its operations that time out."""

    make: Callable[[], System]
    timeouts: float = 0.02


def _keyed(make: Callable[..., System], *arguments: object) -> Source:
    return Source(lambda: Keys(partial(make, *arguments)))


SOURCES = {
    "cas-register": Source(CasRegisters, 0.07),
    "list-append": Source(AppendLists, 0.07),
    "register": _keyed(objects.Register),
    "versioned-register": _keyed(objects.VersionedRegister),
    "rw-register": Source(objects.RegisterTransactions),
    "sessions of transactions": Source(objects.RegisterTransactions, 0),
    "queue": _keyed(objects.Container, ("enqueue",), ("dequeue",)),
    "one queue": Source(partial(objects.Container, ("enqueue",), ("dequeue",)), 0),
    "stack": _keyed(objects.Container, ("push",), ("pop",)),
    "priority-queue": _keyed(objects.Container, ("insert",), ("poll",)),
    "deque": _keyed(objects.Container, ("push_front", "push_back"), ("pop_front", "pop_back")),
    "set-object": _keyed(objects.SetObject),
    "counter-linearizable": _keyed(objects.Counter),
    "mutex": _keyed(objects.Lock),
    "fenced-mutex": _keyed(objects.Lock, True),
    "lease": _keyed(objects.Lease),
    "semaphore": _keyed(objects.Semaphore),
    "counter": Source(objects.Counter),
    "bank": Source(services.Bank),
    "set": Source(partial(services.Rows, "add", 0.00002)),
    "set-full": _keyed(services.Rows, "add", 0.1),
    "causal-reverse": _keyed(services.Rows, "write", 0.1),
    "causal": Source(services.Chains),
    "echo": Source(services.Echo),
    "monotonic": Source(partial(services.Sequence, "inc", "read")),
    "unique-ids": Source(partial(services.Sequence, "generate")),
    "long-fork": Source(services.Forks),
    "predicate-g2": Source(services.Claims),
    "total-queue": Source(services.Jobs),
    "replicas": Source(services.Replicas),
    "orders": Source(services.Shop),
    "watch": Source(services.Watched),
    "log": Source(services.Topics),
}


class Case(NamedTuple):
    """A source's history, which the writer `format` rewrites if it is named, and how it is checked."""

    name: str
    source: str
    model: str = ""
    consistency: str = ""
    options: tuple[tuple[str, int], ...] = ()
    format: str = ""


def list_checker_cases() -> Iterator[Case]:
    """Yield a case in JSON lines for each checker of history files."""
    options = {"semaphore": (("permits", objects.PERMITS),)}
    for name in SOURCES:
        if name not in ("one queue", "sessions of transactions"):
            yield Case(name, name, name, options=options.get(name, ()))
    for consistency in ("sequential", "causal", "PRAM"):
        yield Case(f"register, {consistency}", "register", "register", consistency)
    yield Case("sessions", "register", "sessions")
    yield Case("staleness", "register", "staleness", options=(("max_versions", 20),))
    yield Case("unordered-queue", "queue", "unordered-queue")
    yield Case("multi-register", "rw-register", "multi-register")
    yield Case("weak-isolation, causal", "sessions of transactions", consistency="causal", format="plume")
    yield Case("serial", "rw-register", "serial")
    yield Case("serial, sessions", "sessions of transactions", format="plume")


def list_format_cases() -> Iterator[Case]:
    """Yield a case for each other format and spelling of time. Transactions have readers of their own in the main formats."""
    for format in WRITERS:
        if format in ("plume", "awdit", "dbcop", "cobra"):
            yield Case(f"weak-isolation, {format}", "sessions of transactions", consistency="read-atomic", format=format)
        elif format == "txt":
            yield Case("queue, txt", "one queue", format=format)
        else:
            yield Case(f"cas-register, {format}", "cas-register", format=format)
    for format in ("json", "csv", "edn", "dates in UTC"):
        yield Case(f"list-append, {format}", "list-append", format=format)


GROUPS = {"checkers": list_checker_cases, "formats": list_format_cases}


def locate(folder: Path, source: str, format: str, verdict: str) -> Path:
    """Return the path of a history in the folder of its size and seed."""
    return folder / re.sub(r"\W+", "-", f"{source} {format} {verdict}")


def write_source(folder: Path, size: int, seed: int, name: str) -> None:
    """Write a source's valid and invalid history, unless they exist."""
    valid, invalid = (locate(folder, name, "", verdict) for verdict in VERDICTS)
    if invalid.exists():
        return
    run, unfinished = Run(SOURCES[name].make(), seed, CLIENTS, SOURCES[name].timeouts), invalid.with_suffix(".part")
    with valid.open("w", buffering=1 << 20) as valid_file, unfinished.open("w", buffering=1 << 20) as invalid_file:
        for line, twin in run.generate_lines(size, FALSIFY_EVERY):
            valid_file.write(line)
            invalid_file.write(twin)
    unfinished.rename(invalid)


def write_format(folder: Path, source: str, format: str, verdict: str) -> None:
    """Write a source's history in another format, unless it exists."""
    if not (path := locate(folder, source, format, verdict)).exists():
        WRITERS[format](locate(folder, source, "", verdict), path.with_suffix(".part"))
        path.with_suffix(".part").rename(path)


def write_histories(cases: Sequence[Case], verdicts: Sequence[str], folder: Path, size: int, seed: int) -> None:
    """Write the histories of the cases that the folder lacks, on all cores."""
    folder.mkdir(parents=True, exist_ok=True)
    formats = dict.fromkeys((case.source, case.format, verdict) for case in cases if case.format for verdict in verdicts)
    with ProcessPoolExecutor(initializer=gc.disable) as pool:
        list(pool.map(partial(write_source, folder, size, seed), dict.fromkeys(case.source for case in cases)))
        for written in [pool.submit(write_format, folder, *arguments) for arguments in formats]:
            written.result()


def build_command(case: Case, way: str, path: Path, report: Path) -> list[str]:
    """Return the command that checks a case's history in one way."""
    if way == "python":
        keywords = {"as_": case.model, "consistency": case.consistency, "options": dict(case.options)}
        return [sys.executable, "-P", "-c", PYTHON_CALL, str(path), json.dumps(keywords)]
    flags = [f"{flag}={value}" for flag, value in (("--as", case.model), ("--consistency", case.consistency)) if value]
    flags += [word for name, value in case.options for word in ("-o", f"{name}={value}")]
    words = ["check"] if way == "check" else ["open", "--out", str(report)]
    return [sys.executable, "-P", "-m", "splitbrain", *words, str(path), *flags]


def measure_cell(case: Case, verdict: str, way: str, folder: Path, size: int) -> Row:
    """Return the figures of one run. Its `miss` is empty if it has the expected verdict within the limits."""
    with tempfile.TemporaryDirectory() as temporary:
        report = Path(temporary, "report.html")
        command = build_command(case, way, locate(folder, case.source, case.format, verdict), report)
        usage = run_measured(command, sample=True, limit_s=max(MIN_LIMIT_S, LIMIT_S_PER_OP * size), limit_mb=LIMIT_MB)
        # A report that could not be drawn has the verdict only as plain text, and not in its title.
        shown, pattern = (report.read_text(), f"<title>{VERDICT}") if report.exists() else (usage.output, VERDICT)
    found = match[1] if (match := re.search(pattern, shown)) else f"no verdict, exit code {usage.exit_code}"
    miss = usage.stopped or ("" if found == verdict.upper() else found)
    return {"s": round(usage.wall_s, 2), "cpu_s": round(usage.cpu_s, 2), "mb": usage.memory_mb, "miss": miss}


class Matrix:
    """The cells of one commit and seed, including those of an earlier call."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments, self.path = arguments, FIGURES / "sizes.jsonl"
        self.common = {"commit": describe_commit(), "seed": arguments.seed}
        is_resumed = self.path.exists() and not (arguments.again or arguments.no_record)
        rows = map(json.loads, self.path.read_text().splitlines()) if is_resumed else ()
        self.cells: dict[str, Row] = {row["case"]: row for row in rows if self.common.items() <= row.items()}

    def fill_cell(self, case: Case, verdict: str, way: str, folder: Path, size: int) -> None:
        """Measure, print and store a cell, unless it exists."""
        if (name := f"{case.name}, {size}, {verdict}, {way}") in self.cells:
            return
        same = [cell for cell in [*self.cells.values()] if (cell["history"], cell["verdict"]) == (case.name, verdict)]
        if any(cell["size"] < size and cell["miss"].startswith("over") for cell in same):
            figures = {"miss": "stopped at a smaller size"}
        else:
            figures = measure_cell(case, verdict, way, folder, size)
        place = {"case": name, "history": case.name, "size": size, "verdict": verdict, "way": way}
        self.cells[name] = {**self.common, "date": time.strftime("%Y-%m-%d"), "jobs": self.arguments.jobs, **place, **figures}
        print(f"{name:72} {figures.get('s', 0):5.1f} s {figures.get('mb', 0):5} MB {figures['miss']}", flush=True)
        if not self.arguments.no_record:
            with self.path.open("a") as file:
                file.write(json.dumps(self.cells[name]) + "\n")

    def fill(self, cases: Sequence[Case], folder: Path, size: int) -> None:
        """Fill the cells of one size."""
        ways, all_cases, futures = self.arguments.ways, select_cases(()), []
        with ThreadPoolExecutor(self.arguments.jobs) as pool:
            for case, verdict in product(cases, self.arguments.verdicts):
                turn = all_cases.index(case) + VERDICTS.index(verdict) + len(str(size))
                for way in [ways[turn % len(ways)]] if self.arguments.rotate else ways:
                    futures.append(pool.submit(self.fill_cell, case, verdict, way, folder, size))
        for future in futures:
            future.result()


def select_cases(words: Sequence[str]) -> list[Case]:
    """Return the cases that the words select, or all of them."""
    cases = [(group, case) for group, list_cases in GROUPS.items() for case in list_cases()]
    exact = {*GROUPS, *(case.name for _, case in cases)}
    return [
        case
        for group, case in cases
        if not words or any(word in (group, case.name) if word in exact else word in case.name for word in words)
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*")
    parser.add_argument("--sizes", type=int, nargs="+", default=SIZES)
    parser.add_argument("--verdicts", choices=VERDICTS, nargs="+", default=VERDICTS)
    parser.add_argument("--ways", choices=WAYS, nargs="+", default=WAYS)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--jobs", type=int, default=1)
    for flag in ("--rotate", "--only-write", "--again", "--no-record"):
        parser.add_argument(flag, action="store_true")
    arguments = parser.parse_args()
    os.environ["SPLITBRAIN_KERNELS"] = "compile"  # bench/first_check.py measures checks without compiled kernels
    cases, matrix = select_cases(arguments.words), Matrix(arguments)
    for size in arguments.sizes:
        with tempfile.TemporaryDirectory() as temporary:
            folder = Path(os.environ.get("HISTORIES", temporary)) / f"sizes-{size}-{arguments.seed}"
            write_histories(cases, arguments.verdicts, folder, size, arguments.seed)
            if not arguments.only_write:
                matrix.fill(cases, folder, size)
    return 1 if any(cell["miss"] for cell in matrix.cells.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
