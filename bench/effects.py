"""Scenarios without rules: are the known bugs found with their causes, how soon, and does safe code raise no alarm?

    ./dev bench effects [NAME]... [--runs=N] [--exhaustive | --first] [--project=PROJECT]

The cases are real applications (bench/applications) and the example shops with their rules removed. Each run is one row of figures.

    --exhaustive  tries every fault, and passes if it finds nothing that the case's newest ordinary run missed
    --first       interrupts each run at its first finding, and passes if that is the case's first bug
    --project     uses a compose project that is already up, instead of starting a new one for each case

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
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, NamedTuple

from scenario_rules import INSTALLED, PROJECTS, install_program, run_checked
from validation import FIGURES, TOP, Validation, read_int_option, select_cases

sys.path.insert(0, str(TOP))

from testkit.harness.market import list_containers, run_docker

GITEA = "gitea=1.25.5"
START_S = 300
HELD = r"was held"


class Case(NamedTuple):
    """Scenarios on one project.

    file    in the project's folder; an example's file loses its rules, and the `see` steps that `keep` does not name
    bugs    name -> a pattern for `SCENARIO PATTERN: VALUES CAUSE` of its findings; a run must find these and no others
    """

    folder: Path
    file: str
    bugs: dict[str, str]
    scenario: str = ""
    planted: str = ""
    keep: str = ""


MARKET, LOYALTY = TOP / "examples" / "market", TOP / "examples" / "loyalty"
MARKET_BUGS = {
    "oversell": r"checkout read-modify-write",
    "lost-update": r"wallet read-modify-write",
    "dual-write": r"checkout dual-write",
    "double-charge": r"checkout retry-without-key",
    "early-ack": r"checkout (early-acknowledgement|lost-job)",
}
LOYALTY_BUGS = {"double-spend": r"redeem read-modify-write", "auto-ack": r"earn (early-acknowledgement|lost-job)"}
REFUSED_ORDER = {"a placed order gets 400": r"(order_|partner_stockrecord).*UPDATE django_session\)\] was lost"}
REFUSED_SIGNUP = {"a new account gets 400": r"auth_user.*UPDATE django_session\)\] was lost"}
CASES = {
    "oscar-basket": Case(PROJECTS / "oscar", "scenarios.toml", {"lost update": rf"basket_line.*{HELD}"}, "basket"),
    "oscar-signup": Case(PROJECTS / "oscar", "scenarios.toml", {"two accounts": rf"auth_user.*{HELD}"} | REFUSED_SIGNUP, "signup"),
    "oscar-checkout": Case(
        PROJECTS / "oscar", "scenarios.toml", {"oversold": rf"(order_|partner_stockrecord).*{HELD}"} | REFUSED_ORDER, "checkout"
    ),
    "oscar-allocate": Case(PROJECTS / "oscar", "scenarios.toml", REFUSED_ORDER, "allocate"),
    "prefect-event": Case(PROJECTS / "prefect", "scenarios.toml", {"lost event": r"events.*server crashed"}),
    "gitea-webhook": Case(PROJECTS / "gitea", "scenarios.toml", {"lost webhook": r"hook_task: no row added.*(was lost|crashed)"}),
    "redmine-cycle": Case(PROJECTS / "redmine", "scenarios.toml", {"cycle": rf"issue_relations.*{HELD}"}),
    "market-bugs": Case(MARKET, "market.toml", MARKET_BUGS, planted="all"),
    "market-cache": Case(MARKET, "market.toml", {"stale-cache": r"price cache-aside-race"}, "price", "all", keep="shown"),
    "market-fixed": Case(MARKET, "market.toml", {}, planted="none", keep="shown"),
    "loyalty-bugs": Case(LOYALTY, "loyalty.toml", LOYALTY_BUGS, planted="all"),
    "loyalty-redelivery": Case(LOYALTY, "loyalty.toml", {"double-credit": r"earn retry-without-key"}, planted="double-credit"),
    "loyalty-fixed": Case(LOYALTY, "loyalty.toml", {}, planted="none"),
    **{
        f"safe-{file.parent.name}-{name}": Case(file.parent, file.name, {}, name)
        for file in sorted(PROJECTS.glob("*/safe.toml"))
        for name in re.findall(r"(?m)^\[(\w+)\]", file.read_text())
    },
}


def read_option(name: str) -> str:
    return next((word.partition("=")[2] for word in sys.argv if word.startswith(f"--{name}=")), "")


def wait_until_ready(case: Case, project: str) -> None:
    """Wait until the file's `ready` request succeeds. A first start creates the schema, which takes longer than a run would wait."""
    settings, deadline = tomllib.loads((case.folder / case.file).read_text()), time.monotonic() + START_S
    service, port = settings["service"].split(":")
    container = list_containers(project, service)[0]
    while time.monotonic() < deadline:
        if address := run_docker("inspect", "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", container):
            with contextlib.suppress(OSError), contextlib.closing(HTTPConnection(address, int(port), timeout=5)) as connection:
                connection.request(*settings["ready"].split()[:2], headers={"Host": "localhost"})
                if connection.getresponse().status == 200:
                    return
        time.sleep(1)
    sys.exit(f"{case.folder.name} did not answer `{settings['ready']}` within {START_S} s")


