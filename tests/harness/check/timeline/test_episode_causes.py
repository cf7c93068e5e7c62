"""The likely cause among many short faults, if only a final read notices a loss."""

from splitbrain.harness.check.explanations.circumstances import annotate_causes
from splitbrain.harness.check.timeline.episodes import list_plays
from splitbrain.harness.check.timeline.intervals import fault_intervals
from splitbrain.harness.check.timeline.timeline import Timeline
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.verdicts.verdict import Anomaly, Episode, Example, Happened
from splitbrain.harness.history.history import History
from splitbrain.harness.report.cause import CAUSE_LABEL, describe_cause
from splitbrain.harness.store.results import Results
from tests.harness.check.lossy_runs import NODES, S, check_lossy_history


def make_history(rows, faults):
    """Return a run's history. A row is (time, process, type, f, value, node), and a fault (kind, nodes, from_s, to_s, episode)."""
    for number, (kind, nodes, begin, end, episode) in enumerate(faults):
        process, value = f"nemesis:{number}", {"nodes": nodes, "episode": episode}
        rows += [(begin, process, "invoke", kind, {}, None), (begin, process, "ok", kind, value, None)]
        rows += [(end, process, "invoke", "heal", None, None), (end, process, "ok", "heal", None, None)]
    rows.sort(key=lambda row: row[0])
    begun = {row[1]: index for index, row in enumerate(rows) if row[2] == "invoke" and row[3] != "heal"}
    ops = [
        Op(index, round(time * S), process, type_, f, {"of": begun[process]} if f == "heal" else value, node=node)
        for index, (time, process, type_, f, value, node) in enumerate(rows)
    ]
    return History(ops, header={"run": "x"})


def find_cause(lost, faults, other_rows=()):
    """Return the likely cause of losing some of the adds at 0.0, 0.1, ... 29.9 s."""
    rows = list(other_rows)
    for element in range(300):
        rows += [(element / 10, element, "invoke", "add", element, "n1"), (element / 10 + 0.01, element, "ok", "add", element, "n1")]
    for number, node in enumerate(NODES, 900):
        rows += [(40, number, "invoke", "read", None, node), (40.1, number, "ok", "read", sorted(set(range(300)) - set(lost)), node)]
    results = check_lossy_history(make_history(rows, faults))
    return [line for line in dict(describe_cause(results))[CAUSE_LABEL] if line]


def list_faults(has_episodes):
    """Return a pause and a kill around 5 s, and then ten crashes of all nodes."""
    faults = [("pause", ["n2"], 4.02, 4.52, "handover"), ("kill", ["n1"], 5.05, 5.55, "handover")]
    faults += [("kill", NODES, 8.05 + 2 * number, 8.25 + 2 * number, f"blackout{number}") for number in range(10)]
    return faults if has_episodes else [(*fault[:4], "") for fault in faults]


def test_the_episode_of_the_acknowledgement_is_named_with_its_earlier_faults_and_not_as_certain():
    (cause,) = find_cause([50], list_faults(True))
    assert "disappeared: the episode handover (4.0 to 5.5 s): n2 paused, then n1 killed; or " in cause
    assert all(f"blackout{number}" in cause for number in range(10)) and "`splitbrain shrink store/x`" in cause


def test_later_crashes_of_all_nodes_do_not_come_first_without_episodes_either():
    (cause,) = find_cause([50], list_faults(False))
    assert "disappeared: kill of n1 (5.0 to 5.5 s); or " in cause


def test_separate_occasions_are_told_apart():
    cause, other = find_cause([50, 118, 119, 120], list_faults(True))
    assert "3 writes disappeared: the episode blackout2 " in cause
    assert "1 more write disappeared: the episode handover " in other


def test_a_loss_between_episodes_is_not_said_to_be_in_one():
    assert "disappeared: perhaps no fault" in find_cause([70], list_faults(True))[0]


def test_no_fault_is_singled_out_if_a_violation_spans_many_episodes():
    episodes = [Episode(name, 1.0, 2.0, ["n1 paused"]) for name in ("one", "two", "three")]
    example = Example("stale-read", (1.0, 9.0), happened=Happened(faults=["pause of n1"], episodes=episodes), during={"pause": 3}, of=3)
    (cause,) = dict(describe_cause(Results(1, "", False, example=example)))[CAUSE_LABEL]
    assert all(name in cause for name in ("episode one", "or two", "or three"))


def list_blamed_episodes(outcome, *reads):
    """Return the episodes of an anomaly in which a write of 1 ends at 5.2 s, and these values are read around the blackout at 12.1 s."""
    rows = [(5.1, 0, "invoke", "write", 1, "n1"), (5.2, 0, outcome, "write", 1, "n1")]
    for process, value in enumerate(reads, 1):
        rows += [(12.1 + process / 50, process, "invoke", "read", None, "n2"), (12.11 + process / 50, process, "ok", "read", value, "n2")]
    history = make_history(rows, list_faults(True))
    ops = [op.index for op in history.ops if op.is_client]
    anomaly = Anomaly(type="nonlinearizable", message="", ops=ops)
    if outcome == "fail":
        anomaly.failed, anomaly.ops = ops[:2], ops[2:]
    results = Results(1, "", False, anomalies=[anomaly])
    annotate_causes(Timeline(history, [], NODES), NODES, results)
    return [episode.name for episode in results.example.happened.episodes]


def test_a_failed_write_that_took_effect_is_blamed_on_its_own_episode_and_not_on_that_of_the_read():
    assert list_blamed_episodes("fail", 1) == ["handover"]


def test_a_correct_read_does_not_clear_the_episodes_since_the_write():
    assert list_blamed_episodes("ok", 1, None) == ["blackout2", "blackout0", "blackout1", "handover"]


def test_a_write_that_was_read_much_later_is_not_blamed_on_the_episode_of_its_acknowledgement():
    read = [(25.02, 800, "invoke", "read", None, "n1"), (25.03, 800, "ok", "read", list(range(251)), "n1")]
    cause = " ".join(find_cause([50], list_faults(True), read))
    assert "blackout9" in cause and "handover" not in cause


def test_a_fault_that_was_not_verified_is_no_part_of_its_episode():
    history = make_history([], list_faults(True)[:2])
    history.ops[1].type = "info"
    (play,) = list_plays(fault_intervals(history), Events())
    assert [fault.kind for fault in play.faults] == ["kill"]
