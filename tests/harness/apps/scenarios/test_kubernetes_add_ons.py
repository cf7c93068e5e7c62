"""Pods as operators, charts and meshes make them, and kubectl with a user's preferences. No cluster is needed."""

import asyncio
import json
import os
from pathlib import Path

import pytest

from splitbrain.harness.apps.scenarios.pods import PodApplication, explain_blocked_backend
from splitbrain.harness.check.explanations.run_facts import add_run_facts
from splitbrain.harness.clusters.kubernetes.add_ons import explain_untested_failover, find_mesh
from splitbrain.harness.clusters.kubernetes.faults import agent_pod
from splitbrain.harness.clusters.kubernetes.faults.members import Member, find_successor
from splitbrain.harness.clusters.kubernetes.faults.restarts import explain_data_loss, has_pod_bound_files
from splitbrain.harness.clusters.kubernetes.kuberc import choose_kuberc
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.events.collection import Events
from splitbrain.harness.core.events.run import Untested
from splitbrain.harness.store.results import Results
from testkit.kubernetes.mock_kubectl import build_pod
from tests.harness.mock_pods import ATTACH, CLAIM, EMPTY, KUBECTL, make_pod, mock

__all__ = ["mock"]

LAYOUTS = {  # the claim's path, and those of the emptyDirs
    "RabbitMQ's operator": ("/var/lib/rabbitmq/mnesia/", "/var/lib/rabbitmq/ /operator"),
    "MongoDB's operator": ("/data", "/var/lib/mongodb-mms-automation/authentication /hooks /healthstatus /opt/scripts /tmp"),
    "CloudNativePG": ("/var/lib/postgresql/data", "/run /controller /dev/shm"),
    "Bitnami's Redis": ("/data", "/opt/bitnami/redis/etc /tmp"),
    "Bitnami's PostgreSQL": ("/bitnami/postgresql", "/opt/bitnami/postgresql/conf /opt/bitnami/postgresql/tmp /dev/shm"),
    "Bitnami's RabbitMQ": ("/opt/bitnami/rabbitmq/.rabbitmq/mnesia", "/opt/bitnami/rabbitmq/.rabbitmq/ /opt/bitnami/rabbitmq/etc/rabbitmq"),
    "OpenSearch": ("/usr/share/opensearch/data", "/usr/share/opensearch/config /usr/share/opensearch/plugins /usr/share/opensearch/logs"),
}


@pytest.mark.parametrize("name", LAYOUTS)
def test_auxiliary_volumes_neither_withdraw_findings_nor_keep_a_pod_from_being_replaced(name):
    data, others = LAYOUTS[name][0], dict.fromkeys(LAYOUTS[name][1].split(), EMPTY)
    pod = make_pod(mounts={data: CLAIM, **others})
    assert not explain_data_loss(pod, "db", deleted=True) and not has_pod_bound_files(pod)
    without_claim = make_pod(mounts={data: EMPTY, **others})
    assert data.rstrip("/") in explain_data_loss(without_claim, "db", deleted=True) and has_pod_bound_files(without_claim)


@pytest.mark.parametrize("path", ["/wal", "/datalog", "/pg_wal", "/data/db/journal", "/var/lib/mysql", "/etc/db/data"])
def test_a_log_or_data_in_an_empty_dir_is_lost_although_there_is_a_claim(path):
    assert path in explain_data_loss(make_pod(mounts={"/data": CLAIM, "/var/lib/mysql/backup": CLAIM, path: EMPTY}), "db", deleted=True)


@pytest.mark.parametrize(
    ("data", "log"), [("/var/lib/mysql", "binlog"), ("/var/lib/postgresql/data", "pg_wal"), ("/data/db", "journal"), ("/data", "raft")]
)
def test_an_empty_dir_around_a_claim_for_only_the_log_holds_data(data, log):
    pod = make_pod(mounts={data: EMPTY, f"{data}/{log}": CLAIM})
    assert data in explain_data_loss(pod, "db", deleted=True) and has_pod_bound_files(pod)


def test_a_claim_holds_the_data_whatever_its_path_is():
    assert not explain_data_loss(make_pod(mounts={"/config": CLAIM}), "db", deleted=True)


def test_an_empty_dir_at_config_may_hold_the_data_unless_there_is_a_claim():
    assert has_pod_bound_files(make_pod(mounts={"/config": EMPTY}))
    assert not has_pod_bound_files(make_pod(mounts={"/config": EMPTY, "/data": CLAIM}))


