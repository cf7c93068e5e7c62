"""Draws a store and a schedule from a seed."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

from testkit.simulation.running import Run, play
from testkit.simulation.stores import Store

FAULTS = ("kill", "stop", "pause", "partition", "partition", "power")
SHAPES = ("split", "split", "split", "alone", "one-way")
READS = ("-w", "reads=0.1")
LOADS = ((), (), READS, (*READS, "--consistency", "eventual-consistency"))
TARGETS = ("primary-or-one", "primary-or-one", "primary-or-one", "one", "majority", "all")
SAFEGUARDS = ("waits_for_replicas", "syncs", "hands_over", "steps_down", "fences", "keeps_primary")
MAX_FAULTS, MAX_FAULT_S = 4, 6.0


def draw_store(rng: Random) -> Store:
    """Return a store of any layout, which lacks about half of the safeguards."""
    nodes, shards = rng.choice([(1, 1), (3, 1), (3, 1), (3, 1), (5, 1), (3, 2)])
    return Store(
        nodes=nodes,
        shards=shards,
        controller=nodes > 1 and rng.random() < 0.25,
        fails_over=rng.random() < 0.9,
        names_shards=rng.random() < 0.7,
        misses_first_poll=shards > 1 and rng.random() < 0.5,
        **{name: rng.random() < 0.5 for name in SAFEGUARDS},
    )


def draw_lines(rng: Random, store: Store) -> list[dict[str, Any]]:
    """Return the lines of a schedule. A fault begins during the previous one, just after it, or later."""
    lines, at_s = [], rng.uniform(0.5, 1.5)
    for _ in range(rng.randint(1, MAX_FAULTS)):
        line = {"fault": rng.choice(FAULTS), "target": rng.choice(TARGETS), "at": round(at_s, 2)}
        line["for"] = round(rng.uniform(0.3, MAX_FAULT_S), 2)
        if line["fault"] == "partition" and store.nodes == 1:
            line["fault"] = "clients"
        elif line["fault"] == "partition":  # "all" would leave nobody on the other side
            line |= {"shape": rng.choice(SHAPES), "target": line["target"].replace("all", "primary-or-one")}
        lines.append(line)
        overlapping, close, apart = rng.uniform(0.05, line["for"]), line["for"] + rng.uniform(0, 1), line["for"] + rng.uniform(1, 4)
        at_s += rng.choice([overlapping, close, apart])
    return lines


def play_random_run(folder: Path, seed: int, is_skewed: bool = False) -> Run:
    """Play the store and the schedule of this seed. The folder has both, in compose.yaml and faults.toml.

    With `is_skewed`, a line `skew` changes a clock for all that time, which these stores do not mind.
    """
    rng = Random(seed)
    store = draw_store(rng)
    lines = draw_lines(rng, store)
    seconds = max(line["at"] + line["for"] for line in lines) + 1
    if is_skewed:
        lines.append({"name": "skew", "fault": "clock", "target": "one", "offset": "-30s", "at": 0, "for": round(seconds, 2)})
    return play(folder, store, lines, round(seconds, 2), "--healthy", "2", *rng.choice(LOADS), seed=seed)
