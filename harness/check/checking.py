"""Runs a case's checkers, each within the budget, and combines their verdicts into `Results`.

`run` and `check` both use this, so an interrupted run can be checked too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from inspect import signature
from pathlib import Path
from typing import Any

from splitbrain.harness.check.explanations.circumstances import annotate_causes
from splitbrain.harness.check.explanations.copies import add_copy_facts
from splitbrain.harness.check.explanations.failed_writes import annotate_failed_writes
from splitbrain.harness.check.explanations.overlap_note import note_missing_overlap
from splitbrain.harness.check.explanations.row_anomalies import explain_row_anomalies
from splitbrain.harness.check.explanations.run_facts import ERROR_FILE, add_run_facts
from splitbrain.harness.check.explanations.run_failures import discard_if_tracer_lost, mark_cut_short, note_failures
from splitbrain.harness.check.explanations.statements import annotate_statements
from splitbrain.harness.check.explanations.tie_note import note_tie
from splitbrain.harness.check.explanations.user_checkers import add_user_reports, add_user_rules
from splitbrain.harness.check.interface import placeholders
from splitbrain.harness.check.interface.inside import add_inside_gaps
from splitbrain.harness.check.interface.observed import has_observations
from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.check.interface.signature import get_signature
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import STATS, Case, CheckRequest, is_builtin_check, read_case
from splitbrain.harness.check.jobs.first_check import check_soonest
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.check.losses.accepted_loss import accept_losses
from splitbrain.harness.check.safeguards.assumptions import annotate_assumptions, describe_guess
from splitbrain.harness.check.safeguards.both_orders import confirm_by_times, sort_case
from splitbrain.harness.check.safeguards.dead_answers import check_dead_answers
from splitbrain.harness.check.safeguards.discarded_data import withdraw_after_discard
from splitbrain.harness.check.safeguards.doubtful_replies import check_missing_ids, describe_doubtful_replies, weigh_doubtful_replies
from splitbrain.harness.check.safeguards.doubts import withdraw_if_in_doubt
from splitbrain.harness.check.safeguards.stray_load import discard_if_load_strayed
from splitbrain.harness.check.safeguards.tracing_harm import discard_if_tracing_harmed
from splitbrain.harness.check.timeline.node_changes import count_nodes
from splitbrain.harness.check.witnesses.verify import check_conforming, find_misfit
from splitbrain.harness.core.errors import SplitbrainError, UsageError, summarize_error
from splitbrain.harness.core.options import Option, get_options
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.registry import split_file
from splitbrain.harness.core.util.node_labels import read_node_labels, read_services
from splitbrain.harness.core.verdict import Reason, Verdict, worst_verdict
from splitbrain.harness.history.arrays.reading import add_arrays
from splitbrain.harness.history.history import History
from splitbrain.harness.store.assessment import find_leading_part
from splitbrain.harness.store.kinds import ASSESSMENT, HISTORY_RUN, SCENARIO_RUN, identify_run
from splitbrain.harness.store.results import INCOMPLETE_PREFIX, Results, combine_verdicts, make_error_results

MAX_SMALL_HISTORY_LINES = 10_000
DECODED = "needed objects"  # a fact that `_describe_route` takes from the checkers' processes
INFORM_LIMIT_S = 20.0  # checkers that only add statistics must not delay the verdict
_last_history: list[History | None] = [None]  # keeping a reference saves the time to free it before exit


def check_path(path: Path, request: CheckRequest, *, has_idle_core: bool = True) -> Results:
    """Check a run's folder or a history file. If the path cannot be checked, the results have an `error`."""
    _last_history[0] = None  # two large histories may not fit into memory
    try:
        case, results = check_run(path, request, has_idle_core=has_idle_core)
        _last_history[0] = None if case is None else case.history
        return results
    except SplitbrainError as error:
        return make_error_results(str(path), str(error))
    except OSError as error:  # no permission for the folder, file name too long
        return make_error_results(str(path), f"{path} cannot be read: {error.strerror}.\nhint: give a run's folder or a history file.")


