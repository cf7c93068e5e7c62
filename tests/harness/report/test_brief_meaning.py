"""What the brief verdict leaves out does not change what it says."""

import shlex
from pathlib import Path
from xml.etree import ElementTree

import pytest

from splitbrain.harness.apps.verdict.verdict import check_trials
from splitbrain.harness.check.timeline.intervals import FaultInterval, list_fault_labels
from splitbrain.harness.core.decisions.sweep import Coverage
from splitbrain.harness.core.protocols.impact import Impact
from splitbrain.harness.report import brief
from splitbrain.harness.report.junit import write_junit
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.store.crashes import Crash, Failure, Finding, SweepResult
from splitbrain.harness.sweeps.verdict import convert_sweep
from testkit.harness.trial_logs import OVERSOLD, make_buggy_log

FULL = ("example", "\n".join(f"step {number}" for number in range(14)))  # with the headline, it leaves one line
MODEL = ("expected", "serializable: transactions behave as if run one at a time, " + "in some order " * 9)


def squash(*parts, verdict="INVALID"):
    return " ".join(" ".join(brief.format_brief([(verdict, "x: headline"), *parts])).split())


def test_full_verdict_on_a_file_still_names_the_consistency_model():
    assert "expected serializable: transactions behave" in squash(MODEL, FULL)


def test_actual_effects_are_never_shown_without_the_expected_ones():
    effects = [("expected", "orders unchanged"), ("actual", "orders +1 row"), ("tested", "scenario checkout")]
    assert "expected orders unchanged actual orders +1 row" in squash(*effects, FULL)


def test_assumption_is_never_cut():
    assumption = "; ".join(f"key {number} starts as null" for number in range(90))
    assert assumption in squash(FULL, ("assumption", assumption))


def test_confirmed_finding_leads_and_the_others_say_that_they_are_not():
    log = make_buggy_log()
    log.trials = [each for each in log.trials if each.repeats is None or each.injections[0].fault == "crash-before"]
    lines = make_report(check_trials(log, "run")).format().splitlines()
    assert "every order is charged" in lines[0] and any(line.startswith("  evidence      confirmed") for line in lines)
    others = [line[16:] for line in lines if " is broken when " in line]
    assert others and all(line.startswith("not confirmed: ") for line in others) and any(OVERSOLD in line for line in others)


def test_fault_that_had_lapsed_is_not_said_to_have_cut_a_node_off():
    fault = FaultInterval(
        "partition", 0, 0, 1, 0, 1, True, False, False, {"pairs": [["n1", "n2"], ["n2", "n1"]]}, "", impact=Impact(state="isolated")
    )
    assert list_fault_labels(fault, 2)[0] == "n1 cut off from n2"
    assert list_fault_labels(fault._replace(unverified="traffic bypassed it"), 2) == ["not verified"]


@pytest.mark.parametrize(
    ("verdict", "labels"),
    [
        ("VALID", ("not tested", "scope", "not exercised", "not reached", "not tried", "not checked", "skipped", "note", "allowed")),
        ("INVALID", ("result", "assumption", "evidence", "intermittent", "replay")),
        ("UNKNOWN", ("detail", "run again")),
    ],
)
def test_caveats_and_alerts_stay_when_there_is_no_room(verdict, labels):
    labels = (*labels, "left behind", "cut short", "warning", "blocked", "outage", "fix", "example", "timeline")
    shown = squash(*((label, f"what {label} says") for label in labels), ("next step", "line\n" * 16 + "end"), verdict=verdict)
    assert [label for label in labels if f"what {label} says" not in shown] == []


def test_command_for_the_details_can_be_pasted():
    assert shlex.split(brief.point_to_details("my store/it's a run")[1]) == ["splitbrain", "show", "my store/it's a run", "--details"]


def test_sweep_leads_with_lost_data_and_qualifies_its_warnings():
    def find(anomaly, effect, **fields):
        failure = Failure("kill", Crash(fault="kill"), anomaly, effect, "1.jsonl")
        return Finding(f"kill: {effect}", anomaly, [failure], "kill", run="run", **fields)

    findings = [find("not-recovered", "it does not start", confirmed=True), find("lost-write", "2 writes lost", confirmed=True)]
    findings += [find("lost-write", "3 writes lost"), find("lost-write", "4 writes lost", confirmed=True, unpromised="fsync is off")]
    text = make_report(convert_sweep(SweepResult("store", False, "", 3.0, Coverage(), findings, {}, []), Path("store"))).format()
    assert text.startswith("INVALID  after a fault, 2 writes lost\n") and "also found    it does not start, from kill\n" in text
    assert "not confirmed: kill: 3 writes lost" in text and "not promised: kill: 4 writes lost" in text


def test_valid_sweep_has_a_next_step():
    text = make_report(convert_sweep(SweepResult("store", True, "", 3.0, Coverage(), [], {}, []), Path("store"))).format()
    assert "  next step     this covers only the calls of this load" in text


def test_junit_has_the_whole_summary_because_its_reader_cannot_ask_for_details(tmp_path):
    write_junit(tmp_path / "junit.xml", [(check_trials(make_buggy_log(), "run"), 1.0)])
    text = ElementTree.parse(tmp_path / "junit.xml").find("*/*/failure").text
    assert text.count("  replay ") == 5 and "  tested " in text
