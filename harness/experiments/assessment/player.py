"""Plays the parts of an assessment on one stage, one after the other, and knows when that stage is unfit for the next."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SetupError, UsageError
from splitbrain.harness.core.events.run import Warned
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.failures.declaration import Failure
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment.final_health import record_final_health
from splitbrain.harness.experiments.assessment.order import list_heirs
from splitbrain.harness.experiments.assessment.parts import (
    NOT_REACHED,
    Omission,
    find_late_omission,
    find_missed_state,
    find_omission,
    set_up_episodes,
    set_up_row,
)
from splitbrain.harness.experiments.assessment.services import Service
from splitbrain.harness.experiments.assessment.stage import Stage, await_health, decide_when_healthy, list_fixed_primaries
from splitbrain.harness.experiments.single_run import HistoryRun, RunEnd
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.store.assessment import PARTS_FOLDER, Part
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import create_run_folder


class Unfit(NamedTuple):
    """Why no further part can be played on a system as it is. It is routine if that says nothing about the system's health.

    `failed_over` names a service if all is well but that it has another primary. Its rows that start from a failover can still be played.
    """

    why: str
    is_routine: bool = False
    failed_over: str = ""


@dataclass
class Attempt:
    """One attempt at a part. The player fills it in step by step, so it holds what is known even if the attempt is broken off.

    warnings    those that have been printed, before its run or by it
    failed_run  its run, if that ended without a verdict
    """

    part: Part
    warnings: set[str] = field(default_factory=set)
    results: Results | None = None
    failed_run: RunEnd | None = None

    @classmethod
    def begin(cls, part: Part, warned: Collection[str]) -> Attempt:
        """Return a new attempt, which changes neither argument."""
        return cls(replace(part), set(warned))


class Player:
    """Its methods raise KeyboardInterrupt if a run was interrupted, and SplitbrainError if the assessment cannot go on.

    `risks` has the risk that the user has agreed to for each service. `note_begun` is called with a part once it has its folder, and
    `note_fresh_start` before the copy is replaced.
    """

    def __init__(
        self,
        stage: Stage,
        folder: Path,
        risks: Mapping[str, str],
        note_begun: Callable[[Part], None],
        note_fresh_start: Callable[[Unfit], None] = lambda _: None,
    ) -> None:
        self._stage, self._folder, self._risks = stage, folder, risks
        self._note_begun, self._note_fresh_start = note_begun, note_fresh_start
        self._surveyed = set(stage.services)  # those whose last survey came after the last fault
        self._examined: set[str] = set()  # the services that have done their chores
        self._last_run_ended = 0.0
        self.unfit: Unfit | None = None

    def take_back(self, unfit: Unfit | None) -> None:
        """Go on with the stage after another process has played on it."""
        self.unfit = unfit
        self._surveyed.clear()

    def check_fitness(self, name: str) -> Unfit | None:
        """Return why a part of this service needs a fresh start, or None. A row of another service may have harmed it."""
        if self.unfit is None and name not in self._surveyed:
            problem = await_health(self._stage.services[name])
            self.unfit = Unfit(problem) if problem else None
            self._surveyed.add(name)
        return self.unfit

    @property
    def failed_over(self) -> str:
        """The service whose new primary is all that makes the stage unfit, or ""."""
        return self.unfit.failed_over if self.unfit is not None else ""

    def is_fit_for(self, row: Part) -> bool:
        """Return whether this row needs no fresh start."""
        return self._is_heir(row) or self.check_fitness(row.service) is None

    def _is_heir(self, row: Part) -> bool:
        return row.service in self._surveyed and bool(list_heirs([row], self.failed_over))

    def prepare(self, name: str, is_heir: bool = False) -> tuple[Service, Decision]:
        """Return a service in a healthy state, and its decision. An heir takes the copy with the primary that an earlier row has left."""
        if not is_heir and (unfit := self.check_fitness(name)) is not None:
            self._renew_stage(unfit)
        service = self._stage.services[name]
        decision = decide_when_healthy(service)
        if decision.risk not in ("", self._risks[name]) and not self._stage.request.confirmed:
            raise UsageError(f"{decision.risk}, and this was not confirmed", way_out="add --yes")
        return service, decision

    def play_row(self, attempt: Attempt) -> None:
        """Play one failure, and wait until the system is healthy again."""
        part = attempt.part
        service, decision = self.prepare(part.service, self._is_heir(part))
        failure = find_failure(part.failure)
        assert failure is not None
        setup = set_up_row(decision, failure, service.find_former_primary() if self._stage.located.compose_files else "")
        if omission := find_omission(failure, setup):  # a running system may have got data meanwhile
            omission.record(part, self._stage.request.plan)
            return
        design = setup.design_failure()
        if len(design.lines) > 1:
            part.steps = [line["fault"] for line in design.lines]
        # The row of a change begins with the old settings.
        has_chores = self._stage.is_replaceable and part.service not in self._examined and failure.name != APPLY
        setup = setup.revise(admission=replace(setup.plan.admission, has_chores=has_chores))
        results = self._run_part(attempt, setup, decision, quiet=True)
        if results is None:
            return
        if setup.plan.is_borrowed and results.broken_containers:  # this counts even if its failure was not played
            part.not_played, part.is_missing, self.unfit = "", False, _find_damage(results, setup)
            return
        if omission := find_late_omission(design, setup.plan, results):
            self._drop_run(attempt, omission)
            return
        if omission := find_missed_state(failure, results, self._folder / part.folder):
            self._drop_run(attempt, omission)
            self.unfit = Unfit(f"{failure.name} has changed the copy", is_routine=True)
            return
        if has_chores:
            self._examined.add(part.service)
        self.unfit = _find_damage(results, setup)
        if not results.cut_short:  # also if it is unfit already, since the user may accept the finding that has made it so
            record_final_health(part, service, results, self._stage.is_replaceable)
        if self.unfit is None and part.unhealthy:
            self.unfit = Unfit(part.unhealthy)
        part.not_played, part.is_missing = "", False
        self._surveyed.add(service.name)
        if self.unfit is None and self._stage.is_replaceable:
            self.unfit = _find_change(failure, service)

    def play_episodes(self, attempt: Attempt, limit_s: float, quiet: bool) -> None:
        """Play a service's episodes, which unlike the rows are traced. If its nodes do not start that way, begin again without it."""
        part = attempt.part
        _, decision = self.prepare(part.service)
        setup = set_up_episodes(decision, limit_s)
        results = self._run_part(attempt, setup, decision, quiet)
        if attempt.failed_run is not None and (untraced := single_run.give_up_tracing(attempt.failed_run)):
            attempt.failed_run, self.unfit = None, Unfit("the traced start failed")
            part.folder, part.not_played = "", NOT_REACHED
            _, decision = self.prepare(part.service)
            setup = set_up_episodes(decision, limit_s, untraced)
            results = self._run_part(attempt, setup, decision, quiet)
        if results is not None:
            part.not_played, part.is_missing = "", False
            self.unfit = _find_damage(results, setup)

    def _renew_stage(self, unfit: Unfit) -> None:
        if not self._stage.is_replaceable:
            raise SetupError(f"the run ended, because {unfit.why}")
        self._note_fresh_start(unfit)
        self._stage.renew()
        self.unfit, self._surveyed = None, set(self._stage.services)

    def _run_part(self, attempt: Attempt, setup: Setup, decision: Decision, quiet: bool) -> Results | None:
        """Return the results of a part's run, or None if it has none."""
        part, admission = attempt.part, setup.plan.admission
        setup = setup.revise(
            admission=replace(admission, warned=(*admission.warned, *attempt.warnings), last_run_ended=self._last_run_ended)
        )
        self._surveyed.clear()
        run = HistoryRun(setup, quiet, self._stage.request.confirmed, decision, partial(self._create_part_folder, part, setup))
        end = single_run.complete_run(run)
        self._last_run_ended = _read_end_time(end.folder)
        attempt.warnings.update(warning.says for warning in read_events(end.folder / "events.jsonl").select(Warned))
        attempt.results = end.results
        if end.is_interrupted or end.exit_code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        if end.results is None:
            attempt.failed_run = end
            part.not_played = end.error.partition("\n")[0].rstrip(".") or "its run ended without a verdict"
            self.unfit = Unfit(f"the run of {part.failure} failed")
        return end.results

    def _create_part_folder(self, part: Part, setup: Setup, run_id: str) -> Path:
        created = create_run_folder(self._folder / PARTS_FOLDER, setup.plan, run_id, setup.target, is_latest=False)
        folder = created.rename(created.with_name(f"{created.name.removesuffix(run_id)}{part.failure}-{run_id}"))
        part.folder = folder.relative_to(self._folder).as_posix()
        self._note_begun(part)
        return folder

    def _drop_run(self, attempt: Attempt, omission: Omission) -> None:
        """Forget a run that did not play its failure."""
        part = attempt.part
        omission.record(part, self._stage.request.plan)
        shutil.rmtree(self._folder / part.folder, ignore_errors=True)
        attempt.results, part.folder = None, ""


