"""Workloads with blocking clients, such as psycopg: interactive transactions, acknowledgements and watches."""

import time

import pytest

from splitbrain.harness.core.errors import Compacted, Indefinite
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.protocols.capabilities import Result
from splitbrain.harness.core.protocols.workload import WorkloadContext
from splitbrain.workloads.bank import BankWorkload
from splitbrain.workloads.rw_register import RwRegisterWorkload
from splitbrain.workloads.total_queue import AckQueueWorkload
from splitbrain.workloads.watch import WatchWorkload


class BlockingClient:
    def __init__(self):
        self.held = {}

    def transaction(self, body, ext=None):
        return body(self)

    def get(self, key):
        return self.held.get(key)

    def put(self, key, value):
        self.held[key] = value


def make_workload(cls):
    return cls(WorkloadContext(("n1",), 2, "run1-", {"interactive": True}, cls.model, 1))


def test_a_blocking_client_gets_its_answer_at_once():
    client, workload = BlockingClient(), make_workload(RwRegisterWorkload)
    asked = Op(0, 0, 0, "invoke", "txn", [["r", "x", None], ["w", "x", 1], ["r", "x", None]])
    assert workload.apply(client, asked) == [["r", "x", None], ["w", "x", 1], ["r", "x", 1]]


def test_a_transfer_reads_decides_and_writes():
    client, workload = BlockingClient(), make_workload(BankWorkload)
    first, second, *others = workload.accounts
    workload.apply(client, Op(0, 0, 0, "invoke", "transfer", {"from": first, "to": second, "amount": 3}))
    assert client.held == {first: -3, second: 3}
    assert workload.apply(client, Op(1, 0, 0, "invoke", "read")) == {first: -3, second: 3, **dict.fromkeys(others, 0)}


def test_a_dequeue_that_returns_after_its_timeout_is_not_acknowledged_in_place_of_the_next():
    class Client:
        def __init__(self, element):
            self.element, self.acked = element, []

        def dequeue(self, name, ext=None):
            return Result(self.element, {"delivery": f"token {self.element}"})

        def ack(self, name, delivery, ext=None):
            self.acked.append(delivery)

    workload = AckQueueWorkload(WorkloadContext(("n1",), 1, "run1-", {}, "linearizable", 1))
    given_up, following = Client(1), Client(2)
    workload.apply(following, Op(1, 0, 0, "invoke", "dequeue"))
    workload.apply(following, Op(2, 0, 0, "invoke", "ack", 2))
    workload.apply(given_up, Op(0, 0, 0, "invoke", "dequeue"))
    with pytest.raises(Indefinite):
        workload.apply(following, Op(3, 0, 0, "invoke", "ack", 2))
    assert following.acked == ["token 2"]


def test_a_watch_of_a_blocking_client_ends_after_its_time():
    class Client:
        def watch(self, prefix, from_revision, ext=None):
            yield {"revision": from_revision + 1, "key": prefix, "kind": "put", "value": 1}
            while True:
                time.sleep(0.01)
                yield None

    workload = WatchWorkload(WorkloadContext(("n1",), 2, "run1-", {"seconds": 0.05}, "linearizable", 1))
    came = workload.apply(Client(), Op(0, 0, 0, "invoke", "watch", {"from": 6, "prefix": "run1-w"}))
    assert came == [{"revision": 7, "key": "run1-w", "kind": "put", "value": 1}]


@pytest.mark.parametrize("before", [[], [{"revision": 7, "key": "run1-w", "kind": "put", "value": 1}]])
def test_compaction_fails_a_blocking_watch_unless_events_arrived(before):
    class Client:
        def watch(self, prefix, from_revision, ext=None):
            yield from before
            raise Compacted(40)

    workload = WatchWorkload(WorkloadContext(("n1",), 2, "run1-", {"seconds": 30}, "linearizable", 1))
    op = Op(0, 0, 0, "invoke", "watch", {"from": 6, "prefix": "run1-w"})
    done = workload.complete(op, workload.apply(Client(), op))
    assert (done.type, done.value, done.ext) == (("ok", before, None) if before else ("fail", op.value, {"compacted": 40}))
