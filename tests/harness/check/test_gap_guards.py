"""Each reason for which an application's trials, or a run that ended early, are not VALID, beside the nearest case that is."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.apps.recording.choosing import Link, list_pairs
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.check import checking, collecting
from splitbrain.harness.check.interface.observed import has_observations
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.decisions.sweep import Coverage, Missed
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.store.trials import Change
from tests.harness.memory_shop import Shop, pay
from tests.harness.recorded_footprints import book
from tests.harness.scripted_runs import RunBuilder, keyed

MISSED = Missed("a point", "a fault", "why")


def try_payment(**options):
    """Return a shop in which a payment was tried with a fault, and ended as it does without one."""
    shop = Shop(pay, "a", **options)
    shop.trial = shop.run(lambda shop: {"a": pay(shop, "a")}, "lost-answer")
    return shop


def list_reasons(shop):
    results = check_trials(shop.log, "run")
    assert results.valid == ("unknown" if results.reasons else True)
    return [(reason.code, reason.headline, reason.detail) for reason in results.reasons]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({}, None),
        ({"cut_short": "Docker stopped"}, ("cut-short", "the run ended early", "Docker stopped")),
        ({"coverage": Coverage(cases=4, cases_tried=3, not_reached=[MISSED])}, None),
        (
            {"coverage": Coverage(cases=3, cases_tried=2, not_reached=[MISSED])},
            ("not-reached", "only 2 of 3 faults could be injected", "the application's messages vary between trials"),
        ),
        (
            {"coverage": Coverage(cases=9, cases_tried=8, not_tried=[MISSED])},
            ("not-tried", "the time limit ended the run after 8 of 9 faults", ""),
        ),
        (
            {"only": "pay.other"},
            ("not-reached", "the trial pay.other could not be run", "the application no longer sends its message, or the name is wrong"),
        ),
        ({"missed": {"db": "a restart"}}, ("not-checked", "s has no rule, and some changes in db were missed", "a restart")),
        (
            {"missed": {"db public.Wallets": "why"}},
            ("not-checked", "s has no rule, and some changes in db public.Wallets were missed", "why"),
        ),
        ({"missed": {"db unwritten": "why", "cache": "why"}}, None),
    ],
)
def test_a_run_is_valid_only_without_a_gap(fields, reason):
    shop = try_payment()
    shop.log = replace(shop.log, **fields)
    assert list_reasons(shop) == ([reason] if reason else [])


def test_missed_changes_in_an_ignored_table_are_no_gap():
    shop = try_payment()
    shop.log.missed = {"db wallets": "why"}
    shop.log.scenarios[0] = replace(shop.log.scenarios[0], ignore=["WALLET*"])
    assert not any("were missed" in headline for _, headline, _ in list_reasons(shop))


def test_a_run_without_a_scenario_is_unknown():
    results = check_trials(replace(try_payment().log, scenarios=[], trials=[]), "run")
    assert [(reason.code, reason.headline) for reason in results.reasons] == [("not-tested", "no scenario was run")]


@pytest.mark.parametrize(("count", "names"), [(4, "s0, s1, s2, s3"), (5, "s0, s1, s2, s3 and 1 more")])
def test_scenarios_that_could_not_be_tested_make_the_run_unknown(count, names):
    shop = try_payment()
    shop.log.scenarios += [replace(shop.log.scenarios[0], name=f"s{number}", problem="its login failed") for number in range(count)]
    assert list_reasons(shop) == [("not-tested", f"{names} could not be tested", "its login failed")]


def test_a_scenario_without_an_injected_fault_is_unknown():
    why = "its requests caused no message between services that could be hit"
    assert list_reasons(Shop(pay, "a")) == [("fault-not-tested", "no fault was injected in s", why)]


def test_a_trial_whose_rule_could_not_be_evaluated_is_unknown():
    shop = try_payment()
    shop.trial.deadline.undecided = {"paid": "has no value"}
    assert list_reasons(shop) == [("inconclusive", f"paid has no value (in the trial {shop.trial.name})", "")]


@pytest.mark.parametrize(
    ("answer", "rule", "unseen", "how"),
    [
        (403, "balance >= 0", [], "succeeded or had an effect"),
        (200, "balance >= 0", [], "had an effect"),
        (403, "balance >= 0 and refused >= 1", [], ""),
        (200, "answer.a.total == 1", [], ""),
        (403, "answer.a.total == 1", [], "succeeded or had an effect"),
        (200, "balance >= 0", ["search is not observed"], ""),
    ],
)
def test_rules_about_steps_that_do_nothing_could_not_fail(answer, rule, unseen, how):
    shop = Shop(lambda shop, step: answer, "a", rules={"mine": rule})
    shop.run(lambda shop: {"a": answer}, "lost-answer")
    shop.log.unseen = unseen
    reasons = [(code, headline.partition(" (")[0]) for code, headline, _ in list_reasons(shop)]
    assert reasons == ([("nothing-observed", f"no `do` step of s ever {how}")] if how else [])


@pytest.mark.parametrize(("table", "is_pair"), [("t2", True), ("public.t2", True), ("Shop.T2", True), ("public.t3", False)])
def test_a_refused_request_is_raced_however_the_other_spells_its_table(table, is_pair):
    earlier, work, rest = book("t2", "t1", 8), book("t1", "t2", 7), book("t2", "t1", 7, 409)
    work.request.messages[0].reads = [table]  # the parser of SQL would already spell it as a change does
    assert any(pair.link is Link.MUTUAL and (work, rest) in pair.candidates for pair in list_pairs([earlier, work, rest])) == is_pair


@pytest.mark.parametrize(("has_error", "is_finished", "valid"), [(True, False, "unknown"), (False, False, True), (True, True, True)])
def test_a_run_that_an_error_ended_before_its_final_reads_is_not_valid(tmp_path, monkeypatch, has_error, is_finished, valid):
    monkeypatch.setattr(collecting, "run_jobs", lambda jobs, *limits, **options: {job.name: Verdict(True) for job in jobs})
    script = RunBuilder("register").op(5, 0, "write", keyed(1)).op(7, 1, "read", keyed(None), keyed(1))
    script.phases = {"healthy": 0, "fault": 2, **({"final": 6} if is_finished else {}), "down": 8, "end": 9}
    folder = script.write(tmp_path / "run")
    if has_error:
        (folder / "error.txt").write_text("No space left on device")
    assert checking.check_path(folder, CheckRequest()).valid == valid


@pytest.mark.parametrize(("value", "is_observed"), [(None, False), ("", False), ([], False), ({"a": ""}, False), ("a", True), ([0], True)])
def test_a_read_that_returns_nothing_observes_nothing(value, is_observed):
    history = History([Op(0, 0, 0, "invoke", "read", None), Op(1, 1, 0, "ok", "read", value)])
    assert has_observations(history, None) == is_observed


def test_one_trial_whose_effects_could_not_be_read_is_a_gap_among_others_that_could():
    shop = try_payment()
    shop.run(lambda shop: {"a": pay(shop, "a")}, "lost-request").deadline.changes = None
    assert list_reasons(shop) == [("not-checked", "the effects of some trials of s could not be read", "")]


@pytest.mark.parametrize("is_background", [False, True])
def test_a_change_that_also_occurs_without_a_request_is_not_its_effect(is_background):
    def sell(shop, step):
        shop.shared["stock"] -= 1
        return pay(shop, step)

    shop = Shop(sell, "a")
    shop.log.background = [Change("db", "products", "update", {"stock": "*"})] if is_background else []
    assert ("products" in Judge(shop.log, shop.log.scenarios[0]).list_tables()) == (not is_background)


@pytest.mark.parametrize(("numbers", "valid"), [(("T-3", "T-4"), True), (("T-3", "T-3"), False)])
def test_numbers_that_are_made_from_ids_may_skip_but_not_repeat(numbers, valid):
    def issue(shop, step, number=None):
        issued = sum(row.get("wallet_id") == shop.wallet["id"] for row in shop.db.rows.values())
        shop.db.add("tickets", wallet_id=shop.wallet["id"], c1=number or f"T-{issued + 1}")
        return 201

    def race(shop):
        return {"a": issue(shop, "a", numbers[0]), "b": issue(shop, "b", numbers[1])}

    assert Shop(issue, routes=["POST /tickets"]).judge(race, "race")[0] is valid
