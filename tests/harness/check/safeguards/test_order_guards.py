"""A file whose lines and times disagree keeps its verdict only if both orders give it, and each withdrawal says why in full."""

from types import SimpleNamespace

import pytest

from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import Case
from splitbrain.harness.check.safeguards.both_orders import confirm_by_times, sort_case
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.rulings import decide
from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.results import combine_verdicts
from testkit.harness.decisions import decide_on


def make_case(*spans):
    """Return a file with a call of another process for each (start, end), whose two lines stand together."""
    lines = [(time, process, type_) for process, span in enumerate(spans) for time, type_ in zip(span, ("invoke", "ok"), strict=True)]
    return Case("file", History([Op(index, *line, "read", None) for index, line in enumerate(lines)]), [], CheckContext())


def judge(valid, *witnesses, count=1):
    anomalies = [Anomaly("stale", "a stale read", list(ops)) for ops in witnesses]
    verdicts = {"register": Verdict(valid, anomalies=anomalies, counts={"stale": count} if anomalies else {}), "stats": Verdict(True)}
    return combine_verdicts("file", verdicts, "linearizable", [])


def confirm(case, by_lines, by_times):
    return confirm_by_times(case, by_lines, lambda read: (read(), by_times))


SWAPPED = make_case((50, 60), (10, 20), (70, 80))
OVERLAPPING = make_case((10, 50), (20, 60))
AGREED = "the times of some lines contradict their order, but both orders give this verdict"


@pytest.mark.parametrize(("case", "valid"), [(make_case((1, 2), (3, 4)), False), (SWAPPED, "unknown"), (OVERLAPPING, True)])
def test_a_verdict_that_the_times_cannot_change_is_not_checked_again(case, valid):
    assert confirm_by_times(case, judge(valid), pytest.fail) == (case, judge(valid))


@pytest.mark.parametrize(("by_lines", "by_times"), [(True, False), (False, True), (True, "unknown")])
def test_verdicts_that_differ_are_withdrawn_with_an_example(by_lines, by_times):
    case, results = confirm(SWAPPED, judge(by_lines), judge(by_times))
    labels = {True: "VALID", False: "INVALID", "unknown": "UNKNOWN"}
    headline = f"the history is {labels[by_lines]} in the order of its lines, but {labels[by_times]} in the order of its times"
    example = "op 3 (ok read, time 20) stands below op 0 (invoke read, time 50)"
    if not by_lines:
        example = "op 2 (invoke read, time 10) stands below op 1 (ok read, time 60)"
    hint = "if all times come from one clock, add --order times; if each line was written as it happened, add --order lines"
    assert (case, results.valid, results.reasons) == (SWAPPED, "unknown", [Reason("disputed-order", headline, example, hint)])


@pytest.mark.parametrize(
    ("by_lines", "by_times", "keeps_lines"),
    [
        (judge(True), judge(True), True),
        (judge(False, [0, 1, 2, 3]), judge(False, [0, 1, 2, 3]), True),
        (judge(False, [0, 1, 2, 3]), judge(False, [0, 1, 2, 3], count=2), False),
        (judge(False, [0, 1, 2, 3]), judge(False, [2, 3, 4, 5]), False),
        (judge(False, [0, 1, 4, 5]), judge(False, [0, 1, 4, 5]), True),  # another witness, but the times do not deny this one
    ],
)
def test_findings_keep_the_numbers_of_their_lines_if_the_times_confirm_them(by_lines, by_times, keeps_lines):
    case, results = confirm(SWAPPED, by_lines, by_times)
    assert results is (by_lines if keeps_lines else by_times)
    assert (case is SWAPPED, results.notes) == (keeps_lines, [AGREED] * keeps_lines)


def test_a_violation_that_rests_on_equal_times_is_withdrawn():
    tied = make_case((50, 60), (10, 20), (60, 80))
    case, results = confirm(tied, judge(False, [0, 1, 4, 5]), judge(False, [2, 3, 4, 5]))
    headline = "the times contradict the order of the lines, and are too coarse to confirm a violation"
    example = "op 2 (invoke read, time 10) stands below op 1 (ok read, time 60)"
    hint = "record finer times; if each line was written as it happened, add --order lines"
    assert (case, results.reasons) == (tied, [Reason("disputed-order", headline, example, hint)])
    assert confirm(tied, judge(False, [0, 1, 4, 5]), judge(False, [2, 3, 4, 5], [0, 1]))[1].valid is False


def test_only_a_history_that_is_out_of_order_is_sorted():
    ordered, history = make_case((1, 2), (3, 4)), sort_case(SWAPPED).history
    assert (sort_case(ordered), [op.time for op in history.ops]) == (ordered, [10, 20, 50, 60, 70, 80])
    assert history.interpretations == [
        "the lines are not in the order of their times, so they were sorted by time, and operations are numbered in that order"
    ]


def test_withdrawn_results_keep_only_their_path_model_notes_statistics_and_rulings():
    by_lines = judge(False, [0])
    by_lines.notes = ["a note"]
    results = confirm(SWAPPED, by_lines, judge(True))[1]
    undecided = {"valid": "unknown", "reason": results.reason, "codes": ["disputed-order"]}
    assert results.checkers == {"register": undecided, "stats": {"valid": True}}
    assert (results.path, results.expected, results.notes) == ("file", "linearizable", ["a note"])
    assert (results.anomalies, results.counts, results.broken) == ([], {}, [])
    assert list(decide(results.rulings).voided) == by_lines.rulings


def test_each_doubt_about_a_file_says_what_to_do():
    checker = SimpleNamespace(name_unprinted=lambda history, verdict: ":final?")
    printed = decide_on({"set": Verdict(True)}, history=SimpleNamespace(is_printed=True), context=CheckContext(), checkers={"set": checker})
    lacking = "this file lacks :final?, on which the verdict depends"
    assert printed.reasons == [Reason("missing-fields", lacking, hint="check the run's history.edn or test.jepsen")]
    reset = "an init has an unknown outcome, so it may have reset its object later and caused what looks like a violation"
    unsettled = decide_on({"set": Verdict(False, anomalies=[Anomaly("stale", "")])}, unsettled_keys=[None])
    assert unsettled.reasons == [Reason("ambiguous-history", reset, hint="if init never removes data, add --skip init")]


@pytest.mark.parametrize(
    ("fields", "found"), [({}, "a violation"), ({"counts": {"a": 1, "b": 1}}, "a, b"), ({"counts": {"a": 1, "b": 1}, "broken": ["b"]}, "b")]
)
def test_discarded_data_names_what_it_may_explain(fields, found):
    event = {"event": "data-discarded", "time": 1_240_000_000, "node": "n1", "says": "n1 lost its emptyDir"}
    assert decide_on({"set": Verdict(False, **fields)}, [event]).reasons == [
        Reason(
            "data-discarded",
            f"the cluster discarded data, which may explain what was found later ({found})",
            "n1 lost its emptyDir (at 1.2 s)",
            "put the data on a persistent volume, or use no fault that ends a container",
        )
    ]


def test_each_failure_of_the_run_itself_is_given_in_full():
    events = [{"event": "tracer-lost", "says": "it died"}, {"event": "crashed", "says": "no disk", "cut_short": True}]
    assert decide_on({"set": Verdict(True)}, events).reasons == [
        Reason("cut-short", "the run was cut short", "no disk"),
        Reason("tracer-lost", "it died, which broke the nodes", "the history says nothing about the system"),
    ]
