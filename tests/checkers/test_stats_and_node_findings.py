"""What stats, not-recovered and unexpected-exit put into results.json, and that every name of `--as` has its checkers."""

import pytest

from splitbrain.checkers.as_models import MODELS
from splitbrain.checkers.models import model_named
from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.checkers.stats import Stats
from splitbrain.checkers.unexpected_exit import UnexpectedExit
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.settings.registry import find, list_registered
from splitbrain.harness.history.history import History
from testkit.checkers.histories_availability import SimulatedRun


def history(*ended):
    """Build a sequential history from (f, outcome, error)."""
    ops = []
    for process, (f, outcome, error) in enumerate(ended):
        ops.append(Op(len(ops), len(ops), process, "invoke", f))
        if outcome:
            ops.append(Op(len(ops), len(ops), process, outcome, f, error=error))
    return History(ops)


def test_stats_counts_each_f_by_outcome_and_ranks_errors():
    errors = [("write", "info", f"timeout {n % 10}") for n in range(30)] + [("write", "fail", "refused")] * 5
    ops = history(("read", "ok", None), ("read", None, None), ("write", "ok", None), *errors)
    facts = Stats().check(ops, CheckContext()).facts
    assert facts["ops"] == 38
    assert facts["by_f"] == {"read": {"ok": 1, "fail": 0, "info": 1}, "write": {"ok": 1, "fail": 5, "info": 30}}
    assert list(facts["errors"].items())[:2] == [("fail: refused", 5), ("info: timeout 0", 3)]
    assert len(facts["errors"]) == 8


def test_stats_cuts_long_errors_and_ignores_the_nemesis():
    ops = history(("read", "ok", None), ("read", "info", "x" * 500)).ops
    ops += [Op(4, 4, "nemesis:0", "invoke", "kill"), Op(5, 5, "nemesis:0", "info", "kill", error="no pid")]
    facts = Stats().check(History(ops), CheckContext()).facts
    assert list(facts["by_f"]) == ["read"]
    assert [len(error) for error in facts["errors"]] == [len("info: ") + 120]


def test_the_reason_of_an_f_that_never_succeeded_names_its_count_and_an_error():
    ops = history(("read", "ok", None), ("cas", "fail", "refused"), ("cas", None, None))
    verdict = Stats().check(ops, CheckContext(is_run=True))
    assert (verdict.valid, verdict.reason) == ("unknown", "no cas succeeded: 2 attempted; fail: refused")
    assert "no error was recorded" in Stats().check(history(("cas", None, None)), CheckContext(is_run=True)).reason


def test_each_unrecovered_node_is_an_anomaly_with_its_error():
    events = [{"event": "not-recovered", "node": f"n{n}", "waited_s": 12.5, "says": "refused", "time": n} for n in (1, 2)]
    verdict = NotRecovered().check(History([]), CheckContext(events=[*events, {"event": "phase", "phase": "final", "time": 3}]))
    assert (verdict.valid, verdict.counts) == (False, {"not-recovered": 2})
    assert [anomaly.witness for anomaly in verdict.anomalies] == [{"node": n, "waited_s": 12.5, "says": "refused"} for n in ("n1", "n2")]
    assert "n1 did not recover within 12.5 s" in verdict.anomalies[0].message


def test_a_node_that_has_exited_is_not_said_to_have_run_out_of_time():
    events = [{"event": "not-recovered", "node": "n1", "waited_s": 0.3, "says": "its service exited with code 1", "time": 1}]
    (anomaly,) = NotRecovered().check(History([]), CheckContext(events=events)).anomalies
    assert "exited with code 1" in anomaly.message and "0.3 s" not in anomaly.message


def test_a_broken_node_is_not_blamed_on_a_fault_after_which_it_has_served():
    run = SimulatedRun().inject("pause", 3, 4, rejoins={"n1": None}, nodes=["n1"])  # the next fault came before it was seen to serve
    run.inject("stop", 5, 6, rejoins={"n1": 8}, nodes=["n1"]).inject("kill", 12, 14, rejoins={"n1": None}, nodes=["n1"])
    (anomaly,) = NotRecovered().check(*run.emit(32, "not-recovered", node="n1", waited_s=4, says="refused").finish()).anomalies
    assert anomaly.witness["after"].startswith("kill")


def healed(outcome, value, error=None):
    return History([Op(0, 0, "nemesis", "invoke", "heal", {"of": "all"}), Op(1, 1, "nemesis", outcome, "heal", value, error)])