def test_the_volumes_of_a_meshs_sidecar_do_not_keep_a_pod_from_being_replaced():
    pod = make_pod(mounts={"/var/lib/istio/data": EMPTY})
    assert has_pod_bound_files(pod)
    pod.spec["containers"][0]["name"] = "istio-proxy"
    assert not has_pod_bound_files(pod)


def test_an_empty_dir_for_configuration_does_not_save_the_data_of_a_restarted_container():
    assert explain_data_loss(make_pod(mounts={"/opt/bitnami/redis/etc": EMPTY}), "db", deleted=False) == "its container's own file system"


@pytest.mark.parametrize(("path", "image"), [("/opt/bitnami/redis-sentinel/etc", "x"), ("/conf", "redis:7")])
def test_a_configuration_that_redis_rewrites_is_kept(path, image):
    assert has_pod_bound_files(make_pod(mounts={"/data": CLAIM, path: EMPTY}, image=image))


@pytest.mark.parametrize("has_claims", [True, False])
def test_two_deleted_pods_of_an_operator_do_not_swap_their_nodes(has_claims):
    def make(name, uid):
        return make_pod(name, uid, ("Cluster", "pg"), {"/data": {"persistentVolumeClaim": {"claimName": name}} if has_claims else EMPTY})

    first, names = Member("n1", "db", make("pg-1", "u1"), None), () if has_claims else ("pg-1", "pg-2")
    assert find_successor(first, {"u4": make("pg-2", "u4")}, {"u1", "u2"}, names) is None
    assert find_successor(first, {"u4": make("pg-2", "u4"), "u3": make("pg-1", "u3")}, {"u1", "u2"}, names).uid == "u3"


@pytest.mark.parametrize(
    ("pod", "says"),
    [
        (make_pod(owner=("Cluster", "pg"), labels={"cnpg.io/cluster": "pg"}), "so CloudNativePG does not fail over"),
        (make_pod(labels={"spilo-role": "master"}), "so Patroni does not fail over"),
        (make_pod(env=[{"name": "PATRONI_KUBERNETES_LABELS"}]), "so Patroni does not fail over"),
        (make_pod(owner=("Store", "db")), "so the operator of their Store may not react"),
    ],
)
def test_a_failover_that_no_partition_causes_is_named(pod, says):
    assert says in explain_untested_failover([make_pod(), pod]) and not explain_untested_failover([make_pod()])


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(
    ("spec", "annotations", "mesh"),
    [
        ({"containers": [{"name": "main"}, {"name": "istio-proxy"}]}, {}, "Istio"),
        ({"initContainers": [{"name": "linkerd-proxy", "restartPolicy": "Always"}]}, {}, "Linkerd"),
        ({}, {"ambient.istio.io/redirection": "enabled"}, "Istio's ambient mode"),
    ],
)
def test_scenarios_refuse_a_pod_in_a_mesh_before_creating_anything(mock, spec, annotations, mesh):
    pod = build_pod("web-0", **spec)
    pod["spec"]["containers"] = [{"image": "web", **each} for each in pod["spec"]["containers"]]
    pod["metadata"]["annotations"] = annotations
    mock.state["pods"] = [pod]
    mock.save()

    async def open_application():
        application = PodApplication(ATTACH, "abc123", print)
        try:
            await application.open([])
        finally:
            await application.close()

    with pytest.raises(SetupError, match=f"the connections of web-0 are redirected by {mesh},"):
        asyncio.run(open_application())
    assert not any(call["changes"] for call in mock.calls)


def test_a_gateway_is_not_a_sidecar():
    assert not find_mesh(Pod(build_pod("gateway-0", {"name": "istio-proxy"})))


def test_a_container_named_envoy_sidecar_is_consuls_only_if_consul_injected_it():
    pod = build_pod("web-0", containers=[{"name": "main"}, {"name": "envoy-sidecar"}])
    assert not find_mesh(Pod(pod))
    pod["metadata"]["annotations"] = {"consul.hashicorp.com/connect-inject-status": "injected"}
    assert find_mesh(Pod(pod)) == "Consul"


def test_a_blocked_address_that_may_be_behind_an_allowed_service_is_explained():
    allow = ["*.monitoring.svc.cluster.local"]
    assert "socketLB.hostNamespaceOnly=true" in explain_blocked_backend([("web", "10.0.3.7", 9090)], allow)
    assert not explain_blocked_backend([("web", "mail.example", 25)], allow) and not explain_blocked_backend([("web", "10.0.3.7", 1)], [])


