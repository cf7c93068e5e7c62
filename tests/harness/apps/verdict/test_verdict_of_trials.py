"""The whole results of a run of scenarios: its verdict, reason, anomalies, warnings and facts."""

import msgspec
import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict.describing import describe_excess
from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.facts import Place
from splitbrain.harness.apps.verdict.patterns import Pattern
from splitbrain.harness.apps.verdict.verdict import check_trials, describe_cause, describe_finding, describe_injection
from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.verdicts.verdict import SCHEMA_VERSION, Anomaly, Reason
from splitbrain.harness.store.trials import AT_ONCE, Injection, Message, Observation, Point, Recorded, RequestGroup, Staleness
from tests.harness.apps.verdict.written_trials import (
    COMMIT,
    ROUTES,
    add,
    inject,
    make_finding,
    make_log,
    make_trial,
    repeat,
    run_alone,
    run_in_turn,
    send,
    update,
    use,
    write,
)

LOST = "when the answer to [api -> db: COMMIT] was lost"
ORDER = add("orders")
USUAL = run_alone(ORDER, send())
RIGHT = make_trial("a", ORDER, send(), fault="lost-answer")
TWICE = make_trial("a", ORDER, send(), send(), fault="lost-answer")
UNSENT = make_trial("a", ORDER, fault="lost-answer")
HALF_DONE = make_trial("a:500", ORDER, fault="lost-answer")
TWICE_VALUES = "POST /charges to mock: sent 2 times, but sent once without a fault"
UNSENT_VALUES = "POST /charges to mock: not sent, but sent once without a fault"
RULES = {"paid": "paid == 1"}
BROKEN = make_trial("a", ORDER, fault="lost-answer", broken={"paid": "paid = 0"})
BROKEN_PLAIN = make_trial("a", ORDER, send(), broken={"paid": "paid = 0"})
WITHIN_HINT = "raise `within` above the application's retry delay"


def check(*trials, **fields):
    return check_trials(make_log(*USUAL, *trials, **fields), "run")


def get_facts(results):
    return results.checkers["scenarios"]["facts"]


def make_lasting(trial):
    return replace(trial, final=trial.deadline)


def test_the_results_of_a_valid_run():
    coverage = Coverage(points=1, cases=1, cases_tried=1)
    fields = {"services": {"api": 2, "db": 1}, "notes": ["a note"], "left_behind": ["a file"], "seconds": 3.5, "coverage": coverage}
    results = check(RIGHT, attach=["--compose", "shop"], blocked=[("api", "pay.test", 443)], **fields)
    assert (results.schema, results.path) == (SCHEMA_VERSION, "run")
    assert (results.valid, results.reasons, results.anomalies, results.counts, results.broken) == (True, [], [], {}, [])
    assert (results.left_behind, results.cut_short, results.rules) == (["a file"], "", [])
    assert results.tested == {"target": "shop.toml", "workload": "scenarios", "nodes": 3, "options": {}}
    assert results.notes[0] == "a note"
    assert results.warnings == ["a connection from api to pay.test:443 was blocked"]
    facts = {
        "coverage": msgspec.to_builtins(coverage),
        "faults": {"lost-answer": 1},
        "scenarios": ["s"],
        "untested": [],
        "without_rules": ["s"],
        "trials": 4,
        "seconds": 3.5,
        "blocked": [["api", "pay.test", 443]],
        "warnings": [],
        "command": "splitbrain run shop.toml --compose shop",
    }
    assert results.checkers == {"scenarios": {"valid": True, "counts": {}, "facts": facts}}


def test_the_anomaly_of_a_wrong_effect():
    log = make_log(*USUAL, TWICE, repeat(TWICE))
    results = check_trials(log, "run")
    witness = {
        "rule": "double-effect: POST /charges",
        "expression": "double-effect",
        "values": TWICE_VALUES,
        "cause": LOST,
        "confirmed": True,
        "within": 10,
        "replay": "splitbrain run shop.toml --trial s.lost-answer",
        "also": [],
        "trial": msgspec.to_builtins(log.trials[-1]),
        "cleared": False,
        "accepted": "",
        "title": "POST /pay had an effect twice",
        "effects": [["POST /charges to mock", "sent once", "sent 2 times"]],
        "decided_by": "too-much",
        "grounds": ["rows"],
        "guessed": [],
    }
    message = f"POST /pay had an effect twice ({TWICE_VALUES}) {LOST}"
    assert results.anomalies == [Anomaly("wrong-effect", message, key="s", witness=witness)]
    assert (results.valid, results.counts, results.broken) == (False, {"wrong-effect": 1}, ["wrong-effect"])
    assert (results.reasons, results.warnings, results.notes) == ([], [], [])
    assert results.checkers["scenarios"]["valid"] is False
    assert results.checkers["scenarios"]["counts"] == {"wrong-effect": 1}