def check_run(path: Path, request: CheckRequest, *, has_idle_core: bool = True) -> tuple[Case | None, Results]:
    """Check a run of any kind, or a history file. Only a history has a case. Raise SplitbrainError or OSError."""
    if path.name == "history.jsonl" and identify_run(path.parent) is ASSESSMENT:  # only its own plan says how to check it
        path = find_leading_part(path.parent) / path.name
    kind = identify_run(path)
    if kind is HISTORY_RUN or (kind is ASSESSMENT and request.as_model):
        return read_and_check(find_leading_part(path), request, has_idle_core=has_idle_core)
    if kind is ASSESSMENT:
        from splitbrain.harness.check.assessment import check_assessment

        def check_part(folder: Path) -> Results:
            return read_and_check(folder, request, has_idle_core=has_idle_core)[1]

        return None, check_assessment(path, check_part, has_loss_limit=bool(request.max_loss))
    from splitbrain.harness.check.crash_sweep import check_sweep
    from splitbrain.harness.check.scenarios.verdict import check_trials
    from splitbrain.harness.store.trials import read_trials

    if request._replace(budget=CheckRequest().budget, options=dict(request.options), allow_code=False, notes_route=False) != CheckRequest(
        options={}
    ):
        raise UsageError(
            f"{path} is {kind.title}, which is checked only against its own rules",
            way_out="leave out the options that choose a model, a format or a checker's settings",
        )
    if kind is SCENARIO_RUN:
        return None, check_trials(read_trials(path), str(path))
    return None, check_sweep(path, partial(check_path, request=request, has_idle_core=has_idle_core))


def read_and_check(path: Path, request: CheckRequest, *, has_idle_core: bool = True) -> tuple[Case, Results]:
    """Return the case and its results, without waiting longer than necessary for missing kernels. Raise SplitbrainError or OSError."""
    precheck = partial(_check_builtin, request=request) if has_idle_core else None
    check = partial(check_soonest, path, check=partial(check_case, request=request), precheck=precheck)
    if request.order == "times":
        return check(lambda: sort_case(read_case(path, request)))
    case, results = check(partial(read_case, path, request))
    if request.order == "lines" or case.context.is_run:  # a run writes each line as it happens
        return case, results
    return confirm_by_times(case, results, check)


def _check_builtin(case: Case, request: CheckRequest) -> Results | None:
    """Run the built-in checkers, and return their results if there are no others. A user's checker must not run twice at once."""
    specs = [spec for spec in case.specs if is_builtin_check(make_checker(spec, request), spec, request)]
    results = check_case(case._replace(specs=specs), request)
    return results if len(specs) == len(case.specs) else None


