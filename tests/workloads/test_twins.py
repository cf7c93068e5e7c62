"""Each workload against two small systems: the right one passes, its broken twin is caught, whatever the seed."""

import pytest

from tests.workloads.twins.logs import Logs
from tests.workloads.twins.objects import Bank, Fences, Forgotten, Ids, Leases, Locks, Number, Rows, Shop, Sum
from tests.workloads.twins.play import beginnings, play
from tests.workloads.twins.queues import Containers, Deliveries, Losing, Reliable
from tests.workloads.twins.registers import Copies, Elements, Followers
from tests.workloads.twins.transactions import Optimistic, Replicas, Snapshots
from tests.workloads.twins.watched import Compacting, Watched

TWINS = {  # name: (workload, its options and those of `play`, twin, how an anomaly begins that the broken one must show)
    "register": ("register", {}, Copies, "nonlinearizable"),
    "register, cas": ("register", {"cas": True}, Copies, "nonlinearizable"),
    "visibility": ("visibility", {}, Copies, "nonlinearizable"),
    "causal": ("causal", {"seconds": 2.0}, Copies, "noncausal"),
    "list-append": ("list-append", {}, Optimistic, ("lost-update", "incompatible-order", "G-single-item", "G2-item")),
    "list-append, interactive": (
        "list-append",
        {"interactive": True},
        Optimistic,
        ("lost-update", "incompatible-order", "G-single-item", "G2-item"),
    ),
    "set": ("set", {"reads": 0.1}, Copies, "stale-read"),
    "set, removes": ("set", {"removes": 0.2, "reads": 0.1}, Elements, ("stale-read", "resurrected", "phantom-element")),
    "counter": ("counter", {}, Sum, "counter-out-of-bounds"),
    "events": ("events", {}, Sum, "lost-write"),
    "lock": ("lock", {}, Leases, "nonlinearizable"),
    "lock, use": ("lock", {"use": True}, Leases, "nonlinearizable"),
    "orders": ("orders", {"seconds": 5.0, "rate": 100}, Shop, ("oversold", "lost-write")),
    "rw-register": ("rw-register", {}, Optimistic, ("lost-update", "G-single-item", "G2-item")),
    "rw-register, interactive": ("rw-register", {"interactive": True}, Optimistic, ("lost-update", "G-single-item", "G2-item")),
    "write-skew": ("write-skew", {}, Snapshots, "G2-item"),
    "long-fork": ("long-fork", {}, Replicas, "long-fork"),
    "bank": ("bank", {}, Bank, "wrong-total"),
    "bank, interactive": ("bank", {"interactive": True}, Optimistic, "wrong-total"),
    "predicate-g2": ("predicate-g2", {}, Rows, "G2"),
    "monotonic": ("monotonic", {}, Number, ("duplicate-value", "nonmonotonic-value")),
    "unique-ids": ("unique-ids", {}, Ids, "duplicate-id"),
    "sequential": ("sequential", {}, Followers, "nonsequential"),
    "causal-chain": ("causal-chain", {}, Copies, "causal-read"),
    "causal-reverse": ("causal-reverse", {}, Copies, "causal-reverse"),
    "queue": ("queue", {}, Containers, "nonlinearizable"),
    "stack": ("stack", {}, Containers, "nonlinearizable"),
    "priority-queue": ("priority-queue", {}, Containers, "nonlinearizable"),
    "total-queue": ("total-queue", {}, Losing, "lost-write"),
    "total-queue, exactly-once": ("total-queue", {"delivery": "exactly-once"}, Reliable, "duplicate-element"),
    "ack-queue": ("ack-queue", {"abandoned": 0.1}, Deliveries, "lost-write"),
    "ack-queue, exactly-once": ("ack-queue", {"abandoned": 0.1, "delivery": "exactly-once"}, Deliveries, "lost-write"),
    "mutex": ("mutex", {}, Locks, "nonlinearizable"),
    "mutex, forgotten": ("mutex", {}, Forgotten, "nonlinearizable"),
    "fenced-mutex": ("fenced-mutex", {}, Fences, "nonlinearizable"),
    "replicas": ("replicas", {}, Copies, "replica-divergence"),
    "log": ("log", {}, Logs, ("inconsistent-offsets", "lost-write")),
    "log, subscribe": ("log", {"subscribe": True}, Logs, ("inconsistent-offsets", "lost-write")),
    "log, txn": ("log", {"txn": True}, Logs, ("inconsistent-offsets", "lost-write")),
    "watch": ("watch", {}, Watched, "watch-gap"),
    "watch, compacted": ("watch", {"seconds": 3.0}, Compacting, "watch-resume"),
    "set-object": ("set-object", {}, Elements, "nonlinearizable"),
}


def told(name, seed):
    """Whether the right twin passes, and whether the broken one is caught."""
    workload, options, twin, types = TWINS[name]
    _, right = play(workload, twin, broken=False, seed=seed, **options)
    _, broken = play(workload, twin, broken=True, seed=seed, **options)
    caught = broken.valid is False and any(anomaly.type.startswith(types) for anomaly in broken.anomalies)
    return right.valid is True, caught, right.reason, broken


@pytest.mark.parametrize("name", TWINS)
def test_a_workload_tells_the_right_twin_from_the_broken_one(name):
    assert told(name, 1)[:2] == (True, True), told(name, 1)


@pytest.mark.parametrize("name", TWINS)
def test_whatever_the_seed(name):
    wrong = {seed: answer for seed in range(2, 11) if (answer := told(name, seed))[:2] != (True, True)}
    assert not wrong


@pytest.mark.parametrize("name", ["bank", "monotonic", "queue", "total-queue", "ack-queue", "log", "watch", "replicas"])
def test_a_node_that_was_never_asked_at_the_end_leaves_it_open(name):
    workload, options, twin, _ = TWINS[name]
    _, verdict = play(workload, twin, broken=False, seed=1, gone=["n2"], **options)
    assert verdict.valid == "unknown" and "succeeded on n2" in verdict.reason


@pytest.mark.parametrize("name", TWINS)
def test_no_beginning_of_a_right_history_is_invalid(name):
    """So a run may be judged while it goes on."""
    workload, options, twin, _ = TWINS[name]
    for seed in (1, 2):
        verdicts = list(beginnings(workload, twin, seed=seed, **options))
        assert len(verdicts) > 5 and not [verdict for verdict in verdicts if verdict.valid is False]


def test_what_a_run_has_not_read_yet_may_be_late():
    """A replica that lags breaks no causal consistency; only final reads can tell that something is lost."""
    workload, options, twin, _ = TWINS["set"]
    verdicts = list(beginnings(workload, twin, seed=1, broken=True, consistency="causal", **options))
    assert not [verdict for verdict in verdicts if verdict.valid is False]
    assert any("stale-read" in verdict.reason for verdict in verdicts)
