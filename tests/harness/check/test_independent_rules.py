"""The order of the rules changes no verdict, nor does any explanation, on simulated runs and on files that set off every rule."""

import json
from copy import deepcopy
from random import Random

import pytest
from msgspec.structs import replace

from splitbrain.harness.check import checking
from splitbrain.harness.check.collecting import collect_evidence
from splitbrain.harness.check.explaining import histories, runs
from splitbrain.harness.check.jobs.case import CheckRequest, read_case
from splitbrain.harness.check.rules import catalog, record_checks
from splitbrain.harness.core.verdicts.rule_lists import RULE_FAILED
from splitbrain.harness.core.verdicts.rulings import ALL, Waiver, decide
from splitbrain.harness.core.verdicts.verdict import Reason
from splitbrain.harness.store.logs import STAMP_LENGTH
from testkit.checkers.histories_availability import store_register_run
from testkit.simulation.running import play
from testkit.simulation.stores import Store

EVENTS = [
    {"event": "crashed", "says": "no disk", "cut_short": True},
    {"event": "stray-load", "address": "elsewhere", "writes": 3},
    {"event": "tracer-lost", "says": "the tracer died"},
    {"event": "traced"},
    {"event": "figures", "node": "n1", "figures": {"explains_loss": True, "warning": "evicted keys"}},
    {"event": "node-changed", "node": "n1", "took_s": 0, "change": "removed", "basis": "none", "says": "n1 was removed"},
    {"event": "data-discarded", "node": "n1", "says": "n1 lost its emptyDir"},
    {"event": "recreation-doubt", "says": "a job failed"},
    {"event": "change-doubt", "says": "a step needs a terminal"},
    {"event": "stray-load", "writes": "damaged"},
    {"event": "gaps", "services": [{"name": "search", "why": "it has no target", "gap": "store"}]},
    {"event": "missing-settings", "service": "db", "says": "its folder could not be read", "hint": "make it readable"},
]
ALL_EXPLANATIONS = {module: list(module.EXPLANATIONS) for module in (histories, runs)}
FAILOVER = [{"fault": "partition", "target": "primary-or-one", "shape": "alone", "at": 1, "for": 3}]


def add_events(evidence, events):
    context = evidence.case.context
    case = evidence.case._replace(context=replace(context, events=[*context.events, *({"time": 0} | event for event in events)]))
    return evidence._replace(case=case)


def collect(path, **options):
    request = CheckRequest(**options)
    return collect_evidence(read_case(path, request), request)


def collect_from_run(folder, is_safe):
    played = play(folder, Store(waits_for_replicas=is_safe, steps_down=is_safe), FAILOVER, 7, "--healthy", "2")
    assert played.results.valid is is_safe
    log = played.folder / "logs" / "n1" / "service.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    log.write_text("00:00:01.".ljust(STAMP_LENGTH - 1, "0") + " sudo: effective uid is not 0\n")  # it matters only under tracing
    rng = Random(1)
    selections = [[], *([event] for event in EVENTS), *(rng.sample(EVENTS, 3) for _ in range(3))]
    plain, limited = collect(played.folder), collect(played.folder, max_loss="30")
    return [*(add_events(plain, events) for events in selections), limited, add_events(limited, EVENTS[:1])]


def collect_from_file(path, written, read):
    calls = [("invoke", "write", 1), (written, "write", 1), ("invoke", "read", None), ("ok", "read", read)]
    path.write_text("".join(json.dumps({"process": 0, "type": type_, "f": f, "value": value}) + "\n" for type_, f, value in calls))
    return collect(path, as_model="register")


class NeedsFields:
    def name_unprinted(self, history, verdict):
        return ":final?"


