"""A finding names a cause only with evidence from its run. Without any, it quotes what only the failing system has logged."""

from pathlib import Path

import msgspec
import pytest

from splitbrain.harness.check.checking import read_and_check
from splitbrain.harness.check.explanations import new_lines
from splitbrain.harness.check.jobs.case import CheckRequest, read_recorded_case
from splitbrain.harness.check.remedies.crash_loops import REMOVE_LEFTOVER
from splitbrain.harness.check.remedies.precedence import explain_crash_loop, explain_failed_save
from splitbrain.harness.core.records.repeated_errors import RepeatingError
from splitbrain.harness.core.records.row_events import ROW_LOAD
from splitbrain.harness.core.verdicts.fixes import FoundRisk, RecordedRisks, Risk
from splitbrain.harness.report.assessment.findings import (
    NEW_LINES_LABEL,
    PROJECT_FIX_LABEL,
    UNKNOWN_CAUSE,
    WHAT_LABEL,
    WHY_LABEL,
    tell_findings,
)
from splitbrain.harness.report.assessment.folder import finish_folder
from splitbrain.harness.report.assessment.quotes import Quote, tell_quotes
from splitbrain.targets.redis.fixes import NO_APPEND_ONLY_FILE
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun
from testkit.harness.assessments import SimulatedAssessment

STOP_S, BACK_S, END_S = 5, 7, 18
SERVICES = {"n1": "one", "n2": "two", "n3": "three"}
REDIS = "1:M 05 Jan 2027 10:00:05.120"
DENIED = f"{REDIS} # Failed opening the temp RDB file temp-1.rdb (in server root dir /data) for saving: Permission denied"
UNSAFE_BOOTSTRAP = "2027-01-05 10:00:08 0 [ERROR] WSREP: It may not be safe to bootstrap the cluster from this node."
PID_FILE = "FATAL pidfile exists, another instance running?"
UNSYNCED = Risk(("power-cut",), "nothing is synced", "Set fsync", cost="latency")
ASYNCHRONOUS = Risk(("failover",), "replication is asynchronous", "Wait for a replica", cost="latency")


def begin_run(*risks):
    run = SimulatedRun(END_S)
    run.events[0]["roles"] = SERVICES
    run.emit(0, "start", wall_ns=0).emit(0, "primary-changed", primaries=["n1"], before=[])
    return run.emit(0, "risks", **msgspec.to_builtins(RecordedRisks([FoundRisk(risk, False, NODES) for risk in risks])))


def lose_all_in_a_stop(*risks):
    run = begin_run(*risks).inject("stop", STOP_S, BACK_S, nodes=NODES)
    return run.add_load(lambda at, *_: LOSE if at < STOP_S else REFUSE if at < BACK_S else None, rate=5)


def assess(folder, run, errors=(), **logs):
    """Return the run's own results, and the parts of each finding. A log is a list of (second, line)."""
    assessment = SimulatedAssessment(folder).play("primary-stop", run=run)
    assessment.record.errors = list(errors)
    (name,) = assessment.parts
    for node, lines in logs.items():
        (assessment.folder / name / "logs" / node).mkdir(exist_ok=True)
        (assessment.folder / name / "logs" / node / "service.log").write_text("".join(f"00:00:{at:06.3f} {text}\n" for at, text in lines))
    own = assessment.parts[name] = read_and_check(assessment.folder / name, CheckRequest())[1]
    own.services = SERVICES
    assert (own.valid, own.incomplete) == (False, [])
    return own, [dict(finding.parts) for finding in tell_findings(finish_folder(assessment.folder, assessment.record, assessment.parts))]


def test_an_unknown_cause_quotes_the_new_lines_with_errors_first(tmp_path):
    first = [(1, "ERROR: no reply from 10.0.0.2 in 31 ms"), (5.1, "ERROR: no reply from 10.0.0.77 in 4 ms"), (5.2, "stopping")]
    second = [(1, "starting up"), (5.3, "closing files"), *((6 + at / 10, f"cannot open file {at}") for at in range(9))]
    third = [(7, "starting up"), (7.5, "cannot open file 12"), (8, "FATAL: lost redis://app:hunter2secret@two/0")]
    _, (finding,) = assess(tmp_path, lose_all_in_a_stop(), n1=first, n2=second, n3=third)
    assert finding[WHY_LABEL] == [UNKNOWN_CAUSE]
    fatal, *others = finding[NEW_LINES_LABEL]
    assert fatal.startswith("three logged: FATAL: lost redis://app:") and "hunter2secret" not in fatal
    assert others == ["two logged: cannot open file 0", "one logged: stopping"]


