"""--rate is reached, or the verdict says what was reached and why."""

import re

import pytest

from splitbrain.harness.check.explanations.load_rate import describe_missed_rate
from splitbrain.harness.core.records.load_rate import LoadRate
from testkit.simulation.running import run
from testkit.simulation.stores import Store

ONE_ROW = ("--nemesis", "assess,primary-stop")
NO_FAULTS = ("--nemesis", "none", "--healthy", "0", "--time-limit", "1", "--workload", "set")


def test_a_rate_that_is_reached_is_only_recorded(tmp_path):
    results = run(tmp_path, Store(), *ONE_ROW).results
    assert results.rate.wanted == 40 and results.rate.reached == pytest.approx(40, rel=0.25)
    assert not any("--rate" in warning for warning in results.warnings)


@pytest.mark.costly
def test_a_missed_rate_is_named_with_the_clients_that_reach_it(tmp_path):
    missed = run(tmp_path / "few", Store(), *NO_FAULTS, "--rate", "1000", "--concurrency", "1")
    rate = missed.results.rate
    assert rate.is_missed and rate.reached == pytest.approx(1 / rate.latency_s, rel=0.1)
    (clients,) = re.findall(r"--rate 1000 was not reached.* --concurrency (\d+)", " ".join(missed.printed.split()))
    rate = run(tmp_path / "enough", Store(), *NO_FAULTS, "--rate", "1000", "--concurrency", clients).results.rate
    assert not rate.is_missed and rate.reached == pytest.approx(1000, rel=0.1)


@pytest.mark.costly
def test_an_assessment_names_it_once(tmp_path):
    results = run(tmp_path, Store(), "--nemesis", "assess,primary-stop,replica-restart", "--rate", "1000", "--concurrency", "1").results
    assert [warning for warning in results.warnings if "--rate" in warning] == [describe_missed_rate(results.rate)]


def test_idle_clients_are_not_blamed():
    assert "--concurrency" not in describe_missed_rate(LoadRate(50_000, 4000, 64, 0.001, True))
