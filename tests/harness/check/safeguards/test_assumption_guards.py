"""A finding names an assumption only if it disappears without it, and a guessed model names the rival that reverses the verdict."""

from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.check.interface.protocol import CheckContext, Otherwise
from splitbrain.harness.check.jobs.case import Budget, Case, CheckRequest
from splitbrain.harness.check.safeguards import assumptions
from splitbrain.harness.check.safeguards.assumptions import annotate_assumptions, describe_guess, format_option
from splitbrain.harness.check.timeline import timeline
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import CheckerSpec
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History

NO_OPTIONS = CheckRequest()
SPEC = CheckerSpec("register")
HISTORY = History([Op(0, 0, 0, "invoke", "read", None), Op(1, 1, 0, "ok", "read", 1)], {"model": "a header"})
VALID, UNKNOWN = Verdict(True), Verdict.unknown("checker-stopped", "it timed out")


@pytest.fixture(autouse=True)
def jobs(monkeypatch):
    """Runs jobs in this process. `started` has the name, purity and budget of each, and the first `failing` ones time out."""
    jobs = SimpleNamespace(started=[], failing=0)

    def run_jobs(given, timeout_s, memory_mb):
        (job,) = given
        jobs.started.append((job.name, job.pure, timeout_s, memory_mb))
        return {job.name: UNKNOWN if len(jobs.started) <= jobs.failing else job.judge()}

    monkeypatch.setattr(assumptions, "run_jobs", run_jobs)
    return jobs


def stale(*ops, **fields):
    return Anomaly("stale", "a stale read", list(ops), **fields)


def lost(*ops, **fields):
    return Anomaly("lost", "a lost write", list(ops), **fields)


def invalid(*anomalies, **counts):
    types = [anomaly.type for anomaly in anomalies]
    return Verdict(False, anomalies=list(anomalies), counts={type_: types.count(type_) for type_ in types} | counts)


def suggest(name, **fields):
    return Otherwise({name: True}, f"assumes {name}", **fields)


def explain(verdict, trials, suggestions=None, request=NO_OPTIONS, is_run=False, **members):
    """Return what each anomaly rests on. `trials` has the verdict, or the error, for each sorted series of option names."""
    case = Case("path", HISTORY, [CheckerSpec("not run"), CheckerSpec("valid"), CheckerSpec("plain"), SPEC], CheckContext(is_run=is_run))
    if suggestions is None:
        suggestions = [suggest(name) for name in trials if " " not in name]

    def make_checker(spec, asked):
        def check(history, context):
            assert (history, context) == (HISTORY, case.context) and msgspec.UNSET not in asked.options.values()
            outcome = trials.get(" ".join(sorted([*asked.options, *[asked.failed_cas] * (asked.failed_cas != "nothing")])), verdict)
            if isinstance(outcome, Exception):
                raise outcome
            return outcome

        def otherwise(history, found):
            assert history is HISTORY and found.valid is False
            return suggestions(asked) if callable(suggestions) else suggestions

        assert asked.budget == request.budget
        return {"plain": object(), SPEC.name: SimpleNamespace(check=check, **members or {"otherwise": otherwise})}[spec.name]

    annotate_assumptions(case, request, {"valid": VALID, "plain": invalid(lost(1)), SPEC.name: verdict}, make_checker)
    return [anomaly.rests_on for anomaly in verdict.anomalies]


@pytest.mark.parametrize(
    ("trial", "rests_on"),
    [
        (VALID, "ab"),
        (UNKNOWN, "ab"),
        (UsageError("the history does not fit"), ""),
        (invalid(lost(8, 9)), "a"),
        (invalid(stale(4, 5)), "b"),
        (invalid(stale(4, 5, 6)), "b"),  # a larger finding has replaced it
        (invalid(stale(5)), "ab"),
        (invalid(lost(4, 5)), "ab"),
        (invalid(lost(3, 4)), ""),  # an earlier operation would be wrong
        (invalid(lost(3, 4, allowed=True)), "ab"),
        (invalid(lost()), "ab"),
        (invalid(lost(10), lost(11)), "ab"),
        (invalid(lost(10), lost(11), lost(12)), ""),  # there would be more findings
        (invalid(lost(10), lost=2), "a"),  # the lost write may be the one that is not reported
        (invalid(stale=1), "b"),
    ],
)
def test_an_anomaly_rests_on_an_assumption_only_if_it_disappears_and_nothing_gets_worse(trial, rests_on):
    explained = explain(invalid(stale(4, 5), lost(8, 9)), {"initial": trial})
    assert explained == [["assumes initial"] * (name in rests_on) for name in "ab"]


