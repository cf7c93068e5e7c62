"""Measures whether the verdict names the one harmful fault among five harmless ones, in real runs on the local cluster.

    ./dev bench causes [CASE...] [--jobs=4]

Only the short verdict is scored. A control has the harmless faults alone, and must lose nothing. A case is finished once it has lost
writes, whatever the verdict blames, so resuming never repeats a wrong answer.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from evidence_blocks import Row
from validation import TOP, Validation, read_int_option, select_cases

STORE = TOP / "store" / "causes"
# The start of a fault in `kill of n1 (4.1 to 6.8 s)`, and that of a time when all nodes were down.
NAMED_TIME = re.compile(r"(?:\((?:from )?|down (?:at once )?(?:from|for a moment between) )(\d+\.\d) (?:to |s )")
ROUNDING_S = 0.06


class Step(NamedTuple):
    """A fault, and the time from its end to the next one."""

    fault: str
    target: str
    lasts_s: float = 0.3
    rest_s: float = 0.9


class System(NamedTuple):
    """A system with its faults. `positions` are the places of the harmful fault among the others, for each workload."""

    arguments: str
    harmful: Step
    harmless: list[Step]
    positions: dict[str, tuple[int, ...]]


PAUSE, DISCONNECT = Step("pause", "n1"), Step("clients", "n1")
SYSTEMS = {
    "redis": System(
        "redis --nodes 1 -o topology=single -o persistence=none -o T=1",
        Step("kill", "n1", rest_s=1.5),
        [PAUSE, DISCONNECT, PAUSE, DISCONNECT, PAUSE],
        {"set": (0, 2, 4), "register": (1, 3, 5), "write-once": (2, 3, 4), "list-append": (1, 3, 4)},
    ),
    "quorum": System(
        "quorum_store -o fsync=never",
        Step("power", "all", rest_s=2.5),
        [Step("partition", "n1"), Step("kill", "n2", rest_s=1.5), Step("pause", "n3"), Step("partition", "n2"), PAUSE],
        {"set": (1, 3, 5), "register": (0, 2, 4), "write-once": (1, 2, 3, 4)},
    ),
    "aof": System(
        "redis --nodes 1 -o topology=single -o T=1",
        Step("power", "n1", rest_s=1.5),
        [PAUSE, Step("stop", "n1", rest_s=1.5), DISCONNECT, Step("stop", "n1", rest_s=1.5), PAUSE],
        {"set": (1, 2, 4), "write-once": (0, 3, 5)},
    ),
    "sentinel": System(
        "redis",
        Step("partition", "primary", lasts_s=6, rest_s=12),
        [Step("pause", "n2"), Step("partition", "n3"), PAUSE, Step("partition", "n2"), Step("pause", "n3")],
        {"set": (0, 2, 3, 5)},
    ),
}


class Case(NamedTuple):
    """One run. A control has no `position`."""

    system: System
    workload: str
    position: int | None


def list_cases() -> dict[str, Case]:
    """Return the cases by name."""
    cases = {}
    for name, system in SYSTEMS.items():
        cases[f"{name}/control"] = Case(system, "set", None)
        for workload, positions in system.positions.items():
            cases |= {f"{name}/{workload}/{position}": Case(system, workload, position) for position in positions}
    return cases


def write_schedule(case: Case, path: Path) -> float:
    """Write a case's schedule, and return its length in seconds."""
    steps = list(case.system.harmless)
    if case.position is not None:
        steps.insert(case.position, case.system.harmful)
    lines, at_s = [], 0.2
    for step in steps:
        lines.append(f'[[line]]\nat = "{at_s:.1f}s"\nfault = "{step.fault}"\ntarget = "{step.target}"\nfor = "{step.lasts_s}s"\n')
        at_s += step.lasts_s + step.rest_s
    path.write_text("\n".join(lines))
    return at_s


def read_injections(folder: Path) -> dict[int, Row]:
    """Return line of the schedule -> the index and the times of its verified injection."""
    invoked, injections = {}, {}
    for op in map(json.loads, (folder / "history.jsonl").read_text().splitlines()[1:]):
        if isinstance(op["process"], int) or op["f"] == "heal":
            continue
        if op["type"] == "invoke":
            invoked[op["process"]] = op
        elif op["type"] == "ok":
            call = invoked[op["process"]]
            injections[op["value"]["line"]] = {"index": call["index"], "from_s": call["time"] / 1e9, "to_s": op["time"] / 1e9}
    return injections


def list_named_lines(output: str, rows: list[Row], injections: dict[int, Row]) -> list[int]:
    """Return the lines of the schedule whose faults the headline and the likely cause name, in that order."""
    named = []
    if re.search(r"^INVALID .* lost when ", output, re.MULTILINE):
        row = max(rows, key=lambda row: row.get("lost", 0))
        named += [line for line, injection in injections.items() if injection["index"] in row["ops"]]
    cause = re.search(r"^  likely cause(.*(?:\n {16}.*)*)", output, re.MULTILINE)
    for time_s in map(float, NAMED_TIME.findall(" ".join(cause[1].split()) if cause else "")):
        named += [line for line, each in injections.items() if each["from_s"] - ROUNDING_S <= time_s <= each["to_s"] + ROUNDING_S]
    return list(dict.fromkeys(named))


def run_case(case: Case) -> Row:
    """Run a case, and score its verdict."""
    store = Path(tempfile.mkdtemp(dir=STORE))
    seconds = write_schedule(case, store / "faults.toml")
    options = f"{case.system.arguments} --cluster local --workload {case.workload} --rate 60 --healthy 1 --time-limit {seconds:.1f}"
    command = [sys.executable, "-P", "-m", "splitbrain", "run", *shlex.split(options)]
    command += ["--seed", str(case.position or 0), "--schedule", str(store / "faults.toml"), "--store", str(store)]
    done = subprocess.run(command, cwd=TOP, capture_output=True, text=True, stdin=subprocess.DEVNULL)
    (store / "verdict.txt").write_text(done.stdout + done.stderr)
    path = next(store.glob("*/results.json"), None)
    if path is None:
        return {"passed": False, "store": store.name}
    results, injections = json.loads(path.read_text()), read_injections(path.parent)
    lost = sum(counts["on_no_node"] for counts in results["at_end"])
    figures = {"lost": lost, "faults": len(injections), "store": store.name}
    if case.position is None:
        return {"passed": bool(results["at_end"]) and not lost and len(injections) == len(case.system.harmless), **figures}
    named = list_named_lines(done.stdout, results["availability"], injections)
    return {"passed": lost > 0 and len(injections) > len(case.system.harmless), "harmful": case.position, "named": named, **figures}


def main() -> int:
    """Run the cases that are not finished. Return 0 if all are then."""
    cases, validation = list_cases(), Validation("causes")
    STORE.mkdir(parents=True, exist_ok=True)

    def run(name: str) -> None:
        validation.run_case(name, lambda: run_case(cases[name]))

    with ThreadPoolExecutor(read_int_option("jobs", 4)) as pool:
        list(pool.map(run, select_cases(cases)))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
