"""The default verdict names replicas that still differ and a wait that gave up, and a promise of identical replicas is checked."""

import pytest

from splitbrain.checkers.replicas_differ import ReplicasDiffer
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.history.history import History
from tests.harness.scripted_runs import RunBuilder, run_cli

EQUAL = {"keys": 1, "worst": 5, "heals": [], "still": 0, "still_keys": 0, "examples": [], "silent": {}}
LACKING = {"key": "set", "lacks": {"n3": [15, 16, 17, 18, 19]}, "behind": {"n1": 0, "n2": 0, "n3": 5}}
DIFFERENT = {**EQUAL, "still": 5, "still_keys": 1, "examples": [LACKING], "unchanged_s": 30.0}


def build_run(kept):
    """Build a run with enough overlapping adds and reads to be valid. The final reads have only the first `kept` of 60."""
    script = RunBuilder("set")
    for element in range(60):
        at = 0.5 + element * 0.05
        script.op(at, element % 3, "add", element, until=at + 0.08)
        script.op(at + 0.01, 3, "read", None, list(range(element)))
    for process in range(3):
        script.op(46, process, "read", None, list(range(kept)))
    return script


def check(capsys, tmp_path, script):
    code, out, _ = run_cli(capsys, "check", script.write(tmp_path / "run"))
    return code, out.replace(str(tmp_path), "")


@pytest.mark.parametrize(("kept", "expected_code"), [(60, 0), (58, 1)])
def test_every_node_is_not_claimed_against_the_dumps(capsys, tmp_path, kept, expected_code):
    code, out = check(capsys, tmp_path, build_run(kept).event(44, "convergence", **DIFFERENT))
    assert code == expected_code and "n3 lacks 5" in out and "every node" not in out


@pytest.mark.parametrize(
    ("comparison", "verdict", "says"),
    [
        (EQUAL, "VALID", ""),
        (DIFFERENT, "INVALID", "n3 lacks 5"),
        ({**DIFFERENT, "examples": [{"key": "k", "values": {"n1": 1, "n2": 2, "n3": 1}}]}, "INVALID", "n2 has another value"),
        ({**DIFFERENT, "unchanged_s": 0.3}, "UNKNOWN", "catching up"),
        ({**EQUAL, "silent": {"n2": "no answer"}}, "UNKNOWN", "could not be compared"),
        (None, "UNKNOWN", "could not be compared"),
    ],
)
def test_promise_of_identical_replicas(capsys, tmp_path, comparison, verdict, says):
    script = build_run(60).event(0, "identical-replicas")
    if comparison is not None:
        script.event(44, "convergence", **comparison)
    _, out = check(capsys, tmp_path, script)
    assert out.startswith(verdict) and says in out


@pytest.mark.parametrize(("heal", "event", "valid"), [("ok", "lag", False), ("fail", "lag", "unknown"), ("ok", "interrupted", "unknown")])
def test_difference_proves_nothing_after_a_failed_heal_or_an_interruption(heal, event, valid):
    events = [{"event": "identical-replicas"}, {"event": event}, {"event": "convergence", **DIFFERENT}]
    history = History([Op(0, 0, "nemesis", heal, "heal", {"of": "all"})])
    assert ReplicasDiffer().check(history, CheckContext(events=events)).valid == valid


def test_run_that_gave_up_says_so_and_calls_nothing_lost(capsys, tmp_path):
    script = RunBuilder("set")
    for element in range(20):
        script.op(3 + element, 0, "add", element)
    for process, kept in enumerate((20, 14, 14)):
        script.op(46, process, "read", None, list(range(kept)))
    script.event(48, "final-reads", how="reads", waited_s=7.77, limit_s=30.0, ended="standstill", behind={})
    _, out = check(capsys, tmp_path, script)
    assert "gave up after 7.8 s" in out and "--final-wait" in out and "lost" not in out


@pytest.mark.parametrize(
    ("kept", "comparison", "meaning"),
    [
        (60, DIFFERENT, "this is no violation: clients saw none, and replicas may differ unless the target promises identical ones"),
        (60, EQUAL, "this is no violation by itself, and the final reads showed none"),
        (58, DIFFERENT, ""),
    ],
)
def test_only_a_valid_run_says_that_lagging_replicas_are_no_violation(capsys, tmp_path, kept, comparison, meaning):
    script = build_run(kept).event(44, "convergence", **comparison)
    script.event(48, "final-reads", how="replicas", waited_s=0.6, limit_s=30.0, ended="standstill", behind={})
    _, out = check(capsys, tmp_path, script)
    text = " ".join(out.split())
    assert "gave up after 0.6 s" in text and meaning in text
    assert text.count("this is no violation") == (1 if meaning else 0)
