"""A risky run on the Docker cluster. CI always runs it; its demo does the same on the local cluster."""

import json

import pytest

from testkit.harness.docker_clusters import docker_unavailable_reason
from tests.harness.runs import SHORT_RUN_ARGS, splitbrain

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.docker,
    pytest.mark.timing,
    pytest.mark.smoke,
    pytest.mark.skipif(bool(docker_unavailable_reason()), reason=docker_unavailable_reason() or "Docker"),
]


def test_a_partition_breaks_a_store_without_quorums(tmp_path):
    options = ["-o", "mode=lww", "-o", "r=1", "-o", "w=1"]
    faults = ["--nemesis", "partition", "--interval", 2]
    done = splitbrain(
        "run", "quorum_store", *options, "--cluster", "docker", *faults, *SHORT_RUN_ARGS, "--store", tmp_path, "--json", timeout=400
    )
    results = json.loads(done.stdout)
    assert results["valid"] is False, results["reason"]
    assert results["coverage"]["faults"]["partition"]["exercised"] >= 1
