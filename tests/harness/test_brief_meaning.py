"""What the brief verdict leaves out does not change what it says."""

import shlex
from pathlib import Path
from xml.etree import ElementTree

import pytest

from splitbrain.harness.check.crash_sweep import convert_sweep
from splitbrain.harness.check.intervals import FaultInterval, list_fault_labels
from splitbrain.harness.check.scenarios.verdict import check_trials
from splitbrain.harness.core.sweep import Coverage
from splitbrain.harness.report import brief
from splitbrain.harness.report.headline import shorten_sentence
from splitbrain.harness.report.junit import write_junit
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.crashes import Crash, Failure, Finding, SweepResult
from splitbrain.harness.store.results import Results
from testkit.harness.trial_logs import OVERSOLD, make_buggy_log

FULL = ("example", "\n".join(f"step {number}" for number in range(14)))  # with the headline, it leaves one line
MODEL = ("expected", "serializable: transactions behave as if run one at a time, " + "in some order " * 9)


def squash(*parts, verdict="INVALID"):
    return " ".join(" ".join(brief.format_brief([(verdict, "x: headline"), *parts])).split())


def test_full_verdict_on_a_file_still_names_the_consistency_model():
    assert "expected serializable example step 0" in squash(MODEL, FULL)
    assert squash(MODEL, FULL, ("model", "list-append, guessed")).endswith("step 13 model list-append, guessed; expected: serializable")
    assert "serializable" not in squash(("tested", "etcd"), MODEL, FULL)


def test_actual_effects_are_never_shown_without_the_expected_ones():
    effects = [("expected", "orders unchanged"), ("actual", "orders +1 row"), ("tested", "scenario checkout")]
    assert "expected orders unchanged actual orders +1 row" in squash(*effects, FULL)


def test_assumption_is_never_cut():
    assumption = "; ".join(f"key {number} starts as null" for number in range(90))
    assert assumption in squash(FULL, ("assumption", assumption))


def test_next_step_says_where_the_accept_line_is_if_it_is_not_shown():
    parts = [("to accept", 'accept."race" = "YOUR REASON"'), ("next step", "add its `accept` line")]
    assert squash(*parts).endswith("`accept` line") and squash(FULL, *parts).endswith("`accept` line (the line is in --details)")


@pytest.mark.parametrize(
    "text",
    [
        '"paid once" is broken when [a -> b: POST] was lost, and then b crashed right after [b -> c: COMMIT]',
        "1 acknowledged write lost, from kill after fsync (first crash: power cut before the rename of `a`)",
        "the balance may be read as negative: only if an overdraft was never allowed for this account",
        "not promised: not confirmed: power cut after the write of `data/000001.log` and before its fsync",
    ],
)
def test_condition_is_not_dropped_silently(text):
    assert shorten_sentence(text, 70).endswith(" …")


def test_confirmed_finding_leads_and_the_others_say_that_they_are_not():
    log = make_buggy_log()
    log.trials = [each for each in log.trials if each.repeats is None or each.injections[0].fault == "crash-before"]
    lines = make_report(check_trials(log, "run")).format().splitlines()
    assert "every order is charged" in lines[0] and any(line.startswith("  evidence      confirmed") for line in lines)
    others = [line[16:] for line in lines if " is broken when " in line]
    assert others and all(line.startswith("not confirmed: ") for line in others) and any(OVERSOLD in line for line in others)


def test_huge_text_is_not_wrapped_again_for_each_version(monkeypatch):
    wrapped, wrap = [], brief.wrap_paragraph
    monkeypatch.setattr(brief, "wrap_paragraph", lambda label, text, width: wrapped.append(len(text)) or wrap(label, text, width))
    assert len(make_report(Results(1, "x", "unknown", "word " * 40_000)).format().splitlines()) <= 15
    assert sum(wrapped) < 200_000


def test_fault_that_had_lapsed_is_not_said_to_have_cut_a_node_off():
    fault = FaultInterval("partition", 0, 0, 1, 0, 1, True, False, False, {"pairs": [["n1", "n2"], ["n2", "n1"]]}, "")
    assert list_fault_labels(fault, 2)[0] == "n1 cut off from n2"
    assert list_fault_labels(fault._replace(unverified="traffic bypassed it"), 2) == ["not verified"]


