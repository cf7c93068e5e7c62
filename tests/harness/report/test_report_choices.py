"""Which sentence the report chooses where several could apply: advice, events around a violation, coverage, and rows of diagrams."""

import msgspec
import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.report.facts import read_finding
from splitbrain.harness.apps.report.sequence import build_sequence
from splitbrain.harness.apps.report.summary import describe_finding, describe_outcome
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.core.verdicts.verdict import Anomaly, Example, Happened, Verdict
from splitbrain.harness.report.advice import advise_on_violation
from splitbrain.harness.report.cause import _describe_events
from splitbrain.harness.report.message_diagram import Call, _select_messages
from splitbrain.harness.report.page.groups import group_anomalies
from splitbrain.harness.report.summary import _describe_coverage, describe_system
from splitbrain.harness.report.violations import choose_headline_anomaly, rank_violations
from splitbrain.harness.store.messages import JournalEntry
from splitbrain.harness.store.results import combine_verdicts
from splitbrain.harness.store.trials import Message, Point, TrialRecord
from testkit.harness.trial_logs import make_double_charge, make_log

RUN = {"faults": {}}  # the coverage of a run; a history file has none
EARLIEST = Example(type="G2-item", between_s=(1.0, 2.0), happened=Happened(faults=["kill of n1"]), of=2)


def make_results(valid=False, **fields):
    return replace(combine_verdicts("run", {"set": Verdict(True)}, "", []), valid=valid, **fields)


@pytest.mark.parametrize(
    ("fields", "rules_out", "begins"),
    [
        (
            {"tested": {"urls": ["u"]}, "example": EARLIEST, "coverage": RUN},
            [],
            "review the consistency or isolation settings of the server",
        ),
        ({"example": EARLIEST, "coverage": RUN}, ["serializable"], "read the merged log"),
        ({"example": replace(EARLIEST, before=1), "coverage": RUN}, ["serializable"], "review the system's consistency"),
        ({"coverage": RUN}, [], "trace the example"),
        ({}, ["serializable"], "look up the example's operations"),
    ],
)
def test_advice_says_where_to_look(fields, rules_out, begins):
    assert advise_on_violation(make_results(**fields), Anomaly("G2-item", "", rules_out=rules_out)).startswith(begins)


def test_the_example_is_the_shortest_violation_that_needs_no_assumption():
    allowed = Anomaly("G2-item", "allowed", [1], allowed=True)
    assumed = Anomaly("G2-item", "assumed", [1, 2], rests_on=["assumes that"])
    long, short = Anomaly("G2-item", "long", [1, 2, 3, 4]), Anomaly("G2-item", "short", [5, 6, 7])
    assert choose_headline_anomaly(make_results(anomalies=[allowed, assumed, long, short])) is short
    assert choose_headline_anomaly(make_results(anomalies=[allowed, assumed])) is assumed
    # The likely cause is about the earliest one.
    assert choose_headline_anomaly(make_results(anomalies=[short, long], example=EARLIEST)) is long


def make_changes(count):
    return [{"before": [f"n{number}"], "now": [f"n{number + 1}"], "at_s": number} for number in range(1, count + 1)]


@pytest.mark.parametrize(
    ("happened", "text"),
    [
        (Happened(), "no fault was active"),
        (Happened(earlier="kill"), "no fault was active; the most recent one was the kill"),
        (Happened(faults=["a", "b", "c", "d", "e"]), "a; or b; or c; or d; or e"),
        (Happened(faults=["kill"], lost_last=False), "kill; later writes survived the outage of all nodes"),
        (
            Happened(faults=["a"], primaries=make_changes(4)),
            "a; the primary changed from n1 to n2 (observed at 1 s); the primary changed from n2 to n3 (observed at 2 s); "
            "and 2 more changes of primary",
        ),
    ],
)
def test_events_are_listed_or_counted(happened, text):
    assert _describe_events(happened) == text


