"""A crash is a finding whether or not its node ends, unless the run caused it."""

import json
import tomllib
from pathlib import Path

import pytest

from splitbrain.checkers.unexpected_exit import UnexpectedExit
from splitbrain.harness.core.decisions.overload import MEMORY
from splitbrain.harness.store.logs import ServiceLines
from testkit.checkers.histories_availability import SimulatedRun, isolate, to_ns

OUTPUT = tomllib.loads(Path(__file__).with_name("crash_output.toml").read_text())
SERVERS = tomllib.loads(Path(__file__).with_name("server_crash_output.toml").read_text())
PG, PYTHON = "2026-03-01 10:00:00.100 UTC [1] ", "2026-03-01 10:00:00,100 "
CHILD = "server process (PID 39) was terminated by signal"
SEGFAULT, KILLED = f"{PG}LOG:  {CHILD} 11: Segmentation fault", f"{PG}LOG:  {CHILD} 9: Killed"
PANIC = f"{PG}PANIC:  could not fdatasync file: Input/output error\n{PG}LOG:  {CHILD} 6: Aborted"
SUPERVISED_EXIT = f"{PYTHON}WARN exited: db (exit status 1; not expected)"
SELF_REPORTING = ("mysql-assert", "mariadb-signal", "redis-assert", "redis-segv", "etcd-panic", "clickhouse-abort", "opensearch")


@pytest.fixture
def run():
    return SimulatedRun().emit(0, "start", wall_ns=0)


@pytest.fixture
def check(run, tmp_path):
    """Return a function that checks the run, given (second, text) for the log of n1."""

    def check(*logged):
        (tmp_path / "n1").mkdir(exist_ok=True)
        lines = (f"00:00:{at:06.3f} {line}\n" for at, text in logged for line in text.splitlines())
        (tmp_path / "n1/service.log").write_text("".join(lines))
        history, context = run.finish()
        context.service_lines = ServiceLines(tmp_path, context.log)
        return UnexpectedExit().check(history, context)

    return check


def summarize(verdict):
    return verdict.valid, [reason.code for reason in verdict.reasons]


CLEAN, FOUND = (True, []), (False, ["unexpected-exit"])


@pytest.mark.parametrize(
    ("output", "quoted"),
    [
        (SEGFAULT, "Segmentation fault"),
        (KILLED, "signal 9"),
        (PANIC, "fdatasync"),
        (f"2026-03-01 10:00:00 CEST [1]: user=,db=,app= LOG:  00000: {CHILD} 7: Bus error", "Bus error"),
        (f'2026-03-01 10:00:00.100 UTC,,,1,,6037.2e,4,,2026-03-01 09:00:00 UTC,,0,LOG,00000,"{CHILD} 7: Bus error",,,""', "Bus error"),
        (json.dumps({"error_severity": "LOG", "message": f"{CHILD} 7: Bus error"}), "Bus error"),
        (f"{PG}FATAL:  terminating connection due to unexpected postmaster exit\n" * 3, "postmaster"),
        (f"{PYTHON}WARN exited: db (terminated by SIGSEGV (core dumped); not expected)", "SIGSEGV"),
        ("[2026-03-01 10:00:00 +0000] [1] [ERROR] Worker (pid:8) was sent SIGSEGV!", "SIGSEGV"),
        (f"shop {SEGFAULT}", "Segmentation fault"),
        (f"Mar  1 10:00:00 db postgres[1]: [5-1] LOG:  {CHILD} 7: Bus error", "Bus error"),
        ("[01-Mar-2026 10:00:00] WARNING: [pool www] child 7 exited on signal 11 (SIGSEGV) after 3.1 seconds from start", "SIGSEGV"),
        ("[Sun Mar 01 10:00:00.100 2026] [core:notice] [pid 1:tid 1] AH00052: child pid 17 exit signal Bus error (7)", "Bus error"),
        ("DAMN ! worker 1 (pid: 8) died, killed by signal 11 :( trying respawn ...", "signal 11"),
        ("2026-03-01T10:00:00: PM2 log: App [api:0] exited with code [0] via signal [SIGSEGV]", "SIGSEGV"),
        ("/app/a.rb:3: [BUG] Segmentation fault at 0x0000000000000000\nruby 3.2.2", "a.rb:3"),
        ("thread 'w' has overflowed its stack\nfatal runtime error: stack overflow", "stack overflow"),
        ("free(): double free detected in tcache 2", "double free"),
        ("*** stack smashing detected ***: terminated", "smashing"),
        ("# There is insufficient memory for the Java Runtime Environment to continue.", "memory"),
        ('eheap_alloc: Cannot allocate 5 bytes of memory (of type "heap").', "5 bytes"),
        ("Stack overflow.\n   at Shop.Main()", "Stack overflow"),
        ("260301 10:00:00 mysqld_safe mysqld restarted", "restarted"),
        (f"{OUTPUT['c-assert']}Aborted (core dumped)", "index == last + 1"),
        (OUTPUT["c-segv"], "Segmentation fault"),
        (OUTPUT["go-vote"], "m.go:5"),
        (OUTPUT["rust-assert"], "term went back"),
        (OUTPUT["erlang-app"], "badmatch"),
        *((SERVERS[name]["output"], SERVERS[name]["quoted"]) for name in SELF_REPORTING),
    ],
)
def test_a_crash_under_a_surviving_parent_is_found_each_time(check, output, quoted):
    verdict = check((7, output), (12, output))
    assert (summarize(verdict), verdict.counts) == (FOUND, {"unexpected-exit": 2})
    assert quoted in verdict.anomalies[0].witness["text"]


