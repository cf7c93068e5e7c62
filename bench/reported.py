"""Bugs from public reports and their correct twins: how many does a recording find, and does that depend on what things are called?

    ./dev bench reported [CASE or GROUP]... [--naming=plain,opaque,misleading] [--variant=bugs,twins] [--with=OPTIONS] [--code=FOLDER]
                         [--record] [--quiet] [--reproduce]

bench/reported/README.md describes the application. Each naming and variant is one run of Splitbrain; cases with a worker get their own.

    --with       adds options to `splitbrain run`, as in --with='--time-limit 60'
    --code       measures the Splitbrain of another checkout
    --record     appends the figures to bench/figures/reported.jsonl
    --quiet      leaves out Splitbrain's output
    --reproduce  shows each bug, and that its twin does not have it, without Splitbrain
"""

from __future__ import annotations

import contextlib
import json
import os
import shlex
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from applications.client import find_container, wait_for_service
from effects import read_option
from scenario_rules import INSTALLED, run_checked
from validation import FIGURES, TOP, describe_commit, select_cases

FOLDER = TOP / "bench" / "reported"
CASES: dict[str, dict[str, Any]] = tomllib.loads((FOLDER / "cases.toml").read_text())
NAMINGS, VARIANTS = ("plain", "opaque", "misleading"), ("bugs", "twins")
PROJECT = f"reported{os.getpid()}"
COMPOSE = ["docker-compose", "-p", PROJECT]
Row = dict[str, Any]


def read_choices(option: str, choices: tuple[str, ...]) -> list[str]:
    """Return the values of `--option=A,B`, or all choices."""
    chosen = read_option(option).split(",") if read_option(option) else list(choices)
    if unknown := [value for value in chosen if value not in choices]:
        sys.exit(f"there is no {option} {unknown[0]!r}; there are: {', '.join(choices)}")
    return chosen


def list_batches() -> list[list[str]]:
    """Return the selected cases. Those with a worker are apart, since its polling would slow down the trials of all others."""
    selected = select_cases([*dict.fromkeys(case["group"] for case in CASES.values()), *CASES])
    names = [name for name, case in CASES.items() if name in selected or case["group"] in selected]
    with_worker = [name for name in names if "worker" in CASES[name].get("needs", ())]
    return [batch for batch in ([name for name in names if name not in with_worker], with_worker) if batch]


@contextlib.contextmanager
def open_project() -> Iterator[None]:
    """Remove the project's containers at the end."""
    try:
        yield
    finally:
        run_checked([*COMPOSE, "down", "-v", "-t", "0"], FOLDER, {})


def start_services(services: list[str], names: list[str], naming: str, variant: str) -> None:
    """Start the web server, its database and these services. Those whose settings have not changed keep running."""
    environment = {"CASES": " ".join(names), "NAMING": naming, "VARIANT": variant}
    run_checked([*COMPOSE, "up", "-d", "-t", "0", "web", "postgres", *services], FOLDER, environment)


def run_in_web(*arguments: str) -> str:
    """Run a script of the application in its container, and return its output."""
    return subprocess.check_output(["docker", "exec", find_container("web", PROJECT), "python3", "-B", *arguments], text=True)


def attribute_finding(name: str, names: list[str]) -> str:
    """Return the case to which a finding's routes belong, or ""."""
    paths = [word for word in name.rpartition(" in ")[2].split() if word.startswith("/")]
    return next((case for case in names for path in paths if path.split("/")[1] == case), "")


def judge_findings(findings: list[str], names: list[str], variant: str) -> Row:
    """Return the bugs that were found, and the false alarms. In a case with a bug, findings on its other routes count as neither."""
    if variant == "twins":
        return {"found": [], "false_alarms": findings}
    own = {case: [name for name in findings if attribute_finding(name, names) == case] for case in [*names, ""]}
    found = [
        case for case in names if any(all(route in name.rpartition(" in ")[2] for route in CASES[case]["routes"]) for name in own[case])
    ]
    return {"found": found, "false_alarms": own[""]}


