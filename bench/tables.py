"""Times `splitbrain run --nemesis assess` from the command to the whole table, on the projects of testkit/harness/assessed_projects.py.

    ./dev bench tables [--commit=REVISION] [--repeats=N] [--again] [NAME]...

Nothing else may run. With --commit, each run of the working tree is followed by one of that revision. The run folders stay in .venv/tables.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from builds import Build
from evidence_blocks import Row
from validation import TOP, Validation, read_int_option, select_cases

sys.path.insert(0, str(TOP))

from splitbrain.harness.core.events.run import Started
from splitbrain.harness.store.events import read_events
from testkit.harness import assessed_projects

PROJECTS = {
    "postgres": assessed_projects.write_postgres,
    "etcd": assessed_projects.write_etcd,
    "sentinel": assessed_projects.write_sentinel,
    "patroni": assessed_projects.write_synchronous_patroni,
    "mongodb": assessed_projects.write_mongodb,
}
FOLDER = TOP / ".venv" / "tables"
ROW_FIELDS = ("valid", "lost", "writes_down_s")
LIMIT_S = 1500
SETTLE_S = 2.0  # the Engine is still busy when a command has ended


@contextmanager
def count_created_containers() -> Iterator[Counter[str]]:
    """Yield a count of the "own" containers and those of the "project", which is filled when the block ends."""
    counts: Counter[str] = Counter()
    command = ["docker", "events", "--filter", "type=container", "--filter", "event=create", "--format", "{{.Actor.Attributes.image}}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as events:
        try:
            yield counts
        finally:
            events.terminate()
        counts.update("own" if image.startswith("splitbrain/helper:") else "project" for image in events.communicate()[0].split())


def read_machine_cpu_s() -> float:
    """Return the CPU seconds that all programs have used so far, with the Engine, the containers and the kernel."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def measure_failing_s(assessment: Path) -> float:
    """Return for how long at least one row was between its failure and the end of its recovery."""
    spans = []
    for file in assessment.glob("parts/*/events.jsonl"):
        events = read_events(file)
        started, phases = events.first(Started), events.phase_starts
        if started is not None and "fault" in phases and "settle" in phases:
            spans.append((started.wall_ns + phases["fault"], started.wall_ns + phases["settle"]))
    total_ns = covered_ns = 0
    for start, end in sorted(spans):
        total_ns += max(0, end - max(start, covered_ns))
        covered_ns = max(covered_ns, end)
    return total_ns / 1e9


def time_table(build: Build, file: Path) -> Row:
    """Play all rows of a project once."""
    store = file.parent / f"store-{build.commit}"
    time.sleep(SETTLE_S)
    cpu_before_s = read_machine_cpu_s()
    with count_created_containers() as containers:
        done = build.run("run", "--compose", str(file), "--nemesis", "assess", "--offline", "--store", str(store), timeout_s=LIMIT_S)
    machine_cpu_s = read_machine_cpu_s() - cpu_before_s
    assessment = (store / "latest").resolve()
    if not (assessment / "results.json").is_file():
        sys.exit(done.errors)
    (assessment / "output.txt").write_text(done.errors + done.output)
    rows = json.loads((assessment / "results.json").read_text())["assessment"]
    return {
        "passed": all(row["valid"] != "unknown" for row in rows),
        "commit": build.commit,
        "wall_s": round(done.wall_s, 1),
        "cpu_s": round(done.cpu_s, 1),
        "machine_cpu_s": round(machine_cpu_s, 1),
        "failing_s": round(measure_failing_s(assessment), 1),
        "containers": dict(containers),
        "plays": len(list(assessment.glob("parts/*/events.jsonl"))),
        "rows": {row["failure"]: [row[field] for field in ROW_FIELDS] for row in rows},
    }


def main() -> int:
    revision = next((word.partition("=")[2] for word in sys.argv if word.startswith("--commit=")), "")
    builds = {"": Build("")} | ({f"@{revision}": Build(revision)} if revision else {})
    for build in builds.values():
        build.run("prepare", "quorum_store", "--cluster", "docker", timeout_s=LIMIT_S)  # each has a helper image of its own
    validation = Validation("tables")
    for name in select_cases(PROJECTS):
        folder = FOLDER / name
        shutil.rmtree(folder / "config", ignore_errors=True)
        folder.mkdir(parents=True, exist_ok=True)
        file = PROJECTS[name](folder)
        for repeat in range(1, read_int_option("repeats", 1) + 1):
            for suffix, build in builds.items():
                validation.run_case(f"{name}{suffix}#{repeat}", partial(time_table, build, file))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
