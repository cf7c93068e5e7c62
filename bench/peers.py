"""Measures Splitbrain and other checkers side by side: the same histories, one tool after the other, several rounds, whole processes.

    ./dev bench peers [WORD ..] [--rounds N] [--only-write]

By default it measures all rows in 3 rounds; a WORD selects the rows whose name contains it, or a group: realistic, workloads, synthetic.
Histories are written to a temporary folder, or to $HISTORIES, where they are kept for the next call. `--only-write` measures nothing.

The other tools are executables in the folder $PEERS (default: `peers` beside this project), called as PEERS below shows. Each gets the
history in its own format, and its verdict must equal ours. If a row's tool is missing, only Splitbrain is measured. The figures are the
median wall time, and for every tool the peak of its processes' anonymous memory. They are stored in bench/figures/peers.jsonl, from which
`./dev bench page` writes their table in docs/evidence/index.md. The exit code is 1 if any verdict is wrong.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from dialects import rewrite_as_jepsen, rewrite_as_other_tool, rewrite_with_json_dumps
from peer_histories import (
    Files,
    find_etcd_logs,
    make_cas,
    make_faulty_appends,
    make_kv,
    make_objects,
    make_sessions,
    make_ten_lines,
    make_txns,
)
from process_usage import Usage, run_measured
from validation import FIGURES, TOP, describe_commit


class Peer(NamedTuple):
    """Another checker: its name in the table, and the patterns of its output for a valid and an invalid history."""

    title: str
    valid: str
    invalid: str
    limit_s: float = 60  # it is stopped then, or at PEER_LIMIT_MB, and has given no verdict


PEERS = {  # by executable; the comments show its arguments before the file
    "elle": Peer("Elle", r"valid\? true", r"valid\? false", 300),  # append | rw
    "porcupine": Peer("Porcupine", "^Ok", "^Illegal"),  # for reads and writes of integers in compact JSON
    "porcupine-cas": Peer("Porcupine", "^Ok", "^Illegal"),  # also for cas, strings and timeouts
    "porcupine-logs": Peer("Porcupine", "^Ok", "^Illegal"),  # for a folder of etcd's logs
    "awdit": Peer("AWDIT", "^Consistent", "^Inconsistent"),  # check -i LEVEL
    "fastlin": Peer("fastlin -x", "^1", "^0"),  # -x, its faster algorithms for histories without peeks
}
PEERS_FOLDER = Path(os.environ.get("PEERS", TOP.parent / "peers"))
MILLION = 1_000_000
MAX_REPEATED_S = 15  # a command that takes longer runs only once, and its memory is sampled in that run
PEER_LIMIT_MB = 12_000
RARE_STALE_SHARE = 0.00001  # used for a million transactions; not every stale read is a violation


class Row(NamedTuple):
    """One history to measure.

    make     writes it into a folder, and returns our files and the other tool's file
    options  our command-line options
    peer     the other tool
    told     the other tool's arguments
    want     our expected exit code
    """

    name: str
    make: Callable[[Path], Files]
    options: tuple[str, ...] = ()
    peer: str = ""
    told: tuple[str, ...] = ()
    want: int = 0
    to: str = ""  # if set, the history is converted to this format instead of being checked
    stored_as: str = ""  # the name of its folder, if it shares one with another row


def list_realistic_rows() -> Iterator[Row]:
    """Yield the rows of histories that are shaped like real runs under faults."""

    def both(name: str, make: Callable[..., Files], peer: str, *told: str) -> Iterator[Row]:
        yield Row(name, make, (), peer, told)
        yield Row(f"{name}, one stale read", partial(make, stale=True), (), peer, told, 1)

    for size in (100_000, MILLION):
        yield from both(f"cas-register {size}", partial(make_cas, size), "porcupine-cas")
        yield from both(f"cas-register {size}, unique values", partial(make_cas, size, unique=True), "porcupine-cas")
    for size in (10_000, MILLION):
        yield from both(f"cas-register {size}, 20 clients a key", partial(make_cas, size, clients=20), "porcupine-cas")
        yield from both(f"cas-register {size}, 20 % timeouts", partial(make_cas, size, timeouts=0.2), "porcupine-cas")
    yield Row(f"cas-register {10 * MILLION}", partial(make_cas, 10 * MILLION), (), "porcupine-cas")
    yield from both("list-append 100000 under faults", partial(make_faulty_appends, 100_000), "elle", "append")
    yield Row(f"list-append {MILLION} under faults", partial(make_faulty_appends, MILLION), (), "elle", ("append",))
    yield Row("102 logs of etcd", partial(find_etcd_logs, PEERS_FOLDER / "etcd-logs"), (), "porcupine-logs", (), 1)


def list_workload_rows() -> Iterator[Row]:
    """Yield a valid and an invalid recorded run of each shipped workload."""
    import workload_histories

    def record(name: str, which: int, folder: Path) -> Files:
        runs = folder / name, folder / f"{name}-invalid"
        if not all((run / "events.jsonl").is_file() for run in runs):
            runs = workload_histories.write_row(name, MILLION, folder)
        return [runs[which]], None

    for name in workload_histories.list_rows():
        yield Row(f"run of {name}", partial(record, name, 0), stored_as="runs")
        yield Row(f"run of {name}, invalid", partial(record, name, 1), want=1, stored_as="runs")


def list_synthetic_rows() -> Iterator[Row]:
    """Yield the rows of histories without faults, which are the best case for every tool."""
    dialects = {"by json.dumps": rewrite_with_json_dumps, "by another tool": rewrite_as_other_tool, "by Jepsen": rewrite_as_jepsen}
    for size in (1000, 3000, 10_000, 100_000, MILLION):
        yield Row(f"list-append {size}", partial(make_txns, "append", size), (), "elle", ("append",))
    yield Row(f"list-append {MILLION}, a few stale reads", partial(make_txns, "append", MILLION, stale=RARE_STALE_SHARE), want=1)
    yield Row(
        f"list-append {MILLION}, one stale read in 1000", partial(make_txns, "append", MILLION, stale=0.001), (), "elle", ("append",), 1
    )
    yield from (Row(f"list-append {MILLION}, {by}", partial(make_txns, "append", MILLION, spelled=how)) for by, how in dialects.items())
    yield Row(f"list-append {10 * MILLION}", partial(make_txns, "append", 10 * MILLION))
    yield Row("list-append 100000, converted to EDN", partial(make_txns, "append", 100_000), to="edn")
    yield Row(
        "list-append 100000, converted from Jepsen's EDN", partial(make_txns, "append", 100_000, spelled=rewrite_as_jepsen), to="jsonl"
    )
    registers = ("--as", "rw-register")
    yield Row(f"rw-register {MILLION}", partial(make_txns, "rw", MILLION), registers, "elle", ("rw",))
    yield Row(f"rw-register {MILLION}, a few stale reads", partial(make_txns, "rw", MILLION, stale=RARE_STALE_SHARE), registers, want=1)
    yield Row(
        f"rw-register {MILLION}, one stale read in 1000", partial(make_txns, "rw", MILLION, stale=0.001), registers, "elle", ("rw",), 1
    )
    register = ("--as", "register")
    for size in (1000, 10_000, 100_000, MILLION):
        yield Row(f"kv {size}", partial(make_kv, size), register, "porcupine")
    yield Row(f"kv {MILLION}, one stale read", partial(make_kv, MILLION, stale=1), register, "porcupine", (), 1)
    yield Row(f"kv {MILLION}, 1000 stale reads", partial(make_kv, MILLION, stale=1000), register, "porcupine", (), 1)
    yield from (Row(f"kv {MILLION}, {by}", partial(make_kv, MILLION, spelled=how), register) for by, how in dialects.items())
    yield Row(f"kv {10 * MILLION}", partial(make_kv, 10 * MILLION), register)
    yield Row(f"one register {MILLION}", partial(make_kv, MILLION, keys=1), register)
    yield Row(f"one register {MILLION}, 1000 stale reads", partial(make_kv, MILLION, stale=1000, keys=1), register, want=1)
    for name in ("queue", "stack", "priority-queue", "set-object"):
        yield Row(f"{name} {MILLION}", partial(make_objects, name, MILLION), ("--as", name), "fastlin", ("-x",))
        for count, label in ((1, "one conflict"), (1000, "1000 conflicts")):
            yield Row(f"{name} {MILLION}, {label}", partial(make_objects, name, MILLION, conflicts=count), ("--as", name), want=1)
    for level in ("read-committed", "read-atomic", "causal"):
        for size in (80_000, MILLION):
            yield Row(f"{level} {size}", partial(make_sessions, size), ("--consistency", level), "awdit", ("check", "-i", level))
        for count, label in ((1, "one stale read"), (1000, "1000 stale reads")):
            yield Row(f"{level} {MILLION}, {label}", partial(make_sessions, MILLION, stale=count), ("--consistency", level), want=1)
    yield Row("ten lines", make_ten_lines)


GROUPS = {"realistic": list_realistic_rows, "workloads": list_workload_rows, "synthetic": list_synthetic_rows}


def ensure_files(row: Row, folder: Path) -> Files:
    """Return our files and the other tool's file, writing them first if they do not exist."""
    name = row.name.replace(" ", "-")
    own = folder / (row.stored_as or name)
    listing = own / (f"{name}.json" if row.stored_as else "files.json")
    if not listing.is_file():
        own.mkdir(parents=True, exist_ok=True)
        ours, theirs = row.make(own)
        listing.write_text(json.dumps([[*map(str, ours)], str(theirs)]))
    ours, theirs = json.loads(listing.read_text())
    return [*map(Path, ours)], Path(theirs)