@pytest.mark.parametrize("earlier_lines", range(252, 270, 2))
def test_a_stack_trace_is_found_anywhere_in_a_long_log(check, earlier_lines):
    (anomaly,) = check((6, "served\n" * earlier_lines), (7, OUTPUT["go-vote"]), (8, "served\n" * 600)).anomalies
    assert anomaly.witness["line"] == earlier_lines + 1


@pytest.mark.parametrize(
    "output",
    [
        f"{PG}FATAL:  requested timeline 3 is not a child\n{PG}LOG:  startup process (PID 9) exited with exit code 1",
        f'{PG}LOG:  background worker "logical replication launcher" (PID 9) exited with exit code 1',
        f"{PG}FATAL:  archive command was terminated by signal 3: Quit",
        f"{PG}LOG:  received immediate shutdown request\n{KILLED}",
        f"{PYTHON}WARNING: Timeout during postmaster stop, aborting Postgres.\n{KILLED}",
        "[2026-03-01 10:00:00 +0000] [1] [CRITICAL] WORKER TIMEOUT (pid:8)\n"
        "[2026-03-01 10:00:00 +0000] [1] [ERROR] Worker (pid:8) was sent SIGABRT!",
        "2026-03-01 10:00:00 9 [Warning] Aborted connection 9 to db: 'shop'",
        "[01-Mar-2026 10:00:00] WARNING: [pool www] child 7 exited on signal 15 (SIGTERM) after 3.1 seconds from start",
        "2026-03-01T10:00:00: PM2 log: App [api:0] exited with code [0] via signal [SIGINT]",
        f"{PYTHON}INFO Aborted",
        "panic: no such order\n\ngoroutine 7 [running]:\nruntime/debug.Stack()\n\t/go/src/runtime/debug/stack.go:24 +0x5e",
        "2026/03/01 10:00:00 http: panic serving 10.0.0.1:4000: nil\ngoroutine 7 [running]:\nnet/http.(*conn).serve.func1()",
        "thread 'tokio-runtime-worker' panicked at src/api.rs:4:1:",
        OUTPUT["python-chain"],
    ],
)
def test_survived_errors_and_a_managers_own_kills_are_no_crash(check, output):
    assert summarize(check((7, output))) == CLEAN


@pytest.mark.parametrize("text", [SEGFAULT, f"{CHILD} 11", "Segmentation fault", "mysqld got signal 11 ;", OUTPUT["c-assert"].strip()])
def test_a_clients_text_is_no_crash(check, text):
    echoes = [
        f"{PG}LOG:  statement: INSERT INTO notes VALUES ('{text}')",
        f"{PG}STATEMENT:  {text}\n\t{text}",
        f"{PG}ERROR:  {text}",
        f'10.0.0.1 - - [01/Mar/2026 10:00:00] "GET /?q={text} HTTP/1.1" 200 -',
        f"{PYTHON}INFO saved the note {text}",
        f"saved the note {text}",
        json.dumps({"level": "info", "msg": "saved", "body": text}),
    ]
    for echo in echoes:
        assert summarize(check((7, echo))) == CLEAN, echo


