"""Every reason why a run of scenarios or of recorded requests could have missed a bug, and every note that limits its verdict."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict import gaps, recorded, scope
from splitbrain.harness.apps.verdict.findings import group_findings
from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.trials import Injection, Message, Observation, Point, Recorded, RequestGroup, ScenarioRecord
from tests.harness.apps.verdict.written_trials import (
    COMMIT,
    ROUTES,
    add,
    make_log,
    make_temporary,
    make_trial,
    repeat,
    run_alone,
    run_in_turn,
    send,
    update,
    write,
)

ORDER = add("orders")
USUAL = run_alone(ORDER)
RIGHT = make_trial("a", ORDER, fault="lost-answer")
TWICE = make_trial("a", ORDER, ORDER, fault="lost-answer")
RULES = {"paid": "paid == 1"}
DISTURBED = make_trial("a", ORDER, fault="lost-answer", broken={"paid": "paid = 0"}, disturbed=True)
NO_SEE = "its `see` steps are missing, failed or returned too much"
NO_FAULT = Reason("fault-not-tested", "no fault was injected in s", "its requests caused no message between services that could be hit")
SEEING = [make_trial("", seen={"n": 0}), make_trial("a", seen={"n": 1})]
SEEN_RIGHT = make_trial("a", fault="lost-answer", seen={"n": 1})
UNSTABLE = [make_trial(""), make_trial("a", ORDER), make_trial("a", ORDER, ORDER)]
MEMORY = "the application may keep state in memory, which is not restored"
TESTED = RequestGroup("POST /pay", 2)


def list_gaps(*trials, **fields):
    log = make_log(*trials, **fields)
    return list((recorded if log.recorded else gaps).list_gaps(log, group_findings(log)))


def list_notes(*trials, has_violations=False, **fields):
    log = make_log(*trials, **fields)
    if log.recorded:
        return list(recorded.list_notes(log, group_findings(log)))
    return list(gaps.list_notes(log, group_findings(log), has_violations))


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        *((rule, True) for rule in ["refused == 1", " refused>=2", "refused > 0", "refused + unsure == 1", "not ok", "ok == 0"]),
        *((rule, True) for rule in ["not did.steal", "not did['a b']", "n == 1 and ok == 0 and m == 2"]),
        *((rule, False) for rule in ["refused == 0", "refused >= 0", "ok == 0 or n == 1", "not okay", "n == 1 or not ok", "brand not ok"]),
    ],
)
def test_which_rules_demand_a_refusal(rule, expected):
    assert gaps.expects_no_effect(ScenarioRecord("s", [], {"other": "n == 1", "mine": rule}, 10)) is expected


def test_the_time_limit_is_a_gap_with_a_hint():
    coverage = Coverage(cases=3, cases_tried=2, not_tried=[Missed("a point", "a fault", "why")])
    reason = Reason("not-tried", "the time limit ended the run after 2 of 3 faults", hint="raise --time-limit or leave it out")
    assert list_gaps(*USUAL, RIGHT, coverage=coverage) == [reason]


def test_a_run_that_ended_before_any_scenario_has_only_that_gap():
    assert list_gaps(scenarios=[], cut_short="Docker stopped") == [Reason("cut-short", "the run ended early", "Docker stopped")]


@pytest.mark.parametrize(("evidence", "is_gap"), [("verified", False), ("", True)])
def test_the_one_trial_that_was_asked_for_must_get_all_its_faults(evidence, is_gap):
    trial = replace(RIGHT, injections=[*RIGHT.injections, Injection("duplicate", COMMIT, evidence=evidence)])
    reason = Reason(
        "not-reached", "the trial s.lost-answer could not be run", "the application no longer sends its message, or the name is wrong"
    )
    assert list_gaps(*USUAL, trial, only="s.lost-answer") == ([reason] if is_gap else [])


def test_asking_for_a_whole_scenario_is_no_gap():
    assert list_gaps(*USUAL, RIGHT, only="s") == []


def test_a_fault_that_was_not_verified_does_not_count():
    assert list_gaps(*USUAL, replace(RIGHT, injections=[Injection("lost-answer", COMMIT)])) == [NO_FAULT]


def test_a_trial_without_a_deadline_is_a_gap_and_a_note_unless_it_has_no_steps():
    trials = [*USUAL, make_trial("", deadline=None), RIGHT, replace(RIGHT, deadline=None)]
    assert list_gaps(*trials) == [Reason("inconclusive", "it never reached its deadline (in the trial s.lost-answer)")]
    assert list_notes(*trials) == ["1 of 4 trials had no verdict: it never reached its deadline"]


def test_each_undecided_rule_is_a_gap_and_the_first_is_noted():
    trial = replace(RIGHT, deadline=Observation(10, undecided={"paid": "has no value", "sent": "failed"}, changes=[ORDER]))
    assert list_gaps(*USUAL, trial) == [
        Reason("inconclusive", "paid has no value (in the trial s.lost-answer)"),
        Reason("inconclusive", "sent failed (in the trial s.lost-answer)"),
    ]
    assert list_notes(*USUAL, trial) == ["1 of 3 trials had no verdict: paid has no value"]


@pytest.mark.parametrize(
    ("trials", "reasons"),
    [
        ([TWICE], [Reason("not-confirmed", "s: a trial had wrong effects (double-effect: orders), but could not be repeated")]),
        ([TWICE, repeat(RIGHT)], []),
        (
            [TWICE, repeat(TWICE), repeat(RIGHT)],
            [
                Reason(
                    "not-confirmed",
                    "s: a trial had wrong effects (orders: +2 rows, but +1 row without a fault), but only some of its repeats did",
                    hint="if the application chooses that at random, add it to `ignore`",
                )
            ],
        ),
        ([make_trial("a", ORDER, add("notes"), fault="lost-answer")], []),
    ],
)
def test_wrong_effects_are_a_gap_until_repeats_clear_them(trials, reasons):
    assert list_gaps(*USUAL, *trials) == reasons
    assert list_notes(*USUAL, *trials) == []


@pytest.mark.parametrize(
    ("trials", "is_cleared"),
    [
        ([DISTURBED], False),
        ([DISTURBED, repeat(replace(RIGHT, disturbed=True))], False),
        ([DISTURBED, repeat(RIGHT)], True),
        ([replace(DISTURBED, final=DISTURBED.deadline), repeat(RIGHT)], False),
    ],
)
def test_a_rule_that_came_true_late_is_cleared_only_by_an_undisturbed_repeat(trials, is_cleared):
    headline = '"paid" was false at a deadline and true later, perhaps because other trials delayed the application'
    note = '"paid" was false at a deadline while other trials injected faults, and held when that trial ran alone'
    assert list_gaps(*USUAL, *trials, rules=RULES) == ([] if is_cleared else [Reason("not-confirmed", headline)])
    assert list_notes(*USUAL, *trials, rules=RULES) == ([note] if is_cleared else [])


def test_a_cleared_rule_that_is_accepted_is_not_noted():
    assert list_notes(*USUAL, DISTURBED, repeat(RIGHT), rules=RULES, accept={"paid": "known"}) == []


@pytest.mark.parametrize(
    ("trials", "headline"),
    [
        ([*USUAL, RIGHT], f"s has no rule, and {NO_SEE}"),
        ([*SEEING, SEEN_RIGHT], ""),
        (
            [*SEEING, make_trial("a", fault="lost-answer", seen={"n": 2})],
            "s has no rule, and only a rule can say whether its warning is a bug",
        ),
    ],
)
def test_a_stored_run_without_effects_and_rules_depends_on_its_see_steps(trials, headline):
    assert list_gaps(*trials, has_effects=False) == ([Reason("not-checked", headline)] if headline else [])


@pytest.mark.parametrize(
    ("trials", "check", "only", "why"),
    [
        ([*SEEING, SEEN_RIGHT], "all_or_nothing", "", ""),
        ([*SEEING, SEEN_RIGHT], "serial", "", "it needs two or three `do` steps"),
        ([*SEEING, SEEN_RIGHT], "serial", "s.lost-answer", ""),
        ([*USUAL, RIGHT], "all_or_nothing", "", NO_SEE),
    ],
)
def test_a_built_in_check_must_have_been_applied_to_its_trials(trials, check, only, why):
    reason = Reason("not-checked", f"s: `{check}` cannot be checked", why)
    assert list_gaps(*trials, rules={"mine": check}, only=only) == ([reason] if why else [])


def explain_idleness(how, answers):
    headline = f"no `do` step of s ever {how} (the answers were {answers}), so its rules could not fail"
    return [Reason("nothing-observed", headline, hint="is it logged in?")]


@pytest.mark.parametrize(
    ("references", "fields", "reasons"),
    [
        (run_alone(), {}, explain_idleness("had an effect", "200")),
        ([make_trial("a:403"), make_trial("a:timeout")], {}, explain_idleness("succeeded or had an effect", "403, timeout")),
        (run_alone(), {"has_effects": False}, []),
        (run_alone(), {"rules": {"in Python": ""}}, []),
        (run_alone(), {"rules": {"mine": "answers == 1"}}, explain_idleness("had an effect", "200")),
        (run_alone(), {"unseen": ["files"]}, []),
        ([make_trial("a", seen={"n": 0})], {"unseen": ["files"]}, explain_idleness("had an effect", "200")),
        (UNSTABLE, {}, []),
        (SEEING, {}, []),
    ],
)
def test_rules_about_steps_without_an_effect_could_not_fail(references, fields, reasons):
    assert list_gaps(*references, make_trial("a:500", fault="lost-answer"), **{"rules": RULES, **fields}) == reasons


def test_answers_are_described_once_and_without_their_fields():
    [request] = RIGHT.requests
    requests = [replace(request, shape=shape) for shape in ("201 {id, user {name}}", "201 {id}", "302 /login", "")]
    assert gaps.describe_answers(requests) == "201, 302 /login, 200"


@pytest.mark.parametrize(
    ("references", "fields", "why"),
    [(run_alone(), {}, NO_SEE), (UNSTABLE, {}, "orders vary between equal trials"), (SEEING, {}, ""), (UNSTABLE, {"routes": ROUTES}, "")],
)
def test_a_scenario_without_rules_needs_an_effect_that_can_be_compared(references, fields, why):
    reason = Reason("nothing-observed", "s has no rule and no effect that can be compared", why)
    assert list_gaps(*references, SEEN_RIGHT, **fields) == ([reason] if why else [])


def test_a_race_without_its_serial_orders_is_a_gap():
    why = "without rules, at most three different `do` steps can be"
    reason = Reason("not-checked", "the races of s were not compared with serial orders", why)
    assert list_gaps(*USUAL, make_trial("a b", fault="race")) == [reason]


CACHE_WRITE = replace(write("prices"), point=Point("api", "cache", "SET"))
CACHE_READ = Message(Point("api", "search", "GET"), 1)


@pytest.mark.parametrize(
    ("where", "fields", "is_gap"),
    [
        ("db", {}, True),
        ("db Orders", {}, True),
        ("db shop.public.orders", {}, True),
        ("db Orders", {"ignore": ["x", "ORD*"]}, False),
        ("db my table", {}, True),
        ("db a.b", {}, True),
        ("cache", {}, True),
        ("cache prices", {}, True),
        ("cache other", {}, False),
        ("search", {}, False),
        ("mock", {}, False),
        ("db audit_logs", {}, False),
        ("db audit_logs", {"data": ["audit_logs"]}, True),
    ],
)
def test_missed_changes_are_a_gap_where_a_fault_free_trial_writes_data(where, fields, is_gap):
    changes = [ORDER, add("My Table"), add("a.b")]
    references = run_alone(*changes, messages=[CACHE_WRITE, CACHE_READ, write("audit_logs")])
    trial = make_trial("a", *changes, send(), fault="lost-answer")
    reason = Reason("not-checked", f"s has no rule, and some changes in {where} were missed", "a restart")
    assert list_gaps(*references, trial, missed={where: "a restart"}, **fields) == ([reason] if is_gap else [])


@pytest.mark.parametrize(("fields", "first"), [({}, 1), ({"has_violations": True}, 0), ({"cut_short": "Docker stopped"}, 0)])
def test_an_untested_scenario_is_noted_unless_it_is_the_reason_of_the_verdict(fields, first):
    scenarios = [ScenarioRecord(name, [], {}, 10, problem=problem) for name, problem in [("x", "no login"), ("y", "no cart")]]
    notes = ["x could not be tested: no login", "y could not be tested: no cart"]
    assert list_notes(scenarios=scenarios, **fields) == notes[first:]


def test_what_was_unseen_and_the_first_four_missed_changes_are_noted():
    notes = list_notes(*USUAL, RIGHT, unseen=["files are not observed"], missed={f"db t{n}": f"why {n}" for n in range(5)})
    assert notes == ["files are not observed", *(f"some changes in db t{n} were missed: why {n}" for n in range(4))]


def test_blocked_connections_and_services_that_exited_are_noted():
    trials = [replace(RIGHT, exited=["api_1", "db_1"]), replace(RIGHT, exited=["api_1"])]
    assert list_notes(*USUAL, *trials, blocked=[("api", "pay.test", 443)]) == [
        "the block on outside connections has ended, so jobs of this run that are still queued may now reach those hosts",
        "api_1 exited by itself after 2 trials, and was restarted",
        "db_1 exited by itself after 1 trial, and was restarted",
    ]


OPAQUE = "api -> db, api -> pay: TLS or an unknown protocol, so a point there is just the n-th exchange on the link"
ANY_BYTES = "there, any bytes from the server count as the answer: with gRPC over TLS, a lost answer may come before the work is done"
SWITCH_OFF = "to get named messages, switch TLS off in the application's client; MySQL 8 and MariaDB from 11.4 offer it by default"


@pytest.mark.parametrize(
    ("name", "traits", "notes"),
    [
        ("COMMIT", ["effect"], []),
        ("HTTP/2 exchange", ["opaque"], [OPAQUE]),
        ("exchange", ["opaque"], [OPAQUE, ANY_BYTES]),
        ("exchange (TLS)", ["opaque"], [OPAQUE, ANY_BYTES, SWITCH_OFF]),
    ],
)
def test_links_that_cannot_be_read_are_noted(name, traits, notes):
    messages = [Message(Point("api", receiver, name), 1, traits=traits) for receiver in ("pay", "db", "pay")]
    assert list_notes(*USUAL, replace(RIGHT, messages=messages)) == notes


@pytest.mark.parametrize(("fields", "is_noted"), [({}, True), ({"only": "s"}, False), ({"cut_short": "Docker stopped"}, False)])
def test_an_accepted_finding_that_did_not_occur_is_noted_after_a_whole_run(fields, is_noted):
    accept = {"double-effect: orders": "known", "race: orders": "rare"}
    notes = ['s: the accepted finding "race: orders" did not occur']
    assert list_notes(*USUAL, TWICE, accept=accept, **fields) == (notes if is_noted else [])


def make_limited_trials():
    """Return trials with a varying number of hints and tips, varying codes and keys, two logs, and calls that only a fault causes."""

    def list_changes(count):
        return [add("orders", code=f"c{count}", key=f"k{count}"), *[add("hints"), add("tips")] * count, add("logs"), add("stats"), send()]

    calls = [send("POST /errors"), make_temporary(send("a job"))]
    faulted = make_trial("a", *list_changes(1), *calls, add("notes"), fault="lost-answer")
    return [make_trial(""), make_trial("a", *list_changes(1)), make_trial("a", *list_changes(2)), faulted]


GUESSED = (
    'taken for bookkeeping, where a difference is only a warning: logs, stats; that is a guess from names, which data = ["logs"] overrules'
)
MASKED = "only counted, because their values vary between equal trials: orders.code, orders.key"


def test_a_scenario_notes_all_that_it_cannot_compare():
    unstable = "s: not compared, because they vary between equal trials: hints, tips"
    calls = "s: sent only after a fault, and so not compared: POST /errors to mock"
    assert list_notes(*make_limited_trials()) == [unstable, f"s: {GUESSED}", f"s: {MASKED}", calls]
    assert list_notes(*make_limited_trials(), rules=RULES) == [unstable]


def test_a_recording_notes_the_same_once_for_all_requests():
    assert list_notes(*make_limited_trials(), recorded=Recorded(), problem="its replay failed", unseen=["files"]) == [
        "files",
        f"not compared in some requests, because they vary between equal trials: hints, tips; {MEMORY}",
        GUESSED,
        MASKED,
        "s was tested only in part: its replay failed",
    ]
    assert list_notes(*USUAL, RIGHT, recorded=Recorded()) == []


def test_the_line_that_overrules_a_guess_keeps_its_letters():
    assert gaps.describe_guess(("bücher", "a.b")) == 'that is a guess from names, which data = ["bücher", "a.b"] overrules'


NOT_COMPARED = f"s was not compared with its fault-free trials: {NO_SEE}"


@pytest.mark.parametrize(
    ("trials", "fields", "notes"),
    [
        ([*run_alone(), SEEN_RIGHT], {}, [NOT_COMPARED]),
        ([*run_alone(), make_trial("a", fault="lost-answer")], {}, []),
        ([*run_alone(), make_trial("a", fault="lost-answer")], {"has_effects": False}, [NOT_COMPARED]),
        ([*run_alone(), SEEN_RIGHT], {"cut_short": "Docker stopped"}, []),
        (run_alone(), {"has_effects": False}, []),
        ([*USUAL, SEEN_RIGHT], {}, []),
        ([*SEEING, SEEN_RIGHT], {}, []),
        ([*SEEING, make_trial("a b c", fault="race", seen={"n": 3})], {}, []),
        (
            [*SEEING, make_trial("a b c d", fault="race", seen={"n": 4})],
            {},
            ["the races of s were not compared with serial orders: it has more than three `do` steps"],
        ),
    ],
)
def test_see_steps_that_were_not_compared_are_noted_if_nothing_else_is(trials, fields, notes):
    assert list_notes(*trials, **fields) == notes


FAILED = [RequestGroup("POST /a", 2, "its replay failed"), RequestGroup("POST /b", 1, "another problem")]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"recorded": Recorded([TESTED])}, None),
        ({"recorded": Recorded([TESTED]), "cut_short": "Docker stopped"}, Reason("cut-short", "the run ended early", "Docker stopped")),
        (
            {"recorded": Recorded([TESTED], unplanned=3)},
            Reason(
                "not-tried",
                "the time limit ended the run before 3 requests and pairs",
                hint="raise --time-limit, or choose a smaller --scope or a --shard",
            ),
        ),
        ({"recorded": Recorded()}, Reason("nothing-observed", "no recorded request changed data that can be observed")),
        ({"recorded": Recorded(only="PUT /x")}, Reason("nothing-observed", "no recorded request has the route of PUT /x")),
        ({"recorded": Recorded([TESTED, FAILED[0]])}, None),
        ({"recorded": Recorded([TESTED], only="POST /pay")}, None),
        (
            {"recorded": Recorded([TESTED, *FAILED])},
            Reason("not-tested", "3 of 5 requests could not be tested, such as POST /a", "its replay failed"),
        ),
        (
            {"recorded": Recorded([TESTED], only="POST /a + POST /b"), "problem": "no pair"},
            Reason("not-tested", "the recorded requests do not make the pair of POST /a + POST /b"),
        ),
        (
            {"recorded": Recorded([TESTED], shard="2/3", elsewhere=1), "scenarios": []},
            Reason("not-tested", "no request or pair falls to shard 2/3", hint="use fewer shards"),
        ),
    ],
)
def test_the_gaps_of_a_recording(fields, reason):
    assert list_gaps(*USUAL, RIGHT, routes=ROUTES, **fields) == ([reason] if reason else [])


def test_a_recording_has_the_gaps_of_its_tested_scenarios_only():
    log = make_log(*run_in_turn([update("stock", n=-1)], [update("stock", n=-2)]), routes=ROUTES, recorded=Recorded([TESTED]))
    log.scenarios.append(replace(log.scenarios[0], name="other", problem="its replay failed"))
    assert list(recorded.list_gaps(log, [])) == [NO_FAULT]


@pytest.mark.parametrize(
    "fields",
    [
        {"scenarios": []},
        {"scenarios": [], "recorded": Recorded(shard="2/3")},
        {"recorded": Recorded(shard="2/3", elsewhere=1)},
        {"scenarios": [], "recorded": Recorded([TESTED, *FAILED], shard="2/3", elsewhere=1)},
    ],
)
def test_a_shard_is_empty_only_if_all_its_work_is_elsewhere(fields):
    assert scope.explain_empty_shard(make_log(**fields)) is None


@pytest.mark.parametrize(
    ("asked", "limits"),
    [
        (Recorded(), []),
        (Recorded(scope="races"), ["the scope races leaves out lost messages, duplicates and crashes"]),
        (
            Recorded(scope="likely-races"),
            ["the scope likely-races leaves out the less likely races, lost messages, duplicates and crashes"],
        ),
        (Recorded(shard="1/2", elsewhere=1), ["shard 1/2 leaves 1 request or pair to the other shards"]),
        (
            Recorded(scope="future", shard="1/2", elsewhere=2),
            ["the scope future leaves out some faults", "shard 1/2 leaves 2 requests and pairs to the other shards"],
        ),
    ],
)
def test_a_scope_and_a_shard_say_what_they_leave_out(asked, limits):
    assert scope.describe_limits(asked) == limits


@pytest.mark.parametrize("is_only_cause", [True, False])
def test_an_unobserved_database_is_in_the_headline_if_it_explains_every_untested_request(is_only_cause):
    unseen = "api keeps data in the SQLite file a.db, which is not observed"
    groups = [RequestGroup("POST /a", 2, unseen), RequestGroup("POST /b", 1, unseen if is_only_cause else "its replay failed")]
    (reason,) = list_gaps(*USUAL, RIGHT, routes=ROUTES, recorded=Recorded(groups), unseen=[unseen])
    assert reason.code == "not-tested"
    assert ("a.db" in reason.headline) == is_only_cause


def test_the_headline_names_a_request_if_all_share_another_problem():
    (reason,) = list_gaps(*USUAL, RIGHT, routes=ROUTES, recorded=Recorded([RequestGroup("POST /a", 2, "its replay failed")]))
    assert "POST /a" in reason.headline
