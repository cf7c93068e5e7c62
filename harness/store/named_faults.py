"""Tells the faults that a user asked for by name from those that Splitbrain chose. It reads plain data, and leaves errors to the run.

A line in the user's schedule names its fault. But Splitbrain writes schedules too: a run records one, and `search` and `shrink` generate
them. Those have the key `named`, so that a fault which Splitbrain chose does not become the user's by being written down.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from splitbrain.harness.core.events.faults import FaultRequest, FaultsRequested
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.plan import ANY_FAULT, find_run_folder, read_plan


def list_named_faults(schedule: Mapping[str, Any], path: Path) -> set[str]:
    """Return the faults that a schedule asks for by name. `schedule` has the tables of the file `path`."""
    if isinstance(named := schedule.get("named"), list):
        return set(map(str, named))
    if schedule.get("drawn") or _has_unknown_author(path):
        return set()
    written = {str(line.get("fault")) for line in schedule.get("line", ())}
    if _is_case_of_search(path):
        return written & set(read_plan(path.with_name("plan.toml"), locate=False).nemesis)
    # Earlier releases did not write `named`.
    return written - {name for name, fault in _read_faults_of_run(path).items() if fault.drawn}


def list_withheld_faults(path: Path) -> list[str]:
    """Return the faults that are missing from a recorded schedule because its run left them out to protect data."""
    return sorted(name for name, fault in _read_faults_of_run(path).items() if fault.withheld)


def _has_unknown_author(path: Path) -> bool:
    """Return whether a run has recorded the schedule, and its plan does not show who chose the faults."""
    plan_file = path.with_name("plan.toml")
    return path.name == "schedule.toml" and plan_file.is_file() and ANY_FAULT in read_plan(plan_file, locate=False).chosen_faults


def _is_case_of_search(path: Path) -> bool:
    """Return whether a schedule is the smallest case that a search has stored for an anomaly."""
    return all(path.with_name(name).is_file() for name in ("plan.toml", "runs.jsonl", f"{path.stem}-plan.toml"))


def _read_faults_of_run(path: Path) -> dict[str, FaultRequest]:
    """Return the faults of the run that recorded the schedule; none if no run did."""
    folder = find_run_folder(path)
    if folder is None or path.name != "schedule.toml":
        return {}
    requested = read_events(folder / "events.jsonl").first(FaultsRequested)
    return requested.faults if requested else {}
