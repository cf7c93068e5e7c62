"""Measures the first checks after an installation, against the plain path and against compiling first.

    ./dev bench first_check [ROW ..] [--quick | --series] [--one-core] [--checkout FOLDER | --wheel FILE]

A ROW is a kind (kv, cas, list-append), a size (10000, 100000, 1000000), or both, as in "cas 100000"; by default all nine are measured,
which takes about ten minutes. Each way starts with an empty kernel cache of its own. With `--quick`, the slower of the two alternatives
is stopped once it has lost. With `--series`, only the first five checks are measured, and not the alternatives. Further checks follow
while the background compiler runs, until one uses the kernels. Histories are kept in $HISTORIES if that is set. Needs an idle machine: the
figures are wall times of whole processes.

With `--checkout`, it measures the code of another clone, and stores nothing.

With `--wheel`, it installs a release's wheel instead, and compares first checks, each with an empty cache, with later ones. They may take
1.5 times as long, and must compile nothing. Otherwise:

The exit code is 0 if every check is valid, none takes over 1.2 times the faster alternative (with `--series`, 1.5 times the first check),
and no process but the background compiler outlives its command.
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

from splitbrain.harness.check.jobs.background_compiler import LOCK_FILE

KINDS = {"kv": (make_kv, ("--as", "register")), "cas": (make_cas, ()), "list-append": (partial(make_txns, "append"), ())}
SIZES = (10_000, 100_000, MILLION)
MAX_RATIO, MAX_WHEEL_RATIO, MAX_SERIES_RATIO = 1.2, 1.5, 1.5
MAX_REPEATED_S, ROUNDS = 3.0, 5  # shorter times are medians
FIRST_CHECKS = 5


def time_check(arguments: list[str], mode: str, cache: Path, limit_s: float = math.inf, site: Path | None = None) -> float:
    """Return the seconds that a check takes, or infinity if it exceeds the limit."""
    return run_check(arguments, mode, cache, limit_s, site)[0]


def run_check(arguments: list[str], mode: str, cache: Path, limit_s: float = math.inf, site: Path | None = None) -> tuple[float, str]:
    """Return the seconds that a check takes, as `time_check` does, and its output. Exit if it is not valid or leaves a process."""
    env = os.environ | {"SPLITBRAIN_KERNELS": mode, "SPLITBRAIN_KERNEL_CACHE": str(cache)} | ({"PYTHONPATH": str(site)} if site else {})
    command, start = [sys.executable, "-P", "-m", "splitbrain", "check", *arguments], time.perf_counter()
    with subprocess.Popen(command, env=env, cwd=TOP, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True) as check:
        try:
            output, _ = check.communicate(timeout=limit_s if limit_s < math.inf else None)
        except subprocess.TimeoutExpired:
            return math.inf, ""
        finally:
            seconds = time.perf_counter() - start
            check.kill()
    if check.returncode == 2 and mode == "plain":  # beyond the budget, so no alternative
        return math.inf, ""
    if check.returncode:
        sys.exit(f"exit code {check.returncode} with SPLITBRAIN_KERNELS={mode}:\n{output.decode()}")
    if left := list(find_running(check.pid)):
        sys.exit(f"processes {left} outlived the command")
    return seconds, output.decode()


def find_running(session: int) -> Iterator[int]:
    """Yield the processes of a session that still have memory."""
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rpartition(")")[2].split()
        except OSError:
            continue
        if int(fields[3]) == session and int(fields[20]):
            yield int(path.parent.name)


def is_compiling(cache: Path) -> bool:
    """Return whether the cache's background compiler runs. It leads a session of its own."""
    lock = cache / LOCK_FILE
    return lock.is_file() and any(any(find_running(int(pid))) for pid in lock.read_text().split())


def stop_compiler(cache: Path) -> None:
    """End the cache's background compiler, which would disturb the next measurement."""
    lock = cache / LOCK_FILE
    pids = lock.read_text().split() if lock.is_file() else []
    lock.unlink(missing_ok=True)
    while any(any(find_running(int(pid))) for pid in pids):
        time.sleep(0.05)


def time_first_check(arguments: list[str], mode: str, cache: Path) -> float:
    """Return the seconds that a check takes, and leave no compiler."""
    try:
        return time_check(arguments, mode, cache)
    finally:
        stop_compiler(cache)


