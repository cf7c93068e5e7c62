"""Finding when lost data disappeared: compared with brute force, and from a history to the text of the verdict."""

import random
from itertools import combinations
from types import SimpleNamespace

import pytest

from splitbrain.checkers.set_full import SetFull
from splitbrain.harness.check.explanations import circumstances
from splitbrain.harness.check.explanations.circumstances import annotate_causes
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.check.losses.moments import Gap, ReadResult, find_gaps, group_into_losses
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, AtEnd, Example, Happened, Verdict, Wrote
from splitbrain.harness.history.history import History
from splitbrain.harness.report.brief import MAX_LINES
from splitbrain.harness.report.cause import _describe_events, _describe_other_cases, describe_cause
from splitbrain.harness.report.summary import build_summary_parts, format_summary
from splitbrain.harness.store.logs import LogLine
from splitbrain.harness.store.results import Results, combine_verdicts
from tests.harness.check.lossy_runs import NODES, S, check_lossy_history, make_lossy_history

TICKS = History([Op(index, index * S, 0, "ok", "x", None, node="n1") for index in range(30)])


@pytest.mark.parametrize("seed", range(40))
def test_losses_are_explained_by_as_few_moments_as_possible(seed):
    rng = random.Random(seed)
    found = []
    for _ in range(rng.randrange(1, 8)):
        there = rng.randrange(10)
        found.append(Gap(there, there, rng.randrange(there + 1, 12)))
    losses = group_into_losses(found, TICKS)
    assert sum(loss.count for loss in losses) == len(found)
    assert all(loss.between_s[0] < loss.between_s[1] for loss in losses)
    between = [tick + 0.5 for tick in range(12)]
    fewest = next(
        size
        for size in range(1, len(found) + 1)
        if any(all(any(gap.there < at < gap.missing for at in chosen) for gap in found) for chosen in combinations(between, size))
    )
    assert len(losses) == fewest


@pytest.mark.parametrize("seed", range(40))
def test_the_gap_of_an_item_is_from_its_last_read_to_the_first_that_misses_it(seed):
    rng, reads, at = random.Random(seed), [], 2
    for _ in range(rng.randrange(9)):
        reads.append(ReadResult(at, at + rng.randrange(1, 3), rng.sample("ab", rng.randrange(3))))
        at += rng.randrange(1, 4)
    found = find_gaps({"a": (0, 1)}, reads)
    having = [read for read in reads if "a" in read.items]
    until = max([1, *(read.ret for read in having)])
    after = [read for read in reads if read.call > until]
    assert [gap[:3] for gap in found] == (
        [(1, max(having, key=lambda read: read.ret).call if having else 0, after[0].ret)] if after else []
    )


def test_summary_shows_what_was_lost_and_what_happened_then():
    everywhere = {"pairs": [["n1", "n2"], ["n2", "n1"], ["n1", "n3"], ["n3", "n1"]]}
    history = make_lossy_history(
        ("partition", everywhere, 4.9, 20.5), ("kill", {"nodes": ["n1"]}, 22, 24), ("clock", {"nodes": ["n3"]}, 30, 31)
    )
    moved = {"time": 23 * S, "event": "primary-changed", "before": ["n1"], "primaries": ["n2"], "unseen_s": 0.5}
    parts = dict(build_summary_parts(check_lossy_history(history, moved)))
    assert list(parts) == ["INVALID", "expected", "example", "timeline", "likely cause", "next step"]
    assert parts["INVALID"] == "150 of 200 acknowledged adds (75 %) are lost: missing from every node (lost-write)"
    assert parts["expected"] == "linearizable: each operation takes effect at one instant between its request and its response"
    assert parts["timeline"] == (
        "all 150 lost writes were acknowledged to clients of n1 between 5.0 s and 19.9 s; still readable at 21.0 s, found missing at 25.0 s"
    )
    assert parts["likely cause"].splitlines() == [
        "around the time the writes disappeared: partition between n1 and {n2, n3} (4.9 to 20.5 s); or kill of n1 (22.0 to 24.0 s); "
        "`splitbrain shrink store/x` decides"
    ]


@pytest.mark.parametrize(("heal_begins", "throughout"), [(20.5, True), (10, False)])
def test_a_fault_that_was_being_healed_was_not_in_place_throughout(heal_begins, throughout):
    (loss,) = check_lossy_history(make_lossy_history(("pause", {"nodes": ["n2"]}, 4.9, heal_begins, 20.5))).at_end[0].lost
    assert bool(loss.during) == throughout


