"""A replica that is stuck after a failure fails the row. One that is late or slow does not."""

import asyncio
import itertools
from math import inf

import pytest
from msgspec.structs import replace

from splitbrain.harness.run.load import driver
from splitbrain.harness.run.load.row_end import MAX_DELAY_S, RECONNECT_S, RowEnd
from testkit.simulation.replication import Shard
from testkit.simulation.running import assess
from testkit.simulation.stores import Store
from testkit.simulation.target import Client, SimulatedStore, get_world

ROW = "replica-restart"


async def dump(client, prefix):
    _, server = await client._send()
    return {"set": [write.element for write in server.log if write.key.startswith(prefix)]}


async def read_primary(client, name, ext=None):
    (primary,) = get_world(client._access.site).shards[0].list_primaries()
    return [write.element for write in primary.log if write.key == name]


async def claim_to_be_in_sync(target, access):
    return None


@pytest.fixture
def hold_back(monkeypatch):
    """Return a function that makes a restarted replica wait, and then copy at this rate. Only a comparison of the nodes shows it."""
    monkeypatch.setattr(SimulatedStore, "replicas_catch_up", True)
    monkeypatch.setattr(SimulatedStore, "in_sync", claim_to_be_in_sync)
    monkeypatch.setattr(Client, "dump", dump, raising=False)
    monkeypatch.setattr(Client, "elements", read_primary)
    replicate = Shard._replicate

    def hold(wait_s, writes_per_s):
        had_at_start = {}

        def replicate_slowly(shard, primary, lag_s):
            restarted = [server for server in shard.servers if server.serves_at]
            for server in restarted:
                had_at_start.setdefault(server.name, len(server.log))
            replicate(shard, primary, lag_s)
            for server in restarted:
                copying_s = max(0.0, shard._conditions.now - server.serves_at - wait_s)
                del server.log[had_at_start[server.name] + int(copying_s * writes_per_s) :]

        monkeypatch.setattr(Shard, "_replicate", replicate_slowly)

    return hold


def play_row(folder, *words):
    return assess(folder, Store(), "--nemesis", f"assess,{ROW}", "--rate", "10", *words)


def test_a_stuck_replica_fails_the_row(tmp_path, hold_back):
    hold_back(inf, 0)
    assessment = play_row(tmp_path)
    row = assessment.rows[ROW]
    (finding,) = row.findings
    assert (assessment.exit_code, finding.type, row.lost) == (1, "replicas-differ", 0)
    assert assessment.get_part(ROW).results.fixes == [], "nothing shows why"
    assert "has replicas that differ" in assessment.printed and "rebuild" in assessment.printed


@pytest.mark.costly
def test_a_stuck_replica_can_be_accepted(tmp_path, hold_back):
    hold_back(inf, 0)
    (finding,) = play_row(tmp_path / "first").rows[ROW].findings
    (tmp_path / "accepted.toml").write_text(f'accept."{finding.name}" = "it is rebuilt each night"')
    assert play_row(tmp_path / "second", "--accept", str(tmp_path / "accepted.toml")).exit_code == 0


@pytest.mark.costly
def test_on_a_running_project_it_may_only_be_busy(tmp_path, hold_back, monkeypatch):
    hold_back(inf, 0)
    monkeypatch.setattr(driver, "RowEnd", lambda plan, *others: RowEnd(replace(plan, compose="shop"), *others))
    row = play_row(tmp_path).rows[ROW]
    assert (row.valid, [reason.code for reason in row.reasons]) == ("unknown", ["replicas-unsettled"])


@pytest.mark.costly
@pytest.mark.parametrize(
    ("wait_s", "writes_per_s"), [pytest.param(RECONNECT_S - 10, 1000, marks=pytest.mark.costly), (0, 0.1)], ids=["late", "slow"]
)
def test_a_replica_that_is_catching_up_passes(tmp_path, hold_back, wait_s, writes_per_s):
    hold_back(wait_s, writes_per_s)
    assessment = play_row(tmp_path)
    assert assessment.get_part(ROW).results.convergence["still"], "it must still differ at the final reads"
    assert (assessment.exit_code, assessment.rows[ROW].valid) == (0, True)


@pytest.mark.costly
def test_a_former_primary_is_compared_although_it_failed_before_its_data_was_seen(tmp_path, hold_back, monkeypatch):
    calls = itertools.count()

    async def dump_slowly(client, prefix):
        """The first comparison precedes the first write, and takes so long that the second follows the failure."""
        entries = {} if next(calls) < Store().nodes else await dump(client, prefix)
        await asyncio.sleep(0.5)
        return entries

    hold_back(inf, 0)
    monkeypatch.setattr(Client, "dump", dump_slowly)
    store = Store(election_delay_s=MAX_DELAY_S)
    row = assess(tmp_path, store, "--nemesis", "assess,primary-kill").rows["primary-kill"]
    assert row.new_primary
    assert [finding.type for finding in row.findings] == ["replicas-differ"]