def measure_series(arguments: list[str], cache: Path, site: Path | None = None) -> dict[str, Any]:
    """Return the times of checks that follow each other without a pause, and when the first one that found its kernels began."""
    times, fast_after_s = list[float](), None
    try:
        while len(times) < FIRST_CHECKS or (fast_after_s is None and is_compiling(cache)):
            kernels_before = set(cache.glob("*.kernel"))
            seconds, output = run_check([*arguments, "--details"], "auto", cache, site=site)
            # A check that compiled also reports the fast path. Only a background compiler adds kernels that the check did not wait for.
            has_compiled = set(cache.glob("*.kernel")) != kernels_before and not is_compiling(cache)
            if fast_after_s is None and "fast path:" in output and not has_compiled:
                fast_after_s = round(sum(times), 1)
            times.append(seconds)
    finally:
        stop_compiler(cache)
    return {"checks_s": [round(seconds, 2) for seconds in times], "fast_after_s": fast_after_s}


def measure_series_only(arguments: list[str], folder: Path, checkout: Path | None) -> dict[str, Any]:
    """Return the figures of a series, without the alternatives."""
    # pip compiles the bytecode when it installs. Without that, the first check would include it.
    subprocess.run([sys.executable, "-m", "compileall", "-qq", "harness", "checkers"], cwd=checkout or TOP, check=False)
    figures = measure_series(arguments, folder / "auto", checkout)
    return figures | {"passed": max(figures["checks_s"]) <= MAX_SERIES_RATIO * figures["checks_s"][0]}


def measure_row(arguments: list[str], compiling_wins: bool, quick: bool, folder: Path) -> dict[str, Any]:
    """Return the figures of one history. `compiling_wins` is a guess, which only decides what is measured first."""
    ways: dict[str, float] = {}
    for mode in ("compile", "plain") if compiling_wins else ("plain", "compile"):
        ways[mode] = time_check(arguments, mode, folder / mode, min(ways.values(), default=math.inf) if quick else math.inf)
    series = measure_series(arguments, folder / "auto")
    checks = series["checks_s"]
    if ways["plain"] < MAX_REPEATED_S:
        pairs = [[time_first_check(arguments, mode, folder / f"{mode}-{n}") for mode in ("plain", "auto")] for n in range(ROUNDS)]
        ways["plain"], checks[0] = (statistics.median(times) for times in zip(*pairs, strict=True))
    ratio = max(checks) / min(ways.values())
    figures = {f"{mode}_s": round(seconds, 2) if seconds < math.inf else None for mode, seconds in sorted(ways.items(), reverse=True)}
    return (
        figures | series | {"checks_s": [round(seconds, 2) for seconds in checks], "ratio": round(ratio, 2), "passed": ratio <= MAX_RATIO}
    )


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
    parser.add_argument("--series", action="store_true", help="measure only the first checks, and not the alternatives")
    parser.add_argument("--checkout", type=Path, help="like --series, but measure the code of this clone, and store nothing")
    parser.add_argument("--one-core", action="store_true", help="use only one core")
    parser.add_argument("--wheel", type=Path, help="measure this wheel of a release, and store nothing")
    options = parser.parse_args()
    if unknown := set(options.rows) - {word for name in rows for word in (name, *name.split())}:
        parser.error(f"there is no row {min(unknown)!r}; there are: {', '.join(rows)}")
    checkout = options.checkout.absolute() if options.checkout else None
    if checkout and not (checkout / "splitbrain" / "__main__.py").is_file():
        parser.error(f"{checkout} is no clone of Splitbrain")
    if options.one_core:
        os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # pip compiles the bytecode when it installs
    failed, commit = False, describe_commit(checkout or TOP)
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
            if options.series or checkout:
                figures = measure_series_only([*check_options, *map(str, files)], Path(folder), checkout)
            else:
                figures = measure_row([*check_options, *map(str, files)], size >= MILLION, options.quick, Path(folder))
        row = {"commit": commit, "case": name + (", one core" if options.one_core else ""), **figures}
        print(json.dumps(row), flush=True)
        if not checkout:
            with (FIGURES / "first_check.jsonl").open("a") as file:
                file.write(json.dumps(row) + "\n")
        failed |= not figures["passed"]
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