def test_lines_before_the_load_and_after_the_run_do_not_count(run, check):
    next(event for event in run.events if event.get("phase") == "healthy")["phase"] = "target-up"
    assert summarize(check((1, SEGFAULT), (35, SEGFAULT))) == CLEAN


def test_a_service_that_no_client_uses_does_not_count(run, check):
    run.emit(0, "apart", nodes={"n1": "runs a dashboard"})
    assert summarize(check((7, SEGFAULT))) == CLEAN


@pytest.mark.parametrize(("at", "expected"), [(4, FOUND), (6, CLEAN), (9, CLEAN), (11, FOUND)])
def test_a_disk_fault_explains_only_the_crashes_of_its_time(run, check, at, expected):
    run.emit(5, "may-exit", token="full", nodes=["n1"], for_good=False).emit(8, "may-exit-no-more", token="full", running=["n1"])
    assert summarize(check((at, PANIC))) == expected


def test_an_excused_exit_does_not_hide_an_earlier_crash(run, check):
    run.emit(5, "may-exit", token="full", nodes=["n1"], for_good=False).emit(6, "unexpected-exit", node="n1", code=1)
    assert summarize(check((4, SEGFAULT))) == FOUND


@pytest.mark.parametrize(
    ("node", "at", "output", "expected"),
    [
        ("n1", 5.1, KILLED, CLEAN),
        ("n2", 5.1, KILLED, FOUND),
        ("n1", 9, KILLED, FOUND),
        ("n1", 5.1, SEGFAULT, FOUND),
        ("n1", 5.1, PANIC, (True, ["crashed-while-stopping"])),
        ("n1", 7.1, PANIC, FOUND),
    ],
)
def test_a_stop_explains_only_the_kills_on_its_node(run, check, node, at, output, expected):
    run.inject("stop", 5, 7, nodes=[node])
    assert summarize(check((at, output))) == expected


def test_a_child_that_is_killed_on_a_machine_without_memory_is_undecided(run, check):
    run.emit(8, "overloaded", lacks=MEMORY, since=to_ns(5))
    assert check((7, KILLED)).valid == "unknown"


@pytest.mark.parametrize("exited_at", [6.8, 7, 10])
def test_a_logged_crash_and_its_exit_are_one(run, check, exited_at):
    run.emit(exited_at, "unexpected-exit", node="n1", code=1)
    assert check((7, PANIC)).counts == {"unexpected-exit": 1}


@pytest.mark.parametrize(("output", "notes"), [(SUPERVISED_EXIT, ["process-ended"]), (OUTPUT["python-assert"], [])])
def test_an_uncertain_end_counts_once_clients_lose_their_connections(run, check, output, notes):
    run.add_call(6.8, 6.9, 0, "add", 1, "n1")
    assert summarize(check((7, output))) == (True, notes)
    run.add_call(7.1, 7.2, 0, "add", 2, "n1", "fail", "[Errno 111] Connection refused")
    assert summarize(check((7, output))) == FOUND
    run.inject("kill", 7.1, 9, nodes=["n1"])
    assert summarize(check((7, output))) == (True, notes)


def test_an_exit_that_is_reported_late_keeps_its_time_and_reason(run, check):
    run.emit(18, "unexpected-exit", node="n1", code=1, ended_wall_ns=to_ns(7))
    (anomaly,) = check((7, "FATAL the index is full")).anomalies
    assert anomaly.witness["time"] == to_ns(7) and "index is full" in anomaly.witness["text"]


@pytest.mark.parametrize(("isolated", "at", "named"), [("n3", 8, "kill"), ("n1", 8, "kill"), ("n3", 20, "kill"), ("n1", 20, "partition")])
def test_the_last_fault_is_the_nodes_own(run, check, isolated, at, named):
    run.inject("kill", 3, 5, nodes=["n1"]).inject("partition", 6, 25, **isolate(isolated)).emit(at, "unexpected-exit", node="n1", code=1)
    assert check().anomalies[0].witness["last_fault"].startswith(named)


def add_application(run, exited_at, restarts, served_at):
    """Make n1 an application whose database is killed from 5 to 8 s, and refuses writes at 14 s."""
    run.emit(0, "nodes", nodes=["n1", "n2"], serving=["n2"]).emit(0, "behind", application="api", database="db", nodes=["n1"]).inject(
        "kill", 5, 8, nodes=["n2"]
    )
    run.emit(16, "database-probed", probes=[[to_ns(14), to_ns(14.1), False]])
    run.emit(exited_at, "unexpected-exit", node="n1", code=1, restarts=restarts).add_call(served_at, served_at, 0, "add", 1, "n1")


