"""Every default episode reaches its end with two data nodes, with the real selectors and in virtual time."""

from collections import defaultdict
from random import Random

import pytest

from splitbrain.harness.core.nemesis.fault import View
from splitbrain.harness.core.op import FAIL, Op
from splitbrain.nemeses.schedule.node_selectors import NoNodesSelected, resolve_selector
from tests.nemeses.model_system import ModelSystem
from tests.nemeses.played_episodes import play
from tests.nemeses.schedule_drivers import make_driver

PAIR = ["n1", "n2"]
NEEDS_THIRD_NODE = {("catch-up-and-lead", "lag"), ("return-to-power", "lag"), ("snapshot-and-lead", "lag"), ("stale-candidate", "crash")}


class Pair(ModelSystem):
    """A model that refuses a fault whose selector has no nodes, and records which lines had their turn."""

    def __init__(self, nodes):
        super().__init__(failover_s=1.0)
        self.nodes, self.order = nodes, list(PAIR)
        self.struck, self.reached, self.skipped = defaultdict(dict), set(), set()

    async def list_primaries(self):
        return self.order[:1]

    def elect(self):
        self.order.reverse()
        super().elect()

    def invoke(self, op):
        return super().invoke(op) if op.is_client or op.f == "heal" else self.inject(op)

    async def inject(self, op):
        episode, name = op.value["episode"], op.value.get("name")
        self.reached.add(op.value["line"])
        view = View(self.nodes, {}, self.list_primaries, Random(op.index), 1.0, struck=self.struck[episode])
        try:
            self.struck[episode][name] = await resolve_selector(op.value["target"] or "all", view, is_episode=True)
        except NoNodesSelected:
            self.skipped.add((episode, name))
            return Op(-1, 0, op.process, FAIL, op.f, op.value)
        return super().invoke(op)


@pytest.mark.slow
@pytest.mark.parametrize(("elections", "sentinels"), [(True, []), (True, ["n3", "n4", "n5"]), (False, [])])
def test_every_line_has_its_turn_and_the_blackout_is_early(tmp_path, monkeypatch, elections, sentinels):
    monkeypatch.setattr(View, "controllers", sentinels)
    cluster = {"nodes": PAIR + sentinels, "elections": elections, "is_copy": True, "transfers_snapshots": True}
    if sentinels:
        cluster |= {"has_controllers": True, "data_nodes": 2}
    made = make_driver(nemesis=["default"], failover_s=1.0, time_limit_s=300.0, hooks=frozenset({"maintenance"}), **cluster)
    system = Pair(cluster["nodes"])
    _, _, summary = play(tmp_path, made, system)
    assert not summary["unplayed"] and not summary["left_out"]
    assert summary["played"].index("sudden-blackout") == (1 if elections else 0)
    assert system.skipped <= NEEDS_THIRD_NODE
    assert system.reached == {number for number, line in enumerate(made.lines) if not line.is_left_out}
