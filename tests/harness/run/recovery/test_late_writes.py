"""The final phase looks for missing writes wherever they may be late, and only there. It outlasts a failover."""

import math

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite
from splitbrain.harness.core.events.collection import Events
from tests.harness.lagging_database import PlainTarget
from tests.harness.run.late_system import PARTITION, Backlog, Client, Run

WORKLOADS = ["set", "write-once", "events", "counter", "register", "list-append", "total-queue", "log"]
DOUBT = "writes-in-doubt"


def hold_back(until_s):
    return Backlog(lambda number: 0 if number < 10 else until_s)


@pytest.mark.costly
@pytest.mark.parametrize("workload", WORKLOADS)
def test_late_writes_are_awaited_on_a_single_node(tmp_path, workload):
    run = Run(tmp_path, workload, hold_back(25))
    [wait] = run.list_events("final-reads")
    assert (wait["ended"], wait["missing"]) == ("in-sync", 0) and wait["arrived"]
    assert 25 <= run.took_s < 30 and not run.list_events(DOUBT)
    assert not {"lost-write", "unseen"} & run.check().counts.keys()


@pytest.mark.parametrize("workload", WORKLOADS)
def test_nothing_is_awaited_if_nothing_is_missing(tmp_path, workload):
    run = Run(tmp_path, workload, Backlog(), nodes=3)
    assert run.took_s < 6 and not run.list_events("final-reads")


@pytest.mark.costly
@pytest.mark.parametrize("workload", WORKLOADS)
def test_a_backlog_that_outlasts_the_wait_is_in_doubt(tmp_path, workload):
    run = Run(tmp_path, workload, Backlog(lambda number: number), final_wait=10)
    assert [doubt["kind"] for doubt in run.list_events(DOUBT)] == ["still-arriving"]
    assert run.took_s < 16


def test_batches_count_as_arriving_between_two_of_them(tmp_path):
    assert Run(tmp_path, "set", Backlog(lambda number: number // 10 * 13)).list_events(DOUBT)


@pytest.mark.costly
@pytest.mark.parametrize("workload", ["set", "write-once"])
def test_a_backlog_hides_no_dropped_write(tmp_path, workload):
    run = Run(tmp_path, workload, Backlog(lambda number: math.inf if number in (3, 20) else number / 8))
    assert not run.list_events(DOUBT) and run.check().counts["lost-write"] == 2


def test_a_key_whose_read_cannot_tell_yet_is_read_again(tmp_path):
    class Listing(Client):
        async def read(self, key, ext=None):
            if (value := await super().read(key)) is None:
                raise Indefinite("the list may be incomplete")
            return value

    assert Run(tmp_path, "write-once", hold_back(28), Listing).check().valid is True


class InSync(PlainTarget):
    async def in_sync(self, access):
        return None


@pytest.mark.parametrize("settings", [{"consistency": "linearizable"}, {"target": InSync}, {"final_wait": 0}])
def test_a_loss_costs_no_wait_where_nothing_can_be_late(tmp_path, settings):
    run = Run(tmp_path, "set", hold_back(math.inf), **settings)
    assert run.took_s < 6 and run.check().counts["lost-write"]


def test_a_record_that_the_polls_have_passed_is_not_awaited(tmp_path):
    run = Run(tmp_path, "log", Backlog(lambda number: math.inf if number == 3 else 0))
    assert run.took_s < 6 and run.check().valid is False


def test_a_consumer_that_starts_slowly_is_kept(tmp_path):
    class SlowStart(Client):
        async def assign(self, topics, ext=None):
            self.connected_s = self.store.now_s + 7
            await super().assign(topics)

        async def poll(self, ext=None):
            return await super().poll() if self.store.now_s > self.connected_s else {}

    run = Run(tmp_path, "log", Backlog(), SlowStart, nodes=3, consistency="linearizable")
    assert 12 < run.took_s < 20 and run.check().valid is True


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("final_wait", "doubts"), [(30, ["incomplete-read"]), (120, [])])
def test_an_open_transaction_may_hide_records_but_not_forever(tmp_path, final_wait, doubts):
    class Transactional(Client):
        async def log_txn(self, mops, ext=None):
            done = [["poll", {}] if mop[0] == "poll" else ["send", mop[1], [self.store.put(*mop[1:]), mop[2]]] for mop in mops]
            if 10 < self.store.count < 20:
                raise Indefinite("no answer")
            return done

    run = Run(tmp_path, "log", hold_back(math.inf), Transactional, options={"txn": True}, final_wait=final_wait)
    assert [doubt["kind"] for doubt in run.list_events(DOUBT)] == doubts
    assert bool(run.check().at_end[0].undecided) is bool(doubts)


def misroute(from_s, until_s):
    class Misrouted(Client):
        async def open(self):
            if from_s < self.store.now_s < until_s:
                raise Definite("n3 was reported as the primary, but it is a replica")

    return Misrouted


@pytest.mark.costly
def test_recovery_waits_until_a_new_client_finds_the_primary(tmp_path):
    run = Run(tmp_path, "set", Backlog(), misroute(1.8, 25), nodes=3, faults=PARTITION)
    assert next(event["time"] for event in run.list_events("phase") if event["phase"] == "settle") >= 25e9
    assert run.check().valid is True


@pytest.mark.costly
@pytest.mark.parametrize(("until_s", "valid"), [(40, False), (math.inf, "unknown")])
def test_final_reads_outlast_a_late_failover(tmp_path, until_s, valid):
    run = Run(tmp_path, "set", hold_back(math.inf), misroute(4, until_s), nodes=3, faults=PARTITION, consistency="linearizable")
    assert run.check().valid == valid and run.took_s < 75


@pytest.mark.costly
@pytest.mark.parametrize("model", ["linearizable", "eventual-consistency", "sequential"])
def test_a_node_that_never_delivers_its_last_records_is_named(tmp_path, model):
    class Frozen(Client):
        async def poll(self, ext=None):
            polled = await super().poll()
            return {key: [each for each in records if each[0] < 3 or self.node == "n1"] for key, records in polled.items()}

    verdict = Run(tmp_path, "log", Backlog(), Frozen, nodes=2, consistency=model).check()
    assert verdict.valid == "unknown" and "n2" in verdict.reason


def test_registers_that_still_catch_up_are_not_counted_as_lost(tmp_path):
    [counts] = Run(tmp_path, "register", Backlog(lambda number: number), final_wait=10).check("staleness").at_end
    assert counts.undecided and not counts.on_no_node and not counts.lost


@pytest.mark.costly
@pytest.mark.parametrize("workload", ["set", "write-once", "counter", "total-queue", "log"])
def test_a_run_that_is_killed_during_the_wait_has_lost_nothing(tmp_path, workload):
    run = Run(tmp_path, workload, hold_back(math.inf), final_wait=10)
    assert run.check().valid is False
    run.events.log = Events(event for event in run.events.log if event.time < 10e9)
    verdict = run.check()
    assert (verdict.valid, verdict.at_end[0].on_no_node) == ("unknown", 0)


def test_a_removed_element_is_not_awaited(tmp_path):
    class Removing(Client):
        async def remove(self, key, value, ext=None):
            self.store.written[key].remove((0, value))

    run = Run(tmp_path, "set", Backlog(), Removing, options={"removes": 0.3})
    assert any((op.f, op.type) == ("remove", "ok") for op in run.history.ops)
    assert run.took_s < 6 and run.check().valid is True
