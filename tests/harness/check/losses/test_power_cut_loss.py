"""A system that relies on replication instead of fsync, as Kafka does, fails if a power cut of all its replicas loses writes."""

import msgspec
import pytest

import splitbrain as sb
from splitbrain.harness.core.verdicts.fixes import FoundRisk, RecordedRisks
from splitbrain.targets.kafka.fixes import NO_FLUSH
from testkit.checkers.histories_availability import LOSE, NODES, REFUSE, SimulatedRun

EARLIER_EXCUSE = {"unsynced": {"nodes": NODES, "says": "Kafka promises durability by replication, not by fsync"}}


def store_power_cut(folder, **event_fields):
    """All nodes are down from 20 to 22 s, and lose the writes of the 5 s before."""

    def behave(at, *_):
        if 20 <= at < 22:
            return REFUSE
        return LOSE if 15 <= at < 20 else None

    risks = msgspec.to_builtins(RecordedRisks([FoundRisk(NO_FLUSH, False, NODES)]))
    run = SimulatedRun().emit(0, "risks", **risks, **event_fields).inject("power", 20, 22, nodes=NODES)
    return run.add_load(behave, rate=20).store(folder / "run")


@pytest.mark.parametrize("event_fields", [{}, EARLIER_EXCUSE])
def test_the_loss_fails_and_names_the_missing_flush(tmp_path, event_fields):
    results = sb.check(store_power_cut(tmp_path, **event_fields)).results
    assert results.valid is False
    assert [fix.action for fix in results.fixes] == [NO_FLUSH.action]


@pytest.mark.costly
@pytest.mark.parametrize(("limit", "valid"), [(0, False), (3, False), (8, True)])
def test_only_a_limit_accepts_it(tmp_path, limit, valid):
    assert sb.check(store_power_cut(tmp_path), max_loss=limit).results.valid is valid
