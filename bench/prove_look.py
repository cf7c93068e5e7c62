"""Tests the unprepared Redis project in bench/projects with one command and no code. The verdict must be right, and the project unchanged.

    ./dev prove look [CASE]...

lost-1 to lost-3 must find acknowledged writes that a failover loses. `wait` is the control, whose writes are acknowledged only once a
replica has them. `killed` ends the harness with SIGKILL, and `splitbrain heal` must remove what it wrote.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from validation import TOP, Validation, run_splitbrain

NAME, LIMIT_S = "stall", 60
PROJECT = TOP / "bench" / "projects" / "redis"
READY_S = 60.0


def compose(*words: str) -> None:
    """Run docker-compose in the project's folder."""
    subprocess.run(["docker-compose", "-p", NAME, *words], cwd=PROJECT, check=True, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


@contextmanager
def start_project() -> Iterator[None]:
    """Start the project, wait until it can be tested, and take it down afterwards."""
    try:
        compose("up", "-d", "--build")
        deadline = time.monotonic() + READY_S
        while run_splitbrain("look", "--compose", NAME)[0] and time.monotonic() < deadline:
            time.sleep(1)
        yield
    finally:
        compose("down", "-v", "-t", "1")


def run_redis_cli(container: str, *words: str) -> str:
    """Run redis-cli in one of the project's containers, and return its output."""
    command = ["docker", "exec", "-e", f"REDISCLI_AUTH={read_password()}", f"{NAME}_{container}_1", "redis-cli", *words]
    return subprocess.run(command, capture_output=True, text=True).stdout


def read_password() -> str:
    """Return the password from the project's .env file."""
    lines = (PROJECT / ".env").read_text().splitlines()
    return next(line.partition("=")[2] for line in lines if line.startswith("REDIS_PASSWORD="))


def read_state() -> dict[str, Any]:
    """Return what must be the same before and after a run: containers, images, networks, restart counts and all stored data."""
    ids = subprocess.run(["docker", "ps", "-aq", "--filter", f"label=com.docker.compose.project={NAME}"], capture_output=True, text=True)
    inspected = json.loads(subprocess.run(["docker", "inspect", *ids.stdout.split()], capture_output=True, text=True, check=True).stdout)
    containers = sorted([c["Name"], c["Id"], c["Image"], c["RestartCount"], *_describe_container(c)] for c in inspected)
    keys = sorted(run_redis_cli("redis", "--scan").split())
    return {"containers": containers, "data": {key: run_redis_cli("redis", "get", key).strip() for key in keys}}


def _describe_container(container: dict[str, Any]) -> list[Any]:
    addresses = [f"{name} {each['IPAddress']}" for name, each in container["NetworkSettings"]["Networks"].items()]
    return [container["State"]["Running"], container["State"]["Paused"], *sorted(addresses)]


def run(want: int, *arguments: str) -> dict[str, Any]:
    """Make one run on a fresh project. Return its verdict, its total time, and whether the project is unchanged."""
    with start_project():
        before = read_state()
        code, output, seconds = run_splitbrain("run", *arguments, "--compose", NAME, "--time-limit", str(LIMIT_S), "--json", timeout_s=300)
        after = read_state()
    results = json.loads(next((line for line in output.splitlines() if line.startswith("{")), "{}"))
    secret_seen = read_password() in output or any(
        read_password() in path.read_text(errors="replace") for path in (TOP / "store/latest").rglob("*.*")
    )
    return {
        "passed": code == want and before == after and not secret_seen,
        "exit": code,
        "counts": results.get("counts"),
        "command_to_verdict_s": round(seconds, 1),
        "as_it_was": before == after,
        "secret_seen": secret_seen,
        **({} if results else {"said": output.strip()[-400:]}),
    }


def kill_and_heal() -> dict[str, Any]:
    """Kill the harness during a run, and check that `splitbrain heal` removes what it wrote."""
    with start_project():
        before = read_state()
        command = [sys.executable, "-P", "-m", "splitbrain", "run", "--compose", NAME, "--quiet", "--time-limit", "60"]
        process = subprocess.Popen(command, cwd=TOP, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        deadline = time.monotonic() + READY_S
        while "splitbrain:" not in run_redis_cli("redis", "--scan") and time.monotonic() < deadline:
            time.sleep(0.5)
        time.sleep(3)
        os.kill(process.pid, signal.SIGKILL)
        process.wait()
        left = [key for key in read_state()["data"] if key.startswith("splitbrain:")]
        code, output, _ = run_splitbrain("heal")
        after = read_state()
    return {"passed": bool(left) and code == 0 and before == after, "left": len(left), "exit": code, "said": output.strip()[-400:]}


CASES: dict[str, Callable[[], dict[str, Any]]] = {
    **{f"lost-{seed}": lambda seed=seed: run(1, "--seed", str(seed)) for seed in (1, 2, 3)},  # type: ignore[misc]
    "wait": lambda: run(0, "redis", "-o", "wait=1", "--schedule", "abandoned-primary"),
    "killed": kill_and_heal,
}


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    validation = Validation("look")
    for name in [name for name in CASES if name in sys.argv[1:]] or list(CASES):
        validation.run_case(name, CASES[name])
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
