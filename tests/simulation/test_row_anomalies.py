"""What a row says about two primaries, stale reads and differing replicas is true, and fails it only where it should."""

import pytest

import splitbrain as sb
from splitbrain.harness.run.recovery.row_end import STEP_DOWN_S
from testkit.simulation import replication
from testkit.simulation.running import assess
from testkit.simulation.stores import Store

STUBBORN = Store(steps_down=False)  # its isolated primary keeps the role, but can acknowledge nothing


def play_row(folder, store, failure, *words):
    assessment = assess(folder, store, "--nemesis", f"assess,{failure}", *words)
    return assessment, assessment.get_part(failure)


@pytest.mark.parametrize("shards", [1, 2])
def test_primaries_that_remain_fail_the_row(tmp_path, monkeypatch, shards):
    monkeypatch.setattr(replication, "NEWS_LAG_S", 1000.0)
    assessment, part = play_row(tmp_path, Store(steps_down=False, shards=shards), "primary-isolation")
    (anomaly,) = [anomaly for anomaly in part.results.anomalies if anomaly.type == "two-primaries"]
    lasting = [claim for claim in part.truth.claims if claim.to_s is None]
    rivals = [claim.node for claim in lasting if sum(other.shard == claim.shard for other in lasting) > 1]
    assert anomaly.witness["nodes"] == sorted(rivals)
    assert anomaly.witness["waited_s"] >= STEP_DOWN_S
    assert "two-primaries" in [finding.type for finding in assessment.rows["primary-isolation"].findings]
    assert "two-primaries" in sb.check(part.folder).results.broken


def test_a_primary_that_steps_down_late_is_only_a_figure(tmp_path, monkeypatch):
    monkeypatch.setattr(replication, "NEWS_LAG_S", STEP_DOWN_S - 5)
    _, part = play_row(tmp_path, STUBBORN, "primary-isolation", "--final-wait", "1")
    (period,) = part.results.several_primaries
    assert period.to_s - period.from_s > STEP_DOWN_S - 5
    assert "two-primaries" not in part.results.counts
