"""Plays an assessment from its first row to its verdict.

Every row is recorded as missing until it has a verdict, so an assessment that ends early, for whatever reason, cannot be valid.
"""

from __future__ import annotations

import math
import secrets
import shutil
import traceback
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from splitbrain.harness.check.assessment import judge_assessment
from splitbrain.harness.clusters.admission import print_notices
from splitbrain.harness.core import defaults
from splitbrain.harness.core.errors import EXIT_INTERRUPTED, SetupError, SplitbrainError, UsageError, summarize_error
from splitbrain.harness.core.failures import FAILURES, find_failure
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.masking import mask
from splitbrain.harness.core.util import clock
from splitbrain.harness.core.util.hangup import defer_hangup
from splitbrain.harness.core.util.interrupts import defer_first_interrupt, interrupt_on_sigterm
from splitbrain.harness.core.util.live_runs import mark_run_as_live
from splitbrain.harness.experiments import single_run
from splitbrain.harness.experiments.assessment.parts import (
    NOT_REACHED,
    explain_late_omission,
    explain_omission,
    list_row,
    set_up_episodes,
    set_up_row,
)
from splitbrain.harness.experiments.assessment.services import Service
from splitbrain.harness.experiments.assessment.stage import Stage, await_health, list_fixed_primaries
from splitbrain.harness.experiments.assessment.wishes import explain_unwanted, wants_episodes
from splitbrain.harness.experiments.single_run import CRASH_FILE, ERROR_FILE, HistoryRun, RunEnd
from splitbrain.harness.report.assessment.folder import finish_folder, share_part_files
from splitbrain.harness.report.assessment.rows import format_progress, get_assessed
from splitbrain.harness.report.failures import isolate_failure
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.run.preparation.consent import obtain_consent
from splitbrain.harness.run.preparation.decision import Decision
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.selection import UNTOUCHED
from splitbrain.harness.store.assessed_rows import AssessedRow
from splitbrain.harness.store.assessment import (
    EPISODES,
    PARTS_FOLDER,
    AssessedService,
    AssessmentRecord,
    Part,
    write_assessment,
)
from splitbrain.harness.store.events import read_events
from splitbrain.harness.store.files import replace_file
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.harness.store.runs import create_run_folder, report_write_errors

INTERRUPTED = "the run was interrupted"
MIN_EPISODES_S = 20


