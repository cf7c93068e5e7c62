"""A verdict names a setting only if the lost writes or stale reads are those that this setting would cause."""

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.check.known.known_findings import match_known_finding
from splitbrain.harness.check.remedies.fixes import list_open_risks
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.verdicts.fixes import Fix
from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.advice import advise_on_violation
from splitbrain.harness.report.text import format_run_verdict
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from tests.harness.core.made_up_run import NODES, WRITES, Run

MECHANISMS = ("failover", "crash", "power-cut", "replica-crash", "replica-read")


@pytest.fixture
def run(tmp_path):
    return Run(tmp_path)


def list_blamed(results):
    assert not [note for note in results.notes if "for a fix" in note or "for causes" in note]
    return sorted(fix.mechanism for fix in results.fixes)


def get_advice(results):
    return advise_on_violation(results, results.anomalies[0])


@pytest.mark.slow
@pytest.mark.parametrize("workload", ["set", "list-append", "total-queue"])
@pytest.mark.parametrize(
    ("lost", "blamed"),
    [
        (range(100, 150), ["failover"]),
        (range(20, 70), []),  # long before it
        ([90], []),  # later writes of the same primary survived
        (range(200, 250), []),  # the new primary lost them
        (range(0, WRITES, 7), []),  # a few fit by chance
    ],
)
def test_a_failover_explains_only_the_last_writes_of_the_old_primary(tmp_path, workload, lost, blamed):
    run = Run(tmp_path, workload)
    run.add_risks(*MECHANISMS)
    run.add_failover()
    assert list_blamed(run.check(lost)) == blamed


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "nodes", "lost", "blamed"),
    [
        ("kill", NODES, range(90, 100), ["crash"]),
        ("kill", ["n1"], range(100), ["crash"]),
        ("power", NODES, range(90, 100), ["crash", "power-cut"]),
        ("kill", ["n2"], range(90, 100), []),
        ("power", ["n3"], range(90, 100), []),  # the primary still had them
        ("kill", NODES, [97], []),
        ("kill", NODES, range(120, 130), []),
        ("partition", ["n1"], range(100, 120), []),  # nobody took over
    ],
)
def test_a_crash_explains_only_the_last_writes_before_it(run, kind, nodes, lost, blamed):
    run.add_risks(*MECHANISMS)
    run.add_fault(kind, nodes, 10, 12)
    assert list_blamed(run.check(lost)) == blamed


@pytest.mark.parametrize("kind", ["kill", "power"])
def test_the_disk_of_a_replaced_primary_is_not_blamed(run, kind):
    run.add_risks(*MECHANISMS)
    run.add_failover(kind)
    assert list_blamed(run.check([98, 99])) == ["failover"]


def test_a_crash_is_not_blamed_for_writes_that_were_missing_before_it(run):
    run.add_risks("crash")
    run.add_call(9.85, 2, "read", None, [], "n1")
    run.add_fault("kill", NODES, 10, 12)
    assert list_blamed(run.check(range(100))) == []


def test_a_crash_is_not_blamed_if_the_system_stores_nothing(run):
    run.add_risks("crash")
    run.add_fault("kill", NODES, 20, 22)
    assert list_blamed(run.check(range(WRITES))) == []


def test_a_failover_is_not_blamed_for_writes_that_were_read_after_it(run):
    run.add_risks("failover")
    run.add_failover()
    run.add_call(18.05, 2, "read", None, list(range(181)), "n2")
    assert list_blamed(run.check(range(100, 150))) == []


@pytest.mark.parametrize(("node", "blamed"), [("n2", ["failover"]), ("n3", [])])
def test_a_failover_is_blamed_only_if_the_new_primary_lacks_the_writes(run, node, blamed):
    run.add_risks("failover")
    run.add_failover()
    assert list_blamed(run.check(range(100, 150), [node])) == blamed


def test_a_harmless_failover_is_not_blamed_for_what_a_later_crash_wiped(run):
    run.add_risks("crash", "failover")
    run.add_failover()
    run.add_fault("kill", NODES, 27, 28)
    assert list_blamed(run.check(range(270))) == ["crash"]


