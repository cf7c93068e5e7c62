"""Runs a case's checkers, each within the budget, and combines their verdicts into `Results`.

`run` and `check` both use this, so an interrupted run can be checked too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from splitbrain.harness.checker import CheckContext, Checker
from splitbrain.harness.checker_spec import CheckerSpec
from splitbrain.harness.errors import SplitbrainError, UsageError, short
from splitbrain.harness.history.history import History
from splitbrain.harness.judge.budget import Job, run_jobs
from splitbrain.harness.judge.case import STATS, Case, Question, is_ours, read_case
from splitbrain.harness.judge.conventions import name_conventions
from splitbrain.harness.judge.failed_writes import name_failed_writes
from splitbrain.harness.judge.failures import note_failures
from splitbrain.harness.judge.happened import name_causes
from splitbrain.harness.judge.known import known_of, settings_of
from splitbrain.harness.judge.overlap_note import note_file_gaps
from splitbrain.harness.judge.own_rules import add_own_reports, add_own_rules
from splitbrain.harness.judge.run_facts import ERROR, add_run_facts
from splitbrain.harness.judge.shows import shows_anything
from splitbrain.harness.judge.verify import check_and_verify
from splitbrain.harness.naming import names_of
from splitbrain.harness.store.plan import read_plan
from splitbrain.harness.store.results import INCOMPLETE, Results, cannot_judge, compose
from splitbrain.harness.verdict import Verdict, worst

FEW = 10_000
INFORM_LIMIT_S = 20.0  # checkers that only add statistics must not delay the verdict
_kept: list[History | None] = [None]  # keeping a reference saves the time to free it before exit


def judge_path(path: Path, question: Question) -> Results:
    """Check a run's folder or a history file. If the path cannot be checked, the results have an `error`."""
    _kept[0] = None  # two large histories may not fit into memory
    try:
        case = read_case(path, question)
        _kept[0] = case.history
        return judge_case(case, question)
    except SplitbrainError as error:
        return cannot_judge(str(path), str(error))
    except OSError as error:  # no permission for the folder, file name too long
        return cannot_judge(str(path), f"{path} cannot be read: {error.strerror}.\nWay out: give a run's folder or a history file.")


def judge_case(case: Case, question: Question) -> Results:
    """Run the checkers and combine their verdicts. For a run, add to each anomaly the faults that were active."""
    history, context = case.history, case.context
    if context.is_run or len(history) > FEW:
        _warm(history, case.specs)
    refuse_unknown_options([spec for spec in case.specs if not spec.informs], question)
    checkers: dict[str, Checker] = {}
    jobs: dict[bool, list[Job]] = {False: [], True: []}  # by whether they only inform
    for spec in case.specs:
        checker = checkers[spec.name] = make_checker(spec, question)
        jobs[spec.informs].append(Job(spec.name, partial(check_and_verify, checker, history, context), is_ours(checker, spec, question)))
    # counting a few ops needs no budget, and takes less time than starting a process
    counted = {job.name: job.judge() for job in jobs[False] if job.name == STATS.name and len(history) <= FEW and not context.is_run}
    verdicts = run_jobs([job for job in jobs[False] if job.name not in counted], *question.budget) | counted
    _doubt_emptiness(case, question, verdicts)
    notes = list(history.notes)
    with _explaining("the search for assumptions", notes):
        name_conventions(case, question, verdicts, make_checker)
    informing = run_jobs(jobs[True], min(question.budget.timeout_s, INFORM_LIMIT_S), question.budget.memory_mb)
    verdicts |= {name: Verdict(True, facts=verdict.facts, at_end=verdict.at_end) for name, verdict in informing.items()}
    results = compose(case.path, verdicts, context.expected, notes)
    results.seed = case.seed
    deciding = {job.name: checkers[job.name] for job in jobs[False]}
    with _explaining("the description of the rules", results.notes):
        add_own_rules(results, deciding, verdicts, asked=bool(question.consistency))
        add_own_reports(results, deciding)
    with _explaining("the search for failed writes", results.notes):
        name_failed_writes(history, [anomaly for anomaly in results.anomalies if anomaly.type not in results.meanings])
    if context.is_run:
        note_failures(results, context.events)
        _describe_run(case, results)
    elif results.valid is True:
        with _explaining("the search for overlapping operations", results.notes):
            results.notes += note_file_gaps(history)
    return results


