"""Runs scenarios against real programs from PyPI, unchanged. Each finding must recur with its known cause, and its control must be valid.

    ./dev bench scenario_rules [NAME]... [test|control]

A program is a compose project in bench/applications/NAME. Its pinned requirements are installed into build/applications/NAME, which the
containers mount. A control runs the same scenarios with another setting or broker.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from validation import TOP, Validation, run_splitbrain, select_cases

PROJECTS, INSTALLED = TOP / "bench" / "applications", TOP / "build" / "applications"
TIMEOUT_S = 1200


class Setup(NamedTuple):
    """One configuration of a program. `finds` has a phrase of each expected finding's cause; without any, the run must be valid."""

    title: str
    environment: dict[str, str]
    finds: tuple[str, ...] = ()


ON_REDIS, ON_RABBITMQ = {"COMPOSE_PROFILES": "redis"}, {"COMPOSE_PROFILES": "rabbitmq"}
PROGRAMS = {
    "kinto": {
        "test": Setup("PostgreSQL", {}, ("was held",)),
        "control": Setup("at REPEATABLE READ", {"ISOLATION": r"repeatable\ read"}),
    },
    "celery": {"test": Setup("Redis", ON_REDIS, ("BRPOP celery", "HSET unacked")), "control": Setup("on RabbitMQ", ON_RABBITMQ)},
    "dramatiq": {"test": Setup("Redis", ON_REDIS, ("dramatiq fetch",)), "control": Setup("on RabbitMQ", ON_RABBITMQ)},
    "rq": {"test": Setup("Redis", {})},
    "procrastinate": {"test": Setup("PostgreSQL", {})},
}


def run_checked(command: list[str], folder: Path, environment: dict[str, str]) -> None:
    """Run a command, and exit with the end of its output if it fails."""
    done = subprocess.run(command, cwd=folder, env=os.environ | environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stdout[-1500:]}")


def install_requirements(folder: Path, target: Path) -> None:
    """Install the folder's requirements.txt for the containers' Python, unless that is done."""
    pins = (folder / "requirements.txt").read_text()
    if not (stamp := target / "requirements.txt").is_file() or stamp.read_text() != pins:
        shutil.rmtree(target, ignore_errors=True)
        options = ["--target", str(target), "--python-version", "3.11", "--only-binary", ":all:", "--no-deps"]
        options += ["--no-binary", "django-haystack"]  # pure Python, but it has no wheel
        run_checked([sys.executable, "-m", "pip", "install", *options, "-r", "requirements.txt"], folder, {})
        stamp.write_text(pins)


def install_program(name: str) -> str:
    """Install a program for the containers' Python unless that is done, and return its version."""
    install_requirements(PROJECTS / name, INSTALLED / name)
    pins = (PROJECTS / name / "requirements.txt").read_text()
    return dict(line.removeprefix("django-").split("==") for line in pins.splitlines() if "==" in line)[name]


def run_setup(name: str, setup: Setup) -> dict[str, Any]:
    """Start a project, run its scenarios, take it down, and return the figures."""
    folder, project, version = PROJECTS / name, f"real{name}", install_program(name)
    scenarios, compose = folder / "scenarios.toml", ["docker-compose", "-p", project]
    try:
        run_checked([*compose, "up", "-d", "--build"], folder, setup.environment)
        if (folder / "jobs.py").is_file():
            run_checked([*compose, "exec", "-T", "ledger", "python3", "-m", "warm_up"], folder, setup.environment)
        if (folder / "table.py").is_file():
            run_checked([*compose, "exec", "-T", "front", "python3", "-m", "first_table"], folder, setup.environment)
        store = INSTALLED / "store" / name
        code, output, seconds = run_splitbrain(
            "run",
            str(scenarios.relative_to(TOP)),
            "--compose",
            project,
            "--yes-outside",
            "--allow-faults=kill",
            "--store",
            str(store),
            timeout_s=TIMEOUT_S,
        )
    finally:
        run_checked([*compose, "down", "-v", "-t", "1"], folder, setup.environment)
    print(output)
    if code not in (0, 1, 2):
        return {"passed": False, "exit": code, "error": output.strip()[-400:]}
    lines = [line for line in scenarios.read_text().splitlines() if line.strip() and not line.startswith("#")]
    figures = read_figures(json.loads((store / "latest" / "results.json").read_text()))
    causes = [finding["cause"] + " ".join(finding["also"]) for finding in figures["findings"]]
    expected = all(any(point in cause for cause in causes) for point in setup.finds)
    expected &= all(any(point in cause for point in setup.finds) for cause in causes)
    passed = expected and code == (1 if setup.finds else 0)
    return {"passed": passed, "version": version, "setup": setup.title, "lines": len(lines), "run_s": round(seconds), **figures}


def read_figures(results: dict[str, Any]) -> dict[str, Any]:
    """Return the verdict, the coverage and the findings of a results.json."""
    [facts] = (checker["facts"] for checker in results["checkers"].values())
    keys = ("rule", "values", "cause", "also", "confirmed")
    return {
        "verdict": {True: "valid", False: "invalid"}.get(results["valid"], "unknown"),
        "coverage": facts["coverage"],
        "findings": [{key: anomaly["witness"][key] for key in keys} for anomaly in results["anomalies"]],
        "warnings": results["warnings"],
    }


def main() -> int:
    """Test the programs that the command line names, or all of them."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the project is taken down
    validation, requested = Validation("scenario_rules"), set(select_cases([*PROGRAMS, "test", "control"]))
    for name in [each for each in PROGRAMS if each in requested] or PROGRAMS:
        for part, setup in PROGRAMS[name].items():
            if part in requested or not requested & {"test", "control"}:
                validation.run_case(f"{name}, {part}", partial(run_setup, name, setup))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