def test_a_failover_is_blamed_if_the_old_primary_never_steps_down(run):
    run.add_risks(*MECHANISMS)
    run.add_fault("partition", ["n1"], 10, 16)
    run.add_event(15, "primary-changed", primaries=["n1", "n2"], before=["n1"])
    assert list_blamed(run.check(range(100, WRITES), ["n2", "n3"])) == ["failover"]


def test_two_causes_get_two_fixes_and_the_larger_comes_first(run):
    run.add_risks(*MECHANISMS)
    run.add_failover()
    run.add_fault("kill", NODES, 27, 28)
    results = run.check([*range(100, 150), *range(200, 270)])
    assert [fix.mechanism for fix in results.fixes] == ["crash", "failover"]


@pytest.mark.parametrize(("node", "says"), [("n1", ["on n1, crash is risky"]), ("n2", [])])
def test_only_the_settings_of_the_node_that_lost_the_writes_count(run, node, says):
    run.add_risks("crash", nodes=[node])
    run.add_fault("kill", NODES, 10, 12)
    assert [fix.says for fix in run.check(range(100)).fixes] == says


@pytest.mark.parametrize(
    ("lost", "node", "blamed"), [([97, 98], "n2", ["replica-crash"]), ([97, 98], "n3", []), (range(100, WRITES), "n2", [])]
)
def test_a_gap_on_a_crashed_replica_differs_from_one_that_stopped_replicating(run, lost, node, blamed):
    run.add_risks(*MECHANISMS)
    run.add_fault("kill", ["n2"], 10, 12)
    assert list_blamed(run.check(lost, [node])) == blamed


@pytest.mark.parametrize(("down", "blamed"), [(["n2", "n3"], ["lone-primary"]), (["n3"], [])])
def test_a_primary_is_alone_only_without_any_replica(run, down, blamed):
    run.add_risks("lone-primary")
    run.add_fault("kill", down, 5, 11)
    run.add_failover("kill")
    assert list_blamed(run.check(range(70, 100))) == blamed


@pytest.mark.parametrize(("lost", "blamed"), [(range(100, 150, 3), ["partition"]), (range(0, 90, 3), [])])
def test_a_partition_explains_writes_that_were_made_during_it(run, lost, blamed):
    run.add_risks("partition")
    run.add_fault("partition", ["n2"], 10, 16)
    assert list_blamed(run.check(lost)) == blamed


@pytest.mark.parametrize(("node", "blamed"), [("n2", ["replica-read", "stale-read"]), ("n1", ["stale-read"]), ("haproxy", ["stale-read"])])
def test_reads_from_replicas_explain_only_stale_reads_on_replicas(run, node, blamed):
    run.add_risks(*MECHANISMS, "stale-read")
    run.add_call(5.05, 2, "read", None, list(range(45)), node)
    assert list_blamed(run.check()) == blamed


@pytest.mark.parametrize(
    ("client", "advice"),
    [(False, "make that change, and repeat the test with --workload set"), (True, "to try that, repeat the test with -o safe=yes")],
)
def test_the_verdict_of_an_attached_system_names_the_setting(run, client, advice):
    run.add_event(0, "overrides", settings=[])
    run.add_risks("failover", client=client)
    run.add_failover()
    results = run.check(range(100, 150))
    assert "failover is risky. Change it" in format_run_verdict(run.folder, results)
    results.known = None  # as for a plan that attaches
    assert get_advice(results) == advice


def test_unread_settings_are_mentioned_when_a_loss_has_no_fix(run):
    run.add_risks(unread={"n1": "NOPERM"})
    assert "the settings of n1 could not be read, so a fix may be missing: NOPERM" in run.check([5]).warnings


@pytest.mark.parametrize(("lost", "is_suggested"), [([20], False), ([98, 99], True)])
def test_durability_is_suggested_only_for_the_last_writes_before_an_outage(run, lost, is_suggested):
    run.add_fault("kill", NODES, 10, 12)
    assert ("durability" in get_advice(run.check(lost))) == is_suggested


