"""Both sides of each rule that withdraws a verdict: discarded data, a failure of the run, and what a file does not settle."""

import json
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.explanations.run_failures import note_failures
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.jobs.case import STATS, CheckRequest
from splitbrain.harness.check.rules.discarded_data import DATA_DISCARDED, REPORT_DELAY_NS
from splitbrain.harness.check.witnesses import verify
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.rulings import decide
from splitbrain.harness.core.verdicts.verdict import CUT_SHORT, Anomaly, Verdict
from splitbrain.harness.history.history import History
from testkit.harness.decisions import decide_on

SECOND = 10**9
HISTORY = History(
    [
        Op(0, 1 * SECOND, 0, "invoke", "read"),
        Op(1, 2 * SECOND, 1, "invoke", "read"),
        Op(2, 3 * SECOND, 1, "ok", "read", 1),
        Op(3, 10 * SECOND, 0, "ok", "read", 2),
        Op(4, 50 * SECOND, 0, "invoke", "read"),
        Op(5, 60 * SECOND, 0, "ok", "read", 3),
        Op(6, 70 * SECOND, 1, "invoke", "read"),
    ]
)
EARLY, LATE = Anomaly("stale", "early", [2]), Anomaly("stale", "late", [5])


def make_invalid(*anomalies, broken=()):
    counts = {anomaly.type: 1 for anomaly in anomalies}
    return Verdict(False, anomalies=list(anomalies), counts=counts, broken=list(broken), facts={"reads": 3})


def list_codes(verdict):
    return [reason.code for reason in verdict.reasons]


def discard_at(time):
    return {"event": "data-discarded", "time": time, "node": "n1", "says": "n1 lost its emptyDir"}


def judge(verdict, *events):
    return decide_on({"register": verdict}, events, history=HISTORY)


@pytest.mark.parametrize(
    ("anomaly", "end"),
    [
        (Anomaly("stale", "a completion", [2]), 3 * SECOND + REPORT_DELAY_NS),
        (Anomaly("stale", "the last of its operations", [2, 3]), 10 * SECOND + REPORT_DELAY_NS),
        (Anomaly("stale", "an invocation, which its own process completes", [0]), 10 * SECOND + REPORT_DELAY_NS),
        (Anomaly("stale", "an invocation, completed in the next line", [4]), 60 * SECOND + REPORT_DELAY_NS),
        (Anomaly("unexpected-exit", "an event", witness={"time": 5 * SECOND}), 5 * SECOND),
    ],
)
def test_an_anomaly_stands_only_if_it_was_complete_before_the_data_was_discarded(anomaly, end):
    verdict = make_invalid(anomaly)
    assert judge(verdict, discard_at(end + 1)).anomalies == [anomaly]
    withdrawn = judge(verdict, discard_at(end))
    assert (withdrawn.valid, list_codes(withdrawn), withdrawn.anomalies) == ("unknown", [DATA_DISCARDED], [])
    assert [finding.reason.code for finding in decide(withdrawn.rulings).voided] == [anomaly.type]


@pytest.mark.parametrize("anomaly", [Anomaly("stale", "never completed", [6]), Anomaly("lost", "without a time")])
def test_an_anomaly_without_an_end_never_precedes_the_discard(anomaly):
    assert judge(make_invalid(anomaly), discard_at(1000 * SECOND)).valid == "unknown"


@pytest.mark.parametrize(
    ("verdict", "valid"),
    [
        (make_invalid(LATE, EARLY), False),
        (make_invalid(LATE), "unknown"),
        (make_invalid(LATE, Anomaly("stale", "allowed", [2], allowed=True)), "unknown"),
        (make_invalid(LATE, Anomaly("late", "not promised", [2]), broken=["stale"]), "unknown"),
        (make_invalid(LATE, EARLY, broken=["stale"]), False),
        (Verdict(True), True),
    ],
)
def test_one_early_violation_keeps_the_verdict_but_an_early_allowed_anomaly_does_not(verdict, valid):
    assert judge(verdict, discard_at(30 * SECOND)).valid == valid


