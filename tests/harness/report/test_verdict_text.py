"""The verdict says what went wrong, gives an example that can be followed, names the likely cause, and says what to do next."""

import json
import shutil

import pytest

from splitbrain.harness.core.verdicts.verdict import Anomaly, Reason
from splitbrain.harness.report.advice import advise_on_unknown, advise_on_valid_run
from splitbrain.harness.report.key_names import strip_run_prefix
from splitbrain.harness.report.summary import build_summary_parts, choose_headline_anomaly, describe_headline, format_summary
from splitbrain.harness.store.results import Results
from tests.harness.scripted_runs import build_lossy_set, get_verdict_line, run_cli
from tests.harness.verdict_cases import RUN, get_parts, write_stale_read, write_transactions


def test_stale_read_shows_both_writes_and_the_read_with_nodes_and_times(tmp_path, capsys):
    parts = get_parts(capsys, write_stale_read(tmp_path / RUN))
    order = [label for label in parts if label in ("INVALID", "example", "likely cause", "next step")]
    assert order == ["INVALID", "example", "likely cause", "next step"]
    *rows, why = parts["example"].splitlines()
    assert rows == [
        "operations on key r1 (#request/#response, time since the run began; client and its home node):",
        "  #2/#3  5.000 to 5.010 s  process 0 on n1  write 1: acknowledged",
        "  #4/#5  6.000 to 6.010 s  process 0 on n1  write 2: acknowledged",
        "  #6/#7  7.000 to 7.010 s  process 1 on n2  read: returned 1",
    ]
    assert why.startswith("why this is wrong: ") and "#" not in why and "58bd2a-" not in "".join(parts.values())


def test_lost_write_shows_its_acknowledgement_and_the_reads_that_miss_it(tmp_path, capsys):
    parts = get_parts(capsys, build_lossy_set().write(tmp_path / RUN))
    assert [row.split("  ")[-1] for row in parts["example"].splitlines()[1:5]] == [
        "add 10: acknowledged",
        *["read: 10 elements, without element 10"] * 3,
    ]
    assert parts["timeline"] == "all 10 lost writes were acknowledged between 13.0 s and 22.0 s; found missing at 46.0 s"


def test_cycle_shows_each_transaction_and_each_dependency(tmp_path, capsys):
    skew = [["r", "x", []], ["append", "y", 1]], [["r", "y", []], ["append", "x", 2]], [["r", "x", [2]], ["r", "y", [1]]]
    parts = get_parts(capsys, write_transactions(tmp_path / "h.jsonl", *skew), "--consistency", "serializable")
    assert parts["INVALID"].startswith("1 dependency cycle: ")
    first, second, forward, backward, why = parts["example"].splitlines()
    assert first == "T1 (process 0, request #0, committed): read x = []; append 1 to y"
    assert second == "T2 (process 1, request #1, committed): read y = []; append 2 to x"
    assert forward == "T1 must precede T2 (read-write): T1 observed x empty, before T2 appended 2"
    assert backward == "T2 must precede T1 (read-write): T2 observed y empty, before T1 appended 1"
    assert why == "why this is wrong: these dependencies form a cycle: T1 would have to come before itself"
    assert "likely cause" not in parts and "--consistency" in parts["next step"]


def test_long_transactions_and_lists_keep_what_the_cycle_is_about():
    mops = [*(["r", f"other{number}", []] for number in range(9)), ["r", "x", list(range(50))]]
    txns = [{"name": "T1", "process": 0, "ops": [0, 1], "outcome": "info", "value": mops}]
    edges = [{"from": "T1", "to": "T1", "kind": "wr", "key": "x", "value": 20, "why": "it read 20"}]
    results = Results(1, "x", False, anomalies=[Anomaly("G1c", "", witness={"txns": txns, "edges": edges})], counts={"G1c": 1})
    assert dict(build_summary_parts(results))["example"].splitlines()[0] == (
        "T1 (process 0, request #0, outcome unknown): read x = [0 1 … 20 … 46 47 48 49]; and 9 other operations"
    )


@pytest.mark.parametrize("words", [100, 10_000])
def test_a_long_message_keeps_its_end(words):
    results = Results(1, "x", False, anomalies=[Anomaly("lost-write", "long " * words + "the point")], counts={"lost-write": 1})
    text = " ".join(" ".join(format_summary(results)).split())
    assert "long the point" in text and len(text) < 3000 and ("characters omitted" in text) == (words > 100)


def test_headline_counts_the_worst_type_and_the_example_is_of_that_type():
    anomalies = [Anomaly("G2-item", "a cycle"), Anomaly("lost-update", "an update")]
    counts = {"G2-item": 14, "lost-update": 1}
    results = Results(
        1, "x", False, anomalies=anomalies, counts=counts, checkers={"list-append": {"counts": counts, "facts": {"txns": 176}}}
    )
    parts = build_summary_parts(results)
    assert parts[0] == describe_headline(results) and parts[0][1].startswith("1 lost update: ")
    assert dict(parts)["also found"].startswith("14 dependency cycles: ") and choose_headline_anomaly(results) is anomalies[1]


def test_a_damaged_history_leaves_the_message_as_the_example(tmp_path, capsys):
    folder = write_stale_read(tmp_path / RUN)
    run_cli(capsys, "show", folder)
    (folder / "history.jsonl").write_text("{}\n" + "garbage\n" * 10)
    code, out, err = run_cli(capsys, "show", folder)
    assert code == 1 and not err and "(#6-#7)" in get_verdict_line(out, "example")


