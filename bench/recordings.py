"""Recordings of real applications: how much can be tested, what is found, and is it true?

    ./dev bench recordings [NAME]... [--runs=N] [--scope=SCOPE] [--time-limit=SECONDS] [--script=FILE] [--project=PROJECT] [--code=FOLDER]
                           [--reproduce] [--complete]

Each application is driven by its `use.py`. Its `findings.toml` judges the findings, and a run passes if none is false or left unjudged.
The example shops are driven by their `e2e.py`; with their bugs fixed, they must be VALID.

    --script     records this script instead; it gets the project's name, and its address in BASE_URL
    --project    uses a compose project that is already up, instead of starting a new one for each case
    --code       measures the Splitbrain of another checkout
    --reproduce  runs the application's `reproduce.py`, which shows the findings without Splitbrain
    --complete   stores the runs in complete_runs.jsonl, which compares the times of runs without a scope or a time limit

A second call continues where the first one ended; validation.py explains `--since` and `--again`.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

from applications.client import wait_for_service
from effects import GITEA, LOYALTY, MARKET, read_option
from scenario_rules import INSTALLED, PROJECTS, install_program, run_checked
from validation import TOP, Validation, describe_commit, read_int_option, select_cases

FROM_CONDA = {"gitea": ("gitea", "--no-deps", GITEA), "girder": ("mongodb", "mongodb=8.3.7")}


class Case(NamedTuple):
    """A project, and the service, port and path that answer when it is ready. `planted` has an example's bugs."""

    folder: Path
    ready: tuple[str, int, str]
    planted: str = ""


def read_case(script: Path) -> Case:
    """Return the case of an application, whose script says what it waits for."""
    service, port, path = re.findall(r'wait_for_service\("(\w+)", (\d+), "([^"]+)"\)', script.read_text())[0]
    return Case(script.parent, (service, int(port), path))


CASES = {script.parent.name: read_case(script) for script in sorted(PROJECTS.glob("*/use.py"))}
for name, planted in (("bugs", "all"), ("fixed", "none")):
    CASES[f"market-{name}"] = Case(MARKET, ("nginx", 80, "/health"), planted)
    CASES[f"loyalty-{name}"] = Case(LOYALTY, ("api", 8080, "/health"), planted)


@contextlib.contextmanager
def open_project(case: Case) -> Iterator[str]:
    """Yield the name of the case's project, which is installed, started and removed here unless --project names one."""
    if project := read_option("project"):
        yield project
        return
    name, environment = case.folder.name, {"BUGS": case.planted}
    if (case.folder / "requirements.txt").is_file():
        install_program(name)
    if name in FROM_CONDA and not (prefix := INSTALLED / FROM_CONDA[name][0]).is_dir():
        run_checked(["micromamba", "create", "-y", "-p", str(prefix), "-c", "conda-forge", *FROM_CONDA[name][1:]], TOP, {})
    compose = ["docker-compose", "-p", project := f"recorded{name.replace('-', '')}{os.getpid()}"]
    try:
        run_checked([*compose, "up", "-d", "--build"], case.folder, environment)
        yield project
    finally:
        run_checked([*compose, "down", "-v", "-t", "1", "--rmi", "local"], case.folder, environment)


@cache
def _parse_findings(text: str) -> dict[str, Any]:
    return tomllib.loads(text)


def judge_finding(folder: Path, name: str) -> tuple[str, dict[str, Any]]:
    """Return the first entry of an application's findings.toml that lists a finding's kind, routes and one of its tables, with its key."""
    file = folder / "findings.toml"
    for key, entry in _parse_findings(file.read_text()).items() if file.is_file() else ():
        for kind, table, routes in (re.split(": | in ", each, maxsplit=2) for each in entry["findings"]):
            if name.startswith(f"{kind}: ") and name.endswith(f" in {routes}") and table in name.removesuffix(routes):
                return key, entry
    return "", {"is": "unjudged"}


def find_code() -> Path:
    """Return the checkout whose Splitbrain is measured."""
    return Path(read_option("code") or TOP).resolve()