def test_an_anomaly_is_gone_if_fewer_of_its_type_remain_although_not_all_are_reported():
    assert explain(invalid(stale(5), stale=9), {"initial": invalid(stale(7), stale=8)}) == [["assumes initial"]]


@pytest.mark.parametrize(("trial", "rests_on"), [(VALID, ["assumes initial"]), (invalid(lost(9)), [])])
def test_an_assumption_about_other_operations_explains_an_anomaly_only_if_all_is_valid(trial, rests_on):
    assert explain(invalid(stale(5)), {"initial": trial}, [suggest("initial", concerns=frozenset({1}))]) == [rests_on]


@pytest.mark.parametrize(
    ("trials", "best"),
    [
        ({"a": invalid(stale(7), lost(9)), "b": invalid(lost(9), lost(10))}, "b"),  # the fewest similar findings
        ({"a": invalid(stale(7, key=2)), "b": invalid(lost(9), lost(10))}, "a"),
        ({"a": invalid(lost(9)), "b": invalid(stale(5)), "a b": VALID}, "a"),  # then the fewest changes
        ({"a": invalid(lost(9), lost(10)), "b": invalid(lost(9))}, "b"),  # then the fewest findings
        ({"a": invalid(lost(9)), "b": Verdict(True, anomalies=[stale(7)], counts={"stale": 5})}, "b"),
        ({"a": UsageError("no"), "b": VALID}, "b"),
        ({"a b": VALID}, "ab"),
        ({"a b c": VALID}, "abc"),
        ({"a b c d": VALID}, ""),
    ],
)
def test_the_best_explanation_changes_at_most_three_assumptions(trials, best):
    explained = explain(invalid(stale(5), lost(9)), trials, [suggest(name) for name in "abcd"])
    assert explained[0] == [f"assumes {name}" for name in best]


def test_a_further_assumption_is_suggested_by_the_checker_with_the_first_one_changed():
    def suggest_next(asked):
        return [suggest("a"), suggest("b")] if "a" in asked.options else [suggest("a")]

    assert explain(invalid(stale(5)), {"a b": VALID}, suggest_next) == [["assumes a", "assumes b"]]


@pytest.mark.parametrize(
    ("asked", "demands", "valid_with", "given"),
    [
        (CheckRequest(options={"strict": 1, "other": 2}), ["strict"], "other", "-o strict=1"),
        (CheckRequest(options={"strict": 1}), [], "", None),
        (CheckRequest(failed_cas="observes"), ["failed_cas"], "", "--failed-cas observes"),
        (CheckRequest(failed_cas="observes"), ["strict"], "", None),
        (CheckRequest(), ["failed_cas"], "", None),
        (CheckRequest(failed_cas="observes", options={"strict": 1}), ["strict"], "observes", "-o strict=1"),
        (CheckRequest(failed_cas="observes", options={"failed_cas": "observes"}), ["strict"], "", None),
    ],
)
def test_an_anomaly_may_rest_on_a_stricter_option_that_the_user_gave(asked, demands, valid_with, given):
    explained = explain(invalid(stale(5)), {valid_with: VALID}, request=asked, demands=demands)
    assert explained == [[f"{given} was given; without it, this is not a violation"] if given else []]


@pytest.mark.parametrize(
    ("is_run", "option", "fault", "rests_on"),
    [
        (False, "nil", {"first": 0, "skipped": False}, ["assumes nil"]),
        (True, "nil", {"first": 9, "skipped": False}, []),  # the clients of a run always record what they read
        (True, "initial", {"first": 5, "skipped": False}, ["assumes initial (an option of `splitbrain check`)"]),
        (True, "initial", {"first": 4, "skipped": False}, []),
        (True, "initial", {"first": 4, "skipped": True}, ["assumes initial (an option of `splitbrain check`)"]),
    ],
)
def test_in_a_run_an_assumption_explains_only_what_came_before_the_first_fault(monkeypatch, is_run, option, fault, rests_on):
    monkeypatch.setattr(timeline, "fault_intervals", lambda history: [SimpleNamespace(**fault)] if history is HISTORY else None)
    assert explain(invalid(stale(2, 5), lost(9)), {option: VALID}, is_run=is_run)[0] == rests_on