def test_the_fault_during_a_lost_write_comes_before_a_later_outage(run):
    run.add_fault("partition", ["n2"], 1, 3)
    run.add_fault("kill", NODES, 10, 12)
    results = run.check([20])
    assert results.at_end[0].lost[0].happened.faults[0].startswith("partition")
    assert results.example.happened.faults[0].startswith("partition")


def test_a_duplicate_is_traced_to_the_fault_during_its_add(run):
    run.add_fault("partition", ["n2"], 1, 3)
    run.add_fault("power", NODES, 10, 12)
    assert run.check(duplicated=[20]).example.happened.kinds == ["partition"]


def test_the_next_step_does_not_repeat_the_likely_cause(run):
    run.add_fault("kill", ["n1"], 10, 12)
    assert "kill" not in get_advice(run.check([99]))


@pytest.mark.parametrize(
    ("option", "advice"),
    [
        ("flush=2", "try the fix: it was VALID in Splitbrain's reference test"),
        ("flush=1", "to try that, repeat the test with -o flush=1"),
        ("reads=primary", "to try that, repeat the test with -o reads=primary"),
    ],
)
def test_a_known_finding_never_contradicts_the_fix(option, advice):
    coverage = {"faults": {"kill": {"exercised": 1}}}
    results = Results(1, "x", False, counts={"lost-write": 1}, coverage=coverage, fixes=[Fix("s", "a", options=[option])])
    results.known = match_known_finding(Plan("mariadb", nodes=1, workload="set", target_options={"flush": 0}), results)
    assert advise_on_violation(results, Anomaly("lost-write", "m")) == advice


def test_trying_the_fix_of_the_demo_keeps_its_clock_fault():
    plan = Plan("quorum_store", workload="register", nemesis=["partition", "clock"], target_options={"mode": "lww", "r": 1, "w": 1})
    known = match_known_finding(plan, Results(1, "x", False, counts={"nonlinearizable": 3}))
    assert known.replay == ["-o", "mode=abd", "-o", "r=0", "-o", "w=0"]


@pytest.mark.parametrize("stored", [{}, {"cost": "writes wait"}])
def test_the_cost_of_a_fix_is_shown_if_the_run_stored_one(run, stored):
    run.add_risks("failover")
    run.events[-1]["found"][0]["risk"].update(stored)
    run.add_failover()
    (fix,) = run.check(range(100, 150)).fixes
    assert fix.describe().endswith(stored.get("cost", fix.action))


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "read_s", "blamed"), [("pause", 16.1, ["paused-read"]), ("pause", 25, []), ("partition", 16.1, [])])
def test_a_pause_explains_only_a_stale_read_at_its_end(tmp_path, kind, read_s, blamed):
    run = Run(tmp_path, "register")
    run.add_risks("paused-read")
    run.add_fault(kind, ["n1"], 10, 16)
    run.add_call(1, 0, "write", 1, 1, "n1")
    run.add_call(14, 0, "write", 2, 2, "n2")
    run.add_call(read_s, 1, "read", None, 1, "n1")
    run._write()
    results = check_path(tmp_path, CheckRequest(), has_idle_core=False)
    assert results.valid is False and list_blamed(results) == blamed


@pytest.mark.parametrize(("fails_over", "blamed"), [(True, "failover"), (False, "crash")])
def test_a_loss_in_a_clean_stop_gets_its_fix(run, fails_over, blamed):
    run.add_risks(*MECHANISMS)
    if fails_over:
        run.add_failover("stop")
    else:
        run.add_fault("stop", ["n1"], 10, 16)
    assert list_blamed(run.check(lost=range(95, 100))) == [blamed]


