"""Each workload passes on a correct in-memory system and catches its broken twin, for any seed."""

import pytest

from testkit.twins.play import check_prefixes, play
from testkit.twins.table import TWINS


def check_twins(name, seed):
    """Return whether the correct twin passes, whether the broken one is caught, the former's reason and the latter's verdict."""
    workload, options, twin, types = TWINS[name]
    _, right = play(workload, twin, broken=False, seed=seed, **options)
    _, broken = play(workload, twin, broken=True, seed=seed, **options)
    caught = broken.valid is False and any(anomaly.type.startswith(types) for anomaly in broken.anomalies)
    return right.valid is True, caught, right.reason, broken


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("name", TWINS)
def test_correct_twin_passes_and_broken_twin_is_caught(name):
    assert check_twins(name, 1)[:2] == (True, True), check_twins(name, 1)


@pytest.mark.slow
@pytest.mark.parametrize("name", TWINS)
def test_twins_are_distinguished_for_other_seeds(name):
    wrong = {seed: answer for seed in range(2, 11) if (answer := check_twins(name, seed))[:2] != (True, True)}
    assert not wrong


@pytest.mark.parametrize("name", ["bank", "monotonic", "queue", "total-queue", "ack-queue", "log", "watch", "replicas"])
def test_node_without_a_final_read_gives_unknown(name):
    workload, options, twin, _ = TWINS[name]
    _, verdict = play(workload, twin, broken=False, seed=1, gone=["n2"], **options)
    assert verdict.valid == "unknown" and "succeeded on n2" in verdict.reason


@pytest.mark.slow
@pytest.mark.parametrize("name", TWINS)
def test_no_prefix_of_a_correct_history_is_invalid(name):
    """This is what allows a run to be checked while it is in progress."""
    workload, options, twin, _ = TWINS[name]
    for seed in (1, 2):
        verdicts = list(check_prefixes(workload, twin, seed=seed, **options))
        assert len(verdicts) > 5 and not [verdict for verdict in verdicts if verdict.valid is False]


def test_missing_elements_in_a_prefix_are_not_reported_as_lost():
    """A replica that lags breaks no causal consistency; only final reads can tell that something is lost."""
    workload, options, twin, _ = TWINS["set"]
    verdicts = []
    for seed in range(1, 9):  # few prefixes end with a read that has caught up
        verdicts += check_prefixes(workload, twin, seed=seed, broken=True, consistency="causal", **options)
    assert not [verdict for verdict in verdicts if verdict.valid is False]
    assert any("stale-read" in verdict.reason for verdict in verdicts)