def _describe_run(case: Case, results: Results) -> None:
    """Add what the run tested, and what happened when its anomalies arose."""
    context, folder = case.context, Path(case.path)
    with _explaining("the summary of the events", results.notes):
        results.convergence, results.final_reads = _fields(context, "convergence"), _fields(context, "final-reads")
        results.nodes = names_of(context.events)
        results.versions = _fields(context, "versions").get("nodes", {})
        results.notes += [f"the run ended at its first proof: {event['type']}" for event in context.events if event["event"] == "proved"]
        add_run_facts(results, context.events, folder)
    if results.valid is True and context.unfinished and (folder / ERROR).exists():  # a full disk, or a mistake in a user's file
        results.valid, results.holds = "unknown", []
        results.reason = f"the run was cut short: {results.cut_short}; what was recorded shows no violation"
    with _explaining("the search for causes", results.notes):
        name_causes(case.history, context.events, context.nodes, results, folder / "logs")
    with _explaining("the comparison with known findings", results.notes):
        plan = read_plan(folder / "plan.toml")
        results.tested = settings_of(plan)
        results.tested["nodes"] = len(_fields(context, "nodes").get("nodes") or context.nodes)
        if len(context.nodes) < results.tested["nodes"]:
            results.tested["serving"] = len(context.nodes)
        fault_phase_s = sum(phase.end - phase.start for phase in context.phases if phase.name == "fault") / 1e9
        if 0 < fault_phase_s < plan.time_limit - 1:  # it was interrupted, or stopped at its first anomaly
            results.tested["seconds"] = round(fault_phase_s, 1)
        results.known = known_of(plan, results) if results.valid is False else None


@contextmanager
def _explaining(what: str, notes: list[str]) -> Iterator[None]:
    """Guard a step that only explains the verdict: if it fails, add a note instead of raising."""
    try:
        yield
    except Exception as error:
        notes.append(f"{INCOMPLETE}{what} failed: {short(error)}")


def _doubt_emptiness(case: Case, question: Question, verdicts: dict[str, Verdict]) -> None:
    """Change a valid verdict to `unknown` if no write succeeded and no read found anything, since nothing was tested."""
    first = next((spec for spec in case.specs if spec.name in verdicts), None)
    if first is None or worst(verdict.valid for verdict in verdicts.values()) is not True:
        return
    checker = make_checker(first, question)
    telling: frozenset[str] = getattr(checker, "telling", frozenset())
    if not shows_anything(case.history, getattr(checker, "starts", None), telling=telling, refusals=question.failed_cas == "observes"):
        reason = "no operation that succeeded found anything, so nothing was observed"
        verdicts[first.name] = Verdict("unknown", reason=reason, facts=verdicts[first.name].facts)


def options_of(name: str) -> Mapping[str, str]:
    """Return the options of a checker that users may set: name -> one line of help."""
    from splitbrain.harness.registry import find

    declared: Mapping[str, str] = getattr(find("checkers", name), "options", {})
    return declared


def refuse_unknown_options(specs: Sequence[CheckerSpec], question: Question) -> None:
    """Raise UsageError for an option that none of the checkers has."""
    known = {option: help_text for spec in specs for option, help_text in options_of(spec.name).items()}
    unknown = sorted(question.options.keys() - known.keys())
    if unknown:
        available = "; ".join(f"{option}: {help_text}" for option, help_text in sorted(known.items())) or "none"
        raise UsageError(f"no checker of this history has an option {unknown[0]!r}", way_out=f"there are: {available}")


def make_checker(spec: CheckerSpec, question: Question) -> Checker:
    """Construct the checker with the spec's options, overridden by those that the user set."""
    from splitbrain.harness.registry import find

    accepted = options_of(spec.name)
    given = dict(question.options)
    if question.failed_cas != "nothing":
        given["failed_cas"] = question.failed_cas
    checker: Checker = find("checkers", spec.name)(**{**spec.options, **{name: value for name, value in given.items() if name in accepted}})
    return checker


def _warm(history: History, specs: Sequence[CheckerSpec]) -> None:
    """Call a checker class's `warm(history)`, if it has one, before the fork, so that the children share its data."""
    from splitbrain.harness.registry import find

    for spec in specs:
        if (warm := getattr(find("checkers", spec.name), "warm", None)) is not None:
            warm(history)


def _fields(context: CheckContext, name: str) -> dict[str, Any]:
    """Return the fields of the run's first event with this name."""
    found = next((event for event in context.events if event["event"] == name), {})
    return {field: value for field, value in found.items() if field not in ("event", "time")}
