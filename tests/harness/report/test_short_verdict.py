"""The short verdict is written from records: it names services, and its example shows what the headline says, from its beginning."""

from xml.etree import ElementTree

import pytest

from splitbrain.harness.check.checking import check_path
from splitbrain.harness.check.jobs.case import CheckRequest
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Verdict
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.progress.live import LiveView
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import combine_verdicts
from tests.harness.scripted_runs import RunBuilder, get_verdict_line, run_cli
from tests.harness.verdict_cases import keyed, write_transactions


def write_failover(folder):
    """Write a run on the Compose services pg1 to pg7, whose primary pg2 is killed, and loses its last ten writes."""
    script = RunBuilder("set", nodes=7).fault("kill", "n2", 10, 15).primaries((0, ["n2"]), (14, ["n1"]))
    services = {node: node.replace("n", "pg") for node in script.nodes}
    script.cluster = {"roles": services, "labels": {node: f"billing_{service}_1" for node, service in services.items()}}
    script.event(0, "cluster", cluster="docker", mode="attached")
    for element in range(300):
        refusal = {"outcome": "fail", "error": "Definite: connection refused"} if 100 <= element < 140 else {}
        script.op(element / 10 + 0.05, 1, "add", element, **refusal)
    for process in range(7):
        script.op(46 + process / 10, process, "read", None, [*range(90), *range(140, 300)])
    return script.write(folder)


def test_headline_is_followed_by_the_costs_and_nothing_repeats_its_fault(tmp_path, capsys):
    out = run_cli(capsys, "check", write_failover(tmp_path / "run"))[1]
    headline, heading, row = out.splitlines()[:3]
    assert headline == "INVALID  10 of 260 acknowledged writes were lost when pg2, the primary, was killed"
    assert heading.startswith("  fault  ") and row.startswith("  pg2 killed, 5 s ")
    assert not get_verdict_line(out, "likely cause") and "kill" not in get_verdict_line(out, "next step")


@pytest.mark.costly
@pytest.mark.parametrize("doubt", ["unread node", "differing replica", "part of the losses", "much later", "no fault"])
def test_headline_blames_no_fault_without_evidence(tmp_path, doubt):
    results = check_path(write_failover(tmp_path / "run"), CheckRequest())
    (counts,), (row,) = results.at_end, results.availability
    match doubt:
        case "unread node":
            counts.unread = ["n7"]
        case "differing replica":
            results.convergence = {"still": 1}
        case "part of the losses":
            row.lost = 9
        case "much later":
            counts.lost[0].candidates = []
        case "no fault":
            row.ops = []
    parts = dict(make_report(results).list_brief_parts())
    assert parts["INVALID"].startswith("10 of 260") and " when " not in parts["INVALID"] and parts["likely cause"]


def test_example_begins_with_the_write_and_the_timeline_stays(tmp_path, capsys):
    out = run_cli(capsys, "check", write_failover(tmp_path / "run"))[1]
    assert get_verdict_line(out, "example").startswith("the add of 90 was acknowledged to a client of pg2 at 9.1 s")
    assert "between 9.1 s and 10.0 s" in get_verdict_line(out, "timeline")


def test_nodes_go_by_their_services_and_the_results_keep_their_containers(tmp_path):
    results = check_path(write_failover(tmp_path / "run"), CheckRequest())
    assert "billing" not in make_report(results).format(in_full=True)
    assert results.nodes["n2"] == "billing_pg2_1" and results.services["n2"] == "pg2"


def test_ci_messages_have_the_headline_and_the_outage(tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.delenv("GITHUB_STEP_SUMMARY", raising=False)
    out = run_cli(capsys, "check", write_failover(tmp_path / "a: b"), "--junit", tmp_path / "junit.xml")[1]
    message = ElementTree.parse(tmp_path / "junit.xml").find("*/*/failure").get("message")
    assert message.startswith("10 of 260 acknowledged writes were lost") and "writes down for 4." in message
    assert out.splitlines()[-1].endswith(f"a: b: {message}")


@pytest.mark.parametrize(("values", "lacking"), [((3, 2, 3), "read on n2: n2"), ((2, 2, 2), "reads on n1, n2, n3: n1")])
def test_missing_register_write_is_not_illustrated_by_an_earlier_stale_read(tmp_path, capsys, values, lacking):
    script = RunBuilder("register").op(5, 0, "write", keyed(1)).op(6, 0, "write", keyed(2)).op(7, 1, "read", keyed(None), keyed(1))
    script.op(8, 0, "write", keyed(3))
    for process, value in enumerate(values):
        script.op(46 + process, process, "read", keyed(None), keyed(value))
    example = get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "example")
    assert example.startswith("the write of 3 to key") and f"final {lacking} returned the older value 2" in example


def test_key_that_is_gone_is_not_said_to_have_an_older_value(tmp_path, capsys):
    script = RunBuilder("register").op(5, 0, "write", keyed(1))
    for process in range(3):
        script.op(46 + process, process, "read", keyed(None), keyed(None))
    assert "returned no value" in get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "example")


def test_lost_append_is_the_example_and_not_one_that_a_node_still_has(tmp_path, capsys):
    script = RunBuilder("list-append")
    for element in (1, 2, 3):
        script.op(4 + element, 0, "txn", [["append", "x", element]])
    for process, elements in enumerate([[1, 2], [1], [1]]):
        script.op(46 + process, process, "txn", [["r", "x", None]], [["r", "x", elements]])
    example = get_verdict_line(run_cli(capsys, "check", script.write(tmp_path / "run"))[1], "example")
    assert example.startswith("the append of 3 to key x was acknowledged") and example.endswith("final reads on n1, n2, n3")


@pytest.mark.parametrize(("count", "named"), [(8, 8), (20, 11)])
def test_long_cycle_is_told_from_its_first_transaction(tmp_path, capsys, count, named):
    txns = ([["r", key, []], ["append", (key + 1) % count, 1]] for key in range(count))
    example = get_verdict_line(run_cli(capsys, "check", write_transactions(tmp_path / "h.jsonl", *txns))[1], "example")
    assert example.startswith(f"each of {count} transactions must precede the next: #") and example.count("(read-write)") == named
    assert (f"{count - named} more in turn" in example) is (named < count)


def test_each_of_several_files_is_named_below_its_verdict(tmp_path, capsys):
    paths = [write_transactions(tmp_path / name, [["append", 1, 1]], [["r", 1, [1]]]) for name in ("a.jsonl", "b.jsonl")]
    out = run_cli(capsys, "check", *paths)[1]
    verdicts = out.split("VALID    no violation")[1:]
    assert [get_verdict_line(each, "path") for each in verdicts] == list(map(str, paths))


def test_plain_reason_is_shown_whole():
    text = "the ledger is open; it has 3 entries, so it cannot be summed. hint: close it"
    results = combine_verdicts("x", {"mine": Verdict("unknown", text)}, "", [])
    assert make_report(results).format().startswith(f"UNKNOWN  {text}\n")


def test_progress_does_not_call_a_missing_element_a_stale_read(capsys):
    view = LiveView(Plan("redis"), text_only=True)
    for index, (type_, f, value) in enumerate([("invoke", "add", 1), ("ok", "add", 1), ("invoke", "read", None), ("ok", "read", [])]):
        view.on_op(Op(index=index, time=index, process=0, type=type_, f=f, value=value))
    out = capsys.readouterr().out
    assert "a read missed at least 1 acknowledged element\n" in out and "stale" not in out