def test_the_anomaly_of_a_broken_rule():
    log = make_log(*USUAL, BROKEN, rules=RULES)
    results = check_trials(log, "run")
    witness = {
        "rule": "paid",
        "expression": "paid == 1",
        "values": "paid = 0",
        "cause": LOST,
        "confirmed": False,
        "within": 10,
        "replay": "splitbrain run shop.toml --trial s.lost-answer",
        "also": [],
        "trial": msgspec.to_builtins(log.trials[-1]),
        "cleared": False,
        "accepted": "",
    }
    assert results.anomalies == [Anomaly("broken-rule", f'"paid" is broken (paid = 0) {LOST}', key="s", witness=witness)]
    assert (results.rules, get_facts(results)["without_rules"], results.warnings) == (["paid"], [], [])


def test_data_that_was_not_put_back_is_the_first_reason():
    reason = Reason("data-not-restored", "your data was not put back: run `splitbrain heal r1`")
    results = check(RIGHT, unrestored_run="r1", cut_short="Docker stopped")
    assert (results.valid, results.reasons, results.cut_short) == ("unknown", [reason], "Docker stopped")
    assert get_facts(results)["unrestored_run"] == "r1"
    invalid = check(TWICE, repeat(TWICE), unrestored_run="r1", cut_short="Docker stopped")
    assert (invalid.valid, invalid.reasons) == (False, [reason])


def test_only_verified_single_faults_are_counted_and_copies_are_no_trials():
    unverified = replace(RIGHT, injections=[Injection("duplicate", COMMIT)])
    double = replace(RIGHT, injections=[inject("crash-after"), inject("lost-request")])
    facts = get_facts(check(RIGHT, repeat(RIGHT), RIGHT, unverified, double, replace(USUAL[1], is_copy=True)))
    assert (facts["faults"], facts["trials"]) == ({"lost-answer": 2}, 8)


def test_a_scenario_is_untested_only_if_it_has_a_problem_and_no_trial():
    log = make_log(*USUAL, RIGHT, problem="it ended early")
    log.scenarios += [replace(log.scenarios[0], name="never"), replace(log.scenarios[0], name="old", problem="", has_effects=False)]
    facts = get_facts(check_trials(log, "run"))
    assert (facts["scenarios"], facts["untested"], facts["without_rules"]) == (["s", "never", "old"], ["never"], ["s", "never"])


@pytest.mark.parametrize(
    ("fields", "command"),
    [
        ({"only": "s"}, "splitbrain run shop.toml --trial s"),
        ({"source": "-shop.toml"}, "splitbrain run ./-shop.toml"),
        ({"source": "my shop.toml"}, "splitbrain run 'my shop.toml'"),
        ({"source": ""}, ""),
        ({"source": "", "only": "s"}, "splitbrain.run_scenarios(..., trial='s')"),
        ({"source": "-- COMMAND", "recorded": Recorded(), "attach": ["--compose", "x"]}, "splitbrain run --compose x -- COMMAND"),
        ({"source": "--record", "recorded": Recorded(scope="races", shard="1/2")}, "splitbrain run --scope races --shard 1/2 --record"),
        ({"source": "--record", "recorded": Recorded(only="POST /a", scope="races")}, "splitbrain run --trial 'POST /a' --record"),
    ],
)
def test_the_command_repeats_the_run(fields, command):
    assert get_facts(check(RIGHT, **fields))["command"] == command


def test_scenarios_from_python_have_no_file_as_their_target():
    assert check(RIGHT, source="").tested["target"] == "scenarios"


