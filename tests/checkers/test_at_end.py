"""Lost, partly replicated and late elements are counted separately, and the counts match a naive count."""

import random

import pytest

from splitbrain.checkers.set_full import SetFull, verify_witness
from splitbrain.harness.check.final_reads.final_state import describe_complete_data, describe_losses
from splitbrain.harness.check.interface.protocol import CheckContext, Phase
from splitbrain.harness.core.verdicts.verdict import AtEnd
from splitbrain.harness.history.history import History
from splitbrain.harness.report.text import format_verdict
from splitbrain.harness.store.results import combine_verdicts
from tests.checkers.end_state_logs import NODES, Log, S
from tests.ci.sampling import list_seeds


def random_run(dice):
    """Simulate three replicas that get some adds late or never. Some or all are read once or twice at the end."""
    log, held = Log(), {node: [] for node in NODES}
    loses, lags, keyed = dice.choice([0, 0.3]), dice.choice([0, 0.4]), dice.random() < 0.3
    for element in range(dice.randrange(1, 12)):
        outcome = dice.choice(["ok", "ok", "ok", "info", "fail"])
        for node in NODES:
            if outcome != "fail" and dice.random() >= loses:
                held[node].append(element)
        log.call("add", element, dice.choice(NODES), outcome=outcome)
        if dice.random() < 0.2:
            log.call("remove", dice.randrange(element + 1), "n1", outcome=dice.choice(["ok", "fail"]))
        if dice.random() < 0.3:
            node = dice.choice(NODES)
            log.call("read", None, node, [each for each in held[node] if dice.random() >= lags])
    final = len(log.ops)
    for node in dice.sample(NODES, dice.choice([1, 2, 3, 3, 3])) * dice.choice([1, 2]):
        log.call("read", None, node, [each for each in held[node] if dice.random() >= lags / 2])
    if keyed:
        for op in log.ops:
            op.value = {"key": "k", "value": op.value}
    phases = [Phase("fault", 0, final * S), Phase("final", final * S, len(log.ops) * S)]
    return History(log.ops), CheckContext(nodes=NODES, phases=phases, is_run=True), final


def by_definition(history, final):
    """Return the expected counts, computed element by element."""

    def plain(value):
        return value["value"] if isinstance(value, dict) else value

    calls = [(call.invoke, call.completion) for call in history.calls()]
    reads = [(begin.index, done.index, begin.node, plain(done.value)) for begin, done in calls if begin.f == "read"]
    last = {node: elements for begin, _, node, elements in reads if begin >= final}
    removed = {plain(begin.value) for begin, done in calls if begin.f == "remove" and done.type != "fail"}
    acked = {plain(begin.value): done.index for begin, done in calls if begin.f == "add" and done.type == "ok"}
    tried = {plain(begin.value): begin.index for begin, done in calls if begin.f == "add" and done.type != "fail"}
    must = [element for element in acked if element not in removed]
    having = {element: [node for node in last if element in last[node]] for element in must}
    partly = [element for element in must if 0 < len(having[element]) < len(last)]
    known = {e: min([acked.get(e, 10**9), *(ret for _, ret, _, elements in reads if e in elements)]) for e in tried}
    missed = {e: [read for read in reads if known[e] < read[0] and e not in read[3]] for e in tried if e not in removed}
    gone = {e for e, of in missed.items() if any(read[0] >= final and last[read[2]] is read[3] for read in of)}
    late = {e for e, of in missed.items() if of and e not in gone}
    return {
        "acknowledged": len(must),
        "on_no_node": sum(not having[element] for element in must),
        "on_some_nodes": len(partly),
        "not_on": {node: n for node in sorted(last) if (n := sum(node not in having[element] for element in partly))},
        "unacknowledged": len(gone - acked.keys()),
        "late": len(late),
        "late_reads": len({read[0] for element in late for read in missed[element]}),
        "nodes": sorted(last),
        "unread": [node for node in NODES if node not in last],
    }


@pytest.mark.costly_after(1)
@pytest.mark.parametrize("seed", list_seeds(range(8), quick=3))
def test_final_counts_match_the_definitions(seed):
    seen = {"on_no_node": 0, "on_some_nodes": 0, "late": 0, "unacknowledged": 0}
    for number in range(150):
        history, context, final = random_run(random.Random(seed * 1000 + number))
        verdict = SetFull().check(history, context)
        wanted = by_definition(history, final)
        if not wanted["acknowledged"]:
            continue
        removes = any(op.f == "remove" for op in history.ops)
        if removes:  # an element may be late, or lost, before it is removed: the oracle of sets knows those rules
            wanted.pop("late"), wanted.pop("late_reads")
        [found] = verdict.at_end
        assert {name: getattr(found, name) for name in wanted} == wanted, (seed, number)
        for anomaly in verdict.anomalies:
            assert verify_witness(history, anomaly)
        if not removes:
            lost = [anomaly.kind for anomaly in verdict.anomalies if anomaly.type == "lost-write"]
            assert verdict.counts.get("lost-write", 0) == found.on_no_node + found.on_some_nodes + found.unacknowledged
            assert lost == sorted(lost) and {*lost} <= {"on-no-node", "on-some-nodes"}  # what is gone comes first
        for name in seen:
            seen[name] += getattr(found, name)
    assert all(count > 20 for count in seen.values()), seen


