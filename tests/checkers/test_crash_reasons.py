"""A crash is reported by the line that gives its reason, and different crashes are different findings."""

import json
import tomllib
from pathlib import Path

import msgspec
import pytest

import splitbrain as sb
from splitbrain.checkers.crash_lines import find_crash_line
from splitbrain.checkers.crashes import Crash
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.cli.commands.explain_command import OutputOptions, explain_command
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.events.exits import UnexpectedExit
from splitbrain.harness.experiments.crash_names import name_crashes
from splitbrain.harness.experiments.fix_check import Symptom
from splitbrain.harness.report.brief_history import build_brief_parts
from testkit.checkers.histories_availability import SimulatedRun

OUTPUT = tomllib.loads(Path(__file__).with_name("crash_output.toml").read_text())
SERVERS = tomllib.loads(Path(__file__).with_name("server_crash_output.toml").read_text())
QUOTED = {
    "c-asan": ("heap-use-after-free", "log.c:8"),
    "c-assert": ("index == last + 1", "log.c:4"),
    "c-free": ("double free",),
    "c-segv": ("Segmentation fault",),
    "cpp-range": ("std::out_of_range", "_M_range_check"),
    "cpp-throw": ("snapshot is empty",),
    "erlang-app": ("badmatch", "store.erl"),
    "erlang-boot": ("badmatch",),
    "go-apply": ("nil pointer", "m.go:4"),
    "go-dead": ("deadlock",),
    "go-panic": ("tocommit(57)", "m.go:9"),
    "go-vote": ("nil pointer", "m.go:5"),
    "java-assert": ("no quorum", "M.java:2"),
    "java-cause": ("epoch 4 is older", "M.java:1"),
    "python-assert": ("AssertionError", "m.py:3"),
    "python-chain": ("lacks entry 12", "m.py:9"),
    "rust-assert": ("term went back", "m.rs:2"),
    "rust-unwrap": ("None", "m.rs:3"),
}
HARMLESS = [
    "2026-01-01 10:00:00.000 UTC [31] FATAL:  the database system is starting up",
    "2026/01/01 10:00:00 http: panic serving 127.0.0.1:4000: broken pipe",
    "ignoring a non-fatal error; assertions are enabled",
]
HANDLED = ["java.net.ConnectException: refused", "\tat Peer.connect(Peer.java:9)", '  File "peer.py", line 4, in send', "BrokenPipeError"]
DUMP = [f"register r{number}: 0" for number in range(40)]


@pytest.mark.parametrize("name", OUTPUT)
def test_the_reason_is_found_between_survived_errors_and_a_dump(name):
    reason = find_crash_line([*HARMLESS, *HANDLED, *OUTPUT[name].splitlines(), *DUMP])
    assert all(part in reason.quote for part in QUOTED[name]), reason


@pytest.mark.parametrize(
    "line",
    ['FATAL:  role "root" does not exist', 'FATAL:  password authentication failed for user "app"', "WARN Health Check failed: timeout"],
)
def test_ordinary_lines_are_no_reason(line):
    assert find_crash_line([*HARMLESS, line, *DUMP]) is None


@pytest.mark.parametrize("name", SERVERS)
def test_a_servers_reason_is_quoted_without_its_prefix(name):
    quote = find_crash_line([*HARMLESS, *HANDLED, *SERVERS[name]["output"].splitlines()]).quote
    assert SERVERS[name]["quoted"] in quote
    assert not any(scrap in quote for scrap in ("10:00", "EET", "[39]", "[ERROR]", "[ 77 ]", "\x1b"))


@pytest.mark.parametrize("names", [("kafka-startup", "kafka-startup-2"), ("es-boot", "es-boot-2"), ("banner", "banner-2")])
def test_bugs_below_the_same_words_have_different_signatures(names):
    assert len({find_crash_line(SERVERS[name]["output"].splitlines()).signature for name in names}) == 2


def test_different_bugs_have_different_signatures():
    assert len({find_crash_line(text.splitlines()).signature for text in OUTPUT.values()}) == len(OUTPUT)


@pytest.mark.parametrize(
    "template",
    [
        "panic: member 8e9e05c5216{0} cannot open /runs/{1}/n{0}/wal at 0x{0}f",
        "thread '{1}' ({0}) panicked at src/log.rs:4:1:\nindex {0}",
        '{{"level":"fatal","ts":"{1}","msg":"cannot start","error":"entry {0} is torn"}}',
        "{0}:M 0{0} Jan 2026 10:00:00.00{0} # ==> log.c:5 'term > 0' is not true",
        "\x1b[3{0}mFATAL\x1b[0m entry {0} is torn",
    ],
)
def test_one_bug_has_one_signature(template):
    first, second = (find_crash_line(template.format(*values).splitlines()) for values in ((1, "one"), (2, "two")))
    assert first.signature == second.signature


