"""A run that tested nothing is not valid: too few successes, faults that never happened and missing final reads give `unknown`."""

import pytest

from splitbrain.checkers.coverage import Coverage
from splitbrain.checkers.not_recovered import NotRecovered
from splitbrain.checkers.stats import Stats
from splitbrain.checkers.unexpected_exit import UnexpectedExit
from splitbrain.harness.check.interface.protocol import CheckContext
from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.harness.history.history import History
from tests.checkers.coverage_runs import Log, S, check_coverage, context, log_with_enough_ops


def test_enough_ops_in_and_outside_the_fault_phase_pass():
    assert check_coverage(log_with_enough_ops()).valid is True


@pytest.mark.parametrize(
    ("log", "says"),
    [
        (Log().client(5 * S, count=25).client(15 * S, count=19), "only 19 write operations succeeded in the fault phase"),
        (Log().client(5 * S, count=3).client(15 * S, count=25), "only 3 write operations succeeded outside the fault phase"),
        (Log().client(5 * S, count=25).client(15 * S, count=25, type_="info"), "only 0 write operations succeeded in the fault phase"),
    ],
)
def test_too_few_successes_are_unknown(log, says):
    verdict = check_coverage(log)
    assert verdict.valid == "unknown"
    assert says in verdict.reason


def test_a_fault_asked_for_and_never_exercised_is_unknown_though_another_was():
    log = log_with_enough_ops().fault("kill", 11 * S, 12 * S).fault("partition", 11 * S, 12 * S, exercised=False, line=1)
    verdict = check_coverage(log, faults={"kill": {"possible": True}, "partition": {"possible": True}})
    assert verdict.valid == "unknown"
    assert "partition was injected once, but no traffic of the nodes was seen on the affected links" in verdict.reason
    assert "kill" not in verdict.reason


def test_in_place_and_exercised_must_be_the_same_injection():
    log = log_with_enough_ops().fault("kill", 11 * S, 12 * S, in_place=False, why="no pid").fault("kill", 13 * S, 14 * S, exercised=False)
    verdict = check_coverage(log, faults={"kill": {"possible": True}})
    assert verdict.valid == "unknown"
    assert "no pid" in verdict.reason


def test_faults_that_failed_for_one_reason_share_one_statement():
    log, reasons = log_with_enough_ops(), {"kill": "the agent was lost", "clock": "no vDSO", "pause": "the agent was lost"}
    for line, (kind, why) in enumerate(reasons.items()):
        log.fault(kind, 11 * S, 12 * S, in_place=False, exercised=False, why=why, line=line)
    verdict = check_coverage(log, faults={kind: {"possible": True} for kind in reasons})
    assert verdict.valid == "unknown"
    assert verdict.reason.split("; ") == [
        "the run did not test kill, pause: kill, pause were never verified to be in effect (the agent was lost)",
        "the run did not test clock: clock was attempted once, but never verified to be in effect (no vDSO)",
    ]


@pytest.mark.parametrize(("request_", "in_place", "valid"), [({"drawn": True}, False, True), ({}, True, "unknown")])
def test_faults_that_were_drawn_or_verified_are_not_grouped_as_unverified(request_, in_place, valid):
    log = log_with_enough_ops().fault("clock", 11 * S, 12 * S)
    for kind in ("kill", "pause"):
        log.fault(kind, 11 * S, 12 * S, in_place=False, exercised=False, why="no pid")
        log.fault(kind, 13 * S, 14 * S, in_place=in_place, exercised=False, why="no pid")
    verdict = check_coverage(log, faults={kind: {"possible": True, **request_} for kind in ("clock", "kill", "pause")})
    assert verdict.valid == valid and "were never verified" not in (verdict.reason or "")


