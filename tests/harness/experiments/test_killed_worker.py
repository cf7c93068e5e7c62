"""A series on two Dask workers with separate folders loses no run if one worker is killed."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from tests.harness.long_runs import LONG_RUNS
from tests.harness.runs import splitbrain, wait_until_false

pytestmark = LONG_RUNS

WEAK_QUORUMS = "quorum_store --workload register -o mode=lww -o r=1 -o w=1 --nemesis partition"
FINDING = f"""
[stale]
about = "reads of one replica are stale"
risky = "run {WEAK_QUORUMS} --healthy 1 --time-limit 3"
safe = "run quorum_store --workload register -o mode=abd --nemesis partition --healthy 1 --time-limit 3"
finds = ["nonlinearizable"]
"""
WAIT_S = 120
DASHBOARD = ("--dashboard-address", "127.0.0.1:0")  # otherwise Dask serves HTTP on all interfaces, regardless of --host


def wait_for(condition, problem):
    assert wait_until_false(lambda: not condition(), WAIT_S), problem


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


@pytest.fixture
def place():
    with tempfile.TemporaryDirectory(prefix="sb-") as folder:  # short, since the workers create sockets below it
        yield Path(folder)


def run_and_kill_worker(place, line, rows_pattern, tls):
    """Run a series, and kill a worker once its first run has a history. Return the exit code and the series' rows."""
    store = place / "store"
    with start_dask(place, tls) as (address, processes), ThreadPoolExecutor(1) as pool:
        series = pool.submit(splitbrain, *line.split(), "--scheduler", address, "--store", store, env=tls, timeout=600)
        wait_for(lambda: any(place.glob("a/*/store/*/history.jsonl")), "no run on the first worker")
        sockets = [connection for process in processes for connection in process.net_connections()]
        assert {connection.laddr.ip for connection in sockets if connection.status == "LISTEN"} == {"127.0.0.1"}
        orphans = processes[1].children()
        assert orphans
        processes[1].kill()
        code = series.result().returncode
        _, alive = psutil.wait_procs(orphans, WAIT_S)
        assert not alive
    rows = [json.loads(text) for path in store.glob(rows_pattern) for text in path.read_text().splitlines()]
    kept = [row["run"] for row in rows if row.get("run")]
    assert kept
    for run in kept:
        assert any(store.glob(f"**/{run}/history.jsonl"))
    return code, rows


@pytest.mark.parametrize("protocol", ["tcp", "tls"])
def test_track_has_both_runs(place, protocol):
    (place / "quorum_store.toml").write_text(FINDING)
    tls = create_tls_settings(place) if protocol == "tls" else {}
    code, rows = run_and_kill_worker(place, f"track --findings {place} --repeat 1", "track.jsonl", tls)
    assert (code, len(rows)) == (0, 2)


def test_matrix_has_both_runs(place):
    code, rows = run_and_kill_worker(place, "matrix quorum_store --pattern durability --sides off,near", "matrix*.jsonl", {})
    assert (code, len(rows)) == (0, 2)


def test_search_has_no_gap_in_its_runs(place):
    code, rows = run_and_kill_worker(place, f"search {WEAK_QUORUMS} --time-limit 3 --for 40s --no-shrink", "search-*/runs.jsonl", {})
    assert code == 1
    assert len(rows) >= 3
    assert sorted(row["number"] for row in rows) == list(range(1, len(rows) + 1))