def make_fault(exercised=0, **facts):
    return {"possible": True, "exercised": exercised, "in_place": exercised, "why": "", **facts}


@pytest.mark.parametrize(
    ("faults", "text"),
    [
        ({}, "none"),
        ({"kill": make_fault()}, "none is known to have affected the system"),
        ({"kill": make_fault(2), "pause": make_fault()}, "kill ×2; no other kind of fault was tested"),
        (
            {"kill": make_fault(2, only_other_services=True, on_other_services=2)},
            "none on the target, and kill ×2 on other services; no other kind of fault was tested",
        ),
    ],
)
def test_only_faults_that_affected_the_target_count_for_it(faults, text):
    assert dict(_describe_coverage(make_results(True, coverage={"faults": faults})))["faults"] == text


@pytest.mark.parametrize(
    ("tested", "options"),
    [
        ({}, "default options"),
        ({"overrides": []}, "its existing configuration"),
        ({"overrides": [], "own": ["aof=no"]}, "its existing configuration (aof=no)"),
        ({"options": {"a": 1}, "overrides": ["a=1", "b=2"], "own": ["aof=no"]}, "a=1, b=2 set by the run and its own aof=no"),
    ],
)
def test_the_system_is_described_with_whose_settings_it_had(tested, options):
    results = make_results(tested={"target": "redis", "workload": "set", "nodes": 1, "options": {}, **tested})
    assert describe_system(results).startswith(f"redis with {options}; workload set, 1 node")


@pytest.mark.parametrize(("total", "name", "kinds"), [(1, "stale-read", {}), (2, "nonlinearizable", {"stale-read": 1})])
def test_a_kind_names_its_group_only_if_all_are_known_to_have_it(total, name, kinds):
    results = make_results(anomalies=[Anomaly("nonlinearizable", "", kind="stale-read")], counts={"nonlinearizable": total})
    (group,) = group_anomalies(results, None)
    assert (group.name, group.kinds) == (name, kinds)


@pytest.mark.parametrize(
    ("valid", "broken", "allowed"),
    [(True, [], True), ("unknown", [], True), (False, [], False), (False, ["G0"], True), (False, ["G2"], False)],
)
def test_a_group_is_allowed_unless_it_may_have_decided_the_verdict(valid, broken, allowed):
    (group,) = group_anomalies(make_results(valid, counts={"G2": 1}, broken=broken), None)
    assert group.allowed is allowed


@pytest.mark.parametrize(
    ("count", "text"), [(0, "the built-in checks found nothing"), (1, "the rule held"), (2, "both rules held"), (3, "all 3 rules held")]
)
def test_a_valid_outcome_counts_the_rules(count, text):
    assert describe_outcome(make_results(True, rules=["a", "b", "c"][:count]), [], None) == text


@pytest.mark.parametrize(
    ("fields", "is_replay", "evidence"),
    [
        ({"confirmed": True}, True, "confirmed: it happened again when the trial was repeated"),
        ({"cleared": True}, False, "seen once: nothing went wrong when the trial was repeated, so this fault may not be the cause"),
        ({}, True, "seen once: a replay does not repeat its trials"),
        ({}, False, "not confirmed by a repeat, so the cause is not certain"),
    ],
)
def test_the_evidence_says_what_a_repeat_showed(fields, is_replay, evidence):
    (anomaly,) = check_trials(make_log(make_double_charge(), repeated=False), "run").anomalies
    assert dict(describe_finding(replace(read_finding(anomaly), **fields), is_replay))["evidence"][0] == evidence


