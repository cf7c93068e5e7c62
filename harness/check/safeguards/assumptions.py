"""Finds the assumptions that a finding depends on, by checking the same history again with other options.

A file does not say what a register's initial value is, or whether an account may be overdrawn. The verdict must name such an assumption and
the option that changes it. A checker's method `otherwise` suggests *alternatives*: option values that might explain its findings. A *trial*
repeats the check with some alternatives applied. Only the alternatives under which a finding disappears are reported.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from math import inf
from typing import Any, NamedTuple

import msgspec

from splitbrain.harness.check.interface.protocol import Checker, Otherwise, known_models
from splitbrain.harness.check.jobs.budget import Job, run_jobs
from splitbrain.harness.check.jobs.case import Case, CheckRequest, is_builtin_check
from splitbrain.harness.check.witnesses.verify import check_and_verify
from splitbrain.harness.core.errors import SplitbrainError
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict, worst_verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import Results

TIMEOUT_S = 30.0  # time limit for these extra checks
MAX_CHANGED_ASSUMPTIONS = 3  # in one trial
MAX_RIVAL_LINES, RIVAL_TIMEOUT_S = 4000, 3.0  # a guessed model's rivals are tried only within these limits, since they have no fast path
CheckerFactory = Callable[[CheckerSpec, CheckRequest], Checker]


class Trial(NamedTuple):
    """A checker's verdict with some assumptions changed."""

    changed: tuple[Otherwise, ...]
    verdict: Verdict


def annotate_assumptions(case: Case, request: CheckRequest, verdicts: dict[str, Verdict], make_checker: CheckerFactory) -> None:
    """Set `rests_on`, the assumptions that an anomaly depends on, for the anomalies that violate the promised model."""
    budget = request.budget
    for spec in case.specs:
        verdict = verdicts.get(spec.name)
        if verdict is None or verdict.valid is not False:
            continue
        checker = make_checker(spec, request)
        if not (hasattr(checker, "otherwise") or hasattr(checker, "demands")):
            continue
        pure = is_builtin_check(checker, spec, request)
        # The second job is a fallback. It runs only if the first one fails or exceeds its budget, and so returns no `rests_on`.
        for job in (
            partial(_try_alternatives, case, spec, request, make_checker, verdict),
            partial(_list_untried_alternatives, case, checker, request, verdict),
        ):
            outcome = run_jobs([Job(spec.name, job, pure)], min(budget.timeout_s, TIMEOUT_S), budget.memory_mb)[spec.name]
            if "rests_on" in outcome.facts:
                for anomaly, explanations in zip(verdict.anomalies, outcome.facts["rests_on"], strict=True):
                    anomaly.rests_on = explanations
                break


def describe_guess(case: Case, request: CheckRequest, results: Results, make_checker: CheckerFactory) -> str:
    """Return a sentence that names the guessed model, and any rival under which the verdict would be the opposite.

    An invalid verdict then rests on the guess. A rival that was not tried, since that would take too long, is named too.
    """
    model, sentence = known_models()[case.guessed], f"{case.guessed}, guessed from the operations"
    rivals = model.stricter if results.valid is True else model.rivals if results.valid is False else {}
    for name, condition in rivals.items():
        outcome = None
        if len(case.history) <= MAX_RIVAL_LINES:
            job = Job(name, partial(_check_as, name, case, request, make_checker), True)
            outcome = run_jobs([job], min(request.budget.timeout_s, RIVAL_TIMEOUT_S), request.budget.memory_mb)[name].facts.get("valid")
        if outcome is None:
            sentence += f"; {condition}: --as {name} (not tried)"
        elif outcome is (not results.valid):
            for anomaly in results.anomalies if outcome else ():
                anomaly.rests_on = [*anomaly.rests_on, f"assumes that the model is {case.guessed}; {condition}: --as {name}"]
            return f"{sentence}; with --as {name} it is {'VALID' if outcome else f'INVALID, which applies {condition}'}"
    return sentence


def _check_as(name: str, case: Case, request: CheckRequest, make_checker: CheckerFactory) -> Verdict:
    """Check the history as another model. The result is the fact `valid`, to tell it from a check that exceeded its budget."""
    history = History(list(case.history.ops), case.history.header)
    try:
        specs = known_models()[name].specs(history.by_sessions, case.context.expected)
        valid = worst_verdict(check_and_verify(make_checker(spec, request), history, case.context).valid for spec in specs)
    except SplitbrainError:  # the history or the options do not fit that model
        valid = "unknown"
    return Verdict(True, facts={"valid": valid})


def format_option(name: str, value: Any) -> str:
    """Format `-o name=value`, quoted for a shell. A string that looks like another JSON value keeps its quotes."""
    text = msgspec.json.encode(value).decode()
    if isinstance(value, str):
        try:
            msgspec.json.decode(value)
        except msgspec.DecodeError:
            text = value
    return f"-o {shlex.quote(f'{name}={text}')}"


def _try_alternatives(case: Case, spec: CheckerSpec, request: CheckRequest, make_checker: CheckerFactory, verdict: Verdict) -> Verdict:
    """Find, for each anomaly, the changes under which it disappears. Prefer the fewest similar findings, then the fewest changes.

    The result is wrapped in a verdict, as the fact `rests_on`, because it comes from a child process.
    """
    # Discard trials that make an earlier operation wrong: such an assumption is less plausible than the original one.
    trials = [
        trial
        for trial in _iter_trials(case, spec, request, make_checker, Trial((), verdict))
        if _find_first_violation(trial.verdict) >= _find_first_violation(verdict)
    ]
    rests_on = []
    for anomaly in verdict.anomalies:
        clearing_trials = [
            trial for trial in trials if _count_findings(trial.verdict) <= _count_findings(verdict) and _explains(trial, anomaly, verdict)
        ]
        best = min(clearing_trials, key=partial(_rank_trial, anomaly), default=None)
        rests_on.append([alternative.says for alternative in best.changed] if best is not None else [])
    return Verdict(True, facts={"rests_on": rests_on})


