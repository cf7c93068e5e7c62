"""Executes runs on the workers of a Dask cluster, each with its own Docker or local cluster.

Hundreds of runs take hours on one machine, and runs that share a machine disturb each other. Dask reassigns the run of a worker that dies.
The files that a run needs (`parcel.py`) are sent with it, and its folder is copied back into the local store. Anyone who
can reach a scheduler can run code on its workers.
"""

from __future__ import annotations

import contextlib
import io
import ipaddress
import os
import shutil
import sys
import tarfile
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.core.errors import EXIT_INTERRUPTED, EXIT_UNKNOWN, SetupError, UsageError
from splitbrain.harness.core.util.command_record import get_temporary_prefix
from splitbrain.harness.core.util.formatting import escape_line, format_count
from splitbrain.harness.core.util.install import install_hint
from splitbrain.harness.core.util.private_folders import create_in_store
from splitbrain.harness.experiments import batch
from splitbrain.harness.experiments.batch import ChildResult
from splitbrain.harness.experiments.parcel import Parcel
from splitbrain.harness.store.provenance import adopt_run

CONNECT_S = 10
POLL_INTERVAL_S = 0.5
# without --host both listen on all interfaces, and without --dashboard-address they serve HTTP there
SCHEDULER_COMMAND = "dask scheduler --host 127.0.0.1 --dashboard-address 127.0.0.1:8787"
WORKER_COMMAND = "dask worker --nthreads 1 --host 127.0.0.1 --dashboard-address 127.0.0.1:0"


class WorkerResult(NamedTuple):
    """A worker's result for one run. `folder` is the run folder as a gzipped tar archive."""

    exit_code: int
    results: dict[str, Any]
    says: str
    folder: bytes


@contextlib.contextmanager
def use_scheduler(address: str, follow: bool = True) -> Iterator[int]:
    """Execute runs on this scheduler's workers while the context is active, and yield how many can run at once.

    With `follow`, the number of parallel runs follows the workers as they come and go (`batch.count_parallel_runs`).

    Without an address, yield 0 and execute runs on this machine. Raise UsageError if Dask is missing, the cluster is unreachable, or its
    workers lack Splitbrain.
    """
    if not address:
        yield 0
        return
    try:
        from distributed import Client
    except ImportError as error:
        raise UsageError("--scheduler needs Dask", way_out=install_hint("distributed")) from error
    if is_exposed(address):
        print(
            f"warning: {address} has no TLS: anyone who can reach it can run code on its workers (docs/guides/search.md)", file=sys.stderr
        )
    try:
        client = Client(address, timeout=CONNECT_S, set_as_default=False)  # TLS is set up by Dask's own configuration
    except (OSError, ValueError, TypeError, RuntimeError) as error:
        way_out = "give Dask its certificates: docs/guides/search.md" if address.startswith("tls:") else SCHEDULER_COMMAND
        raise UsageError(f"no Dask scheduler answers at {address}: {error}", way_out=way_out) from error
    with client:
        try:
            client.wait_for_workers(1, timeout=CONNECT_S)  # they may have been started just now
        except TimeoutError as error:
            raise UsageError(f"the scheduler at {address} has no workers", way_out=f"{WORKER_COMMAND} {address}") from error
        try:
            client.run(_check_installed)
        except Exception as error:  # raised on a worker, or while decoding its answer
            message = f"Splitbrain is not installed on a worker: {type(error).__name__}: {error}"
            raise UsageError(message, way_out="install Splitbrain on each, in the Python that runs `dask worker`") from error
        workers = _Workers(client, address)
        with batch.use_runner(workers.run, workers.count_slots if follow else int):
            yield workers.count_slots()


def is_exposed(address: str) -> bool:
    """Return whether a scheduler at this address is reached over a network without TLS."""
    scheme, _, rest = address.rpartition("://")
    host = rest.rpartition(":")[0].strip("[]") or rest
    with contextlib.suppress(ValueError):
        if ipaddress.ip_address(host).is_loopback:
            return False
    return scheme not in ("tls", "wss") and host != "localhost"


