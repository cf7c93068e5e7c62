"""An assessment whose project, copies and runs are imitated, and readers of its outcome."""

import contextlib
import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from splitbrain import Survey
from splitbrain.harness.cli.commands import run_command
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.failures.declaration import Failure
from splitbrain.harness.core.nemesis import fault_gate
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.core.settings import registry
from splitbrain.harness.core.verdicts.verdict import AtEnd
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment import room, stage
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preparation import facts
from splitbrain.harness.store.results import Results
from testkit.harness.decisions import add_rulings
from tests.harness.gated_project import imitate_project

ROWS = ["replica-restart", "primary-stop", "primary-kill", "primary-isolation", "primary-freeze", "power-cut"]
SINGLE_SERVER_ROWS = ["primary-stop", "primary-kill", "primary-isolation", "power-cut"]
COPY, RUNNING, ALONE = ["--compose", "cluster.yaml"], ["--compose", "shop"], ["--nemesis", "assess"]
LOSS = {"valid": False, "counts": {"lost-write": 7}, "broken": ["lost-write"], "at_end": [AtEnd("adds", 100, 7)]}
BROKEN = {"valid": False, "counts": {"not-recovered": 1}, "broken": ["not-recovered"]}
HEALTHY = Survey(roles={"n1": "primary", "n2": "replica", "n3": "replica"})
COMPLETE_RUN = single_run.complete_run
LIST_POSSIBLE_SCHEDULES = Setup.list_possible_schedules


@pytest.fixture
def project(tmp_path, monkeypatch, every_fault_allowed):
    """`outcomes`, `codes` and `surveys_after` say what each failure leads to. Their keys may also be (target, failure).

    Only the failures in `applicable` can apply, so that a new declaration changes none of these tests.
    """
    project = imitate_project(tmp_path, monkeypatch)
    project.survey = project.fresh_survey = HEALTHY
    project.outcomes, project.codes, project.surveys_after, project.setups = {}, {}, {}, []
    project.started = project.removed = 0
    project.disks = {}
    project.max_starts, project.applicable = 9, set(ROWS)
    Path("cluster.yaml").write_text('{"services": {}, "networks": {}}')

    @contextlib.contextmanager
    def provide_copy(plan):
        assert project.started == project.removed
        if project.started == project.max_starts:
            raise SetupError("the disk is full")
        project.started += 1
        project.survey = project.fresh_survey
        copy = Copy(str(project.started), "sb-1", "cluster.yaml", disks=project.disks) if plan.compose_files else None
        try:
            yield replace(plan, copy=copy)
        finally:
            project.removed += 1

    def complete_run(run):
        plan, folder = run.setup.plan, run.prepare(f"{len(project.setups):06x}")
        project.setups.append(run.setup)
        (folder / "events.jsonl").touch()
        project.survey = project.surveys_after.get(plan.failure, project.survey)
        outcome = project.outcomes.get((plan.target, plan.failure), project.outcomes.get(plan.failure, {}))
        if outcome is None:
            (folder / "error.txt").write_text("the login was refused\n")
            return single_run.RunEnd(folder, None, 254)
        results = add_rulings(replace(Results(1, str(folder), True, at_end=[AtEnd("adds", 100)]), **outcome))
        return single_run.RunEnd(folder, results, project.codes.get(plan.failure, results.exit_code))

    def design(failure, *arguments, original=Failure.design):
        designed = original(failure, *arguments)
        return designed if failure.name in project.applicable else designed._replace(inapplicable="it does not apply")

    monkeypatch.setattr(Failure, "design", design)
    monkeypatch.setattr(Setup, "list_possible_schedules", lambda _: [])  # none is played, and checking them takes half of a test's time
    monkeypatch.setattr(facts, "provide_copy", provide_copy)
    monkeypatch.setattr(fault_gate, "list_registered", registry.list_registered)
    monkeypatch.setattr(single_run, "complete_run", complete_run)
    monkeypatch.setattr("splitbrain.harness.clusters.docker.cluster.DockerCluster.prepare", lambda *_, **__: None)
    monkeypatch.setattr(run_command, "_write_page", lambda folder: None)
    monkeypatch.setattr(stage, "HEALTH_WAIT_S", 0.0)
    monkeypatch.setattr(room, "MIN_MEASURED_S", float("inf"))  # one row at a time, however long one takes
    yield project
    assert project.started == project.removed


def list_played(project):
    return [setup.plan.failure or ",".join(setup.plan.nemesis) for setup in project.setups]


def list_copies(project):
    return [int(setup.plan.copy.id) for setup in project.setups]


def read_results():
    return json.loads(Path("store/latest/results.json").read_text())


def read_omissions():
    """Leave out the failures that never apply to this project."""
    parts = read_results()["assessed"]["not_played"]
    return {part["failure"]: part["not_played"] for part in parts if part["failure"] in (*ROWS, "episodes")}