def test_the_first_discard_counts_and_is_named():
    assert judge(make_invalid(LATE), {"event": "restarted", "nodes": ["n1"], "of": 0, "time": 0}).valid is False
    (reason,) = judge(make_invalid(LATE), discard_at(30 * SECOND), discard_at(90 * SECOND)).reasons
    assert reason.headline.endswith("(stale)")
    assert reason.detail == "n1 lost its emptyDir (at 30.0 s)"


@pytest.mark.parametrize(("explains_loss", "valid", "codes"), [(True, "unknown", [DATA_DISCARDED]), (False, False, [])])
def test_data_that_the_system_drops_by_design_excuses_even_early_anomalies(explains_loss, valid, codes):
    event = {"event": "figures", "time": 99 * SECOND, "node": "n1", "figures": {"explains_loss": explains_loss, "warning": "evicted keys"}}
    verdict = judge(make_invalid(EARLY), event)
    assert (verdict.valid, list_codes(verdict)) == (valid, codes)
    assert verdict.reason == ("what was found (stale) proves nothing: n1 evicted keys" if explains_loss else "")
    assert judge(Verdict(True), event).valid is True


@pytest.mark.parametrize("name", ["not-recovered", "unexpected-exit"])
def test_dropped_data_excuses_neither_a_crash_nor_a_node_that_is_not_ready(name):
    event = {"event": "figures", "time": 0, "node": "n1", "figures": {"explains_loss": True, "warning": "did not say"}}
    results = decide_on({name: make_invalid(Anomaly(name, "it is down")), "set": make_invalid(EARLY)}, [event])
    assert (results.valid, results.broken, results.checkers["set"]["valid"]) == (False, [name], "unknown")


@pytest.mark.parametrize(
    ("before", "event", "after", "notes"),
    [
        (True, {"event": "crashed", "cut_short": True}, "unknown", []),
        (True, {"event": "hook-failed", "cut_short": True}, "unknown", []),
        ("unknown", {"event": "crashed", "cut_short": True}, "unknown", []),
        (False, {"event": "crashed", "cut_short": True}, False, ["it broke"]),
        (True, {"event": "crashed", "cut_short": False}, True, ["it broke"]),
    ],
)
def test_a_run_that_was_cut_short_is_never_valid_but_keeps_its_violations(before, event, after, notes):
    events = [{"event": "phase", "phase": "load", "says": "load", "cut_short": True}, {**event, "says": "it broke"}]
    results = decide_on({"register": Verdict(before, holds=["sequential"])}, events)
    note_failures(results, Events(events))
    assert (results.valid, results.notes) == (after, notes)
    if after == "unknown":
        assert (results.reasons[0].code, results.reasons[0].detail, results.holds) == (CUT_SHORT, "it broke", [])


@pytest.mark.parametrize("verdict", [Verdict(True), make_invalid(EARLY)])
def test_no_verdict_survives_the_loss_of_the_tracer(verdict):
    verdicts = {"register": verdict}
    assert decide_on(verdicts, [{"event": "restarted", "nodes": ["n1"], "of": 0}]).valid is verdict.valid
    results = decide_on(verdicts, [{"event": "tracer-lost", "says": "the tracer died"}])
    assert (results.valid, list_codes(results), results.anomalies) == ("unknown", ["tracer-lost"], [])


def doubt(verdict, is_printed=False, unprinted="", unsettled=()):
    """Return the results for a file with this verdict. `unprinted` names the fields that its checker misses in a printed history."""
    verdicts = {"register": verdict, STATS.name: Verdict(True)}
    checkers = {STATS.name: object(), "register": SimpleNamespace(name_unprinted=lambda history, verdict: unprinted)}
    history = SimpleNamespace(is_printed=is_printed)
    return decide_on(verdicts, history=history, context=CheckContext(), checkers=checkers, unsettled_keys=unsettled)