class _Workers:
    """Submits runs to a remote Dask cluster. Usable from any thread."""

    def __init__(self, client: Any, address: str) -> None:
        self.client, self.address, self.has_no_workers = client, address, False
        self.threads: dict[str, int] = {}  # by worker, when they were last counted
        self.lock = threading.RLock()
        self.warned: set[str] = set()

    def count_slots(self) -> int:
        """Return how many runs the workers can execute at once. Say so whenever workers have joined or left."""
        with self.lock:
            try:
                threads = dict(self.client.nthreads())
            except Exception:  # the scheduler is lost, which the runs report
                threads = self.threads
            gone = self.threads.keys() - threads.keys()
            if threads and threads != self.threads:
                left = f"{format_count(len(gone), 'worker')} left, and unfinished runs are repeated; " if gone else ""
                usable = f"{format_count(len(threads), 'worker')}, for {format_count(sum(threads.values()), 'run')} at once"
                print(f"{left}using {usable}", file=sys.stderr, flush=True)
            self.threads = threads
            return sum(threads.values())

    def _warn(self, text: str) -> None:
        with self.lock:
            if text not in self.warned:
                self.warned.add(text)
                print(escape_line(f"warning: {text}"), file=sys.stderr, flush=True)

    def run(self, arguments: Sequence[str], limit_s: float) -> ChildResult:
        """Execute one run. Raise SetupError if the scheduler is gone or a worker cannot execute runs."""
        from distributed.scheduler import KilledWorker

        local_names: dict[str, str] = {}
        with self.lock:  # this may load the user's code
            files, remote_arguments, store = _pack_arguments(arguments, local_names, self._warn)
        try:
            worker_result = self._wait(self.client.submit(run_on_worker, remote_arguments, files, limit_s, pure=False))
        except KilledWorker as error:
            return ChildResult(EXIT_UNKNOWN, {}, f"the workers that began this run died: {error}")
        except Exception as error:  # raised on a worker, or by Dask when the scheduler is lost
            first = str(error).partition("\n")[0]
            message = f"a run did not come back from the cluster at {self.address}: {type(error).__name__}: {first}"
            raise SetupError(message, way_out="check its scheduler and workers, then run the same command to resume") from error
        if worker_result is None:
            return ChildResult(EXIT_INTERRUPTED, {}, "interrupted; runs that have started on workers will finish there")
        result = _unpack_result(worker_result, store)
        if worker_result.folder and result.folder is not None:  # mark it as the user's own run, although it ran elsewhere
            adopt_run(result.folder, local_names)
        return result

    def _wait(self, future: Any) -> WorkerResult | None:
        """Wait for a run's result. Return None if the series is stopped first."""
        while not batch.is_stopping():
            try:
                return WorkerResult(*future.result(timeout=POLL_INTERVAL_S))
            except TimeoutError:
                had_no_workers, self.has_no_workers = self.has_no_workers, not self.client.nthreads()
                if self.has_no_workers and not had_no_workers:
                    print(f"no worker is left: waiting for `{WORKER_COMMAND} {self.address}`, or Ctrl-C", file=sys.stderr, flush=True)
        future.cancel()
        return None


def _check_installed() -> str:
    """Return this module's name. Calling it on a worker fails if Splitbrain is not installed there."""
    return __name__


def _pack_arguments(
    arguments: Sequence[str], local_names: dict[str, str] | None = None, warn: Callable[[str], None] = print
) -> tuple[dict[str, bytes], list[str], Path]:
    """Return the files to send, the arguments with remote file names, and the local store. Add each name's local form to `local_names`."""
    parcel = Parcel(arguments, warn)
    if local_names is not None:
        local_names.update(parcel.local_names)
    return parcel.files, parcel.arguments, parcel.store


def run_on_worker(arguments: Sequence[str], files: Mapping[str, bytes], limit_s: float) -> tuple[int, dict[str, Any], str, bytes]:
    """Execute one run on a worker, in a temporary folder. Return the fields of a `WorkerResult`."""
    with tempfile.TemporaryDirectory(prefix=get_temporary_prefix()) as work_folder:
        for name, data in files.items():
            (Path(work_folder) / name).parent.mkdir(exist_ok=True, parents=True)
            (Path(work_folder) / name).write_bytes(data)
            (Path(work_folder) / name).chmod(0o755)  # any file of a recipe may be a program
        result = batch.run_arguments(arguments, limit_s, cwd=work_folder)
        packed = io.BytesIO()
        # The folder of a run without results goes back too, since it has the logs that say why.
        folder = result.folder or next((path for path in Path(work_folder).glob("store/*/") if not path.is_symlink()), None)
        if folder is not None:
            with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=1) as tar:
                tar.add(Path(work_folder) / folder, arcname=folder.name)
        return result.exit_code, result.results, result.says, packed.getvalue()


def _extract(tar: tarfile.TarFile, store: Path, name: str) -> None:
    """Extract only the regular files and folders under `name`. tarfile's own filter does not exist before Python 3.11.4."""
    for member in tar:
        parts = PurePosixPath(member.name).parts
        if parts[:1] != (name,) or ".." in parts:
            raise SetupError(f"the run {name} came back with a file outside its folder, {member.name!r}", way_out="check that worker")
        create_in_store(store / name)
        path = store.joinpath(*parts)
        if member.isdir():
            path.mkdir(parents=True, exist_ok=True)
        elif member.isfile() and (content := tar.extractfile(member)) is not None:
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("wb") as file:
                shutil.copyfileobj(content, file)
            path.chmod(member.mode & 0o755 | 0o600)
            os.utime(path, (member.mtime, member.mtime))


def _unpack_result(worker_result: WorkerResult, store: Path) -> ChildResult:
    """Extract the run's folder into the local store and return its result."""
    exit_code, results, says, archive = worker_result
    if not archive:
        return ChildResult(exit_code, results, says)
    try:
        with tarfile.open(fileobj=io.BytesIO(archive), mode="r:gz") as tar:
            name = Path(results["path"] if results else next(iter(tar.getnames()), "")).name
            _extract(tar, store, name)
    except (OSError, tarfile.TarError) as error:
        raise SetupError(f"a run came back, and {store} cannot be written: {error}", way_out="free some space") from error
    if results:
        results = {**results, "path": os.path.join(store, name)}
        (store / name / "results.json").write_bytes(msgspec.json.encode(results) + b"\n")
    return ChildResult(exit_code, results, says.replace(f"store/{name}", str(store / name)))
