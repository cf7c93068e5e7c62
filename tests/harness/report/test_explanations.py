"""A verdict claims only what the data shows about faults, primaries, failed writes, custom rules and how the run ended."""

import json

import msgspec
import pytest

from splitbrain.harness.core.verdicts.verdict import Anomaly
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.report.summary import describe_system, format_summary
from splitbrain.harness.store.results import Results
from tests.harness.scripted_runs import RunBuilder, build_lossy_set, get_verdict_line, keyed, run_cli


def test_a_fault_that_began_after_the_violation_is_not_blamed(tmp_path, capsys):
    script = RunBuilder("lock", workload_options={"use": "true"}).fault("pause", "n1", 5, 8).fault("kill", "n3", 20, 24)
    script.op(4, 0, "acquire", keyed(None), keyed(True)).op(4.5, 0, "use", keyed(None), keyed(1), until=9)
    script.op(6, 1, "acquire", keyed(None), keyed(True)).op(7, 1, "use", keyed(None), keyed(1))
    script.op(19, 1, "release", keyed(None)).op(25, 0, "release", keyed(None))
    code, out, _ = run_cli(capsys, "explain", script.write(tmp_path / "run"))
    assert (
        code == 1
        and get_verdict_line(out, "likely cause") == "when the example went wrong (at 9.0 s or earlier): pause of n1 (5.0 to 8.0 s)"
    )
    assert "kill of" not in out  # the table of costs lists it as "n3 killed"


def test_a_fault_at_the_beginning_of_overlapping_reads_is_named(tmp_path, capsys):
    script = RunBuilder("set").fault("partition", "n2", 5, 10.5)
    script.op(10, 0, "add", 1, until=11.3).op(10.1, 3, "add", 2, until=11.4)
    script.op(10.2, 1, "read", None, [1], until=11).op(10.3, 2, "read", None, [2], until=11.1)
    for process in range(3):
        script.op(46, process, "read", None, [1, 2])
    code, out, _ = run_cli(capsys, "check", script.write(tmp_path / "run"))
    assert (
        code == 1
        and get_verdict_line(out, "likely cause") == "when the example went wrong (at 11.1 s or earlier): partition of n2 (5.0 to 10.5 s)"
    )


def test_fault_on_another_node_is_still_named(tmp_path, capsys):
    script = RunBuilder("register").fault("pause", "n3", 4, 9)
    script.op(5, 0, "write", keyed(1)).op(6, 0, "write", keyed(2)).op(7, 1, "read", keyed(None), keyed(1))
    cause = get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "likely cause")
    assert cause == "when the example went wrong (between 6.0 s and 7.0 s): pause of n3 (4.0 to 9.0 s)"


def test_an_increment_applied_twice_names_the_pause_and_no_initial_value(tmp_path, capsys):
    script = RunBuilder("counter").fault("pause", "n1", 4, 8)
    script.op(1, 0, "add", 2).op(1.5, 1, "read", None, 2).op(5, 0, "add", 4, until=8.5)
    for second in (10, 11, 12, 46):
        script.op(second, second % 3, "read", None, 10)
    code, out, _ = run_cli(capsys, "explain", script.write(tmp_path / "run"))
    assert code == 1 and "initial" not in out and "normal operation" not in out
    assert "the most recent one was the pause of n1 (4.0 to 8.0 s)" in get_verdict_line(out, "likely cause")


def write_sequential_history(path, *ops):
    """Write sequential operations, each given as (f, argument, result) or, if it failed, (f, argument, "fail", error)."""
    lines = []
    for process, (f, asked, *end) in enumerate(ops):
        done = {"type": "fail", "value": asked, "error": end[1]} if end[0] == "fail" else {"type": "ok", "value": end[0]}
        lines += [{"process": process, "f": f, "type": "invoke", "value": asked}, {"process": process, "f": f, **done}]
    path.write_text("".join(json.dumps({"index": index, "time": index * 10**6, **op}) + "\n" for index, op in enumerate(lines)))
    return path


@pytest.mark.parametrize(
    ("options", "ops"),
    [
        (["--as", "counter"], [("add", 3, 3), ("read", None, 6)]),
        (["--as", "counter-linearizable"], [("add", 3, 3), ("read", None, 6)]),
        (["--as", "bank", "-o", "total=10"], [("read", None, {"a": 5, "b": 5}), *[("read", None, {"a": 5, "b": 2})] * 3]),
    ],
)
def test_no_option_is_suggested_that_would_hide_the_bug(tmp_path, capsys, options, ops):
    code, out, _ = run_cli(capsys, "explain", write_sequential_history(tmp_path / "h.jsonl", *ops), *options)
    assert code == 1 and " -o " not in out