@pytest.mark.parametrize(
    ("wrong_at_s", "told"),
    [
        ((2, 6), "1 of the 2 violations happened before the first fault, so they also occur without faults"),
        ((6, 12), "1 of the 2 violations happened while no fault was active"),  # perhaps an after-effect of the healed fault
        ((6, 7), "each of the 2 violations coincided with a pause fault"),
        ((12, 13), ""),
    ],
)
def test_faults_are_called_unnecessary_only_for_violations_before_first_fault(wrong_at_s, told):
    history = make_lossy_history(("pause", {"nodes": ["n2"]}, 4.95, 10))
    results = check_lossy_history(history)
    at = [next(op.index for op in history.ops if op.type == "ok" and op.time >= second * S) for second in wrong_at_s]
    results.anomalies, results.at_end, results.broken = [Anomaly("lost-write", "it is lost", [index]) for index in at], [], []
    annotate_causes(Timeline(history, [{"time": 0, "event": "nodes", "nodes": NODES}], NODES), NODES, results)
    results.counts, results.broken = {"lost-write": len(at)}, ["lost-write"]
    assert _describe_other_cases(results.example, results) == told


def test_loss_without_fault_is_reported_and_summary_stays_short():
    results = check_lossy_history(make_lossy_history(("clock", {"nodes": ["n3"]}, 30, 31)))
    before = format_summary(results)
    assert "  likely cause  around the time the writes disappeared: no fault was active" in before
    results.coverage["damaged"] = {"n1": [f"/data/{'x' * 100}{number}" for number in range(40)]}
    assert len(format_summary(results)) == len(before) + 1 <= MAX_LINES


def test_user_checker_may_be_invalid_without_anomalies():
    assert format_summary(combine_verdicts("x", {"mine": Verdict(False, reason="the bill is wrong")}, "", [])) == [
        "INVALID  the bill is wrong"
    ]
    assert format_summary(combine_verdicts("x", {"mine": Verdict(False)}, "", [])) == ["INVALID  a checker rejected the history"]


def test_stale_read_summary_has_counts_nodes_and_faults():
    at_end = AtEnd("keys", 61, late=23, late_reads=253, reads=3168, late_s=1.8, nodes=NODES)
    behind = {
        "nodes": {"n1": {"behind": 4}, "n2": {"behind": 249}},
        "faults": {"partition": {"behind": 177}, "no fault": {"behind": 76}},
        "before": 2,
    }
    stale = Anomaly("nonlinearizable", "process 1 read null", kind="stale-read", key="r1")
    results = Results(1, "x", False, broken=["nonlinearizable"], counts={"nonlinearizable": 24}, anomalies=[stale], at_end=[at_end])
    results.checkers = {
        "linearizable": {"counts": results.counts, "facts": {"keys": 72}},
        "staleness": {"facts": {"behind": 253, **behind}},
    }
    wrote = [Wrote("n2", 13.6, "n1 lost quorum"), Wrote("n1", 13.2, "n1 became leader"), Wrote("n3", 13.0, "n1 panics")]
    results.nodes = {"n1": "shop_db_1"}
    results.example = Example("nonlinearizable", (13.6, 14.1), "stale-read", "r1", Happened(wrote=wrote), {"": 5}, 8)
    assert format_summary(results)[:-2] == [
        "INVALID  253 of 3,168 reads (8 %) were stale, the worst by at least 1.8 s (stale-read)",
        "  final state   every node shows the last acknowledged write of all 61 keys",
        "  example       process 1 read null",
        "  likely cause  when the example went wrong (between 13.6 s and 14.1 s): no fault was active",
        "                stale reads: 177 during a partition fault, 76 while no fault was active; 2 of the 253 happened before",
        "                  the first fault, so they also occur without faults; n2 served 249 of the 253",
        '  node logs     n2 at 13.6 s: "n1 lost quorum"',
        '                shop_db_1 at 13.2 s: "n1 became leader"',  # quoted text keeps n1
    ]


