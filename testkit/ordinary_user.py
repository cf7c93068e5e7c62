"""Runs Splitbrain as most people do: without root, in the group of the Docker socket, and on the newest Python.

Tests use the fixture `ordinary_user`. Python and a copy of this checkout are installed in a temporary folder, since the checkout and its
Python may be readable only by root. Only the started process gets the user and the group; no account or permission of the machine changes.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testkit.programs import require_program

TOP = Path(__file__).resolve().parents[1]
NEWEST_PYTHON = "3.15"  # raise it once conda-forge has the next one, and numba has wheels for it
NOBODY_ID = 65534
INHERITED_VARIABLES = ("DOCKER_HOST", "SPLITBRAIN_SLOWDOWN")
PYTHON_ERROR = re.compile(r"Traceback \(most recent call last\)|Exception ignored")


class PrintedTraceback(AssertionError):
    """A command printed a traceback or an ignored exception. A slow machine is no excuse, so CI does not retry the test."""


@dataclass(frozen=True)
class OrdinaryUser:
    prefix: Path  # of Python and the installed packages
    checkout: Path  # a copy that the user can read, with examples/
    home: Path  # the user can write here; commands start here

    def build_options(self, env: Mapping[str, str] | None = None) -> dict[str, Any]:
        """Return the arguments with which `subprocess` starts a process as this user. `env` adds environment variables."""
        environment = {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ}
        environment |= {
            "PATH": f"{self.prefix}/bin:/usr/local/bin:/usr/bin:/bin",
            "HOME": str(self.home),
            "LANG": "C.UTF-8",
            "PYTHONPYCACHEPREFIX": str(self.home / ".bytecode"),  # the installation is read-only
            "SPLITBRAIN_KERNELS": "foreground",  # a background compiler would outlive the test
            **(env or {}),
        }
        options: dict[str, Any] = {"cwd": self.home, "env": environment, "stdin": subprocess.DEVNULL}
        if os.geteuid() == 0:
            options |= {"user": NOBODY_ID, "group": NOBODY_ID, "extra_groups": list_socket_groups(environment)}
        return options

    def run(self, *command: object, env: Mapping[str, str] | None = None, timeout: float = 300) -> subprocess.CompletedProcess[str]:
        """Run a command, such as `splitbrain` or `python`. Fail if it prints a traceback or an ignored exception."""
        words = [str(word) for word in command]
        done = subprocess.run(words, capture_output=True, text=True, timeout=timeout, **self.build_options(env))
        output = done.stderr + done.stdout
        if PYTHON_ERROR.search(output):
            raise PrintedTraceback(f"`{' '.join(words)}` printed a Python error:\n{output}")
        return done


def list_socket_groups(environment: Mapping[str, str]) -> list[int]:
    """Return the group of the Engine's socket, or none if the Engine is reached in another way."""
    socket = Path(environment.get("DOCKER_HOST", "/var/run/docker.sock").removeprefix("unix://"))
    return [socket.stat().st_gid] if socket.is_socket() else []


def run_step(*command: object, cwd: Path) -> str:
    done = subprocess.run([str(word) for word in command], cwd=cwd, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def copy_checkout(copy: Path) -> None:
    """Copy the files that git does not ignore, with their uncommitted changes."""
    for name in run_step("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=TOP).split("\0"):
        if name and os.path.lexists(TOP / name):
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(TOP / name, copy / name, follow_symlinks=False)


@contextlib.contextmanager
def install_for_ordinary_user() -> Iterator[OrdinaryUser]:
    """Install conda-forge's Python, and Splitbrain as `./dev` does. Remove both afterwards."""
    micromamba = require_program("micromamba")
    with tempfile.TemporaryDirectory(prefix="splitbrain-user-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        user = OrdinaryUser(folder / "python", folder / "checkout", folder / "home")
        copy_checkout(user.checkout)
        packages = ["--override-channels", "-c", "conda-forge", f"python={NEWEST_PYTHON}", "pip"]
        run_step(micromamba, "create", "-y", "-q", "-p", user.prefix, *packages, cwd=folder)
        run_step(user.prefix / "bin/python", "-P", "tools/install.py", ".", cwd=user.checkout)
        user.home.mkdir()
        if os.geteuid() == 0:
            os.chown(user.home, NOBODY_ID, NOBODY_ID)
        yield user
