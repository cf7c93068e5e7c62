"""Tests faults in pods on the lab. `testkit/kubernetes/outside.py` measures them from the nodes."""

import asyncio
import time

import pytest

from splitbrain.harness.core.errors import SetupError, Unsupported
from testkit.kubernetes import fault_cases as cases
from testkit.kubernetes.healing import check_healing, list_agent_pods, wait_for
from testkit.kubernetes.images import PYTHON

pytestmark = [pytest.mark.kubernetes, pytest.mark.timing]

FRAGILE = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsUser: 999, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      volumes: [{name: data, emptyDir: {}}]
      containers:
        - name: web
          image: pause:lab
          command: [sh, -c, "echo hello > /data/index.html; exec httpd -f -p 8080 -h /data"]
          livenessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 2}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: data, mountPath: /data}]
"""


@pytest.fixture(scope="module")
def etcd(running_lab):
    cases.deploy(running_lab, "fault-tests")
    yield "fault-tests"
    running_lab.kubectl("delete", "namespace", "fault-tests", "--wait=false")


def measure(lab, namespace, *faults, **options):
    async def run():
        async with cases.attach(lab, namespace, **options) as bench:
            return {fault: await getattr(cases, f"measure_{fault}")(bench) for fault in faults}

    lab.deploy("etcd", namespace)  # waits until it is ready
    figures = asyncio.run(run())
    assert all(each["passed"] for each in figures.values()), figures
    return figures


@pytest.mark.smoke
def test_partition_holds_through_masqueraded_services_and_kill_keeps_the_pod(kubernetes_lab, etcd):
    with kubernetes_lab.masquerading():
        assert measure(kubernetes_lab, etcd, "partition", "kill")["partition"]["masqueraded"]


@pytest.mark.long
def test_other_faults_are_seen_from_outside(kubernetes_lab, etcd):
    measure(kubernetes_lab, etcd, "one_way_partition", "delay", "loss", "reset", "dns", "pause", "slow_cpu", "clock", "stop", "delete")


@pytest.mark.long
def test_memory_limit_and_rolling_restart_are_seen_from_outside(kubernetes_lab, etcd):
    measure(kubernetes_lab, etcd, "memory", "rolling")


@pytest.mark.long
def test_link_faults_work_without_nft(kubernetes_lab, etcd):
    measure(kubernetes_lab, etcd, "partition", "delay", "reset", image=PYTHON)


@pytest.mark.long
def test_partition_that_leaks_without_nft_is_not_verified(kubernetes_lab, etcd):
    with kubernetes_lab.masquerading():
        measure(kubernetes_lab, etcd, "leak", image=PYTHON)


@pytest.mark.long
@pytest.mark.parametrize("accident", ["harness-killed", "agent-pod-deleted", "api-silent", "agents-killed"])
def test_faults_end_and_the_namespace_is_as_before(kubernetes_lab, etcd, accident):
    figures = check_healing(kubernetes_lab, etcd, accident, 5)
    assert figures["passed"], str(figures)  # pytest would shorten a dict


async def fetch_page(cluster):
    reader, writer = await asyncio.open_connection(*cluster.endpoint(cluster.nodes[0], 8080))
    try:
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        return await reader.read()
    except ConnectionError:
        return b""
    finally:
        writer.close()


def test_kubernetes_reactions_are_recorded_and_not_blamed_on_the_service(kubernetes_lab, tmp_path):
    (tmp_path / "fragile.yaml").write_text(FRAGILE)
    namespace = kubernetes_lab.deploy(str(tmp_path / "fragile.yaml"))

    async def run():
        async with cases.attach(kubernetes_lab, namespace) as bench:
            heal = await bench.inject("pause", ["n1"])
            await asyncio.to_thread(wait_for, lambda: bench.list_events("exit-by-others"), "the kubelet to end the paused container")
            healed = await heal()
            assert not healed["exercised"] and "Kubernetes ended the container" in healed["why"]
            assert not bench.list_events("data-discarded")  # an emptyDir outlives its container
            await bench.cluster.start(["n1"])
            await bench.inject("delete", ["n1"], grace="1s")
            (discarded,) = bench.list_events("data-discarded")
            assert "/data" in discarded["says"]
            deadline = time.monotonic() + 60
            while b"hello" not in await fetch_page(bench.cluster):  # the relay follows the node to its new pod
                assert time.monotonic() < deadline
                await asyncio.sleep(0.2)
            assert {"Unhealthy", "Killing", "Restarted", "Terminating", "Replaced"} <= {
                each["reason"] for each in bench.list_events("kubernetes")
            }
            assert not bench.list_events("unexpected-exit")
            with pytest.raises(Unsupported, match="persistent volume"):
                await bench.plane.disk("damage", ["n1"], damage={})

    async def attach_without_image():
        async with cases.attach(kubernetes_lab, namespace, "Not An Image"):
            pass

    try:
        asyncio.run(run())
        with pytest.raises(SetupError, match=r"(?s)cannot pull the agent's image.*--agent-image"):
            asyncio.run(attach_without_image())
        wait_for(lambda: not list_agent_pods(kubernetes_lab, namespace), "the agent pods to end")
    finally:
        kubernetes_lab.kubectl("delete", "namespace", namespace, "--wait=false")
