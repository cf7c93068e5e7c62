"""Runs series on a Dask cluster of two loopback workers with separate folders, and kills one worker during a run. No run may be missing.

./dev prove machines [track|matrix|search|track-with-tls]...
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import psutil
from validation import Validation, run_splitbrain, select_cases

WEAK_QUORUMS = "quorum_store --workload register -o mode=lww -o r=1 -o w=1 --nemesis partition"
FINDING = f"""
[stale]
about = "reads of one replica are stale"
risky = "run {WEAK_QUORUMS} --healthy 1 --time-limit 3"
safe = "run quorum_store --workload register -o mode=abd --nemesis partition --healthy 1 --time-limit 3"
finds = ["nonlinearizable"]
"""
SERIES = {  # name -> command, file of figures, expected number of runs (for a search: the minimum, numbered without gaps)
    "track": ("track --findings . --repeat 1", "track.jsonl", 2),
    "matrix": ("matrix quorum_store --pattern durability --sides off,near", "matrix*.jsonl", 2),
    "search": (f"search {WEAK_QUORUMS} --time-limit 3 --for 40s --no-shrink", "search-*/runs.jsonl", 3),
    "track-with-tls": ("track --findings . --repeat 1", "track.jsonl", 2),
}
WAIT_S = 120
DASHBOARD = ("--dashboard-address", "127.0.0.1:0")  # otherwise Dask serves HTTP on all interfaces, regardless of --host


def wait_for(done: Callable[[], Any], what: str) -> None:
    """Wait until `done()` is true. Raise TimeoutError after WAIT_S."""
    until = time.monotonic() + WAIT_S
    while not done():
        if time.monotonic() > until:
            raise TimeoutError(f"{what} within {WAIT_S} s")
        time.sleep(0.1)


def create_tls_settings(place: Path) -> dict[str, str]:
    """Create one certificate that all sides present and require, and return Dask's TLS settings for it."""
    key, certificate = str(place / "key.pem"), str(place / "certificate.pem")
    making = "openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=splitbrain"
    subprocess.run([*making.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    settings = {"TLS__CA_FILE": certificate, "REQUIRE_ENCRYPTION": "True"}
    for side in ("SCHEDULER", "WORKER", "CLIENT"):
        settings |= {f"TLS__{side}__CERT": certificate, f"TLS__{side}__KEY": key}
    return {f"DASK_DISTRIBUTED__COMM__{name}": value for name, value in settings.items()}


@contextlib.contextmanager
def start_dask(place: Path, tls: dict[str, str]) -> Iterator[tuple[str, list[psutil.Popen]]]:
    """Start a scheduler and two workers. Yield the scheduler's address and the three processes."""
    processes: list[psutil.Popen] = []

    def start(name: str, *words: str) -> None:
        (place / name).mkdir()
        env = {**os.environ, **tls, "TMPDIR": str(place / name)}
        with (place / f"{name}.log").open("w") as log:
            processes.append(psutil.Popen([sys.executable, "-m", "dask", *words], cwd=place / name, env=env, stdout=log, stderr=log))

    scheduler_file = place / "scheduler.json"
    try:
        where = ["--host", "127.0.0.1", "--port", "0", "--protocol", "tls" if tls else "tcp", *DASHBOARD]
        start("scheduler", "scheduler", *where, "--scheduler-file", str(scheduler_file))
        wait_for(lambda: scheduler_file.exists() and scheduler_file.read_text().endswith("}"), "no scheduler")
        address = json.loads(scheduler_file.read_text())["address"]
        for name in ("a", "b"):
            start(name, "worker", address, "--nthreads", "1", "--no-nanny", "--host", "127.0.0.1", *DASHBOARD)
        wait_for(lambda: all("Registered to" in (place / f"{name}.log").read_text() for name in "ab"), "no workers")
        yield address, processes
    finally:
        for process in processes:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()
            process.wait()


def run_series(name: str) -> dict[str, Any]:
    """Run one series, and kill a worker as soon as its first run has a history."""
    line, figures, runs = SERIES[name]
    with tempfile.TemporaryDirectory(prefix="sb-") as scratch:
        place, store = Path(scratch), Path(scratch) / "store"
        (place / "quorum_store.toml").write_text(FINDING)
        tls = create_tls_settings(place) if name.endswith("tls") else {}
        with start_dask(place, tls) as (address, processes), ThreadPoolExecutor(1) as pool:
            words = [scratch if word == "." else word for word in line.split()]
            running = pool.submit(run_splitbrain, *words, "--scheduler", address, "--store", str(store), env=tls)
            wait_for(lambda: running.done() or any((place / "a").glob("*/store/*/history.jsonl")), "no run on the first worker")
            listening = {each.laddr.ip for process in processes for each in process.net_connections() if each.status == "LISTEN"}
            orphans = processes[1].children()
            processes[1].kill()
            code, output, _ = running.result()
            left = psutil.wait_procs(orphans, WAIT_S)[1]
        print(output, flush=True)
        rows = [json.loads(text) for path in store.glob(figures) for text in path.read_text().splitlines()]
        returned = sum(any(store.glob(f"**/{row['run']}/history.jsonl")) for row in rows if row.get("run"))
        numbers = sorted(row["number"] for row in rows if "number" in row)
        complete = len(rows) >= runs and numbers == list(range(1, len(rows) + 1)) if name == "search" else len(rows) == runs
    all_returned = 0 < returned == sum(bool(row.get("run")) for row in rows)
    passed = code == (name == "search") and complete and all_returned and bool(orphans) and not left and listening == {"127.0.0.1"}
    summary = {"exit": code, "runs": len(rows), "folders_back": returned, "runs_of_the_killed": len(orphans), "left": len(left)}
    return {"passed": passed, **summary, "protocol": address.partition(":")[0], "listening": sorted(listening)}


def main() -> int:
    """Run the series that the command line names, or all of them."""
    validation = Validation("machines")
    for name in select_cases(SERIES):
        validation.run_case(name, partial(run_series, name))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