@pytest.mark.parametrize(
    ("reason", "message", "says"),
    [
        ("ImageInspectError", "short name mode is enforcing", "cannot pull the agent's image"),
        ("SignatureValidationFailed", "", "cannot pull the agent's image"),
        ("PreCreateHookError", "no CPUs", r"\(PreCreateHookError: no CPUs\).*\nhint: see why"),
        ("CreateContainerError", "no SELinux type spc_t", "hint: see why"),
        ("CreateContainerError", "executable file `python3` not found", "needs python3"),
    ],
)
def test_an_agent_pod_that_cannot_start_is_reported_at_once_with_its_cause(monkeypatch, reason, message, says):
    def build(**waiting):
        status = {"phase": "Pending", "containerStatuses": [{"name": "agent", "state": {"waiting": waiting}}]}
        return Pod({"metadata": {"name": "agent"}, "spec": {"containers": [{"name": "agent"}]}, "status": status})

    agent = agent_pod.AgentPod(KUBECTL, "abc123", "node1", "splitbrain", "")
    monkeypatch.setattr(agent_pod, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(agent, "_read", [build(reason=reason, message=message), build(reason="ContainerCreating")].pop)
    with pytest.raises(SetupError, match=says):
        agent._wait_until_running()


@pytest.mark.parametrize("reason", ["Error", "OOMKilled"])
def test_an_agent_pod_that_was_killed_once_is_waited_for(monkeypatch, reason):
    def build(**state):
        status = {"phase": "Running", "podIPs": [{"ip": "10.0.0.9"}], "containerStatuses": [{"name": "agent", "state": state}]}
        return Pod({"metadata": {"name": "agent"}, "spec": {"containers": [{"name": "agent"}]}, "status": status})

    agent = agent_pod.AgentPod(KUBECTL, "abc123", "node1", "splitbrain", "")
    monkeypatch.setattr(agent_pod, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(agent, "_read", [build(running={"startedAt": "now"}), build(terminated={"reason": reason})].pop)
    agent._wait_until_running()
    assert agent.address == "10.0.0.9"


def test_the_default_image_names_its_registry():
    assert "." in agent_pod.build_manifest("abc123", "node1", "")["spec"]["containers"][0]["image"].partition("/")[0]


HEAD = "apiVersion: kubectl.config.k8s.io/v1beta1\nkind: Preference\n"
DEFAULTS = 'defaults:\n- command: delete\n\n  # careful\n  options:\n    - name: interactive\n      default: "true"\n'
POLICY = "credentialPluginPolicy: Allowlist\ncredentialPluginAllowlist:\n- name: login\n"


@pytest.fixture
def kuberc(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("SPLITBRAIN_CACHE", str(tmp_path / "cache"))
    monkeypatch.delenv("KUBERC", raising=False)
    (tmp_path / ".kube").mkdir()
    return tmp_path / ".kube" / "kuberc"


@pytest.mark.parametrize("text", [HEAD + DEFAULTS, HEAD + DEFAULTS + POLICY])
def test_a_deletion_is_sent_whatever_the_users_defaults_are(mock, kuberc, text):
    kuberc.write_text(text)
    mock.state["objects"]["configmap/lock"] = {}
    mock.save()
    KUBECTL.run("delete", "configmap", "lock")
    assert not mock.load()["objects"] and "KUBERC" not in os.environ


def test_the_policy_for_credential_plugins_is_kept(kuberc):
    kuberc.write_text(HEAD + DEFAULTS + POLICY + "aliases:\n  - name: g\n    command: get")
    assert Path(choose_kuberc()).read_text() == HEAD + POLICY
    kuberc.write_text(json.dumps({"credentialPluginPolicy": "DenyAll", "defaults": []}, indent=1))
    assert json.loads(Path(choose_kuberc()).read_text()) == {"credentialPluginPolicy": "DenyAll"}
    kuberc.write_text("{credentialPluginPolicy: DenyAll, defaults: []}")
    with pytest.raises(SetupError, match="cannot be separated from its policy"):
        choose_kuberc()


def test_kubectl_gets_the_policy_of_the_file_that_kuberc_names(mock, kuberc, monkeypatch):
    (other := kuberc.with_name("other")).write_text(HEAD + DEFAULTS + POLICY)
    monkeypatch.setenv("KUBERC", str(other))
    program, option, *_ = KUBECTL.argv("get", "pods")
    assert program == "kubectl" and Path(option.removeprefix("--kuberc=")).read_text().strip() == (HEAD + POLICY).strip()


def test_an_untested_failover_is_in_the_verdict(tmp_path):
    add_run_facts(results := Results(schema=1, path="run", valid=True), Events([Untested(says="no failover")]), tmp_path)
    assert results.warnings == ["no failover"]
