"""Sweeps the crash points of unchanged programs from PyPI and conda-forge.

    ./dev bench programs [PROGRAM]... [--seconds=N]

It needs root, Docker and micromamba, and installs the programs into build/programs. The adapters of the stores are in bench/programs. The
table formats are compose projects in bench/applications, and their points are the requests to S3. A sweep passes if it finds what is
listed here; one without a listed finding must be valid. `--seconds` sets `--for`, which also adds optional crashes.
"""

from __future__ import annotations

import json
import signal
import sqlite3
import subprocess
import sys
from functools import partial
from pathlib import Path
from typing import Any

from program_list import CONTROLS, PROGRAMS, Program
from scenario_rules import Setup, run_checked, run_setup
from validation import TOP, Validation, read_int_option, run_splitbrain, select_cases

ADAPTERS, INSTALLED = TOP / "bench" / "programs", TOP / "build" / "programs"
PYTHON, WEED, STORE = INSTALLED / "venv" / "bin" / "python", INSTALLED / "seaweedfs" / "bin" / "weed", INSTALLED / "store"
SEAWEEDFS_VERSION = "4.18"
REPEATS = 3
VERDICTS = {True: "valid", False: "invalid"}


def install_programs() -> dict[str, str]:
    """Install the programs unless that is done, and return their versions."""
    pins, stamp = (ADAPTERS / "requirements.txt").read_text(), INSTALLED / "requirements.txt"
    if not WEED.exists():
        package = f"seaweedfs={SEAWEEDFS_VERSION}"
        run_checked(["micromamba", "create", "-y", "-p", str(WEED.parents[1]), "-c", "conda-forge", package], TOP, {})
    if not stamp.is_file() or stamp.read_text() != pins:
        run_checked([sys.executable, "-m", "venv", "--clear", str(PYTHON.parents[1])], TOP, {})
        run_checked([str(PYTHON), "-m", "pip", "install", "--no-compile", "--only-binary", ":all:", "-r", "requirements.txt"], ADAPTERS, {})
        PYTHON.with_name("weed").symlink_to(WEED)
        for program in (PROGRAMS | CONTROLS).values():
            if (TOP / program.store).parent == ADAPTERS:  # compiles what the adapter imports, which a node does not keep
                run_checked([str(PYTHON), program.store], TOP, {"PYTHONDONTWRITEBYTECODE": ""})
        stamp.write_text(pins)
    return dict(line.split("==") for line in pins.splitlines()) | {"SeaweedFS": SEAWEEDFS_VERSION, "SQLite": sqlite3.sqlite_version}


def list_arguments(program: Program) -> list[str]:
    """Return the target of a program, with its options."""
    target = ["embedded", "-o", f"store={program.store}", "-o", f"python={PYTHON}"] if program.store else []
    return [*target, *program.arguments.split(), "--store", str(STORE)]


def sweep_store(program: Program, version: str) -> dict[str, Any]:
    """Sweep a store's crash points, and return the figures."""
    limit_s = read_int_option("seconds", 1) if any(word.startswith("--seconds=") for word in sys.argv) else None
    command = [sys.executable, "-P", "-m", "splitbrain", "search", *list_arguments(program), "--crash-points", "--json"]
    done = subprocess.run([*command, "--for", f"{limit_s}s"] if limit_s else command, cwd=TOP, stdout=subprocess.PIPE, text=True)
    if done.returncode not in (0, 1, 2):
        return {"passed": False, "exit": done.returncode}
    result = json.loads(done.stdout)
    report = (Path(result["path"]) / "report.txt").read_text()
    findings = [{key: finding[key] for key in ("summary", "anomaly", "confirmed", "unpromised")} for finding in result["findings"]]
    for finding, row in zip(result["findings"], findings, strict=True):
        row["repeats"] = count_repeats(finding["run"]) if finding["confirmed"] and not finding["unpromised"] else None
    return {
        "passed": done.returncode == (1 if program.finds else 0) and all(point in report for point in program.finds),
        "version": version,
        "run_s": round(result["seconds"]),
        "limit_s": limit_s,
        "verdict": VERDICTS.get(result["valid"], "unknown"),
        "coverage": {key: result["coverage"][key] for key in ("points", "points_tried", "cases", "cases_tried", "optional_tried")},
        "findings": findings,
    }


def count_repeats(run: str) -> list[int]:
    """Repeat a finding's crash, and return in how many runs its anomaly appeared, of how many."""
    _, output, _ = run_splitbrain("run", run, "--repeat", str(REPEATS), "--json")
    return [json.loads(next(line for line in output.splitlines() if line.startswith("{")))["series"]["shown"], REPEATS]


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that a compose project is taken down
    programs = PROGRAMS | CONTROLS
    names = select_cases(programs)
    validation, versions = Validation("programs"), install_programs()
    for name in names:
        if programs[name].store or programs[name].arguments:
            validation.run_case(name, partial(sweep_store, programs[name], versions.get(name, "")))
        else:
            validation.run_case(name, partial(run_setup, name, Setup("SeaweedFS", {}, programs[name].finds)))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
