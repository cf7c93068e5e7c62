"""Databases on the lab get the right verdict with no code and no named target. Their namespace is restored, and no Secret is revealed."""

import base64
import json

import pytest

from testkit.kubernetes.images import AGENT
from testkit.kubernetes.lab import CONTEXT
from testkit.kubernetes.machines import wait_until
from tests.harness.long_runs import LONG_RUNS, count_exercised, run_to_verdict

pytestmark = [*LONG_RUNS, pytest.mark.kubernetes]


@pytest.fixture
def namespace(kubernetes_lab, system):
    name = kubernetes_lab.deploy(system)
    yield name
    kubernetes_lab.kubectl("delete", "namespace", name)


def read_passwords(lab, namespace):
    secrets = json.loads(lab.kubectl("-n", namespace, "get", "secrets", "-o", "json"))["items"]
    return [base64.b64decode(text).decode() for secret in secrets for key, text in secret["data"].items() if "password" in key.lower()]


@pytest.mark.parametrize(
    ("system", "options", "anomaly"),
    [
        pytest.param("etcd", "-o reads=serializable --nemesis partition --time-limit 20", "nonlinearizable", id="etcd-stale"),
        pytest.param("etcd", "--nemesis partition --time-limit 20", None, id="etcd"),
        pytest.param("redis", "--nemesis default,kill --time-limit 25", "lost-write", id="redis"),
        pytest.param("postgres", "--time-limit 25", None, id="postgres"),
    ],
)
def test_the_verdict_is_right(kubernetes_lab, namespace, options, anomaly, tmp_path):
    before = kubernetes_lab.describe_namespace(namespace)
    line = f"--context {CONTEXT} --namespace {namespace} --agent-image {AGENT} {options} --seed 1"
    results = run_to_verdict(line, tmp_path, secrets=read_passwords(kubernetes_lab, namespace))
    if anomaly:
        assert anomaly in results["broken"]
    else:
        assert results["valid"] is True, results["reason"]
    exercised = count_exercised(results)
    assert exercised and all(exercised.values()), exercised
    wait_until(lambda: kubernetes_lab.describe_namespace(namespace) == before, "the namespace to be as before", 30)
