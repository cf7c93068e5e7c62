"""A run is valid only if it could have found the bug, and it reports what it did not exercise."""

from random import Random

import msgspec
import pytest

from splitbrain.checkers.exercised import find_overlaps
from splitbrain.harness.check.explanations.overlap_note import note_missing_overlap
from splitbrain.harness.core.protocols.checker_spec import Require
from splitbrain.harness.core.records.conditions import (
    DeclaredConditions,
    Failover,
    FinalRead,
    Interruption,
    Overlap,
    Progress,
    ReadAfterWrite,
    Recovery,
)
from splitbrain.harness.history.history import History
from tests.checkers.coverage_runs import Log, S, check_coverage, log_with_enough_ops

T = {"event": "failover", "time": 0, "T": 1.5}
PARTITION = {"partition": {"possible": True}}


def declare(workload=(), **fields):
    return {
        "event": "conditions",
        "time": 0,
        **msgspec.to_builtins(DeclaredConditions(None if workload is None else list(workload), **fields)),
    }


def primary_events(*seen):
    return [{"event": "primary-changed", "time": at * S, "primaries": nodes.split()} for at, nodes in seen]


def gaps(log, **changed):
    verdict = check_coverage(log, **changed)
    assert verdict.valid is True, verdict.reason
    return verdict.facts["not_exercised"]


def race(log, keys="aa", outcomes=("ok", "ok"), error=None, count=5):
    for _ in range(count):
        for process, key in enumerate(keys):
            log.add(16 * S, process, "invoke", "write", {"key": key}, "n1")
        for process, key in enumerate(keys):
            log.add(16 * S, process, outcomes[process], "write", {"key": key}, "n1", error if process == 0 else None)
    return log


@pytest.mark.parametrize(
    ("how", "valid"),
    [
        ({}, True),
        ({"outcomes": ("ok", "fail")}, True),
        ({"keys": "ab"}, "unknown"),
        ({"outcomes": ("fail", "fail")}, "unknown"),
        ({"outcomes": ("fail", "ok"), "error": "no-client: refused"}, "unknown"),
    ],
)
def test_an_essential_overlap_needs_one_key_and_a_success(how, valid):
    verdict = check_coverage(race(log_with_enough_ops(), **how), events=[declare([Overlap(["write"], essential=True)])])
    assert verdict.valid == valid and verdict.facts["not_exercised"] == []
    assert valid is True or verdict.reason.startswith("no write overlapped another on the same key. hint: increase --rate")


def test_a_rare_overlap_is_mentioned():
    (gap,) = gaps(race(log_with_enough_ops(), count=1), events=[declare([Overlap(["write"], essential=True)])])
    assert gap.startswith("only 2 operations overlapped a conflicting one")


@pytest.mark.parametrize("seed", range(20))
def test_overlaps_agree_with_a_comparison_of_all_pairs(seed):
    rng, log, pending, calls = Random(seed), Log(), {}, []
    for _ in range(80):
        process = rng.randrange(3)
        if process in pending:
            start, parts = pending.pop(process)
            calls.append((start, log.add(0, process, rng.choice(["ok", "ok", "fail"]), "txn", parts), parts))
        else:
            parts = [[rng.choice("rw"), rng.randrange(6), None] for _ in range(rng.randint(1, 2))]
            pending[process] = log.add(0, process, "invoke", "txn", parts), parts
    everything = [*calls, *((start, 999, parts) for start, parts in pending.values())]

    def conflict(a, b):
        return a is not b and a[0] < b[1] and b[0] < a[1] and any(x[1] == y[1] and "w" in (x[0], y[0]) for x in a[2] for y in b[2])

    expected = [a[1] for a in calls if log.ops[a[1]].type == "ok" and any(conflict(a, b) for b in everything)]
    assert [op.index for op in find_overlaps(log.ops, Overlap(["w"], ["w", "r"]))] == expected


