"""Checks a stored run or a history file. `run` and `check` both use this, so an interrupted run can be checked too."""

from __future__ import annotations

import pkgutil
from functools import partial
from pathlib import Path

from splitbrain.harness.check.collecting import collect_evidence, describe_route
from splitbrain.harness.check.explaining import explain_results
from splitbrain.harness.check.jobs.case import Case, CheckRequest, is_builtin_check, read_case
from splitbrain.harness.check.jobs.checker_options import make_checker
from splitbrain.harness.check.jobs.first_check import check_soonest
from splitbrain.harness.check.rules import catalog
from splitbrain.harness.check.safeguards.both_orders import confirm_by_times, sort_case
from splitbrain.harness.core.errors import SplitbrainError, UsageError
from splitbrain.harness.core.verdicts.rule_lists import apply_rules
from splitbrain.harness.history.history import History
from splitbrain.harness.store.assessment import find_leading_part
from splitbrain.harness.store.kinds import ASSESSMENT, HISTORY_RUN, identify_run
from splitbrain.harness.store.results import Results, combine_verdicts, make_error_results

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
    if request._replace(budget=CheckRequest().budget, options=dict(request.options), allow_code=False, notes_route=False) != CheckRequest(
        options={}
    ):
        raise UsageError(
            f"{path} is {kind.title}, which is checked only against its own rules",
            way_out="leave out the options that choose a model, a format or a checker's settings",
        )
    return None, pkgutil.resolve_name(kind.check)(path, partial(check_path, request=request, has_idle_core=has_idle_core))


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
    """Run the checkers, apply the rules, decide, and only then explain the verdict."""
    evidence = collect_evidence(case, request)
    rulings = apply_rules(catalog.RULES, evidence)
    notes = [*case.history.notes, *([describe_route(case.history, evidence.verdicts)] if request.notes_route else ())]
    results = combine_verdicts(case.path, evidence.verdicts, case.context.expected, notes, rulings)
    results.seed = case.seed
    return explain_results(evidence, results)
