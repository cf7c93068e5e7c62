"""The verdict of a run of scenarios: when it is INVALID, when it must be UNKNOWN, and which pattern a trial's messages show."""

import pytest

from splitbrain.harness.apps.verdict.patterns import recognize_pattern
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.store.trials import Observation, Point
from tests.harness.apps.verdict.wallet_trials import ORDER, RULE, make_log, make_trial, parse_trace


def check(*trials, **fields):
    return check_trials(make_log(*trials, **fields), "run")


def make_harmless():
    return make_trial({"a": "unsure"}, 1, "lost-answer")


def test_valid_needs_a_verified_fault_and_every_case_attempted():
    assert check(make_harmless()).valid is True
    assert check(make_harmless(), coverage=Coverage(cases=4, not_reached=[Missed("p", "race", "it did not occur")])).valid is True
    unverified, undecided, pending = make_harmless(), make_harmless(), make_harmless()
    unverified.injections[0].evidence, undecided.deadline.undecided, pending.deadline = "", {"wallet.see.now": "got 500"}, None
    for results, reason in [
        (check(), "no fault was injected in wallet"),
        (check(unverified), "no fault was injected in wallet"),
        (check(undecided), "wallet.see.now got 500"),
        (check(pending), "never reached its deadline"),
        (check(make_harmless(), coverage=Coverage(not_tried=[Missed("p", "race", "")])), "the time limit ended the run"),
        (check(make_harmless(), coverage=Coverage(2, 1, 2, 1, [Missed("p", "race", "")])), "only 1 of 2 faults could be injected"),
        (check(make_harmless(), cut_short="it was interrupted"), "the run ended early"),
        (check(make_harmless(), only="wallet.abcdef"), "the trial wallet.abcdef could not be run"),
    ]:
        assert results.valid == "unknown" and reason in results.reason


def test_only_the_deadline_decides():
    assert check(make_trial({"a": "ok"}, 1, "lost-answer", quiet=Observation(1, {}, {RULE: "now.balance = 0"}))).valid is True
    results = check(make_trial({"a": "ok"}, 2, "lost-answer", broken=True, quiet=Observation(1, {})))
    [anomaly] = results.anomalies
    assert results.valid is False and anomaly.witness["replay"] == "splitbrain run shop.toml --compose shop --trial wallet.lost-answer"
    assert anomaly.message == f'"{RULE}" is broken (now.balance = 2) when the answer to [api -> db: COMMIT (UPDATE wallets)] was lost'


def test_a_rule_that_came_true_late_among_other_faults_must_fail_alone_too():
    def make_late():
        return make_trial({"a": "ok"}, 0, "lost-answer", broken=True, disturbed=True, final=Observation(50, {}))

    assert check(make_late()).valid == "unknown"
    assert check(make_late(), make_trial({"a": "ok"}, 1, "lost-answer", repeats=7)).valid is True
    assert check(make_late(), make_trial({"a": "ok"}, 0, "lost-answer", broken=True, repeats=7)).valid is False
    assert check(make_late(), make_trial({"a": "ok"}, 1, "lost-answer", repeats=7, disturbed=True)).valid == "unknown"
    last = make_late()  # no later fault hit it, but an earlier crash may have left a backlog
    last.disturbed = False
    assert check(last, make_trial({"a": "ok"}, 1, "lost-answer", repeats=7)).valid is True
    lasting = make_late()
    lasting.final.broken = {RULE: "now.balance = 0"}
    assert check(lasting).valid is False and not check(lasting).anomalies[0].witness["confirmed"]


def test_a_rule_that_fails_without_a_fault_is_reported_as_that():
    both = {"a": "ok", "b": "ok"}
    assert check(make_trial(both, 2, broken=True)).valid == "unknown"
    [anomaly] = check(make_trial(both, 2, broken=True), make_trial(both, 2, broken=True, repeats=7)).anomalies
    assert anomaly.kind == "no-fault" and "without any fault" in anomaly.message
    blocked = check(make_trial({"a": "ok", "b": "ok"}, 2, broken=True), blocked=[("worker", "pay.test", 443)])
    assert blocked.valid == "unknown" and 'allow = ["pay.test"]' in blocked.reason
    alone = check(make_trial({"a": "ok"}, 1, broken=True))
    assert alone.valid == "unknown" and "when only a runs" in alone.reason


@pytest.mark.parametrize(
    ("outcomes", "balance", "fault", "is_explained"),
    [
        ({"a": "ok", "b": "ok"}, 2, "race", True),
        ({"a": "ok", "b": "ok"}, 1, "race", False),
        ({"a": "refused", "b": "ok"}, 1, "race", True),
        ({"a": "unsure", "b": "ok"}, 2, "race", True),
        ({"a": "unsure"}, 0, "lost-answer", True),
        ({"a": "unsure"}, 1, "lost-answer", True),
        ({"a": "unsure"}, 2, "lost-answer", False),
        ({"a": "ok"}, 0, "lost-answer", False),
        ({"a": "refused"}, 1, "lost-answer", False),
    ],
)
def test_the_built_in_checks_warn_unless_they_are_rules(outcomes, balance, fault, is_explained):
    def make_trials():
        return [make_trial(outcomes, balance, fault), make_trial(outcomes, balance, fault, repeats=7)]

    results = check(*make_trials())
    assert results.valid is True and len(results.warnings) == (not is_explained)
    assert check(*make_trials(), rules={"mine": "serial" if fault == "race" else "all_or_nothing"}).valid is is_explained