def measure_row(row: Row, rounds: int) -> dict[str, Any] | None:
    """Return the figures of a row, or None if its history is not available."""
    has_peer = bool(row.peer) and (PEERS_FOLDER / row.peer).is_file()
    with tempfile.TemporaryDirectory() as temporary:
        ours, theirs = ensure_files(row, Path(os.environ.get("HISTORIES", temporary)))
        if not ours:
            return None
        words = ["convert", str(ours[0]), f"{temporary}/converted.{row.to}"] if row.to else ["check", *row.options, *map(str, ours)]
        tools = {"": partial(run_measured, [sys.executable, "-P", "-m", "splitbrain", *words])}
        if has_peer:
            command = [str(PEERS_FOLDER / row.peer), *row.told, str(theirs)]
            tools["peer_"] = partial(run_measured, command, limit_s=PEERS[row.peer].limit_s, limit_mb=PEER_LIMIT_MB)
        size = sum(_read_through(path / "history.jsonl" if path.is_dir() else path) for path in ours)
        if has_peer and theirs.is_file():
            _read_through(theirs)
        # Sampling memory takes time, so that run counts as a round only if it is a long one.
        sampled = {tool: run(sample=True) for tool, run in tools.items()}
        timed: dict[str, list[Usage]] = {tool: [] for tool in tools}
        for _ in range(rounds):
            for tool, run in tools.items():
                timed[tool].append(sampled[tool] if sampled[tool].wall_s > MAX_REPEATED_S or sampled[tool].stopped else run())
    figures: dict[str, Any] = {"case": row.name, "mb": round(size / 1e6, 1), "rounds": rounds}
    figures["passed"] = all(run.exit_code == row.want for run in timed[""])
    for tool, runs in timed.items():
        figures[f"{tool}s"] = round(statistics.median(run.wall_s for run in runs), 3)
        figures[f"{tool}cpu_s"] = round(statistics.median(run.cpu_s for run in runs), 3)
        figures[f"{tool}own_mb"] = sampled[tool].memory_mb
    if has_peer:
        verdict = _parse_peer_verdict(PEERS[row.peer], sampled["peer_"])
        figures |= {"peer": row.peer, "peer_verdict": verdict}
        figures["passed"] &= verdict != ("valid" if row.want else "invalid")
    return figures


