"""How the `see` steps of a trial are compared and classified, and which mistake its messages show."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.judge import Broken
from splitbrain.harness.apps.verdict.outcomes import Outcomes
from splitbrain.harness.apps.verdict.patterns import count_deliveries, recognize_pattern
from splitbrain.harness.store.trials import Message, Observation, Point, Staleness
from tests.harness.apps.verdict.written_trials import ROUTES, add, inject, make_judge, make_trial, run_alone, run_in_turn, send, update

BEFORE = make_trial("", seen={"n": 0})
NO_SEE = "its `see` steps are missing, failed or returned too much"
NO_EFFECT = "its `see` steps show no effect of its `do` steps, once generated values are masked"
UUID, OTHER_UUID = "0a1b2c3d-0000-4000-8000-00000000abcd", "FFFFFFFF00004000800000000000ABCD"


def see(steps, n, fault="", **values):
    return make_trial(steps, fault=fault, seen={"n": n, **values})


@pytest.mark.parametrize(
    ("trials", "obstacle"),
    [
        ([], NO_SEE),
        ([BEFORE, see("a", 1)], ""),
        ([BEFORE, see("a", 1), make_trial("a")], NO_SEE),
        ([BEFORE, see("a", 1), make_trial("a", deadline=None), make_trial("a", fault="duplicate")], ""),
        ([BEFORE, make_trial("a", deadline=None, quiet=Observation(1, {"n": 1}))], ""),
        ([BEFORE, see("a", 0)], NO_EFFECT),
        ([BEFORE, see("a", 1), see("a", 2)], NO_EFFECT),
        ([BEFORE, see("a", [1]), see("a", [1, 1])], "two fault-free trials of the same steps gave answers of different shapes"),
        ([BEFORE, see("a:429", []), see("a", [1])], ""),
    ],
)
def test_why_see_steps_cannot_be_compared(trials, obstacle):
    assert Outcomes(trials).obstacle == obstacle


@pytest.mark.parametrize(
    ("usual", "actual", "difference"),
    [
        ([1, {"a": 1, "b": 2}], [{"b": 2, "a": 1}, 1], ""),
        (f"order {UUID}", f"order {OTHER_UUID}", ""),
        ({UUID: 1}, {OTHER_UUID: 1}, ""),
        ("2030-01-02T03:04:05Z", "2031-01-02 03:04", ""),
        ("sb0a1b2c0001@example.com", "sbffffff0002@example.com", ""),
        (1_700_000_000, 2_000_000_000_000, ""),
        (1_700_000_000, 1_500_000_000, 'n is 1500000000, but "*"'),
        ({UUID: 1}, {OTHER_UUID: 2}, "n.* is 2, but 1"),
        ([1, 2], [1, 2, 3], "len(n) is 3, but 2"),
        ([{"a": 1}, {"a": 2}], [{"a": 1}, {"a": 3}], "n[1].a is 3, but 2"),
        ({"a": 1}, {"b": 1}, 'n is {"b": 1}, but {"a": 1}'),
        ([1], "ä", 'n is "ä", but [1]'),
        (1, [1], "n is [1], but 1"),
        ({"a": 1}, None, 'n is null, but {"a": 1}'),
        (1, {"a": 1}, 'n is {"a": 1}, but 1'),
        (1, "x" * 79, f'n is "{"x" * 78}…, but 1'),
    ],
)
def test_values_are_compared_without_generated_ones_and_without_their_order(usual, actual, difference):
    found = Outcomes([BEFORE, see("a", usual)]).find_difference(see("a", actual, "duplicate"))
    assert found == (f"{difference} after a without a fault" if difference else "")


@pytest.mark.parametrize(
    ("actual", "difference"),
    [
        ({UUID: [{"code": 9, "total": 1}]}, ""),
        ({UUID: [{"code": 9, "total": 2}]}, "n.*[0].total is 2, but 1 after a without a fault"),
        ({UUID: [{"code": None, "total": 1}]}, 'n.*[0].code is null, but "*" after a without a fault'),
    ],
)
def test_a_field_that_differs_between_equal_trials_must_only_be_set(actual, difference):
    references = [see("a", {UUID: [{"code": code, "total": 1}]}) for code in (1, 2)]
    assert Outcomes([BEFORE, *references]).find_difference(see("a", actual)) == difference


@pytest.mark.parametrize(
    ("alone", "in_other_order", "is_masked"),
    [(None, see("b a", 2, old=6), True), (4, see("b a", 2, old=6), False), (None, see("b a", 2, old=5), False), (None, see("b", 1), False)],
)
def test_a_field_that_only_a_second_step_sets_varies_if_the_orders_differ(alone, in_other_order, is_masked):
    outcomes = Outcomes([see("a", 1, old=alone), see("a", 1, old=alone), see("a b", 2, old=5), in_other_order])
    assert outcomes.find_difference(see("a b", 2, old=7)) == ("" if is_masked else "old is 7, but 5 after a, then b without a fault")


IN_TURN = [BEFORE, see("a", 1), see("b", 1), see("a b", 2), see("b a", 2)]
ONLY_ONE = [*IN_TURN[:3], see("a b:409", 1), see("b a:409", 1)]


@pytest.mark.parametrize(
    ("references", "trial", "difference"),
    [
        (IN_TURN, see("a:500", 0), ""),
        (IN_TURN, see("a:500", 1), ""),
        (IN_TURN, see("a:500", 2), "n is 2, but 1 after a without a fault"),
        (IN_TURN, see("a", 0), "n is 0, but 1 after a without a fault"),
        (IN_TURN, see("a:409", 1), "n is 1, but 0 before any request without a fault"),
        (IN_TURN, see("a b", 1), "n is 1, but 2 after a, then b without a fault"),
        (ONLY_ONE, see("b a", 1), "a and b succeeded, which they never all did without a fault"),
        ([see("a:500", 1)], see("a", 1), ""),
        ([see("a:500", 1)], see("a:409", 1), ""),
        ([see("", 0, m=0), see("a", 1, m=1)], see("a:500", 0, m=5), "m is 5, but 0 before any request without a fault"),
        ([see("a", 0, o=0, p=0)], see("a", 1, o=1, p=1), "n is 1, but 0 after a without a fault; o is 1, but 0 after a without a fault"),
    ],
)
def test_a_fault_free_trial_explains_one_in_which_the_same_steps_succeeded(references, trial, difference):
    assert Outcomes(references).find_difference(trial) == difference


@pytest.mark.parametrize(
    ("references", "trial", "expected"),
    [
        (IN_TURN, see("b a", 1), True),
        (IN_TURN[:-1], see("b a", 1), False),
        (IN_TURN, make_trial("a"), False),
        ([see("a", 1)], see("a", 1), False),
    ],
)
def test_see_steps_are_compared_only_after_every_order(references, trial, expected):
    assert Outcomes(references).can_compare(trial) is expected


def list_broken(references, trial, **fields):
    return make_judge(*references, **fields).list_broken(trial, trial.deadline)


@pytest.mark.parametrize(
    ("references", "trial", "kind"),
    [
        (IN_TURN, see("a", 0, "duplicate"), "missing-effect"),
        (IN_TURN, see("a:409", 1, "duplicate"), "refused-write"),
        (IN_TURN, see("a:500", 2, "duplicate"), "half-done"),
        (IN_TURN, see("a:202", 2, "duplicate"), "half-done"),
        (IN_TURN, see("a b", 1, "race"), "race"),
        (ONLY_ONE, see("a b", 5, "race"), "race"),
    ],
)
def test_a_difference_in_see_steps_is_classified_by_the_outcome(references, trial, kind):
    difference = Difference(kind, ("see",), [], decided_by="see")
    assert list_broken(references, trial) == [Broken(f"{kind}: see", kind, Outcomes(references).find_difference(trial), difference)]


@pytest.mark.parametrize(
    ("usual", "changes", "answer", "rule"),
    [
        ([add("t")], [], "a", "missing-effect: t"),
        ([add("logs")], [], "a", "missing-effect: see"),
        ([], [add("logs")], "a:500", "bookkeeping: logs"),
        ([send("mail")], [add("jobs")], "a", "pending: jobs, mail"),
    ],
)
def test_the_rows_describe_a_trial_unless_its_see_steps_say_more(usual, changes, answer, rule):
    references = [BEFORE, make_trial("a", *usual, seen={"n": 1})]
    trial = make_trial(answer, *changes, fault="duplicate", seen={"n": 2})
    assert [broken.rule for broken in list_broken(references, trial)] == [rule]


def test_an_unusual_success_may_have_had_no_effect():
    assert list_broken(IN_TURN, see("a:202", 0, "duplicate")) == []


def test_two_successes_that_end_as_one_are_only_a_warning():
    assert [broken.rule for broken in list_broken(ONLY_ONE, see("a b", 1, "race"))] == ["status: answers"]


TOO_FAR = "n is 2, but 1 after a without a fault"
ALL_OR_NOTHING = Broken("a request that is hit by a fault ends as if it ran once or not at all", "all_or_nothing", TOO_FAR)


@pytest.mark.parametrize(
    ("fields", "broken"),
    [
        ({"rules": {"once": "all_or_nothing", "in turn": "serial"}}, Broken("once", "all_or_nothing", TOO_FAR)),
        ({"rules": {"in turn": "serial"}}, ALL_OR_NOTHING),
        ({"has_effects": False}, ALL_OR_NOTHING),
    ],
)
def test_with_rules_or_without_effects_the_see_steps_break_a_built_in_check(fields, broken):
    assert list_broken(IN_TURN, see("a", 2, "duplicate"), **fields) == [broken]


def test_a_broken_rule_hides_the_warnings_that_would_repeat_it():
    trial = make_trial("a", add("t"), fault="duplicate", seen={"n": 2}, broken={"paid": "paid = 0"})
    assert list_broken(IN_TURN, trial, rules={"paid": "paid"}) == [Broken("paid", "", "paid = 0")]


def test_the_given_observation_is_judged_and_a_trial_without_steps_never_is():
    judge = make_judge(*IN_TURN)
    assert judge.list_broken(see("a", 2, "duplicate"), Observation(20, {"n": 1})) == []
    assert judge.list_broken(BEFORE, Observation(1, broken={"paid": "paid = 0"})) == []


DEBIT = update("t", n=-1)


@pytest.mark.parametrize(
    ("references", "trial", "fields", "values", "repeats"),
    [
        (run_alone(DEBIT), make_trial("a", fault="duplicate"), {}, "t.n: unchanged, but -1 without a fault", 3),
        (run_alone(DEBIT), make_trial("a", fault="duplicate"), {"rules": {"r": "r"}}, "t.n: unchanged, but -1 without a fault", 1),
        (run_alone(DEBIT), make_trial("a:409", DEBIT, fault="duplicate"), {}, "t.n: -1, but unchanged is expected of a refusal", 3),
        (run_alone(send("x")), make_trial("a", fault="duplicate"), {}, "x to mock: not sent, but sent once without a fault", 1),
        (run_alone(add("logs")), make_trial("a", fault="duplicate"), {}, "logs: no row added, but +1 row without a fault", 1),
        (
            run_alone(update("t", a=1, b=1, c=1)),
            make_trial("a", fault="duplicate"),
            {},
            "t.a: unchanged, but +1 without a fault; t.b: unchanged, but +1 without a fault",
            3,
        ),
        (run_in_turn([DEBIT], [DEBIT], 409), make_trial("a b", DEBIT, fault="race"), {}, "b: 200, but 409 in turn; t.n: -1, as in turn", 1),
        (
            run_in_turn([add("t")], [add("t")] * 2, 409),
            make_trial("a b:409", add("t"), add("t")),
            {"routes": ROUTES},
            "t: +2 rows, but +1 row is expected of a refusal",
            1,
        ),
    ],
)
def test_a_difference_has_two_values_and_needs_three_repeats_if_it_may_be_chance(references, trial, fields, values, repeats):
    [broken] = list_broken(references, trial, **fields)
    assert (broken.values, broken.repeats) == (values, repeats)


def test_a_recorded_warning_has_no_symptoms_in_its_name():
    [broken] = list_broken(run_alone(add("logs")), make_trial("a", fault="duplicate"), routes=ROUTES)
    assert broken.rule == "bookkeeping: logs"


def make_message(link, name, *meanings, on="request", is_effect=True, **fields):
    return Message(Point(*link.split(), name, on), 0, traits=["effect"] if is_effect else [], meanings=list(meanings), **fields)


def fail(message, fault):
    return replace(message, fault=fault)


def trace(*messages, answers="a", **fields):
    timed = [replace(message, at_s=position) for position, message in enumerate(messages)]
    return make_trial(answers, fault="duplicate", messages=timed, **fields)


STORE = make_message("api db", "COMMIT", "commit", writes=["orders"])
NOTE = make_message("api db", "INSERT notes", "write", writes=["notes"])
PUBLISH = make_message("api redis", "LPUSH", "publish")
TAKE = make_message("worker redis", "BRPOP", "take", on="answer")
ACK = make_message("worker redis", "LREM", "acknowledge")
CHARGE = make_message("worker pay", "POST", "write")
JOB = [STORE, PUBLISH, TAKE, ACK, CHARGE]
GIVEN_UP = "the job that worker had taken was not delivered again, and "


@pytest.mark.parametrize(
    ("fields", "count"),
    [
        ({}, 1),
        ({"traits": []}, 0),
        *(({"fault": fault}, 0) for fault in ("lost-request", "crash-before")),
        *(({"fault": fault}, 1) for fault in ("lost-answer", "crash-after")),
        ({"fault": "duplicate"}, 2),
        ({"fault": "duplicate", "traits": ["effect", "acknowledges"]}, 0),
        ({"traits": ["effect", "acknowledges"]}, 1),
        *(({"answer": answer}, 0) for answer in ("error 40001", "rolled back", "409", "503 busy")),
        *(({"answer": answer}, 1) for answer in ("201", "4000 rows", "no error")),
    ],
)
def test_how_often_an_effect_was_delivered(fields, count):
    assert count_deliveries(replace(STORE, **fields)) == count


@pytest.mark.parametrize(
    ("messages", "pattern"),
    [
        (JOB, ("", "")),
        ([fail(STORE, "lost-answer"), *JOB[1:]], ("", "")),
        ([STORE, fail(PUBLISH, "lost-answer"), *JOB[1:], CHARGE], ("retry-without-key", "api sent LPUSH to redis again")),
        ([STORE, fail(PUBLISH, "lost-answer"), *JOB[1:]], ("retry-without-key", "api sent LPUSH to redis again")),
        ([STORE, fail(PUBLISH, "lost-answer"), *JOB[2:]], ("", "")),
        ([*JOB[:3], fail(ACK, "lost-answer"), ACK, CHARGE], ("", "")),
        ([*JOB[:3], fail(ACK, "crash-before"), CHARGE, TAKE, CHARGE], ("retry-without-key", "worker sent POST to pay again")),
        ([*JOB[:4], fail(CHARGE, "crash-before")], ("early-acknowledgement", f"{GIVEN_UP}POST was not sent again")),
        ([*JOB[:4], fail(CHARGE, "lost-request")], ("early-acknowledgement", f"{GIVEN_UP}POST was not sent again")),
        ([*JOB[:4], fail(CHARGE, "lost-request"), STORE], ("retry-without-key", "api sent COMMIT to db again")),
        ([*JOB[:3], fail(CHARGE, "lost-request"), ACK], ("", "POST was not sent again")),
        ([*JOB[:2], fail(TAKE, "crash-after")], ("early-acknowledgement", f"{GIVEN_UP}POST never reached pay")),
        ([*JOB[:2], fail(TAKE, "lost-answer")], ("lost-job", f"{GIVEN_UP}POST never reached pay")),
        ([*JOB[:3], fail(CHARGE, "crash-after")], ("early-acknowledgement", f"{GIVEN_UP}LREM never reached redis")),
        ([*JOB[:4], fail(CHARGE, "crash-after")], ("", "")),
        ([*JOB[:2], fail(ACK, "crash-before")], ("", "LREM was not sent again")),
        ([fail(STORE, "lost-request")], ("", "COMMIT was not sent again")),
    ],
)
def test_the_pattern_of_a_fault(messages, pattern):
    assert recognize_pattern(trace(*messages), JOB) == pattern


def test_a_trial_without_an_injection_has_no_pattern():
    assert recognize_pattern(trace(fail(STORE, "crash-after"), injections=[]), JOB) == ("", "")


@pytest.mark.parametrize(
    ("messages", "answers", "pattern"),
    [
        ([STORE, fail(PUBLISH, "duplicate")], "a", ("retry-without-key", "redis got LPUSH twice")),
        ([fail(STORE, "crash-after")], "a", ("dual-write", "it took effect, but LPUSH never reached redis")),
        ([STORE, fail(PUBLISH, "lost-request")], "a", ("dual-write", "COMMIT had taken effect on db, but LPUSH was not sent again")),
        ([STORE, fail(PUBLISH, "lost-request")], "a:409", ("dual-write", "COMMIT had taken effect on db, but the request was refused")),
    ],
)
def test_the_pattern_of_a_request_that_writes_to_two_servers(messages, answers, pattern):
    assert recognize_pattern(trace(*messages, answers=answers), [STORE, PUBLISH]) == pattern


def test_two_writes_to_one_server_are_no_dual_write():
    assert recognize_pattern(trace(fail(STORE, "crash-after")), [STORE, NOTE]) == ("", "INSERT notes never reached db")


def test_the_number_of_a_point_does_not_matter():
    again = replace(STORE, point=Point("api", "db", "COMMIT", occurrence=2))
    assert recognize_pattern(trace(fail(STORE, "lost-answer"), again), [STORE]) == ("retry-without-key", "api sent COMMIT to db again")


@pytest.mark.parametrize(
    ("stored", "answers", "is_named"),
    [
        (STORE, "a:409", True),
        (STORE, "a:500", False),
        (STORE, "a:409 b:409", False),
        (replace(STORE, writes=["*", "audit_logs"]), "a:409", False),
        (replace(STORE, answer="rolled back"), "a:409", False),
        (replace(STORE, meanings=["set"]), "a:409", False),
    ],
)
def test_a_refusal_is_blamed_only_for_data_of_the_application_that_it_stored(stored, answers, is_named):
    consequence = "COMMIT had taken effect on db, but the request was refused" if is_named else ""
    assert recognize_pattern(trace(fail(stored, "lost-answer"), answers=answers), []) == ("", consequence)


@pytest.mark.parametrize(
    ("points", "pattern"), [({}, "dual-write"), ({"a": [STORE.point]}, ""), ({"a": [STORE.point, PUBLISH.point]}, "dual-write")]
)
def test_only_a_message_that_a_step_causes_every_time_can_be_missing(points, pattern):
    numbered = {step: [replace(point, occurrence=2) for point in listed] for step, listed in points.items()}
    others = [make_trial("a"), make_trial("a b", messages=[NOTE]), trace(NOTE)]
    published = replace(PUBLISH, point=replace(PUBLISH.point, occurrence=3))
    judge = make_judge(make_trial("a", messages=[STORE, published]), *others, points=numbered)
    assert judge.recognize(trace(fail(STORE, "crash-after"))).name == pattern
    assert judge.recognize(trace(fail(STORE, "crash-after"), answers="b")) == ("", "")


READ = make_message("api db", "SELECT orders", "read", is_effect=False, reads=["orders"])
HELD = fail(STORE, "race")
FILL = make_message("api redis", "SET", "set", fault="race")
INVALIDATE = make_message("api redis", "DEL", "invalidate")


@pytest.mark.parametrize(
    ("messages", "is_found"),
    [
        ([READ, HELD, STORE], True),
        ([READ, HELD, NOTE], False),
        ([replace(READ, reads=[]), HELD, NOTE], True),
        ([READ, HELD, replace(NOTE, writes=[])], True),
        ([READ, HELD, replace(NOTE, writes=[], traits=[])], True),
        ([READ, HELD, READ], False),
        ([READ, HELD], False),
        ([READ, STORE, HELD], False),
        ([HELD, READ, STORE], False),
        ([NOTE, HELD, STORE], False),
        ([READ, HELD, PUBLISH], False),
        ([make_message("worker db", "SELECT", "read"), HELD, STORE], False),
        ([make_message("api redis", "GET", "read"), HELD, STORE], False),
        ([make_message("api db", "SELECT orders FOR UPDATE", "read"), HELD, STORE], False),
        ([READ, make_message("api db", "SELECT orders FOR UPDATE", "read", is_effect=False, fault="race"), STORE], True),
        ([make_message("api db", "UPDATE RETURNING", "read", "write", fault="race"), STORE], False),
    ],
)
def test_in_an_earlier_release_a_read_was_stale_if_its_table_was_written_during_the_hold(messages, is_found):
    assert recognize_pattern(trace(*messages), []) == ("read-modify-write" if is_found else "", "")


@pytest.mark.parametrize(
    ("name", "stale", "is_found"),
    [
        ("SELECT orders", None, False),
        ("SELECT orders", Staleness(3), True),
        ("SELECT x", Staleness(3), False),
        ("SELECT x", Staleness(3, True), True),
    ],
)
def test_a_marked_stale_read_must_be_the_held_one_or_its_copy(name, stale, is_found):
    other = make_message("api db", name, "read", is_effect=False, stale=stale)
    trial = trace(READ, HELD, other, STORE, injections=[replace(inject("race"), released_s=5)])
    assert recognize_pattern(trial, []) == ("read-modify-write" if is_found else "", "")


@pytest.mark.parametrize(
    ("messages", "is_found"),
    [
        ([READ, FILL, INVALIDATE], True),
        ([READ, replace(FILL, meanings=["set", "invalidate", "read"]), PUBLISH, INVALIDATE], True),
        ([READ, replace(FILL, meanings=["set", "publish"]), INVALIDATE], False),
        ([READ, fail(INVALIDATE, "race"), INVALIDATE], False),
        ([READ, FILL, PUBLISH], False),
        ([FILL, INVALIDATE], False),
        ([make_message("api redis", "GET", "read"), FILL, INVALIDATE], False),
    ],
)
def test_a_cache_that_is_filled_from_another_server_after_its_invalidation(messages, is_found):
    pattern = recognize_pattern(trace(*messages), [])
    assert (pattern == ("cache-aside-race", "api filled the cache after another request's DEL")) == is_found