def _read_end_time(folder: Path) -> float:
    """Return when a run last touched its system, as Unix time; 0 if it never did. Checking it may take long after that."""
    events = folder / "events.jsonl"
    return events.stat().st_mtime if events.is_file() else 0.0


def _find_damage(results: Results, setup: Setup) -> Unfit | None:
    """Return why a run's results rule out another failure on the same system, or None."""
    occasion = setup.plan.failure or "the episodes"
    if setup.plan.is_borrowed and results.broken_containers:
        return Unfit(" and ".join(f"{name} {problem}" for name, problem in results.broken_containers.items()))
    if results.counts.get("not-recovered") or results.broken_containers:
        return Unfit(f"not all containers recovered after {occasion}")
    if setup.plan.via and setup.plan.compose_files and any(reason.code == "recovery-undecided" for reason in results.list_reasons()):
        return Unfit(f"{setup.plan.via} may not serve since {occasion}")  # the survey asks only the servers
    if results.cut_short:  # perhaps to protect the system
        return Unfit(f"the run of {occasion} was cut short")
    if "places" in results.coverage:
        return Unfit("traced servers end with their run", is_routine=True)
    has_lost_data = any(account.on_no_node for account in results.at_end)
    if has_lost_data and setup.plan.compose_files and (setup.application is not None or setup.plan.set_up):
        return Unfit(f"{occasion} lost data, perhaps also that of the project's set-up")
    return None


def _find_change(failure: Failure, service: Service) -> Unfit | None:
    """Return how a healthy copy differs from the original after a row, or None."""
    if failure.spoils_copy:
        return Unfit(f"{failure.name} has changed the copy", is_routine=True)
    if list_fixed_primaries(service) not in ([], service.first_primaries):
        return Unfit(f"the new primary of {service.name} is set up differently from the first", is_routine=True, failed_over=service.name)
    return None
