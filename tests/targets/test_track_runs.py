"""End to end on real servers: one known finding of each system is reproduced, and its control finds no anomaly."""

import pytest

from splitbrain.harness.experiments.track import stored
from splitbrain.harness.judge.findings import findings_of
from splitbrain.targets import FINDINGS
from testkit.harness.docker_clusters import why_not
from tests.ci.retries import WrongVerdict
from tests.harness.runs import splitbrain

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

CHEAP = {  # finding -> its cluster: local where that needs no more than CI installs
    "etcd/stale-reads": "docker",
    "mariadb/lost-updates": "local",
    "nats/power-cut": "docker",
    "postgres/read-committed": "local",
    "quorum_store/retry-after-a-lost-answer": "local",
    "rabbitmq/mirrored-autoheal": "docker",
    "redis/abandoned-primary": "local",
    "zookeeper/stale-reads": "docker",
}
IN_DOCKER = [pytest.mark.docker, pytest.mark.skipif(bool(why_not()), reason=why_not() or "Docker")]


def test_no_system_is_left_out():
    assert {finding.system for finding in findings_of(FINDINGS, list(CHEAP))} == {finding.system for finding in findings_of(FINDINGS)}


@pytest.mark.slow
@pytest.mark.timeout(1200)  # RabbitMQ starts slowly on a busy machine
@pytest.mark.parametrize("finding", [pytest.param(name, marks=IN_DOCKER if on == "docker" else ()) for name, on in CHEAP.items()])
def test_what_is_known_of_a_system_is_found_again(finding, tmp_path):
    for runs in (1, 2):  # once more if chance or a busy machine hid it, or left the control without a verdict
        done = splitbrain("track", finding, "--cluster", CHEAP[finding], "--repeat", runs, "--jobs", 2, "--store", tmp_path, timeout=590)
        if done.returncode == 0:
            break
    rows = stored(tmp_path / "track.jsonl", findings_of(FINDINGS, [finding]))
    if any(row.side == "safe" and row.valid is False for row in rows):
        raise WrongVerdict(f"the control gave a false alarm:\n{done.stdout}")
    assert {row.side for row in rows if row.right} == {"risky", "safe"}, done.stdout + done.stderr
