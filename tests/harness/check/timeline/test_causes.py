"""Ranking the faults around an anomaly: all nodes down at once first, then those on its nodes, and none silently omitted."""

import random
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.harness.check.timeline.causes import RunFaults
from splitbrain.harness.check.timeline.downtimes import find_downtimes
from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.core.verdicts.verdict import Anomaly, Downtime
from splitbrain.harness.report.text import format_verdict
from splitbrain.harness.store.results import Results
from tests.harness.fault_histories import make_fault_history
from tests.harness.scripted_runs import build_lossy_set, get_verdict_line, run_cli

S = 1_000_000_000
NODES = {"n1": "node", "n2": "node", "n3": "node"}


def list_downtimes(history, roles=NODES, serving=()):
    return [(each.from_s, each.to_s, each.of, each.moment) for each in find_downtimes(fault_intervals(history), roles, serving)]


def test_all_nodes_are_down_at_once_where_their_faults_overlap():
    history = make_fault_history(
        ("kill", ["n1", "n2"], 1, 5), ("pause", ["n3"], 1, 9), ("power", ["n3"], 3, 7), ("kill", ["n1", "n2", "n3"], 10, None)
    )
    assert list_downtimes(history) == [(3, 5, "", False), (10, None, "", False)]
    (first, last) = find_downtimes(fault_intervals(history), NODES)
    assert first.text() == "all 3 nodes were down at once from 3.0 s to 5.0 s"
    assert last.text() == "all 3 nodes were down at once from 10.0 s to the end"


def test_full_restart_is_momentary_downtime_but_rolling_restart_is_not():
    assert list_downtimes(make_fault_history(("restart", NODES, 1, "over"))) == [(1, 1.5, "", True)]
    assert list_downtimes(make_fault_history(("rolling", NODES, 1, "over"))) == []
    assert list_downtimes(make_fault_history(("rolling", NODES, 2, "over"), ("stop", ["n1", "n2"], 1, 4))) == [(2, 2.5, "", True)]
    assert list_downtimes(make_fault_history(("rolling", NODES, 2, "over"), ("stop", ["n1", "n2"], 1, 2.25))) == []
    how = {"params": {"how": "all"}}
    assert [list_downtimes(make_fault_history(("upgrade", NODES, 1, "over", params))) for params in ({}, how)] == [[], [(1, 1.5, "", True)]]
    text = Downtime(["n1"], 1.0, 1.5, moment=True).text()
    assert text == "n1, the only node, was down for a moment between 1.0 s and 1.5 s"


def test_downtime_of_role_or_serving_nodes_is_reported():
    roles = {"n1": "db", "n2": "db", "n3": "web"}
    assert list_downtimes(make_fault_history(("kill", ["n1", "n2"], 1, 2)), roles) == [(1, 2, "role:db", False)]
    assert list_downtimes(make_fault_history(("kill", ["n3"], 1, 2)), roles, ["n3"]) == [(1, 2, "serving", False)]
    assert list_downtimes(make_fault_history(("kill", NODES, 1, 2)), roles, ["n3"]) == [(1, 2, "", False)]
    assert Downtime(["n1", "n2"], 1.0, 2.0, "role:db").text().startswith("all 2 db nodes were")
    assert Downtime(["n1", "n2"], 1.0, 2.0, "serving").text().startswith("all 2 nodes that clients talk to were")


@pytest.mark.parametrize("seed", range(60))
def test_downtimes_match_brute_force(seed):
    rng = random.Random(seed)
    rows = []
    for _ in range(rng.randrange(1, 9)):
        begin = rng.randrange(20)
        end = rng.choice([None, *range(begin + 1, begin + 8)])
        rows.append((rng.choice(["kill", "kill", "power", "partition"]), rng.sample(sorted(NODES), rng.randrange(1, 4)), begin, end))
    ended = [row for row in rows if row[0] != "partition"]
    spans = list_downtimes(make_fault_history(*rows))
    for tenth in range(5, 300, 10):  # between the whole seconds at which everything happens
        at = tenth / 10
        held = {node for _, nodes, begin, end in ended for node in nodes if begin < at and (end is None or at < end)}
        assert (held == set(NODES)) == any(begin < at and (end is None or at < end) for begin, end, _, _ in spans), at


def test_likely_causes_rank_first_and_others_are_kept():
    far = [("delay", ["n3"], 1 + i / 10, 9) for i in range(5)]
    history = make_fault_history(
        *far, ("pause", ["n1"], 2, 9), ("kill", ["n3"], 3, 9), ("kill", ["n1"], 4, 5), ("kill", NODES, 6, 7), ("kill", NODES, 9.5, 10)
    )
    faults, last = RunFaults(history, NODES), max(op.index for op in history.ops if op.time < 9 * S)
    around = faults.around(0, last, {"n1"})
    assert [(fault.kind, fault.start // S) for fault in around.matter] == [("kill", 3), ("kill", 6), ("kill", 4), ("pause", 2)]
    assert [fault.kind for fault in around.others] == ["delay"] * 5
    assert [(each.from_s, each.to_s) for each in around.all_down] == [(6, 7)]
    everywhere = faults.around(0, last)
    assert len(everywhere.matter) == 9 and not everywhere.others


def test_the_report_says_how_many_faults_it_leaves_out():
    faults = [f"kill of n{i}" for i in range(22)]
    lost = Anomaly("lost-write", "1 is gone", [1, 9], faults=faults, all_down=[Downtime(["n1", "n2"], 12.04, 13.0)])
    text = " ".join(format_verdict(Results(1, "x", False, anomalies=[lost], counts={"lost-write": 1}), in_full=True).split())
    assert (
        "active faults: all 2 nodes were down at once from 12.0 s to 13.0 s; kill of n0; kill of n1; kill of n2; kill of n3; and 18 more"
        in text
    )
    lost.faults = faults[:4]
    assert "more" not in format_verdict(Results(1, "x", False, anomalies=[lost], counts={"lost-write": 1}), in_full=True)


def test_downtimes_scale_to_thousands_of_faults():
    history = make_fault_history(*((("kill", [f"n{1 + i % 3}"], i, i + 5)) for i in range(4000)))
    assert len(find_downtimes(fault_intervals(history), NODES)) == 1


def test_kill_of_the_primary_is_named_before_an_earlier_kill_of_a_replica(tmp_path, capsys):
    run = build_lossy_set().primaries((1, ["n1"])).fault("kill", "n3", 24, 26).fault("kill", "n1", 28, 30).write(tmp_path / "run")
    verdict = run_cli(capsys, "check", run)[1]
    cause = get_verdict_line(verdict, "likely cause")
    assert "kill of n1 (28.0 to 30.0 s; n1 was the primary)" in cause.partition("kill of n3")[0]
    assert "around that time" in get_verdict_line(verdict, "next step")


@pytest.mark.costly
def test_checking_a_small_history_does_not_import_asyncio():
    history = Path(__file__).parents[4] / "examples" / "write-skew.edn"
    code = f"import sys; from splitbrain.harness.cli.main import main; main(['check', {str(history)!r}]); print('asyncio' in sys.modules)"
    output = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, timeout=120).stdout
    assert output.startswith("INVALID") and output.endswith("\nFalse\n"), output