def _list_untried_alternatives(case: Case, checker: Checker, request: CheckRequest, verdict: Verdict) -> Verdict:
    """Return the suggested alternatives without trying them, for when that takes too long."""
    alternatives = list(_iter_alternatives(case, checker, request, verdict))
    rests_on = [
        [f"{alternative.says} (not tried: the check took too long)" for alternative in alternatives if alternative.may_explain(anomaly)]
        for anomaly in verdict.anomalies
    ]
    return Verdict(True, facts={"rests_on": rests_on})


def _rank_trial(anomaly: Anomaly, trial: Trial) -> tuple[int, int, int]:
    """Return a sort key that is lowest for the best explanation. A change that only clears other findings does not improve it."""
    remaining = trial.verdict.anomalies if trial.verdict.valid is False else []
    similar = sum((other.type, other.key) == (anomaly.type, anomaly.key) for other in remaining)
    return similar, len(trial.changed), _count_findings(trial.verdict)


def _iter_trials(
    case: Case, spec: CheckerSpec, request: CheckRequest, make_checker: CheckerFactory, parent_trial: Trial
) -> Iterator[Trial]:
    """Yield the trials with one more assumption changed and, recursively, with further ones that their findings suggest."""
    changed_options = {name for alternative in parent_trial.changed for name in alternative.options}
    checker = make_checker(spec, _apply_alternatives(request, parent_trial.changed))
    for alternative in _iter_alternatives(case, checker, request, parent_trial.verdict):
        # Change each option at most once along a chain of trials.
        if changed_options & alternative.options.keys():
            continue
        chosen = (*parent_trial.changed, alternative)
        try:
            trial = Trial(chosen, make_checker(spec, _apply_alternatives(request, chosen)).check(case.history, case.context))
        except SplitbrainError:  # the history does not fit these options
            continue
        yield trial
        if trial.verdict.valid is False and len(chosen) < MAX_CHANGED_ASSUMPTIONS:
            yield from _iter_trials(case, spec, request, make_checker, trial)


def _iter_alternatives(case: Case, checker: Checker, request: CheckRequest, verdict: Verdict) -> Iterator[Otherwise]:
    """Yield the alternatives to try: dropping each stricter option that the user set, then the checker's own suggestions."""
    stricter_options: Sequence[str] = getattr(checker, "demands", ())
    if request.failed_cas != "nothing" and "failed_cas" in stricter_options:
        yield Otherwise({"failed_cas": "nothing"}, "--failed-cas observes was given; without it, this is not a violation")
    for name, value in request.options.items():
        if name in stricter_options:
            # UNSET removes the option.
            yield Otherwise({name: msgspec.UNSET}, f"{format_option(name, value)} was given; without it, this is not a violation")
    if hasattr(checker, "otherwise") and not _is_after_first_fault(case, verdict):
        for alternative in checker.otherwise(case.history, verdict):
            if not case.context.is_run:
                yield alternative
            elif "nil" not in alternative.options:  # our own clients always record what they read
                yield alternative._replace(says=f"{alternative.says} (an option of `splitbrain check`)")


def _is_after_first_fault(case: Case, verdict: Verdict) -> bool:
    """Return whether a run's first violation came after its first fault.

    A wrong assumption would already have shown while the system was healthy. So changing an assumption in this case would only hide a bug.
    """
    if not case.context.is_run:
        return False
    return any(fault.first < _find_first_violation(verdict) for fault in case.timeline.faults if not fault.skipped)


def _find_first_violation(verdict: Verdict) -> float:
    """Return the position at which the earliest violation shows. An assumption that makes earlier ops wrong is not plausible."""
    violations = [anomaly for anomaly in verdict.anomalies if anomaly.ops and not anomaly.allowed] if verdict.valid is False else []
    return min((max(anomaly.ops) for anomaly in violations), default=inf)


def _apply_alternatives(request: CheckRequest, alternatives: Sequence[Otherwise]) -> CheckRequest:
    options = dict(request.options)
    for alternative in alternatives:
        options |= alternative.options
    failed_cas = options.pop("failed_cas", request.failed_cas)
    return request._replace(
        options={name: value for name, value in options.items() if value is not msgspec.UNSET},
        failed_cas=request.failed_cas if failed_cas is msgspec.UNSET else failed_cas,
    )


def _count_findings(verdict: Verdict) -> int:
    return sum(verdict.counts.values()) if verdict.valid is False else 0


def _explains(trial: Trial, anomaly: Anomaly, original: Verdict) -> bool:
    """Return whether the changed assumptions explain the anomaly. Unless they make the history valid, it may merely go unreported."""
    if trial.verdict.valid is True:
        return True
    if not any(alternative.may_explain(anomaly) for alternative in trial.changed):
        return False
    # Only the first few of a type are reported, so others may have displaced this one.
    count = trial.verdict.counts.get(anomaly.type, 0)
    is_capped = count > sum(other.type == anomaly.type for other in trial.verdict.anomalies)
    return not (is_capped and count >= original.counts.get(anomaly.type, 0)) and _is_gone(anomaly, trial.verdict)


def _is_gone(anomaly: Anomaly, verdict: Verdict) -> bool:
    """Return whether no finding covers the anomaly's ops any more. Another may have replaced it, as only one is reported per object."""
    same_type = [other for other in verdict.anomalies if other.type == anomaly.type]
    return verdict.valid is not False or not any(set(anomaly.ops) <= set(other.ops) for other in same_type)
