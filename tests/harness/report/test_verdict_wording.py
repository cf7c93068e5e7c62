"""A verdict's lines agree with each other, and claim no more than was measured."""

import json
import os

import pytest

from splitbrain.harness.check.final_reads.final_state import describe_complete_data, describe_losses
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Downtime, Example, Happened, Known, Loss, Shrank
from splitbrain.harness.report.brief_history import build_brief_parts
from splitbrain.harness.report.expectation import describe_failure
from splitbrain.harness.report.summary import build_summary_parts
from splitbrain.harness.report.text import format_run_verdict
from splitbrain.harness.store.results import Results
from tests.harness.scripted_runs import RunBuilder, get_verdict_line, run_cli
from tests.harness.verdict_cases import RUN, get_parts, write_stale_read, write_transactions

TESTED = {"target": "redis", "workload": "register", "nodes": 1, "options": {}}


def summarize(*anomalies, **fields):
    counts = fields.pop("counts", {anomaly.type: 1 for anomaly in anomalies})
    return dict(build_summary_parts(Results(1, "x", False, anomalies=list(anomalies), counts=counts, broken=list(counts), **fields)))


def test_invalid_is_qualified_only_if_it_rests_on_an_assumption():
    assert "result" not in summarize(Anomaly("G1c", "m"))
    assert summarize(Anomaly("G1c", "m", rests_on=["assumes that x"]))["result"] == "this is a violation if the assumption below holds"


def test_a_queues_loss_is_a_lower_bound_that_the_example_explains_once(tmp_path, capsys):
    script = RunBuilder("total-queue")
    for element in range(7):
        script.op(3 + element, 0, "enqueue", element)
    folder = script.op(12, 1, "drain", None, [6]).write(tmp_path / RUN)
    assert get_parts(capsys, folder)["INVALID"].startswith("6 of 7 acknowledged elements were never dequeued (lost-write)")
    ops = [{"process": 0, "type": type_, "f": "enqueue", "value": element} for element in range(7) for type_ in ("invoke", "ok")]
    ops += [{"process": process, "type": type_, "f": "dequeue", "value": None} for process in (1, 2) for type_ in ("invoke", "info")]
    ops += [{"process": 3, "type": "invoke", "f": "drain", "value": None}, {"process": 3, "type": "ok", "f": "drain", "value": [6]}]
    (path := tmp_path / "h.jsonl").write_text("".join(json.dumps(op) + "\n" for op in ops))
    parts = get_parts(capsys, path, "--as", "total-queue")
    assert parts["INVALID"].startswith("at least 4 of 7 acknowledged elements were never dequeued (lost-write)")
    assert parts["expected"] == "every acknowledged element is dequeued, in any order (checked as linearizable)"
    assert parts["example"].endswith(
        "2 (#4, acknowledged at #5) and 3 more elements had been enqueued, but neither drain #18, which began later and emptied the queue, "
        "nor any other operation returned them; 2 dequeues with unknown outcome may have taken 2 of these 6, which leaves at least 4 lost"
    )
    stored = json.loads(run_cli(capsys, "check", "--json", path, "--as", "total-queue")[1])
    assert stored["counts"] == {"lost-write": 4}
    assert [anomaly["witness"]["named"] for anomaly in stored["anomalies"]] == [[0, 1, 2, 3, 4, 5, 18, 19]]


def test_a_lost_update_is_about_the_reads_before_the_appends_and_lists_look_alike(tmp_path, capsys):
    old = list(range(1, 13))
    first, second = [["r", "x", old], ["append", "x", 13]], [["r", "x", old], ["append", "x", 14], ["r", "x", [*old, 13, 14]]]
    path = write_transactions(tmp_path / "h.jsonl", [["append", "x", element] for element in old], first, second)
    example = get_parts(capsys, path, "--consistency", "serializable")["example"]
    assert "read x = [1 2 … 9 10 11 12]; append 13 to x" in example
    assert "as [1 2 … 9 10 11 12] and then appended to it: in any serial order, that read by the later one would have" in example


def test_complete_data_does_not_contradict_a_lost_update():
    parts = summarize(Anomaly("lost-update", "m"), at_end=[AtEnd("appends", 211, nodes=["n1"])])
    assert parts["final state"] == (
        "n1 shows all 211 acknowledged appends: a lost update here is an append based on an outdated read, not missing data"
    )


def test_one_node_is_named():
    assert describe_complete_data([AtEnd("adds", 9, nodes=["n1"])]) == ["n1 shows all 9 acknowledged adds at the end"]
    assert describe_losses([AtEnd("adds", 9, 2, nodes=["n1"])]) == ["2 of 9 acknowledged adds are lost: missing from the final read on n1"]