def run_timed(arguments: list[str], variables: dict[str, str]) -> tuple[int, dict[str, Any]]:
    """Run the command line and show its output. Return the exit code and the times; those after the recording count from its end."""
    start, recorded_s, found_s = time.monotonic(), 0.0, []
    command = [sys.executable, "-u", "-P", "-m", "splitbrain", *arguments]
    environment = os.environ | variables | {"PYTHONPATH": str(find_code())}
    pipes: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, cwd=TOP, env=environment, text=True, **pipes) as run:
        try:
            for line in run.stdout or ():
                seconds = time.monotonic() - start
                print(f"  {seconds:6.1f}  {line}", end="", flush=True)
                recorded_s = recorded_s or seconds * line.lstrip().startswith("testing ")
                if line.lstrip().startswith("to try only this:") and (name := re.search(r"--trial '(.*)' -- ", line)):
                    found_s.append([name[1], round(seconds - recorded_s, 1)])
        except BaseException:
            run.terminate()
            print(run.communicate()[0])
            raise
    return run.returncode, {"recording_s": round(recorded_s, 1), "testing_s": round(seconds - recorded_s, 1), "found_s": dict(found_s)}


def record_case(name: str, start_project: Callable[[], str]) -> dict[str, Any]:
    """Record a case once, and return its figures."""
    case, store = CASES[name], INSTALLED / "store" / f"recorded-{name}"
    script = Path(read_option("script") or case.folder / ("e2e.py" if case.planted else "use.py"))
    command = [sys.executable, str(script)]
    if case.planted:  # on a copy, since loyalty's broker cannot be restored
        options, variables = ["--compose", str(case.folder / "compose.yaml")], {"BUGS": case.planted}
    else:
        command.append(project := start_project())
        options = ["--compose", project, "--yes", "--yes-outside", "--allow-faults=kill"]
        variables = {"BASE_URL": f"http://{wait_for_service(*case.ready, project)}"}
    options += ["--store", str(store), "--no-html"]
    options += ["--time-limit", limit] if (limit := read_option("time-limit")) else []
    options += ["--scope", scope] if (scope := read_option("scope")) else []
    code, times = run_timed(["run", *options, "--", *command], variables)
    if code not in (0, 1, 2):
        return {"passed": False, "exit": code}
    results = json.loads((store / "latest" / "results.json").read_text())
    facts = results["checkers"]["scenarios"]["facts"]
    findings = [{key: each["witness"][key] for key in ("names", "values", "cause")} for each in results["anomalies"]]
    is_true = all(judge_finding(case.folder, each["names"][0])[1]["is"] in ("defect", "harmless") for each in findings)
    return {
        "passed": code == (case.planted == "all") if case.planted else code != 2 and is_true,
        "verdict": ("valid", "invalid", "unknown")[code],
        "reason": results["reason"],
        "commit": describe_commit(find_code()),
        "script": script.name,
        "scope": scope,
        "time_limit_s": int(limit) if limit else None,
        **times,
        "load": round(os.getloadavg()[0], 1),
        "writes": sum(each["count"] for each in facts["recorded"]["groups"]),
        "untested": [[each["route"], each["count"], each["problem"]] for each in facts["recorded"]["groups"] if each.get("problem")],
        "unplanned": facts["recorded"].get("unplanned", 0),
        "trials": facts["trials"],
        "coverage": {key: len(value) if isinstance(value, list) else value for key, value in facts["coverage"].items()},
        "findings": findings,
        "warnings": [each["witness"]["names"][0] for each in facts["warnings"]],
    }


def reproduce_case(name: str, start_project: Callable[[], str]) -> dict[str, Any]:
    """Run an application's reproductions, and return what each saw."""
    result = subprocess.run([sys.executable, CASES[name].folder / "reproduce.py", start_project()], stdout=subprocess.PIPE, text=True)
    seen = {key: text for key, _, text in (line.partition(": ") for line in result.stdout.splitlines())}
    return {"passed": not result.returncode, "seen": seen}


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the project is taken down
    os.environ.setdefault("LOYALTY_PASSWORD", "open-sesame")
    if "--complete" in sys.argv and (read_option("scope") or read_option("time-limit")):
        sys.exit("--complete cannot be combined with --scope or --time-limit")
    validation = Validation("complete_runs" if "--complete" in sys.argv else "recordings")
    script = f"{Path(read_option('script')).name} ".lstrip()
    scope = f"{read_option('scope')} ".lstrip()
    for name in select_cases(CASES):
        with contextlib.ExitStack() as stack:
            start_once = cache(partial(stack.enter_context, open_project(CASES[name])))  # not at all if every run has passed before
            if "--reproduce" not in sys.argv:
                for number in range(1, read_int_option("runs", 1) + 1):
                    validation.run_case(f"{name}, {script}{scope}run {number}", partial(record_case, name, start_once))
            elif (CASES[name].folder / "reproduce.py").is_file():
                validation.run_case(f"{name}, reproduced", partial(reproduce_case, name, start_once))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
