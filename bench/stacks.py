"""Fails over the database behind real client libraries, and compares the reported outages with those of independent probes.

    ./dev bench stacks [CASE]... [--jobs=N] [--again]

One probe writes through the application, and others to each server of the database. A case passes if its verdict is as expected, and
the outages of both the application and the database are within a second of the probes'. `--jobs` runs several cases at once.
The run's folder gets the probes' log and the command's output. Gitea needs micromamba.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from effects import install_gitea
from failover import LEAD_S, PROBE_LOG, TOLERANCE_S, read_times
from failover_cases import Project, Write, retry
from failover_probe import Attempt, measure_outage, run_probes
from scenario_rules import INSTALLED, install_requirements, run_checked
from stack_probes import GITEA_LOGIN, open_gitea_probe, open_notes_probe, open_patroni_probes, open_redis_probes, open_stack_probe
from validation import TOP, Validation, read_int_option, run_splitbrain, select_cases

API = "api"  # the application's service, and the name of its probe
VERDICTS = {0: "VALID", 1: "INVALID", 2: "UNKNOWN"}


class Stack(NamedTuple):
    """An application with its database. Paths are relative to the repository."""

    compose_files: tuple[str, ...]
    system_file: str
    open_api_probe: Callable[[str], Write]
    open_database_probes: Callable[[Project], dict[str, Write]] = open_patroni_probes


class Case(NamedTuple):
    """One run: Compose's variables, the options of `splitbrain run`, and the verdicts that are right."""

    stack: Stack
    environment: dict[str, str]
    options: str
    verdicts: tuple[str, ...] = ("VALID",)


EXAMPLE = "examples/notes/compose.yaml"
NOTES = Stack((EXAMPLE,), "examples/notes/api.toml", open_notes_probe)
SQLALCHEMY = Stack((EXAMPLE, "bench/stacks/sqlalchemy.yaml"), "bench/stacks/api.toml", open_stack_probe)
HIKARI = Stack((EXAMPLE, "bench/stacks/hikari.yaml"), "bench/stacks/api.toml", open_stack_probe)
REDIS_PY = Stack(("bench/stacks/redis.yaml",), "bench/stacks/api.toml", open_stack_probe, open_redis_probes)
GITEA = Stack((EXAMPLE, "bench/stacks/gitea.yaml"), "bench/stacks/gitea.toml", open_gitea_probe)

STOP = "--schedule examples/notes/failover.toml --time-limit 12 --max-outage 20s"
LOSE_ANSWERS = "--schedule examples/notes/lost-answers.toml --time-limit 18"
UNPLUG = "--schedule bench/stacks/unplug.toml --time-limit 50 --rate 20"
FREEZE = "--schedule bench/stacks/freeze.toml --time-limit 30 --rate 20"
EITHER = ("VALID", "INVALID")  # Redis replicates asynchronously, so a failover may lose writes
CASES = {
    "sqlalchemy-default": Case(SQLALCHEMY, {"SETTINGS": "default"}, UNPLUG),
    "sqlalchemy-tuned": Case(SQLALCHEMY, {"SETTINGS": "tuned"}, UNPLUG),
    "hikari-default": Case(HIKARI, {"SETTINGS": "default"}, UNPLUG),
    "hikari-tuned": Case(HIKARI, {"SETTINGS": "tuned"}, UNPLUG),
    "redis-py-default": Case(REDIS_PY, {"SETTINGS": "default"}, FREEZE, EITHER),
    "redis-py-tuned": Case(REDIS_PY, {"SETTINGS": "tuned"}, FREEZE, EITHER),
    "gitea": Case(GITEA, {}, "--schedule examples/notes/failover.toml --time-limit 30 --rate 10"),
    "pool-broken": Case(NOTES, {"POOL": "broken"}, STOP, ("INVALID",)),
    "pool-fixed": Case(NOTES, {"POOL": "fixed"}, STOP),
    "retry-blind": Case(NOTES, {"POOL": "fixed", "RETRY": "blind"}, LOSE_ANSWERS, ("INVALID",)),
    "retry-idempotent": Case(NOTES, {"POOL": "fixed", "RETRY": "idempotent"}, LOSE_ANSWERS),
}


