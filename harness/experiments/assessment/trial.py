"""Plays one trial of a rehearsal: an assessment with --apply, which is limited to some rows, and ends at a deadline or at a harm."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.settings import defaults
from splitbrain.harness.core.util.hangup import defer_hangup
from splitbrain.harness.core.util.interrupts import defer_first_interrupt
from splitbrain.harness.experiments.assessment.disturbance import OVERLOADED, explain_disturbance
from splitbrain.harness.experiments.assessment.logbook import Logbook
from splitbrain.harness.experiments.assessment.player import Attempt
from splitbrain.harness.experiments.assessment.playing import INTERRUPTED, Assessment
from splitbrain.harness.experiments.assessment.progress import hide_progress
from splitbrain.harness.experiments.assessment.room import measure_baseline
from splitbrain.harness.experiments.assessment.services import list_services
from splitbrain.harness.experiments.assessment.stage import Stage, decide_when_healthy
from splitbrain.harness.report.assessment.folder import finish_folder
from splitbrain.harness.report.assessment.rows import describe_figures, list_played
from splitbrain.harness.report.assessment.symptoms import Symptom, list_symptoms
from splitbrain.harness.run.preparation.facts import open_system
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import AssessmentRecord
from splitbrain.harness.store.results import Results

RowName = tuple[str, str]  # a service and a failure


class SeenRow(NamedTuple):
    """A row with the results of its run. If it `was_overloaded`, that may be why a node or a failover was late."""

    row: AssessedRow
    own: Results
    was_overloaded: bool = False

    @property
    def name(self) -> RowName:
        return self.row.service, self.row.failure

    def list_symptoms(self) -> list[Symptom]:
        return list_symptoms(self.row, self.own)


@dataclass
class Trial:
    """What a trial has seen.

    rows          a row that was played again may be there twice, since its first try counts too
    absent        why some others were not played
    obstacle      why any further ones were not
    failed_start  how a service failed in a fresh copy with the override, whereas a later copy without that did start
    applying      the figures of the rows `apply`, as a sentence
    """

    rows: list[SeenRow] = field(default_factory=list)
    absent: dict[RowName, str] = field(default_factory=dict)
    obstacle: str = "the rehearsal ended before it"
    failed_start: str = ""
    applying: str = ""
    is_interrupted: bool = False

    def select(self, name: RowName) -> list[SeenRow]:
        """Return the tries of one row."""
        return [seen for seen in self.rows if seen.name == name]

    def explain_absence(self, name: RowName) -> str:
        """Return why a row was not played."""
        return self.absent.get(name, self.obstacle)


class _TrialLogbook(Logbook):
    def __init__(self, folder: Path, record: AssessmentRecord, quiet: bool, explain_end: Callable[[Trial], str]) -> None:
        super().__init__(folder, record, quiet, stops_on_anomaly=False, has_named_rows=True)
        self._explain_end = explain_end

    def explain_stop(self, results: Results) -> str:
        return self._explain_end(self.summarize())

    def summarize(self) -> Trial:
        """Return what the rows so far have seen. One that was broken off does not count, since Ctrl-C can also end a step of Compose."""
        results = judge_assessment(self.folder, self.record, self.results)
        unfinished = {part.folder for part in self.record.parts if part.not_played}
        rows = [row for row in list_played(results) if row.part not in unfinished]
        absent = {(part.service, part.failure): part.not_played for part in self.record.parts if part.not_played}
        seen = [SeenRow(row, self.results[row.part], self._was_overloaded(row)) for row in rows]
        costs = [f"applied to {row.service} under load: {describe_figures(results, row)}" for row in rows if row.failure == APPLY]
        return Trial(seen, absent, failed_start=self.failed_start, applying="; ".join(costs), is_interrupted=self.record.interrupted)

    def _was_overloaded(self, row: AssessedRow) -> bool:
        attempts = (Attempt(part, results=self.results[row.part]) for part in self.record.parts if part.folder == row.part)
        return any(explain_disturbance(attempt, self.folder, self.record) == OVERLOADED for attempt in attempts)


def request_trial(request: Request, file: Path | None, client_options: Sequence[str], rows: Collection[RowName]) -> Request:
    """Return the request that applies an override, if any, and plays these rows with the options of the clients' fixes."""
    plan = request.plan.after_change()
    plan = replace(
        plan,
        apply=str(file.absolute()) if file is not None else "",
        nemesis=[defaults.ASSESS, *(sorted({failure for _, failure in rows}) or [APPLY])],
        target_options=plan.target_options | dict(option.split("=", 1) for option in client_options),
        keep=False,
        keep_data=False,
    )
    return replace(request, plan=plan, only_rows=frozenset(rows), known_absent=frozenset(), known_fronts=None)


def play_trial(request: Request, folder: Path, first: Logbook, explain_end: Callable[[Trial], str]) -> Trial:
    """Play the request into the folder, and remove its copies. `first` is the logbook of the assessment whose fixes are tried.

    After each row, `explain_end` returns why no further one may begin, or "".
    """
    record = AssessmentRecord([], [], accepted=first.record.accepted)
    logbook, obstacle = _TrialLogbook(folder, record, first.quiet, explain_end), ""
    logbook.warned, doubt = set(first.warned), "no copy was started without the fixes"
    try:
        with ExitStack() as resources:
            baseline = measure_baseline()
            with hide_progress():
                facts = resources.enter_context(open_system(request))
            Assessment(request, Stage(request, facts, resources, baseline), record, first.quiet).fill(logbook)
        if logbook.failed_start and not record.interrupted:
            doubt = _explain_failed_control(request)
    except KeyboardInterrupt:
        record.interrupted, obstacle = True, INTERRUPTED
    except SplitbrainError as error:
        obstacle = mask(error.seen)
    logbook.give_up(obstacle or Trial.obstacle)
    try:
        with defer_hangup(), defer_first_interrupt():
            if logbook.results:
                finish_folder(folder, record, logbook.results)
    except KeyboardInterrupt:  # what the trial has seen still counts
        record.interrupted = True
    trial = logbook.summarize()
    trial.obstacle = obstacle or trial.obstacle
    if trial.failed_start and doubt:
        trial.obstacle, trial.absent, trial.failed_start = f"{trial.failed_start}; but {doubt}", {}, ""
    return trial


def _explain_failed_control(request: Request) -> str:
    """Start a copy without the override. Return why that fails too, or "". The machine may have changed since the trial's first copy."""
    unchanged = replace(request, plan=replace(request.plan, apply=""))
    try:
        with hide_progress(), open_system(unchanged) as facts:
            for service in list_services(unchanged, facts):
                if service.name in {name for name, _ in request.only_rows or ()}:
                    decide_when_healthy(service)
    except SplitbrainError as error:
        return f"a copy without the fixes does not start either: {mask(error.seen)}"
    return ""