@pytest.mark.parametrize("events", [[], [declare(None)]], ids=["earlier release", "nothing declared"])
def test_without_a_declaration_a_gap_is_a_note(events):
    assert gaps(log_with_enough_ops(), events=events)[0].startswith("no write overlapped another on the same key")
    assert gaps(race(log_with_enough_ops()), events=events) == []


def test_a_history_file_without_concurrency_gets_a_note():
    assert note_missing_overlap(History(log_with_enough_ops().ops)) == ["no two operations overlapped, so no race was exercised"]
    assert note_missing_overlap(History(race(log_with_enough_ops()).ops)) == []


def test_a_read_must_follow_a_write_on_another_node_if_there_is_one():
    events = [declare([ReadAfterWrite(["write"], ["read"], essential=True)])]
    log = Log().client(S, f="read", node="n2").client(5 * S, count=25).client(16 * S, f="read")
    assert check_coverage(log, events=events).reason.startswith("no read followed a successful write on another node")
    assert gaps(log, events=events, nodes=["n1"]) == []
    log.client(31 * S, f="read", node="n2")
    assert gaps(log, events=events) == []
    assert "no read under load" in gaps(log, events=[declare([ReadAfterWrite(["write"], ["read"], under_load=True)])])[0]


def test_a_final_read_that_missed_a_node_is_named():
    assert gaps(log_with_enough_ops().client(31 * S, f="read"), events=[declare([FinalRead("read")])]) == ["no final read succeeded on n2"]


@pytest.mark.parametrize(
    ("seen", "changes"),
    [
        ([(0, "n1")], 0),
        ([(0, "n1"), (13, "n2")], 1),
        ([(0, "n1"), (13, "n1 n2"), (16, "n2")], 1),  # the old one steps down late
        ([(0, "n1"), (13, "n2"), (15, "n1 n2"), (16, "n2")], 1),  # or wakes up
        ([(0, "n1"), (13, "n1 n2")], 1),  # or never does
        ([(0, "n1"), (13, "n2"), (18, "n1")], 2),
        ([(0, "n1 n2"), (1, "n1 n2 n3"), (12, "n2 n3"), (16, "n1 n2 n3")], 0),  # a shard was down
        ([(0, "n1 n2 n3"), (12, "n2 n3"), (14, "n2 n3 n4")], 1),
    ],
)
def test_only_a_new_primary_counts_as_a_change(seen, changes):
    phases = [{"event": "phase", "time": 10 * S, "phase": "fault"}]
    verdict = check_coverage(log_with_enough_ops().fault("partition", 11 * S, 15 * S), events=[*phases, *primary_events(*seen)])
    assert verdict.facts["power"]["primary_changes"] == changes


def test_missing_failover_is_reported_and_unknown_only_if_essential():
    log = log_with_enough_ops().fault("partition", 11 * S, 12 * S)

    def events(*seen, elections=True, **goal):
        return [T, declare(faults={"partition": [Failover(**goal)]}, elections=elections), *primary_events(*seen)]

    assert gaps(log, events=events((0, "n1"))) == ["no failover happened"]
    assert gaps(log, events=events((0, "n1"), (2, "n2"))) == ["no failover happened"]  # not by a fault
    assert gaps(log, events=events((0, "n1"), (12, "n2"), own=True)) == []
    assert gaps(log, events=events((0, "n1"), (19, "n2"), own=True)) == ["no failover happened during a partition"]
    assert gaps(log, events=events((0, "n1"), elections=False)) == []
    assert gaps(log_with_enough_ops(), events=events((0, "n1"), essential=True)) == []  # a run without faults
    assert (
        check_coverage(log, events=events((0, "n1"), essential=True, hint="wait longer")).reason
        == "no failover happened. hint: wait longer"
    )
    assert "no failover happened" in gaps(log, events=primary_events((0, "n1")))  # an earlier release