def test_a_recorded_finding_is_replayed_by_its_name():
    recorded = Recorded([RequestGroup("POST /pay", 1)])
    log = make_log(*USUAL, TWICE, repeat(TWICE), routes=ROUTES, recorded=recorded, source="--record")
    log.scenarios.append(replace(log.scenarios[0], name="pair", routes=["POST /a", "POST /b"]))
    log.scenarios.append(replace(log.scenarios[0], name="single"))
    results = check_trials(log, "run")
    [anomaly] = results.anomalies
    name = "double-effect: POST /charges (loss at api) in POST /pay"
    assert (anomaly.witness["names"], anomaly.witness["routes"]) == ([name], ROUTES)
    assert anomaly.witness["replay"] == f"splitbrain run --trial '{name}' --record"
    assert (get_facts(results)["recorded"], get_facts(results)["pairs"]) == (msgspec.to_builtins(recorded), 1)


@pytest.mark.parametrize(
    ("difference", "title"),
    [
        (Difference("race", ("t",), []), "POST /pay end as no serial order of them does"),
        (Difference("race", ("t",), [], "less"), "POST /pay lost an update"),
        (Difference("race", ("t",), [], "more"), "POST /pay changed more than they do when sent in sequence"),
        (Difference("double-effect", ("t",), [], "more"), "POST /pay had an effect twice"),
        (Difference("missing-effect", ("t",), [], "less"), "POST /pay succeeded, but one of its effects never happened"),
        (Difference("missing-effect", ("see",), []), "POST /pay succeeded, but the `see` steps return something else than without a fault"),
        (Difference("refused-write", ("see",), []), "POST /pay was refused, but changed data"),
        (Difference("pending", ("t",), []), "POST /pay succeeded, but its work was still queued at the deadline"),
        (Difference("half-done", ("t",), []), "POST /pay had an unknown outcome, and was left half done"),
        (Difference("redelivery", ("t",), []), "POST /pay delivered a message twice, with the same id"),
        (Difference("bookkeeping", ("t",), []), "POST /pay left other bookkeeping than usual, which no client was seen to notice"),
        (Difference("status", ("t",), []), "POST /pay got answers that no serial order gives; the data is that of one"),
        (Difference("other-data", ("t",), []), "POST /pay left other data than usual, which may record the fault"),
        (Difference("server-error", ("t",), []), "POST /pay cause a server error; the data is right"),
        (Difference("race", ("t",), [], rests_on="answers"), "POST /pay got an answer that no serial order of them gives"),
        (
            Difference("race", ("t",), [], rests_on="later answers"),
            "after POST /pay, a later request got an answer that no serial order gives",
        ),
        (
            Difference("missing-effect", ("t",), [], rests_on="later answers"),
            "POST /pay succeeded, but a later request got another answer than without a fault",
        ),
        (Difference("race", ("t",), [], "less", grounds=("shown",), rests_on="later answers"), "POST /pay lost an update"),
    ],
)
def test_each_kind_of_difference_has_its_title(difference, title):
    assert describe_finding(make_finding(difference)) == f"{title} (the values) {LOST}"


@pytest.mark.parametrize(
    ("place", "actual", "usual", "said"),
    [
        (Place("db", "orders", "add"), [1, 1], [1], "added 2 rows to orders; sent in sequence, they add 1"),
        (Place("db", "cart:{a}", "remove"), [1], [], "removed 1 row from cart:{a}; sent in sequence, they remove none"),
        (Place("db", "items", "update", "stock"), [-2], [-1], "changed items.stock by -2; sent in sequence, they change it by -1"),
        (Place("db", "items", "update", "stock"), [-2, -1], [-1, -1], "changed more than"),
        (Place("bank", "POST /charges", "send"), [1, 1], [1], "twice; sent in sequence, they cause it once"),
    ],
)
def test_race_that_did_too_much_has_both_amounts_in_its_title(place, actual, usual, said):
    facts, reference = ({place: [("", value) for value in values]} for values in (actual, usual))
    difference = Difference("race", (place.table,), [], "more", excess=describe_excess([place], facts, reference))
    assert said in describe_finding(make_finding(difference))


def test_a_place_with_the_usual_amount_is_no_excess():
    orders, stock = Place("db", "orders", "add"), Place("db", "items", "update", "stock")
    usual = {orders: [("", 1)], stock: [("", -1)]}
    assert describe_excess([orders, stock], usual, usual) is None
    assert "items.stock" in describe_excess([orders, stock], usual | {stock: [("", -2)]}, usual)[0]


