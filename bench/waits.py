"""Measures how much of a run's wall time is spent on faults, in this checkout and at an earlier commit.

    ./dev bench waits [--before REV] [etcd] [patroni] [drill]

Times are those of the whole command. Images and kernels are built beforehand. The runs are kept in store/waits.

etcd, patroni  Both play the episodes that the earlier default lists, in the same order, so that new and shorter ones do not count as a
               gain. They run side by side, since they mostly wait for the system's timers. Patroni runs on copies.
drill          The README's command, on a fresh project each, one after the other.
"""

from __future__ import annotations

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor

from admission import measure_load
from builds import COPIES, Build
from copies import Project
from evidence_blocks import Row, format_source, format_table, read_newest_rows
from real_cases import BEFORE
from untuned import RUN_TIMEOUT_S
from validation import FIGURES, TOP

from splitbrain.harness.core.protocols.schedule import EPISODES_EVENT
from splitbrain.harness.store.events import read_events

PATRONI = TOP / "examples/patroni/compose.yaml"
EPISODE_CASES = {
    "etcd": ["etcd", "--time-limit", "60"],
    "patroni": ["--compose", str(PATRONI), "--rate", "40", "--time-limit", "300"],
}
DRILL = ["--via", "haproxy:5432", "--workload", "set", "--time-limit", "45", "--max-outage", "10s"]
CASES = (*EPISODE_CASES, "drill")
CURRENT_SIDE = ", after"  # ends the name of a case that measured this checkout
VERDICTS = {0: "VALID", 1: "INVALID", 2: "UNKNOWN"}
# No command builds this image alone.
BUILD_HELPER_IMAGE = """
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.clusters.docker.images import ensure_images

ensure_images(Engine(), None, False, print)
"""


def prepare_build(case: str, build: Build) -> None:
    """Download and build what the first run of this version would otherwise spend its time on."""
    python = [str(build.python), "-P"]
    prepare = [*python, "-m", "splitbrain", "prepare"]
    prepare_nodes = [*prepare, "etcd"] if case == "etcd" else [*python, "-c", BUILD_HELPER_IMAGE]
    for command in (prepare_nodes, [*prepare, "--kernels"]):
        if subprocess.run(command, cwd=TOP, stdout=sys.stderr).returncode:
            sys.exit(f"{case}: commit {build.commit} could not be prepared")


def measure_run(case: str, build: Build, arguments: list[str]) -> None:
    """Make one run, and store its row."""
    store = TOP / "store" / "waits" / case.replace(", ", "-")
    with measure_load() as load:
        finished = build.run("run", *arguments, "--seed", "1", "--yes", "--store", str(store), timeout_s=RUN_TIMEOUT_S)
    print(finished.errors, finished.output, file=sys.stderr)
    if finished.code not in VERDICTS:
        sys.exit(f"{case}: the run ended with code {finished.code}")
    events = read_events(max(store.glob("2*/events.jsonl")))
    phases = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
    row = {
        "commit": build.commit,
        "case": case,
        "verdict": VERDICTS[finished.code],
        "wall_s": round(finished.wall_s, 1),
        "settle_s": round(phases["final"] - phases["settle"], 1),
        "played": next((event["played"] for event in events if event["event"] == EPISODES_EVENT), None),
        "load": load["mean_load"],
    }
    print(json.dumps(row), flush=True)
    with (FIGURES / "waits.jsonl").open("a") as file:
        file.write(json.dumps(row) + "\n")


def measure_side_by_side(case: str, builds: Mapping[str, Build], arguments: list[str]) -> None:
    with ThreadPoolExecutor() as pool:
        try:
            list(pool.map(lambda side: measure_run(f"{case}, {side}", builds[side], arguments), builds))
        finally:  # Ctrl-C does not reach a build's commands
            for build in builds.values():
                build.stop()


def measure_episodes(case: str, builds: Mapping[str, Build]) -> None:
    earlier_default = COPIES / builds["before"].commit / "source/nemeses/schedules/default.toml"
    with tempfile.TemporaryDirectory(prefix="splitbrain-bench-") as folder:
        schedule = shutil.copy(earlier_default, f"{folder}/episodes.toml")
        measure_side_by_side(case, builds, [*EPISODE_CASES[case], "--schedule", schedule])


def measure_case(case: str, builds: Mapping[str, Build]) -> None:
    for build in builds.values():
        prepare_build(case, build)
    if case == "etcd":
        measure_episodes(case, builds)
        return
    project = Project(PATRONI)
    with project.build():
        if case == "patroni":
            measure_episodes(case, builds)
            return
        arguments = ["--compose", project.name, *DRILL, "--schedule", str(PATRONI.with_name("drill.toml"))]
        for side, build in builds.items():
            with project.start():
                measure_side_by_side(case, {side: build}, arguments)


def _format_row(row: Row) -> tuple[object, ...]:
    episodes = ("-", "-") if row["played"] is None else (len(row["played"]), f"{60 * len(row['played']) / row['wall_s']:.2f}")
    name = row["case"].removesuffix(CURRENT_SIDE)
    return name, f"{row['wall_s']:.0f} s", f"{row['settle_s']:.0f} s", *episodes, row["verdict"], row["load"]


def format_waits() -> Iterator[str]:
    """Yield the table of the newest runs, without those of the earlier commit."""
    rows = [row for row in read_newest_rows("waits") if row["case"].endswith(CURRENT_SIDE)]
    if not rows:
        yield "No run is recorded."
        return
    yield from format_table("run | wall time | settling | completed episodes | per minute | verdict | load average", map(_format_row, rows))
    yield from format_source("./dev bench waits", "waits", rows)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--before", default=BEFORE, metavar="REV", help="the earlier commit (default: %(default)s)")
    parser.add_argument("cases", nargs="*", default=CASES)
    options = parser.parse_args()
    if not set(options.cases).issubset(CASES):
        parser.error(f"the cases are {', '.join(CASES)}")
    for case in options.cases:
        measure_case(case, {"before": Build(options.before), "after": Build("")})
    return 0


if __name__ == "__main__":
    sys.exit(main())
