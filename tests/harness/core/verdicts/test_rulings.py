"""`decide` against an oracle that works on sets of numbered rulings, and the properties that the rules rely on."""

from itertools import product
from random import Random

import msgspec
import pytest

from splitbrain.harness.core.verdicts.rulings import Doubt, Finding, Ruling, Scope, Waiver, assign_part, decide
from splitbrain.harness.core.verdicts.verdict import Reason

RULE_NAMES, CODES, KINDS, PARTS = ("a", "b"), ("x", "y"), ("", "k"), ("", "p")
SEEDS = range(1500)


def draw_scopes(rng):
    return tuple(Scope(*(rng.choice([None, *values]) for values in (RULE_NAMES, CODES, KINDS))) for _ in range(rng.randrange(3)))


def draw_ruling(rng, number):
    rule, reason, part = rng.choice(RULE_NAMES), Reason(rng.choice(CODES), f"ruling {number}"), rng.choice(["", *PARTS])
    finding = Finding(rule, reason, kind=rng.choice(KINDS), part=part)
    doubt = Doubt(rule, reason, draw_scopes(rng), part)
    return rng.choice([finding, doubt, Waiver(rule, reason, draw_scopes(rng), draw_scopes(rng), part)])


def draw_rulings(seed):
    rng = Random(seed)
    return [draw_ruling(rng, number) for number in range(rng.randrange(7))]


def expand(scopes, part):
    """Return every address that these scopes cover."""
    addresses = set()
    for scope in scopes:
        fields = zip((scope.rule, scope.code, scope.kind), (RULE_NAMES, CODES, KINDS), strict=True)
        addresses.update(product([part], *(values if value is None else [value] for value, values in fields)))
    return addresses


def locate(ruling):
    return ruling.part, ruling.rule, ruling.reason.code, getattr(ruling, "kind", "")


def ask_oracle(rulings):
    """Return the verdict, and the findings and doubts that stand."""
    findings, doubts, waivers = ([each for each in rulings if isinstance(each, kind)] for kind in (Finding, Doubt, Waiver))
    settled = set().union(*(expand(waiver.settles, waiver.part) for waiver in waivers))
    doubts = [doubt for doubt in doubts if locate(doubt) not in settled]
    covers = [expand(waiver.allows, waiver.part) for waiver in waivers] + [expand(doubt.voids, doubt.part) for doubt in doubts]
    findings = [finding for finding in findings if not any(locate(finding) in cover for cover in covers)]
    if findings:
        return False, findings, doubts
    return ("unknown" if doubts else True), findings, doubts


def test_the_decision_is_that_of_the_oracle():
    seen = set()
    for rulings in map(draw_rulings, SEEDS):
        decision = decide(rulings)
        assert (decision.valid, list(decision.findings), list(decision.doubts)) == ask_oracle(rulings), rulings
        seen.add((decision.valid, bool(decision.voided), bool(decision.waived)))
    assert len(seen) == 10  # all combinations, except a valid verdict with a voided finding


def test_neither_order_nor_repetition_matters_and_no_ruling_gets_lost():
    for seed in SEEDS:
        rulings = draw_rulings(seed)
        first, second = decide(rulings), decide(Random(seed).sample(rulings * 2, 2 * len(rulings)))
        assert (first.valid, set(first.findings), set(first.voided)) == (second.valid, set(second.findings), set(second.voided))
        accounted = [*second.findings, *second.doubts, *second.voided, *second.waived]
        assert sorted(map(rulings.index, accounted)) == [at for at, each in enumerate(rulings) if not isinstance(each, Waiver)]


def test_only_waivers_lead_to_a_valid_verdict():
    for rulings in map(draw_rulings, SEEDS):
        others = [ruling for ruling in rulings if not isinstance(ruling, Waiver)]
        assert (decide(others).valid is True) == (not others)


@pytest.mark.parametrize("cover", [Waiver("w", Reason("w", ""), allows=(Scope(),)), Doubt("d", Reason("d", ""), voids=(Scope(),))])
def test_a_ruling_covers_nothing_in_another_part(cover):
    finding = Finding("set", Reason("lost-write", ""))
    assert decide(assign_part([finding, cover], "kill")).valid is not False
    assert decide([*assign_part([finding], "kill"), *assign_part([cover], "pause")]).valid is False


def test_stored_rulings_give_the_same_decision():
    for rulings in map(draw_rulings, SEEDS[:200]):
        assert decide(msgspec.json.decode(msgspec.json.encode(rulings), type=list[Ruling])) == decide(rulings)
