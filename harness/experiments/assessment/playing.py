"""Takes an assessment from the list of its rows to its verdict."""

from __future__ import annotations

import traceback
from collections.abc import Mapping
from pathlib import Path
from statistics import fmean

from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SplitbrainError, summarize_error
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.protocols.applying import APPLY
from splitbrain.harness.core.protocols.copies import BrokenService
from splitbrain.harness.core.secrets.masking import mask
from splitbrain.harness.core.util.acknowledgement import answer_with
from splitbrain.harness.core.util.command_record import create_run_id
from splitbrain.harness.core.util.hangup import defer_hangup
from splitbrain.harness.core.util.interrupts import defer_first_interrupt, interrupt_on_sigterm
from splitbrain.harness.core.util.live_runs import mark_run_as_live
from splitbrain.harness.experiments.assessment.change import (
    adopt_changed_record,
    await_changed_rows,
    explain_failed_start,
    list_waiting_changes,
    miss_omitted_changes,
)
from splitbrain.harness.experiments.assessment.countdown import Countdown, guess_row_s
from splitbrain.harness.experiments.assessment.episodes import play_episodes
from splitbrain.harness.experiments.assessment.error_watch import watch_errors
from splitbrain.harness.experiments.assessment.fault_choice import choose_for_assessment
from splitbrain.harness.experiments.assessment.fix_file import write_fix_file
from splitbrain.harness.experiments.assessment.logbook import Logbook, describe_obstacle
from splitbrain.harness.experiments.assessment.order import choose_next_row
from splitbrain.harness.experiments.assessment.parts import list_row
from splitbrain.harness.experiments.assessment.player import Attempt, Player
from splitbrain.harness.experiments.assessment.room import ONE_AT_A_TIME, Room, RoomMeter
from splitbrain.harness.experiments.assessment.services import Service
from splitbrain.harness.experiments.assessment.stage import Stage, decide_when_healthy
from splitbrain.harness.experiments.assessment.wishes import explain_unwanted, list_failures, wants_changed_project
from splitbrain.harness.experiments.single_run import ERROR_FILE, RunEnd, preload_runs
from splitbrain.harness.report.assessment.folder import finish_folder, share_part_files
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.store.assessment import AssessedService, AssessmentRecord, Part
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.reserve import reserve_space
from splitbrain.harness.store.runs import create_run_folder

INTERRUPTED = "the run was interrupted"


