"""Defines the pattern matrix: for each pattern, an anomaly without it and a valid run with it, under the same faults.

A *pattern* is a technique of distributed systems, such as read repair, that a target can switch on and off. Each row of the matrix is a
file in the target's matrix/*.toml. It has `pattern`, `why` (one sentence), `source`, `expect` (anomaly types) and a [plan]. The row is run
in up to four variants of that plan, called *sides*. All sides use the same seed, so they get the same schedule.

off     without the pattern; must be invalid with one of the expected anomalies
on      with the pattern; must be valid, including coverage
near    with the most similar pattern, which does not prevent this anomaly; must be invalid like `off`
broken  `on` with one line of the pattern broken; must be invalid like `off`
"""

from __future__ import annotations

import hashlib
import re
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.util.private_folders import create_in_store
from splitbrain.harness.experiments.batch import merge_plans
from splitbrain.harness.experiments.broken import write_broken_target
from splitbrain.harness.store.plan import Plan, plan_from_mapping

SIDES = ("off", "on", "near", "broken")
SINGLE_RUN_SIDES = ("near", "broken")  # these need one successful run per row, not one per seed


class LineMutation(msgspec.Struct, forbid_unknown_fields=True):
    """A one-line change to a node's file that breaks the pattern, to show that the row detects this."""

    file: str
    line: str  # must occur exactly once; without its indentation
    into: str  # its replacement


class Row(msgspec.Struct, forbid_unknown_fields=True):
    """One pattern's row. `off`, `on` and `near` are merged into `plan`, table by table. `near` is empty if no pattern is similar."""

    pattern: str
    why: str
    source: str
    plan: dict[str, Any]
    expect: list[str]
    off: dict[str, Any] = {}
    on: dict[str, Any] = {}
    near: dict[str, Any] = {}
    near_is: str = ""  # describes the similar pattern, for the table
    broken: LineMutation | None = None
    divergence: bool = False  # replicas that stay different count as this row's anomaly
    same_runs: dict[str, str] = {}  # a side's fingerprint -> an earlier, equivalent fingerprint whose runs still count

    @property
    def sides(self) -> list[str]:
        """The sides that the row has."""
        return [side for side in SIDES if side not in SINGLE_RUN_SIDES or getattr(self, side)]

    @property
    def slug(self) -> str:
        """The pattern's name as part of a file's."""
        return re.sub(r"[^a-z0-9]+", "-", self.pattern.lower()).strip("-")

    def build_plan(self, side: str, seed: int, store: str, cluster: str) -> Plan:
        """Return the plan of one side. For the broken side, also write the mutated target into the store."""
        merged = merge_plans(self.plan, self.on if side == "broken" else getattr(self, side))
        if side == "broken":
            assert self.broken is not None, "the row has no such side"
            folder = Path(store) / "broken" / self.slug
            create_in_store(folder.parent)
            merged["target"] = write_broken_target(merged["target"], self.broken.file, self.broken.line, self.broken.into, folder)
        return plan_from_mapping({**merged, "seed": seed, "store": store, "cluster": cluster}, f"matrix row {self.pattern!r}, {side}")

    def fingerprint(self, side: str) -> str:
        """Return a hash of everything that a run of this side depends on. Results with another hash are outdated."""
        schedule = Path(self.plan.get("schedule", ""))
        plan = {**self.plan, "schedule": schedule.read_text()} if schedule.is_file() else self.plan  # its content, not its path
        parts = [plan, self.on if side == "broken" else getattr(self, side), self.expect, self.broken if side == "broken" else None]
        return hashlib.sha256(msgspec.json.encode(parts, order="deterministic")).hexdigest()[:8]

    def is_expected(self, side: str, results: Mapping[str, Any]) -> bool:
        """Return whether a run's results are what this side expects."""
        diverged = bool(self.divergence and (results.get("convergence") or {}).get("still"))
        if side == "on":
            return results["valid"] is True and not diverged
        if diverged:
            return True
        return results["valid"] is False and bool(set(results["counts"]) & set(self.expect))


def read_matrix_rows(folder: Path, wanted: str = "") -> list[Row]:
    """Read a target's rows in file name order, or only that of the pattern `wanted`. Raise UsageError if a row is invalid or missing."""
    rows = []
    for path in sorted(folder.glob("*.toml")):
        try:
            row = msgspec.convert(tomllib.loads(path.read_text()), Row)
        except (tomllib.TOMLDecodeError, msgspec.ValidationError) as error:
            raise UsageError(f"{path}: {error}", way_out="a row has pattern, why, source, plan, expect, off, on, near, broken") from error
        if (schedule := folder / str(row.plan.get("schedule", ""))).is_file():  # a schedule written for these rows is in the same folder
            row.plan["schedule"] = str(schedule)
        rows.append(row)
    chosen = [row for row in rows if not wanted or row.pattern == wanted]
    if not chosen:
        available = ", ".join(repr(row.pattern) for row in rows) or "none"
        raise UsageError(f"unknown pattern {wanted!r}" if wanted else f"{folder} has no rows", way_out=f"available: {available}")
    return chosen
