"""Faults have short names and end when they are lifted, and a node is primary only while it lives and claims the role."""

import asyncio
from random import Random
from types import SimpleNamespace

import pytest

from splitbrain.harness.check.timeline.impacts import read_impact
from splitbrain.harness.check.timeline.intervals import FaultInterval, describe_fault_clause, fault_intervals, name_fault
from splitbrain.harness.check.timeline.primary_polls import Polls
from splitbrain.harness.check.timeline.primary_terms import find_primary_terms
from splitbrain.harness.core.decisions.role_poll import note_role_answer
from splitbrain.harness.core.events.codec import encode_event
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.util.node_labels import label_nodes
from splitbrain.harness.history.history import History
from splitbrain.harness.run.watchers import primary_watcher
from splitbrain.harness.run.watchers.active_faults import ActiveFaults
from splitbrain.harness.run.watchers.primary_claims import PrimaryClaims, Sighting
from splitbrain.harness.store.events import EventLog
from splitbrain.nemeses.schedule.node_selectors import resolve_selector
from testkit import virtual_time
from tests.harness.lagging_database import NODES, PlainTarget

S = 1_000_000_000


def make_fault(kind, value, start=10, end=20):
    return FaultInterval(
        kind, 0, start * S, end * S, 0, 3, True, True, False, value, "", (start * S, end * S), impact=read_impact(kind, value)
    )


def cut(side, others, shape="split"):
    pairs = [[a, b] for a in side for b in others]
    return {"nodes": side, "params": {"shape": shape}, "pairs": pairs if shape == "one-way" else pairs + [pair[::-1] for pair in pairs]}


@pytest.mark.parametrize(
    ("kind", "value", "name"),
    [
        ("partition", cut(["n2"], ["n1", "n3"]), "n2 isolated"),
        ("partition", cut(["n2"], ["n1"]), "n2 isolated"),  # n3 is a proxy that reaches both
        ("partition", cut(["n2", "all clients"], ["n1", "n3"], "custom"), "n2 isolated"),
        ("partition", cut(["n1"], ["n3"], "custom"), "n1 cut off from n3"),
        ("partition", cut(["n1"], ["n2", "n3"], "one-way"), "n1 unable to send to n2, n3"),
        ("clients", cut(["n1"], ["all clients"]), "n1 cut off from clients"),
        ("pause", {"nodes": ["n1", "n2"]}, "n1, n2 paused"),
        ("kill", {"nodes": ["n1", "n2", "n3"]}, "all nodes killed"),
        ("gremlin", {"nodes": ["n1"]}, "n1 hit by gremlin"),
        ("gremlin", None, "gremlin"),
    ],
)
def test_fault_names(kind, value, name):
    assert name_fault(make_fault(kind, value), 3) == name


def test_clause_names_the_primary():
    assert describe_fault_clause(make_fault("partition", cut(["n2"], ["n1", "n3"])), 3, ["n2"]) == "n2, the primary, was isolated"
    assert describe_fault_clause(make_fault("kill", {"nodes": ["n1", "n2"]}), 6, ["n2", "n5"]) == "n1 and n2 (a primary) were killed"


def test_stored_final_heal_ends_when_the_fault_was_lifted():
    healed = {"of": "all", "not_recovered": [], "evidence": {"tokens": {"0": {"exercised": True, "lasted_s": 28.5}}}}
    rows = [
        (17, "nemesis:0", "invoke", "partition", {}),
        (17, "nemesis:0", "ok", "partition", {}),
        (45, "nemesis", "invoke", "heal", {"of": "all"}),
        (45, 0, "invoke", "read", None),
        (80, 0, "ok", "read", 1),
        (116, "nemesis", "ok", "heal", healed),
    ]
    [fault] = fault_intervals(History([Op(index, at * S, *rest) for index, (at, *rest) in enumerate(rows)]))
    assert (fault.end, fault.last, fault.exercised) == (45.5 * S, 3, True)


def list_terms(events, faults=()):
    return [(term.node, term.start / S, term.end and term.end / S) for term in find_primary_terms(Polls(Events.of(events)), faults)]


def test_stored_runs_have_gaps_and_no_dead_primary():
    first = {"event": "primary-changed", "time": S, "primaries": ["n1"]}
    second = {"event": "primary-changed", "time": 43 * S, "primaries": ["n2"], "unseen_s": 14}
    kill = make_fault("kill", {"nodes": ["n1"]})
    assert list_terms([first, second]) == [("n1", 1, 29.6), ("n2", 43, None)]
    assert list_terms([first], [kill]) == [("n1", 1, 10)]
    assert list_terms([first, second], [kill]) == [("n1", 1, 10), ("n1", 20, 29.6), ("n2", 43, None)]