@pytest.mark.parametrize("verdict", [Verdict(True), make_invalid(EARLY)])
def test_a_verdict_is_withdrawn_only_if_it_needs_a_field_that_was_not_printed(verdict):
    assert doubt(verdict, is_printed=True).valid is verdict.valid
    assert doubt(verdict, unprinted=":final?").valid is verdict.valid
    results = doubt(verdict, is_printed=True, unprinted=":final?")
    assert (results.valid, list_codes(results), results.anomalies, results.broken) == ("unknown", ["missing-fields"], [], [])
    assert {name: entry["valid"] for name, entry in results.checkers.items()} == {"register": "unknown", STATS.name: True}


@pytest.mark.parametrize(
    ("other", "valid"),
    [
        (Anomaly("stale", "", key="unsettled"), "unknown"),
        (Anomaly("stale", "", key="settled"), False),
        (Anomaly("stale", "", key="settled", allowed=True), "unknown"),
        (Anomaly("late", "", key="settled"), "unknown"),
    ],
)
def test_an_uncertain_init_excuses_only_the_violations_of_its_own_key(other, valid):
    results = doubt(make_invalid(Anomaly("stale", "", key="unsettled"), other, broken=["stale"]), unsettled={"unsettled"})
    assert (results.valid, list_codes(results)) == (valid, ["ambiguous-history"] if valid == "unknown" else [])


def test_an_uncertain_init_leaves_a_valid_file_valid():
    assert doubt(Verdict(True), unsettled={"unsettled"}).valid is True


class OwnChecker:
    """A user's checker, whose module has `verify_witness`."""

    name = "own"


def verify_witness(history, anomaly):
    return anomaly.message != "imagined"


def test_one_rejected_witness_withdraws_the_verdict():
    confirmed = make_invalid(Anomaly("stale", "real", [2]))
    assert verify.verify_verdict(OwnChecker(), HISTORY, confirmed) is confirmed
    assert confirmed.anomalies[0].message == "real"
    rejected = verify.verify_verdict(OwnChecker(), HISTORY, make_invalid(*confirmed.anomalies, Anomaly("stale", "imagined", [5])))
    assert (rejected.valid, list_codes(rejected), rejected.anomalies) == ("unknown", [verify.WITNESS_REJECTED], [])


@pytest.fixture
def check_calls(tmp_path):
    """Return a function that checks a file with two lines for each call, which is (process, f, value, start, end)."""

    def check_calls(*calls, **request):
        lines = []
        for process, f, value, start, end in calls:
            lines.append({"process": process, "type": "invoke", "f": f, "value": None if f == "read" else value, "time": start})
            lines.append({"process": process, "type": "ok", "f": f, "value": value, "time": end})
        (tmp_path / "h.jsonl").write_text("".join(json.dumps(line | {"index": index}) + "\n" for index, line in enumerate(lines)))
        results = check_path(tmp_path / "h.jsonl", CheckRequest(**request))
        return results.valid, list_codes(results) if results.valid == "unknown" else []

    return check_calls


@pytest.mark.parametrize(("read_began", "verdict"), [(10, ("unknown", ["disputed-order"])), (11, (False, []))])
def test_a_stale_read_in_concatenated_logs_must_begin_strictly_after_the_write(check_calls, read_began, verdict):
    writes = [(0, "write", 1, 0, 1), (0, "write", 2, 5, 10)]
    assert check_calls(*writes, (1, "read", 1, 2, 3), (1, "read", 1, read_began, 20)) == verdict


@pytest.mark.parametrize(("read", "verdict"), [(2, (True, [])), ("2", ("unknown", ["changed-type"])), ("1", (False, [])), (1, (False, []))])
def test_another_type_excuses_a_read_only_if_its_value_is_right(check_calls, read, verdict):
    assert check_calls((0, "write", 1, 0, 1), (0, "write", 2, 2, 3), (1, "read", read, 4, 5)) == verdict