def check(folder, logged, exits, code=2, is_leaving=False):
    """Check a run in which n1 is killed from 3 to 4 s, and n2 paused from 5 to 6 s. `logged` is (second, text) for the log of n1."""
    run = SimulatedRun().emit(0, "start", wall_ns=0).inject("kill", 3, 4, nodes=["n1"]).inject("pause", 5, 6, nodes=["n2"])
    for at in exits:
        run.emit(at, "unexpected-exit", node="n1", code=code, says="n1 exited; last output: bye")
    run.add_load(lambda *_: None, rate=5)
    if is_leaving:
        run.inject("membership", 7, 9, nodes=["n1"]).finish()
        removal = next(op for op in run.ops if op.f == "membership")
        run.emit(7, "may-exit", token=str(removal.index), nodes=["n1"], for_good=False)
    log = run.store(folder / "run") / "logs/n1/service.log"
    log.parent.mkdir(parents=True)
    log.write_text("".join(f"00:00:{at:06.3f} {line}\n" for at, text in logged for line in text.rstrip("\n").split("\n")))
    return sb.check(folder / "run").results


@pytest.mark.costly
def test_the_verdict_has_the_reason_its_line_and_the_last_fault_on_that_node(tmp_path):
    results = check(tmp_path, [(1, "loading\rloaded\n" * 9000), (7, "panic: n1 has voted twice"), (7, "\n".join(DUMP))], exits=[7])
    results.nodes = {"n1": "db"}
    parts = dict(build_brief_parts(results))
    assert parts["INVALID"].startswith("db ") and "panic: n1 has voted twice" in parts["INVALID"]
    assert "logs/n1/service.log:9001" in parts["example"]
    assert parts["last fault"].startswith("kill of db")


def test_a_frequent_crash_does_not_hide_a_rare_one(tmp_path):
    logged = [(at, OUTPUT["go-apply" if at < 20 else "go-vote"]) for at in range(8, 21)]
    results = check(tmp_path / "both", logged, exits=range(8, 21))
    parts = dict(build_brief_parts(results))
    assert "m.go:4" in parts["INVALID"] and "×12" in parts["INVALID"] and "m.go:5" in parts["also found"]
    only_rare = check(tmp_path / "rare", logged[-1:], exits=[20])
    assert Symptom.of(only_rare).appears_in(results) and not Symptom.of(results).appears_in(only_rare)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("logged_at", "name", "exited_at", "code", "is_reason"),
    [
        pytest.param(2.9, "go-panic", 4.5, 2, False, id="of the process before the kill"),
        pytest.param(8, "go-panic", 7, 2, False, id="of the next process"),
        pytest.param(7, "python-chain", 20, 2, False, id="survived"),
        pytest.param(7, "python-chain", 7, 137, False, id="killed from outside"),
        pytest.param(7, "c-assert", 20, -6, True, id="slow core file"),
    ],
)
def test_a_line_is_the_reason_only_if_it_can_have_ended_that_process(tmp_path, logged_at, name, exited_at, code, is_reason):
    anomalies = check(tmp_path, [(logged_at, OUTPUT[name])], [exited_at], code).anomalies
    (anomaly,) = [each for each in anomalies if each.witness["code"] == code]
    assert len(anomalies) == (2 if name == "go-panic" else 1)  # another process's panic is a crash of its own
    assert ("line" in anomaly.witness, anomaly.message.endswith("bye")) == (is_reason, not is_reason)


def format_mongodb_line(message, **attributes):
    return json.dumps({"s": "F", "ctx": "conn2", "msg": message, "attr": attributes}, separators=(",", ":"))


@pytest.mark.parametrize(
    "line",
    [
        format_mongodb_line("Fatal assertion", msgid=50853, file="src/mongo/db/log.cpp", line=521),
        "2026-01-01T10:00:00.000+0000 F - [conn2] Fatal Assertion 28558 at src/mongo/db/log.cpp 521",
        'TRAP: failed Assert("false"), File: "xlog.c", Line: 521, PID: 9379',
        "InnoDB: Assertion failure in file /src/log0recv.cc line 521",
        "F20260101 10:00:00.166232 9379 log.cc:521] the term went back",
        "F0101 10:00:00.166232    9379 log.cc:521] Check failed: term > 0",
        "#  Internal Error (safepoint.cpp:521), pid=9379, tid=9379",
    ],
)
def test_the_line_in_the_source_tells_crashes_apart(line):
    first, again, other = (find_crash_line([each]).signature for each in (line, line.replace("9379", "12"), line.replace("521", "93")))
    assert first == again != other


