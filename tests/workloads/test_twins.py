"""Each workload passes on a correct in-memory system and catches its broken twin, for any seed."""

import pytest

from testkit.twins.play import beginnings, play
from testkit.twins.table import TWINS


def told(name, seed):
    """Return whether the correct twin passes, whether the broken one is caught, the former's reason and the latter's verdict."""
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
    """This is what allows a run to be checked while it is in progress."""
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