@contextlib.contextmanager
def open_project(name: str, case: Case) -> Iterator[Project]:
    """Bring the case's project up for the block."""
    project = Project(f"{name}{os.getpid()}", TOP)
    compose = ["docker-compose", "-p", project.name, *(f"--file={file}" for file in case.stack.compose_files)]
    try:
        run_checked([*compose, "up", "--detach", "--build"], TOP, case.environment)
        yield project
    finally:
        run_checked([*compose, "down", "--volumes", "--timeout", "1"], TOP, case.environment)


def open_probes(stack: Stack, project: Project) -> dict[str, Write]:
    """Return the probes by service. Raise unless the application takes a write."""
    write = stack.open_api_probe(project.find_address(API))
    write(0)
    return {API: write, **stack.open_database_probes(project)}


def run_case(name: str) -> dict[str, Any]:
    """Run a case beside its probes, and return its figures."""
    case = CASES[name]
    with open_project(name, case) as project:
        try:
            probes = retry(partial(open_probes, case.stack, project))
        except (OSError, RuntimeError) as error:
            return {"passed": False, "output": f"the application did not start: {error}"}
        arguments = ["run", case.stack.system_file, "--compose", project.name, "--yes-outside", *shlex.split(case.options)]
        with run_probes(probes) as attempts:
            code, output, seconds = run_splitbrain(*arguments, env={"GITEA_LOGIN": GITEA_LOGIN})
    print(f"$ splitbrain {shlex.join(arguments)}\n{output}", flush=True)
    stored = re.search(r"store/[\w-]+", output)
    if code not in VERDICTS or stored is None:
        return {"passed": False, "exit": code, "output": output[-1500:]}
    folder = TOP / stored[0]
    (folder / "output.txt").write_text(output)
    (folder / PROBE_LOG).write_text(json.dumps([each._asdict() for each in attempts]))
    figures = compare_outages(folder, attempts)
    passed = VERDICTS[code] in case.verdicts and figures["agrees"]
    conditions = {"run": folder.name, "command_s": round(seconds, 1), "load": round(os.getloadavg()[0], 1)}
    return {"passed": passed, "verdict": VERDICTS[code], **figures, **conditions}


def compare_outages(folder: Path, attempts: Sequence[Attempt]) -> dict[str, Any]:
    """Return what the run's fault cost, with the probes' outages beside the reported ones."""
    results = json.loads((folder / "results.json").read_text())
    rows = [row for row in results.get("availability", []) if row["ops"]]  # the time before the fault may have a row too
    if len(rows) != 1:  # the faults of each schedule overlap
        return {"agrees": False, "rows": len(rows)}
    (row,) = rows
    origin, load_end = read_times(folder)
    start = origin + row["from_s"] - LEAD_S

    def compare(outage: dict[str, Any], probed: Sequence[Attempt]) -> dict[str, Any]:
        probe_s = round(measure_outage(probed, start, load_end, load_end), 2)
        down_s = outage.get("down_s")
        return {"down_s": down_s, "probe_s": probe_s, "agrees": down_s is not None and abs(down_s - probe_s) <= TOLERANCE_S}

    api = compare(row.get("writes") or {}, [each for each in attempts if each.shard == API])
    # The database is up while any of its servers takes writes.
    database = compare(row.get("database") or {}, [each._replace(shard="any") for each in attempts if each.shard != API])
    costs = {"lost": row.get("lost"), "doubled": row.get("doubled")}
    return {"agrees": api["agrees"] and database["agrees"], "api": api, "database": database, **costs}


def main() -> int:
    """Run the cases that the command line names, or all."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))  # so that the projects are taken down
    validation, names = Validation("stacks"), select_cases(CASES)
    install_requirements(TOP / "bench" / "stacks" / "python", INSTALLED / "stacks")
    if "gitea" in names:
        install_gitea()
    with ThreadPoolExecutor(read_int_option("jobs", 1)) as pool:
        list(pool.map(lambda name: validation.run_case(name, partial(run_case, name)), names))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