def test_an_error_that_lasts_comes_before_those_of_the_restart(tmp_path):
    lines = [(6, "FATAL: the database system is starting up"), (8, "FATAL: bad page 1"), (17, "FATAL: bad page 2")]
    own, _ = assess(tmp_path, lose_all_in_a_stop(), n1=lines)
    assert [line.text for line in own.new_lines] == ["FATAL: bad page 1", "FATAL: the database system is starting up"]


@pytest.mark.parametrize(("exits", "actions"), [((19, 20), [REMOVE_LEFTOVER]), ((8, 19), [])])
def test_a_proxy_that_keeps_exiting_explains_requests_that_never_recover(tmp_path, exits, actions):
    run = begin_run().emit(0, "via", nodes=["n3"], port=6432, name="three", proxies=["n3"])
    run.inject("kill", STOP_S, BACK_S, nodes=NODES).add_load(lambda *_: None, rate=5)
    for at in exits:
        run.emit(at, "exit-apart", node="n3", code=1)
    run.emit(END_S + 2, "not-recovered", node="n3", waited_s=4, says="it is down")
    own, _ = assess(tmp_path, run, n3=[(6, "pooler error: server conn crashed?"), *((at, PID_FILE) for at in exits)])
    assert [fix.action for fix in own.fixes if PID_FILE in fix.says] == actions


def test_repeats_do_not_hide_a_late_error(tmp_path, monkeypatch):
    monkeypatch.setattr(new_lines, "MAX_COMPARED_LINES", 3)
    own, _ = assess(tmp_path, lose_all_in_a_stop(), n1=[*((6, f"request {number}") for number in range(50)), (9, "error: no log")])
    assert [line.text for line in own.new_lines] == ["error: no log", "request 0"]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("line", "mechanisms"),
    [
        ((5.1, f"{REDIS} * DB saved on disk"), []),
        ((5.1, "27:C 05 Jan 2027 10:00:05.120 * DB saved on disk"), ["crash"]),  # a background save lacks the latest writes
        ((3, f"{REDIS} * DB saved on disk"), ["crash"]),
        ((5.1, DENIED), ["failed-save"]),
        ((9, DENIED), ["crash"]),
    ],
)
def test_a_loss_in_a_stop_is_explained_by_what_became_of_the_last_save(tmp_path, line, mechanisms):
    own, _ = assess(tmp_path, lose_all_in_a_stop(NO_APPEND_ONLY_FILE), n1=[line])
    assert [fix.mechanism for fix in own.fixes] == mechanisms


def test_a_failed_save_is_quoted_and_comes_before_other_changes(tmp_path):
    own, (finding,) = assess(tmp_path, lose_all_in_a_stop(NO_APPEND_ONLY_FILE), n1=[(5.1, DENIED)])
    assert finding[WHY_LABEL][0].endswith(f"one logged: {DENIED.partition('# ')[2]}")
    assert NEW_LINES_LABEL not in finding
    assert (bool(explain_failed_save({"one"}, [own])), explain_failed_save({"two"}, [own])) == (True, "")


@pytest.mark.parametrize(("evidence", "actions"), [({"killed_ms": 200.0}, [UNSYNCED.action]), ({}, [])])
def test_a_power_cut_that_failed_only_after_its_kill_explains_a_loss_but_counts_as_no_test(tmp_path, evidence, actions):
    run = begin_run(UNSYNCED)
    run.add_call(STOP_S, BACK_S, "nemesis:0", "power", {"nodes": NODES, "evidence": evidence}, type_="fail", error="the disk is busy")
    own, _ = assess(tmp_path, run.add_load(lambda at, *_: LOSE if at < STOP_S else REFUSE if at < BACK_S else None, rate=5))
    assert [fix.action for fix in own.fixes] == actions
    (fault,) = read_recorded_case(Path(own.path)).timeline.faults
    assert not fault.exercised