@pytest.mark.parametrize(
    ("failure", "has_failed_over", "named"),
    [
        ("replica-restart", False, []),
        ("primary-stop", False, []),
        ("primary-kill", False, ["crash"]),
        ("primary-kill", True, ["failover"]),
        ("primary-isolation", False, []),
        ("primary-isolation", True, ["failover"]),
        ("power-cut", False, ["crash", "power-cut"]),
    ],
)
def test_open_risks_are_those_that_the_failure_can_trigger(run, failure, has_failed_over, named):
    run.add_risks("failover", "crash", "power-cut", "replica-read")
    if has_failed_over:
        run.add_failover()
    run._write()
    assert [fix.mechanism for fix in list_open_risks(run.folder, find_failure(failure))] == named


TORN_AOF = "# Bad file format reading the append only file appendonly.aof.1.incr.aof: make a backup of your AOF file"
AHEAD = "[ERROR] Slave I/O: Got fatal error 1236 from master when reading data from binary log"
EXPELLED = "[ERROR] WSREP: Inconsistency detected: Inconsistent by consensus on 0a1b:57"
NO_SEGMENT = 'PANIC:  could not open file "pg_wal/000000020000000000000004": No such file or directory'
STREAM_STOPPED = "[ERR] JetStream stream '$G > orders' critical write error: write /data/1.blk: no space left on device"
RAFT_LOG_STOPPED = "[error] <0.221.0>     {failed_to_start_child,ra_log_wal,{badmatch,{error,enospc}}}}\x1b[0m"
NOT_EMPTY = 'pg_basebackup: error: directory "/data" exists but is not empty'


@pytest.mark.parametrize(
    ("fault", "node", "line", "setting", "advice"),
    [
        ("power", "n2", TORN_AOF, "appendfsync=always", ["redis-check-aof --fix", "Sync"]),
        ("kill", "n2", TORN_AOF, "appendfsync=always", []),
        ("power", "n2", AHEAD, "sync_binlog=1", ["sync_binlog"]),
        ("power", "n2", AHEAD, "other=1", []),  # the log may have been purged
        ("kill", "n2", NOT_EMPTY, "fsync=on", ["pg_basebackup"]),
        ("kill", "n3", NOT_EMPTY, "fsync=on", []),  # its script went on
        ("disk_full", "n2", EXPELLED, "other=1", ["Restart that member"]),
        ("kill", "n2", EXPELLED, "other=1", []),
        ("disk_full", "n2", "applying raft message: etcdserver: mvcc: database space exceeded", "other=1", ["alarm disarm"]),
        ("disk_full", "n2", NOT_EMPTY, "fsync=on", []),
        ("disk_full", "n2", STREAM_STOPPED, "other=1", ["max_file_store"]),
        ("disk_full", "n2", "[ERR] JetStream out of File resources, will be DISABLED", "other=1", ["max_file_store"]),
        ("disk_full", "n2", NO_SEGMENT, "other=1", ["that standby"]),
        ("kill", "n2", NO_SEGMENT, "other=1", []),
        ("kill", "n2", STREAM_STOPPED, "other=1", []),
        ("disk_full", "n2", RAFT_LOG_STOPPED, "other=1", ["disk_free_limit"]),
        ("disk_full", "n3", RAFT_LOG_STOPPED, "other=1", []),  # a later attempt succeeded
    ],
)
def test_a_node_that_stays_broken_gets_the_fix_for_what_it_logged(run, fault, node, line, setting, advice):
    risk = {"mechanisms": ["power-cut"], "says": "it is unsynced", "action": "Sync", "change": {"settings": [setting]}}
    run.add_event(0, "start", wall_ns=0)
    run.add_event(0, "risks", found=[{"risk": risk, "client": False, "nodes": ["n1"]}])
    run.add_fault(fault, NODES, 10, 12)
    run.add_event(39, "not-recovered", node="n2", waited_s=5, says="refused")
    (run.folder / "logs" / node).mkdir(parents=True)
    (run.folder / "logs" / node / "service.log").write_text(f"00:00:13.000 {line}\n")
    for fix, words in zip(run.check().fixes, advice, strict=True):
        assert words in fix.action