def test_the_outage_of_the_only_node_is_named_once_and_the_advice_is_about_durability():
    happened = Happened([Downtime(["n1"], 5.9, 8.2)], ["kill of n1 (5.9 to 8.2 s)"], others=2, lost_last=True)
    fields = {
        "example": Example("lost-write", (5.5, 18.9), happened=happened, of=1),
        "at_end": [AtEnd("enqueues", 9, 2)],
        "tested": {**TESTED, "options": {"persistence": "none"}},
        "coverage": {"faults": {}},
    }
    parts = summarize(Anomaly("lost-write", "m"), **fields)
    assert parts["likely cause"].endswith("18.9 s): kill of n1 (5.9 to 8.2 s); and 2 more faults; n1 is the only node")
    assert "durability settings" in parts["next step"] and "the options that this run changed (persistence)" in parts["next step"]
    happened.lost_last = False
    assert "durability" not in summarize(Anomaly("lost-write", "m"), **fields)["next step"]


@pytest.mark.parametrize(
    ("count", "cases"),
    [(3, "the 3 violations that were counted (each may stand for many, also at other times)"), (9, "the 3 violations kept as examples")],
)
def test_a_sample_of_violations_is_called_one(count, cases):
    example = Example("G1c", (None, 2.0), happened=Happened(faults=["pause of n1"]), during={"pause": 3}, of=3)
    cause = summarize(Anomaly("G1c", "m"), counts={"G1c": count}, example=example)["likely cause"]
    assert cause.endswith(f"each of {cases} coincided with a pause fault")


def test_every_fault_that_the_violations_have_in_common_is_named():
    example = Example("G1c", (None, 2.0), happened=Happened(faults=["pause of n1"]), during={"fds": 3, "clock": 3, "kill": 2}, of=3)
    cause = summarize(Anomaly("G1c", "m"), counts={"G1c": 3}, example=example)["likely cause"]
    assert [kind for kind in ("fds", "clock", "kill") if kind in cause] == ["fds", "clock"]


def test_a_count_of_nonlinearizable_keys_is_not_given_to_a_kind():
    stale = Anomaly("nonlinearizable", "m", kind="stale-read")
    fields = {"counts": {"nonlinearizable": 17}, "at_end": [AtEnd("keys", 32, late_reads=2)]}
    parts = summarize(stale, **fields)
    assert parts["INVALID"] == "2 reads were stale (stale-read)"


def test_counts_of_stale_reads_that_differ_from_the_headline_are_explained():
    facts = {"behind": 12, "faults": {"clock": {"behind": 9}, "partition": {"behind": 7}}}
    example = Example("nonlinearizable", (1.0, 2.0), happened=Happened(faults=["clock of n1"]), of=1)
    at_end = [AtEnd("keys", 5, 1, late_reads=9)]
    parts = summarize(Anomaly("nonlinearizable", "m"), example=example, at_end=at_end, checkers={"staleness": {"facts": facts}})
    assert parts["likely cause"].splitlines()[-1] == (
        "12 stale reads, including 3 final reads: 9 during a clock fault, 7 during a partition fault (faults overlapped)"
    )


def test_a_lock_headline_has_no_private_name():
    checkers = {"objects": {"counts": {"nonlinearizable": 3}, "facts": {"keys": 8}}}
    parts = summarize(Anomaly("nonlinearizable", "m", kind="held-twice-lost"), counts={"nonlinearizable": 3}, checkers=checkers)
    assert parts["INVALID"] == (
        "violations on 3 of 8 locks, for example: two clients held a lock at once, and one overwrote the other's update (nonlinearizable)"
    )


def test_known_behavior_says_what_matched_and_what_its_command_runs(tmp_path):
    known = Known("k", "it allows write skew", {"isolation": "serializable"}, control=["run", "postgres"], finds=["G2-item"])
    assert summarize(Anomaly("G2-item", "m"), known=known)["likely cause"].startswith("known behavior with these settings: it allows")
    parts = summarize(Anomaly("lost-update", "m"), known=known)
    assert parts["likely cause"].startswith("known behavior with these settings (identified by the G2-item that was also found): ")
    known.finds.append("G-single-item")
    assert "were also found" in summarize(Anomaly("lost-update", "m"), known=known)["likely cause"]
    assert parts["next step"] == "test again with isolation=serializable: that was VALID in Splitbrain's reference test"
    for in_full, labels in ((False, ["run again", "details"]), (True, ["run again", "full evidence"])):
        lines = format_run_verdict(tmp_path, Results(1, "x", False, seed=1), in_full).splitlines()
        assert [line[2:16].strip() for line in lines[-2:]] == labels