@pytest.mark.parametrize(
    ("trial", "routes", "requests"),
    [
        (make_trial("a b", fault="race"), [], "two concurrent POST /pay"),
        (make_trial("a b c", fault="race"), [], "three concurrent POST /pay"),
        (make_trial("a b c d", fault="race"), [], "4 concurrent POST /pay"),
        (make_trial("a b", fault="race", texts={"b": "PUT /cart"}), [], "concurrent POST /pay and PUT /cart"),
        (make_trial("a b:409", texts={"b": "PUT /cart"}), [], "PUT /cart"),
        (make_trial("a:409 b:409", texts={"b": "PUT /cart"}), [], "POST /pay and PUT /cart"),
        (make_trial("a:409", texts={"a": "as ann-1: POST /v2/{cart.id}/7/8x/9?next=1?2 n=1"}), [], "POST /v2/*/*/8x/*"),
        (make_trial("a:409", texts={"a": "POST /carts n=1"}), [], "POST /carts"),
        (make_trial("a:409", texts={"a": "POST /api/2 (addItem)"}), ROUTES, "POST /api/2 (addItem)"),
    ],
)
def test_a_title_names_the_requests_without_their_data(trial, routes, requests):
    finding = make_finding(Difference("double-effect", ("t",), []), trial, routes=routes)
    assert describe_finding(finding).partition(" had an effect twice")[0] == requests


JOB = Point("worker", "redis", "BRPOP", "answer")


@pytest.mark.parametrize(
    ("injection", "clause"),
    [
        (inject("race"), "[api -> db: COMMIT] was held while the other requests ran"),
        (inject("race", Point("", "", AT_ONCE)), "the requests were sent at once"),
        (inject("lost-answer"), "the answer to [api -> db: COMMIT] was lost"),
        (inject("lost-answer", JOB), "[redis -> worker: BRPOP] was lost on its way"),
        (inject("lost-request"), "the request [api -> db: COMMIT] was lost"),
        (inject("duplicate"), "[api -> db: COMMIT] was delivered twice"),
        (
            Injection("duplicate", COMMIT, evidence="the acknowledgement was dropped"),
            "[api -> db: COMMIT] was lost and the broker delivered the message again",
        ),
        (Injection("lost-request", COMMIT, evidence="the acknowledgement was dropped"), "the request [api -> db: COMMIT] was lost"),
        (inject("crash-before"), "api crashed before [api -> db: COMMIT] arrived"),
        (inject("crash-after", JOB), "worker crashed right after [redis -> worker: BRPOP]"),
    ],
)
def test_each_fault_has_its_clause(injection, clause):
    assert describe_injection(injection) == clause


def test_the_cause_has_the_faults_that_hit_and_their_consequence():
    trial = make_trial("a", injections=[inject("lost-answer"), Injection("duplicate", COMMIT), inject("crash-after")])
    finding = make_finding(Difference("race", ("t",), []), trial)
    finding.patterns[2] = Pattern("dual-write", "nothing was sent")
    assert describe_cause(finding) == f"{LOST}, and then api crashed right after [api -> db: COMMIT], nothing was sent"


def test_the_cause_of_a_finding_without_a_fault_is_its_order():
    assert describe_cause(make_finding(Difference("race", ("t",), []), make_trial("b a"))) == "without any fault, when b, then a ran"


def test_a_race_blames_the_stale_read_of_its_own_table():
    def read(table, position):
        return Message(Point("api", "db", f"SELECT {table}"), 0.1, reads=[table], stale=Staleness(position, is_held=True))

    messages = [read("carts", 2), read("stock", 3), write("carts"), write("stock")]
    trial = make_trial("a b", update("stock", n=-1), fault="race", messages=messages)
    references = run_in_turn([update("stock", n=-1)], [update("stock", n=-2)])
    [anomaly] = check_trials(make_log(*references, trial, repeat(trial)), "run").anomalies
    assert anomaly.witness["statements"] == ["SELECT stock", "UPDATE stock"]
    finding = make_finding(Difference("race", ("stock (n changed less)",), []), trial)
    finding.patterns[2] = Pattern("", "it wrote")
    assert describe_cause(finding) == (
        "when [api -> db: COMMIT] was held while the other requests ran, "
        "api acted on SELECT stock, which the other request's UPDATE stock made stale, and it wrote"
    )


def test_the_other_faults_of_a_finding_are_listed_once_and_without_cleared_ones():
    crashed = replace(TWICE, injections=[inject("crash-after"), inject("duplicate")])
    cleared = replace(TWICE, injections=[inject("lost-request")])
    [anomaly] = check(TWICE, repeat(TWICE), crashed, crashed, cleared, repeat(RIGHT)).anomalies
    assert anomaly.witness["also"] == ["api crashed right after [api -> db: COMMIT], and then [api -> db: COMMIT] was delivered twice"]


