"""Measures the first checks after an installation, against the plain path and against compiling first.

    ./dev bench first_check [ROW ..] [--quick] [--one-core] [--wheel FILE]

A ROW is a kind (kv, cas, list-append), a size (10000, 100000, 1000000), or both, as in "cas 100000"; by default all nine are measured,
which takes about ten minutes. Each way starts with an empty kernel cache of its own. With `--quick`, the slower of the two alternatives
is stopped once it has lost. Histories are kept in $HISTORIES if that is set. Needs an idle machine: the figures are wall times of whole
processes.

With `--wheel`, it installs a release's wheel instead, and compares first checks, each with an empty cache, with later ones. They may take
1.5 times as long, and must compile nothing. Otherwise:

The exit code is 0 if every check is valid, no first check takes over 1.2 times the faster alternative, and no process outlives its command.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

from peer_histories import make_cas, make_kv, make_txns
from peers import MILLION, Row, ensure_files
from validation import FIGURES, TOP, describe_commit

KINDS = {"kv": (make_kv, ("--as", "register")), "cas": (make_cas, ()), "list-append": (partial(make_txns, "append"), ())}
SIZES = (10_000, 100_000, MILLION)
MAX_RATIO, MAX_WHEEL_RATIO = 1.2, 1.5
MAX_REPEATED_S, ROUNDS = 3.0, 5  # shorter times are medians
MIN_CHECKS, MAX_CHECKS = 3, 15


def time_check(arguments: list[str], mode: str, cache: Path, limit_s: float = math.inf, site: Path | None = None) -> float:
    """Return the seconds that a check takes, or infinity if it exceeds the limit. Exit if it is not valid or leaves a process."""
    env = os.environ | {"SPLITBRAIN_KERNELS": mode, "SPLITBRAIN_KERNEL_CACHE": str(cache)} | ({"PYTHONPATH": str(site)} if site else {})
    command, start = [sys.executable, "-P", "-m", "splitbrain", "check", *arguments], time.perf_counter()
    with subprocess.Popen(command, env=env, cwd=TOP, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True) as check:
        try:
            output, _ = check.communicate(timeout=limit_s if limit_s < math.inf else None)
        except subprocess.TimeoutExpired:
            return math.inf
        finally:
            seconds = time.perf_counter() - start
            check.kill()
    if check.returncode == 2 and mode == "plain":  # beyond the budget, so no alternative
        return math.inf
    if check.returncode:
        sys.exit(f"exit code {check.returncode} with SPLITBRAIN_KERNELS={mode}:\n{output.decode()}")
    if left := list(find_running(check.pid)):
        sys.exit(f"processes {left} outlived the command")
    return seconds


def find_running(session: int) -> Iterator[int]:
    """Yield the processes of a session that still have memory."""
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rpartition(")")[2].split()
        except OSError:
            continue
        if int(fields[3]) == session and int(fields[20]):
            yield int(path.parent.name)


def time_checks(arguments: list[str], cache: Path) -> list[float]:
    """Return the times of a series of checks, until one neither adds a kernel nor records that it lacked one."""
    times, before = list[float](), None
    while len(times) < MAX_CHECKS:
        times.append(time_check(arguments, "auto", cache))
        after = {path.name: path.stat().st_size for path in cache.glob("*")}
        if after == before and len(times) >= MIN_CHECKS:
            break
        before = after
    return times


def measure_row(arguments: list[str], compiling_wins: bool, quick: bool, folder: Path) -> dict[str, Any]:
    """Return the figures of one history. `compiling_wins` is a guess, which only decides what is measured first."""
    ways: dict[str, float] = {}
    for mode in ("compile", "plain") if compiling_wins else ("plain", "compile"):
        ways[mode] = time_check(arguments, mode, folder / mode, min(ways.values(), default=math.inf) if quick else math.inf)
    checks = time_checks(arguments, folder / "auto")
    if ways["plain"] < MAX_REPEATED_S:
        pairs = [[time_check(arguments, mode, folder / f"{mode}-{n}") for mode in ("plain", "auto")] for n in range(ROUNDS)]
        ways["plain"], checks[0] = (statistics.median(times) for times in zip(*pairs, strict=True))
    ratio = checks[0] / min(ways.values())
    figures = {f"{mode}_s": round(seconds, 2) if seconds < math.inf else None for mode, seconds in sorted(ways.items(), reverse=True)}
    return figures | {"checks_s": [round(seconds, 2) for seconds in checks], "ratio": round(ratio, 2), "passed": ratio <= MAX_RATIO}


def measure_wheel(arguments: list[str], wheel: Path, folder: Path) -> dict[str, Any]:
    """Return the figures of one history, for a wheel with kernels. Each round installs it anew."""
    pairs, native = [], []
    for number in range(ROUNDS):
        site, cache = folder / f"site-{number}", folder / f"cache-{number}"
        subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--no-deps", "--target", site, wheel], check=True)
        pairs.append([time_check(arguments, "auto", cache, site=site) for _ in range(2)])
        native.append(time_check(arguments, "compile", TOP / "harness/compiled/__pycache__/kernels"))
    first_s, later_s = (statistics.median(times) for times in zip(*pairs, strict=True))
    compiled = [path.name for path in folder.glob("cache-*/splitbrain.*")]
    figures = {"first_s": first_s, "later_s": later_s, "this_checkout_s": statistics.median(native), "ratio": first_s / later_s}
    return {name: round(value, 2) for name, value in figures.items()} | {"passed": not compiled and figures["ratio"] <= MAX_WHEEL_RATIO}


def main() -> int:
    """Print the figures of each row as JSON, and store them in bench/figures/first_check.jsonl."""
    rows = {f"{kind} {size}": (kind, size) for kind in KINDS for size in SIZES}
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("rows", nargs="*", metavar="ROW", help="a kind, a size, or both")
    parser.add_argument("--quick", action="store_true", help="stop the slower alternative once it has lost")
    parser.add_argument("--one-core", action="store_true", help="use only one core")
    parser.add_argument("--wheel", type=Path, help="measure this wheel of a release, and store nothing")
    options = parser.parse_args()
    if unknown := set(options.rows) - {word for name in rows for word in (name, *name.split())}:
        parser.error(f"there is no row {min(unknown)!r}; there are: {', '.join(rows)}")
    if options.one_core:
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # pip compiles the bytecode when it installs
    failed, commit = False, describe_commit()
    for name, (kind, size) in rows.items():
        if options.rows and not {name, *name.split()} & set(options.rows):
            continue
        make, check_options = KINDS[kind]
        with tempfile.TemporaryDirectory() as folder:
            files, _ = ensure_files(Row(f"first check {name}", partial(make, size)), Path(os.environ.get("HISTORIES", folder)))
            if options.wheel:
                figures = measure_wheel([*check_options, *map(str, files)], options.wheel, Path(folder))
                print(json.dumps({"case": name, **figures}), flush=True)
                failed |= not figures["passed"]
                continue
            figures = measure_row([*check_options, *map(str, files)], size >= MILLION, options.quick, Path(folder))
        row = {"case": name + (", one core" if options.one_core else ""), **figures}
        print(json.dumps(row), flush=True)
        with (FIGURES / "first_check.jsonl").open("a") as file:
            file.write(json.dumps({"commit": commit, **row}) + "\n")
        failed |= not figures["passed"]
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