def crash_at_start(kind):
    run = begin_run().inject(kind, STOP_S, BACK_S, {"n1": None}, nodes=["n1"]).add_load(lambda *_: None, rate=5)
    return run.emit(8, "unexpected-exit", node="n1", code=1).emit(END_S + 2, "not-recovered", node="n1", waited_s=4, says="it is down")


@pytest.mark.parametrize(("kind", "is_withheld"), [("stop", True), ("power", False)])
def test_a_crash_that_may_be_due_to_a_damaged_disk_withholds_no_restart_policy(tmp_path, kind, is_withheld):
    own, _ = assess(tmp_path, crash_at_start(kind), n1=[(7.9, "cannot read page 7")])
    assert bool(explain_crash_loop({"one"}, [own], [])) is is_withheld


@pytest.mark.parametrize("kind", ["stop", "power"])
def test_a_member_that_always_bootstraps_is_named_and_gets_no_restart_policy(tmp_path, kind):
    own, (finding,) = assess(tmp_path, crash_at_start(kind), n1=[(7.9, UNSAFE_BOOTSTRAP)])
    assert "--wsrep-new-cluster" in finding[WHY_LABEL][0]
    assert explain_crash_loop({"one", "two"}, [own], [])
    assert explain_crash_loop({"two"}, [own], []) == explain_crash_loop({"one"}, [own], [own.fixes[0].action]) == ""


def test_a_folder_that_fails_a_chore_and_a_row_and_fills_the_log_is_one_finding(tmp_path):
    run = lose_all_in_a_stop(NO_APPEND_ONLY_FILE).emit(0.9, "chore", node="n1", began=0, outcome={"name": "snapshot", "state": "failed"})
    errors = [RepeatingError("one", ["Background saving error", DENIED], 3, 12.0), RepeatingError("app", ["ERROR: no mail"], 6, 12.0)]
    _, (finding, warning) = assess(tmp_path, run, errors, n1=[(0.5, DENIED), (5.1, DENIED)])
    assert "snapshot" in finding[WHAT_LABEL][1] and str(finding).count("Permission denied") == 1
    assert warning[WHAT_LABEL][0].endswith("app logged: ERROR: no mail") and warning[WHY_LABEL] == [UNKNOWN_CAUSE]


def test_broken_nodes_have_the_users_names_and_each_of_their_lines_is_quoted_once(tmp_path):
    run = begin_run().inject("stop", STOP_S, BACK_S, dict.fromkeys(NODES), nodes=NODES).add_load(lambda *_: None, rate=5)
    run.emit(8, "unexpected-exit", node="n1", code=1)
    for node, line in zip(NODES, [UNSAFE_BOOTSTRAP, "no group after 30 s", "no group after 31 s"], strict=True):
        says = f"""Can't connect to server on '127.0.0.1'; its last log line: "{line}\""""
        run.emit(END_S + 2, "not-recovered", node=node, waited_s=4, says=says)
    _, (finding,) = assess(tmp_path, run, n1=[(7.9, UNSAFE_BOOTSTRAP)])
    happened = "\n".join(finding[WHAT_LABEL])
    assert [happened.count(text) for text in ("safe to bootstrap", "no group", "did not recover", "127.0.0.1", "n1", "n2")] == [
        1,
        1,
        1,
        0,
        0,
        0,
    ]
    assert "three, two logged: no group" in happened


def test_a_line_is_the_same_with_and_without_its_prefix():
    line = f"{UNSAFE_BOOTSTRAP} It was not the last one to leave the cluster and may not contain all the updates."
    assert len(tell_quotes([Quote("one", line), Quote("one", line.partition("] ")[2])])) == 1