def test_a_moved_run_shows_its_new_path_and_short_keys(tmp_path, capsys):
    folder = write_stale_read(tmp_path / RUN)
    run_cli(capsys, "show", folder)  # stores the verdict
    moved = shutil.move(folder, tmp_path / "artifact")
    for command in ("show", "explain"):
        _, out, _ = run_cli(capsys, command, moved)
        assert out.startswith("INVALID  ") and "key r1" in out and "58bd2a" not in out
    assert '"key":"58bd2a-r1"' in run_cli(capsys, "show", moved, "--json")[1]


def test_only_a_runs_own_prefix_is_removed(tmp_path):
    run = Results(1, f"store/{RUN}", False, anomalies=[Anomaly("lost-write", "", key="58bd2a-x")])
    assert strip_run_prefix('58bd2a-x, "58bd2a-y", sb-58bd2a-n1, ffffff-x', run) == 'x, "y", sb-58bd2a-n1, ffffff-x'
    run.anomalies.append(Anomaly("lost-write", "", key="x"))
    assert strip_run_prefix("58bd2a-x and x", run) == "58bd2a-x and x"
    (tmp_path / RUN).write_text("")  # a history file that is named like a run
    assert strip_run_prefix("58bd2a-x", Results(1, str(tmp_path / RUN), False)) == "58bd2a-x"


@pytest.mark.parametrize(
    ("fault", "advice"),
    [
        ({"possible": False, "asked": 0, "in_place": 0}, "`splitbrain doctor` shows which faults work here"),
        ({"possible": True, "asked": 2, "in_place": 2}, "kill needs a configuration or workload that it can affect: add that and a"),
        ({"possible": True, "asked": 0, "in_place": 0}, "run again so that what is missing above can happen"),
    ],
)
def test_unknown_says_what_was_checked_and_what_to_do(fault, advice):
    checkers = {"linearizable": {"valid": True}, "stats": {"valid": True, "facts": {"ops": 9}}, "coverage": {"valid": "unknown"}}
    coverage = {"faults": {"kill": {**fault, "exercised": 0, "why": ""}}}
    results = Results(1, "x", "unknown", "kill was not tested", checkers=checkers, coverage=coverage, expected="linearizable")
    parts = dict(build_summary_parts(results))
    assert "no violation of linearizability was found in 9 operations" in parts["meaning"] and parts["next step"].startswith(advice)
    checkers["linearizable"]["valid"] = "unknown"
    assert "no violation" not in str(build_summary_parts(results))


def test_valid_without_faults_says_so():
    parts = dict(build_summary_parts(Results(1, "x", True, coverage={"faults": {}}, expected="causal", counts={"stale-read": 3})))
    assert parts["VALID"] == "no violation of causal consistency was found" and parts["faults"] == "none"
    assert parts["allowed"].endswith("stale-read ×3") and parts["next step"].startswith("this says nothing about behavior under faults")


def test_a_narrow_terminal_gets_shorter_lines_and_numbers_keep_their_units():
    results = Results(1, "x", False, anomalies=[Anomaly("lost-write", "at 1.5 s " * 40)], counts={"lost-write": 5})
    for width in range(60, 70):
        lines = format_summary(results, width)
        assert max(map(len, lines)) <= width and not any(line.endswith("1.5") for line in lines)


def test_check_prefixes_its_errors(tmp_path, capsys):
    code, _, err = run_cli(capsys, "check", tmp_path / "missing.jsonl")
    assert code == 254 and err.startswith("error: ") and err.count("error: ") == 1


def test_a_target_from_a_file_is_shown_by_its_own_name(tmp_path, capsys):
    folder = write_stale_read(tmp_path / RUN)
    run_cli(capsys, "show", folder)
    stored = json.loads((folder / "results.json").read_text())
    stored["tested"]["target"] = "target.py"  # as earlier releases stored it
    (folder / "results.json").write_text(json.dumps(stored))
    assert get_verdict_line(run_cli(capsys, "show", folder, "--details")[1], "tested").startswith("quorum_store with default options")


def test_a_failed_search_is_not_counted_as_one_violation():
    counts = {"nonserializable": 1}
    results = Results(1, "x", False, counts=counts, checkers={"serial": {"counts": counts, "facts": {"txns": 21}}})
    assert describe_headline(results) == ("INVALID", "no order of the transactions explains what they read (nonserializable)")


@pytest.mark.parametrize(("nodes", "fault"), [(1, "default"), (3, "partition")])
def test_a_partition_is_suggested_only_for_several_nodes(nodes, fault):
    results = Results(1, "x", True, coverage={"faults": {}}, tested={"nodes": nodes})
    assert advise_on_valid_run(results).endswith(f"--nemesis {fault}")


def test_more_faults_are_not_advised_for_a_node_that_answered_no_final_read():
    reasons = [Reason("no-final-read", "no final read succeeded on n3")]
    advice = advise_on_unknown(Results(1, "x", "unknown", reasons=reasons, checkers={"coverage": {"valid": "unknown"}}))
    assert "--final-wait" in advice and "--time-limit" not in advice


def test_a_longer_final_wait_is_not_advised_if_the_run_also_lacks_something_else():
    reasons = [Reason("no-final-read", "no final read succeeded on n3"), Reason("too-few-operations", "too few writes succeeded")]
    advice = advise_on_unknown(Results(1, "x", "unknown", reasons=reasons, checkers={"coverage": {"valid": "unknown"}}))
    assert "--final-wait" not in advice