@pytest.mark.parametrize(
    ("lines", "quoted"),
    [
        (["#  Internal Error (safepoint.cpp:317), pid=1", "#  guarantee(armed == 0) failed: invariant"], "armed == 0"),
        (["#  SIGSEGV (0xb) at pc=0x7f, pid=1", "# Java VM: OpenJDK", "# Problematic frame:", "# C  [libdb.so+0x30]  put+0x15"], "libdb"),
        (["# There is insufficient memory for the Java Runtime Environment to continue."], "insufficient memory"),
        ([format_mongodb_line("Unable to read the metadata"), format_mongodb_line("Fatal assertion", msgid=28661)], "metadata"),
        (["2026-01-01 10:00:00.000 UTC [82] PANIC:  could not locate a valid checkpoint record"], "checkpoint"),
        (["panic: lease until 2026-01-01T10:00:00Z was reused"], "lease until"),
        (["CRITICAL the disk is slow", "panic: voted twice"], "voted twice"),
        (["panic: voted twice", "\t/go/src/runtime/panic.go:8 +0x1", "\t/src/vote.go:5 +0x2"], "vote.go:5"),
    ],
)
def test_the_quote_has_what_went_wrong(lines, quoted):
    assert quoted in find_crash_line([*HARMLESS, *lines]).quote


def test_a_json_line_with_a_long_stack_trace_is_quoted_by_its_message(tmp_path):
    line = json.dumps({"level": "fatal", "msg": "cannot start", "error": "torn entry", "stacktrace": "main.start\n" * 300})
    (anomaly,) = check(tmp_path, [(7, line)], [7]).anomalies
    assert anomaly.witness["text"] == "cannot start: torn entry"


def test_a_long_reason_is_masked_and_cut(tmp_path):
    (anomaly,) = check(tmp_path, [(7, "panic: cannot reach db://app:hunter2@db " + "x" * 9000)], [7]).anomalies
    assert "hunter2" not in repr(anomaly) and len(anomaly.message) < 2000


def test_a_line_that_arrives_just_after_the_exit_counts_but_a_later_fault_does_not(tmp_path):
    (anomaly,) = check(tmp_path, [(2.01, "panic: voted twice")], [2]).anomalies
    assert (anomaly.witness["line"], anomaly.witness["last_fault"]) == (1, "")


def test_silent_exits_differ_by_their_code():
    assert Crash("n1", 0, UnexpectedExit("n1", 1)).kind != Crash("n1", 0, UnexpectedExit("n1", 139)).kind


def test_explain_takes_the_name_of_one_crash(tmp_path, capsys):
    results = check(tmp_path, [(8, OUTPUT["go-apply"]), (9, OUTPUT["go-vote"])], exits=[8, 9])
    _, second = name_crashes(msgspec.to_builtins(results))
    assert explain_command(tmp_path / "run", CheckRequest(), OutputOptions(anomaly=second)) == 1
    explained = capsys.readouterr().out.partition("── 1 of 1")[2]
    assert "m.go:5" in explained and "m.go:4" not in explained
    with pytest.raises(UsageError, match=second):
        explain_command(tmp_path / "run", CheckRequest(), OutputOptions(anomaly="unexpected-exit-00000000"))


@pytest.mark.parametrize(
    ("code", "output", "is_stated"), [(-6, "", True), (2, OUTPUT["go-apply"], True), (1, "removed", False)], ids=["abort", "panic", "exit"]
)
def test_the_crash_of_a_leaving_member_is_stated_but_is_no_violation(tmp_path, code, output, is_stated):
    results = check(tmp_path, [(8, output)], exits=[8], code=code, is_leaving=True)
    assert results.valid is True
    assert ("n1 crashed" in str(build_brief_parts(results))) == is_stated


def test_a_fatal_level_of_one_letter_is_recognized():
    line = "2026-01-01 10:00:33.866 [133] main/103/init.lua F> transaction rolled back during snapshot recovery"
    assert "snapshot recovery" in find_crash_line([*HARMLESS, line, *DUMP]).quote


@pytest.mark.parametrize(
    "harmless",
    [
        'time="2026-03-01T10:00:00Z" level=info msg="installed a SIGSEGV handler"',
        "INFO:root:no fatal error so far",
        "2026-03-01 10:00:00,100 - shop.api - INFO - a ticket has the priority CRITICAL",
        "[main] INFO shop.Api - handling SIGSEGV",
        '{"level":30,"msg":"a ticket has the priority CRITICAL"}',
    ],
)
def test_a_line_of_a_harmless_level_does_not_hide_the_reason(harmless):
    assert "no leader" in find_crash_line([harmless, "served", "FATAL no leader"]).quote


@pytest.mark.parametrize(
    "output",
    [
        "** (RuntimeError) no leader\n    (shop 0.1.0) lib/shop.ex:3: Shop.run/0",
        '{"level":60,"time":1,"msg":"no leader"}',
        "*****\nAPPLICATION FAILED TO START\n*****\n\nDescription:\n\nThere is no leader.",
    ],
    ids=["elixir", "pino", "spring"],
)
def test_the_reason_of_an_application_is_quoted(output):
    assert "no leader" in find_crash_line(output.splitlines()).quote
