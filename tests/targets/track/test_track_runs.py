"""End to end on real servers: one known finding of each system is reproduced, and its control finds no anomaly."""

import pytest

from splitbrain.harness.check.known.findings import read_findings
from splitbrain.harness.experiments.track import read_track_results
from splitbrain.targets import FINDINGS
from testkit.harness.docker_clusters import docker_unavailable_reason
from tests.ci.retries import WrongVerdict
from tests.harness.runs import splitbrain

pytestmark = [pytest.mark.cluster, pytest.mark.timing]

CHEAP_FINDINGS = {  # finding -> its cluster: local where that needs no more than CI installs
    "consul/stale-reads": "local",
    "etcd/stale-reads": "docker",
    "mariadb/lost-updates": "local",
    "mongodb/rollback": "local",
    "mysql/lost-updates": "local",
    "nats/power-cut": "docker",
    "opensearch/near-real-time": "local",
    "postgres/read-committed": "local",
    "quorum_store/retry-after-a-lost-answer": "local",
    "rabbitmq/mirrored-autoheal": "docker",
    "redis/abandoned-primary": "local",
    "s3/8800": "local",
    "zookeeper/stale-reads": "docker",
}
IN_DOCKER = [pytest.mark.docker, pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker")]


def test_every_system_has_a_tested_finding():
    assert {finding.system for finding in read_findings(FINDINGS, list(CHEAP_FINDINGS))} == {
        finding.system for finding in read_findings(FINDINGS)
    }


@pytest.mark.slow
@pytest.mark.timeout(1200)  # RabbitMQ starts slowly on a busy machine
@pytest.mark.parametrize("finding", [pytest.param(name, marks=IN_DOCKER if on == "docker" else ()) for name, on in CHEAP_FINDINGS.items()])
def test_known_finding_is_reproduced(finding, tmp_path):
    for runs in (1, 2):  # once more if chance or a busy machine hid it, or left the control without a verdict
        done = splitbrain(
            "track", finding, "--cluster", CHEAP_FINDINGS[finding], "--repeat", runs, "--jobs", 2, "--store", tmp_path, timeout=590
        )
        if done.returncode == 0:
            break
    rows = read_track_results(tmp_path / "track.jsonl", read_findings(FINDINGS, [finding]))
    if any(row.side == "safe" and row.valid is False for row in rows):
        raise WrongVerdict(f"the control gave a false alarm:\n{done.stdout}")
    assert {row.side for row in rows if row.right} == {"risky", "safe"}, done.stdout + done.stderr