def test_unsupported_fault_is_reported_and_unknown_only_if_required():
    log = log_with_enough_ops().fault("kill", 11 * S, 12 * S)
    faults = {"kill": {"possible": True}, "clock": {"possible": False, "why": "ptrace is forbidden"}}
    verdict = check_coverage(log, faults=faults)
    assert verdict.valid is True
    assert "clock was not tested: ptrace is forbidden" in verdict.reason
    assert check_coverage(log, faults=faults, require_faults=True).valid == "unknown"


def test_run_with_no_supported_fault_is_unknown():
    verdict = check_coverage(log_with_enough_ops(), faults={"clock": {"possible": False, "why": "ptrace is forbidden"}})
    assert verdict.valid == "unknown"
    assert "none of the requested faults" in verdict.reason


def test_every_node_needs_its_final_read():
    requires = [Require("write"), Require("read", "final")]
    log = log_with_enough_ops().client(31 * S, f="read", node="n1")
    verdict = check_coverage(log, requires=requires)
    assert verdict.valid == "unknown"
    assert "no final read succeeded on n2" in verdict.reason
    assert check_coverage(log.client(32 * S, f="read", node="n2"), requires=requires).valid is True


def test_power_counts_ok_ops_per_node_during_each_kind_of_fault():
    log = Log().fault("kill", 10 * S, 20 * S)
    log.client(5 * S, count=25).client(15 * S, count=20, node="n1").client(16 * S, count=3, node="n2")
    verdict = check_coverage(log, faults={"kill": {"possible": True}})
    assert verdict.facts["power"]["ok_per_node_during"] == {"kill": {"n1": 20, "n2": 3}}


def test_heal_all_ends_open_faults_and_carries_their_evidence():
    log = Log()
    at = log.add(1 * S, "nemesis:0", "invoke", "pause", {"line": 0})
    log.add(1 * S, "nemesis:0", "ok", "pause", {"nodes": ["n1"]})
    log.add(9 * S, "nemesis", "invoke", "heal", {"of": "all"})
    log.add(9 * S, "nemesis", "ok", "heal", {"of": "all", "evidence": {"healed": True, "tokens": {str(at): {"exercised": True}}}})
    (interval,) = fault_intervals(History(log.ops))
    assert (interval.kind, interval.in_place, interval.exercised, interval.end) == ("pause", True, True, 9 * S)


def test_stats_of_no_client_op_is_unknown_even_for_a_file():
    history = History(Log().fault("kill", 1, 2).ops)
    assert Stats().check(history, CheckContext()).valid == "unknown"


def test_stats_of_a_run_with_an_f_that_never_succeeded_is_unknown_but_a_file_passes():
    history = History(Log().client(1, f="cas", type_="fail").client(2).ops)
    verdict = Stats().check(history, context())
    assert verdict.valid == "unknown"
    assert "no cas succeeded" in verdict.reason
    assert Stats().check(history, CheckContext()).valid is True


def test_an_open_op_counts_as_info():
    log = Log().client(1)
    log.add(2, 1, "invoke", "write")
    assert Stats().check(History(log.ops), CheckContext()).facts["by_f"]["write"] == {"ok": 1, "fail": 0, "info": 1}


def test_findings_about_nodes_come_from_the_events():
    events = [
        {"event": "not-recovered", "time": 5 * S, "node": "n2", "waited_s": 30.0, "says": "connection refused"},
        {"event": "unexpected-exit", "time": 4 * S, "node": "n3", "code": 2, "says": "panic: tocommit"},
    ]
    gone = NotRecovered().check(History([]), context(events=events))
    ended = UnexpectedExit().check(History([]), context(events=events))
    assert gone.valid is False and "n2 did not recover within 30 s" in gone.anomalies[0].message
    assert ended.valid is False and "panic: tocommit" in ended.anomalies[0].message
    assert UnexpectedExit().check(History([]), context()).valid is True