@pytest.fixture(scope="module")
def samples(tmp_path_factory):
    folder = tmp_path_factory.mktemp("samples")
    valid, invalid, empty, printed = (
        collect_from_file(folder / f"{number}.jsonl", *call)
        for number, call in enumerate([("ok", 1), ("ok", 2), ("fail", None), ("ok", 2)])
    )
    printed.case.history.is_printed = True
    printed = printed._replace(checkers=dict.fromkeys(printed.checkers, NeedsFields()))
    unsettled = invalid._replace(case=invalid.case._replace(unsettled_keys=[None]))
    lost_key = collect(store_register_run(folder / "register", [1, 1, 1], promised="sequential"))
    simulated = [*collect_from_run(folder / "safe", True), *collect_from_run(folder / "risky", False)]
    return [valid, invalid, empty, printed, unsettled, lost_key, *simulated]


@pytest.fixture
def check(monkeypatch):
    """Return `check_case` for evidence that has been collected. It has no explanations, unless a test sets some."""
    for module in (histories, runs):
        monkeypatch.setattr(module, "EXPLANATIONS", [])

    def check(evidence):
        monkeypatch.setattr(checking, "collect_evidence", lambda case, request: evidence)
        return checking.check_case(evidence.case, evidence.request)

    return check


def summarize(results):
    return results.valid, set(results.rulings), set(results.broken), set(results.reasons)


def fail(*arguments):
    raise KeyError("it broke")


@pytest.mark.costly
def test_the_samples_have_all_verdicts_and_set_off_every_rule(samples, check):
    assert {(each.case.context.is_run, check(each).valid) for each in samples} == {
        (is_run, valid) for is_run in (False, True) for valid in (True, False, "unknown")
    }
    assert [rule.__name__ for rule in catalog.RULES if not any(list(rule(each)) for each in samples)] == []


@pytest.mark.costly
def test_shuffling_the_rules_changes_no_verdict(samples, check, monkeypatch):
    rng = Random(1)
    for evidence in samples:
        verdicts = deepcopy(evidence.verdicts)
        expected = check(evidence)
        assert decide(expected.rulings).valid == expected.valid
        for _ in range(4):
            monkeypatch.setattr(catalog, "RULES", rng.sample(catalog.RULES, len(catalog.RULES)))
            assert summarize(check(evidence)) == summarize(expected)
        assert evidence.verdicts == verdicts, "a rule has edited the evidence"


def overrule(evidence, results):
    results.valid = results.valid is not True
    results.rulings.append(Waiver("explanation", Reason("any", "all is well"), (ALL,), (ALL,)))
    results.broken.clear()


@pytest.mark.costly
@pytest.mark.parametrize("replacement", [None, fail, overrule], ids=["as they are", "raising", "overruling"])
def test_no_explanation_changes_a_verdict(samples, check, monkeypatch, replacement):
    expected = [summarize(check(evidence)) for evidence in samples]
    for module, explanations in ALL_EXPLANATIONS.items():
        monkeypatch.setattr(module, "EXPLANATIONS", [each._replace(add=replacement or each.add) for each in explanations])
    for evidence, summary in zip(samples, expected, strict=True):
        results = check(evidence._replace(verdicts=deepcopy(evidence.verdicts)))  # explanations annotate anomalies, and consume facts
        assert summarize(results) == summary
        steps = len(histories.EXPLANATIONS) + len(runs.EXPLANATIONS) * evidence.case.context.is_run
        assert len(results.incomplete) == (steps if replacement is fail else 0), results.incomplete


@pytest.mark.costly
def test_a_rule_that_raises_passes_nothing_and_hides_no_finding(samples, check, monkeypatch):
    def waive_and_fail(evidence):
        yield Waiver("broken", Reason("any", "all is well"), (ALL,), (ALL,))
        fail()

    before = [check(evidence).valid for evidence in samples]
    monkeypatch.setattr(catalog, "RULES", [waive_and_fail, *catalog.RULES])
    assert [check(evidence).valid for evidence in samples] == [False if valid is False else "unknown" for valid in before]


def test_a_check_of_the_record_that_raises_passes_nothing(samples, check, monkeypatch):
    valid_run = next(each for each in samples if each.case.context.is_run and check(each).valid is True)
    monkeypatch.setitem(record_checks.RECORD_CHECKS, "stays-down", fail)
    results = check(collect_evidence(valid_run.case, valid_run.request))
    assert (results.valid, [reason.code for reason in results.reasons][:1]) == ("unknown", [RULE_FAILED])
