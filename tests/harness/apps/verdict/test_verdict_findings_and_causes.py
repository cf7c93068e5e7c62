"""How wrong trials are grouped into findings and confirmed, and how the findings of a recording are merged by their cause."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.verdict import recorded
from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.findings import group_findings
from splitbrain.harness.apps.verdict.judge import Broken
from splitbrain.harness.apps.verdict.patterns import Pattern
from splitbrain.harness.store.trials import Message, Observation, Point, Staleness
from tests.harness.apps.verdict.written_trials import (
    ROUTES,
    add,
    hit,
    inject,
    make_finding,
    make_log,
    make_trial,
    repeat,
    run_alone,
    run_in_turn,
    send,
    update,
    write,
)

ORDER, MAIL = add("orders"), send("mail")
MAIL_MESSAGE = Message(Point("api", "mock", "mail"), 2, traits=["effect"])
USUAL = run_alone(ORDER, MAIL, messages=[write("orders"), MAIL_MESSAGE])  # trials 1 to 3
DUAL_WRITE = [write("orders", fault="crash-after")]
RULES = {"paid": "paid == 1"}


RIGHT, UNSENT, EMPTY = hit(ORDER, MAIL), hit(ORDER), hit()
BROKEN = hit(ORDER, MAIL, broken={"paid": "paid = 0"})


def group(*trials, references=USUAL, **fields):
    return group_findings(make_log(*references, *trials, **fields))


def list_numbers(trials):
    return [trial.number for trial in trials]


def summarize(findings):
    return [(finding.rule, finding.pattern, list_numbers(finding.trials)) for finding in findings]


def make_broken(kind, tables):
    difference = Difference(kind, tuple(tables), [])
    return Broken(difference.name, kind, "", difference)


@pytest.mark.parametrize(
    ("one", "other", "covers", "overlaps"),
    [
        (make_broken("race", "tu"), make_broken("race", "tu"), True, True),
        (make_broken("race", "tu"), make_broken("race", "t"), True, True),
        (make_broken("race", "t"), make_broken("race", "tu"), False, True),
        (make_broken("race", "t"), make_broken("race", "u"), False, False),
        (make_broken("race", "t"), make_broken("pending", "t"), False, False),
        (make_broken("pending", "t"), make_broken("pending", "u"), True, False),
        (make_broken("race", "t"), Broken("paid", "", ""), False, False),
        (Broken("paid", "", ""), make_broken("race", "t"), False, False),
        (Broken("paid", "", "paid = 0"), Broken("paid", "", "paid = 2"), True, True),
    ],
)
def test_a_finding_covers_its_own_tables_and_is_confirmed_by_any_of_them(one, other, covers, overlaps):
    assert (one.covers(other), one.overlaps(other)) == (covers, overlaps)


@pytest.mark.parametrize(
    ("broken", "name"),
    [
        (Broken("paid", "", ""), "p"),
        (make_broken("race", "t"), "p"),
        (make_broken("half-done", "t"), "p"),
        (make_broken("status", "t"), ""),
    ],
)
def test_minor_warnings_are_not_told_apart_by_their_pattern(broken, name):
    assert broken.select_pattern(Pattern("p")) == name


@pytest.mark.parametrize(
    ("trials", "findings"),
    [
        ([EMPTY, UNSENT], [("missing-effect: mail, orders", "", [4, 5])]),
        ([UNSENT, EMPTY], [("missing-effect: mail", "", [4]), ("missing-effect: mail, orders", "", [5])]),
        ([UNSENT, repeat(EMPTY)], [("missing-effect: mail", "", [4, 5])]),
        ([UNSENT, repeat(hit(MAIL))], [("missing-effect: mail", "", [4]), ("missing-effect: orders", "", [5])]),
        ([RIGHT, repeat(UNSENT)], [("missing-effect: mail", "", [5])]),
        ([UNSENT, hit(ORDER, messages=DUAL_WRITE)], [("missing-effect: mail", "dual-write", [5]), ("missing-effect: mail", "", [4])]),
        ([UNSENT, repeat(hit(ORDER, messages=DUAL_WRITE)), repeat(UNSENT)], [("missing-effect: mail", "dual-write", [4, 5, 6])]),
        ([hit(ORDER, MAIL, add("logs")), UNSENT], [("missing-effect: mail", "", [5]), ("bookkeeping: logs", "", [4])]),
        ([hit(ORDER, answer="a:500"), hit(MAIL, answer="a:500")], [("half-done: mail", "", [4, 5])]),
        (
            [hit(MAIL, answer="a:500"), hit(ORDER, answer="a:500", messages=DUAL_WRITE)],
            [("half-done: mail", "dual-write", [5]), ("half-done: orders", "", [4])],
        ),
    ],
)
def test_trials_with_the_same_difference_and_pattern_are_one_finding(trials, findings):
    assert summarize(group(*trials)) == findings


def test_the_repeat_of_a_broken_rule_is_grouped_by_its_own_pattern():
    findings = group(replace(BROKEN, messages=DUAL_WRITE), repeat(replace(BROKEN, messages=DUAL_WRITE)), repeat(BROKEN), rules=RULES)
    assert summarize(findings) == [("paid", "dual-write", [4, 5]), ("paid", "", [6])]


def test_what_is_half_done_in_the_same_tables_is_one_warning():
    plain, with_pattern = hit(ORDER, answer="a:500"), hit(ORDER, answer="a:500", messages=DUAL_WRITE)
    trials = [replace(plain, final=plain.deadline), repeat(RIGHT), replace(with_pattern, final=plain.deadline), repeat(RIGHT)]
    [finding] = group(*trials)
    assert summarize([finding]) == [("half-done: mail", "dual-write", [6, 4])]
    assert (list_numbers(finding.clean_repeats), finding.lasting, set(finding.broken)) == ([7, 5], {4, 6}, {4, 6})
    assert {number: pattern.name for number, pattern in finding.patterns.items()} == {4: "", 6: "dual-write"}


STALE = [Message(Point("api", "db", "SELECT t"), 0, meanings=["read"]), write("t", 1, fault="race"), write("t", 2)]
LOST_UPDATE = make_trial("a b", update("t", n=1), update("u", n=2), fault="race")
IN_TURN = run_in_turn([update("t", n=1), update("u", n=1)], [update("t", n=2), update("u", n=2)])  # trials 1 to 7


def test_a_race_without_a_pattern_joins_one_that_has_it_but_does_not_clear_it():
    clean = make_trial("a b", update("t", n=2), update("u", n=2), fault="race")
    elsewhere = make_trial("a b", update("t", n=2), update("u", n=1), fault="race")
    findings = group(LOST_UPDATE, repeat(clean), replace(LOST_UPDATE, messages=STALE), elsewhere, references=IN_TURN)
    assert summarize(findings) == [("race: t", "read-modify-write", [10, 8]), ("race: u", "", [11])]
    assert findings[0].clean_repeats == []


def test_a_rule_that_another_fault_breaks_does_not_join_a_race():
    raced = make_trial("a b", fault="race", broken={"paid": "paid = 0"}, messages=STALE)
    assert summarize(group(BROKEN, raced, rules=RULES)) == [("paid", "read-modify-write", [5]), ("paid", "", [4])]


@pytest.mark.parametrize(
    ("trial", "fields", "is_warning", "reason"),
    [
        (UNSENT, {}, False, ""),
        (hit(ORDER, add("jobs")), {}, False, ""),
        (hit(ORDER, answer="a:500"), {}, True, ""),
        (UNSENT, {"rules": RULES}, True, ""),
        (BROKEN, {"rules": RULES}, False, ""),
        (BROKEN, {"rules": RULES, "accept": {"paid": "known"}}, True, "known"),
        (BROKEN, {"rules": RULES, "accept": {"other": "known"}}, False, ""),
        (UNSENT, {"accept": {"missing-effect: mail": "exact", "missing-effect: mail, x": "wider"}}, True, "exact"),
        (UNSENT, {"accept": {f"missing-effect: mail, {table}": table for table in "xyz"}}, True, "z"),
        (EMPTY, {"accept": {"missing-effect: mail": "narrower"}}, False, ""),
    ],
)
def test_a_finding_decides_unless_it_is_minor_accepted_or_beside_rules(trial, fields, is_warning, reason):
    [finding] = group(trial, **fields)
    assert (finding.is_warning, finding.reason) == (is_warning, reason)


def interrupt(trial):
    return replace(trial, quiet=trial.deadline, deadline=None)


TWICE = hit(ORDER, MAIL, MAIL)


@pytest.mark.parametrize(
    ("trials", "cut_short", "checks"),
    [
        ([interrupt(TWICE)], "it was interrupted", ["double-effect"]),
        ([interrupt(hit(ORDER, answer="a:409"))], "it was interrupted", ["refused-write"]),
        ([interrupt(TWICE)], "", []),
        ([interrupt(UNSENT)], "it was interrupted", []),
        ([UNSENT], "it was interrupted", ["missing-effect"]),
        ([RIGHT, repeat(interrupt(TWICE))], "it was interrupted", []),
        ([interrupt(make_trial("a:409", ORDER, MAIL))], "it was interrupted", []),
    ],
)
def test_before_the_deadline_only_what_is_too_much_counts(trials, cut_short, checks):
    assert [finding.check for finding in group(*trials, cut_short=cut_short)] == checks


@pytest.mark.parametrize(
    ("again", "clean"),
    [(RIGHT, [5]), (UNSENT, []), (interrupt(RIGHT), []), (replace(RIGHT, deadline=Observation(10, undecided={"paid": "failed"})), [])],
)
def test_a_repeat_is_clean_only_if_it_was_decided_and_right(again, clean):
    [finding] = group(UNSENT, repeat(again))
    assert list_numbers(finding.clean_repeats) == clean


@pytest.mark.parametrize(("final", "lasting"), [(None, set()), (RIGHT.deadline, set()), (TWICE.deadline, set()), (EMPTY.deadline, {4})])
def test_a_trial_is_lasting_if_it_is_still_wrong_in_the_same_way(final, lasting):
    [finding] = group(replace(UNSENT, final=final))
    assert finding.lasting == lasting


@pytest.mark.parametrize(("wrong", "clean", "is_confirmed"), [(0, 0, False), (1, 0, True), (2, 1, False), (3, 1, True)])
def test_a_narrow_difference_needs_every_repeat_or_three(wrong, clean, is_confirmed):
    [finding] = group(hit(MAIL), *[repeat(hit(MAIL))] * wrong, *[repeat(RIGHT)] * clean)
    assert (finding.is_confirmed, finding.stands, finding.is_intermittent) == (is_confirmed, is_confirmed, wrong == 2)


PAIR, OTHER_PAIR = ["POST /a", "POST /b"], ["POST /a", "POST /c"]
OTHER_FAULT = make_trial("a", fault="duplicate")
RACED = make_trial("a b", fault="race")


def find(kind, tables, amount="", rows=(), routes=ROUTES, **fields):
    return make_finding(Difference(kind, tuple(tables), list(rows), amount), routes=routes, **fields)


def race_with_read(name="SELECT t", answer="1 row", answer_in_turn="", statement=""):
    """Return a race with a stale read of the table `t`, and one of `other`."""
    stale = Staleness(1, True, answer_in_turn=answer_in_turn)
    read = Message(Point("api", "db", name), 0, answer=answer, reads=["t"], statement=statement, stale=stale)
    other = Message(Point("api", "db", "SELECT other"), -1, reads=["other"], stale=Staleness(2, True))
    return replace(RACED, messages=[other, write("t"), write("other"), read])


def test_the_name_of_a_finding_has_its_sorted_routes():
    name = recorded.name_finding(find("race", ["t (more rows)"], routes=PAIR[::-1]))
    assert name == "race: t (more rows) in POST /a + POST /b"
    assert recorded.split_name(f"{name} in x") == ("race: t (more rows)", "POST /a + POST /b in x")


@pytest.mark.parametrize("name", ["POST /a", "POST /a (sign in now)", "POST /a: x"])
def test_a_name_without_a_difference_is_only_routes(name):
    assert recorded.split_name(name) == ("", name)


def test_findings_are_ranked_by_kind_then_single_requests_then_the_widest():
    kinds = "race double-effect missing-effect refused-write pending half-done server-error other-data redelivery status bookkeeping"
    findings = [find("race", "uv"), find("race", "w"), find("race", "xyz", routes=PAIR), *(find(kind, "t") for kind in kinds.split()[1:])]
    assert recorded.merge_findings(findings[::-1]) == [[finding] for finding in findings]


ELSEWHERE = ["PUT /other"]
WIDE = ["t (a)", "t (b)", "t (c)", "t (d)"]
ROWS = [("t", "+1", "+2")]


@pytest.mark.parametrize(
    ("first", "other", "is_merged"),
    [
        (find("race", "t", "more"), find("race", "t", "less"), True),  # no name is in two lists
        (find("race", "t"), find("race", "t", is_confirmed=False), False),
        (find("race", "t"), find("race", "t", reason="known"), False),
        (find("race", "tu"), find("double-effect", "t"), False),
        (find("race", "tu", "more"), find("race", "t", "less"), False),
        (find("race", "tu", "more"), find("race", "t"), True),
        (find("pending", "tu", "more"), find("pending", "t", "less"), True),
        (find("race", "tu"), find("race", "t", routes=ROUTES * 2, pattern="p"), True),
        (find("race", "t"), find("race", "t", routes=ROUTES * 2, trial=RACED), True),
        (find("race", WIDE), find("race", ["t (a)", "t (e)"]), True),
        (find("race", WIDE[:3]), find("race", ["t (a)", "t (e)"]), False),
        (find("race", WIDE), find("race", ["t (a)", "t (e)"], "less"), False),
        (find("race", WIDE), find("race", ["t (e)"]), False),
        (find("race", WIDE), find("race", ["t (a)", "u (a)"]), False),
        (find("bookkeeping", "tu"), find("bookkeeping", "t", routes=ELSEWHERE), True),
        (find("redelivery", "t"), find("redelivery", "t", routes=ELSEWHERE, trial=OTHER_FAULT), True),
        (find("bookkeeping", "t"), find("bookkeeping", "u"), False),
        (find("pending", ["t (a)"], pattern="p"), find("pending", ["t (b)"], pattern="p"), True),
        (find("pending", "t", pattern="p"), find("pending", "u", pattern="p"), False),
        (find("pending", ["t (a)"]), find("pending", ["t (b)"]), False),
        (find("pending", ["t (a)"], pattern="p"), find("pending", ["t (b)"], pattern="q"), False),
        (find("pending", "t"), find("pending", "t", routes=ELSEWHERE, rows=ROWS), True),
        (find("pending", "tu"), find("pending", "t", routes=ELSEWHERE), False),
        (find("pending", "t"), find("pending", "t", routes=ELSEWHERE, trial=OTHER_FAULT), False),
        (find("status", "t"), find("status", "t", routes=ROUTES * 2, trial=RACED), True),
        (find("server-error", "t"), find("server-error", "t", routes=ROUTES * 2, trial=RACED), True),
        (find("other-data", "t"), find("other-data", "t", routes=ROUTES * 2, trial=RACED), False),
        (find("status", "t"), find("status", "t", routes=ELSEWHERE, trial=RACED), False),
        (find("race", "t", trial=RACED), find("race", "t", routes=ELSEWHERE, trial=RACED), True),
        (find("race", "t", trial=RACED), find("race", "t", routes=ELSEWHERE, trial=RACED, rows=ROWS), False),
        (find("race", "t", trial=RACED), find("race", "t", routes=PAIR, trial=RACED, rows=ROWS), False),
    ],
)
def test_findings_with_one_cause_are_merged(first, other, is_merged):
    assert recorded.merge_findings([first, other]) == ([[first, other]] if is_merged else [[first], [other]])


@pytest.mark.parametrize(
    ("trial", "is_merged"),
    [
        (race_with_read(), True),
        (replace(race_with_read(), requests=make_trial("a b", texts={"b": "POST /c"}).requests), True),
        (replace(race_with_read(), requests=make_trial("a b", texts={"a": "POST /c"}).requests), False),
        (replace(race_with_read(), injections=[inject("race", Point("api", "db", "BEGIN"))]), False),
        (race_with_read("SELECT COUNT t"), False),
        (RACED, False),
    ],
)
def test_two_pairs_share_a_cause_if_the_same_request_was_held_after_the_same_read(trial, is_merged):
    findings = [find("race", "t", routes=PAIR, trial=race_with_read()), find("race", "t", rows=ROWS, routes=OTHER_PAIR, trial=trial)]
    assert len(recorded.merge_findings(findings)) == (1 if is_merged else 2)


def test_a_merged_finding_lists_each_name_and_route_once():
    same = [find("half-done", "t", routes=OTHER_PAIR), find("race", "t", routes=PAIR), find("race", "t", routes=PAIR)]
    assert recorded.describe_merged(same) == {
        "names": ["half-done: t in POST /a + POST /c", "race: t in POST /a + POST /b"],
        "routes": ["POST /a", "POST /b", "POST /c"],
        "fix": "write in one transaction",
    }


LOCK = "lock the row that the request checks (SELECT ... FOR UPDATE)"
CONSTRAINT = f"a unique constraint; or {LOCK}"
LOCK_ON_READ = "lock the row when reading it (SELECT ... FOR UPDATE)"


@pytest.mark.parametrize(
    ("finding", "fix"),
    [
        (find("race", "t", "less", pattern="cache-aside-race"), "fill the cache only if the entry has not been invalidated since the read"),
        (find("race", "t"), f"{LOCK_ON_READ}, and write only the columns that change"),
        (make_finding(Difference("race", ("t",), [], "less", lacks_rows=True)), f"{LOCK_ON_READ}, and write only the columns that change"),
        (find("race", "t", "less"), f"an atomic update (SET n = n + 1); or {LOCK_ON_READ}"),
        (find("race", "t", "more"), CONSTRAINT),
        (find("race", "t", "more", trial=race_with_read()), f"a conditional update (UPDATE ... WHERE the check holds); or {LOCK}"),
        (find("race", "t", "more", trial=race_with_read(answer="10 rows")), CONSTRAINT),
        (find("race", "t", "more", trial=race_with_read(answer_in_turn="0 rows")), CONSTRAINT),
        (find("race", "t", "more", trial=race_with_read(statement="SELECT COUNT(*) FROM t")), CONSTRAINT),
        (find("race", "t", "more", trial=race_with_read(statement="select not exists (SELECT ? FROM t)")), CONSTRAINT),
        (find("double-effect", "t", "more"), "send the same idempotency key with every attempt, and deduplicate by it"),
        (
            find("missing-effect", "t", "less"),
            "record the later effect in the first one's transaction (an outbox), and acknowledge a job only when it is done",
        ),
        (find("refused-write", "t"), "check before writing, or write in one transaction"),
        (find("server-error", "t"), "catch the conflict, and answer as for the second of two requests in turn"),
        (find("bookkeeping", "t"), ""),
    ],
)
def test_the_usual_fix_fits_the_finding(finding, fix):
    assert recorded.describe_merged([finding])["fix"] == fix