class Polled:
    """Feeds one poll a second to `PrimaryClaims`."""

    def __init__(self, shards=()):
        self.events, self.active, self.now = [], ActiveFaults(), 0
        self.claims = PrimaryClaims(self, self.active, shards)

    def emit(self, event):
        self.events.append(encode_event(event))

    def see(self, *polls):
        for nodes in polls:
            self.now += S
            self.claims.update(Sighting(self.now, dict.fromkeys(nodes.split(), self.now)))
        return self

    def inject(self, kind, value):
        for type_ in ("invoke", "ok"):
            self.active.observe(Op(0, self.now, "nemesis:0", type_, kind, value))
        return self

    def heal(self):
        self.active.observe(Op(1, self.now, "nemesis:0", "ok", "heal", {"of": 0}))
        return self

    async def select(self, selector):
        ranks = self.claims.get_ranks
        view = View(["n1", "n2", "n3", "n4"], {}, lambda: asyncio.sleep(0, list(ranks())), Random(1), 1.0, claim_ranks=ranks)
        return await resolve_selector(selector, view)


def test_one_missed_poll_is_no_gap_but_a_lasting_absence_is():
    assert list_terms(Polled().see("n1", "", "n1", "", "", "", "n1").events) == [("n1", 1, 4), ("n1", 7, None)]


async def test_primary_that_wakes_up_is_not_the_newest():
    polled = Polled().see("n1").inject("pause", {"nodes": ["n1"]}).see("", "n2").heal().see("n1 n2")
    assert await polled.select("primary") == ["n2"]
    assert await polled.see("n1").select("primary of n1 and n3") == ["n1"]


@pytest.mark.parametrize("polls", [("n1 n2", "n2", "n2", "n2", "n1 n2"), ("n2", "", "n1 n2")])
async def test_isolated_primary_that_misses_polls_stays_deposed(polls):
    polled = Polled().see("n1").inject("partition", cut(["n1"], ["n2", "n3"])).see(*polls)
    assert await polled.select("primary") == ["n2"]


async def test_restarted_follower_can_succeed_an_isolated_primary():
    polled = Polled().see("n1").inject("kill", {"nodes": ["n2"]}).heal().inject("partition", cut(["n1"], ["n2", "n3"]))
    assert await polled.see("n1 n2").select("primary") == ["n2"]


def test_handover_before_the_faults_does_not_make_two_primaries_usual():
    polled = Polled().see("n1", "n1 n2", "n2", "n2", "n2").inject("partition", cut(["n2"], ["n1", "n3"]))
    assert polled.see("n2 n3").claims.is_deposed("n2")


@pytest.mark.parametrize("shards", [(), (["n1", "n2"], ["n3", "n4"])], ids=["unnamed", "named"])
async def test_failover_of_one_shard_deposes_only_its_primary(shards):
    polled = Polled(shards).see("n1 n3")
    assert await polled.select("primary") in (["n1"], ["n3"])
    assert await polled.select("others of primary") == ["n2", "n4"]
    polled.inject("partition", cut(["n1"], ["n2", "n3", "n4"])).see("n1 n2 n3")
    assert [node for node in ("n1", "n2", "n3") if polled.claims.is_deposed(node)] == ["n1"]
    assert await polled.select("primary") == ["n2"]


def test_poll_that_hangs_on_a_dead_node_does_not_postdate_the_new_primary(tmp_path, monkeypatch):
    monkeypatch.setattr(primary_watcher, "PRIMARIES_EVERY_S", 0.25)
    [(node, start_s, _)] = list_terms(virtual_time.run(lambda: watch_hanging_polls(tmp_path)))
    assert node == "n2" and start_s < 0.9


async def watch_hanging_polls(folder):
    events = EventLog(folder / "events.jsonl")

    class Hanging(PlainTarget):
        async def primaries(self, site):
            claimants = ["n2"] if events.now() > 0.2 * S else []
            note_role_answer("n2", True)
            await asyncio.sleep(1.0)
            return claimants

    running = Running(Hanging({}), SimpleNamespace(nodes=NODES, apart={}), None)
    watcher = primary_watcher.PrimaryWatcher(running, events, Polled().inject("kill", {"nodes": ["n1"]}).active)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(watcher.watch(0.25), 1.9)
    return events.log.for_users()


def test_a_service_that_is_named_after_its_role_is_not_named_twice():
    clause = describe_fault_clause(make_fault("partition", cut(["n2"], ["n1", "n3"])), 3, ["n2"])
    assert label_nodes(clause, {"n2": "primary"}).count("primary") == 1
    assert "replica, the primary," in label_nodes(clause, {"n1": "primary", "n2": "replica"})
