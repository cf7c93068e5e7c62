"""What the fault-free trials mask, which of them explain a trial, and on which ground a difference counts."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict.facts import DISTINCT, collect_facts
from splitbrain.harness.apps.verdict.weights import Probed
from splitbrain.harness.store.trials import Observation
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
    unlink,
    update,
    use,
    write,
)

ROW = add("t")
TABLE = {("db", "t")}
QUERIED, DISPLAYED = Probed(queried=TABLE), Probed(displayed=TABLE)


def list_values(facts):
    return {f"{place.table}.{place.column}".rstrip("."): [value for _, value in entries] for place, entries in facts.items()}


def mask(first, second, changes, **fields):
    """Return what is compared of some changes, after two equal trials have had the `first` and the `second` ones."""
    baseline = make_judge(make_trial(""), make_trial("a", *first), make_trial("a", *second), **fields).baseline
    return list_values(baseline.mask(collect_facts(changes)))


def make_rows(*values):
    return [add("t", c=value) for value in values]


@pytest.mark.parametrize(
    ("first", "second", "fields", "must_differ"),
    [
        ([1], [2], {}, True),
        (["#9"], ["#10"], {}, True),
        ([2], [1], {}, False),
        ([1], [2], {"routes": ROUTES}, False),
        ([1, 2], [2, 3], {}, False),
        ([1, 1], [2, 2], {}, True),
        ([1, 3], [2, 2], {}, False),
        (["x"], ["y"], {}, False),
        ([1], ["y"], {}, False),
        ("wx", "yz", {"routes": ROUTES}, True),
        ("wx", "xz", {}, False),
        (["<time 1>", "x"], "yz", {}, False),
    ],
)
def test_varying_values_are_counted_and_must_differ_if_they_always_do(first, second, fields, must_differ):
    distinct = {f"t.{DISTINCT}c": ["*", "*"]} if must_differ else {}
    assert mask(make_rows(*first), make_rows(*second), make_rows(7, 7, 8), **fields) == {"t": ["*"] * 3, "t.c": ["*"] * 3, **distinct}


SHARED, JOB = unlink(update("t", n=1)), make_temporary(send("job"))
CALL = unlink(send("call", delivery_id="1"))


@pytest.mark.parametrize(
    ("first", "second", "changes", "fields", "compared"),
    [
        ([update("t", n=1)], [update("t", n=2)], [update("t", n=5)], {}, {"t.n": ["*"]}),
        ([], [], [update("t", n=5)], {"varying": ["t.n"]}, {"t.n": ["*"]}),
        ([ROW], [ROW, ROW], [add("t", c=1), add("u")], {}, {"u": ["*"]}),
        (make_rows(1), [ROW], make_rows(1), {}, {"t": ["*"]}),
        ([ROW], make_rows(1), make_rows(1), {}, {"t": ["*"]}),
        ([ROW], [replace(ROW, row="other")], [ROW], {}, {}),
        ([ROW], [ROW, ROW, update("u", n=1)], [update("u", n=1)], {}, {}),
        ([], [], [add("t", c=1, d=2)], {"ignore": ["t.c"]}, {"t": ["*"], "t.d": [2]}),
        ([], [], [update("t", c="moved by 1 s")], {}, {"t.c": ["moved by 1 s"]}),
        ([], [], [update("t", c="moved by 1 s")], {"varying": ["t.c"]}, {}),
        ([], [], [JOB, JOB], {}, {"job": ["*"]}),
        ([], [], [SHARED], {}, {}),
        ([SHARED], [SHARED], [SHARED], {}, {"t.n": [1]}),
        ([SHARED], [SHARED], [SHARED], {"background": [SHARED]}, {}),
        ([unlink(add("t", c=1))], [unlink(add("t", c=1))], [unlink(add("t", c=1))], {"background": [unlink(ROW)]}, {}),
        ([unlink(ROW)], [unlink(ROW)], [unlink(add("t", c=1))], {}, {"t": ["*"]}),
        ([CALL], [CALL], [CALL, CALL], {}, {"call": ["*"], "call.repeated with the same id": ["*"]}),
        ([], [], [CALL], {}, {}),
    ],
)
def test_what_is_compared(first, second, changes, fields, compared):
    assert mask(first, second, changes, **fields) == compared


@pytest.mark.parametrize("references", [[make_trial("a", SHARED)], [make_trial("", SHARED), *run_alone(SHARED)[1:]]])
def test_a_shared_change_that_occurred_once_or_in_an_idle_trial_is_not_compared(references):
    assert make_judge(*references).baseline.mask(collect_facts([SHARED])) == {}


@pytest.mark.parametrize("other", [make_trial("a:429"), make_trial("b"), make_trial("a", fault="duplicate")])
def test_only_equal_fault_free_trials_show_what_varies(other):
    assert make_judge(make_trial("a", ROW), other).list_tables() == {"t"}


def test_a_reference_needs_observed_changes_but_no_deadline():
    quiet = make_trial("a", deadline=None, quiet=Observation(1, changes=[ROW]))
    references = make_judge(quiet, make_trial("b", deadline=None), make_trial("c", deadline=Observation(1))).baseline.references
    assert [(each.trial.steps, each.observation) for each in references] == [(["a"], quiet.quiet)]


@pytest.mark.parametrize(
    ("orders", "steps", "texts", "expected"),
    [
        (["a"], "a", {}, True),
        (["b", "a b"], "a", {}, False),
        (["a b", "a b"], "a b", {}, False),
        (["a b", "b a"], "a b", {}, True),
        (["a b c"], "a b c", {}, False),
        (["a b c d"], "a b c d", {}, True),
        (["a"], "a b c d", {}, False),
        (["a b c d"], "a b c d", {"d": "PUT /other"}, False),
    ],
)
def test_every_order_must_have_run_unless_more_than_three_requests_are_equal(orders, steps, texts, expected):
    assert make_judge(*map(make_trial, orders)).baseline.can_compare(make_trial(steps, texts=texts)) is expected


def test_an_effect_is_what_a_step_changes_alone_and_idleness_does_not():
    judge = make_judge(make_trial("", add("idle")), make_trial("a", add("idle"), ROW), make_trial("a b", add("later")))
    assert judge.list_tables() == {"t"}


@pytest.mark.parametrize(
    ("first", "second", "fields", "unstable", "masked"),
    [
        (make_rows(1), make_rows(1, 1), {}, ["t"], []),
        (make_rows(1), [ROW], {}, ["t.c"], []),
        (make_rows(1), make_rows(2), {}, [], ["t.c"]),
        ([update("t", n=1)], [update("t", n=2)], {}, ["t.n"], []),
        ([update("t", c="x")], [update("t", c="y")], {}, [], ["t.c"]),
        ([unlink(ROW)], [unlink(ROW)] * 2, {}, ["t"], []),
        ([unlink(ROW)], [], {}, [], []),
        ([ROW], [], {"ignore": ["t"]}, [], []),
        ([make_temporary(ROW)], [], {"data": ["t"]}, [], []),
        ([make_temporary(add("t", c="x"))], [make_temporary(add("t", c="y"))], {"data": ["t"]}, [], []),
        ([add("logs", c="x")], [add("logs", c="y"), add("stats")], {}, [], []),
        ([add("t", c="x"), add("u", c="x")], [add("t", c="y"), add("u", c="x"), add("u", c="x")], {}, ["u"], ["t.c"]),
    ],
)
def test_what_varies_is_listed_as_unstable_or_as_masked(first, second, fields, unstable, masked):
    judge = make_judge(make_trial(""), make_trial("a", *first), make_trial("a", *second), **fields)
    assert (judge.list_unstable(), judge.list_masked()) == (unstable, masked)


@pytest.mark.parametrize(
    ("change", "message", "is_idle", "unstable"),
    [
        (unlink(update("T", n=1)), write("t"), True, ["T.n"]),
        (unlink(update("T", n=1)), write("t"), False, []),
        (unlink(update("T", n=1)), write("other"), True, []),
        (unlink(update("T", n=1)), replace(write("t"), traits=["background"]), True, []),
        (update("T", n=1), write("t"), True, []),
    ],
)
def test_a_row_that_both_requests_and_background_work_change_is_unstable(change, message, is_idle, unstable):
    background = [unlink(update("t", other=1)), *([change] if is_idle else [])]
    assert make_judge(*run_alone(change, messages=[message]), background=background).list_unstable() == unstable


def test_a_table_is_listed_as_a_guess_only_if_nothing_in_it_counts():
    changes = [add("logs"), add("stats"), update("stats", c=1), add("sessions"), update("t", views=1), make_temporary(add("keys"))]
    judge = make_judge(*run_alone(*changes), uses=[use("stats", selected=["c"])], data=["sessions"])
    assert (judge.list_guessed(), judge.list_tables()) == (["logs"], {"stats", "sessions"})


def find_place(changes, column):
    return next(place for place in collect_facts(changes) if place.column == column)


@pytest.mark.parametrize(
    ("alone", "both", "expected"),
    [
        ([update("t", c=-1)], [update("t", c=-2)], True),
        ([update("t", c=0.5)], [update("t", c=0.5)] * 2, True),
        ([update("t", c=1)], [update("t", c=1)], False),
        ([], [update("t", c=2)], False),
        (make_rows(1), make_rows(2), True),
        (make_rows(1), make_rows(1, 1), False),
    ],
)
def test_an_amount_moves_further_after_two_steps_and_is_then_no_state(alone, both, expected):
    judge, place = make_judge(*run_in_turn(alone, both), uses=[use("t", filtered=["c"])]), find_place(both, "c")
    assert (judge.baseline.accumulates(place), judge.weights.may_be_state(place)) == (expected, not expected)


@pytest.mark.parametrize(
    ("column", "fields", "expected"),
    [
        ("c", {}, False),
        ("status", {}, True),
        ("status", {"data": ["t"]}, False),
        ("status", {"uses": [use("t", selected=["status"])]}, False),
        ("c", {"uses": [use("t", filtered=["c"])], "data": ["t"]}, False),
        ("c", {"uses": [use("t", filtered=["c"], computed=["c"])]}, False),
    ],
)
def test_a_number_may_be_a_state_by_its_use_or_its_unread_name(column, fields, expected):
    assert make_judge(**fields).weights.may_be_state(find_place([update("t", **{column: 1})], column)) is expected


def name_ground(usual, actual, column, probed=None, is_race=False, data=(), **uses):
    """Return the ground for a difference in a column of the changed table, or in its rows for "", and whether it counts."""
    place = find_place([*usual, *actual], column)
    weights = make_judge(*run_alone(*usual), uses=[use(place.table, **uses)], data=list(data)).weights
    ground = weights.weigh(place, collect_facts(actual), collect_facts(usual), is_race, probed or Probed())
    assert ground.counts is (ground.name in ("declared", "shown", "queried", "read", "rows"))
    return ground.name


@pytest.mark.parametrize(
    ("usual", "actual", "fields", "ground"),
    [
        ([ROW], [], {}, "rows"),
        ([make_temporary(ROW)], [], {"data": ["t"]}, "declared"),
        ([make_temporary(ROW)], [], {"probed": Probed(True)}, "expires"),
        ([JOB], [], {"probed": Probed(True)}, "repeatable"),
        ([add("logs")], [], {"probed": Probed(True)}, "shown"),
        ([add("logs")], [], {}, "name"),
        ([replace(ROW, is_history=True)], [], {}, "name"),
        ([], [ROW], {"probed": DISPLAYED, "is_cache": True}, "cached"),
        ([], [ROW], {"probed": QUERIED, "is_cache": True}, "rows"),
        ([ROW], [], {"probed": DISPLAYED, "holds_keys": True}, "cached"),
        ([], [ROW], {"probed": DISPLAYED, "holds_keys": True}, "rows"),
        ([remove("t")], [], {"probed": DISPLAYED, "holds_keys": True}, "rows"),
        ([ROW], [], {"probed": DISPLAYED}, "rows"),
        ([ROW], [], {"is_searched": True}, "queried"),
        ([ROW], [], {"is_displayed": True}, "read"),
        ([ROW], [], {"is_displayed": True, "filtered": ["id"]}, "rows"),
        ([ROW], [], {"is_displayed": True, "filtered": ["id"], "holds_keys": True}, "read"),
        ([remove("t")], [], {"is_race": True, "is_fetched_whole": True}, "rows"),
    ],
)
def test_the_ground_for_a_row_that_is_there_or_not(usual, actual, fields, ground):
    assert name_ground(usual, actual, "", **fields) == ground


LOST = {"is_race": True, "is_fetched_whole": True}


@pytest.mark.parametrize(
    ("change", "usual", "actual", "fields", "ground"),
    [
        (update, 1, 2, {"filtered": ["c"]}, "queried"),
        (update, 1, 2, {"is_searched": True, "filtered": ["other"]}, "rows"),
        (update, 1, 2, {"selected": ["c"]}, "read"),
        (update, 1, 2, {"holds_keys": True, "is_displayed": True}, "read"),
        (update, 1, 2, {"is_displayed": True}, "rows"),
        (update, 2, 1, {"probed": DISPLAYED, "is_cache": True}, "rows"),
        (update, 1, 2, {"swapped": ["c"]}, "version"),
        (update, 2, 3, {"swapped": ["c"]}, "rows"),
        (add, 1, 2, {"swapped": ["c"]}, "version"),
        (add, None, 1, {"swapped": ["c"]}, "version"),
        (add, 1, None, {"swapped": ["c"]}, "version"),
        (add, "x", "y", {"swapped": ["c"]}, "rows"),
        (update, 1, 2, {"probed": QUERIED}, "never-read"),
        (add, 0, 1, {"probed": QUERIED}, "never-read"),
        (update, None, "x", {"probed": QUERIED}, "never-read"),
        (update, "x", "y", {"probed": QUERIED}, "rows"),
        (update, -2, -1, {"probed": QUERIED}, "rows"),
        (update, 2, 1, {"probed": QUERIED}, "rows"),
        (update, 1, None, {"probed": QUERIED}, "rows"),
        (update, 1, 2, {"probed": QUERIED, "is_fetched_whole": True}, "rows"),
        (update, 1, 2, {"probed": QUERIED, "computed": ["c"]}, "rows"),
        (update, 1, 2, {"probed": QUERIED, "selected": ["c"]}, "read"),
        (update, 2, 3, {"probed": QUERIED, "swapped": ["c"]}, "rows"),
        (add, 1, 2, {"probed": DISPLAYED}, "not-displayed"),
        (update, None, 1, {"probed": DISPLAYED}, "not-displayed"),
        (update, 1, 2, {"probed": DISPLAYED}, "rows"),
        (add, 2, 1, {"probed": DISPLAYED}, "rows"),
        (update, 1, None, LOST, "read"),
        (update, 1, -1, LOST, "read"),
        (update, 1, 2, LOST, "rows"),
        (update, "x", "y", LOST, "rows"),
        (update, None, 1, LOST, "rows"),
        (update, 2, 1, {"is_race": True}, "rows"),
        (update, 2, 1, {"is_fetched_whole": True}, "rows"),
        (add, 2, 1, LOST, "read"),
        (add, 2, None, LOST, "rows"),
        (add, 1, 2, LOST, "rows"),
        (add, "x", "y", LOST, "rows"),
    ],
)
def test_the_ground_for_another_value(change, usual, actual, fields, ground):
    """None stands for a column that was not written."""
    changes = [[change("t", other="x", **({} if value is None else {"c": value}))] for value in (usual, actual)]
    assert name_ground(*changes, "c", **fields) == ground


def test_a_version_guards_a_column_of_its_own_table():
    assert name_ground([update("t", c=1), update("u", n=1)], [update("t", c=2)], "c", swapped=["c"]) == "rows"


@pytest.mark.parametrize(
    ("usual", "actual", "fields", "ground"),
    [
        ([], [add("logs", c=1)], {}, "name"),
        ([add("logs", c=1)], [], {}, "name"),
        ([add("logs", c=1)], [add("logs", c=2)], {}, "queried"),
        ([], [add("logs", c=1)], {"data": ["logs.c"]}, "declared"),
        ([], [remove("logs", c=1)], {}, "queried"),
        ([], [add("t", c=1)], {}, "queried"),
        ([], [add("t", c=1)], {"probed": DISPLAYED, "is_cache": True}, "cached"),
        ([add("t", c=1)], [add("t", c=1)] * 2, {"probed": DISPLAYED, "holds_keys": True}, "queried"),
    ],
)
def test_the_columns_of_a_row_that_is_there_or_not_weigh_no_more_than_it(usual, actual, fields, ground):
    assert name_ground(usual, actual, "c", filtered=["c"], **fields) == ground


def test_an_effect_is_weighed_as_if_a_race_had_lost_it():
    change = update("t", views=1)
    weights = make_judge(*run_alone(change), uses=[use("t", is_fetched_whole=True)]).weights
    assert weights.weigh_effect(find_place([change], "views")).name == "read"


@pytest.mark.parametrize(
    ("change", "fields", "expected"),
    [
        (add("t", c=1), {"uses": [use("t", is_polled=True)]}, True),
        (add("t", c=1), {"uses": [use("t", is_polled=True)], "data": ["t"]}, False),
        (add("jobs", c=1), {}, True),
        (add("jobs", c=1), {"uses": [use("jobs", is_searched=True)]}, False),
        (add("jobs", c=1), {"uses": [use("jobs", selected=["c"])]}, True),
        (add("jobs", c=1, title="x"), {}, False),
        (update("jobs", c=1), {"uses": [use("jobs", is_polled=True)]}, True),
        (update("jobs", c=1), {"uses": [use("jobs", is_polled=True, selected=["c"])]}, False),
        (update("jobs", c="x"), {"uses": [use("jobs", is_polled=True, selected=["c"])]}, True),
        (remove("jobs", c=1), {"uses": [use("jobs", is_polled=True, selected=["c"])]}, True),
    ],
)
def test_a_queue_is_polled_or_named_so_and_holds_no_amount_that_is_read(change, fields, expected):
    comparison = compare(run_alone(change, add("posts", title="x")), make_trial("a", fault="duplicate"), **fields)
    assert comparison.is_in_queue(find_place([change], "c")) is expected


def list_orders(references):
    return list(dict.fromkeys(" ".join(reference.trial.steps) for reference in references))


@pytest.mark.parametrize(
    ("answers", "second", "fitting"),
    [
        ("a b", 200, ["a b", "b a"]),
        ("a b", 409, []),
        ("a b", 201, []),
        ("a b:201", 201, ["a b"]),
        ("a b:403", 409, ["a", "a b"]),
        ("a b:409", 200, ["a"]),
        ("a:409 b", 200, ["b"]),
        ("a:500 b", 409, ["b", "b a"]),
        ("a:500 b:202", 200, ["", "a", "b", "a b", "b a"]),
        ("a:500", 200, ["", "a"]),
    ],
)
def test_a_reference_fits_if_the_answers_allow_it(answers, second, fitting):
    assert list_orders(compare(run_in_turn([ROW], [ROW], second), make_trial(answers, fault="race")).fitting) == fitting


@pytest.mark.parametrize(
    ("alone", "fault", "may_be_unsent"),
    [
        (make_trial("b:403", ROW), "race", False),
        (make_trial("b:403", ROW), "duplicate", True),
        (make_trial("b:403"), "race", True),
        (make_trial("b:409", ROW), "race", True),
        (make_trial(""), "race", True),
    ],
)
def test_a_refusal_in_a_race_counts_as_sent_if_it_writes_when_refused_alone(alone, fault, may_be_unsent):
    comparison = compare([make_trial("a"), alone, make_trial("a b:403")], make_trial("a b:403", fault=fault))
    assert list_orders(comparison.fitting) == (["a", "a b"] if may_be_unsent else ["a b"])


@pytest.mark.parametrize(
    ("changes", "nearest", "closest", "whole"),
    [
        ([ROW], "a", ["a"], "a b"),
        ([ROW, add("logs")], "a b", ["a b"], "a b"),
        ([ROW, add("stats")], "a b", ["a"], "a b"),
        ([add("u")], "b a", ["b a"], "b a"),
        ([ROW, add("u")], "a b", ["a", "b a"], "a b"),
        ([ROW, make_temporary(add("keys"))], "a", ["a"], "a b"),
    ],
)
def test_the_nearest_reference_differs_least_and_ran_most_steps(changes, nearest, closest, whole):
    references = [make_trial("a", ROW), make_trial("a b", ROW, add("logs")), make_trial("b a", add("u"))]
    comparison = compare(references, make_trial("a b:500", *changes, fault="race"))
    assert (list_orders([comparison.nearest]), list_orders(comparison.closest)) == ([nearest], closest)
    assert list_orders([comparison.whole]) == [whole]


@pytest.mark.parametrize(("data", "different"), [([], []), (["t"], ["t"])])
def test_a_key_that_expires_differs_only_if_it_is_declared(data, different):
    comparison = compare(run_alone(make_temporary(ROW)), make_trial("a", fault="duplicate"), data=data)
    assert list(map(str, comparison.list_different(comparison.whole.facts))) == different


def refer(change, key):
    """Return a change whose column `c` holds the key of a new row."""
    return replace(change("t", c=key, other=5), without_ids={"c": "<id>"})


def add_keys(*keys):
    return [replace(add("k"), key=key) for key in keys]


@pytest.mark.parametrize(
    ("usual", "actual", "keys", "fault", "counted"),
    [
        ([refer(add, 1)], [refer(add, 2)], "12", "duplicate", ["c"]),
        ([refer(add, 1)], [refer(add, 2)], "12", "race", []),
        ([refer(add, 1)], [refer(add, 3)], "13", "duplicate", []),
        ([refer(update, 2)], [refer(update, 1)], "12", "race", ["c"]),
        ([refer(update, 2)], [refer(update, 3)], "13", "race", []),
        ([refer(add, 1), refer(add, 2)], [refer(add, 1), refer(add, 1)], "12", "race", [DISTINCT + "c"]),
        ([add("t", c=7, other=5)], [refer(add, 2)], "12", "race", ["c"]),
        ([refer(add, 1)], [add("t", c=7, other=5)], "12", "race", ["c"]),
    ],
)
def test_a_value_that_holds_a_new_key_is_masked_only_if_keys_may_have_moved(usual, actual, keys, fault, counted):
    comparison = compare(run_alone(*add_keys("1", "2"), *usual), make_trial("a", *add_keys(*keys), *actual, fault=fault))
    assert [place.column for place in comparison.counted] == counted


def test_only_complete_orders_say_whether_a_value_is_a_key():
    references = run_in_turn([add("t", c=7, other=5)], [*add_keys("1", "2"), refer(add, 1)])
    comparison = compare(references, make_trial("a b", *add_keys("1", "2"), refer(add, 2), fault="race"))
    assert list_values(comparison.facts) == {"k": ["*", "*"], "t": ["*"], "t.c": ["<id>"], "t.other": [5], f"t.{DISTINCT}c": ["*"]}


@pytest.mark.parametrize(("fields", "values"), [({"varying": ["t.c"]}, {"t.c": ["*"]}), ({"ignore": ["t.c"]}, {})])
def test_a_key_in_a_masked_or_ignored_column_stays_so(fields, values):
    changes = [*add_keys("1", "2"), refer(add, 1)]
    comparison = compare(run_alone(*changes), make_trial("a", *changes, fault="race"), **fields)
    assert list_values(comparison.facts) == {"k": ["*", "*"], "t": ["*"], "t.other": [5], **values}