def record_batch(names: list[str], naming: str, variant: str, code: Path) -> Row:
    """Record the tests of these cases once, and return the figures."""
    start_services(sorted({service for name in names for service in CASES[name].get("needs", ())}), names, naming, variant)
    run_in_web("main.py", "install")
    store = INSTALLED / "store" / "reported"
    (passed := store.with_name(f"{PROJECT}.passed")).parent.mkdir(parents=True, exist_ok=True)
    tests = ["sh", "-c", '"$@" && touch "$0"', str(passed)]  # a recording goes on after a failed test, which would look like a miss
    tests += [sys.executable, str(FOLDER / "e2e.py"), wait_for_service("web", 8000, "/health", PROJECT), *names]
    options = [
        "--compose",
        PROJECT,
        "--yes",
        "--yes-outside",
        "--allow-faults=kill",
        "--store",
        str(store),
        "--no-html",
        *shlex.split(read_option("with")),
    ]
    command = [sys.executable, "-u", "-P", "-m", "splitbrain", "run", *options, "--", *tests]
    output = subprocess.DEVNULL if "--quiet" in sys.argv else None
    environment, start = os.environ | {"PYTHONPATH": str(code)}, time.monotonic()
    with subprocess.Popen(command, cwd=TOP, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as run:
        try:
            run.wait()
        except BaseException:
            run.terminate()
            run.wait()
            raise
    seconds = round(time.monotonic() - start, 1)
    if run.returncode not in (0, 1, 2):
        sys.exit(f"splitbrain run ended with exit code {run.returncode}")
    if not passed.exists():
        sys.exit("a test in e2e.py has failed, so the later cases were not recorded")
    passed.unlink()
    results = json.loads((store / "latest" / "results.json").read_text())
    facts = results["checkers"]["scenarios"]["facts"]
    findings = [name for anomaly in results["anomalies"] for name in anomaly["witness"]["names"]]
    figures = judge_findings(findings, names, variant)
    is_right = len(figures["found"]) == len(names) if variant == "bugs" else run.returncode == 0
    return {
        "passed": is_right and not figures["false_alarms"],
        "verdict": ("valid", "invalid", "unknown")[run.returncode],
        "reason": results["reason"],
        "seconds": seconds,
        "load": round(os.getloadavg()[0], 1),
        "options": read_option("with"),
        "trials": facts["trials"],
        **figures,
        "findings": findings,
        "warnings": [warning["witness"]["names"][0] for warning in facts["warnings"]],
        "untested": [group["route"] for group in facts["recorded"]["groups"] if group.get("problem")],
    }


def reproduce_batch(names: list[str], naming: str, variant: str) -> Row:
    """Run the direct reproductions of these cases, and return the figures."""
    start_services(["redis", "outside"], names, naming, variant)
    start = time.monotonic()
    seen = json.loads(run_in_web("reproduce.py"))
    broken = [name for name in names if seen[name]["broken"]]
    is_sound = all(each["holds_in_turn"] and each["tried"] for each in seen.values())
    for name, figures in seen.items():
        in_turn = "holds" if figures["holds_in_turn"] else "IS BROKEN"
        print(f"  {name:12} {in_turn} in turn; broken in {figures['broken']} of {figures['tried']} tries")
    passed = is_sound and broken == (names if variant == "bugs" else [])
    return {"passed": passed, "seconds": round(time.monotonic() - start, 1), "seen": seen}


def print_summary(rows: list[Row]) -> None:
    """Print one line for each naming, and what was missed or wrongly found."""
    for naming in dict.fromkeys(row["naming"] for row in rows):
        own = [row for row in rows if row["naming"] == naming]
        bugs = [name for row in own if row["variant"] == "bugs" for name in row["cases"]]
        twins = [name for row in own if row["variant"] == "twins" for name in row["cases"]]
        found = [name for row in own for name in row["found"]]
        alarms = [name for row in own for name in row["false_alarms"]]
        times = ", ".join(f"{row['variant']} {row['seconds']:.0f} s ({row['verdict']})" for row in own)
        print(f"{naming:11} found {len(found)} of {len(bugs)}; {len(alarms)} false alarms in {len(twins)} twins; {times}")
        if missed := [name for name in bugs if name not in found]:
            warned = {attribute_finding(name, bugs) for row in own if row["variant"] == "bugs" for name in row["warnings"]}
            print("  missed: " + ", ".join(f"{name} (has a warning)" if name in warned else name for name in missed))
        for name in alarms:
            print(f"  false: {name}")
        if untested := sorted({route for row in own for route in row["untested"]}):
            print(f"  not tested: {', '.join(untested)}")


def main() -> int:
    """Run the selected cases with each selected naming and variant."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the project is taken down
    code, is_direct, rows = Path(read_option("code") or TOP).resolve(), "--reproduce" in sys.argv, []
    settings = [(naming, variant) for naming in read_choices("naming", NAMINGS) for variant in read_choices("variant", VARIANTS)]
    batches, commit = list_batches(), describe_commit(code)
    with open_project():
        for names, naming, variant in ((names, *setting) for names in batches for setting in settings):
            print(f"reported: {variant}, {naming} names: {' '.join(names)}", flush=True)
            figures = reproduce_batch(names, naming, variant) if is_direct else record_batch(names, naming, variant, code)
            case = f"{variant}, {naming}, reproduced" if is_direct else f"{variant}, {naming}"
            rows.append({"commit": commit, "case": case, "naming": naming, "variant": variant, "cases": names, **figures})
            if "--record" in sys.argv:
                with (FIGURES / "reported.jsonl").open("a") as file:
                    file.write(json.dumps(rows[-1]) + "\n")
    if not is_direct:
        print_summary(rows)
    passed = sum(row["passed"] for row in rows)
    print(f"reported: {passed} of {len(rows)} runs passed")
    return 0 if passed == len(rows) else 1


if __name__ == "__main__":
    sys.exit(main())
