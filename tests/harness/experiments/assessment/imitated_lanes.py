"""The lanes are real processes; the copies and each run's outcome are imitated, and leave files."""

import contextlib
import json
import os
import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.copies import lifecycle
from splitbrain.harness.clusters.docker.copies.isolation.user_commands import export_variables
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.verdicts.verdict import AtEnd
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment import admission, lane_leftovers, side_by_side
from splitbrain.harness.run.preparation import facts
from splitbrain.harness.store.results import Results
from testkit.harness.decisions import add_rulings
from tests.harness.experiments.assessment.imitated_assessment import ALONE, COPY, ROWS

SECOND = 10**9
THREE = [*COPY, *ALONE, "--jobs", "3"]


def record(what, **fields):
    with open("journal", "a") as file:
        file.write(json.dumps({"what": what, **fields}) + "\n")


def read_journal(what):
    lines = Path("journal").read_text().splitlines() if Path("journal").exists() else []
    return [entry for entry in map(json.loads, lines) if entry["what"] == what]


def await_condition(is_met):
    deadline = time.monotonic() + 30
    while not is_met():
        assert time.monotonic() < deadline
        time.sleep(0.01)


def list_runs(failure):
    return [run for run in read_journal("run") if run["failure"] == failure]


def list_copies():
    return list(Path("copies").iterdir())


@pytest.fixture
def lanes(project, monkeypatch):
    """In a lane, `first_try` gives a failure's outcome, `events` its events, and `during` is called in its run.

    The second row lasts until `company` rows have begun, so that these overlap however slow the machine is.
    """
    project.first_try, project.events, project.during, project.company = {}, {}, {}, 3
    project.start_twin, project.twin_devices = lambda: None, {"data": "loop"}
    project.fixed_subnets = None
    Path("copies").mkdir()
    project.command = os.getpid()

    @contextlib.contextmanager
    def provide_copy(plan):
        is_twin = os.getpid() != project.command
        assert "COMPOSE_PROJECT_NAME" not in os.environ
        disks = {"devices": project.twin_devices if is_twin else {"data": "loop"}}
        copy = Copy(f"{os.getpid()}-{time.monotonic_ns()}", "sb-1", "cluster.yaml", disks=disks, fixed_subnets=project.fixed_subnets)
        try:  # a lane whose copy would come too late is interrupted at any point
            Path("copies", copy.id).touch()
            record("copy", id=copy.id, is_twin=is_twin, moves_subnets=plan.moves_subnets)
            if is_twin:
                project.start_twin()
            with export_variables(copy.environment):
                yield replace(plan, copy=copy)
        finally:
            Path("copies", copy.id).unlink(missing_ok=True)

    def complete_run(run):
        plan, is_in_lane = run.setup.plan, os.getpid() != project.command
        folder = run.prepare(os.urandom(3).hex())
        assert Path("copies", plan.copy.id).exists()
        record("run", failure=plan.failure, copy=plan.copy.id, is_in_lane=is_in_lane, copies=len(list_copies()))
        outcome, events = project.outcomes.get(plan.failure, {}), []
        if is_in_lane:
            outcome, events = project.first_try.get(plan.failure, outcome), project.events.get(plan.failure, [])
            project.during.get(plan.failure, lambda: None)()
            if plan.failure == ROWS[1]:
                await_condition(lambda: len(read_journal("run")) >= project.company)
        (folder / "events.jsonl").write_text("".join(json.dumps(event) + "\n" for event in events))
        if outcome is None:
            return single_run.RunEnd(folder, None, 254)
        results = add_rulings(replace(Results(1, str(folder), True, at_end=[AtEnd("adds", 100)]), **outcome))
        return single_run.RunEnd(folder, results, results.exit_code)

    def remove_leftovers(pid, _started, unfinished):
        for copy in Path("copies").glob(f"{pid}-*"):
            record("orphan", unfinished=unfinished)
            copy.unlink()

    monkeypatch.setattr(facts, "provide_copy", provide_copy)
    monkeypatch.setattr(single_run, "complete_run", complete_run)
    monkeypatch.setattr(lifecycle, "remove_copy_quietly", lambda copy: Path("copies", copy.id).unlink())
    monkeypatch.setattr(lane_leftovers, "remove_leftovers", remove_leftovers)
    for module in (admission, side_by_side):
        monkeypatch.setattr(module, "TICK_S", 0.02)
    yield project
    assert not list_copies()
