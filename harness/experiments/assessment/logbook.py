"""Keeps the record of an assessment in progress, and the results of its parts. Only the command's own process has one.

Every row is recorded as missing until it has a verdict, so an assessment that ends early, for whatever reason, cannot be valid.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.clusters.survey.admission import print_notices
from splitbrain.harness.core.errors import SetupError, SplitbrainError
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.experiments.assessment.common_cause import find_common_cause
from splitbrain.harness.experiments.assessment.countdown import Countdown
from splitbrain.harness.experiments.assessment.disturbance import mark_first_try
from splitbrain.harness.experiments.assessment.parts import NOT_REACHED
from splitbrain.harness.experiments.assessment.player import Attempt, Unfit
from splitbrain.harness.experiments.single_run import CRASH_FILE, RunEnd
from splitbrain.harness.report.assessment.rows import format_progress, list_played, name_row
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import AssessmentRecord, Part, write_assessment
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import report_write_errors

STOPPED_ON_ANOMALY = "--stop-on-anomaly ended the run"
PLAY_ANYWAY = "--nemesis assess,NAME plays a row all the same"


class Logbook:
    """What is known so far.

    results     by the folder of their part
    failed_run  the last run that ended without a verdict
    warned      the warnings that some run has printed
    futile      by service: why its further rows would show nothing
    stop_reason  why no further row may begin, as after a finding with --stop-on-anomaly
    failed_start  which service failed in a fresh copy of the project that --apply has changed, and how
    store_error  why the record could not be written; the rows so far count all the same
    """

    def __init__(self, folder: Path, record: AssessmentRecord, quiet: bool, stops_on_anomaly: bool, has_named_rows: bool = False) -> None:
        self.folder, self.record, self.quiet, self._stops_on_anomaly = folder, record, quiet, stops_on_anomaly
        self.results: dict[str, Results] = {}
        self.failed_run: RunEnd | None = None
        self.warned: set[str] = set()
        self.futile: dict[str, str] = {}
        self.stop_reason = self.failed_start = self.store_error = ""
        self.countdown = Countdown()
        self._has_named_rows = has_named_rows
        self._has_renewed = False

    def list_waiting(self) -> list[Part]:
        """Return the parts that have yet to be played, or to be finished."""
        return [part for part in self.record.parts if part.not_played == NOT_REACHED]

    def update(self, part: Part) -> None:
        """Store the present state of a part. It keeps its place in the table, whenever it is played.

        If the store is full, no further row may begin.
        """
        names = [(each.service, each.failure) for each in self.record.parts]
        if (part.service, part.failure) in names:
            self.record.parts[names.index((part.service, part.failure))] = part
        else:
            self.record.parts.append(part)
        try:
            self.store()
        except SetupError as error:
            self.store_error = describe_obstacle(error)
            self._stop(self.store_error)

    def begin_row(self, row: Part) -> None:
        """Say which row begins, and how long the rows will take."""
        service = f" in {row.service}" if len(self.record.services) > 1 else ""
        self.say(f"{self.countdown.begin(row, self.list_waiting())}: {row.failure}{service}")

    def enter(self, attempt: Attempt) -> None:
        """Record what an attempt has come to, even if it did not end."""
        part = attempt.part
        self.warned.update(attempt.warnings)
        if attempt.results is not None:
            self.results[part.folder] = attempt.results
        self.update(part)
        if attempt.failed_run is None:
            return
        self.failed_run = attempt.failed_run
        has_ever_run = any(each.service == part.service and each.folder in self.results for each in self.record.parts)
        if not has_ever_run:  # the cause is hardly this failure, so it would only be repeated
            self.give_up(part.not_played, part.service)

    def conclude_row(self, part: Part) -> None:
        """Print a row that has been entered, and give up the others if the user wants no more after it, or they would show nothing."""
        results = judge_assessment(self.folder, self.record, self.results)
        for line in format_progress(results, part).splitlines():
            self.say(line)
        if why := self.explain_stop(results):
            self._stop(why)
        elif not self._has_named_rows and any(row.part == part.folder for row in results.assessment):
            self._heed_common_cause(results, part.service)

    def _stop(self, why: str) -> None:
        self.stop_reason = self.stop_reason or why
        self.give_up(why)

    def _heed_common_cause(self, results: Results, service: str) -> None:
        """Name what has left a service's first rows undecided. Give up its other rows, unless they could find a loss despite that."""
        cause = find_common_cause(results.assessment, service)
        if cause is None or not any(part.service == service for part in self.list_waiting()):
            return
        if not cause.hides_losses:
            self.say(f"note: {cause.says}; the others are played, since they can still find lost writes")
            return
        self.say(f"stopping the rows of {service}, because {cause.says}")
        self.futile[service] = f"{cause.says}; {PLAY_ANYWAY}"
        self.give_up(self.futile[service], service)

    def explain_stop(self, results: Results) -> str:
        """Return why no further row may begin after these, or ""."""
        return STOPPED_ON_ANOMALY if self._stops_on_anomaly and results.valid is False else ""

    def restore(self, row: Part) -> None:
        """Let a row wait again, as it was before an attempt."""
        self.update(row)
        if why := self.explain_refusal(row):
            self.give_up(why, row.service)

    def explain_refusal(self, part: Part) -> str:
        """Return why this part may no longer begin, or ""."""
        return self.stop_reason or self.futile.get(part.service, "")

    def set_aside(self, row: Part, attempt: Attempt, why: str) -> None:
        """Let a row wait again, and keep its attempt as a first try, whose rulings count too."""
        self.warned.update(attempt.warnings)
        part, own = mark_first_try(attempt.part, why), attempt.results
        if own is not None:
            self.results[part.folder] = own
            self.record.first_tries.append(part)
            found = f" had {', '.join(own.broken)} and" if own.broken else ""
            self.record.notes.append(f"{row.failure} in {row.service}{found} was set aside, because {why}; that run is in {part.folder}")
        self.restore(row)
        results = judge_assessment(self.folder, self.record, self.results)
        self.say(f"{name_row(results, row)}: to be played again alone, because {why}")
        if part.folder in results.parts:
            self.conclude_row(part)

    def give_up(self, reason: str, service: str = "") -> None:
        """Record why the remaining rows, of one service or of all, are not played."""
        for part in self.list_waiting():
            if service in ("", part.service):
                part.not_played = reason

    def note_fresh_start(self, unfit: Unfit) -> None:
        """Say why a copy is replaced. The verdict repeats it, unless that is routine, which is said only the first time."""
        if unfit.is_routine:
            if not self._has_renewed:
                self.say("note: whenever a failure has changed the copy, the next one waits for a fresh copy")
            self._has_renewed = True
            return
        note = f"a fresh start, because {unfit.why}"
        self.say(f"note: {note}")
        self.record.notes.append(note)

    def note_bug(self, summary: str, traceback: str) -> str:
        """Store the traceback of an internal error. Return the reason for the rows that it has cost."""
        with contextlib.suppress(OSError):  # a full disk
            replace_file(self.folder / CRASH_FILE, mask(traceback))
        return mask(f"Splitbrain itself failed: {summary}; please report {CRASH_FILE}")

    def list_judged_parts(self) -> list[AssessedRow]:
        """Return the rows so far, the runs of episodes, and the first tries that count."""
        return list_played(judge_assessment(self.folder, self.record, self.results))

    def store(self) -> None:
        """Write the record. Raise SetupError if that fails."""
        with report_write_errors(self.folder.parent, "the assessment has ended"):
            write_assessment(self.folder, self.record)

    def say(self, line: str) -> None:
        """Print a line of progress."""
        if not self.quiet:
            with contextlib.suppress(OSError):  # stderr may be on the full disk
                print_notices([line])


def describe_obstacle(error: SplitbrainError) -> str:
    """Return an error with its hint, as the reason why rows are not played."""
    return mask("; ".join(filter(None, [error.seen, error.way_out])))