def test_answers_that_cannot_be_compared_are_said_to_be_so():
    log = make_log(make_trial({"a": "ok"}, 9, "lost-answer"), rules={"mine": "all_or_nothing"})
    log.trials[2].deadline.seen["now"]["balance"] = 77  # the same step gave another balance, so that field is masked
    results = check_trials(log, "run")
    assert results.valid == "unknown" and "show no effect of its `do` steps" in results.reason


@pytest.mark.parametrize(
    ("trace", "pattern"),
    [
        (["api db COMMIT ! crash-after"], "dual-write"),
        ([ORDER[0], "api redis LPUSH ! lost-request"], "dual-write"),
        (["api db COMMIT ! lost-request"], ""),
        ([*ORDER[:3], "worker pay POST ! lost-answer", ORDER[3]], "retry-without-key"),
        ([*ORDER[:3], "worker pay POST ! lost-request", ORDER[3]], ""),
        ([*ORDER[:3], "worker pay POST ! crash-before"], "early-acknowledgement"),
        ([*ORDER[:3], "worker pay POST ! crash-before", *ORDER[2:], "worker redis XACK !"], ""),
        ([*ORDER[:3], "worker pay POST ! lost-request"], "early-acknowledgement"),
        ([*ORDER[:3], "worker pay POST ! lost-request", "worker redis XACK !"], ""),
        ([*ORDER[:3], "worker pay POST ! crash-before", "worker redis SADD !"], "early-acknowledgement"),
        ([*ORDER[:2], "worker redis BRPOP < ! lost-answer"], "lost-job"),
        (["api db SELECT", "api db UPDATE race", "api db SELECT", "api db COMMIT !"], "read-modify-write"),
        (["api db UPDATE race", "api db COMMIT !"], ""),
        (["api redis GET", "api db SELECT", "api redis SET ! race", "api db COMMIT !", "api redis DEL !"], "cache-aside-race"),
    ],
)
def test_a_pattern_is_named_only_if_the_messages_show_it(trace, pattern):
    trial = make_trial({"a": "ok"}, 0, "race", messages=parse_trace(*trace))
    assert recognize_pattern(trial, parse_trace(*ORDER, "worker redis XACK !")).name == pattern


@pytest.mark.parametrize(
    ("trace", "pattern"),
    [
        (["api kafka publish ! lost-answer", "api kafka publish !"], "retry-without-key"),
        (["api kafka other ! lost-answer", "api kafka other !"], ""),
        (["api db read", "api db write race", "api db commit !"], "read-modify-write"),
        (["api db other", "api db write race", "api db commit !"], ""),
        (["api db read", "api cache set,invalidate ! race", "api cache invalidate !"], "cache-aside-race"),
        (["api db read", "api cache set,other ! race", "api cache invalidate !"], ""),
    ],
)
def test_patterns_follow_from_the_meanings_of_messages_whatever_their_names_are(trace, pattern):
    messages = parse_trace(*trace)
    for message in messages:
        message.meanings = message.point.name.split(",")
        message.point = Point(message.point.sender, message.point.receiver, "SELECT")
    assert recognize_pattern(make_trial({"a": "ok"}, 0, "race", messages=messages), messages[-1:]).name == pattern


def test_a_repeated_enqueue_is_blamed_for_the_work_that_follows_from_it():
    trace = parse_trace(ORDER[0], "api redis LPUSH ! lost-answer", *ORDER[1:], *ORDER[2:])
    pattern = recognize_pattern(make_trial({"a": "ok"}, 0, "lost-answer", messages=trace), parse_trace(*ORDER))
    assert pattern == ("retry-without-key", "api sent LPUSH to redis again")


def test_a_trial_whose_repeat_was_clean_is_not_the_cause():
    def make_lost(fault, **fields):
        return make_trial({"a": "ok"}, 0, fault, broken=True, final=Observation(50, {}, {RULE: "now.balance = 0"}), **fields)

    clean = make_trial({"a": "ok"}, 1, "lost-request", repeats=7)
    [anomaly] = check(make_lost("lost-request"), make_lost("crash-after"), clean).anomalies
    assert anomaly.witness["replay"].endswith("wallet.crash-after") and anomaly.witness["also"] == []
    [anomaly] = check(make_lost("lost-request"), clean, only="wallet").anomalies
    assert anomaly.witness["cleared"] and anomaly.witness["replay"].endswith("--trial wallet")


def test_a_periodic_job_that_is_missing_from_a_trial_is_not_blamed():
    log = make_log(make_trial({"a": "ok"}, 0, "crash-after", broken=True, messages=parse_trace("api db COMMIT ! crash-after")))
    log.trials[2].messages = parse_trace("api db COMMIT !", "api db HEARTBEAT !", "api db EVENTS !")
    log.scenarios[0].points = {"a": [Point("api", "db", "COMMIT"), Point("api", "db", "EVENTS")]}
    assert check_trials(log, "run").anomalies[0].witness["cause"].endswith("EVENTS never reached db")


def test_an_interrupted_run_reports_what_it_had_found():
    results = check(make_trial({"a": "ok"}, 0, "lost-answer", broken=True, disturbed=True), cut_short="it was interrupted")
    [warning] = results.checkers["scenarios"]["facts"]["warnings"]
    assert results.valid == "unknown" and RULE in results.warnings[0] and warning["witness"]["replay"].endswith("wallet.lost-answer")
