"""Tries restarts on a disposable copy of a running project, once for a command and all the runs that it starts."""

from __future__ import annotations

import atexit
import contextlib
import hashlib
import os
import shutil
import tempfile
from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from splitbrain.harness.clusters.docker.copies.lifecycle import CopySettings, open_copy
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images
from splitbrain.harness.clusters.docker.restart_trial.likeness import match_running_project
from splitbrain.harness.clusters.docker.restart_trial.original import RunningProject, get_service
from splitbrain.harness.clusters.docker.restart_trial.stand_in import StandIn
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.decisions.restart_evidence import RestartEvidence
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.core.util.deadlines import scale_limit
from splitbrain.harness.run.preparation.restart_rounds import RestartRounds
from splitbrain.harness.run.preparation.startup import read_ready_timeout
from splitbrain.harness.run.preparation.survey import SystemReport, inspect_project
from splitbrain.harness.store.plan import Plan

START_LIMIT_S = 90.0
RESULTS_VARIABLE = "SPLITBRAIN_RESTART_TRIALS"  # the private folder in which a command keeps its results for its child processes


def try_restarts(plan: Plan, system: SystemReport, project: RunningProject) -> RestartEvidence:
    """Return what a copy shows about the plan's system. Raise SplitbrainError if no copy can stand in for the project."""
    ids = sorted(project.containers[name]["Id"] for name in project.running)
    file = _provide_results_folder() / hashlib.sha256(repr((ids, sorted(project.nodes))).encode()).hexdigest()
    if not file.is_file():
        print_notices(["trying restarts on a disposable copy first, to see which faults the running project returns from"])
        outcome: RestartEvidence | str
        try:
            outcome = _try_on_copy(plan, system, project)
        except SplitbrainError as error:
            outcome = error.seen
        file.write_bytes(msgspec.json.encode(outcome))
    outcome = msgspec.json.decode(file.read_bytes(), type=RestartEvidence | str)
    if isinstance(outcome, str):
        raise SetupError(outcome)
    return outcome


def _provide_results_folder() -> Path:
    if not os.path.isdir(os.environ.get(RESULTS_VARIABLE, "")):
        os.environ[RESULTS_VARIABLE] = folder = tempfile.mkdtemp(prefix="splitbrain-")
        atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return Path(os.environ[RESULTS_VARIABLE])


def _try_on_copy(plan: Plan, system: SystemReport, project: RunningProject) -> RestartEvidence:
    source = project.find_source()
    settings = CopySettings(
        ready_timeout_s=read_ready_timeout(plan) or scale_limit(START_LIMIT_S),
        offline=True,
        disks=None,
        adapt=partial(match_running_project, project=project),
        workers=[get_service(project.containers[name]) for name in project.running if not project.ports[name]],
    )
    with contextlib.closing(Engine()) as engine:
        ensure_images(engine, None, plan.offline, lambda line: print_notices([line]))
        with open_copy(source, _print_warning, settings) as copy, engine.translate_errors("trying restarts on the copy"):
            stand_in = StandIn(engine, copy, project)
            services = tuple(dict.fromkeys(row.service for row in system.nodes))
            attach = Attach(copy.project, services, source=source, copy=copy)
            return RestartRounds(stand_in, project, system, partial(_survey_copy, plan, system.target, attach, stand_in)).play()


def _survey_copy(plan: Plan, target: str, attach: Attach, stand_in: StandIn) -> SystemReport:
    """Return the report on the copy's system, with the original's names. Raise SetupError if there is not exactly one."""
    try:
        systems = inspect_project(attach, plan.target_options, target).systems
    except SplitbrainError as error:
        raise SetupError(error.seen) from error
    if len(systems) != 1:
        raise SetupError("the servers were not one system" if systems else "no server ran")
    system, originals = systems[0], {own: name for name, own in stand_in.names.items()}
    for own in sorted(originals, key=len, reverse=True):
        system.wrong = system.wrong.replace(own, originals[own])
    nodes = [replace(row, name=originals[row.name]) for row in system.nodes if row.name in originals]
    return replace(system, nodes=nodes, settings={originals[own]: each for own, each in system.settings.items() if own in originals})


def _print_warning(line: str) -> None:
    """Print only what concerns the user about this copy: that a part of it remains."""
    if line.startswith("warning: "):
        print_notices([line])