@pytest.mark.parametrize(
    ("before", "now", "told"),
    [
        (["n1", "n2"], ["n2"], "n1 and n2 had both been primary since 21.4 s, then n1 stopped being one (observed at 36 s)"),
        (["n1"], ["n1", "n2"], "n2 became primary in addition to n1 (observed at 36 s)"),
        (["n1"], ["n2"], "the primary changed from n1 to n2 (observed at 36 s)"),
    ],
)
def test_primary_changes_are_described(before, now, told):
    move = {"at_s": 36.0, "before": before, "now": now, "since_s": 21.4}
    assert _describe_events(Happened(primaries=[move])) == told
    move["held"] = {"n1": 1135, "n2": 3741}
    assert _describe_events(Happened(primaries=[move])) == f"{told}: n2 held 3,741 entries then, n1 1,135"


def test_entry_counts_locate_loss_if_no_read_does():
    """A database restarts empty. The final reads alone do not show which of two restarts lost the data."""
    ops = [(at / 10, at, "add", at, at) for at in range(200)] + [(40 + n, 900 + n, "read", None, list(range(160, 200))) for n in range(3)]
    lines = [
        (t + later, p, type_, f, a if type_ == "invoke" else b) for t, p, f, a, b in ops for type_, later in (("invoke", 0), ("ok", 0.01))
    ]
    for number, at in enumerate((8, 16)):
        lines += [(at, f"nemesis:{number}", "invoke", "restart", {}), (at + 0.5, f"nemesis:{number}", "ok", "restart", {"nodes": NODES})]
    lines.sort(key=lambda line: line[0])
    nodes = {900: "n1", 901: "n2", 902: "n3"}
    history = History([Op(i, round(t * S), p, type_, f, v, node=nodes.get(p, "n1")) for i, (t, p, type_, f, v) in enumerate(lines)])
    context = CheckContext("linearizable", nodes=NODES, phases=[Phase("final", 39 * S, 50 * S)], is_run=True)
    results = combine_verdicts("store/x", {"set-full": SetFull().check(history, context)}, "linearizable", [])
    results.coverage, events = {"faults": {}}, [{"event": "nodes", "time": 0, "nodes": NODES}]
    annotate_causes(Timeline(history, events, NODES), NODES, results)
    loss, later_loss = results.at_end[0].lost
    restarts = ["restart of n1, n2, n3 (8.0 to 8.5 s)", "restart of n1, n2, n3 (16.0 to 16.5 s)"]
    assert not loss.seen and (loss.happened.faults, later_loss.happened.faults) == (restarts, restarts[::-1])
    shrank = [("n1", (15.8, 16.9), 79, 0), ("n2", (16.7, 17.0), 79, 2), ("n1", (7.9, 8.4), 20, 0), ("n3", (41.0, 42.0), 99, 0)]
    names = ("node", "between_s", "before", "after")
    results.convergence = {"shrank": [dict(zip(names, one)) for one in shrank]}
    annotate_causes(Timeline(history, events, NODES), NODES, results)
    assert loss.happened.faults == restarts
    assert dict(build_summary_parts(results))["timeline"].splitlines()[1] == (
        "n1 dropped from 20 to 0 entries between 7.9 s and 8.4 s; n1 dropped from 79 to 0 entries between 15.8 s and 17.0 s, "
        "and n2 lost entries too"
    )


@pytest.mark.parametrize(("node", "pause_s", "is_named"), [("n1", (3, 4.5), True), ("n2", (3, 4.5), False), ("n1", (1, 2), False)])
def test_a_fault_on_the_losing_node_just_before_the_lost_writes_is_named(node, pause_s, is_named, monkeypatch, tmp_path):
    lines = [LogLine(node="n1", time=round(4.6 * S), text="batching writes"), LogLine(node="n2", time=23 * S, text="peer n1 is down")]
    logs = SimpleNamespace(between=lambda begin, end: [line for line in lines if begin <= line.time <= end])
    monkeypatch.setattr(circumstances, "ServiceLines", lambda *_: logs)
    history = make_lossy_history(("pause", {"nodes": [node]}, *pause_s), ("kill", {"nodes": ["n1"]}, 22, 23))
    results = check_lossy_history(history)
    annotate_causes(Timeline(history, [{"time": 0, "event": "nodes", "nodes": NODES}], NODES), NODES, results, tmp_path)
    parts = dict(describe_cause(results))
    assert "kill of n1" in parts["likely cause"][0]
    assert ("pause of n1 (3.0 to 4.5 s)" in parts["timeline"][-1]) is is_named
    assert parts["node logs"][0] == ('n1 at 4.6 s: "batching writes"' if is_named else 'n2 at 23.0 s: "peer n1 is down"')