@pytest.mark.parametrize(
    ("fault", "fields", "rows"),
    [
        ("", {}, ["request a b ok"]),
        ("", {"answered_s": None}, ["request a b"]),
        ("race", {}, ["held a b", "released a b ok"]),
        ("race", {"answered_s": None}, ["held a b", "released a b"]),
        ("lost-request", {}, ["lost a b"]),
        ("lost-answer", {}, ["request a b", "lost b a"]),
        ("duplicate", {}, ["request a b", "duplicate a b ok"]),
        ("duplicate", {"traits": ["acknowledges"]}, ["lost a b"]),
        ("crash-before", {}, ["lost a b", "crash a a"]),
        ("crash-after", {}, ["request a b", "lost b a", "crash a a"]),
        ("crash-after", {"answered_s": None}, ["request a b", "crash a a"]),
        ("", {"point": Point("a", "b", "deliver", on="answer")}, ["request b a"]),
        ("lost-answer", {"point": Point("a", "b", "deliver", on="answer")}, ["lost b a"]),
        ("crash-after", {"point": Point("a", "b", "deliver", on="answer")}, ["lost b a", "crash a a"]),
    ],
)
def test_each_fault_of_a_message_has_its_rows(fault, fields, rows):
    trial = TrialRecord(1, "checkout", "checkout.plain", [])
    trial.messages.append(replace(Message(Point("a", "b", "POST /"), 1.0, 2.0, "ok"), fault=fault, **fields))
    assert [f"{row.kind} {row.source} {row.target} {row.answer}".strip() for row in build_sequence(trial).rows] == rows


def test_a_finding_says_how_to_accept_it_unless_an_earlier_one_has_the_same_line():
    (anomaly,) = check_trials(make_log(make_double_charge()), "run").anomalies
    finding = replace(read_finding(anomaly), title="a double charge", rule="charges")
    other = replace(finding, rule="orders")
    assert dict(describe_finding(finding, False, [other]))["to accept"] == ['accept."charges" = "YOUR REASON"']
    assert dict(describe_finding(finding, False, [other, finding]))["to accept"] == ["the line of finding 2 covers this one too"]


def test_an_accepted_finding_does_not_say_how_to_accept_it():
    (anomaly,) = check_trials(make_log(make_double_charge()), "run").anomalies
    finding = replace(read_finding(anomaly), title="a double charge", rule="charges", accepted="ticket 1")
    assert "to accept" not in dict(describe_finding(finding, False))


def test_a_defect_that_the_target_saw_comes_before_its_effects():
    results = make_results(counts={"G0": 1}, broken=["G0"], tested={"defect": {"says": "the log is corrupt"}})
    violations = rank_violations(results)
    assert violations.names_cause and violations.sentences[0] == "the log is corrupt" and violations.sentences[1].endswith("(G0)")


def test_a_diagram_has_only_the_messages_about_an_operations_key_in_its_time(tmp_path):
    second = 10**9
    messages = [
        (1, "c1", "n1", {"type": "read", "key": 7, "msg_id": 1}, True),
        (1, "c2", "n1", {"type": "write", "key": 7, "msg_id": 1}, False),
        (1, "c3", "n1", {"type": "read", "key": 8, "msg_id": 1}, False),
        (2, "n1", "n2", {"type": "ask", "key": 7}, True),
        (2, "n1", "n2", {"type": "ask", "key": 8}, False),
        (2, "n1", "c2", {"type": "write_ok", "in_reply_to": 1}, False),
        (3, "n1", "c1", {"type": "read_ok", "in_reply_to": 1}, True),
        (4, "n1", "n2", {"type": "ask", "key": 7}, False),  # between the two reads
    ]
    entries = [JournalEntry(0, at * second, at * second, src, dest, body=body) for at, src, dest, body, _ in messages]
    journal = tmp_path / "messages.jsonl"
    journal.write_bytes(msgspec.json.Encoder().encode_lines(entries))
    reads = [Call("read", "n1", began * second, (began + 2) * second, {"key": 7}) for began in (1, 5)]
    assert _select_messages(journal, 0, reads) == [entry for entry, (*_, is_shown) in zip(entries, messages, strict=True) if is_shown]