def test_a_finding_whose_repeat_was_clean_is_replayed_by_its_scenario():
    [anomaly] = check(make_lasting(BROKEN), repeat(RIGHT), rules=RULES).anomalies
    assert (anomaly.witness["cleared"], anomaly.witness["replay"]) == (True, "splitbrain run shop.toml --trial s")


@pytest.mark.parametrize(("wrong", "is_warning"), [(UNSENT, False), (HALF_DONE, True)])
def test_the_kind_of_an_anomaly_is_its_pattern(wrong, is_warning):
    charge = Message(Point("api", "mock", "POST /charges"), 2, traits=["effect"])
    trial = replace(wrong, messages=[write("orders"), replace(charge, fault="lost-request")])
    references = run_alone(ORDER, send(), messages=[write("orders"), charge])
    results = check_trials(make_log(*references, trial, repeat(trial)), "run")
    kinds = [each["kind"] for each in get_facts(results)["warnings"]] if is_warning else [each.kind for each in results.anomalies]
    assert kinds == ["dual-write"]


def test_a_confirmed_violation_comes_first():
    other = make_trial("a", ORDER, fault="duplicate", broken={"sent": "n = 0"})
    results = check(BROKEN, other, repeat(other), rules={**RULES, "sent": "n == 1"})
    assert [anomaly.witness["rule"] for anomaly in results.anomalies] == ["sent", "paid"]


def test_an_accepted_rule_is_a_warning_with_its_reason():
    results = check(BROKEN, repeat(BROKEN), rules=RULES, accept={"paid": "known"})
    assert (results.valid, results.warnings) == (True, [f's: not true: "paid": {LOST}'])
    assert [warning["witness"]["accepted"] for warning in get_facts(results)["warnings"]] == ["known"]


HALF_DONE_WARNING = f"s: POST /pay had an unknown outcome, and was left half done ({UNSENT_VALUES}) {LOST}"
UNSENT_WARNING = f"s: POST /pay succeeded, but one of its effects never happened ({UNSENT_VALUES}) {LOST}"
TWICE_WARNING = f"s: POST /pay had an effect twice ({TWICE_VALUES}) {LOST}"
DISTURBED = replace(BROKEN, disturbed=True)


@pytest.mark.parametrize(
    ("trials", "fields", "warnings"),
    [
        ([HALF_DONE, repeat(HALF_DONE)], {}, [HALF_DONE_WARNING]),
        ([HALF_DONE], {}, []),
        ([HALF_DONE], {"cut_short": "it was interrupted"}, []),
        ([TWICE], {}, [TWICE_WARNING]),
        ([replace(TWICE, disturbed=True), repeat(RIGHT)], {}, [TWICE_WARNING]),
        ([UNSENT, repeat(RIGHT)], {}, [UNSENT_WARNING]),
        ([replace(UNSENT, disturbed=True)], {}, [UNSENT_WARNING]),
        ([replace(UNSENT, disturbed=True), repeat(RIGHT)], {}, []),
        ([DISTURBED], {"rules": RULES}, []),
        ([DISTURBED], {"rules": RULES, "cut_short": "it was interrupted"}, [f's: not true: "paid": {LOST}']),
        ([DISTURBED, repeat(RIGHT)], {"rules": RULES, "cut_short": "it was interrupted"}, []),
        ([BROKEN], {"rules": RULES, "accept": {"paid": "known"}}, []),
        ([BROKEN], {"rules": RULES, "accept": {"paid": "known"}, "only": "s.lost-answer"}, [f's: not true: "paid": {LOST}']),
        ([DISTURBED], {"rules": RULES, "accept": {"paid": "known"}, "only": "s.lost-answer"}, []),
    ],
)
def test_which_findings_are_worth_a_warning(trials, fields, warnings):
    results = check(*trials, **fields)
    assert (results.anomalies, results.warnings) == ([], warnings)


def test_a_rule_that_fails_without_a_fault_is_a_violation_once_it_is_confirmed():
    results = check(BROKEN_PLAIN, repeat(BROKEN_PLAIN), BROKEN, rules=RULES)
    [anomaly] = results.anomalies
    assert (anomaly.kind, anomaly.witness["replay"]) == ("no-fault", "splitbrain run shop.toml --trial s")
    assert results.notes == ['"paid" also fails without any fault, so what faults do to it is unknown']


