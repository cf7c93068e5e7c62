"""Runs on a fake application whose database fails over, in virtual time."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.attached.run_data import tidy_cluster
from splitbrain.harness.core.decisions.hazards import Hazards
from splitbrain.harness.core.decisions.system_files import FileTarget
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols.cluster import ClusterDefaults
from splitbrain.harness.core.protocols.consequences import Consequence
from splitbrain.harness.report.kinds import make_report
from splitbrain.harness.run.applications.database_probe import DatabaseProbe
from splitbrain.harness.run.planning.setup import Setup
from splitbrain.harness.store.admission import Admission
from splitbrain.harness.store.events import EventLog
from splitbrain.harness.store.plan import Plan
from splitbrain.workloads.write_once import WriteOnceWorkload
from tests.harness.run.applications.application_drill import (
    FAILOVER_S,
    NODES,
    Api,
    Client,
    Database,
    during_failover,
    make_cluster,
    run_drill,
)


def for_good(age_s, operation):
    return age_s >= 0


@pytest.mark.slow
def test_application_that_follows_the_failover_is_valid_and_the_probe_stays_out_of_the_history(tmp_path):
    results, _ = run_drill(tmp_path, lambda age_s, _: 0 <= age_s < 20)
    assert results.valid is True
    (row,) = results.availability
    assert (row.primaries, row.new_primary) == (["n1"], "n2")
    assert row.database.down_s == pytest.approx(FAILOVER_S, abs=0.6)
    assert row.writes.down_s == pytest.approx(20, abs=1)
    assert "probe" not in (tmp_path / "history.jsonl").read_text().partition("\n")[2]


@pytest.mark.slow
def test_broken_pool_is_told_from_the_database_and_its_losses_are_unknown(tmp_path):
    results, _ = run_drill(tmp_path, for_good)
    assert results.broken == ["not-recovered"]
    assert results.reasons[0].headline.startswith("api did not recover after n1, the primary, was isolated; the database was back after 4")
    assert results.availability[0].lost is None
    assert "no final read" in " ".join(make_report(results).format_run(False).split())


@pytest.mark.slow
def test_pool_that_stays_on_a_replica_has_not_recovered(tmp_path):
    results, _ = run_drill(tmp_path, lambda age_s, operation: age_s >= 0 and operation == "write")
    assert results.broken == ["not-recovered"]
    assert results.availability[0].lost == 0


@pytest.mark.slow
@pytest.mark.parametrize("was_always_so", [False, True])
def test_one_broken_connection_of_four_counts_only_if_the_fault_broke_it(tmp_path, was_always_so):
    turns = itertools.count()
    results, _ = run_drill(tmp_path, lambda age_s, _: (age_s >= 0 or was_always_so) and next(turns) % 4 == 0)
    assert results.broken == ([] if was_always_so else ["not-recovered"])


@pytest.mark.slow
def test_one_broken_connection_of_fifteen_is_not_valid(tmp_path):
    turns = itertools.count()
    results, _ = run_drill(tmp_path, lambda age_s, _: age_s >= 0 and next(turns) % 15 == 0)
    assert (results.valid, results.reasons[0].code) == ("unknown", "recovery-undecided")


@pytest.mark.slow
def test_rate_limit_is_not_taken_for_a_broken_pool(tmp_path):
    def throttle(age_s, operation):
        if age_s > 1:
            raise Indefinite("status 429 (Request was throttled)")

    results, _ = run_drill(tmp_path, throttle)
    assert results.valid == "unknown"
    assert "--rate" in make_report(results).format_run(False)


@pytest.mark.slow
def test_application_is_not_blamed_while_the_database_is_down(tmp_path):
    results, events = run_drill(tmp_path, for_good, for_good)
    assert results.valid is False
    assert "the database stayed down too" in results.reason
    assert "not-recovered" not in {event["event"] for event in events}


@pytest.mark.costly
def test_outage_over_the_limit_names_that_of_the_database(tmp_path):
    results, _ = run_drill(tmp_path, lambda age_s, _: 0 <= age_s < 14, max_outage="10s")
    assert results.broken == ["outage-too-long"]
    assert "the database was back after 4" in results.reasons[0].headline


def test_limit_on_outages_shortens_the_wait_for_a_broken_pool(tmp_path):
    _, events = run_drill(tmp_path, for_good, max_outage="10s")
    assert [event["waited_s"] for event in events if event["event"] == "not-recovered"] == [pytest.approx(10, abs=1)]


@pytest.mark.slow
def test_no_episode_follows_the_one_that_broke_the_pool(tmp_path, monkeypatch):
    monkeypatch.setattr("splitbrain.harness.run.progress.early_end.wait_for_violation", lambda *_: asyncio.Event().wait())
    results, _ = run_drill(tmp_path, for_good, nemesis=["default"], round_limit=600.0)
    assert results.broken == ["not-recovered"]
    assert results.coverage["episodes"]["played"] == ["isolate-primary"]


@pytest.mark.slow
def test_run_goes_on_without_a_probe_that_may_not_write(tmp_path):
    results, _ = run_drill(tmp_path, during_failover, lambda *_: True)
    assert results.valid is True
    assert results.availability[0].database is None


async def test_cleanup_through_a_broken_application_is_tried_once(tmp_path):
    attempts = []

    class Broken(FileTarget):
        name, path = "api", tmp_path / "api.toml"

        async def tidy(self, site, prefix):
            attempts.append([node.name for node in site.nodes])
            raise Definite("500")

    cluster = make_cluster()
    cluster.serves, cluster.needs_application_tidying = {"n4": False}, True
    spec = SimpleNamespace(target=Database({}), application=Broken({}), run_id="ab12cd", keep_data=False, emit=print)
    assert len(await tidy_cluster(spec, cluster)) == 1
    assert attempts == [["n4"]]


@pytest.mark.slow
def test_pool_that_breaks_only_when_the_old_primary_steps_down_has_not_recovered(tmp_path, monkeypatch):
    demotion_s = 22

    async def list_claimants(self, site):
        age_s = site.plane.measure_age_s()
        return [node for node, claims in {"n1": age_s < demotion_s, "n2": age_s > FAILOVER_S}.items() if claims]

    monkeypatch.setattr(Database, "primaries", list_claimants)
    results, _ = run_drill(tmp_path, lambda age_s, operation: age_s >= demotion_s and operation == "write")
    assert results.broken == ["not-recovered"]


@pytest.mark.slow
def test_writes_that_the_failover_lost_get_the_fix_of_the_database_without_its_options(tmp_path, monkeypatch):
    write = Client.write

    async def write_unless_isolated(self, key, value, ext=None):
        if not during_failover(self.plane.measure_age_s(), "write"):
            await write(self, key, value)

    monkeypatch.setattr(Client, "write", write_unless_isolated)
    results, _ = run_drill(tmp_path, lambda *_: False)
    assert [(fix.action, fix.options) for fix in results.fixes] == [("Wait for a replica", [])]


def test_application_that_returns_no_write_is_refused_before_any_fault(tmp_path, monkeypatch):
    async def forget_at_api(client, key, ext=None):
        return None if client.options["fails"] is for_good else client.options["data"].get(key)

    monkeypatch.setattr(Client, "read", forget_at_api)
    with pytest.raises(SetupError, match="does not return what was written"):
        run_drill(tmp_path, for_good)
    assert "partition" not in (tmp_path / "history.jsonl").read_text().partition("\n")[2]


@pytest.mark.slow
def test_doubled_writes_are_counted_under_their_fault(tmp_path, monkeypatch):
    async def write_twice_after_failover(client, key, value, ext=None):
        data = await client._reach_data("write")
        data[key] = [value, value] if FAILOVER_S < client.plane.measure_age_s() < FAILOVER_S + 2 else value

    monkeypatch.setattr(Client, "write", write_twice_after_failover)
    results, _ = run_drill(tmp_path, during_failover)
    (row,) = results.availability
    assert results.broken == ["duplicate-element"]
    assert row.doubled == results.counts["duplicate-element"]
    assert row.occasion in make_report(results).format_run(False).partition("\n")[0]


async def test_probe_writes_only_under_the_prefix_that_is_removed(tmp_path):
    data, cluster = {}, make_cluster()
    database = Database({"fails": lambda *_: False, "data": data})
    running = Running(database, cluster, lambda name: database.access(NODES[0], cluster))
    assert not await DatabaseProbe(running, EventLog(tmp_path / "events.jsonl")).find_obstacle()
    assert [key.startswith(f"{cluster.run_id}-") for key in data] == [True]


def test_gate_does_not_cut_off_the_application_if_no_node_may_be_isolated():
    plan = Plan("program", compose="shop", admission=Admission(hazards=Hazards({Consequence.ISOLATES_NODE: "it loses data"})))
    plan.target_options["database"] = "redis"  # without this, `set_up` gives a run no application
    setup = Setup(plan, Database({}), WriteOnceWorkload, {}, ClusterDefaults, [], application=Api({}))
    assert Consequence.CUTS_CLIENTS in setup.hazards.by_consequence


@pytest.mark.costly
def test_expired_token_is_not_taken_for_a_broken_pool(tmp_path):
    def refuse(age_s, operation):
        if age_s > 1:
            raise Indefinite("status 401 (token expired)")

    results, _ = run_drill(tmp_path, refuse)
    assert results.valid == "unknown"


@pytest.mark.costly
def test_success_without_an_id_is_not_valid(tmp_path):
    def swallow_error(age_s, operation):
        if during_failover(age_s, operation) and operation == "write":
            error = Indefinite("the answer has no id")
            error.ext = {"missing_id": "status 201"}
            raise error

    results, _ = run_drill(tmp_path, swallow_error)
    assert results.valid == "unknown"
