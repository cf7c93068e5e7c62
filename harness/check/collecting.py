"""Runs a case's deciding checkers, each within the budget, and collects their verdicts as the evidence for the rules."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from splitbrain.harness.check.interface import placeholders
from splitbrain.harness.check.interface.protocol import CheckContext, Checker
from splitbrain.harness.check.interface.signature import get_signature
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import STATS, Case, CheckRequest, is_builtin_check
from splitbrain.harness.check.jobs.checker_options import check_options_are_known, make_checker
from splitbrain.harness.check.jobs.evidence import Evidence
from splitbrain.harness.check.jobs.infer import infer_model
from splitbrain.harness.check.witnesses.verify import check_conforming, find_misfit
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.verdicts.verdict import Reason, Verdict
from splitbrain.harness.history.arrays.reading import add_arrays
from splitbrain.harness.history.history import History

MAX_SMALL_HISTORY_LINES = 10_000
DECODED = "needed objects"  # a fact that `describe_route` takes from the checkers' processes


def collect_evidence(case: Case, request: CheckRequest) -> Evidence:
    """Return the verdicts of the checkers that decide. The others only *inform*: they add statistics afterwards."""
    history, context = case.history, case.context
    check_options_are_known([spec for spec in case.specs if not spec.informs], request)
    checkers = {spec.name: make_checker(spec, request) for spec in case.specs}
    misfits = _find_misfits(case, request, checkers)
    specs = [spec for spec in case.specs if spec.name not in misfits]
    if context.is_run or len(history) > MAX_SMALL_HISTORY_LINES:
        _warm(history, specs)
    if context.is_run:
        case.timeline.warm()
    is_builtin = {spec.name: is_builtin_check(checkers[spec.name], spec, request) for spec in specs}
    if history.table is not None and not all(is_builtin.values()):
        iter(history.ops)  # a user's checker needs objects: decode them once, and outside its budget

    deciding = {spec.name: checkers[spec.name] for spec in specs if not spec.informs}
    judge = _check_and_trace if request.notes_route else check_conforming
    jobs = [Job(name, partial(judge, checker, history, context), is_builtin[name]) for name, checker in deciding.items()]
    # Counting a few ops needs no budget, and takes less time than starting a process.
    is_small_file = len(history) <= MAX_SMALL_HISTORY_LINES and not context.is_run
    inline_verdicts = {job.name: job.judge() for job in jobs if job.name == STATS.name and is_small_file}
    verdicts = misfits | run_jobs([job for job in jobs if job.name not in inline_verdicts], *request.budget) | inline_verdicts
    if context.is_run:
        from splitbrain.harness.check.rules.record_checks import add_record_checks

        verdicts = add_record_checks(case, request, verdicts)
    return Evidence(case, request, deciding, verdicts)


def _check_and_trace(checker: Checker, history: History, context: CheckContext) -> Verdict:
    """Return the verdict, with the fact DECODED if the checker needed all ops of a history with arrays as objects."""
    was_decoded, verdict = history.is_decoded, check_conforming(checker, history, context)
    verdict.facts = verdict.facts | ({DECODED: True} if history.is_decoded and not was_decoded else {})
    return verdict


def describe_route(history: History, verdicts: Mapping[str, Verdict]) -> str:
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


def _warm(history: History, specs: Sequence[CheckerSpec]) -> None:
    """Call a checker class's `warm(history)`, if it has one, before the fork, so that the children share its data."""
    from splitbrain.harness.core.settings.registry import find

    for spec in specs:
        if (warm := getattr(find("checkers", spec.name), "warm", None)) is not None:
            warm(history)