def test_fault_duration_counts_when_no_primary_is_observable():
    events = [T, declare(faults={"partition": [Failover(own=True)]}, elections=True)]
    short = "the longest partition lasted 2.9 s, which may be too short, since a failover can take 3 s"
    assert gaps(log_with_enough_ops().fault("partition", 11 * S, 14 * S - S // 50), events=events) == [short]
    assert gaps(log_with_enough_ops().fault("partition", 11 * S, 14 * S), events=events) == []


@pytest.mark.parametrize(
    ("goal", "meets", "says"),
    [
        (Progress(), {"time": 17 * S}, "no operation succeeded during a delay fault"),
        (Recovery(), {"time": 19 * S}, "no operation succeeded on an affected node after a delay fault"),
        (Interruption(), {"time": 17 * S, "type_": "fail"}, "no operation was interrupted by a delay fault"),
    ],
)
def test_unmet_fault_condition_on_clients_is_reported(goal, meets, says):
    log = log_with_enough_ops().fault("delay", 16 * S, 18 * S).client(19 * S, node="n2").client(19 * S, type_="fail")
    events = [declare(faults={"delay": [goal]})]
    assert gaps(log, events=events) == [says]
    assert gaps(log.client(**meets), events=events) == []


def test_faults_that_spared_all_backends_are_reported():
    events = [declare(), {"event": "apart", "nodes": {"n3": "no port", "n4": "no port"}}, {"event": "backends", "nodes": ["n3"]}]
    verdict = check_coverage(log_with_enough_ops().fault("kill", 11 * S, 12 * S), events=events)
    assert verdict.facts["apart"] == {"n4": "no port"} and verdict.facts["not_exercised"][0].endswith("connect to: n3")


def test_a_run_without_faults_needs_no_healthy_phase():
    assert gaps(Log().client(15 * S, count=20), events=[declare()]) == []
    assert check_coverage(Log().client(15 * S, count=19), events=[declare()]).reason == (
        "only 19 write operations succeeded, 20 are needed for a verdict. hint: increase --rate or --time-limit"
    )


@pytest.mark.parametrize("sockets", [True, False])
def test_hints_name_only_options_that_the_command_has(sockets):
    events = [declare(sockets=sockets), {"event": "nodes", "nodes": ["n1"]}]
    reason = check_coverage(
        Log().client(15 * S, count=25).fault("partition", 10 * S, 20 * S, exercised=False), events=events, faults=PARTITION
    ).reason
    assert "while no fault was in effect" in reason and "one node has no peers" in reason
    assert ("--healthy" in reason) is ("--nemesis clients" in reason) is sockets


@pytest.mark.parametrize(("error", "hint"), [("read only", ""), ("timeout", ". hint: increase --op-timeout if the system is only slow")])
def test_operations_that_fail_are_not_blamed_on_the_rate(error, hint):
    log = Log()
    for _ in range(30):
        log.add(15 * S, 0, "invoke", "write")
        log.add(15 * S, 0, "fail", "write", error=error)
    assert check_coverage(log, events=[declare()]).reason.endswith(f": 30 attempted; last error: {error}{hint}")


def test_a_fixed_load_may_be_small_but_not_empty_or_sequential_by_design():
    events = [declare([Overlap(["write"], essential=True)]), {"event": "fixed-load"}]
    few, overlap = gaps(Log().client(15 * S, count=3), events=events)
    assert few.startswith("only 3 write operations succeeded (") and overlap.startswith("no write overlapped")
    assert check_coverage(log_with_enough_ops(), events=events, requires=[Require("read")]).valid == "unknown"
    assert check_coverage(log_with_enough_ops(), events=[*events, {"event": "clients", "threads": 1}]).reason.endswith("--concurrency 2n")


def test_a_bug_in_the_client_is_located_and_more_load_is_not_suggested():
    log = Log()
    for _ in range(30):
        log.add(15 * S, 0, "invoke", "write")
        log.add(15 * S, 0, "info", "write", error="NameError: name 'x' is not defined (target.py, line 21, in write)")
    verdict = check_coverage(log, events=[declare([Overlap(("write",))])])
    assert verdict.reason.endswith(": 30 attempted. hint: fix target.py, line 21, in write")
    assert verdict.facts["not_exercised"] and "increase" not in str(verdict.facts["not_exercised"])
