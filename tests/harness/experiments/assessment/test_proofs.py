"""What a row that is played again shows about a fix."""

import json

import pytest

from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.experiments.assessment.proofs import find_damage, list_claims, prove
from splitbrain.harness.experiments.assessment.trial import SeenRow, Trial
from splitbrain.harness.report.assessment.symptoms import Harm, Symptom
from splitbrain.harness.store.assessed_rows import AssessedRow, RowFinding
from splitbrain.harness.store.results import Results

WAIT, SYNC = Fix("it does not wait", "Wait", "failover"), Fix("it does not sync", "Sync", "power-cut")
DOUBT = Reason("fault-not-tested", "the fault had no effect")


class MadeUpRow(SeenRow):
    def list_symptoms(self):
        return self.symptoms


def see(harm=None, fixes=(), failure="primary-kill", was_overloaded=False, **figures):
    fails = harm not in (None, Harm.RISK)
    figures = {"valid": not fails, "lost": 50 if harm is Harm.LOSS else 0, "new_primary": "n2"} | figures
    seen = MadeUpRow(AssessedRow("db", failure, **figures), Results(1, "run", figures["valid"]), was_overloaded)
    seen.row.findings = [RowFinding(harm.name, harm.name, 1)] if fails else []
    types = [finding.type for finding in seen.row.findings]
    seen.symptoms = [] if harm is None else [Symptom(seen.row, harm, "it happened", fails, types, list(fixes))]
    return seen


def judge(before, after):
    claims = [claim for claim in list_claims(before) if claim.fix is WAIT]
    proof = prove(WAIT.action, claims, Trial(after), [WAIT.action], [], names_services=False)
    return proof.outcome, proof.is_withdrawn


@pytest.mark.parametrize(
    ("after", "outcome"),
    [
        (see(), ("cured", False)),
        (see(valid="unknown", reasons=[DOUBT]), ("unproven", False)),
        (see(new_primary=""), ("unproven", False)),  # without a failover, the row could not have lost those writes
        (see(lost=None), ("unproven", False)),
        (see(Harm.RISK, [WAIT]), ("not cured", True)),  # nothing was lost this time, but the setting is still there
        (see(Harm.LOSS, [WAIT]), ("not cured", True)),
        (see(Harm.LOSS), ("not cured", True)),
        (see(Harm.LOSS, [SYNC]), ("not cured", False)),
        (see(failure="reboot"), ("not tried", False)),
    ],
)
def test_the_word_for_a_loss(after, outcome):
    assert judge([see(Harm.LOSS, [WAIT])], [after]) == outcome


def test_a_chance_loss_that_does_not_recur_is_no_cure():
    assert judge([see(Harm.LOSS, [WAIT], lost=2)], [see()]) == ("unproven", False)


@pytest.mark.parametrize(("count", "outcome"), [(2, "unproven"), (20, "cured")])
def test_a_rare_wrong_answer_that_does_not_recur_is_no_cure(count, outcome):
    before = see(Harm.WRONG_ANSWERS, [WAIT])
    before.row.findings[0].count = count
    assert judge([before], [see()]) == (outcome, False)


@pytest.mark.parametrize(("tested", "outcome"), [({"via": "lb:5000"}, "cured"), ({}, "unproven")])
def test_a_load_that_goes_around_its_proxy_proves_no_cure(tested, outcome):
    before, after = see(Harm.OUTAGE, [WAIT]), see()
    before.own.tested, after.own.tested = {"via": "lb:5000"}, tested
    assert judge([before], [after]) == (outcome, False)


def test_a_fix_is_not_blamed_for_the_lack_of_one_that_was_left_to_the_user():
    assert judge([see(Harm.LOSS, [WAIT, SYNC])], [see(Harm.LOSS)]) == ("not cured", False)


@pytest.mark.parametrize(("others", "outcome"), [([see(failure="primary-isolation")], "partly cured"), ([], "not cured")])
def test_one_row_that_still_fails_withdraws_no_fix_that_may_cure_another(others, outcome):
    before = [see(Harm.LOSS, [WAIT]), see(Harm.LOSS, [WAIT], "primary-isolation")]
    assert judge(before, [see(Harm.LOSS), *others]) == (outcome, False)


def test_a_second_try_does_not_undo_the_first():
    assert judge([see(Harm.LOSS, [WAIT])], [see(), see(Harm.LOSS)]) == ("not cured", True)


@pytest.mark.parametrize(
    ("before", "after", "is_harm"),
    [
        ([see(Harm.LOSS, [WAIT])], see(Harm.BROKEN_NODE), True),
        ([see(Harm.LOSS, [WAIT])], see(Harm.BROKEN_NODE, was_overloaded=True), False),
        ([see(Harm.BROKEN_NODE, reasons=[DOUBT])], see(Harm.LOSS), False),  # the broken node may have hidden it
        ([see(Harm.BROKEN_NODE), see(Harm.RISK, [WAIT], "reboot")], see(Harm.LOSS, [WAIT]), False),
        ([see(Harm.LOSS, [WAIT]), see(Harm.BROKEN_NODE, failure="reboot")], see(Harm.BROKEN_NODE), False),
        ([see(Harm.LOSS, [WAIT]), see(Harm.BROKEN_NODE, failure="reboot")], see(Harm.BROKEN_NODE, [SYNC]), True),
        ([], see(Harm.LOSS, failure="apply", was_overloaded=True), True),
        ([], see(Harm.OUTAGE, failure="apply"), False),
    ],
)
def test_what_is_a_harm(before, after, is_harm):
    assert (find_damage(Trial([after]), before, [after.name], dumped=()) is not None) == is_harm


@pytest.mark.parametrize(("dumped", "is_harm"), [("db", False), ("sentinel", True)])
def test_only_a_loss_that_the_steps_announce_is_no_harm(tmp_path, dumped, is_harm):
    nodes = {"time": 0, "event": "nodes", "nodes": ["n1", "n2"], "serving": ["n1"], "roles": {"n1": "db", "n2": "sentinel"}}
    (tmp_path / "events.jsonl").write_text(json.dumps(nodes) + "\n")
    applying = see(Harm.LOSS, failure="apply")
    applying.own.path = str(tmp_path)
    assert (find_damage(Trial([applying]), [], [], [dumped]) is not None) == is_harm