def check_case(case: Case, request: CheckRequest) -> Results:
    """Run the checkers and combine their verdicts. For a run, add to each anomaly the faults that were active."""
    history, context = case.history, case.context
    check_options_are_known([spec for spec in case.specs if not spec.informs], request)
    checkers = {spec.name: make_checker(spec, request) for spec in case.specs}
    misfits = _find_misfits(case, request, checkers)
    specs = [spec for spec in case.specs if spec.name not in misfits]
    if context.is_run or len(history) > MAX_SMALL_HISTORY_LINES:
        _warm(history, specs)
    if context.is_run:
        case.timeline.warm()
    # A checker either decides the verdict, or only *informs*: it adds statistics.
    jobs: dict[bool, list[Job]] = {False: [], True: []}  # keyed by `spec.informs`
    for spec in specs:
        checker = checkers[spec.name]
        judge = partial(_check_and_trace if request.notes_route and not spec.informs else check_conforming, checker, history, context)
        jobs[spec.informs].append(Job(spec.name, judge, is_builtin_check(checker, spec, request)))
    if history.table is not None and not all(job.pure for job in (*jobs[False], *jobs[True])):
        iter(history.ops)  # a user's checker needs objects: decode them once, and outside its budget
    # counting a few ops needs no budget, and takes less time than starting a process
    inline_verdicts = {
        job.name: job.judge()
        for job in jobs[False]
        if job.name == STATS.name and len(history) <= MAX_SMALL_HISTORY_LINES and not context.is_run
    }
    verdicts = misfits | run_jobs([job for job in jobs[False] if job.name not in inline_verdicts], *request.budget) | inline_verdicts
    _downgrade_if_nothing_observed(case, request, verdicts)
    deciding_checkers = {job.name: checkers[job.name] for job in jobs[False]}
    verdicts = accept_losses(case, request, deciding_checkers, verdicts)
    if context.is_run:
        from splitbrain.harness.check.losses.erased_loss import doubt_unfinished_recreation

        verdicts = doubt_unfinished_recreation(context.events, verdicts)
    verdicts = discard_if_tracer_lost(verdicts, context.events)
    verdicts = discard_if_tracing_harmed(verdicts, context)
    verdicts = withdraw_after_discard(verdicts, history, context.events)
    verdicts |= check_dead_answers(history, context)
    if context.is_run:
        from splitbrain.harness.check.restarts.applied_change import judge_applied_change
        from splitbrain.harness.check.restarts.left_broken import check_left_broken
        from splitbrain.harness.check.restarts.stays_down import check_reboots

        verdicts |= check_missing_ids(history) | check_reboots(context)
        verdicts = check_left_broken(context.events) | verdicts  # first, since it may explain the other doubts
        verdicts = judge_applied_change(context.events, verdicts)
    verdicts = discard_if_load_strayed(verdicts, context.events)
    # From here on, the steps only explain the verdict. If one fails, that becomes a note.
    notes = [*history.notes, *([_describe_route(history, verdicts)] if request.notes_route else ())]
    incomplete: list[str] = []
    with _note_if_fails("the search for assumptions", incomplete):
        annotate_assumptions(case, request, verdicts, make_checker)
        if context.is_run:
            weigh_doubtful_replies(case, request, checkers, verdicts)
    informing_verdicts = run_jobs(jobs[True], min(request.budget.timeout_s, INFORM_LIMIT_S), request.budget.memory_mb)
    # Keep only the facts of informing checkers, so that even their failure cannot change the verdict.
    verdicts |= {name: Verdict(True, facts=verdict.facts, at_end=verdict.at_end) for name, verdict in informing_verdicts.items()}
    results = combine_verdicts(case.path, verdicts, context.expected, notes)
    results.seed = case.seed
    results = withdraw_if_in_doubt(case, results, deciding_checkers, verdicts)
    results.incomplete = incomplete
    with _note_if_fails("the description of the rules", results.incomplete):
        add_user_rules(results, deciding_checkers, verdicts, asked=bool(request.consistency))
        add_user_reports(results, deciding_checkers)
    with _note_if_fails("the search for failed writes", results.incomplete):
        annotate_failed_writes(history, [anomaly for anomaly in results.anomalies if anomaly.type not in results.meanings])
    if case.guessed:
        with _note_if_fails("the check as other models", results.incomplete):
            results.guess = describe_guess(case, request, results, make_checker)
    if context.is_run:
        note_failures(results, context.events)
        _describe_run(case, results, request)
    elif results.valid is True:
        with _note_if_fails("the search for overlapping operations", results.incomplete):
            results.notes += note_missing_overlap(history)
    elif results.valid is False:
        with _note_if_fails("the search for equal times", results.incomplete):
            results.warnings += note_tie(history, results)
    if (context.max_outage or context.max_latency) and not context.is_run:
        _describe_outages(case, results)
    if results.valid is False:  # its summary shows no notes
        results.warnings += history.interpretations
    results.notes += results.incomplete
    return results


def _check_and_trace(checker: Checker, history: History, context: CheckContext) -> Verdict:
    """Return the verdict, with the fact DECODED if the checker needed all ops of a history with arrays as objects."""
    was_decoded, verdict = history.is_decoded, check_conforming(checker, history, context)
    verdict.facts = verdict.facts | ({DECODED: True} if history.is_decoded and not was_decoded else {})
    return verdict


def _describe_route(history: History, verdicts: Mapping[str, Verdict]) -> str:
    """Return a note on which path the check took, and why. Remove the fact DECODED from the verdicts."""
    decoders = [name for name, verdict in verdicts.items() if verdict.facts.pop(DECODED, False)]
    if isinstance(history.ops, list) and history.table is None and history.txns is None:
        return f"general path: {history.route}"
    if decoders or history.is_decoded:
        return f"partly fast path: {history.route}; {', '.join(decoders) or 'some steps'} needed every operation as a Python object"
    return (
        f"partly fast path: {history.route}; the checkers used arrays" if "Python read" in history.route else f"fast path: {history.route}"
    )


def _find_misfits(case: Case, request: CheckRequest, checkers: Mapping[str, Checker]) -> dict[str, Verdict]:
    """Rewrite the history to the checkers' signatures, here so that later steps see it too. Return the verdicts of the misfits."""
    misfits = {}
    for spec in case.specs:
        if not spec.informs and (verdict := _fit_history(checkers[spec.name], case)) is not None:
            misfits[spec.name] = verdict
            if case.context.is_run or "model" in case.history.header:
                continue
            if (fitting := infer_model(case.history)) not in ("", request.as_model or case.guessed):
                verdict.set_reasons(*verdict.list_reasons(), Reason("other-model", f"its operations look like --as {fitting}"))
    return misfits


def _fit_history(checker: Checker, case: Case) -> Verdict | None:
    """Do what `find_misfit` does, but try a file that does not fit again without the placeholders in its reads."""
    misfit = find_misfit(checker, case.history, case.context)
    if misfit is None or case.context.is_run or (declared := get_signature(checker)) is None:
        return misfit
    if not placeholders.clear_placeholders(case.history, declared):
        return misfit
    add_arrays(case.history)
    return find_misfit(checker, case.history, case.context)