@pytest.mark.parametrize("in_full", [False, True])
def test_a_warning_that_the_events_do_not_yield_is_shown(tmp_path, in_full):
    (tmp_path / "events.jsonl").write_text('{"time": 0, "event": "phase", "phase": "healthy"}\n')
    results = Results(1, str(tmp_path), True, warnings=["n2 stayed behind"])
    assert format_run_verdict(tmp_path, results, in_full).count("n2 stayed behind") == 1


@pytest.mark.parametrize(
    ("tested", "source"),
    [
        ({"consistency": "serializable", "promised": "causal"}, " (set by --consistency; with these options the target promises causal)"),
        ({"consistency": "serializable"}, " (set by --consistency)"),
        ({"promised": "serializable"}, " (promised by the target with these options)"),
        ({}, ""),
    ],
)
def test_expected_says_who_chose_the_model(tested, source):
    parts = summarize(Anomaly("G1c", "m"), expected="serializable", tested={**TESTED, **tested})
    assert parts["expected"] == f"serializable: transactions behave as if run one at a time, in some order{source}"
    assert parts["tested"].endswith("1 node (`splitbrain show redis` lists the options)")


def test_a_run_records_that_the_user_chose_the_model(tmp_path, capsys):
    folder = write_stale_read(tmp_path / RUN)
    assert "--consistency" not in get_verdict_line(run_cli(capsys, "check", folder)[1], "expected")
    assert get_parts(capsys, folder, "--consistency", "linearizable")["expected"].endswith("(set by --consistency)")


def test_a_fault_without_effect_says_what_was_seen_and_what_it_needs():
    stats = {"valid": True, "facts": {"ops": 9, "by_f": {"read": {"ok": 7, "fail": 2, "info": 0}}}}
    checkers = {"linearizable": {"valid": True}, "stats": stats, "coverage": {"valid": "unknown"}}
    coverage = {"faults": {"disk_full": {"possible": True, "asked": 2, "in_place": 2, "exercised": 0, "why": ""}}}
    parts = dict(build_summary_parts(Results(1, "x", "unknown", "r", checkers=checkers, coverage=coverage)))
    assert "in 9 operations (7 succeeded)" in parts["meaning"]
    assert parts["not tested"] == "disk_full (injected, but no node was seen writing enough to run out of space)"
    assert parts["next step"].startswith("disk_full needs a configuration that keeps its data on disk")


def test_a_system_that_kept_its_promise_is_not_said_to_have_broken_it():
    results = Results(1, "run", False, expected="serializable", holds=["strong-snapshot-isolation"])
    results.tested = {"consistency": "serializable", "promised": "snapshot-isolation"}
    assert describe_failure(results) == "the system kept its promise (snapshot-isolation), but --consistency asked for more"
    results.holds, results.not_ = ["read-committed"], ["snapshot-isolation"]
    assert describe_failure(results) == ""


def test_a_promise_that_was_not_checked_is_said_to_be_neither_kept_nor_broken():
    results = Results(1, "run", False, expected="linearizable", not_=["linearizable"])
    results.tested = {"consistency": "linearizable", "promised": "eventual-consistency"}
    assert describe_failure(results) == "checked against linearizable (--consistency), not against the promised eventual-consistency"
    results.tested["promised"] = "linearizable"
    assert describe_failure(results) == ""


def test_a_queue_checked_in_any_order_is_not_called_linearizable():
    results = Results(1, "run", True, expected="linearizable", checkers={"total-queue": {"valid": True}})
    assert 'no violation of the rule "every acknowledged element is dequeued, in any order"' in build_summary_parts(results)[0][1]


def test_option_that_the_control_leaves_out_is_called_its_default():
    known = Known("k", "it allows write skew", {"snapshots": "", "isolation": "serializable"})
    advice = summarize(Anomaly("G2-item", "m"), known=known)["next step"]
    assert advice.startswith("test again with the default snapshots, isolation=serializable: ")


@pytest.mark.parametrize(
    ("during_kill", "cause"),
    [(0, "no fault was active when the writes disappeared"), (1, "no fault was active on 2 of the 3 occasions when writes disappeared")],
)
def test_occasions_of_loss_are_not_counted_like_lost_writes(during_kill, cause):
    moments = [Happened(faults=["kill of n1"], kinds=["kill"]) if number < during_kill else Happened() for number in range(3)]
    at_end = AtEnd("adds", 100, 30, nodes=["n1"], lost=[Loss(10, (1, 2), (3, 4), happened=each) for each in moments])
    parts = summarize(Anomaly("lost-write", "m"), at_end=[at_end], example=Example("lost-write", (3, 4)), coverage={"faults": {}})
    assert parts["likely cause"].splitlines()[-1] == cause