@pytest.mark.parametrize(
    ("verdict", "labels"),
    [
        ("VALID", ("not tested", "scope", "not exercised", "not reached", "not tried", "not checked", "skipped", "note", "allowed")),
        ("INVALID", ("result", "assumption", "evidence", "intermittent", "replay")),
        ("UNKNOWN", ("in full", "run again")),
    ],
)
def test_caveats_and_alerts_stay_when_there_is_no_room(verdict, labels):
    labels = (*labels, "left behind", "cut short", "warning", "blocked")
    shown = squash(*((label, f"what {label} says") for label in labels), ("next step", "line\n" * 16 + "end"), verdict=verdict)
    assert [label for label in labels if f"what {label} says" not in shown] == []


def test_cause_and_example_say_that_they_were_cut():
    faults = "; ".join(f"kill of n{number} (1.0 to 2.0 s)" for number in range(20))
    shown = squash(FULL, ("likely cause", faults))
    assert "2.0 s); more in --details" in shown and "kill of n19" not in shown
    assert "example (only the end; --details shows all of it) step " in shown and "step 13" in shown and "step 0" not in shown


def test_example_without_its_transactions_says_what_their_names_are():
    rows = [f"T{number} (process 0, committed): read x = 1" for number in range(1, 20)]
    shown = squash(("example", "\n".join([*rows, "why this is wrong: T1 would have to come before itself"])))
    assert "T1, T2, … are transactions) why this is wrong: T1 would" in shown and "committed" not in shown
    assert "are transactions" in squash(("example", "T1 must precede T2\n" * 20 + "why"))
    assert "are transactions" not in squash(("example", "the tank T1 is empty\n" * 20 + "why"))


def test_command_for_the_details_can_be_pasted():
    assert shlex.split(brief.point_to_details("my store/it's a run")[1]) == ["splitbrain", "show", "my store/it's a run", "--details"]


def test_sweep_leads_with_lost_data_and_qualifies_its_warnings():
    def find(anomaly, effect, **fields):
        failure = Failure("kill", Crash(fault="kill"), anomaly, effect, "1.jsonl")
        return Finding(f"kill: {effect}", anomaly, [failure], "kill", run="run", **fields)

    findings = [find("not-recovered", "it does not start", confirmed=True), find("lost-write", "2 writes lost", confirmed=True)]
    findings += [find("lost-write", "3 writes lost"), find("lost-write", "4 writes lost", confirmed=True, unpromised="fsync is off")]
    text = make_report(convert_sweep(SweepResult("store", False, "", 3.0, Coverage(), findings, {}, []), Path("store"))).format()
    assert text.startswith("INVALID  store: after a fault, 2 writes lost\n") and "also found    it does not start, from kill\n" in text
    assert "not confirmed: kill: 3 writes lost" in text and "not promised: kill: 4 writes lost" in text


def test_valid_sweep_has_a_next_step():
    text = make_report(convert_sweep(SweepResult("store", True, "", 3.0, Coverage(), [], {}, []), Path("store"))).format()
    assert "  next step     this covers only the calls of this load" in text


def test_other_finding_is_shortened_to_its_count_and_name():
    found = "51 dependency cycles: a transaction missed a write of one that it depends on, so no snapshot explains it (G-single-item)"
    assert "also found 51 dependency cycles (G-single-item) (and 2 more in --details)" in squash(("also found", f"{found}\nb\nc"), FULL)


def test_transactions_of_an_example_are_shown_all_or_none():
    example = "\n".join([f"T1 (process 1): {'read x; ' * 30}", "T2 (process 2): read x", "why this is wrong: both read x"])
    shown = squash(("example", example), ("next step", "line\n" * 11 + "end"))
    assert "are transactions) why this is wrong: both read x" in shown


def test_junit_has_the_whole_summary_because_its_reader_cannot_ask_for_details(tmp_path):
    write_junit(tmp_path / "junit.xml", [(check_trials(make_buggy_log(), "run"), 1.0)])
    text = ElementTree.parse(tmp_path / "junit.xml").find("*/*/failure").text
    assert text.count("  replay ") == 5 and "  tested " in text
