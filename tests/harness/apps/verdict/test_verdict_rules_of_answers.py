"""The rules for a trial whose data is that of a fault-free one, and how its answers and probes are compared."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.rules import decide
from splitbrain.harness.apps.verdict.shown import Ids, Mismatch, Variation, list_comparable, relate_ids
from splitbrain.harness.apps.verdict.weights import Probed
from splitbrain.harness.store.trials import Part
from tests.harness.apps.verdict.written_trials import (
    ROUTES,
    add,
    compare,
    describe,
    hit,
    make_judge,
    make_temporary,
    make_trial,
    name_rule,
    race,
    remove,
    run_alone,
    run_in_turn,
    send,
    show,
    update,
)

ORDER = add("orders")
DEBIT = update("wallets", n=-1)
SAME_STATE = ("same-state", "status")
USED = update("codes", c="used")
JOB = make_temporary(send("job"))


def test_a_success_that_changed_nothing_is_described_beside_the_complete_order():
    references = [make_trial(""), make_trial("a:409", ORDER)]
    references[1].requests[0].shape = "200"  # or the success would count as an unknown outcome
    assert describe(references, hit()) == ("empty-success", "missing-effect", [("orders", "+1 row", "no row added")], "less")


def test_a_refusal_with_all_the_data_of_a_success_is_a_refused_write():
    found = describe([make_trial("a", ORDER)], hit(ORDER, answer="a:409"))
    assert found == ("refusal", "refused-write", [("orders", "no row added", "+1 row")], "more")


def test_two_successes_that_moved_an_amount_once_have_lost_an_update():
    alone = [update("carts", c="paid"), DEBIT, add("logs")]
    rows = [("b", "409", "200"), ("wallets.n", "-1", "-1")]
    assert decide(compare(run_in_turn(alone, alone, second=409), race("a b", *alone))) == Difference(
        "race", ("carts", "wallets"), rows, "less", decided_by="lost-success"
    )


@pytest.mark.parametrize(
    ("alone", "fields", "rule"),
    [
        ([update("t", status=3)], {}, SAME_STATE),
        ([update("t", active=-1)], {}, SAME_STATE),
        ([update("t", active=2)], {}, ("lost-success", "race")),
        ([update("t", status=3)], {"data": ["t"]}, ("lost-success", "race")),
        ([update("t", status=3, n=1)], {}, ("lost-success", "race")),
        ([DEBIT, remove("orders")], {}, SAME_STATE),
        ([USED], {}, SAME_STATE),
    ],
)
def test_two_requests_may_report_the_same_state_or_deletion(alone, fields, rule):
    assert name_rule(run_in_turn(alone, alone, second=409), race("a b", *alone), **fields) == rule


@pytest.mark.parametrize(
    ("alone", "tables", "rows"),
    [([remove("x"), remove("y")], ("x", "y"), [("x", "-1 row", "-1 row")]), ([], ("answers",), [])],
)
def test_the_same_state_is_described_by_the_statuses_and_the_first_effect(alone, tables, rows):
    difference = decide(compare(run_in_turn(alone, alone, second=404), race("a b", *alone)))
    assert difference == Difference("status", tables, [("b", "404", "200"), *rows], decided_by="same-state")


def test_equal_statuses_are_told_apart_by_their_shapes():
    references = run_in_turn([USED], [USED])
    references[-2].requests[1].shape = references[-1].requests[1].shape = "200 {error}"
    rows = [("b", "200 {error}", "200"), ("codes.c", "= used", "= used")]
    assert describe(references, race("a b", USED)) == ("same-state", "status", rows, "")


@pytest.mark.parametrize(
    ("of_b", "rule"),
    [
        ([update("codes", c="other")], ("lost-success", "race")),
        ([USED, send()], SAME_STATE),
        ([USED, add("logs")], SAME_STATE),
    ],
)
def test_of_two_successes_with_different_values_one_is_lost(of_b, rule):
    references = [make_trial("a", USED), make_trial("b", *of_b), make_trial("a b:409", USED), make_trial("b a:409", *of_b)]
    assert name_rule(references, race("a b", USED)) == rule


@pytest.mark.parametrize(("alone", "rule"), [(DEBIT, SAME_STATE), (update("wallets", n=-2), ("lost-success", "race"))])
def test_nothing_is_lost_if_the_data_is_that_of_two_successes_in_turn(alone, rule):
    both = update("wallets", n=-2)
    assert name_rule(run_in_turn([alone], [both], second=201), race("a b", both)) == rule


DATA = show({}, has_body=True)


@pytest.mark.parametrize(
    ("fields", "second", "is_granted"),
    [
        ({"shown": {"a": DATA, "b": DATA}}, 409, True),
        ({"shown": {"a": DATA, "b": DATA}}, 201, False),
        ({"shown": {"a": DATA}}, 409, False),
        ({"shown": {"a": DATA, "b": show({})}}, 409, False),
        ({"shown": {"a": DATA, "b": replace(DATA, is_page=True)}}, 409, False),
        ({"shown": {"a": DATA, "b": DATA}, "texts": {"b": "as ann: PATCH /codes"}}, 409, False),
        ({"shown": {"a": DATA, "b": DATA}, "texts": {"b": "DELETE /codes"}}, 409, False),
    ],
)
def test_data_that_in_turn_only_one_request_gets_must_not_be_granted_twice(fields, second, is_granted):
    rule = name_rule(run_in_turn([USED], [USED], second), race("a b", USED, **fields))
    assert rule == (("granted-twice", "race") if is_granted else SAME_STATE)


@pytest.mark.parametrize(
    ("usual", "actual", "is_granted"),
    [
        ([add("sessions")], [add("sessions")] * 2, True),
        ([], [add("sessions")], False),
        ([add("sessions")] * 2, [add("sessions")], False),
        ([remove("sessions")], [remove("sessions")] * 2, False),
        ([add("sessions", c="x"), add("sessions")], [add("sessions", c="x")] * 2, False),
    ],
)
def test_a_row_that_in_turn_only_one_request_gets_must_not_be_granted_twice(usual, actual, is_granted):
    rule = name_rule(run_in_turn([USED, *usual], [USED, *usual], second=409), race("a b", USED, *actual))
    assert rule == (("granted-twice", "race") if is_granted else SAME_STATE)


FRESH, STALE = [show({"n": "1"})], [show({"n": "0"})]


@pytest.mark.parametrize(
    ("trial", "kind"),
    [
        (hit(ORDER, probes=STALE), "missing-effect"),
        (race("a", ORDER, probes=STALE), "race"),
        (hit(ORDER, answer="a:500", probes=STALE), "half-done"),
        (hit(answer="a:409", probes=STALE), "other-data"),
    ],
)
def test_a_probe_with_another_answer_is_wrong_unless_nothing_was_promised(trial, kind):
    references = [make_trial("", probes=FRESH), make_trial("a", ORDER, probes=FRESH)]
    rows = [("n in the answer to GET /cart", "1", "0")]
    assert decide(compare(references, trial, later=references)) == Difference(
        kind, ("later answers",), rows, is_narrow=True, decided_by="later-answer", rests_on="later answers"
    )


def test_at_most_eight_mismatches_are_shown_with_the_ends_of_their_paths():
    def probe(text):
        return [show({f"html > body > ul > li{n}": text for n in range(9)})]

    references = run_alone(probes=probe("x"))
    rows = decide(compare(references, hit(probes=probe("y")), later=references)).rows
    assert rows == [(f"body > ul > li{n} in the answer to GET /cart", "x", "y") for n in range(8)]


PROBED = make_trial("a", ORDER, probes=FRESH)


@pytest.mark.parametrize(
    ("earlier", "probes", "later", "wanted"),
    [
        ([make_trial("a", ORDER)], STALE, [], ("a",)),
        ([make_trial("a", ORDER)], [], [], None),
        ([PROBED], FRESH, [], None),
        ([PROBED], STALE, [], ("a",)),
        ([PROBED, PROBED], STALE, [], ("a",)),
        ([], STALE, [PROBED], ("a",)),
        ([PROBED], STALE, [PROBED], None),
        ([PROBED], [show({"n": "0"}, number=2)], [], None),
    ],
)
def test_a_mismatch_counts_only_after_its_order_has_run_twice_and_once_since(earlier, probes, later, wanted):
    judge = make_judge(make_trial(""), *earlier, hit(ORDER, probes=probes), *later)
    trial = judge.trials[len(earlier) + 1]
    assert judge.find_wanted_order(trial, trial.deadline) == wanted
    assert bool(judge.list_broken(trial, trial.deadline)) == bool(earlier and later)


@pytest.mark.parametrize(("probes", "wanted"), [(None, ("a", "b")), (FRESH, ("b", "a"))])
def test_each_order_with_the_same_rows_must_be_probed_and_the_longest_first(probes, wanted):
    references = [make_trial("a", USED), make_trial("a b:409", USED, probes=probes), make_trial("b a", USED)]
    comparison = compare(references, race("a b:500", USED, probes=STALE))
    assert (comparison.wanted, comparison.later_mismatches, comparison.probed) == ([wanted], [], Probed())


@pytest.mark.parametrize(("key", "pages"), [("1", {("db", "p")}), ("2", set())])
def test_probes_vouch_for_the_tables_that_they_query(key, pages):
    probes = [
        show({}, 1, tables=[("db", "r")], is_read=True),
        show({}, 2, tables=[("db", "w")]),
        show({}, 3, tables=[("db", "p")], is_page=True, is_read=True),
    ]
    trial = hit(replace(ORDER, key=key), probes=[*probes, show({}, 4, tables=[("db", "never compared")])])
    comparison = compare(run_alone(replace(ORDER, key="1"), probes=probes), trial)
    assert comparison.probed == Probed(False, {("db", "r"), ("db", "w"), *pages}, {("db", "r"), *pages})


def race_answers(actual, first, second, answers="a b", is_repeated=True, **fields):
    """Compare a race in which `a` and `b` get the `actual` parts. In turn, the earlier one gets `first`, and the later one `second`."""

    def answer(parts):
        return show(parts, digest=str(parts), **fields)

    orders = [make_trial(f"{one} {other}", shown={one: answer(first), other: answer(second)}) for one, other in ("ab", "ba")]
    trial = race(answers, shown=dict(zip("ab", map(answer, actual))))
    return compare([make_trial(""), *orders], trial, later=orders if is_repeated else [])


ONE, TWO, MIXED, NEVER = {"n": "1", "m": "1"}, {"n": "2", "m": "2"}, {"n": "1", "m": "2"}, {"n": "3", "m": "2"}


@pytest.mark.parametrize(
    ("actual", "fields", "rule", "kind", "row"),
    [
        ((ONE, NEVER), {}, "impossible-answer", "race", ("2", "3")),
        ((ONE, NEVER), {"is_read": True, "is_page": True}, "impossible-answer", "race", ("2", "3")),
        ((ONE, NEVER), {"is_page": True}, "mixed-answers", "status", ("2", "3")),
        ((ONE, MIXED), {}, "mixed-answers", "status", ("2", "1")),
        ((ONE, MIXED), {"is_read": True, "is_page": True}, "mixed-answers", "status", ("2", "1")),
        (({"n": "2", "m": "1"}, TWO), {"is_read": True}, "impossible-answer", "race", ("1", "2")),
    ],
)
def test_an_answer_that_fits_no_order(actual, fields, rule, kind, row):
    rows = [("n in the answer to GET /cart", *row)]
    assert decide(race_answers(actual, ONE, TWO, **fields)) == Difference(
        kind, ("answers",), rows, is_narrow=True, decided_by=rule, rests_on="answers"
    )


@pytest.mark.parametrize(
    ("fields", "rule", "kind"),
    [({}, "same-answer", "race"), ({"is_read": True}, "mixed-answers", "status"), ({"is_page": True}, "mixed-answers", "status")],
)
def test_only_writes_of_data_must_not_get_the_very_same_answer(fields, rule, kind):
    difference = decide(race_answers(({"n": "1"}, {"n": "1"}), {"n": "1"}, {"n": "2"}, **fields))
    assert (difference.decided_by, difference.kind, difference.tables) == (rule, kind, ("answers",))
    assert difference.rows == [("n in the answer to GET /cart", "2", "1")]


@pytest.mark.parametrize(
    "comparison",
    [race_answers((TWO, ONE), ONE, TWO), race_answers((ONE, ONE), ONE, ONE), race_answers((NEVER, NEVER), ONE, TWO, "a b:500")],
)
def test_answers_of_some_order_or_beside_an_unknown_outcome_are_right(comparison):
    assert (decide(comparison), comparison.wanted) == (None, [])


def test_other_answers_count_only_after_the_nearest_order_has_run_again():
    comparison = race_answers((NEVER, ONE), ONE, TWO, is_repeated=False)
    assert (decide(comparison), comparison.wanted) == (None, [("b", "a")])


def test_answers_are_compared_only_in_a_race():
    references = run_alone(shown={"a": show(ONE)})
    assert decide(compare(references, hit(shown={"a": show(TWO)}), later=references)) is None


@pytest.mark.parametrize(
    ("answer", "is_read", "is_compared"),
    [(200, False, True), (202, False, False), (202, True, True), (404, True, True), (404, False, False), (403, True, False)],
)
def test_an_answer_promises_something_if_it_is_a_success_or_what_a_read_found(answer, is_read, is_compared):
    trial = race(f"a b:{answer}", shown={"b": show({}, is_read=is_read)})
    compared = compare(run_in_turn([], []), trial).list_compared_answers()
    assert compared == ([(trial.requests[1], trial.requests[1].shown)] if is_compared else [])


def test_a_read_that_found_nothing_is_compared_with_the_nearest_order_in_which_it_ran():
    def run(steps, parts):
        return make_trial(steps, ORDER, shown={"a": DATA, "b": show(parts, is_read=True)})

    references = [run("a", {}), run("a b", ONE), run("b a", TWO)]
    trial = race("a b:404", ORDER, shown={"a": DATA, "b": show(NEVER, is_read=True)})
    assert compare(references, trial, later=references).answer_mismatches == [Mismatch("GET /cart", "n", "2", "3")]


@pytest.mark.parametrize(
    ("second", "trial", "routes", "usual"),
    [
        (409, race("a b:500", ORDER), ROUTES, "200 or 409"),
        (500, race("a b:500", ORDER), ROUTES, ""),
        (409, race("a b:timeout", ORDER), ROUTES, ""),
        (409, race("a b:500", ORDER), [], ""),
        (409, hit(ORDER, answer="a:500"), ROUTES, ""),
    ],
)
def test_a_server_error_that_only_a_recorded_race_causes_is_a_warning(second, trial, routes, usual):
    difference = Difference("server-error", ("answers",), [("POST /pay", usual, "500")], decided_by="server-error")
    assert decide(compare(run_in_turn([ORDER], [ORDER], second), trial, routes=routes)) == (difference if usual else None)


MAIL = send("mail", delivery_id="m1")
LOG = ("logs", "no row added", "+1 row")


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ([MAIL, add("logs")], ("unsent-job", "other-data", [("job to mock", "sent once", "not sent"), LOG])),
        ([JOB, MAIL, MAIL, add("logs")], ("same-id", "redelivery", [("mail to mock repeated with the same id", "never", "once")])),
        ([JOB, JOB, MAIL, add("logs")], ("minor", "bookkeeping", [LOG])),
    ],
)
def test_jobs_redeliveries_and_bookkeeping_are_warnings(changes, expected):
    found = describe(run_alone(JOB, MAIL), hit(*changes))
    assert (*found[:2], found[2]) == expected


def test_a_redelivery_that_did_not_occur_is_minor():
    assert name_rule(run_alone(MAIL, MAIL), hit(MAIL)) == ("minor", "bookkeeping")


def learn(*answers, steps=("a", "a")):
    trials = [make_trial(step, probes=[show(parts)]) for step, parts in zip(steps, answers)]
    return Variation([(trial, trial.deadline) for trial in trials])


@pytest.mark.parametrize(
    ("variation", "actual", "mismatches"),
    [
        (learn(), {"n": "1"}, []),
        (learn(), {"n": "2", "m": "3"}, [("m", "nothing", "3"), ("n", "1", "2")]),
        (learn(), {}, [("n", "1", "nothing")]),
        (learn({"n": "1"}, {"n": "1"}), {"n": "2"}, [("n", "1", "2")]),
        (learn({"n": "1"}, {"n": "5"}), {"n": "2", "m": "3"}, [("m", "nothing", "3")]),
        (learn({"n": "1"}, {"n": "5"}, steps="ab"), {"n": "2"}, [("n", "1", "2")]),
        (learn({"n": "1"}, {"n": "5"}), {"n": Part(2, "2, 3")}, [("n", "1", "2, 3")]),
        (learn({"n": "1"}, {"n": "5"}), {}, [("n", "1", "nothing")]),
        (learn({"n": "1"}, {"n": Part(2, "1, 5")}), {"n": Part(3, "1, 2, 3")}, []),
        (learn({"n": "1"}, {"n": "1", "x": "1"}), {"n": "2", "m": "3"}, [("n", "1", "2")]),
        (learn({"n": "1"}, {}), {"n": Part(2, "1, 2")}, []),
        (learn({}, {"n": "1"}), {"n": Part(2, "1, 2")}, []),
    ],
)
def test_a_part_that_varies_without_a_fault_is_only_counted(variation, actual, mismatches):
    assert variation.list_mismatches(show(actual), show({"n": "1"}), Ids.SAME) == [Mismatch("GET /cart", *each) for each in mismatches]


def test_the_answers_of_steps_vary_by_step():
    trials = [make_trial("a b", shown={"a": show({"n": "1", "m": m}), "b": show({"n": "2", "m": m})}) for m in "12"]
    variation = Variation([(trial, trial.deadline) for trial in trials])
    assert variation.list_mismatches(show(TWO), show(ONE), Ids.SAME) == [Mismatch("GET /cart", "n", "1", "2")]


@pytest.mark.parametrize(
    ("fields", "ids", "hidden", "differs"),
    [
        ({}, Ids.SAME, "id", False),
        ({}, Ids.SAME, "other", True),
        ({"is_read": True}, Ids.SAME, "id", True),
        ({"is_read": True}, Ids.SWAPPED, "id", True),
        ({"is_read": True}, Ids.SKIPPED, "id", False),
        ({"is_read": True}, Ids.SKIPPED, "other", True),
        ({"is_read": True, "is_page": True}, Ids.SAME, "id", True),
        ({"is_read": True, "is_page": True}, Ids.SWAPPED, "id", False),
        ({"is_read": True, "is_page": True}, Ids.SWAPPED, "other", True),
        ({"is_read": True, "is_page": True}, Ids.SKIPPED, "other", False),
    ],
)
def test_ids_are_hidden_only_where_they_may_have_moved(fields, ids, hidden, differs):
    actual, usual = show({"n": Part(1, "2", hidden)}, **fields), show({"n": Part(1, "1", "id")})
    expected = [Mismatch("GET /cart", "n", "1", "2")] if differs else []
    assert learn().list_mismatches(actual, usual, ids) == learn().list_impossible(actual, [usual], ids) == expected


@pytest.mark.parametrize(
    ("keys", "usual", "is_race", "ids"),
    [
        ("12", "12", False, Ids.SAME),
        ("12", "12", True, Ids.SWAPPED),
        ("1", "1", True, Ids.SAME),
        ("1", "12", False, Ids.SAME),
        ("12", "1", False, Ids.SAME),
        ("13", "12", True, Ids.SKIPPED),
        ([""], "1", False, Ids.SAME),
    ],
)
def test_how_the_keys_of_new_rows_relate(keys, usual, is_race, ids):
    def list_rows(keys):
        return [replace(add("other"), key="9"), *(replace(ORDER, key=key) for key in keys)]

    assert relate_ids(list_rows(keys), list_rows(usual), is_race) is ids


@pytest.mark.parametrize(("ids", "numbers"), [(Ids.SAME, [1, 2, 3, 4]), (Ids.SWAPPED, [2]), (Ids.SKIPPED, [2])])
def test_a_probe_that_names_a_moved_id_is_not_compared_nor_is_any_after_such_a_write(ids, numbers):
    probes = [show({}, 1, names_new_id=True, is_read=True), show({}, 2), show({}, 3, names_new_id=True), show({}, 4)]
    assert [probe.number for probe in list_comparable(probes, ids)] == numbers


@pytest.mark.parametrize(
    ("trial", "are_cheap", "is_needed"),
    [
        (hit(ORDER), True, True),
        (hit(ORDER), False, False),
        (hit(ORDER, answer="a:500"), True, False),
        (hit(ORDER, add("logs")), False, True),
        (hit(ORDER, make_temporary(add("keys"))), False, True),
        (hit(ORDER, ORDER), True, False),
        (hit(ORDER, answer="a:409"), True, False),
        (make_trial("a", ORDER), True, False),
    ],
)
def test_probes_are_sent_only_if_they_could_show_something(trial, are_cheap, is_needed):
    assert make_judge(*run_alone(ORDER)).needs_probes(trial, trial.deadline, Probed(), are_cheap) is is_needed


@pytest.mark.parametrize(("change", "is_needed"), [(make_temporary(add("t", c="x")), True), (add("t", c="x"), False)])
def test_a_varying_key_that_expires_needs_probes(change, is_needed):
    trial = hit(change)
    assert make_judge(*run_alone(change), varying=["t.c"]).needs_probes(trial, trial.deadline, Probed(), False) is is_needed


def test_probes_are_sent_if_their_silence_would_excuse_a_difference():
    judge, trial = make_judge(*run_alone(ORDER)), hit(add("orders", c=1))
    assert judge.needs_probes(trial, trial.deadline, Probed(queried={("db", "orders")}), False)
    assert not judge.needs_probes(trial, trial.deadline, Probed(), False)


def test_a_judge_asks_for_the_order_that_the_answers_of_a_race_need():
    orders = [make_trial(steps, shown={"a": show(ONE), "b": DATA}) for steps in ("a b", "b a")]
    judge = make_judge(*orders, race("a b", shown={"a": show(TWO), "b": DATA}))
    assert [judge.find_wanted_order(trial, trial.deadline) for trial in judge.trials] == [None, None, ("a", "b")]