def install_gitea() -> None:
    """Install Gitea from conda-forge, unless that is done."""
    target = INSTALLED / "gitea"
    if not (target / "bin" / "gitea").is_file():
        run_checked(["micromamba", "create", "-y", "-p", str(target), "-c", "conda-forge", "--no-deps", GITEA], TOP, {})


@contextlib.contextmanager
def open_project(case: Case) -> Iterator[str]:
    """Yield the name of the case's project, which is installed, started and removed here unless --project names one."""
    if project := read_option("project"):
        yield project
        return
    name, environment = case.folder.name, {"BUGS": case.planted}
    if (case.folder / "requirements.txt").is_file():
        install_program(name)
    elif name == "gitea":
        install_gitea()
    compose = ["docker-compose", "-p", project := f"effects{name}{os.getpid()}"]
    try:
        run_checked([*compose, "up", "-d", "--build"], case.folder, environment)
        wait_until_ready(case, project)
        yield project
    finally:
        run_checked([*compose, "down", "-v", "-t", "1", "--rmi", "local"], case.folder, environment)


def write_scenarios(case: Case) -> Path:
    """Return the case's scenario file; for an example, a copy without its rules."""
    source = case.folder / case.file
    if not case.planted:
        return source
    INSTALLED.mkdir(parents=True, exist_ok=True)
    copy = INSTALLED / f"{source.stem}-{case.keep or 'bare'}.toml"
    copy.write_text(re.sub(rf"(?m)^(rule\.|see\.(?!{case.keep} )).*\n", "", source.read_text()))
    return copy