def test_headline_distinguishes_loss_from_late_read():
    gone = AtEnd("adds", 7857, on_no_node=2042, on_some_nodes=4086, not_on={"n3": 4086}, nodes=NODES)
    assert describe_losses([gone]) == [
        "2,042 of 7,857 acknowledged adds (26 %) are lost: missing from every node",
        "4,086 more are missing from n3",
    ]
    assert describe_losses([gone], 30.0)[1] == "4,086 more are missing from n3 after 30 s"
    late = AtEnd("adds", 9, late=3, late_reads=1, late_s=0.104, nodes=NODES)
    assert describe_losses([late]) == ["1 read was stale, by 0.1 s"]
    one = AtEnd("adds", 9, 1, 1, {"n2": 1}, late=7, late_reads=2, late_s=0.0042)
    one.nodes = NODES
    assert describe_losses([one]) == [
        "1 of 9 acknowledged adds is lost: missing from every node",
        "1 more is missing from n2",
        "2 reads were stale, by up to 4 ms",
    ]


def test_loss_messages_mention_only_nodes_that_were_read():
    two = AtEnd("adds", 9, 4, nodes=["n1", "n2"], unread=["n3"])
    assert describe_losses([two]) == ["4 of 9 acknowledged adds are missing from all nodes that could be read (n1, n2)"]
    assert describe_losses([AtEnd("adds", 9, 4)]) == ["4 of 9 acknowledged adds are missing from all later reads"]
    some = AtEnd("adds", 9, 0, 5, {"n2": 3, "n3": 4}, nodes=NODES)
    assert describe_losses([some]) == ["5 of 9 acknowledged adds are missing from some nodes (n2 lacks 3, n3 lacks 4)"]
    both = AtEnd("adds", 9, 0, 5, {"n2": 5, "n3": 5}, nodes=NODES)
    assert describe_losses([both], 30.0) == ["5 of 9 acknowledged adds are missing from n2 and n3 after 30 s"]
    assert describe_losses([AtEnd("adds", 9, late_reads=2)]) == ["2 reads were stale"]
    assert describe_losses([AtEnd("adds", 9, nodes=NODES)]) == []


def test_complete_data_is_reported():
    assert describe_complete_data([AtEnd("adds", 1481, nodes=NODES)]) == ["every node shows all 1,481 acknowledged adds at the end"]
    assert describe_complete_data([AtEnd("adds", 1, nodes=["n1"], unread=["n2"])]) == [
        "all nodes that could be read (n1) show the one acknowledged add at the end"
    ]
    assert describe_complete_data([AtEnd("adds", 9, 1, nodes=NODES), AtEnd("adds", 9), AtEnd("adds", 0, nodes=NODES)]) == []


def test_a_stored_run_whose_ops_name_no_nodes_is_counted_by_its_last_read():
    log = Log()
    for element in range(4):
        log.call("add", element, None)
    log.call("read", None, None, [0, 1, 2])
    log.call("read", None, None, [1, 2])
    phases = [Phase("final", 8 * S, len(log.ops) * S)]
    verdict = SetFull().check(History(log.ops), CheckContext(nodes=NODES, phases=phases, is_run=True))
    assert describe_losses(verdict.at_end) == ["2 of 4 acknowledged adds are missing from all later reads"]
    assert [anomaly.kind for anomaly in verdict.anomalies] == [None, None]


def test_each_kind_of_loss_has_a_witness_however_many_are_gone():
    log = Log()
    for element in range(40):
        log.call("add", element, "n1")
    for node in NODES:
        log.call("read", None, node, [] if node == "n3" else list(range(20, 40)))
    phases = [Phase("final", 80 * S, len(log.ops) * S)]
    verdict = SetFull().check(History(log.ops), CheckContext(nodes=NODES, phases=phases, is_run=True))
    assert [anomaly.kind for anomaly in verdict.anomalies] == ["on-no-node"] * 6 + ["on-some-nodes"] * 2
    text = format_verdict(combine_verdicts("x", {"set-full": verdict}, "linearizable", []), in_full=True)
    assert text.count("lost-write (on-no-node)") == 2 and text.count("lost-write (on-some-nodes)") == 1