FAILS = 's: "paid" fails without any fault (paid = 0)'


@pytest.mark.parametrize(
    ("trials", "fields", "reason"),
    [
        (
            [BROKEN_PLAIN],
            {},
            Reason(
                "not-confirmed",
                f"{FAILS} in one trial, but that was not confirmed",
                "the run's other faults or its start may have caused it",
            ),
        ),
        (
            [BROKEN_PLAIN, repeat(BROKEN_PLAIN)],
            {"blocked": [("api", "pay.test", 443), ("api", "other.test", 80)]},
            Reason(
                "fails-without-fault",
                f"{FAILS}, perhaps because a connection from api to pay.test:443 was blocked",
                hint='allow = ["pay.test"] permits it',
            ),
        ),
        (
            [make_trial("a b", broken={"paid": "paid = 0"})],
            {"steps": ["a", "b", "c"]},
            Reason(
                "fails-without-fault", f"{FAILS} when only a and b runs", hint="a rule must also hold then, so write it with `ok` or `did`"
            ),
        ),
        (
            [BROKEN, BROKEN_PLAIN, repeat(BROKEN_PLAIN)],
            {"steps": ["a", "b"]},
            Reason("fails-without-fault", f"{FAILS} when only a runs", hint="a rule must also hold then, so write it with `ok` or `did`"),
        ),
    ],
)
def test_the_run_or_the_rule_may_be_to_blame_for_a_failure_without_a_fault(trials, fields, reason):
    results = check(*trials, RIGHT, rules=RULES, **fields)
    assert (results.valid, results.reasons, get_facts(results)["warnings"]) == ("unknown", [reason], [])


def test_a_failure_without_a_fault_casts_no_doubt_on_another_rule():
    other = make_trial("a", ORDER, fault="duplicate", broken={"sent": "n = 0"})
    results = check(BROKEN_PLAIN, repeat(BROKEN_PLAIN), other, rules={**RULES, "sent": "n == 1"})
    assert ([anomaly.witness["rule"] for anomaly in results.anomalies], results.notes) == (["paid", "sent"], [])


def test_a_rule_that_held_in_its_repeat_is_only_noted_beside_a_confirmed_failure():
    results = check(BROKEN_PLAIN, repeat(BROKEN_PLAIN), make_lasting(BROKEN), repeat(RIGHT), rules=RULES)
    assert len(results.anomalies) == 1
    assert results.notes == ['"paid" was also broken in the trial s.lost-answer, but not in its repeat: a later fault probably hit it']


CAME_LATE = replace(UNSENT, final=Observation(20, changes=[ORDER, send()]))


@pytest.mark.parametrize(
    ("original", "again", "is_late"),
    [
        (UNSENT, UNSENT, False),
        (CAME_LATE, CAME_LATE, True),
        (CAME_LATE, make_lasting(UNSENT), True),
        (make_lasting(UNSENT), CAME_LATE, False),
        (UNSENT, CAME_LATE, True),
        (UNSENT, make_lasting(UNSENT), False),
    ],
)
def test_an_effect_that_came_after_the_deadline_is_unknown(original, again, is_late):
    results = check(original, repeat(again), within=2.0)
    reason = Reason("late-effect", f"s: an effect was missing, and came later, after 2 s ({UNSENT_VALUES})", hint=WITHIN_HINT)
    assert (results.valid, results.reasons) == (("unknown", [reason]) if is_late else (False, []))
    assert (results.warnings, results.notes) == ([UNSENT_WARNING] if is_late else [], [])


def test_a_double_effect_that_goes_away_is_still_a_violation():
    twice = replace(TWICE, final=CAME_LATE.final)
    assert check(twice, repeat(twice)).valid is False


@pytest.mark.parametrize(
    ("uses", "guess"), [([use("outbox", is_polled=True)], ""), ([], '; that is a guess from names, which data = ["outbox"] overrules')]
)
def test_work_that_is_still_queued_is_unknown(uses, guess):
    queued = make_trial("a", ORDER, add("outbox"), fault="lost-answer")
    [reason] = check(queued, repeat(queued), uses=uses).reasons
    values = f"outbox: +1 row, but no row added without a fault; {UNSENT_VALUES}"
    hint = f"{WITHIN_HINT}; if it never retries, the effect is lost{guess}"
    assert reason == Reason("late-effect", f"s: an effect was still queued after 10 s ({values})", hint=hint)
