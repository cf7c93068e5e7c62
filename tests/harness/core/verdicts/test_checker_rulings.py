"""What a checker's verdict contributes to the decision, and how the results and their details show what became of it."""

import pytest

from splitbrain.harness.core.verdicts.rulings import ALL, Doubt, Finding, Scope, Waiver, assign_part, decide
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Reason, Verdict
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.report.rulings import format_rulings
from splitbrain.harness.store.results import combine_verdicts
from testkit.harness.decisions import decide_on

CRASH = "unexpected-exit"
UNREAD = Reason("no-final-read", "2 of 9 acknowledged writes are undecided")
ALLOWED = Reason("loss-accepted", "that loss is within the limit")
UNFAIR = Reason("unfair", "the disk was taken away")


def make_invalid(*types, **fields):
    anomalies = [Anomaly(type_, f"one {type_}") for type_ in types]
    return Verdict(False, anomalies=anomalies, counts=dict.fromkeys(types, 3), facts={"ops": 9}, **fields)


def combine(verdict, *rulings):
    results = combine_verdicts("run", {"set": verdict, "other": Verdict(True)}, "", [], rulings)
    assert results.valid == decide(results.rulings).valid
    return results


def allow(code):
    return Waiver("limit", ALLOWED, allows=(Scope("set", code),))


def test_a_history_without_checkers_is_not_valid():
    assert combine_verdicts("run", {}, "", []).valid == "unknown"


@pytest.mark.parametrize(("verdict", "kind"), [(Verdict(False), Finding), (Verdict("unknown"), Doubt)])
def test_a_verdict_that_gives_no_cause_still_counts(verdict, kind):
    results = combine(verdict)
    assert (results.valid, [type(ruling) for ruling in results.rulings]) == (verdict.valid, [kind])


def test_only_the_types_that_the_model_forbids_are_findings():
    assert combine(make_invalid("lost", "late", broken=["lost"])).rulings == [Finding("set", Reason("lost", "one lost"), 3)]


def test_each_kind_of_crash_is_a_finding_of_its_own():
    anomalies = [Anomaly(CRASH, "it ended", kind=kind) for kind in ("segfault", "panic", "panic", None)]
    verdict = Verdict(False, anomalies=anomalies, counts={CRASH: 4})
    assert [(each.kind, each.count) for each in combine(verdict).rulings] == [("segfault", 1), ("panic", 2), ("", 1)]
    results = combine(verdict, Waiver("accept", ALLOWED, allows=(Scope(kind="panic"),)))
    assert (results.valid, [anomaly.allowed for anomaly in results.anomalies]) == (False, [False, True, True, False])


def test_a_waived_finding_is_shown_as_allowed_and_does_not_hide_another():
    results = combine(make_invalid("lost"), allow("lost"))
    assert (results.valid, results.broken, results.counts, results.reasons) == (True, [], {"lost": 3}, [ALLOWED])
    results = combine(make_invalid("lost", "doubled"), allow("lost"))
    assert (results.valid, results.broken, [anomaly.allowed for anomaly in results.anomalies]) == (False, ["doubled"], [True, False])


def test_a_doubt_behind_a_finding_decides_once_that_is_waived():
    verdict = make_invalid("lost", at_end=[AtEnd("add", 9, 3, undecided=2, doubts=[UNREAD])])
    assert combine(verdict).valid is False
    results = combine(verdict, allow("lost"))
    assert (results.valid, results.reasons, results.checkers["set"]["valid"]) == ("unknown", [UNREAD, ALLOWED], "unknown")


def test_a_voided_finding_leaves_the_results_but_not_the_rulings():
    results = combine(make_invalid("lost", "doubled"), Doubt("disk", UNFAIR, (Scope("set", "lost"),)))
    assert (results.valid, results.broken, results.counts) == (False, ["doubled"], {"doubled": 3})
    assert [anomaly.type for anomaly in results.anomalies] == ["doubled"]
    assert [finding.reason.code for finding in decide(results.rulings).voided] == ["lost"]


@pytest.mark.parametrize(("scope", "keeps_figures"), [(Scope("set", "lost"), True), (Scope("set"), False), (ALL, False)])
def test_a_checker_keeps_its_figures_unless_it_is_voided_as_a_whole(scope, keeps_figures):
    results = combine(make_invalid("lost", at_end=[AtEnd("add")]), Doubt("disk", UNFAIR, (scope,)))
    assert (results.valid, results.reasons, results.anomalies) == ("unknown", [UNFAIR], [])
    assert ("facts" in results.checkers["set"], bool(results.at_end)) == (keeps_figures, keeps_figures)


def test_the_finding_of_a_rule_counts_like_that_of_a_checker():
    reason = Reason("stuck", "n1 is stuck")
    results = combine(Verdict(True), Finding("watch", reason, 2))
    assert (results.valid, results.broken, results.counts, results.reasons) == (False, ["stuck"], {"stuck": 2}, [reason])


@pytest.mark.parametrize(
    ("event", "broken"),
    [({"event": "stray-load", "address": "192.0.2.7", "writes": 9}, [CRASH]), ({"event": "tracer-lost", "says": "it was killed"}, [])],
)
def test_a_crash_stands_unless_our_own_tracer_may_have_caused_it(event, broken):
    results = decide_on({"set": make_invalid("lost"), CRASH: make_invalid(CRASH)}, [event])
    assert (results.valid, results.broken) == (False if broken else "unknown", broken)


def test_the_details_say_what_became_of_each_ruling():
    unfair, unused = Doubt("disk", UNFAIR, (Scope("set", "stale"),)), Waiver("accept", Reason("accepted", "it is known"))
    results = combine(make_invalid("lost", "stale", "doubled"), allow("lost"), unfair, *assign_part([unused], "kill"))
    listed = format_rulings(results.rulings)
    assert [line.removeprefix("  rulings").strip() for line in listed[1:]] == [
        "finding waived by limit: lost ×3 (set): one lost",
        "finding voided by unfair: stale ×3 (set): one stale",
        "finding stands: doubled ×3 (set): one doubled",
        "waiver applies: loss-accepted (limit): that loss is within the limit",
        "doubt stands: unfair (disk): the disk was taken away",
        "waiver covers nothing: accepted (accept, kill): it is known",
    ]
    assert make_report(results).format_details()[-len(listed) :] == listed
    results.rulings = []  # as an earlier release has stored them
    assert "rulings" not in make_report(results).format(in_full=True)