def _describe_run(case: Case, results: Results, request: CheckRequest) -> None:
    """Add what the run tested, and what happened when its anomalies arose."""
    from splitbrain.harness.check.explanations.behind import explain_application
    from splitbrain.harness.check.explanations.unreached import list_unreached
    from splitbrain.harness.check.known.known_findings import match_known_finding, summarize_settings
    from splitbrain.harness.check.remedies.addresses import add_address_fixes
    from splitbrain.harness.check.remedies.failovers import add_failover_advice
    from splitbrain.harness.check.remedies.fixes import list_standing_risks, select_fixes
    from splitbrain.harness.check.remedies.volumes import add_volume_fixes
    from splitbrain.harness.check.restarts.applied_change import explain_applied_change
    from splitbrain.harness.check.restarts.left_down import add_left_down
    from splitbrain.harness.check.restarts.stays_down import explain_reboots
    from splitbrain.harness.store.plan import read_plan

    context, folder = case.context, Path(case.path)
    with _note_if_fails("the summary of the events", results.incomplete):
        results.convergence, results.final_reads = _get_event_fields(context, "convergence"), _get_event_fields(context, "final-reads")
        results.nodes, results.services = read_node_labels(context.events), read_services(context.events)
        results.versions = _get_event_fields(context, "versions").get("nodes", {})
        results.standing_risks = list_standing_risks(context.events)
        results.notes += [
            f"the run stopped at its first violation: {event['type']}" for event in context.events if event["event"] == "proved"
        ]
    with _note_if_fails("the search for causes", results.incomplete):
        annotate_causes(case.timeline, context.nodes, results, folder / "logs")
    with _note_if_fails("the summary of the settings", results.incomplete):
        plan = read_plan(folder / "plan.toml")
        results.tested = summarize_settings(plan)
        if split_file(plan.target) and isinstance(name := case.history.header.get("target"), str) and name:
            results.tested["target"] = name  # a target in a file has a name of its own
        results.tested |= count_nodes(context.events, context.nodes)
        if any(event["event"] == "shards" for event in context.events):
            results.tested["sharded"] = True
        if others := _get_event_fields(context, "other-workloads").get("names"):
            results.tested["other_workloads"] = others
        if subject := _get_event_fields(context, "subject").get("says"):
            results.tested["subject"] = str(subject)
        add_copy_facts(results, plan, context.events)
        if plan.via:
            results.tested["via"] = plan.via
        promises = [event for event in context.events if event["event"] == "promised"]  # an entry point may weaken the first one
        if promised := promises[-1].get("model") if promises else plan.promised:
            results.tested["promised"] = promised
        if overrides := _get_event_fields(context, "overrides"):
            results.tested["overrides"] = overrides["settings"]
            results.tested |= {"own": overrides["own"]} if overrides.get("own") else {}
        if assumed := _get_event_fields(context, "client-assumptions").get("settings"):
            results.tested["assumes"] = [str(setting) for setting in assumed]
        if chosen := request.consistency or plan.consistency:
            results.tested["consistency"] = chosen
        fault_phase_s = sum(phase.end - phase.start for phase in context.phases if phase.name == "fault") / 1e9
        is_cut_short = fault_phase_s < plan.time_limit - 1  # it was interrupted, or stopped at its first anomaly
        if fault_phase_s > 0 and (is_cut_short or plan.is_measured_in_episodes):
            results.tested["seconds"] = round(fault_phase_s, 1)
    with _note_if_fails("the summary of the events", results.incomplete):
        if doubts := describe_doubtful_replies(case.history):
            results.tested["doubts"] = doubts
        add_run_facts(results, context.events, folder, case.timeline.polls)  # reads `example`, and extends `tested`
        add_inside_gaps(results)
    _describe_outages(case, results)
    with _note_if_fails("the comparison with the database", results.incomplete):
        explain_application(case.history, context.events, results)
    with _note_if_fails("the search for a fix", results.incomplete):
        results.fixes = select_fixes(case, results)
        add_volume_fixes(context.events, results)
        add_address_fixes(context.events, results)
    with _note_if_fails("the advice on failovers", results.incomplete):
        add_failover_advice(case, read_plan(folder / "plan.toml"), results)
    with _note_if_fails("the summary of the anomalies", results.incomplete):
        explain_row_anomalies(results)
    with _note_if_fails("the comparison with the restart policies", results.incomplete):
        add_left_down(results, context, case.timeline)
        explain_reboots(results, context)
    with _note_if_fails("the summary of the change", results.incomplete):
        explain_applied_change(results, context.events)
    if results.valid is False:
        with _note_if_fails("the comparison with known findings", results.incomplete):  # it drops one that contradicts the fixes
            results.known = match_known_finding(read_plan(folder / "plan.toml"), results)
    if results.valid is True and context.unfinished and (folder / ERROR_FILE).exists():  # a full disk, or a mistake in a user's file
        mark_cut_short(results, results.cut_short)
    with _note_if_fails("the list of what was not reached", results.incomplete):
        results.unreached = list_unreached(results, case.timeline, folder / "logs")
    with _note_if_fails("the search for SQL statements", results.incomplete):
        annotate_statements(case.history, context.events, results)