@pytest.mark.parametrize(
    ("options", "ops"),
    [
        (["--as", "register"], [("write", 1, 1), ("write", 8, "fail", "timed out"), ("read", None, 8)]),
        (["--as", "register", "--consistency", "sequential"], [("write", 1, 1), ("write", 8, "fail", "timed out"), ("read", None, 8)]),
        (["--as", "cas-register"], [("write", 1, 1), ("cas", [1, 8], "fail", "timed out"), ("read", None, 8)]),
        (["--as", "register"], [("write", keyed(1), keyed(1)), ("write", keyed(8), "fail", "timed out"), ("read", keyed(None), keyed(8))]),
        (["--as", "queue"], [("enqueue", 1, 1), ("enqueue", 8, "fail", "timed out"), ("dequeue", None, 1), ("dequeue", None, 8)]),
        (["--as", "set"], [("add", 1, 1), ("add", 8, "fail", "timed out"), ("read", None, [1, 8])]),
        (
            ["--as", "list-append"],
            [
                ("txn", [["append", 0, 1]], [["append", 0, 1]]),
                ("txn", [["append", 0, 8]], "fail", "timed out"),
                ("txn", [["r", 0, None]], [["r", 0, [1, 8]]]),
            ],
        ),
    ],
)
def test_the_failed_write_of_a_value_is_shown(tmp_path, capsys, options, ops):
    code, out, _ = run_cli(capsys, "explain", write_sequential_history(tmp_path / "h.jsonl", *ops), *options)
    text = " ".join(out.split())
    assert code == 1 and "(#2-#3) is recorded as fail, with error timed out" in text and "record it as info" in text
    assert 'error "timed out"' in text and "nobody had" not in text


@pytest.mark.parametrize(
    ("model", "ops", "named"),
    [
        ("register", [("write", 8, 8), ("write", 1, 1), ("write", 8, "fail", "timeout"), ("read", None, 8)], True),
        ("counter", [("add", 8, 8), ("add", 1, 1), ("add", 2, "fail", "timeout"), ("read", None, 11)], True),
        ("register", [("write", 8, 8), ("write", 1, 1), ("write", 8, "fail", "connection refused"), ("read", None, 8)], False),
        ("register", [("write", keyed(1), keyed(1)), ("write", keyed(8, "x"), "fail", "timeout"), ("read", keyed(None), keyed(8))], False),
    ],
)
def test_a_failed_write_is_named_only_if_it_would_explain_the_read(tmp_path, capsys, model, ops, named):
    code, out, _ = run_cli(capsys, "explain", write_sequential_history(tmp_path / "h.jsonl", *ops), "--as", model)
    assert code == 1 and ("is recorded as fail" in " ".join(out.split())) == named


@pytest.mark.parametrize("kept", [10, 20])
def test_two_primaries_are_named_whatever_the_verdict(tmp_path, capsys, kept):
    script = build_lossy_set(kept).fault("partition", "n1", 12, 18).primaries((0.5, ["n1"]), (15, ["n1", "n2"]), (30, ["n2"]))
    _, out, _ = run_cli(capsys, "check", script.write(tmp_path / "run"))
    assert get_verdict_line(out, "two primaries") == "n1 and n2 both claimed to be primary from 15.0 s to 30.0 s"
    assert "this is no violation" not in out


@pytest.mark.parametrize(("to_s", "meaning"), [(30.0, "this is no violation"), (None, "check the nodes' roles")])
def test_valid_verdict_says_whether_two_primaries_matter_and_what_never_fired(tmp_path, capsys, to_s, meaning):
    script = build_lossy_set(20).primaries((0.5, ["n1"]), (15, ["n1", "n2"]), *([(to_s, ["n2"])] if to_s else []))
    _, out, _ = run_cli(capsys, "check", script.write(tmp_path / "run"), "--json")
    results = msgspec.json.decode(out, type=Results)
    results.valid, results.coverage["idle_lines"] = True, ["line 2 (kill) was skipped"]
    parts = dict(build_brief_parts(results))
    assert "VALID" in parts and meaning in parts["two primaries"] and parts["never fired"] == "line 2 (kill) was skipped"


@pytest.mark.parametrize(("kept", "verdict"), [(10, "INVALID"), (20, "UNKNOWN")])
def test_skipped_line_and_stalled_docker_are_named_whatever_the_verdict(tmp_path, capsys, kept, verdict):
    script = build_lossy_set(kept).fault("partition", "n1", 12, 18)
    says = "line 2 (partition) was skipped: no node has the role x"
    script.event(20, "engine-stalled", lasted_s=6.0).event(22, "engine-stalled", lasted_s=4.0)
    script.event(30, "idle-line", line=2, fault="partition", says=says, skipped=True)
    _, out, _ = run_cli(capsys, "check", script.write(tmp_path / "run"))
    assert out.split()[0] == verdict and f"not tested    {says}" in out
    assert "the Docker Engine kept commands waiting for up to 6.0 s, between 14.0 s and 22.0 s" in get_verdict_line(out, "warning")