def test_run_without_a_final_heal_is_unknown():
    """A run that was killed before its end, or whose heal was abandoned, never checked whether its nodes serve again."""
    asked = {"of": "all", "not_recovered": []}
    run = CheckContext(is_run=True)
    assert NotRecovered().check(healed("ok", asked), run).valid is True
    for seen in (history(("read", "ok", None)), healed("info", {"of": "all"}, "timeout"), History(healed("ok", asked).ops[:1])):
        verdict = NotRecovered().check(seen, run)
        assert (verdict.valid, verdict.reason[:13]) == ("unknown", "the run ended")
        assert NotRecovered().check(seen, CheckContext()).valid is True  # a bare file promises nothing about nodes
    assert NotRecovered().check(History([*healed("info", {"of": "all"}).ops, *healed("ok", asked).ops]), run).valid is True
    left = NotRecovered().check(healed("fail", asked, "n1 is killed"), run)
    assert (left.valid, left.reason) == ("unknown", "not all faults could be healed: n1 is killed")


def test_node_left_broken_by_the_harness_is_not_an_anomaly():
    """If the fault agent was lost, or Docker refused to start the container, a node that is down says nothing about the system."""
    lost = {"event": "not-recovered", "node": "n1", "waited_s": 9.0, "says": "refused", "time": 9}

    def judged(ours, left, *events):
        evidence = {"healed": False, "left": left, "ours": ours, "tokens": {}}
        value = {"of": "all", "not_recovered": [lost], "evidence": evidence}
        return NotRecovered().check(healed("fail", value, "; ".join(left)), CheckContext(is_run=True, events=[*events, lost]))

    agent = "the fault agent was lost 4 times"
    verdict = judged([agent], [agent, "n1 did not start"])
    assert verdict.valid == "unknown" and "n1 did not recover, which is inconclusive" in verdict.reason and agent in verdict.reason
    assert not verdict.anomalies
    assert judged([], ["n1 did not start"]).valid is False  # it was started, and ended: recovery is what was tested
    refused, healing = {"event": "start-failed", "node": "n1", "says": "no space left"}, {"event": "phase", "phase": "heal"}
    assert judged([], ["n1 did not start"], healing, refused).valid == "unknown"
    assert judged([], ["n1 did not start"], refused, healing).valid is False  # refused once, started later
    assert judged([], ["n1 did not start"], healing, {**refused, "node": "n2"}).valid is False


def test_every_exit_is_counted_and_eight_are_shown():
    events = [{"event": "unexpected-exit", "node": "n1", "code": 3, "time": n * 10**9} for n in range(11)]
    verdict = UnexpectedExit().check(History([]), CheckContext(events=events))
    assert (verdict.valid, verdict.counts, len(verdict.anomalies)) == (False, {"unexpected-exit": 11}, 8)
    assert verdict.anomalies[3].message == "the service of n1 exited unexpectedly at 3.0 s with code 3"
    assert verdict.anomalies[3].witness["code"] == 3


@pytest.mark.parametrize("name", sorted(MODELS))
def test_every_model_builds_its_checkers(name):
    assert MODELS[name].consistency == "" or model_named(MODELS[name].consistency)  # "": it measures, or says what holds
    assert MODELS[name].checkers
    for spec in MODELS[name].checkers:
        checker = find("checkers", spec.name)(**spec.options)
        assert checker.name == spec.name


@pytest.mark.parametrize("name", list_registered("checkers"))
def test_registered_checker_has_its_name_and_accepts_an_empty_history(name):
    checker = find("checkers", name)()
    assert checker.name == name
    verdict = checker.check(History([]), CheckContext())
    assert verdict.valid is not False


@pytest.mark.parametrize(
    ("code", "says", "ending"),
    [
        (3, "n1 exited unexpectedly with code 3; last output: lost n2", " with code 3; last output: lost n2"),
        (3, "n1 exited with code 3 unexpectedly; it said last: lost n2", " with code 3; last output: lost n2"),  # an earlier release
        (3, "n1 exited with code 3 unexpectedly", " with code 3"),
        (-6, "n1 was killed by signal SIGABRT; last output: bye", " with code -6; n1 was killed by signal SIGABRT; last output: bye"),
        (None, "n1 exited; last output: bye", "; last output: bye"),
    ],
)
def test_unexpected_exit_quotes_only_the_service_as_last_output(code, says, ending):
    events = [{"event": "unexpected-exit", "node": "n1", "code": code, "says": says, "time": 10**9}]
    (anomaly,) = UnexpectedExit().check(History([]), CheckContext(events=events)).anomalies
    assert anomaly.message == f"the service of n1 exited unexpectedly at 1.0 s{ending}"