class Assessment:
    """One assessment, which fills the given record. The constructor raises SplitbrainError if it cannot begin."""

    def __init__(self, request: Request, stage: Stage, record: AssessmentRecord, quiet: bool) -> None:
        self._request, self._stage, self._record, self._quiet = request, stage, record, quiet
        self._results: dict[str, Results] = {}  # by the folder of their part
        self._admitted: dict[str, Decision] = {}  # by service: the decision that the user has agreed to
        self._warned: set[str] = set()
        self._unfit = ""  # why the next part cannot be played on the system as it is
        self._surveyed = set(stage.services)  # those whose last survey came after the last fault
        self._failed_run: RunEnd | None = None
        self._folder = Path()
        self._admit_services()

    def make_plan(self) -> Plan:
        """Return the plan that names the assessment."""
        return next(iter(self._admitted.values())).make_plan()

    def _admit_services(self) -> None:
        """List the rows. A service that cannot be tested does not keep the others from being assessed."""
        errors = []
        for service in self._stage.services.values():
            try:
                decision = _decide_when_healthy(service)
            except SplitbrainError as error:
                errors.append(error)
                self._list_untestable_rows(service, error)
                continue
            self._record.services.append(service.describe())
            self._record.parts += [list_row(self._request, service.name, failure, decision) for failure in FAILURES]
            obtain_consent(decision)
            self._admitted[service.name] = decision
        if not self._admitted:
            raise errors[0]

    def _list_untestable_rows(self, service: Service, error: SplitbrainError) -> None:
        if service.system is None:
            raise error
        nodes = service.system.serving
        self._record.services.append(AssessedService(service.name, service.system.title, nodes, service.cache))
        layout = Layout(nodes, primaries=1, fails_over=False, failover_s=0.0)  # it only chooses the rows' words
        for failure in FAILURES:
            says = failure.describe(layout)
            unwanted = explain_unwanted(self._request, failure)
            self._record.parts.append(
                Part(service.name, failure.name, says, not_played=unwanted or _summarize(error), is_missing=not unwanted)
            )

    def play(self) -> RunEnd:
        """Play the rows, and then the episodes if those are due. Ctrl-C gives a verdict on the rows so far."""
        plan = self.make_plan()
        self._folder = create_run_folder(Path(plan.store), plan, secrets.token_hex(3))
        self._say(f"run {self._folder.name}, seed {plan.seed}: each failure alone, on a healthy system")
        deadline = clock.monotonic() + defaults.ROUND_LIMIT
        try:
            with mark_run_as_live(), interrupt_on_sigterm():
                self._store_record()
                self._play_rows()
                self._play_episodes(deadline)
        except KeyboardInterrupt:
            self._record.interrupted = True
            self._give_up(INTERRUPTED)
        except SplitbrainError as error:
            if not self._results:
                raise
            self._give_up(_summarize(error))
        except Exception as error:  # a bug must not cost the rows so far
            if not self._results:
                raise
            replace_file(self._folder / CRASH_FILE, mask(traceback.format_exc()))
            self._give_up(mask(f"Splitbrain itself failed: {summarize_error(error)}; please report {CRASH_FILE}"))
        with defer_hangup(), defer_first_interrupt():
            return self._finish()

    def _play_rows(self) -> None:
        for part in self._record.parts:
            if part.not_played != NOT_REACHED:
                continue
            self._play_row(part)
            self._store_record()
            results = judge_assessment(self._folder, self._record, self._results)
            for line in format_progress(results, part).splitlines():
                self._say(line)
            if self._request.plan.stop_on_anomaly and results.valid is False:
                self._give_up("--stop-on-anomaly ended the run")

    def _play_row(self, part: Part) -> None:
        service, decision = self._prepare_service(part.service)
        failure = find_failure(part.failure)
        assert failure is not None
        setup = set_up_row(decision, failure)
        if omission := explain_omission(failure, setup):  # a running system may have got data meanwhile
            part.not_played, part.is_missing = omission, False
            return
        design = setup.design_failure()
        if len(design.lines) > 1:
            part.steps = [line["fault"] for line in design.lines]
        primaries = list_fixed_primaries(service)
        results = self._run_part(part, setup, decision, quiet=True)
        if results is None:
            return
        if omission := explain_late_omission(design, results):
            self._drop_run(part, omission)
            return
        self._unfit = _find_damage(results, setup)
        if not self._unfit and (problem := await_health(service)):
            self._unfit = part.unhealthy = f"{service.name} stayed unhealthy after {part.failure}: {problem}"
        part.not_played, part.is_missing = "", False
        self._surveyed.add(service.name)
        if not self._unfit and failure.spoils_copy:
            self._unfit = f"{failure.name} has changed the copy"
        if not self._unfit and self._stage.is_replaceable and list_fixed_primaries(service) != primaries:
            self._unfit = f"the new primary of {service.name} is set up differently from the first"

    def _play_episodes(self, deadline: float) -> None:
        """Share the remaining time among the services. On a cache, or after an accepted finding, they would only find that again."""
        if not wants_episodes(self._request) or self._failed_run is not None:
            return
        names = [name for name in self._admitted if not self._stage.services[name].cache]
        for index, name in enumerate(names):
            part = Part(name, EPISODES, "the default episodes", not_played="the rows left no time for them; --nemesis default plays them")
            self._record.parts.append(part)
            if self._has_found_something():
                part.not_played = "they follow only if nothing was found; --nemesis default plays them"
                continue
            share_s = math.floor((deadline - clock.monotonic()) / (len(names) - index))
            if share_s < MIN_EPISODES_S:
                continue
            part.not_played, part.is_missing = NOT_REACHED, True
            _, decision = self._prepare_service(name)
            self._say(f"the rows found nothing, so {name} gets combined faults for at most {share_s} s; --nemesis assess omits them")
            self._run_episodes(part, decision, float(share_s))

    def _run_episodes(self, part: Part, decision: Decision, limit_s: float) -> None:
        """Run a service's episodes, which unlike the rows are traced. If its nodes do not start that way, begin again without it."""
        setup = set_up_episodes(decision, limit_s)
        results = self._run_part(part, setup, decision, self._quiet)
        if self._failed_run is not None and (untraced := single_run.give_up_tracing(self._failed_run)):
            self._failed_run, self._unfit = None, "the traced start failed"
            part.folder, part.not_played = "", NOT_REACHED
            _, decision = self._prepare_service(part.service)
            setup = set_up_episodes(decision, limit_s, untraced)
            results = self._run_part(part, setup, decision, self._quiet)
        if results is not None:
            part.not_played, part.is_missing = "", False
            self._unfit = _find_damage(results, setup)

    def _prepare_service(self, name: str) -> tuple[Service, Decision]:
        """Return a service in a healthy state, and its decision. Raise SplitbrainError if the assessment cannot go on."""
        if not self._unfit and name not in self._surveyed:
            self._unfit = await_health(self._stage.services[name])
        if self._unfit:
            self._renew_stage()
        service = self._stage.services[name]
        decision = _decide_when_healthy(service)
        if decision.risk not in ("", self._admitted[name].risk) and not self._request.confirmed:
            raise UsageError(f"{decision.risk}, and this was not confirmed", way_out="add --yes")
        return service, decision

    def _renew_stage(self) -> None:
        if not self._stage.is_replaceable:
            raise SetupError(f"the run ended, because {self._unfit}")
        note = f"a fresh start, because {self._unfit}"
        self._say(f"note: {note}")
        self._record.notes.append(note)
        self._stage.renew()
        self._unfit, self._surveyed = "", set(self._stage.services)

    def _run_part(self, part: Part, setup: Setup, decision: Decision, quiet: bool) -> Results | None:
        """Return the results of a part's run, or None if it has none. Raise KeyboardInterrupt if it was interrupted."""
        admission = setup.plan.admission
        setup = setup.revise(admission=replace(admission, warned=(*admission.warned, *self._warned)))
        self._surveyed.clear()
        run = HistoryRun(setup, quiet, self._request.confirmed, decision, partial(self._create_part_folder, part, setup))
        end = single_run.complete_run(run)
        self._warned.update(event["says"] for event in read_events(end.folder / "events.jsonl") if event["event"] == "warning")
        if end.results is not None:
            self._results[part.folder] = end.results
        if end.is_interrupted or end.exit_code == EXIT_INTERRUPTED:
            raise KeyboardInterrupt
        if end.results is None:
            self._note_failed_run(part, end)
        return end.results

    def _create_part_folder(self, part: Part, setup: Setup, run_id: str) -> Path:
        created = create_run_folder(self._folder / PARTS_FOLDER, setup.plan, run_id, setup.target, is_latest=False)
        folder = created.rename(created.with_name(f"{created.name.removesuffix(run_id)}{part.failure}-{run_id}"))
        part.folder = folder.relative_to(self._folder).as_posix()
        self._store_record()
        return folder

    def _drop_run(self, part: Part, omission: str) -> None:
        """Forget a run that injected nothing, but not what it has left behind."""
        results = self._results.pop(part.folder)
        part.not_played, part.is_missing = "; ".join([omission, *results.left_behind]), self._request.plan.require_faults
        shutil.rmtree(self._folder / part.folder, ignore_errors=True)
        part.folder = ""

    def _note_failed_run(self, part: Part, end: RunEnd) -> None:
        self._failed_run = end
        part.not_played = end.error.partition("\n")[0].rstrip(".") or "its run ended without a verdict"
        self._unfit = f"the run of {part.failure} failed"
        has_ever_run = any(each.service == part.service and each.folder in self._results for each in self._record.parts)
        if not has_ever_run:  # the cause is hardly this failure, so it would only be repeated
            self._give_up(part.not_played, part.service)

    def _give_up(self, reason: str, service: str = "") -> None:
        """Record why the remaining rows, of one service or of all, are not played."""
        for part in self._record.parts:
            if part.not_played == NOT_REACHED and service in ("", part.service):
                part.not_played = reason

    def _list_judged_parts(self) -> list[AssessedRow]:
        results = judge_assessment(self._folder, self._record, self._results)
        return [*results.assessment, *get_assessed(results).episodes]

    def _has_found_something(self) -> bool:
        """An accepted finding counts, but the loss of a cache does not."""
        return any(not finding.is_cache_loss for row in self._list_judged_parts() for finding in row.findings)

    def _finish(self) -> RunEnd:
        if self._failed_run is not None and not self._results:
            self._store_record()
            replace_file(self._folder / ERROR_FILE, f"{self._failed_run.error}\n")
            share_part_files(self._folder, self._failed_run.folder)
            return RunEnd(self._folder, None, self._failed_run.exit_code)
        if failed := [self._results[row.part] for row in self._list_judged_parts() if row.valid is False]:
            from splitbrain.harness.run.overrides.writing import write_override  # it loads Docker's SDK

            with isolate_failure("writing fix.yaml", str(self._folder)):
                self._record.override = write_override(self._folder, self._request.plan, failed, self._request.other_options)
        results = finish_folder(self._folder, self._record, self._results)
        return RunEnd(self._folder, results, EXIT_INTERRUPTED if self._record.interrupted else results.exit_code)

    def _store_record(self) -> None:
        with report_write_errors(self._folder.parent, "the assessment has ended"):
            write_assessment(self._folder, self._record)

    def _say(self, line: str) -> None:
        if not self._quiet:
            print_notices([line])


def _decide_when_healthy(service: Service) -> Decision:
    """Return a service's decision. Raise SplitbrainError if it is unhealthy, which other runs of a named target accept."""
    system = service.decide().system
    if system is not None and system.wrong and (problem := await_health(service)):
        raise SetupError(f"{service.name} is unhealthy: {problem}", UNTOUCHED, "repair it, or test it as it is with --nemesis default")
    return service.decide()


def _find_damage(results: Results, setup: Setup) -> str:
    """Return why a run's results rule out another failure on the same system, or ""."""
    occasion = setup.plan.failure or "the episodes"
    if results.counts.get("not-recovered") or results.broken_containers:
        return f"not all containers recovered after {occasion}"
    if results.cut_short:  # perhaps to protect the system
        return f"the run of {occasion} was cut short"
    if "places" in results.coverage:
        return "traced servers end with their run"
    has_lost_data = any(account.on_no_node for account in results.at_end)
    if has_lost_data and setup.plan.compose_files and (setup.application is not None or setup.plan.set_up):
        return f"{occasion} lost data, perhaps also that of the project's set-up"
    return ""


def _summarize(error: SplitbrainError) -> str:
    return mask("; ".join(filter(None, [error.seen, error.way_out])))