@pytest.mark.parametrize(
    ("event", "reason"),
    [
        ({"event": "lost", "says": "the fault agent was lost 4 times"}, "the run was cut short: the fault agent was lost 4 times"),
        (
            {"event": "damaged", "says": "line 7 of events.jsonl is damaged"},
            "line 7 of events.jsonl is damaged, and its content is unknown",
        ),
        ({"event": "unexpected-exiu", "node": "n1"}, "the event `unexpected-exiu` is not one of this release, and its content is unknown"),
    ],
)
def test_a_run_that_lost_its_cluster_or_its_events_is_unknown(event, reason):
    log = Log().client(S, count=20).client(11 * S, count=20)
    assert check_coverage(log).valid is True
    verdict = check_coverage(log, events=[{"time": 12 * S, **event}])
    assert (verdict.valid, verdict.reason) == ("unknown", reason)


def add_heal_all(log, time, outcome="ok", tokens=None):
    log.add(time, "nemesis", "invoke", "heal", {"of": "all"})
    log.add(time + 1, "nemesis", outcome, "heal", {"of": "all", "evidence": {"healed": True, "tokens": tokens or {}}})


def test_restart_interval_ends_at_its_own_completion():
    log = Log()
    log.add(12 * S, "nemesis:0", "invoke", "restart", {"line": 0})
    log.add(13 * S, "nemesis:0", "ok", "restart", {"line": 0, "nodes": ["n1"], "evidence": {"exercised": True}})
    log.client(12 * S, count=3).client(15 * S, count=20)
    add_heal_all(log, 20 * S)
    (interval,) = fault_intervals(History(log.ops))
    assert (interval.start, interval.end, interval.last, interval.exercised) == (12 * S, 13 * S, 1, True)
    assert check_coverage(log, requires=[]).facts["power"]["ok_per_node_during"] == {"restart": {"n1": 3}}


def test_later_heal_supersedes_a_heal_with_unknown_outcome():
    log = Log()
    log.add(12 * S, "nemesis:0", "invoke", "partition", {"line": 0})
    log.add(12 * S + 1, "nemesis:0", "ok", "partition", {"line": 0})
    log.add(14 * S, "nemesis:0", "invoke", "heal", {"of": 0})
    log.add(15 * S, "nemesis:0", "info", "heal", {"of": 0}, error="timeout")
    (interval,) = fault_intervals(History(log.ops))
    assert (interval.end, interval.exercised) == (15 * S, False)
    add_heal_all(log, 20 * S, tokens={"0": {"exercised": True}})
    (interval,) = fault_intervals(History(log.ops))
    assert (interval.end, interval.last, interval.exercised) == (20 * S + 1, 5, True)


@pytest.mark.parametrize(
    ("time", "says"), [(1, "in the fault phase, 20 are needed for a verdict. hint: increase --time-limit"), (11, "outside the fault phase")]
)
def test_too_few_successes_come_with_a_hint(time, says):
    reason = check_coverage(Log().client(time * S, count=25)).reason
    assert reason.startswith("only 0 write operations succeeded") and says in reason
    assert ("increase --healthy or --rate" in reason) is (time == 11)


IDLE_LINE_EVENT = {
    "event": "idle-line",
    "line": 3,
    "fault": "pause",
    "says": "line 3 (pause) waited for primary-changed, which did not happen",
}


def test_idle_schedule_line_is_reported_in_unknown_and_valid_verdicts():
    verdict = check_coverage(log_with_enough_ops(), faults={"pause": {"possible": True}}, events=[IDLE_LINE_EVENT])
    assert verdict.valid == "unknown" and "(line 3 (pause) waited for primary-changed, which did not happen)" in verdict.reason
    log = log_with_enough_ops().fault("pause", 11 * S, 12 * S).fault("pause", 13 * S, 14 * S, in_place=False, why="n1 was down")
    verdict = check_coverage(log, faults={"pause": {"possible": True}}, events=[IDLE_LINE_EVENT])
    assert verdict.valid is True and IDLE_LINE_EVENT["says"] in verdict.reason
    assert verdict.facts["idle_lines"] == [IDLE_LINE_EVENT["says"]]


