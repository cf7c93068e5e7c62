"""Checks that a replayed schedule injects the same faults in the same order on the same nodes, within 50 ms of the recorded times.

    ./dev prove replay [local|docker] [RUNS]

It uses quorum_store on the local cluster and etcd on Docker. Each seed runs twice: first with random faults (every third seed with a
written schedule that has conditions), then with `--schedule RUN/schedule.toml`.
"""

from __future__ import annotations

import sys
import tomllib
from pathlib import Path
from typing import Any

from validation import TOP, Validation, run_splitbrain

TOLERANCE_S = 0.05
RUNS = 3
LIMIT_S = 20
SYSTEMS = {"local": "quorum_store --cluster local", "docker": "etcd --cluster docker"}
KINDS = "partition,kill,pause,clock,restart"
UNITS = {"ms": 0.001, "s": 1.0}
CONDITIONAL_SCHEDULE = """
[[line]]
name = "stop"
at = "2s..4s"
fault = "pause"
target = "one"
for = "1s..2s"
[[line]]
when = "stop heals"
fault = "partition"
target = "one of others of stop"
for = "3s"
until = "ops acknowledged > 100"
[[line]]
every = "4s..6s"
from = "8s"
fault = "kill"
target = "minority"
for = "500ms..1s"
"""


def parse_seconds(text: str) -> float:
    """Parse a duration in a recorded schedule, and return seconds."""
    unit = "ms" if text.endswith("ms") else "s"
    return float(text.removesuffix(unit)) * UNITS[unit]


def read_last_run(store: Path) -> tuple[Path, list[dict[str, Any]]]:
    """Return the folder of a store's last run, and the lines of its recorded schedule."""
    folder = sorted(path for path in store.iterdir() if not path.is_symlink())[-1]
    return folder, tomllib.loads((folder / "schedule.toml").read_text()).get("line", [])


def run(arguments: str, store: Path) -> tuple[int, str]:
    code, output, _ = run_splitbrain(*arguments.split(), "--store", str(store), "--quiet", timeout_s=300)
    return code, output


def list_differences(first: list[dict[str, Any]], again: list[dict[str, Any]]) -> list[str]:
    """Describe how the replay's faults differ from the original's, ignoring times. The list is empty if they are the same."""
    found = []
    if [line["fault"] for line in first] != [line["fault"] for line in again]:
        found.append(f"faults {[line['fault'] for line in first]} became {[line['fault'] for line in again]}")
    for number, (a, b) in enumerate(zip(first, again, strict=False), 1):
        same = {key for key in {*a, *b} - {"at", "for"} if a.get(key) == b.get(key)}
        if different := sorted({*a, *b} - {"at", "for"} - same):
            found.append(f"line {number}: {', '.join(f'{key} {a.get(key)} became {b.get(key)}' for key in different)}")
    return found


def measure_deviations(first: list[dict[str, Any]], again: list[dict[str, Any]]) -> list[float]:
    """Return how many seconds each fault's start and end deviate from the record. Faults that last until the time limit have no end."""
    found = []
    for a, b in zip(first, again, strict=False):
        found.append(abs(parse_seconds(a["at"]) - parse_seconds(b["at"])))
        if "for" in a and "for" in b and parse_seconds(a["at"]) + parse_seconds(a["for"]) < LIMIT_S:
            found.append(abs(parse_seconds(a["at"]) + parse_seconds(a["for"]) - parse_seconds(b["at"]) - parse_seconds(b["for"])))
    return found


def run_and_replay(cluster: str, seed: int) -> dict[str, object]:
    """Make a run and replay it, and return how they differ."""
    store = TOP / "store" / f"replay-{cluster}"
    store.mkdir(parents=True, exist_ok=True)
    script = store.parent / "replay-waiting.toml"
    script.write_text(CONDITIONAL_SCHEDULE)
    faults = f"--schedule {script}" if seed % 3 == 0 else f"--nemesis {KINDS} --interval 5"
    code, output = run(f"run {SYSTEMS[cluster]} {faults} --seed {seed} --healthy 2 --time-limit {LIMIT_S}", store)
    folder, first = read_last_run(store)
    code_again, _ = run(f"run {folder / 'plan.toml'} --schedule {folder / 'schedule.toml'}", store)
    replayed, again = read_last_run(store)
    if replayed == folder or not first:
        return {"passed": False, "said": output.strip()[-300:]}
    found, deviations = list_differences(first, again), measure_deviations(first, again)
    return {
        "passed": not found and max(deviations) <= TOLERANCE_S,
        "faults": len(first),
        "farthest_ms": round(max(deviations) * 1e3, 1),
        "mean_ms": round(sum(deviations) / len(deviations) * 1e3, 1),
        "different": found,
        "exits": [code, code_again],
    }


def main() -> int:
    """Run the seeds on each cluster."""
    validation = Validation("replay")
    runs = next((int(text) for text in sys.argv[1:] if text.isdigit()), RUNS)
    for cluster in [name for name in SYSTEMS if name in sys.argv[1:]] or list(SYSTEMS):
        for seed in range(1, runs + 1):
            validation.run_case(f"{cluster}, seed {seed}", lambda c=cluster, s=seed: run_and_replay(c, s))
    return validation.finish()


if __name__ == "__main__":
    sys.exit(main())