def _describe_outages(case: Case, results: Results) -> None:
    from splitbrain.harness.check.losses.fault_costs import add_fault_costs

    with _note_if_fails("the table of fault costs", results.incomplete):
        add_fault_costs(case, results)


@contextmanager
def _note_if_fails(step_name: str, notes: list[str]) -> Iterator[None]:
    """Guard a step that only explains the verdict: if it fails, add a note instead of raising."""
    try:
        yield
    except Exception as error:
        notes.append(f"{INCOMPLETE_PREFIX}{step_name} failed: {summarize_error(error)}")


def _downgrade_if_nothing_observed(case: Case, request: CheckRequest, verdicts: dict[str, Verdict]) -> None:
    """Change a valid verdict to `unknown` if no write succeeded and no read found anything, since nothing was tested."""
    # The first checker is the one for the history's own model. It knows the initial value and which operations matter.
    main_spec = next((spec for spec in case.specs if spec.name in verdicts), None)
    if main_spec is None or worst_verdict(verdict.valid for verdict in verdicts.values()) is not True:
        return
    checker = make_checker(main_spec, request)
    required_ops: frozenset[str] = getattr(checker, "telling", frozenset())
    if not has_observations(
        case.history, getattr(checker, "starts", None), telling=required_ops, refusals=request.failed_cas == "observes"
    ):
        reason = "no successful operation wrote or returned any data, so nothing was observed"
        verdicts[main_spec.name] = Verdict.unknown("nothing-observed", reason, facts=verdicts[main_spec.name].facts)


def get_checker_options(name: str) -> Mapping[str, Option]:
    """Return the options of a checker that users may set."""
    from splitbrain.harness.core.registry import find

    return get_options(find("checkers", name))


def check_options_are_known(specs: Sequence[CheckerSpec], request: CheckRequest) -> None:
    """Raise UsageError for an option that none of the checkers has."""
    known_options = {name: option for spec in specs for name, option in get_checker_options(spec.name).items()}
    unknown = sorted(request.options.keys() - known_options.keys())
    if unknown:
        available = "; ".join(f"{name}: {option.doc}" for name, option in sorted(known_options.items())) or "none"
        raise UsageError(f"no checker of this history has an option {unknown[0]!r}", way_out=f"available: {available}")


def make_checker(spec: CheckerSpec, request: CheckRequest) -> Checker:
    """Construct the checker with the spec's options, overridden by those that the user set."""
    from splitbrain.harness.core.registry import find

    accepted = get_checker_options(spec.name)
    user_options = dict(request.options)
    if request.failed_cas != "nothing":
        user_options["failed_cas"] = request.failed_cas
    given = {name: value for name, value in user_options.items() if name in accepted}
    for name, value in given.items():
        accepted[name].check(name, value)
    cls = find("checkers", spec.name)
    # A parameter's own default is left alone: a subclass may have changed it.
    required = [name for name, each in signature(cls).parameters.items() if each.default is each.empty] if accepted else []
    checker: Checker = cls(**{name: accepted[name].default for name in required if name in accepted} | dict(spec.options) | given)
    return checker


def _warm(history: History, specs: Sequence[CheckerSpec]) -> None:
    """Call a checker class's `warm(history)`, if it has one, before the fork, so that the children share its data."""
    from splitbrain.harness.core.registry import find

    for spec in specs:
        if (warm := getattr(find("checkers", spec.name), "warm", None)) is not None:
            warm(history)


def _get_event_fields(context: CheckContext, name: str) -> dict[str, Any]:
    """Return the fields of the run's first event with this name."""
    first_event = next((event for event in context.events if event["event"] == name), {})
    return {field: value for field, value in first_event.items() if field not in ("event", "time")}
