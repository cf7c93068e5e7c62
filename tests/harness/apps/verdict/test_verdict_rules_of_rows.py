"""The rules of harness/apps/verdict/README.md for a trial whose data differs, each beside the nearest case that another rule decides."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict import signs
from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.facts import Place
from splitbrain.harness.apps.verdict.guesses import decide_with_guesses
from splitbrain.harness.apps.verdict.rules import decide
from tests.harness.apps.verdict.written_trials import (
    ROUTES,
    add,
    compare,
    describe,
    hit,
    make_temporary,
    make_trial,
    name_rule,
    race,
    remove,
    run_alone,
    run_in_turn,
    send,
    show,
    unlink,
    update,
    use,
    write,
)

ORDER = add("orders")
DEBIT = update("wallets", n=-1)
MISSING = ("lacking", "missing-effect")
DOUBLE = ("too-much", "double-effect")
ADDITION = ("nothing-lacking", "other-data")
RACE = ("no-serial-order", "race")
PENDING = ("still-queued", "pending")
POLLED = [use("work", is_polled=True)]


@pytest.mark.parametrize(
    ("table", "fields", "kind"),
    [
        ("orders", {}, "refused-write"),
        ("orders", {"uses": [use("orders", is_searched=True)]}, "refused-write"),
        ("orders", {"routes": ROUTES}, "refused-write"),
        ("orders", {"routes": ROUTES, "uses": [use("orders", is_searched=True)]}, "other-data"),
        ("orders", {"routes": ROUTES, "uses": [use("orders", is_searched=True, is_displayed=True)]}, "refused-write"),
        ("orders", {"routes": ROUTES, "uses": [use("orders", is_searched=True)], "data": ["orders"]}, "refused-write"),
        ("attempts", {"data": ["attempts"]}, "refused-write"),
    ],
)
def test_a_refusal_without_a_fault_must_not_write_what_a_success_does(table, fields, kind):
    references = run_in_turn([add(table)], [add(table)] * 2, second=409)
    assert describe(references, references[-1], **fields) == ("careless-refusal", kind, [(table, "+1 row", "+2 rows")], "more")


@pytest.mark.parametrize("left", [[], [add("attempts")], [add("notes")], [add("orders", state="refused")]])
def test_a_refusal_without_a_fault_may_leave_bookkeeping_or_a_record_of_itself(left):
    alone = [add("orders", state="paid"), add("attempts")]
    references = run_in_turn(alone, [*alone, *left], second=409)
    assert name_rule(references, references[-1]) is None


def test_a_name_that_excuses_a_careless_refusal_leaves_a_warning_with_its_guess():
    references = run_in_turn([add("attempts")], [add("attempts")] * 2, second=409)
    difference = decide_with_guesses(compare(references, references[-1]))
    assert (difference.kind, difference.tables, difference.guessed) == ("bookkeeping", ("attempts",), ("attempts",))


@pytest.mark.parametrize(
    ("usual", "actual", "is_moved"),
    [
        ("T-1", "T-2", True),
        (5, 6, True),
        (5, 38, True),
        (5, 39, False),
        (5, 4, False),
        (5, 10, False),  # an upsert that ran twice
        (5, 6.5, False),
        (5, "six", False),
        (99_999, 150_000, False),
        (100_000, 150_000, True),
    ],
)
def test_a_value_may_be_made_from_a_skipped_id(usual, actual, is_moved):
    found = describe(run_alone(add("orders", c=usual)), hit(add("orders", c=actual)), routes=ROUTES)
    assert (found[:2] == ("moved-ids", "other-data")) == is_moved
    assert found[2] == [("orders.c", f"= {usual}", f"= {actual}")]


@pytest.mark.parametrize(
    ("trial", "routes", "rule"),
    [
        (hit(add("orders", c="T-2")), ROUTES, "moved-ids"),
        (hit(add("orders", c="T-2")), [], "lacking"),
        (hit(add("orders", c="T-2"), answer="a:500"), ROUTES, "unknown-outcome"),
        (hit(add("orders", c="T-2"), DEBIT), ROUTES, "lacking"),
        (hit(add("orders", c="T-2"), messages=[write("orders")]), ROUTES, "lacking"),
        (hit(add("orders", c="T-2"), messages=[write("orders"), write("public.Orders")]), ROUTES, "moved-ids"),
        (hit(add("orders", c="T-2"), messages=[write("orders"), write("orders", answer="error")]), ROUTES, "lacking"),
    ],
)
def test_moved_ids_excuse_only_a_recorded_request_that_did_all_else_as_usual(trial, routes, rule):
    references = run_alone(add("orders", c="T-1"), messages=[write("orders"), write("orders"), write("carts")])
    assert name_rule(references, trial, routes=routes)[0] == rule


@pytest.mark.parametrize(
    ("keys", "values", "rule"),
    [("13", (1, 3), "moved-ids"), ("12", (1, 3), "no-serial-order"), (("", ""), (1, 3), "moved-ids"), ("13", (2, 2), "no-serial-order")],
)
def test_in_a_race_values_have_moved_only_if_a_key_was_skipped(keys, values, rule):
    def list_rows(keys, values):
        return [replace(add("orders", c=value), key=key) for key, value in zip(keys, values)]

    references = run_in_turn(list_rows("1", [1]), list_rows("12", [1, 2]))
    assert name_rule(references, race("a b", *list_rows(keys, values)), routes=ROUTES)[0] == rule


def test_an_oversold_item_is_described_by_its_orders():
    alone = [DEBIT, ORDER, send()]
    trial = race("a b", update("wallets", n=-2), ORDER, ORDER, send(), send())
    assert decide(compare(run_in_turn(alone, alone, second=409), trial)).excess == ("added 2 rows to orders", "add 1")


def test_the_whole_difference_of_an_excess():
    trial = hit(update("wallets", n=-2), add("notes"), send())
    assert decide(compare(run_alone(DEBIT, ORDER, send()), trial)) == Difference(
        "double-effect",
        ("notes", "orders", "wallets"),
        [("wallets.n", "-1", "-2"), ("notes", "no row added", "+1 row"), ("orders", "+1 row", "no row added")],
        amount="more",
        decided_by="too-much",
        grounds=("rows",),
    )


@pytest.mark.parametrize(
    ("usual", "changes", "fields", "rule"),
    [
        (ORDER, [ORDER] * 2, {}, DOUBLE),
        (remove("orders"), [remove("orders")] * 2, {}, DOUBLE),
        (update("t", n=0.5), [update("t", n=0.75)], {}, DOUBLE),
        (update("t", n=2), [update("t", n=1)], {}, MISSING),
        (update("t", n=2), [update("t", n=-2)], {}, MISSING),
        (update("t", status=1), [update("t", status=2)], {}, ("lacking", "double-effect")),
        (update("t", n=1), [update("t", n=2)], {"uses": [use("t", filtered=["n"])]}, ("lacking", "double-effect")),
        (add("t", n=0.5), [add("t", n=1)], {}, DOUBLE),
        (add("t", n=2), [add("t", n=5)], {}, MISSING),
        (add("t", n=-2), [add("t", n=-4)], {}, MISSING),
        (add("work"), [add("work")] * 2, {"uses": POLLED}, ADDITION),
        (ORDER, [ORDER, add("notes")], {}, ADDITION),
    ],
)
def test_more_than_in_any_order_is_too_much_unless_it_is_a_state_or_a_job(usual, changes, fields, rule):
    assert name_rule(run_alone(usual), hit(*changes), **fields) == rule


def test_a_state_that_moved_too_far_leads_its_difference():
    found = describe(run_alone(update("t", status=1), update("a", n=1)), hit(update("t", status=2)))
    assert found == ("lacking", "double-effect", [("t.status", "+1", "+2"), ("a.n", "+1", "unchanged")], "more")


@pytest.mark.parametrize(
    ("column", "usual", "values", "fields", "count"),
    [
        ("c", "paid", ["failed", "paid"], {}, 1),
        ("c", "paid", ["retrying", "declined", "other", "paid"], {}, 2),
        ("c", "paid", ["other", "paid"], {}, 0),
        ("c", "paid", ["paid", "paid"], {}, 0),
        ("c", "paid", ["failed", "paid"], {"data": ["t.c"]}, 0),
        ("status", 1, [2, 1], {}, 1),
        ("status", "paid", ["other", "paid"], {}, 0),
        ("c", 1, [2, 1], {}, 0),
        ("succeeded", "true", ["false", "true"], {}, 1),
        ("c", "paid", ["x", "y", "paid"], {"uses": [use("t", selected=["c"])]}, 2),
        ("c", "paid", ["paid", "failed"], {"uses": [use("t", selected=["c"])]}, 0),
        ("c", "paid", ["x", "y"], {"uses": [use("t", selected=["c"])]}, 0),
    ],
)
def test_which_added_rows_record_a_failed_attempt(column, usual, values, fields, count):
    trial = hit(add("other", c="paid"), *(add("t", **{column: value}) for value in values))
    comparison = compare(run_alone(add("t", **{column: usual}), add("other", c="paid")), trial, **fields)
    assert signs.count_failed_rows(comparison, Place("db", "t", "add", is_linked=True)) == count


@pytest.mark.parametrize(
    ("usual", "trial", "uses", "count"),
    [
        ([{"c": "x"}] * 2, race("a b:409", add("t", c="y")), [], 1),
        ([{"c": "x"}] * 2, hit(add("t", c="y")), [], 1),
        ([{"c": "x"}] * 2, race("a b", add("t", c="y")), [], 0),
        ([{"c": "x"}, {"c": "z"}], race("a b:409", add("t", c="y")), [], 0),
        ([{"c": 1}] * 2, race("a b:409", add("t", c=2)), [], 0),
        ([{"c": 1}] * 2, race("a b:409", add("t", c=2)), [use("t", filtered=["c"])], 1),
        ([{}] * 2, race("a b:409", add("t", c="*")), [use("t", filtered=["c"])], 1),
        ([{}] * 2, race("a b:409", add("t", c="*")), [], 0),
        ([{"c": "x"}] * 2, race("a b", add("t", c="y"), add("t", c="x")), [use("t", selected=["c"])], 0),
    ],
)
def test_a_row_that_differs_where_all_successes_agree_is_a_failed_attempt(usual, trial, uses, count):
    rows = [add("t", **values) for values in usual]
    comparison = compare(run_in_turn(rows[:1], rows), trial, uses=uses)
    assert signs.count_failed_rows(comparison, Place("db", "t", "add", is_linked=True)) == count


@pytest.mark.parametrize(("states", "rule"), [(["failed", "paid"], ADDITION), (["failed", "paid", "paid"], DOUBLE)])
def test_a_failed_attempt_excuses_only_its_own_row(states, rule):
    assert name_rule(run_alone(add("t", c="paid")), hit(*(add("t", c=state) for state in states))) == rule


def test_the_loser_of_a_race_must_not_undo_the_winner():
    references = run_in_turn([ORDER, DEBIT], [ORDER, DEBIT], second=409)
    found = describe(references, race("a b:202", update("wallets", n=-0.5)), routes=ROUTES)
    assert found == ("undone-success", "race", [("orders", "+1 row", "no row added"), ("wallets.n", "-1", "-0.5")], "")


@pytest.mark.parametrize(
    ("trial", "fields", "rule"),
    [
        (race("a b:202", DEBIT), {"routes": []}, "unknown-outcome"),
        (hit(DEBIT, answer="a b:202"), {}, "unknown-outcome"),
        (race("a:202 b:202", DEBIT), {}, "unknown-outcome"),
        (race("a b:500", DEBIT), {}, "unknown-outcome"),
        (race("a b:timeout", DEBIT), {}, "unknown-outcome"),
        (race("a b:409", DEBIT), {}, "no-serial-order"),
        (race("a b:202", ORDER, update("wallets", n=-0.5)), {}, "unknown-outcome"),
        (race("a b:202", DEBIT), {"uses": [use("orders", is_polled=True)]}, "unknown-outcome"),
    ],
)
def test_no_success_is_undone_without_a_clear_winner_and_a_lost_effect(trial, fields, rule):
    references = run_in_turn([ORDER, DEBIT], [ORDER, DEBIT], second=409)
    assert name_rule(references, trial, **{"routes": ROUTES, **fields})[0] == rule


def test_an_effect_that_some_order_removes_was_not_undone():
    references = run_in_turn([ORDER, DEBIT], [DEBIT, add("notes")])
    assert name_rule(references, race("a b:202", DEBIT), routes=ROUTES) == ("unknown-outcome", "half-done")


UNSENT = ("POST /charges to mock", "sent once", "not sent")
KEPT = ("orders", "no row added", "+1 row")


@pytest.mark.parametrize(
    ("trial", "expected"),
    [
        (hit(ORDER, answer="a:500"), ("unknown-outcome", "half-done", [UNSENT], "less")),
        (hit(ORDER, answer="a:202"), ("unknown-outcome", "half-done", [UNSENT], "less")),
        (hit(ORDER, add("notes"), answer="a:409"), ("refusal", "refused-write", [KEPT], "more")),
        (hit(ORDER, send(), answer="a:409"), ("refusal", "refused-write", [KEPT, (UNSENT[0], "not sent", "sent once")], "more")),
        (hit(add("notes"), answer="a:409"), ("refusal", "other-data", [("notes", "no row added", "+1 row")], "more")),
        (hit(ORDER), ("lacking", "missing-effect", [UNSENT], "less")),
        (hit(), ("lacking", "missing-effect", [("orders", "+1 row", "no row added"), UNSENT], "less")),
    ],
)
def test_what_a_partial_effect_means_depends_on_the_answer(trial, expected):
    assert describe(run_alone(ORDER, send()), trial) == expected


@pytest.mark.parametrize("trial", [hit(ORDER), hit(answer="a:500"), hit(ORDER, answer="a:500"), hit(answer="a:409")])
def test_a_trial_that_a_reference_explains_has_no_difference(trial):
    assert decide_with_guesses(compare(run_alone(ORDER), trial)) is None


@pytest.mark.parametrize(
    ("kept", "kind"),
    [
        (add("t", c="paid"), "refused-write"),
        (add("t", c="refused"), "other-data"),
        (update("u", n=-2, c="x"), "refused-write"),
        (update("u", n=-1, c="x"), "other-data"),
    ],
)
def test_a_refusal_is_wrong_only_if_it_kept_the_values_of_a_success(kept, kind):
    assert name_rule(run_alone(add("t", c="paid"), update("u", n=-2)), hit(kept, answer="a:409")) == ("refusal", kind)


def test_a_step_that_is_refused_without_a_fault_has_no_success_to_resemble():
    references = [make_trial(""), make_trial("a:409", ORDER, add("notes"))]
    assert name_rule(references, hit(ORDER, answer="a:409")) == ("refusal", "other-data")


PAID = add("orders", c="paid")


@pytest.mark.parametrize(
    ("trial", "fields", "rule"),
    [
        (race("a b:409", PAID, add("notes", c="x")), {}, ("recorded-conflict", "other-data")),
        (race("a b:409", PAID, add("orders", c="failed")), {}, ("recorded-conflict", "other-data")),
        (race("a b:409", PAID, add("notes")), {"uses": [use("notes", is_searched=True)]}, RACE),
        (race("a b:409", PAID, add("notes")), {"data": ["notes"]}, RACE),
        (race("a b:409", PAID, update("notes", c="x")), {}, RACE),
        (race("a b:409", add("notes")), {}, RACE),
        (race("a b", PAID, add("notes")), {}, RACE),
        (race("a b:409", PAID, PAID), {}, ("too-much", "race")),
    ],
)
def test_a_race_may_only_note_its_conflict(trial, fields, rule):
    assert name_rule(run_in_turn([PAID], [PAID], second=409), trial, **fields) == rule


def test_a_noted_conflict_is_described_beside_the_nearest_order():
    found = describe(run_in_turn([ORDER], [ORDER] * 2), race("a b:409", ORDER, add("notes")))
    assert found == ("recorded-conflict", "other-data", [("notes", "no row added", "+1 row")], "more")


@pytest.mark.parametrize(
    ("answers", "rule"),
    [
        ("a b c:409 d:409", ("unknown-order", "other-data")),
        ("a b c:409", RACE),
        ("a b c d", RACE),
        ("a b:409 c:409 d:409", RACE),
    ],
)
def test_some_refusals_among_more_than_three_requests_have_no_reference(answers, rule):
    steps = [word[0] for word in answers.split()]
    references = [make_trial(""), make_trial("a", DEBIT), make_trial(" ".join(steps), update("wallets", n=-len(steps)))]
    found = describe(references, race(answers, update("wallets", n=-2)))
    assert found[:2] == rule
    assert found[2] == [("wallets.n", "-1" if "b:409" in answers else f"-{len(steps)}", "-2")]


def test_a_race_that_differs_only_in_a_queue_is_judged_by_its_work():
    references = run_in_turn([add("work")], [add("work")] * 2)
    assert name_rule(references, race("a b", *[add("work")] * 3), uses=POLLED) == ADDITION
    assert name_rule(references, race("a b", *[add("work")] * 3)) == ("too-much", "race")


@pytest.mark.parametrize(
    ("left", "fields", "rule"),
    [
        (update("t", c="payment_failed"), {}, ("failure-word", "other-data")),
        (add("failed_payments"), {}, ("failure-word", "other-data")),
        (update("t", c="retrying"), {}, PENDING),
        (update("t", c="payment_failed"), {"uses": [use("t", selected=["c"])]}, MISSING),
        (update("t", c="payment_failed"), {"data": ["t"]}, MISSING),
        (update("t", c="enrolled"), {}, MISSING),
        (update("t", c="<masked dead>"), {}, MISSING),
        (update("t", c="the row of failure"), {}, MISSING),
        (update("failed_payments", c="x"), {}, MISSING),
        (remove("failed_payments"), {}, MISSING),
        (add("work"), {"uses": POLLED}, PENDING),
        (remove("work"), {"uses": POLLED}, MISSING),
        (unlink(add("work")), {"uses": POLLED}, PENDING),
        (unlink(add("work")), {"uses": POLLED, "background": [unlink(add("work"))]}, MISSING),
        (unlink(remove("work")), {"uses": POLLED}, MISSING),
        (unlink(add("work")), {}, MISSING),
        (unlink(add("jobs", c="x")), {}, PENDING),
        (unlink(add("jobs", title="x")), {}, MISSING),
        (add("jobs", title="x"), {}, MISSING),
        (unlink(add("failed_jobs")), {}, MISSING),
        (make_temporary(unlink(add("jobs"))), {}, MISSING),
    ],
)
def test_what_is_left_beside_a_missing_effect_may_explain_it(left, fields, rule):
    assert name_rule(run_alone(ORDER, send()), hit(ORDER, left), **fields) == rule


@pytest.mark.parametrize(
    ("usual", "actual", "filtered", "rule"),
    [
        ({"status": "done"}, {"status": "new"}, [], PENDING),
        ({"c": "done"}, {"c": "new"}, ["c"], PENDING),
        ({"c": "done"}, {"c": "new"}, [], ADDITION),
        ({"c": 1}, {"c": 3}, ["c"], ADDITION),
        ({"c": "#1"}, {"c": "#2"}, ["c"], ADDITION),
        ({"c": "*"}, {}, [], PENDING),
        ({"c": "true"}, {"c": "false"}, [], PENDING),
        ({"c": "false"}, {"c": "true"}, [], PENDING),
    ],
)
def test_a_job_is_unfinished_only_if_its_state_flag_or_time_differs(usual, actual, filtered, rule):
    uses = [use("work", is_polled=True, filtered=filtered)]
    assert name_rule(run_alone(add("work", **usual)), hit(add("work", **actual)), uses=uses) == rule


@pytest.mark.parametrize("job", [add("work"), unlink(add("work"))])
@pytest.mark.parametrize(("jobs", "rule"), [(1, MISSING), (2, MISSING), (3, PENDING)])
def test_a_queue_explains_a_missing_effect_only_with_more_jobs_than_usual(job, jobs, rule):
    assert name_rule(run_alone(job, job, send()), hit(*[job] * jobs), uses=POLLED) == rule


def test_another_version_in_a_new_row_is_not_lacking():
    assert name_rule(run_alone(add("t", version=2)), hit(add("t", version=3))) == ADDITION


CUT = write("carts", 1, fault="lost-answer")
CUT_WRITE = write("t", 1, fault="lost-answer")


@pytest.mark.parametrize(
    ("usual", "actual", "messages", "fields", "is_other"),
    [
        ("paid", "held", [CUT, write("t", 2)], {}, True),
        ("paid", "held", [CUT_WRITE, write("t", 2)], {}, True),
        ("paid", "held", [CUT, write("t", 1)], {}, False),
        ("paid", "held", [CUT], {}, False),
        ("paid", "held", [write("t", 2)], {}, False),
        ("paid", "held", [CUT, write("t", 2)], {"data": ["t"]}, False),
        ("paid", "#7", [CUT, write("t", 2)], {}, False),
        (2, 1, [CUT, write("t", 2)], {"uses": [use("t", filtered=["c"])]}, True),
        (2, 1, [CUT, write("t", 2)], {}, False),
        (2, 1, [CUT, write("t", 2), write("t", 3)], {"uses": [use("t", filtered=["c"])]}, False),
        (2, 1, [write("t", 1, fault="lost-request"), write("t", 2)], {"uses": [use("t", filtered=["c"])]}, False),
    ],
)
def test_another_state_counts_as_an_outcome_only_if_it_was_written_after_the_fault(usual, actual, messages, fields, is_other):
    references = run_alone(update("t", c=usual), messages=[write("t")])
    rule = name_rule(references, hit(update("t", c=actual), messages=messages), **fields)
    assert rule == (("other-outcome", "other-data") if is_other else MISSING)


@pytest.mark.parametrize(("usual_messages", "left"), [([], "c"), ([write("t")] * 2, "c"), ([write("t")], "other")])
def test_a_row_that_may_just_be_stuck_has_no_other_outcome(usual_messages, left):
    references = run_alone(update("t", c="paid"), messages=usual_messages)
    assert name_rule(references, hit(update("t", **{left: "held"}), messages=[CUT, write("t", 2)])) == MISSING


def test_a_probe_that_differs_rules_out_moved_ids_and_is_shown_second():
    references = run_alone(add("t", c="x", d="x"), probes=[show({"n": "1", "m": "1"})])
    trial = hit(add("t", c="y", d="y"), probes=[show({"n": "2", "m": "2"})])
    assert decide(compare(references, trial, later=references[1:], routes=ROUTES)) == Difference(
        "missing-effect",
        ("t",),
        [("t.c", "= x", "= y"), ("m in the answer to GET /cart", "1", "2"), ("t.d", "= x", "= y")],
        is_narrow=True,
        decided_by="lacking",
        grounds=("shown",),
        rests_on="later answers",
    )


@pytest.mark.parametrize(
    ("usual", "changes", "kind", "guessed"),
    [
        ([add("logs", c="x")], [add("logs", c="x")] * 2, "bookkeeping", ("logs",)),
        ([send("POST /search")], [], "bookkeeping", ("POST /search",)),
        ([ORDER], [ORDER, add("logs")], "bookkeeping", ()),
        ([send()], [update("t", c="failed")], "other-data", ("t.c",)),
        ([send()], [unlink(add("jobs"))], "pending", ("jobs",)),
        ([send(), add("logs")], [add("logs"), add("jobs")], "pending", ("jobs",)),
        ([send(), add("logs")], [], "missing-effect", ()),
    ],
)
def test_a_guess_is_named_only_if_the_trial_would_be_worse_without_it(usual, changes, kind, guessed):
    difference = decide_with_guesses(compare(run_alone(*usual), hit(*changes)))
    assert (difference.kind, difference.guessed) == (kind, guessed)


def test_a_name_that_only_keeps_a_trial_from_being_pending_is_a_guess():
    comparison = compare(run_alone(send()), hit(update("t", c="failed"), add("work")), uses=POLLED)
    difference = decide_with_guesses(comparison)
    assert (difference.decided_by, difference.guessed) == ("failure-word", ("t.c",))
