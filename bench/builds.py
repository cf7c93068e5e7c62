"""Runs Splitbrain's command line from the working tree or from a copy of a commit, and measures the time that it takes.

A copy is in .venv/commits/COMMIT. It has a virtual environment of its own, because Splitbrain starts some of its processes with
`python -I`, which ignores PYTHONPATH. That environment borrows the dependencies of .venv and a copy of its kernels.
"""

from __future__ import annotations

import compileall
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import sysconfig
import tempfile
import threading
import time
import tomllib
import venv
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from validation import TOP, describe_commit

COPIES = TOP / ".venv" / "commits"
PACKAGE_FOLDERS = ("splitbrain", "harness", "checkers", "nemeses", "workloads", "targets", "specs")
KERNELS = Path("harness/compiled/__pycache__/kernels")


class Stopped(Exception):
    """The measurement was interrupted, so this command's result must not be recorded."""


class Finished(NamedTuple):
    """A finished command. `cpu_s` includes its child processes, but no container."""

    code: int
    output: str
    errors: str
    wall_s: float
    cpu_s: float


class Build:
    """One version of Splitbrain: that of a git revision, or the working tree's if the revision is empty."""

    module = "splitbrain"  # the one that its commands run

    def __init__(self, revision: str) -> None:
        self.commit = _resolve_revision(revision) if revision else describe_commit()
        self.python = _ensure_copy(self.commit) if revision else Path(sys.executable)
        self._lock = threading.Lock()
        self._running: set[subprocess.Popen[bytes]] = set()
        self._is_stopped = False

    def run(self, *arguments: str, timeout_s: float) -> Finished:
        """Run a command, from any thread. At the timeout it is told to heal and exit. Raise Stopped after `stop`."""
        start = time.monotonic()
        with tempfile.TemporaryFile("w+", errors="replace") as output, tempfile.TemporaryFile("w+", errors="replace") as errors:
            child = self._start(arguments, output.fileno(), errors.fileno())
            timer = threading.Timer(timeout_s, _interrupt, [child])
            timer.start()
            _, status, usage = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
            timer.cancel()
            with self._lock:
                self._running.remove(child)
            if self._is_stopped:
                raise Stopped
            output.seek(0)
            errors.seek(0)
            return Finished(child.returncode, output.read(), errors.read(), time.monotonic() - start, usage.ru_utime + usage.ru_stime)

    def stop(self) -> None:
        """Tell the running commands to heal and exit, and start no more."""
        with self._lock:
            self._is_stopped = True
            for child in self._running:
                _interrupt(child)

    def _start(self, arguments: tuple[str, ...], output: int, errors: int) -> subprocess.Popen[bytes]:
        """Start a command in its own process group: Ctrl-C and `stop` together would be two signals, which end a run without healing."""
        command = [str(self.python), "-P", "-m", self.module, *arguments]
        with self._lock:
            if self._is_stopped:
                raise Stopped
            child = subprocess.Popen(command, cwd=TOP, stdin=subprocess.DEVNULL, stdout=output, stderr=errors, process_group=0)
            self._running.add(child)
        return child


def _interrupt(child: subprocess.Popen[bytes]) -> None:
    """Send SIGTERM. `Popen.terminate` would also collect the exit status, for which another thread waits."""
    with suppress(ProcessLookupError):
        os.kill(child.pid, signal.SIGTERM)


def _resolve_revision(revision: str) -> str:
    command = ["git", "rev-parse", "--verify", "--quiet", "--short=8", "--end-of-options", f"{revision}^{{commit}}"]
    result = subprocess.run(command, cwd=TOP, capture_output=True, text=True)
    if result.returncode:
        sys.exit(f"--commit {revision}: there is no such commit; `git log --oneline` lists them")
    return result.stdout.strip()


def _ensure_copy(commit: str) -> Path:
    """Make a copy of a commit unless there is one, and return its Python interpreter."""
    folder = COPIES / commit
    COPIES.mkdir(exist_ok=True)
    with (COPIES / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # two measurements may start at once
        if not (folder / "complete").exists():
            print(f"copying commit {commit} to {folder.relative_to(TOP)} (once)", flush=True)
            shutil.rmtree(folder, ignore_errors=True)
            _export_source(commit, folder / "source")
            _create_environment(folder / "venv", folder / "source")
            (folder / "complete").touch()
    return folder / "venv" / "bin" / "python"


def _export_source(commit: str, source: Path) -> None:
    """Write a commit's package with its bytecode, and add today's kernels. A kernel whose source differs is compiled on first use."""
    source.mkdir(parents=True)
    archive = subprocess.run(["git", "archive", commit, "pyproject.toml", *PACKAGE_FOLDERS], cwd=TOP, capture_output=True, check=True)
    subprocess.run(["tar", "-x", "-C", source], input=archive.stdout, check=True)
    compileall.compile_dir(source, quiet=2)
    if (TOP / KERNELS).is_dir():
        shutil.copytree(TOP / KERNELS, source / KERNELS)


def _create_environment(folder: Path, source: Path) -> None:
    """Create a virtual environment in which `splitbrain` is this source, and all other packages are those of the current one."""
    venv.create(folder, symlinks=True)
    current = Path(sysconfig.get_path("purelib"))
    packages = Path(sysconfig.get_path("purelib", vars={"base": str(folder)}))
    (packages / "splitbrain").symlink_to(source / "splitbrain")
    # Python does not read the .pth files of a folder that is added in this way, so the working tree stays out of reach.
    (packages / "dependencies.pth").write_text(f"{current}\n")
    _write_metadata(packages, source / "pyproject.toml")


def _write_metadata(packages: Path, pyproject: Path) -> None:
    """Register the targets, workloads and faults that the commit had."""
    project = tomllib.loads(pyproject.read_text())["project"]
    folder = packages / f"splitbrain-{project['version']}.dist-info"
    folder.mkdir()
    (folder / "METADATA").write_text(f"Metadata-Version: 2.1\nName: splitbrain\nVersion: {project['version']}\n")
    with (folder / "entry_points.txt").open("w") as file:
        for group, entries in project["entry-points"].items():
            file.write(f"[{group}]\n")
            file.writelines(f"{name} = {value}\n" for name, value in entries.items())