@pytest.mark.parametrize(
    ("sightings", "said"),
    [
        ([(0.5, ["n1"]), (15, ["n2"])], ""),
        ([(0.5, ["n1", "n2"]), (15, ["n1"]), (16, ["n1", "n3"])], ""),  # two shards
        (
            [(0.5, ["n1", "n2"]), (15, ["n1", "n2", "n3"])],
            "n1, n2 and n3 all claimed to be primary from 15.0 s on, for as long as the nodes were polled (the run began with 2 primaries)",
        ),
    ],
)
def test_a_failover_and_shards_are_not_two_primaries(tmp_path, capsys, sightings, said):
    assert (
        get_verdict_line(run_cli(capsys, "check", build_lossy_set().primaries(*sightings).write(tmp_path / "run"))[1], "two primaries")
        == said
    )


def test_acknowledgement_is_attributed_to_the_client_and_not_its_node(tmp_path, capsys):
    _, out, _ = run_cli(capsys, "explain", build_lossy_set(19).write(tmp_path / "run"))
    assert "by n2" not in out and "acknowledged to clients of n2" in out and "to a client of n2" in " ".join(out.split())


def test_a_change_of_primary_in_a_quiet_time_is_named_with_the_loss(tmp_path, capsys):
    script = build_lossy_set().primaries((0.5, ["n1"]), (43.5, ["n2"]))
    script.event(44, "convergence", shrank=[{"node": "n1", "between_s": [43, 44], "before": 20, "after": 10}])
    cause = get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "likely cause")
    assert "the primary changed from n1 to n2" in cause


@pytest.mark.parametrize(("cut", "blamed"), [((3.5, 30), True), ((3.5, 6), False)])
def test_a_known_finding_blames_its_fault_only_if_most_cases_had_it(tmp_path, capsys, cut, blamed):
    script = RunBuilder("register", "etcd", target_options={"reads": "serializable"}, consistency="linearizable").fault(
        "partition", "n2", *cut
    )
    for second in range(4, 24, 2):
        key = f"k{second}"
        script.op(second, 0, "write", keyed(1, key)).op(second + 0.2, 0, "write", keyed(2, key))
        script.op(second + 0.4, 1, "read", keyed(None, key), keyed(1, key))
    known = get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "likely cause")
    known = known.partition(" when the example")[0].partition(" at the earliest")[0]
    assert known.startswith("known behavior with these settings: ") and "serializable read" in known and ("partitioned" in known) == blamed


@pytest.mark.parametrize(("cut", "known"), [((12, 30), True), ((3, 5), False)])
def test_a_loss_after_the_partition_is_not_its_known_finding(tmp_path, capsys, cut, known):
    script = build_lossy_set(target="redis").fault("partition", "n1", *cut).fault("kill", "n1", 31, 33)
    cause = get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "likely cause")
    assert cause.startswith("known behavior with these settings: ") == known


RULE = """
import splitbrain as sb

{means}

def REPORT(facts, in_full):
    return [f"{{facts['sold']}} seats were sold"]

class Seats(sb.Invariant):
    name, anomalies = "seats", {{"duplicate": ()}}

    def facts(self, acts):
        return {{"sold": len(acts)}}

    def broken(self, acts, context):
        if len(acts) > 2:
            yield sb.Anomaly("duplicate", "seat 4 was sold to Ann and to Bob", acts[0].ops + acts[1].ops)
"""
WORKLOAD = """
import splitbrain as sb

class Booking(sb.Workload):
    name = "booking"

    def judges(self):
        return [sb.CheckerSpec("{rule}:Seats")]

    def requires(self):
        return []
"""


@pytest.mark.parametrize(
    ("means", "headline"),
    [("", "seat 4 was sold to Ann and to Bob"), ('MEANS = {"duplicate": "a seat has two owners"}', "a seat has two owners")],
)
def test_custom_rule_uses_its_own_description(tmp_path, capsys, means, headline):
    (tmp_path / "seats.py").write_text(RULE.format(means=means))
    path = write_sequential_history(tmp_path / "h.jsonl", *[("book", 4, 4)] * 3)
    code, out, _ = run_cli(capsys, "check", path, "--as", tmp_path / "seats.py", "--details")
    assert "3 seats were sold" in out
    assert code == 1 and f"{headline} (duplicate)" in " ".join(out.split()) and "in the log" not in out