class SplitRun(SimulatedRun):
    """A row in which n1 alone has the writes that it took from `split_s` on, and lacks those of the others."""

    split_s = BACK_S

    def store(self, folder):
        adds = [op for op in self.ops if (op.f, op.type) == ("add", "ok")]
        for number, node in enumerate(NODES):
            held = [op.value for op in adds if op.time < self.split_s * 1e9 or (op.node == "n1") == (node == "n1")]
            self.add_call(END_S + 3.1, END_S + 3.2, 10**6 + number, "read", None, node, result=held)
        return self.store_as("set", folder, load_style=ROW_LOAD, failure="primary-stop")


def split_brain(kind, split_s, end_s):
    run = SplitRun(END_S)
    run.events, run.split_s = begin_run(ASYNCHRONOUS).events, split_s
    run.inject(kind, STOP_S, end_s, nodes=["n1"]).add_load(lambda *_: None, rate=10)
    run.emit(6, "primary-changed", primaries=["n2"], before=["n1"]).emit(BACK_S, "primary-changed", primaries=["n1", "n2"], before=["n2"])
    return run.emit(END_S, "primaries-remain", nodes=["n1", "n2"], waited_s=60)


@pytest.mark.parametrize(("line", "is_repmgr"), [('[NOTICE] monitoring cluster primary "pg1" (ID: 1)', True), ("ready", False)])
def test_two_primaries_explain_the_writes_that_they_took_after_the_failure(tmp_path, line, is_repmgr):
    own, (finding,) = assess(tmp_path, split_brain("stop", BACK_S, BACK_S), n1=[(8, line)])
    assert [fix.mechanism for fix in own.fixes] == ["rejoin"]
    assert ("repmgr node rejoin" in finding[PROJECT_FIX_LABEL][0]) is is_repmgr


def test_writes_during_the_failure_keep_their_own_cause(tmp_path):
    own, findings = assess(tmp_path, split_brain("partition", STOP_S, END_S - 3))
    assert ([fix.mechanism for fix in own.fixes], len(findings)) == (["failover", "rejoin"], 2)


@pytest.mark.parametrize(
    ("demoted", "lost_from_s", "lost_to_s", "is_named"), [("n1", BACK_S, 12, True), ("n1", 4.5, STOP_S, False), ("n2", BACK_S, 12, False)]
)
def test_a_primary_that_returns_until_it_is_demoted_explains_the_writes_that_it_took(tmp_path, demoted, lost_from_s, lost_to_s, is_named):
    def choose_fate(at, node, *_):
        if node == "n1" and STOP_S <= at < BACK_S:
            return REFUSE
        return LOSE if lost_from_s < at < lost_to_s and (node == demoted or at < STOP_S) else None

    run = begin_run(ASYNCHRONOUS).inject("stop", STOP_S, BACK_S, nodes=["n1"]).add_load(choose_fate, rate=10)
    run.emit(6, "primary-changed", primaries=["n2"], before=["n1"]).emit(BACK_S, "primary-changed", primaries=["n1", "n2"], before=["n2"])
    own, _ = assess(tmp_path, run.emit(12, "primary-changed", primaries=list({"n1", "n2"} - {demoted}), before=["n1", "n2"]))
    assert ([fix.mechanism for fix in own.fixes] == ["returned-primary"]) == is_named


def test_fragments_of_a_long_entry_are_not_quoted(tmp_path):
    python = [
        "Traceback (most recent call last):",
        '  File "/app/server.py", line 70, in <module>',
        "    log = open_log()",
        "OSError: full",
    ]
    erlang = [
        "** Generic server terminating",
        "** When Server state == {q,",
        "** Reason for termination ==",
        "     undefined,undefined,",
        "     {content,60,",
    ]
    lines = [*python, *(f"[error] <0.1254.0> {line}" for line in erlang), "    No space left on device"]
    own, _ = assess(tmp_path, lose_all_in_a_stop(), n1=[(6, line) for line in lines])
    expected = {"OSError: full", "[error] <0.1254.0> ** Generic server terminating", "No space left on device"}
    assert {line.text for line in own.new_lines} == expected


def test_an_exception_is_quoted_once_with_its_place():
    quotes = [Quote("one", "struct.error: too short"), Quote("two", "struct.error: too short (in journal.py:201)")]
    assert tell_quotes(quotes) == ["one, two logged: struct.error: too short (in journal.py:201)"]
