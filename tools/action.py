"""The steps of the GitHub Action (action.yml): `install`, `run` and `clean-up`. The first has only the standard library.

Inputs arrive in environment variables and never pass through a shell, so a branch name or a title in them cannot run a command.
"""

from __future__ import annotations

import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from pathlib import Path
from typing import NoReturn

TOP = Path(__file__).resolve().parents[1]
EXIT_USAGE = 254
EXIT_WAIT_S = 120.0  # the runner gives a cancelled job five minutes, and the upload follows
VERDICTS = {0: "VALID", 1: "INVALID", 2: "UNKNOWN"}  # by exit code


def fail(message: str, hint: str) -> NoReturn:
    """Print an error as the command does, and exit."""
    print(f"error: {message}.\nhint: {hint}.", file=sys.stderr)
    sys.exit(EXIT_USAGE)


def set_output(name: str, value: object) -> None:
    """Set an output of this step. The last value counts."""
    with open(os.environ["GITHUB_OUTPUT"], "a", encoding="utf-8") as file:
        print(f"{name}={value}", file=file)


def install(extras_text: str) -> int:
    """Install this checkout with the extras into a new virtual environment, and return an exit code."""
    extras = re.findall(r"[^\s,]+", extras_text)
    available = tomllib.loads((TOP / "pyproject.toml").read_text())["project"]["optional-dependencies"].keys() - {"dev"}
    if unknown := [extra for extra in extras if extra not in available]:
        fail(f"unknown extra {unknown[0]!r}", f"available: {', '.join(sorted(available))}")
    folder = tempfile.mkdtemp(prefix="splitbrain-python-", dir=os.environ["RUNNER_TEMP"])
    python, requirement = f"{folder}/bin/python", f".[{','.join(extras)}]" if extras else "."
    for command in ([sys.executable, "-m", "venv", folder], [python, "-P", "tools/install.py", requirement]):
        if subprocess.run(command, cwd=TOP).returncode:
            fail("Splitbrain could not be installed; see the output above", "check that the runner reaches its package index")
    set_output("python", python)
    return 0


def parse_arguments(text: str) -> list[str]:
    """Split the input `arguments` into words."""
    try:
        words = shlex.split(text.replace("\\\n", ""))  # a line may end as in a shell script
    except ValueError as error:
        fail(f"`arguments` cannot be split into words: {str(error).lower()}", "close every quote")
    if not words:
        fail("`arguments` is empty", "give the arguments of `splitbrain run`, such as: --compose compose.yaml")
    if any(word.partition("=")[0] == "--store" for word in words[: [*words, "--"].index("--")]):  # a test command may follow
        fail("the action sets --store itself", "remove it; the output `folder` is the store")
    return words


def run(arguments_text: str) -> int:
    """Run the test, set the outputs, and return the command's exit code."""
    from splitbrain.harness.clusters.docker.engine.engine import start_time

    set_output("verdict", "ERROR")
    words = parse_arguments(arguments_text)
    folder = Path(tempfile.mkdtemp(prefix="splitbrain-report-", dir=os.environ["RUNNER_TEMP"]))
    set_output("folder", folder)  # now, so that a cancelled job keeps what was recorded
    with subprocess.Popen([sys.executable, "-P", "-m", "splitbrain", "run", "--store", str(folder), *words]) as process:
        for number in (signal.SIGINT, signal.SIGTERM):  # the runner cancels a job by signalling this process; the run then heals
            signal.signal(number, lambda received, _frame: process.send_signal(received))
        set_output("unfinished", f"{process.pid} {start_time(process.pid)}")
    if process.returncode in VERDICTS:
        set_output("unfinished", "")
    (folder / "latest").unlink(missing_ok=True)  # the upload would follow the link, and store the run twice
    if process.returncode == 0 and not any(folder.iterdir()):  # as after --help
        fail("the command ended without running a test", "check `arguments`")
    set_output("verdict", VERDICTS.get(process.returncode, "ERROR"))
    return process.returncode if process.returncode >= 0 else 128 - process.returncode


def clean_up(unfinished: str) -> int:
    """Remove what the run with this process id and start time has left in Docker. The runner kills a cancelled step after ten seconds."""
    from splitbrain.harness.clusters.docker.copies.orphans import remove_orphans
    from splitbrain.harness.clusters.docker.engine.engine import start_time

    pid, _, started = unfinished.partition(" ")
    deadline = time.monotonic() + EXIT_WAIT_S
    while started and start_time(int(pid)) == started:  # it has outlived its step, and is cleaning up
        if time.monotonic() > deadline:
            fail(f"the run's process {pid} has not ended", "end it, and run `splitbrain heal` on the runner")
        time.sleep(0.2)
    return 0 if remove_orphans(int(pid), started, print) else 1


if __name__ == "__main__":
    if sys.argv[1] == "clean-up":
        sys.exit(clean_up(os.environ["ACTION_UNFINISHED"]))
    sys.exit(install(os.environ["ACTION_EXTRAS"]) if sys.argv[1] == "install" else run(os.environ["ACTION_ARGUMENTS"]))
