"""How changes become facts, how a difference in them is shown and named, and what is guessed from a name."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict import roles
from splitbrain.harness.apps.verdict.describing import describe_rows, remove_implied, select_named
from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.facts import DISTINCT, REPEATED, Place, collect_facts, format_both, format_fact, is_moved_time, measure
from splitbrain.harness.apps.verdict.replayed import add_symptoms, explain_uncompared, remove_symptom
from splitbrain.harness.store.trials import Change
from tests.harness.apps.verdict.written_trials import (
    ROUTES,
    add,
    compare,
    make_judge,
    make_temporary,
    make_trial,
    remove,
    run_alone,
    run_in_turn,
    send,
    show,
    unlink,
    update,
    use,
)

ADDED, REMOVED, SENT = Place("db", "t", "add"), Place("db", "t", "remove"), Place("mock", "mail", "send")
SET, UPDATED = Place("db", "t", "add", "c"), Place("db", "t", "update", "c")
STAND_IN = 10**20 + 2 * 10**12


def make_entries(*values):
    return [("", value) for value in values]


def test_facts_have_the_rows_and_sorted_values_of_each_place():
    changes = [
        Change("db", "t", "add", {"c": "y"}),
        Change("db", "t", "add", {"c": "x"}, is_history=True),
        Change("db", "t", "add", {"c": 1}),
        Change("db", "t", "update", {"c": 2}, "wallet", is_linked=True),
        Change("db", "t", "remove", row="cart", is_temporary=True),
    ]
    assert collect_facts(changes) == {
        ADDED: make_entries("*", "*"),
        SET: make_entries("y", 1),
        ADDED._replace(is_history=True): make_entries("*"),
        SET._replace(is_history=True): make_entries("x"),
        UPDATED._replace(is_linked=True): [("wallet", 2)],
        REMOVED._replace(is_temporary=True): [("cart", "*")],
    }


def test_only_a_message_with_the_name_and_id_of_an_earlier_one_is_a_repeat():
    mails = [Change("mock", "mail", "send", delivery_id=key) for key in ("1", "2", "1", "", "")]
    facts = collect_facts([Change("mock", "call", "send", delivery_id="1"), *mails])
    assert {str(place): len(entries) for place, entries in facts.items()} == {
        "call to mock": 1,
        "mail to mock": 4,
        "mail to mock repeated with the same id": 1,
    }


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [("orders", True), ("ORD*", True), ("orders.total", True), ("*.TOTAL", True), ("total", False), ("order", False)],
)
@pytest.mark.parametrize("column", ["Total", DISTINCT + "Total"])
def test_a_pattern_covers_a_table_or_one_of_its_columns(column, pattern, matches):
    assert Place("db", "Orders", "add", column).matches(["other", pattern]) is matches


@pytest.mark.parametrize(
    ("place", "size"),
    [(ADDED, 3), (SENT, 3), (SENT._replace(column=REPEATED), 3), (UPDATED, 5), (SET, 0), (REMOVED._replace(column="c"), 0)],
)
def test_rows_and_messages_are_counted_and_the_changes_of_a_number_are_summed(place, size):
    assert measure(place, make_entries(2, -3, "x")) == size


@pytest.mark.parametrize(("values", "expected"), [([], False), (["moved by 1 s"], True), (["moved by 1 s", "x"], False), ([1], False)])
def test_a_fact_is_a_moved_time_only_if_all_its_values_are(values, expected):
    assert is_moved_time(make_entries(*values)) is expected


@pytest.mark.parametrize(
    ("place", "values", "text"),
    [
        (SENT._replace(column=REPEATED), "", "never"),
        (SENT._replace(column=REPEATED), "**", "twice"),
        (SENT, "", "not sent"),
        (SENT, "*", "sent once"),
        (SENT, "**", "sent 2 times"),
        (ADDED, "", "no row added"),
        (ADDED, "**", "+2 rows"),
        (REMOVED, "", "no row removed"),
        (REMOVED, "*", "-1 row"),
        (UPDATED, "", "unchanged"),
        (SET, "", "not set"),
        (UPDATED, "*", "changed"),
        (SET, "*", "set"),
        (SET._replace(column=DISTINCT + "c"), "**", "2 different values"),
        (UPDATED, [2, -0.5, "paid", "moved by 3 s"], "in 4 rows: +2, -0.5, paid, moved by 3 s"),
        (SET, [1, 2, 3, 4, 5], "in 5 rows: 1, 2, 3, 4, …"),
        (SET, ["*", 2], "in 2 rows: some value, 2"),
        (SET, ["x" * 58], "= " + "x" * 58),
        (SET, ["x" * 59], "= " + "x" * 57 + "…"),
        (SET, [STAND_IN, -STAND_IN], "in 2 rows: <number 2>, -<number 2>"),
        (UPDATED, [STAND_IN], "+<number 2>"),
        (SET, [10**20, 1e21], f"in 2 rows: {10**20}, 1e+21"),
    ],
)
def test_how_a_fact_is_shown(place, values, text):
    assert format_fact(place, make_entries(*values)) == text


def test_rows_are_named_only_if_a_fact_has_several():
    assert format_fact(UPDATED, [("ann", 1), ("ann", 2)]) == "in 2 rows: +1, +2"
    assert format_fact(UPDATED, [("", 1), ("ann", 2)]) == "in 2 rows: +1, +2 (ann)"


@pytest.mark.parametrize(
    ("one", "other", "texts"),
    [
        ("abcde", "abcx", ("in 5 rows: d, e, …", "in 4 rows: x, …")),
        ("abcx", "abcde", ("in 4 rows: x, …", "in 5 rows: d, e, …")),
        ("abcd", "abcx", ("in 4 rows: a, b, c, d", "in 4 rows: a, b, c, x")),
        ("abcde", "x", ("in 5 rows: a, b, c, d, …", "= x")),
        ("abcde", "a", ("in 5 rows: a, b, c, d, …", "= a")),
        ("a", "abcde", ("= a", "in 5 rows: a, b, c, d, …")),
    ],
)
def test_of_long_lists_only_the_values_that_differ_are_shown(one, other, texts):
    assert format_both(SET, make_entries(*one), make_entries(*other)) == texts


@pytest.mark.parametrize(("place", "texts"), [(ADDED, ("+5 rows", "+2 rows")), (SENT._replace(column=REPEATED), ("5 times", "twice"))])
def test_long_lists_of_rows_and_messages_are_counted_whole(place, texts):
    assert format_both(place, make_entries(*"abcde"), make_entries(*"ax")) == texts


@pytest.mark.parametrize(
    ("name", "is_covered"),
    [
        ("race: orders (other total), score:<data1>", True),
        ("race: orders, score:*, stock", True),
        ("race: orders (other total)", False),
        ("race: orders (other state), score:*", False),
        ("race: orders, score:<data2>", False),
        ("double-effect: orders, score:*", False),
    ],
)
def test_an_accepted_name_covers_a_difference_in_its_tables(name, is_covered):
    assert Difference("race", ("orders (other total)", "score:<data1>"), []).is_covered_by(name) is is_covered


@pytest.mark.parametrize(
    ("tables", "name"),
    [
        (("u (other c)", "t (other c)", "t (other d)"), "race: u (other c), t (other c), t (other d)"),
        (("u (other c)", "t (other c)", "t (other d)", "v (more rows)"), "race: t, u, v (more rows)"),
        (("z:<data1>", "z:<data2>", "a:<masked 3fa2c1>"), "race: a:*, z:*"),
    ],
)
def test_a_name_has_no_pseudonyms_and_no_columns_if_it_would_be_long(tables, name):
    assert Difference("race", tables, []).name == name


def test_the_number_of_different_values_is_shown_under_its_column():
    assert str(SET._replace(column=DISTINCT + "c")) == "t.c"


def test_the_columns_and_references_of_a_row_that_differs_are_implied():
    ids, codes = Place("db", "u", "add", DISTINCT + "t_ID"), Place("db", "u", "add", DISTINCT + "code")
    reference = Place("db", "u", "add", "t_id")
    assert remove_implied([SET, ADDED, UPDATED, ids, codes, reference]) == [ADDED, UPDATED, codes, reference]
    assert remove_implied([SET, ids]) == [SET, ids]


@pytest.mark.parametrize(
    ("actual", "usual", "is_named"),
    [("#1", "#2", False), ("<time 1>", "moved by 1 s", False), ("x", "#2", True), ("#1", "x", True), (1, 2, True)],
)
def test_dates_and_references_are_named_only_if_nothing_else_differs(actual, usual, is_named):
    log = Place("db", "logs", "add")
    facts, usual = {SET: make_entries(actual), ADDED: make_entries("*"), log: make_entries("*")}, {SET: make_entries(usual)}
    assert select_named([log, SET, ADDED], facts, usual) == ([SET, ADDED] if is_named else [ADDED])
    assert select_named([log], facts, usual) == [log]


def describe(usual, changes, **fields):
    comparison = compare(run_alone(*usual), make_trial("a", *changes, fault="lost-answer"), **fields)
    return describe_rows(comparison, "race", comparison.whole.facts)


def test_a_difference_shows_sizes_first_and_logs_last():
    usual = [update("logs", n=1), send(), remove("r"), add("s"), update("t", c="x"), update("u", n=1)]
    difference = describe(usual, [], data=["logs"])
    assert [row[0] for row in difference.rows] == ["u.n", "s", "r", "POST /charges to mock", "t.c", "logs.n"]
    assert (difference.tables, difference.grounds) == (("POST /charges", "r", "s", "t", "u"), ("rows", "declared"))


def test_a_difference_shows_eight_rows_at_most():
    assert [row[0] for row in describe([add(f"t{n}") for n in range(9)], []).rows] == [f"t{n}" for n in range(8)]


def test_a_difference_without_a_place_is_one_of_answers():
    assert describe([], []) == Difference("race", ("answers",), [], is_linked=False, is_narrow=True)


@pytest.mark.parametrize(
    ("usual", "changes", "amount", "is_linked", "is_narrow", "lacks_rows"),
    [
        ([add("t")], [], "less", True, True, True),
        ([unlink(add("t"))], [], "less", False, True, True),
        ([unlink(add("t")), add("u")], [], "less", True, False, True),
        ([add("t")] * 2, [add("t")], "less", True, True, False),
        ([send()], [], "less", True, False, False),
        ([update("t", n=1), update("u", n=1)], [], "less", True, True, False),
        ([update("t", n=1)], [update("t", n=-1)], "", True, True, False),
        ([], [remove("t")], "more", True, True, False),
    ],
)
def test_what_a_difference_says_about_its_extent(usual, changes, amount, is_linked, is_narrow, lacks_rows):
    found = describe(usual, changes)
    assert (found.amount, found.is_linked, found.is_narrow, found.lacks_rows) == (amount, is_linked, is_narrow, lacks_rows)


@pytest.mark.parametrize(
    ("usual", "changes", "tables", "amount"),
    [
        ([add("t", c=1)], [add("t", c=1)] * 2, ["t (more rows)"], "more"),
        ([add("t")] * 2, [add("t")], ["t (fewer rows)"], ""),
        ([remove("t")], [], ["t (fewer rows removed)"], ""),
        ([send("mail")], [send("mail")] * 2, ["mail (more sent)"], "more"),
        ([replace(remove("t"), row="x")], [replace(remove("t"), row="y")], ["t (other rows removed)"], ""),
        ([update("t", n=2)], [update("t", n=1)], ["t (n changed less)"], "less"),
        ([update("t", n=2), add("u")], [], ["t (n changed less)", "u (fewer rows)"], "less"),
        ([update("t", n=2, c="x")], [update("t", n=3, c="y")], ["t (n changed more)", "t (other c)"], "more"),
        ([add("t", c=2)], [add("t", c=1)], ["t (other c added)"], ""),
        ([update("t", n=2, c="#1")], [update("t", n=1)], ["t (n changed less)"], "less"),
        ([update("t", n=2, c="x")], [update("t", n=1, c="#1")], ["t (n changed less)", "t (other c)"], "less"),
    ],
)
def test_a_recorded_race_says_how_each_table_differs(usual, changes, tables, amount):
    trial = make_trial("a b", *changes, fault="race")
    [broken] = make_judge(*run_in_turn(usual, usual), routes=ROUTES).list_broken(trial, trial.deadline)
    assert (broken.difference.tables, broken.difference.amount) == (tuple(tables), amount)


@pytest.mark.parametrize(
    ("table", "rests_on", "named"),
    [
        ("answers", "answers", "answers"),
        ("later answers", "later answers", "later answers"),
        ("answers", "", "answers (other answers)"),
        ("t", "later answers", "t (other answers)"),
    ],
)
def test_a_race_with_the_usual_rows_differs_in_answers(table, rests_on, named):
    comparison = compare(run_in_turn([], []), make_trial("a b", fault="race"))
    difference = Difference("race", (table,), [], "less", rests_on=rests_on)
    assert add_symptoms(comparison, difference) == difference._replace(tables=(named,))


@pytest.mark.parametrize(("fault", "cause"), [("lost-request", "loss"), ("crash-after", "crash"), ("duplicate", "duplicate")])
def test_other_recorded_faults_say_which_one_hit_whom(fault, cause):
    difference = add_symptoms(compare(run_alone(), make_trial("a", fault=fault)), Difference("missing-effect", ("t", "u"), []))
    assert difference.tables == (f"t ({cause} at api)", f"u ({cause} at api)")


@pytest.mark.parametrize(("table", "bare"), [("t", "t"), ("t (more rows)", "t"), ("mail (welcome) (more sent)", "mail (welcome)")])
def test_only_the_last_parenthesis_is_a_symptom(table, bare):
    assert remove_symptom(table) == bare


NOTHING_COMPARED = (
    "none of its effects could be compared: all are ignored, follow the clock, expire unread, or are jobs without visible work"
)
KEY = make_temporary(add("keys"))


@pytest.mark.parametrize(
    ("references", "fields", "why"),
    [
        (run_alone(add("t")), {}, ""),
        (run_alone(shown={"a": show({}, is_read=True)}), {}, ""),
        (run_alone(shown={"a": show({})}), {}, NOTHING_COMPARED),
        (run_alone(make_temporary(send())), {}, NOTHING_COMPARED),
        (run_alone(KEY), {}, NOTHING_COMPARED),
        (run_alone(KEY), {"data": ["keys"]}, ""),
        (run_alone(KEY), {"uses": [use("keys", is_fetched_whole=True)]}, ""),
        (
            [make_trial("a", update("t", c="x"), add("u")), make_trial("a", update("t", c="y"))],
            {},
            "none of its effects could be compared: t.c, u differed between equal replays; "
            "the application may keep state in memory, which is not restored",
        ),
    ],
)
def test_why_none_of_the_effects_of_a_request_is_compared(references, fields, why):
    assert explain_uncompared(make_judge(*references, **fields).weights) == why


@pytest.mark.parametrize(
    ("word", "singular"),
    [("entries", "entry"), ("boxes", "box"), ("batches", "batch"), ("classes", "class"), ("logs", "log"), ("access", "access")],
)
def test_regular_plural_endings_are_removed(word, singular):
    assert roles.make_singular(word) == singular


@pytest.mark.parametrize(
    ("table", "columns", "expected"),
    [
        ("public.a.transaction", "id issued_at remote_addr user_id", True),
        ("transaction", "issued_at", True),
        ("transaction", "id user_id", False),
        ("transaction", "id issued_at amount", False),
        ("invoice", "id issued_at", False),
        ("item_version", "transaction_id operation_type", True),
        ("item_version", "id transaction_id operation_type", True),
        ("item_version", "id transaction_id", False),
        ("payment", "id transaction_id operation_type", False),
        ("t", "transaction_id end_transaction_id operation_type", True),
        ("t", "REV REVTYPE", True),
        ("t", "id rev", False),
        ("t", "history_id history_date history_type", True),
        ("t", "history_id m2m_history_id", True),
        ("t", "pgh_id pgh_label", True),
        *(("t", f"oldValue newValue {field}", True) for field in ("field", "field_name", "attribute", "column_name")),
        ("t", "old_value new_value", False),
        ("t", "old_value new_value field status", False),
    ],
)
def test_history_rows_are_known_by_their_columns(table, columns, expected):
    assert roles.is_history_row(table, tuple(columns.split())) is expected


@pytest.mark.parametrize(
    ("table", "is_side", "is_queue"),
    [
        ("AuditLogs", True, False),
        ("pagelogentry", True, False),
        ("reversion_versions", True, False),
        ("thumbnail_kvstore", True, False),
        ("package_version", False, False),
        ("blogentry", False, False),
        ("journal_entries", False, False),
        ("celery:tasks", False, True),
        ("retry", False, True),
        ("retry_schedule", False, False),
        ("queue_workers", False, False),
    ],
)
def test_which_tables_are_named_like_bookkeeping_or_queues(table, is_side, is_queue):
    assert (roles.is_side_table(table), roles.is_queue_table(table)) == (is_side, is_queue)


@pytest.mark.parametrize(
    ("column", "if_added", "if_updated"),
    [
        ("lastLogin", True, True),
        ("sign_in_count", True, True),
        ("last_synced", True, True),
        ("updated_at", True, True),
        ("lock_version", False, True),
        ("seq", False, True),
        ("locked_amount", False, False),
        ("total", False, False),
    ],
)
def test_which_columns_are_named_like_bookkeeping(column, if_added, if_updated):
    assert (roles.is_side_column(column, False), roles.is_side_column(column, True)) == (if_added, if_updated)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        ("POST /products/_search", True),
        ("POST /v1/metrics/*/ ", True),
        ("POST /shop.Cart/ListItems", True),
        ("POST /search/charges", False),
        ("POST /listX", True),
        ("POST /X/", False),
        ("POST /", False),
        ("search", False),
    ],
)
def test_a_call_only_asks_if_its_last_segment_begins_with_such_a_word(name, expected):
    assert roles.is_side_call(name) is expected


def test_a_count_of_different_values_is_not_shown_as_a_list_of_rows():
    place = SET._replace(column=DISTINCT + "c")
    one, other = ([(row, "*") for row in rows] for rows in ("abcde", "abcx"))
    assert format_both(place, one, other) == (format_fact(place, one), format_fact(place, other))