def test_run_that_may_still_be_running_is_not_just_said_to_be_killed(tmp_path, capsys):
    script = RunBuilder("register").op(1, 0, "write", {"key": 1, "value": 1})
    script.phases = {"healthy": 0}
    folder = script.write(tmp_path / RUN)
    assert "may still be running" in run_cli(capsys, "show", folder)[2]
    for file in folder.iterdir():
        os.utime(file, (0, 0))
    _, verdict, errors = run_cli(capsys, "show", folder)
    assert "killed" in verdict and not errors


def test_cause_of_one_drop_is_not_given_for_all():
    drops = [Shrank((second, second + 1), {"n1": (9, 0)}) for second in range(4)]
    loss = Loss(30, (1, 2), (3, 4), shrank=drops, happened=Happened(earlier="restart of n1"))
    parts = summarize(Anomaly("lost-write", "m"), at_end=[AtEnd("adds", 100, 30, nodes=["n1"], lost=[loss])], coverage={"faults": {}})
    assert parts["timeline"].endswith("and 2 more times") and "drop" not in parts["likely cause"]


def build_maelstrom_tested(api, timing="maelstrom", **fields):
    return {**TESTED, "target": "maelstrom", "options": {"bin": "./node", "api": api, "timing": timing}, **fields}


@pytest.mark.parametrize(
    ("tested", "ending"),
    [
        (TESTED, ": a longer --final-wait would show that"),
        (build_maelstrom_tested("broadcast", timing="splitbrain"), ": a longer --final-wait would show that"),
        (build_maelstrom_tested("broadcast"), ": a longer --settle would show that"),
        (build_maelstrom_tested("txn-list-append"), ""),
    ],
)
def test_advice_on_late_data_names_an_option_of_the_command(tested, ending):
    at_end = [AtEnd("adds", 9, on_some_nodes=2, nodes=["n1", "n2"])]
    parts = summarize(Anomaly("lost-write", "m"), tested=tested, at_end=at_end)
    assert parts["replicas"] == f"another node has what is missing, so it may only be late{ending}"


@pytest.mark.parametrize(
    ("api", "model", "source"),
    [
        ("broadcast", "eventual-consistency", "(what Maelstrom's workload broadcast requires)"),
        ("broadcast", "linearizable", "(set on the command line)"),
        ("txn-list-append", "serializable", "(set on the command line)"),
    ],
)
def test_maelstrom_test_is_not_credited_with_an_option_that_it_lacks(api, model, source):
    tested = build_maelstrom_tested(api, consistency=model)
    parts = summarize(Anomaly("G1c", "m"), expected=model, tested=tested, holds=["read-uncommitted"], not_=[model])
    assert parts["expected"].endswith(source)
    assert parts["next step"].endswith("such as `splitbrain check RUN --consistency read-uncommitted`")


@pytest.mark.parametrize(
    ("target", "options", "named"),
    [
        ("embedded", {"store": "notes.py", "keys": 4}, ""),
        ("embedded", {"store": "notes.py", "settings": '{"sync": false}'}, "settings"),
        ("maelstrom", {"bin": "./node", "api": "g-set"}, ""),
        ("program", {"client": "./client", "port": 80}, ""),
        ("redis", {"persistence": "none", "ready_timeout": 3}, "persistence"),
    ],
)
def test_durability_advice_names_only_settings_of_the_system(target, options, named):
    example = Example("lost-write", (5.5, 18.9), happened=Happened([Downtime(["n1"], 5.9, 8.2)], lost_last=True), of=1)
    parts = summarize(Anomaly("lost-write", "m"), example=example, tested={**TESTED, "target": target, "options": options})
    start = f", starting with the options that this run changed ({named})" if named else ""
    assert parts["next step"].endswith(f"(persistence, fsync before acknowledging){start}, and run again")


@pytest.mark.parametrize("count", [1, 68])
def test_the_cause_names_its_violation_if_the_example_is_another(count):
    stale = Anomaly("nonlinearizable", "m", kind="stale-read", key="k212")
    results = Results(1, "x", False, anomalies=[stale], counts={stale.type: count}, broken=[stale.type])
    results.example = Example(stale.type, (7.7, 7.8), stale.kind, stale.key, Happened(faults=["kill of n2"]), of=1)
    results.at_end = [AtEnd(of="keys", acknowledged=9, on_some_nodes=1, not_on={"n1": 1}, nodes=["n1", "n2"], example="k218 is missing")]
    parts = dict(build_brief_parts(results))
    assert "k218" in parts["example"] and "k212" in parts["likely cause"]
    assert ("kept" in parts["likely cause"]) == (count > 1)
    results.known = Known("x/y", "reads may be stale", {"reads": "safe"}, "", [], [], [stale.type])
    assert stale.type in dict(build_brief_parts(results))["likely cause"]  # it does not explain the missing write
