"""A row waits for a late failover only where there can be one."""

import pytest
from msgspec.structs import replace

from splitbrain.harness.core.records.coordination import Coordination
from splitbrain.harness.store.events import read_events
from testkit.simulation import target
from testkit.simulation.comparison import list_mismatches
from testkit.simulation.manager import Manager
from testkit.simulation.replication import Shard
from testkit.simulation.running import run
from testkit.simulation.stores import Store

FAILOVER_S = 20
MANAGED = Store(controller=True, syncs=False)
HESITANT = Store(controller=True, fences=False, trusts_primary=False, hesitation_s=FAILOVER_S - 5)


def play_row(folder, store, failure):
    return run(folder, store, "--nemesis", f"assess,{failure}", "-o", f"T={FAILOVER_S}")


def has_waited(assessment, failure):
    events = read_events(assessment.get_part(failure).folder / "events.jsonl").for_users()
    began = {event["phase"]: event["time"] / 1e9 for event in events if event["event"] == "phase"}
    return began["final"] - began["settle"] > FAILOVER_S / 2


@pytest.mark.costly
@pytest.mark.parametrize(
    ("store", "waits"),
    [
        pytest.param(Store(nodes=1, syncs=False), False, marks=pytest.mark.costly),
        pytest.param(Store(syncs=False), True, marks=pytest.mark.costly),
        (MANAGED, False),
        (replace(MANAGED, admits="silence"), True),
    ],
)
def test_only_a_lone_server_or_a_confirmed_primary_settles_in_less_than_a_failover_time(tmp_path, store, waits):
    assessment = play_row(tmp_path, store, "power-cut")
    assert has_waited(assessment, "power-cut") == waits
    assert assessment.rows["power-cut"].lost > 0
    assert list_mismatches(assessment.get_part("power-cut")) == []


def test_recycling_its_log_puts_no_primary_in_doubt(tmp_path):
    assessment = play_row(tmp_path, Store(), "replica-absence")
    assert assessment.rows["replica-absence"].valid is True
    assert not has_waited(assessment, "replica-absence")


@pytest.mark.costly
@pytest.mark.parametrize("admits", ["setting", pytest.param("silence", marks=pytest.mark.costly)])
def test_a_late_failover_and_its_loss_are_still_seen(tmp_path, admits):
    assessment = play_row(tmp_path, replace(HESITANT, admits=admits), "coordinator-down")
    part = assessment.get_part("coordinator-down")
    assert [term.node for term in part.truth.terms] == ["n1", "n2"]
    assert assessment.rows["coordinator-down"].lost == len(part.truth.lost) > 0
    assert part.results.valid is False


@pytest.mark.costly
def test_only_the_managers_answer_keeps_the_row_open_for_that_failover(tmp_path, monkeypatch):
    async def confirm_anything(*_):
        return True

    monkeypatch.setattr(Manager, "confirm_primary", confirm_anything)
    assert len(play_row(tmp_path, HESITANT, "coordinator-down").get_part("coordinator-down").truth.terms) == 1


@pytest.mark.costly
def test_a_row_waits_for_a_new_primary_that_is_slow_to_acknowledge(tmp_path, monkeypatch):
    delay_s, first_asked = 8.0, {}
    accepts_writes = Shard.accepts_writes

    def accepts_late(shard, primary):
        now = shard._conditions.now
        is_ready = primary.name == "n1" or now >= first_asked.setdefault(primary.name, now) + delay_s
        return is_ready and accepts_writes(shard, primary)

    monkeypatch.setattr(Shard, "accepts_writes", accepts_late)
    monkeypatch.setattr(target, "describe_coordination", lambda world: Coordination(handover_s=30.0))
    row = play_row(tmp_path, Store(), "primary-isolation").rows["primary-isolation"]
    assert row.valid is True and not row.down_until_healed
    assert delay_s < row.writes_down_s < row.fault_s < 30.0
