"""Which mistake and consequence the messages of a trial show, and whether its `see` steps or its effects describe a finding."""

import pytest

from splitbrain.harness.apps.verdict import effects
from splitbrain.harness.apps.verdict.effects import Difference
from splitbrain.harness.apps.verdict.judge import Judge
from splitbrain.harness.apps.verdict.patterns import recognize_pattern
from tests.harness.apps.verdict.wallet_trials import ORDER, make_log, make_trial, parse_trace

REFUSED_AFTER_COMMIT = "COMMIT had taken effect on db, but the request was refused"


@pytest.mark.parametrize(
    ("trace", "pattern"),
    [
        (["api db COMMIT !", "api redis LPUSH ! lost-request"], ("dual-write", REFUSED_AFTER_COMMIT)),
        (["api db COMMIT !", "api redis LPUSH ! lost-answer"], ("", REFUSED_AFTER_COMMIT)),
    ],
)
def test_a_refusal_after_a_write_is_a_dual_write_only_if_another_server_lacks_its_effect(trace, pattern):
    messages = parse_trace(*trace)
    messages[0].writes = ["orders"]
    trial = make_trial({"a": "refused"}, 0, messages[1].fault, messages=messages)
    assert recognize_pattern(trial, parse_trace(*ORDER)) == pattern


@pytest.mark.parametrize(
    ("trace", "pattern"),
    [
        (["api db COMMIT ! crash-after"], ("dual-write", "it took effect, but LPUSH never reached redis")),
        ([ORDER[0], "api redis LPUSH ! lost-request"], ("dual-write", "COMMIT had taken effect on db, but LPUSH was not sent again")),
        ([*ORDER[:3], "worker pay POST ! duplicate"], ("retry-without-key", "pay got POST twice")),
        ([*ORDER[:3], "worker pay POST ! lost-answer", ORDER[3]], ("retry-without-key", "worker sent POST to pay again")),
        # The job came again, so the worker has not given it up.
        ([*ORDER[:3], "worker pay POST ! crash-before", ORDER[2]], ("", "POST was not sent again")),
    ],
)
def test_the_consequence_names_the_message(trace, pattern):
    trial = make_trial({"a": "ok"}, 0, "lost-answer", messages=parse_trace(*trace))
    assert recognize_pattern(trial, parse_trace(*ORDER)) == pattern


def test_a_held_read_is_no_read_modify_write():
    messages = parse_trace("api db SELECT", "api db SELECT race", "api db COMMIT !")
    assert recognize_pattern(make_trial({"a": "ok"}, 0, "race", messages=messages), []).name == ""


@pytest.mark.parametrize(
    ("in_rows", "outcome", "expected"),
    [
        (None, "ok", "missing-effect: see"),
        (None, "unsure", "half-done: see"),
        (effects.SIDE, "ok", "missing-effect: see"),  # a violation comes before a warning
        (effects.SIDE, "unsure", "bookkeeping: orders"),  # of two warnings, that of the rows is shown
        (effects.PENDING, "ok", "pending: orders"),  # the queued work explains the `see` steps
        (effects.DOUBLE, "ok", "double-effect: orders"),
    ],
)
def test_the_see_steps_describe_a_trial_only_if_the_rows_say_less(monkeypatch, in_rows, outcome, expected):
    trial = make_trial({"a": outcome}, 7, "lost-answer")
    log = make_log(trial, rules={})
    log.scenarios[0].has_effects = True
    judge = Judge(log, log.scenarios[0])
    monkeypatch.setattr(judge.baseline, "classify_outcomes", lambda _: {"a": outcome})
    monkeypatch.setattr(judge, "_find_difference", lambda *_: in_rows and Difference(in_rows, ("orders",), []))
    assert [broken.rule for broken in judge.list_broken(trial, trial.deadline)] == [expected]