def _read_through(path: Path) -> int:
    """Bring a file into the page cache, and return its size."""
    with path.open("rb") as file:
        return sum(map(len, iter(partial(file.read, 1 << 20), b"")))


def _parse_peer_verdict(peer: Peer, run: Usage) -> str:
    """Return valid, invalid, or why there is no verdict. Exit codes say nothing: some tools exit with 0 whatever they find."""
    if re.search(peer.invalid, run.output, re.MULTILINE):
        return "invalid"
    return "valid" if re.search(peer.valid, run.output, re.MULTILINE) else f"none ({run.stopped or 'it failed'})"


def describe(figures: dict[str, Any]) -> str:
    """Return a row's line for the terminal."""
    line = f"{figures['case']:58} {figures['s']:6.2f} s {figures['own_mb']:5} MB"
    if "peer" in figures:
        ratio = f"{figures['peer_s'] / figures['s']:.1f}x" if "none" not in figures["peer_verdict"] else ""
        line += f"  {PEERS[figures['peer']].title} {figures['peer_s']:.2f} s {figures['peer_own_mb']} MB {figures['peer_verdict']} {ratio}"
    return line if figures["passed"] else f"{line}  WRONG verdict"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only-write", action="store_true")
    arguments = parser.parse_args()
    os.environ["SPLITBRAIN_KERNELS"] = "compile"  # bench/first_check.py measures checks without compiled kernels
    wrong, at, start = 0, describe_commit(), time.strftime("%Y-%m-%d")
    rows = [(group, row) for group, list_rows in GROUPS.items() for row in list_rows()]
    exact = {*GROUPS, *(row.name for _, row in rows)}
    for group, row in rows:
        if arguments.words and not any(word in (group, row.name) or (word not in exact and word in row.name) for word in arguments.words):
            continue
        if arguments.only_write:
            ensure_files(row, Path(os.environ["HISTORIES"]))
        elif (figures := measure_row(row, arguments.rounds)) is None:
            print(f"{row.name:58} skipped: its files are not in {PEERS_FOLDER}")
        else:
            wrong += not figures["passed"]
            print(describe(figures), flush=True)
            with (FIGURES / "peers.jsonl").open("a") as file:
                file.write(json.dumps({"commit": at, "date": start, **figures}) + "\n")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