def test_permanently_damaged_files_are_listed():
    log = log_with_enough_ops()
    shown = {"n2": {"in_place": True, "damaged": ["/data/b", "/data/a"]}, "n1": {"in_place": True}}
    log.add(11 * S, "nemesis:0", "invoke", "bit_flip", {"line": 0})
    log.add(12 * S, "nemesis:0", "ok", "bit_flip", {"nodes": ["n1", "n2"], "evidence": {"nodes": shown}})
    assert check_coverage(log).facts["damaged"] == {"n2": ["/data/a", "/data/b"]}
    log.add(13 * S, "nemesis", "invoke", "heal", {"of": "all"})
    # the fault was interrupted before it could report this
    log.add(13 * S, "nemesis", "ok", "heal", {"of": "all", "evidence": {"damaged": {"n3": ["/data/c"]}}})
    assert check_coverage(log).facts["damaged"] == {"n2": ["/data/a", "/data/b"], "n3": ["/data/c"]}
    assert "damaged" not in check_coverage(log_with_enough_ops().fault("pause", 11 * S, 12 * S)).facts


def test_unexercised_fault_from_a_random_mix_is_only_reported():
    log = log_with_enough_ops().fault("kill", 11 * S, 12 * S).fault("partition", 11 * S, 12 * S, exercised=False, line=1)
    drawn = {"kill": {"possible": True, "drawn": True}, "partition": {"possible": True, "drawn": True}}
    verdict = check_coverage(log, faults=drawn)
    assert verdict.valid is True and "partition was not tested: chosen at random, but never both verified and exercised" in verdict.reason
    alone = log_with_enough_ops().fault("partition", 11 * S, 12 * S, exercised=False)
    assert check_coverage(alone, faults={"partition": drawn["partition"]}).valid == "unknown"


def test_each_command_counts_by_itself():
    def command(log, line, code):
        value = {"line": line, "name": "go" if line else "", "params": {"run": "x"}}
        ended = {
            **value,
            "over": True,
            "nodes": ["n1"],
            "evidence": {"exercised": True, "nodes": {"n1": {"code": code, "out": "", "err": ""}}},
        }
        log.add(12 * S, f"nemesis:{line}", "invoke", "command", value)
        log.add(
            13 * S, f"nemesis:{line}", "ok" if code == 0 else "fail", "command", ended, error=None if code == 0 else "exit code 1 in n1"
        )
        return log

    faults = {"command": {"possible": True}}
    fine = check_coverage(command(log_with_enough_ops(), 0, 0), faults=faults)
    assert fine.valid is True and [(each["line"], each["ok"]) for each in fine.facts["commands"]] == [(1, True)]
    failed = check_coverage(command(command(log_with_enough_ops(), 0, 0), 1, 1), faults=faults)
    assert (failed.valid, failed.reason) == ("unknown", "the command go did not succeed (exit code 1 in n1): the run did not test it")
    waited = {"event": "idle-line", "line": 2, "fault": "command", "says": "line 2 (command) waited for cut ends, which did not happen"}
    idle = check_coverage(command(log_with_enough_ops(), 0, 0), faults=faults, events=[waited])
    assert (idle.valid, idle.reason) == ("unknown", f"{waited['says']}: the run did not test it")


def test_killed_run_is_reported_as_killed_not_as_unexercised():
    phases = [{"event": "phase", "time": S * at, "phase": name} for at, name in enumerate(("healthy", "fault"))]
    ops = [Op(0, 1, "nemesis:0", "invoke", "kill", {}), Op(1, 2, "nemesis:0", "ok", "kill", {"nodes": ["n2"]})]
    context = CheckContext(is_run=True, events=phases, faults={"kill": {"possible": True, "why": ""}})
    assert Coverage().check(History(ops), context).reason == "the run was killed during its `fault` phase"
    context.events = [*phases, {"event": "phase", "time": 9 * S, "phase": "end"}]
    assert "the run did not test kill" in Coverage().check(History(ops), context).reason