@pytest.mark.parametrize(
    ("failing", "timeout_s", "limit_s", "rests_on"),
    [(0, 99, 30, [["assumes a"]] * 2), (1, 2, 2, [["assumes a (not tried: the check took too long)"], []]), (2, 2, 2, [[], []])],
)
def test_assumptions_that_cannot_be_tried_in_time_are_named_as_not_tried(jobs, failing, timeout_s, limit_s, rests_on):
    jobs.failing, request = failing, CheckRequest(budget=Budget(timeout_s, 70))
    assert explain(invalid(stale(5), lost(9)), {"a": VALID}, [suggest("a", concerns=frozenset({5}))], request) == rests_on
    assert jobs.started == [("register", False, limit_s, 70)] * min(failing + 1, 2)


@pytest.mark.parametrize(
    ("value", "text"),
    [(1, "-o a=1"), ("1", """-o 'a="1"'"""), ("x", "-o a=x"), ("x y", "-o 'a=x y'"), (None, "-o a=null"), ([1], "-o 'a=[1]'")],
)
def test_an_option_is_written_so_that_it_can_be_pasted(value, text):
    assert format_option("a", value) == text


def guess(monkeypatch, valid, outcomes, request=NO_OPTIONS):
    """Return the sentence, and what the anomaly rests on. The guess is "queue", and `outcomes` has the verdict under each other model."""

    def make_model(name):
        return SimpleNamespace(specs=lambda *given: [CheckerSpec(name)] if given == (HISTORY.by_sessions, "serializable") else None)

    def check(checker, history, context):
        assert (history.ops, history.header, context, checker[1]) == (HISTORY.ops, HISTORY.header, case.context, request)
        if isinstance(outcome := outcomes[checker[0]], Exception):
            raise outcome
        return Verdict(outcome)

    queue = SimpleNamespace(rivals={"bag": "if it has no order", "log": "if reads keep"}, stricter={"fifo": "if it has one order"})
    monkeypatch.setattr(assumptions, "known_models", lambda: {"queue": queue} | {name: make_model(name) for name in outcomes})
    monkeypatch.setattr(assumptions, "check_and_verify", check)
    case = Case("path", HISTORY, [], CheckContext("serializable"), guessed="queue")
    results = SimpleNamespace(valid=valid, anomalies=[stale(1, rests_on=["another"])])
    return describe_guess(case, request, results, lambda spec, asked: (spec.name, asked)), results.anomalies[0].rests_on


GUESSED = "queue, guessed from the operations"


@pytest.mark.parametrize(
    ("valid", "outcomes", "addition", "rests_on"),
    [
        (True, {"fifo": True}, "", []),
        (True, {"fifo": False}, "; with --as fifo it is INVALID, which applies if it has one order", []),
        ("unknown", {}, "", []),
        (False, {"bag": False, "log": "unknown"}, "", []),
        (
            False,
            {"bag": UsageError("it does not fit"), "log": True},
            "; with --as log it is VALID",
            ["assumes that the model is queue; if reads keep: --as log"],
        ),
    ],
)
def test_a_guess_names_the_first_rival_that_reverses_the_verdict(monkeypatch, valid, outcomes, addition, rests_on):
    assert guess(monkeypatch, valid, outcomes) == (GUESSED + addition, ["another", *rests_on])


@pytest.mark.parametrize(("max_lines", "timeout_s", "started"), [(1, 9, []), (2, 9, [3, 3]), (2, 1, [1, 1])])
def test_rivals_are_tried_only_on_a_short_history_and_for_a_short_time(monkeypatch, jobs, max_lines, timeout_s, started):
    monkeypatch.setattr(assumptions, "MAX_RIVAL_LINES", max_lines)
    jobs.failing = 2
    sentence, _ = guess(monkeypatch, False, {}, CheckRequest(budget=Budget(timeout_s, 70)))
    assert sentence == f"{GUESSED}; if it has no order: --as bag (not tried); if reads keep: --as log (not tried)"
    assert jobs.started == [(name, True, limit_s, 70) for name, limit_s in zip(("bag", "log"), started, strict=False)]