class Assessment:
    """One assessment, which fills the given record. The constructor raises SplitbrainError if it cannot begin."""

    def __init__(self, request: Request, stage: Stage, record: AssessmentRecord, quiet: bool) -> None:
        self._request, self._stage, self._record, self._quiet = request, stage, record, quiet
        self._admitted: dict[str, Decision] = {}  # by service: the decision that the user has agreed to
        self.logbook: Logbook | None = None  # once `play` has begun
        self._admit_services(record)

    @property
    def request(self) -> Request:
        """The request for the project that the rows have seen, which --apply may have changed."""
        return self._request

    def make_plan(self) -> Plan:
        """Return the plan that names the assessment."""
        return next(iter(self._admitted.values())).make_plan()

    def _admit_services(self, record: AssessmentRecord) -> None:
        """List the rows. A service that cannot be tested does not keep the others from being assessed."""
        errors, self._admitted = [], {}
        for service in self._stage.services.values():
            try:
                decision = decide_when_healthy(service)
            except SplitbrainError as error:
                errors.append(error)
                self._list_untestable_rows(record, service, error)
                continue
            record.services.append(service.describe())
            decision = obtain_consent(decision, choose_for_assessment(self._request, service, decision))
            service.request = decision.request
            record.parts += [list_row(self._request, service.name, failure, decision) for failure in list_failures(self._stage.located)]
            self._admitted[service.name] = decision
        if not self._admitted:
            raise errors[0]
        record.untested, record.nemesis = self._stage.list_untested(), self._request.plan.nemesis_words

    def _list_untestable_rows(self, record: AssessmentRecord, service: Service, error: SplitbrainError) -> None:
        if service.system is None:
            raise error
        nodes = service.system.serving
        record.services.append(AssessedService(service.name, service.system.title, nodes, service.cache))
        layout = Layout(nodes, primaries=1, fails_over=False, failover_s=0.0)  # it only chooses the rows' words
        for failure in list_failures(self._stage.located):
            says = failure.describe(layout)
            unwanted = explain_unwanted(self._request, failure)
            record.parts.append(
                Part(service.name, failure.name, says, not_played=unwanted or describe_obstacle(error), is_missing=not unwanted)
            )

    def play(self) -> RunEnd:
        """Play the rows, and then the episodes if those are due. Ctrl-C gives a verdict on the rows so far."""
        plan = self.make_plan()
        folder = create_run_folder(Path(plan.store), plan, create_run_id())
        wishes = self._request.plan
        logbook = self.logbook = Logbook(folder, self._record, self._quiet, wishes.stop_on_anomaly, bool(wishes.selected_failures))
        logbook.say(f"run {folder.name}, seed {plan.seed}: each failure alone, on a healthy system")
        with answer_with("judging the rows so far and cleaning up"), reserve_space(folder):
            self.fill(logbook)
        with defer_hangup(), defer_first_interrupt():
            return self._finish(logbook)

    def fill(self, logbook: Logbook) -> None:
        """Play all parts into a logbook of the record. Ctrl-C, or an error after the first result, only gives up the others."""
        try:
            with mark_run_as_live(), interrupt_on_sigterm():
                logbook.store()
                self._play_parts(logbook)
        except KeyboardInterrupt:
            self._record.interrupted = True
            logbook.give_up(INTERRUPTED)
        except SplitbrainError as error:
            if not logbook.results:
                raise
            logbook.give_up(describe_obstacle(error))
        except Exception as error:  # a bug must not cost the rows so far
            if not logbook.results:
                raise
            logbook.give_up(logbook.note_bug(summarize_error(error), traceback.format_exc()))

    def _play_parts(self, logbook: Logbook) -> None:
        preload_runs()
        logbook.countdown = Countdown(fmean(guess_row_s(decision.system) for decision in self._admitted.values()))
        if self._request.plan.apply and not self._rehearse_change(logbook):
            return
        self._record.errors = watch_errors(self._stage.located.copy, logbook.say)
        player = self._make_player(logbook)
        if (room := self._play_until_room(player, logbook)).copies > 1:
            self._play_side_by_side(player, logbook, self._list_risks(), room)
        while logbook.list_waiting():
            _play_next_row(player, logbook)
        play_episodes(self._request, [self._stage.services[name] for name in self._admitted], player, logbook)

    def _list_risks(self) -> dict[str, str]:
        return {name: decision.risk for name, decision in self._admitted.items()}

    def _make_player(self, logbook: Logbook) -> Player:
        return Player(self._stage, logbook.folder, self._list_risks(), logbook.update, logbook.note_fresh_start)

    def _rehearse_change(self, logbook: Logbook) -> bool:
        """Play each service's row `apply`, and turn to the changed project. Return False if nothing is to be played on that."""
        player = self._make_player(logbook)
        while rows := list_waiting_changes(logbook):
            _play_row(player, logbook, rows[0])
            if why := explain_failed_start(logbook):
                logbook.give_up(why)
                return False
        miss_omitted_changes(self._request, self._record)
        if logbook.stop_reason or logbook.failed_run is not None or not wants_changed_project(self._request):
            logbook.give_up(f"the run of {APPLY} ended without a verdict")  # in the other cases, no row is waiting
            return False
        await_changed_rows(self._request, logbook)
        try:
            self._stage.apply_change()
            self._request, changed = self._stage.request, AssessmentRecord([], [])
            self._admit_services(changed)
        except BrokenService as error:
            logbook.failed_start = mask(error.seen)
            raise
        adopt_changed_record(self._record, changed)
        logbook.store()
        return True

    def _play_until_room(self, player: Player, logbook: Logbook) -> Room:
        """Play rows alone, until they show that the machine has room for several. Return that room, or that for one if it never will."""
        meter = RoomMeter(self._stage.baseline)
        while logbook.list_waiting():
            _play_next_row(player, logbook)
            if len(logbook.list_waiting()) < 2 or logbook.failed_run is not None:
                break
            room = meter.estimate_room(self._stage.located, self._request.jobs)
            if room.obstacle:
                logbook.say(f"note: one row at a time, because {room.obstacle}")
            if room.obstacle or room.copies > 1:
                return room
        return Room(1)

    def _play_side_by_side(self, player: Player, logbook: Logbook, risks: Mapping[str, str], room: Room) -> None:
        from splitbrain.harness.experiments.assessment.lane import Brief
        from splitbrain.harness.experiments.assessment.side_by_side import SideBySide  # it loads Docker's SDK

        logbook.say(f"playing up to {room.copies} rows at once, each on its own copy; {ONE_AT_A_TIME}")
        if (copy := self._stage.located.copy) is not None and copy.fixed_subnets is not None:
            subnets = " or ".join(copy.fixed_subnets.subnets)
            logbook.say(f"note: the further copies get other subnets, since no setting or file names an address in {subnets}")
        lanes = SideBySide(Brief(self._stage, logbook.folder, risks), logbook, room, player.unfit)
        lanes.play()
        player.take_back(lanes.unfit)

    def _finish(self, logbook: Logbook) -> RunEnd:
        folder, failed_run = logbook.folder, logbook.failed_run
        if failed_run is not None and not logbook.results:
            logbook.store()
            replace_file(folder / ERROR_FILE, f"{failed_run.error}\n")
            share_part_files(folder, failed_run.folder)
            return RunEnd(folder, None, failed_run.exit_code)
        with isolate_failure("writing fix.yaml", str(folder)):
            self._record.override = write_fix_file(folder, self._request, logbook)
        results = finish_folder(folder, self._record, logbook.results)
        return RunEnd(folder, results, EXIT_INTERRUPTED if self._record.interrupted else results.exit_code)


def _play_next_row(player: Player, logbook: Logbook) -> None:
    """Play one of the waiting rows in this process."""
    _play_row(player, logbook, choose_next_row(logbook.list_waiting(), player.failed_over))


def _play_row(player: Player, logbook: Logbook, row: Part) -> None:
    logbook.begin_row(row)
    attempt = Attempt.begin(row, logbook.warned)
    try:
        player.play_row(attempt)
    finally:
        logbook.enter(attempt)
    logbook.conclude_row(attempt.part)