@pytest.mark.parametrize(("bookings", "said"), [(2, "no violation of the rule seats"), (3, "seat 4 was sold")])
def test_custom_rule_without_a_model_is_not_reported_as_linearizable(tmp_path, capsys, monkeypatch, bookings, said):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "seats.py").write_text(RULE.format(means=""))
    (tmp_path / "booking.py").write_text(WORKLOAD.format(rule=tmp_path / "seats.py"))
    script = RunBuilder(str(tmp_path / "booking.py"))
    for number in range(bookings):
        script.op(3 + number, number, "book", 4)
    script.write(tmp_path / "store" / "run")
    _, out, _ = run_cli(capsys, "check", "store/run")
    assert said in out and "linearizable" not in out


def test_other_services_are_not_counted_as_nodes():
    tested = {"target": "redis", "nodes": 2, "serving": 1, "workload": "set", "options": {}}
    text = describe_system(Results(1, "", True, tested=tested, coverage={"apart": {"n2": "runs influxd"}}))
    assert "1 node" in text and "with clients" not in text


def test_nodes_without_clients_are_counted(tmp_path, capsys):
    script = build_lossy_set(nodes=7, compose="shop", cluster="docker")
    script.cluster = {"serving": ["n1"]}
    assert get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"), "--details")[1], "tested").endswith(
        "7 nodes, 1 of them with clients (`splitbrain show quorum_store` lists the options)"
    )


@pytest.mark.parametrize("kept", [10, 20])
def test_show_says_that_a_run_was_interrupted(tmp_path, capsys, kept):
    folder = build_lossy_set(kept).event(23.5, "interrupted", signal=2).write(tmp_path / "run")
    assert get_verdict_line(run_cli(capsys, "show", folder)[1], "cut short") == "interrupted at 23.5 s"
    stored = json.loads((folder / "results.json").read_text())
    assert stored.pop("cut_short") == "interrupted at 23.5 s"
    (folder / "results.json").write_text(json.dumps(stored))  # as an earlier release stored it
    assert get_verdict_line(run_cli(capsys, "show", folder)[1], "cut short") == "interrupted at 23.5 s"


@pytest.mark.parametrize(("read", "code"), [(1, 1), (2, 2)])
@pytest.mark.parametrize("error", ["", "history.jsonl cannot be written: No space left on device"])
def test_show_says_that_a_full_disk_ended_a_run(tmp_path, capsys, read, code, error):
    script = RunBuilder("register").op(5, 0, "write", keyed(1)).op(6, 0, "write", keyed(2)).op(7, 1, "read", keyed(None), keyed(read))
    script.phases = {"healthy": 0, "fault": 2, "down": 8, "end": 9}
    folder = script.write(tmp_path / "run")
    (folder / "error.txt").write_text(error)
    shown, out, _ = run_cli(capsys, "show", folder)
    assert shown == code and "cut short" in out and "before the final reads" in out and error in " ".join(out.split())


def test_a_final_wait_that_hit_its_limit_is_in_the_verdict(tmp_path, capsys):
    script = build_lossy_set().event(47, "final-reads", how="in_sync", waited_s=30.1, limit_s=30, ended="limit", behind={"n3": "9 entries"})
    said = get_verdict_line(run_cli(capsys, "show", script.write(tmp_path / "run"))[1], "final wait")
    assert "30 s, the limit (--final-wait)" in said and "n3: 9 entries" in said


def test_leftovers_and_warnings_come_from_the_events(tmp_path, capsys):
    script = (
        build_lossy_set()
        .event(50, "left-behind", says="shop-db-2 is still down")
        .event(49, "figures", node="n1", figures={"warning": "evicted 9 keys"})
    )
    _, out, _ = run_cli(capsys, "show", script.write(tmp_path / "run"))
    assert (get_verdict_line(out, "left behind"), get_verdict_line(out, "warning")) == ("shop-db-2 is still down", "n1 evicted 9 keys")


@pytest.mark.parametrize("valid", [True, "unknown", False])
def test_leftovers_and_unexercised_conditions_are_never_truncated(valid):
    left = f"a container is down: `docker start {'x' * 300}`"
    results = Results(1, "x", valid, "long " * 400, anomalies=[Anomaly("mine", "long " * 400)], left_behind=[left])
    results.coverage = {"not_exercised": ["no failover happened"]}
    text = "\n".join(format_summary(results))
    assert get_verdict_line(text, "left behind") == left and get_verdict_line(text, "not tested") == (
        "" if valid is False else "no failover happened"
    )


def test_the_example_is_a_violation_and_not_an_allowed_anomaly_of_its_type(tmp_path, capsys):
    script = (
        RunBuilder("counter", consistency="eventual-consistency").op(1, 0, "add", 5).op(1.5, 1, "read", None, 0).op(46, 1, "read", None, 0)
    )
    code, out, _ = run_cli(capsys, "check", script.fault("partition", "n2", 4, 8).write(tmp_path / "run"))
    assert code == 1 and "went wrong (at 46.0 s or earlier)" in get_verdict_line(out, "likely cause") and "without faults" not in out