def run_timed(*arguments: str, stops_at_first: bool) -> tuple[int, float | None, float]:
    """Run the command line and show its output. Return the exit code, and the seconds until its first finding and until its end."""
    start, first = time.monotonic(), None
    command = [sys.executable, "-u", "-P", "-m", "splitbrain", *arguments]
    with subprocess.Popen(command, cwd=TOP, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        try:
            for line in run.stdout or ():
                seconds = round(time.monotonic() - start, 1)
                print(f"  {seconds:6.1f}  {line}", end="", flush=True)
                if first is None and line.lstrip().startswith("found "):
                    first = seconds
                    if stops_at_first:
                        run.send_signal(signal.SIGINT)
        except BaseException:
            run.terminate()
            print(run.communicate()[0])
            raise
    return run.returncode, first, round(time.monotonic() - start, 1)


def read_findings(case: Case, anomalies: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return each finding with its cause, and the known bug that it is, if any."""
    findings = []
    for anomaly in anomalies:
        finding = {"scenario": anomaly["key"], "pattern": anomaly.get("kind") or ""}
        finding |= {key: anomaly["witness"][key] for key in ("rule", "values", "cause")}
        text = "{scenario} {pattern}: {values} {cause}".format(**finding)
        findings.append(finding | {"bug": next((name for name, pattern in case.bugs.items() if re.search(pattern, text)), None)})
    return findings


def list_new_findings(name: str, findings: list[dict[str, Any]]) -> list[str]:
    """Return what these findings have that the case's newest ordinary run has not."""

    def identify(finding: dict[str, Any]) -> str:
        return finding["bug"] or "{scenario} {rule}".format(**finding)

    path = FIGURES / "effects.jsonl"
    rows = [json.loads(line) for line in path.read_text().splitlines()] if path.is_file() else []
    ordinary = [row.get("findings", []) for row in rows if row["case"].startswith(f"{name}, run ")]
    return sorted(set(map(identify, findings)) - set(map(identify, ordinary[-1] if ordinary else [])))


def run_case(name: str, start_project: Callable[[], str], mode: str) -> dict[str, Any]:
    """Run a case once, and return its figures. `mode` is "exhaustive", "first" or ""."""
    case, store, is_exhaustive, is_first = CASES[name], INSTALLED / "store" / name, mode == "exhaustive", mode == "first"
    options = [*(["--trial", case.scenario] if case.scenario else []), *(["--exhaustive"] if is_exhaustive else [])]
    file = str(write_scenarios(case).relative_to(TOP))
    options += ["--compose", start_project(), "--yes-outside", "--allow-faults=kill", "--store", str(store), "--no-html"]
    code, first, seconds = run_timed("run", file, *options, stops_at_first=is_first)
    if code not in (0, 1, 2) and not (is_first and first):
        return {"passed": False, "exit": code}
    results = json.loads((store / "latest" / "results.json").read_text())
    code = {True: 0, False: 1}.get(results["valid"], 2) if is_first else code
    facts = results["checkers"]["scenarios"]["facts"]
    findings, warnings = read_findings(case, results["anomalies"]), read_findings(case, facts["warnings"])
    missed = set(list(case.bugs)[: 1 if is_first else None]) - {each["bug"] for each in findings}
    # Some planted bugs show only after an unknown outcome, which is a warning by design.
    only_warned = missed & {each["bug"] for each in warnings if case.planted}
    figures = {
        "passed": code == bool(case.bugs) and missed == only_warned and all(each["bug"] for each in findings),
        "verdict": ("valid", "invalid", "unknown")[code],
        "reason": results["reason"],
        "first_finding_s": first,
        "run_s": seconds,
        "load": round(os.getloadavg()[0], 1),
        "trials": facts["trials"],
        "coverage": {key: len(value) if isinstance(value, list) else value for key, value in facts["coverage"].items()},
        "findings": findings,
        "only_warned": sorted(only_warned),
        "missed": sorted(missed - only_warned),
        "warnings": ["{scenario}: {rule}".format(**each) for each in warnings],
    }
    if is_exhaustive:
        figures["only_exhaustive"] = list_new_findings(name, findings)
        figures["passed"] &= not figures["only_exhaustive"]
    return figures


def main() -> int:
    """Run the cases that the command line names, or all of them."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the project is taken down
    os.environ.setdefault("LOYALTY_PASSWORD", "open-sesame")
    validation, runs = Validation("effects"), read_int_option("runs", 1)
    mode = next((each for each in ("exhaustive", "first") if f"--{each}" in sys.argv), "")
    for name in select_cases(CASES):
        with contextlib.ExitStack() as stack:
            start_once = cache(partial(stack.enter_context, open_project(CASES[name])))  # not at all if every run has passed before
            for number in range(1, runs + 1):
                title = f"{name}, {f'{mode} run'.strip()} {number}"
                validation.run_case(title, partial(run_case, name, start_once, mode))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
