"""Measures what a disposable copy costs, and what a search gains from several. Each part prints one JSON object.

    ./dev bench copies overhead [--repeats 5]   the seconds that a copy adds to `docker compose up` and `down`
    ./dev bench copies attached [--for 600]     the episodes that `search` completes on a running project
    ./dev bench copies copies [--for 600]       the same on copies

Images are built beforehand. Other options, such as --rate, go to `search`.

overhead  Both sides wait for the same health checks, stop without a grace period, and remove their volumes. They take turns.
search    The time counts from the start of the command, so it includes the start of each copy, but not that of the attached project.
          An episode counts if it ended within that time. The search is then interrupted; it does not shrink.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import secrets
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from validation import TOP

from splitbrain.harness.clusters.docker.compose_program import choose_program
from splitbrain.harness.clusters.docker.copies.lifecycle import CopySettings, open_copy
from splitbrain.harness.clusters.docker.copies.waiting import ReadinessWait
from splitbrain.harness.clusters.docker.engine import Engine
from splitbrain.harness.core.overload import measure_overload_s
from splitbrain.harness.core.protocols.copies import CopySource
from splitbrain.harness.core.util.machine_load import CpuMeter
from splitbrain.harness.experiments.search.episodes import NO_BACKGROUND, observe_episodes
from splitbrain.harness.store.events import read_events

POLL_S = 1.0
DOWN = ("down", "--volumes", "--timeout", "0")


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


class Project:
    """The Compose file as an ordinary project."""

    def __init__(self, file: Path) -> None:
        self.name = f"bench{secrets.token_hex(3)}"
        self._command = [*choose_program(), "-p", self.name, "-f", str(file)]

    def compose(self, *words: str) -> str:
        done = subprocess.run([*self._command, *words], capture_output=True, text=True)
        if done.returncode:
            sys.exit(done.stderr)
        return done.stdout.strip()

    @contextlib.contextmanager
    def build(self) -> Iterator[None]:
        try:
            self.compose("build")
            yield
        finally:
            self.compose(*DOWN, "--rmi", "local")

    @contextlib.contextmanager
    def start(self) -> Iterator[None]:
        try:
            self.compose("up", "--detach")
            with contextlib.closing(Engine()) as engine:
                ReadinessWait(engine, self.name, say, None).wait()
            yield
        finally:
            self.compose(*DOWN)


def time_block(block: contextlib.AbstractContextManager[Any]) -> tuple[float, float]:
    """Return the seconds for entering and for leaving."""
    begun = time.monotonic()
    with block:
        ready = time.monotonic()
    return round(ready - begun, 1), round(time.monotonic() - ready, 1)


def measure_overhead(project: Project, file: Path, repeats: int) -> dict[str, Any]:
    """A plain `up` does not check whether its images are current, so the copies do not either, except for the first."""
    source = CopySource((str(file),))
    first = time_block(open_copy(source, say))
    plain, copied = [], []
    for _ in range(repeats):
        plain.append(time_block(project.start()))
        copied.append(time_block(open_copy(source, say, CopySettings(reuse_images=True))))
    added_s = statistics.median(map(sum, copied)) - statistics.median(map(sum, plain))
    return {"added_s": round(added_s, 1), "plain_up_down_s": plain, "copy_up_down_s": copied, "copy_with_cached_build_up_down_s": first}


def measure_search(compose: str, limit_s: float, arguments: list[str]) -> dict[str, Any]:
    """Read the runs' events while the search goes on, since it removes most of their folders."""
    events_by_run: dict[str, list[Any]] = {}
    with tempfile.TemporaryDirectory(prefix="splitbrain-bench-") as store:
        words = ["search", "--compose", compose, "--for", f"{limit_s:g}s", "--no-shrink", "--yes", "--store", store, *arguments]
        deadline, meter = time.monotonic() + limit_s, CpuMeter()
        with subprocess.Popen([sys.executable, "-m", "splitbrain", *words], stdout=sys.stderr, start_new_session=True) as search:
            try:
                while search.poll() is None and time.monotonic() + POLL_S < deadline:
                    time.sleep(POLL_S)
                    for path in list_event_files(Path(store)):
                        with contextlib.suppress(OSError):
                            events_by_run[path.parent.name] = read_events(path) or events_by_run.get(path.parent.name, [])
                load, ended_early = meter.measure(), search.poll() is not None
            finally:
                search.send_signal(signal.SIGTERM)
    episodes = [[step.traits[0] for step in observe_episodes(events, NO_BACKGROUND)] for events in events_by_run.values()]
    return {
        "episodes": sum(map(len, episodes)),
        "episodes_by_run": episodes,
        "overloaded_s_by_run": [round(measure_overload_s(events)) for events in events_by_run.values()],
        "cpu_busy": round(load.busy, 2) if load else None,
        "ended_early": ended_early,
    }


def list_event_files(store: Path) -> list[Path]:
    return [folder / "events.jsonl" for folder in sorted(store.glob("search-*/runs/2*"))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    parser.add_argument("part", choices=("overhead", "attached", "copies"))
    parser.add_argument("--file", type=Path, default=TOP / "examples/patroni/compose.yaml")
    parser.add_argument("--repeats", type=int, default=5)
    parser.add_argument("--for", dest="limit_s", type=float, default=600)
    options, arguments = parser.parse_known_args()
    file = options.file.absolute()
    project = Project(file)
    with project.build():
        if options.part == "overhead":
            figures = measure_overhead(project, file, options.repeats)
        elif options.part == "attached":
            with project.start():
                figures = measure_search(project.name, options.limit_s, arguments)
        else:
            figures = measure_search(str(file), options.limit_s, arguments)
        print(json.dumps({"part": options.part, **figures, "compose": project.compose("version", "--short"), "cores": os.cpu_count()}))
    return int(figures.get("ended_early", False))


if __name__ == "__main__":
    sys.exit(main())