@pytest.mark.parametrize(
    ("exited_at", "restarts", "served_at", "expected"),
    [
        pytest.param(6, True, 25, (True, ["application-restarted"]), id="during the fault"),
        pytest.param(15, True, 25, (True, ["application-restarted"]), id="while the database recovers"),
        pytest.param(6, False, 29, FOUND, id="started by the final heal"),
        pytest.param(6, True, 4, FOUND, id="never serves again"),
        pytest.param(3, True, 25, FOUND, id="before the fault"),
        pytest.param(22, True, 25, FOUND, id="long after it"),
    ],
)
def test_an_application_may_exit_without_its_database_if_it_comes_back(run, check, exited_at, restarts, served_at, expected):
    add_application(run, exited_at, restarts, served_at)
    assert summarize(check()) == expected


def test_an_application_that_stays_down_is_linked_to_the_fault_on_its_database(run, check):
    add_application(run, 6, False, 29)
    assert check().anomalies[0].witness["last_fault"].startswith("kill of n2")


def test_a_restarting_application_does_not_stop_a_run_in_progress(run, check):
    add_application(run, 6, True, 4)
    run.events = [event for event in run.events if event["time"] <= to_ns(20)]
    assert summarize(check()) == CLEAN


def test_a_restart_policy_does_not_excuse_a_database(run, check):
    run.inject("kill", 5, 8, nodes=["n2"]).emit(6, "unexpected-exit", node="n1", code=1, restarts=True).add_call(9, 9, 0, "add", 1, "n1")
    assert summarize(check()) == FOUND


def test_exits_that_are_reported_together_keep_their_own_reasons(run, check):
    for code, ended_at in ((0, 6), (2, 8)):
        run.emit(10, "unexpected-exit", node="n1", code=code, restarts=True, ended_wall_ns=to_ns(ended_at), closed_wall_ns=to_ns(ended_at))
    anomalies = check((7.9, OUTPUT["go-vote"])).anomalies
    assert [(each.witness["code"], "line" in each.witness) for each in anomalies] == [(0, False), (2, True)]


@pytest.mark.parametrize(("at", "expected"), [(5.1, CLEAN), (7, FOUND), (9.1, CLEAN)])
def test_any_fault_may_kill_its_node_while_it_is_injected_or_healed(run, check, at, expected):
    run.inject("upgrade", 5, 9, nodes=["n1"])
    assert summarize(check((at, f"{PG}FATAL:  terminating connection due to unexpected postmaster exit"))) == expected


def test_a_kill_that_has_not_named_its_nodes_yet_does_not_stop_the_run(run, check):
    run.add_call(5, 6, "nemesis:9", "kill", {"target": "primary"})
    run.ops.pop()
    assert summarize(check((5.8, KILLED))) == CLEAN
    assert summarize(check((4, KILLED))) == FOUND


@pytest.mark.parametrize(("at", "expected"), [(20, FOUND), (33.5, CLEAN)])
def test_the_final_phase_may_restart_an_application(run, check, at, expected):
    run.emit(0, "nodes", nodes=["n1", "n2"], serving=["n2"]).emit(0, "behind", application="api", database="db", nodes=["n1"])
    assert summarize(check((at, "[2026-03-01 10:00:00 +0000] [1] [ERROR] Worker (pid:8) was sent SIGKILL!"))) == expected


@pytest.mark.parametrize(("at", "output"), [(7, SEGFAULT), (7, PANIC), (20, KILLED)])
def test_a_managers_order_explains_only_the_kills_just_after_it(check, at, output):
    assert summarize(check((6, f"{PG}LOG:  received immediate shutdown request"), (at, output))) == FOUND


def test_a_machine_without_memory_does_not_excuse_a_segmentation_fault(run, check):
    run.emit(8, "overloaded", lacks=MEMORY, since=to_ns(5))
    assert summarize(check((7, SEGFAULT))) == FOUND


def test_a_childs_crash_and_a_much_later_exit_are_two(run, check):
    run.emit(20, "unexpected-exit", node="n1", code=1)
    assert check((7, SEGFAULT)).counts == {"unexpected-exit": 2}
