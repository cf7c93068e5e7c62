"""Runs the README's examples as a new user would, in an environment that has only what the README installs.

    .venv/bin/python .ci/readme.py [clone] [wheel] [git]

Each way starts from the last commit: `./dev demo` in a fresh clone, or `pip install` of a wheel or a git URL in an empty virtual
environment, with a copy of examples/ beside it. Every command must give the verdict that the README states. It needs Docker.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from splitbrain.harness.clusters.docker.cluster import DockerCluster
from splitbrain.harness.clusters.docker.compose.compose_program import choose_program
from testkit import bare_machine
from testkit.harness.doc_steps import COMPOSE_UP, Step, build_script, find_failed_steps, isolate_steps, iter_steps
from testkit.harness.docker_clusters import docker_unavailable_reason
from testkit.harness.docker_target import Echo

TOP = Path(__file__).resolve().parents[1]
PAGES = ("README.md", "examples/README.md")
WAYS = ("clone", "wheel", "git")
DEVELOPER_VARIABLES = ("SPLITBRAIN_", "PYTHONPATH", "VIRTUAL_ENV", "NUMBA_", "GITHUB_")  # prefixes
UNKNOWN_FOR_INVALID = "exit code 2, not 1"


def build_environment(scratch: Path) -> dict[str, str]:
    """Return this process's environment without what leads to the development installation or to the user's records."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith(DEVELOPER_VARIABLES)}
    folders = [folder for folder in os.get_exec_path() if Path(folder) != Path(sys.executable).parent]
    environment["SPLITBRAIN_KERNELS"] = "foreground"  # a background compiler would write into the folder while it is removed
    return environment | {"PATH": os.pathsep.join(folders), "XDG_STATE_HOME": str(scratch / "state")}


def list_installation(way: str, clone: Path) -> list[Step]:
    """Return the commands that install Splitbrain into .venv, and run the demo."""
    if way == "clone":
        if obstacle := bare_machine.find_obstacle():
            print(f"the demo can use this machine's packages: {obstacle}", flush=True)
            return [Step("", "./dev demo")]
        return [Step("", shlex.join([sys.executable, "-m", "testkit.bare_machine", "./dev", "demo"]))]
    if way == "wheel":
        commands = [f"pip wheel --quiet --no-deps {shlex.quote(str(clone))}", "pip install --quiet splitbrain-*.whl"]
    else:
        commands = [f"pip install --quiet git+{clone.as_uri()}"]
    create = shlex.join([os.path.realpath(sys.executable), "-m", "venv", ".venv"])
    # One line, so that pip cannot install into another environment after a failure.
    return [Step("", " && ".join([create, ". .venv/bin/activate", *commands, "splitbrain demo"]))]


def run_steps(steps: list[Step], folder: Path, environment: dict[str, str]) -> list[str]:
    """Type the commands into a shell, print their output, and remove their projects. Return the output of those that failed."""
    script, compose = build_script(steps), choose_program()  # docker-compose where the plugin is missing
    output: list[str] = []
    with contextlib.ExitStack() as cleanup:
        for project, file in COMPOSE_UP.findall("\n".join(step.text for step in steps)):
            down = [*compose, "-p", project, "-f", file, "down", "--volumes", "--timeout", "1"]
            cleanup.callback(subprocess.run, down, cwd=folder, capture_output=True)
        script = script.replace("docker compose -p ", f"{shlex.join(compose)} -p ")
        with subprocess.Popen(["sh", "-c", script], cwd=folder, env=environment, stdout=subprocess.PIPE, text=True) as shell:
            for line in shell.stdout:
                print(line, end="", flush=True)
                output.append(line)
    return find_failed_steps(steps, "".join(output))


def try_way(way: str, scratch: Path) -> list[str]:
    """Install in one way and run the examples. Return the output of the commands that failed."""
    folder = clone = scratch / "clone"
    subprocess.run(["git", "clone", "--quiet", TOP, clone], check=True)
    if way != "clone":
        folder = scratch / "empty"
        shutil.copytree(clone / "examples", folder / "examples")
    environment = build_environment(scratch)
    if failed := run_steps(list_installation(way, clone), folder, environment):
        return failed
    # `./dev test` would install the development tools, and so hide a missing dependency.
    steps = [step for page in PAGES for step in iter_steps(clone / page) if not step.text.startswith("./dev ")]
    examples = isolate_steps(steps)
    failed = run_steps(examples, folder, environment)
    if failed and all(output.endswith(UNKNOWN_FOR_INVALID) for output in failed):
        print("retried: a busy machine can make a run UNKNOWN; a wrong verdict is never retried", flush=True)
        failed = run_steps(examples, folder, environment)
    return failed


def main() -> int:
    """Try each chosen way, and return 1 if a command failed."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("ways", nargs="*", default=WAYS, metavar="WAY", help=f"{', '.join(WAYS)} (default: all)")
    ways = parser.parse_args().ways
    if unknown := set(ways) - set(WAYS):
        parser.error(f"unknown way {min(unknown)}; available: {', '.join(WAYS)}")
    if reason := docker_unavailable_reason():
        parser.error(reason)
    DockerCluster.prepare(Echo({}), False, print)  # builds the examples' base image where none can be pulled
    has_failed = False
    for way in ways:
        begun = time.monotonic()
        with tempfile.TemporaryDirectory(prefix="splitbrain-readme-") as scratch:
            failed = try_way(way, Path(scratch))
        for output in failed:
            print(f"FAILED: {output}")
        print(f"== {way}: {'FAILED' if failed else 'passed'} after {time.monotonic() - begun:.0f} s", flush=True)
        has_failed |= bool(failed)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
