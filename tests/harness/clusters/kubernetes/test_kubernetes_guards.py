"""The guards for Kubernetes and its bad input, against a mock kubectl: one sentence with a hint, exit 254, and nothing is created."""

import base64
import subprocess
import sys
import time

import pytest

from splitbrain.harness.cli.main import main
from splitbrain.harness.clusters.kubernetes import guards, selection
from splitbrain.harness.clusters.kubernetes.declared import expand_references
from splitbrain.harness.clusters.kubernetes.facts import inspect_pods
from splitbrain.harness.clusters.kubernetes.kubectl import KubectlError
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.clusters.kubernetes.project import is_reachable_on_loopback
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.cluster import Attach
from splitbrain.harness.store.plan import Plan, write_plan
from testkit.kubernetes.mock_kubectl import build_pod
from tests.harness.mock_pods import ATTACH, KUBECTL, mock

__all__ = ["mock"]  # a fixture

SHOP = "--context mock --namespace shop"
EXPIRED = "error: You must be logged in to the server (Unauthorized)"


@pytest.fixture
def refuse(mock, capsys):
    """Return a function that runs a command, checks that it is refused without any change, and returns the message."""

    def run(line):
        mock.save()
        assert main(line.split()) == 254
        message = capsys.readouterr().err
        assert [text.partition(": ")[0] for text in message.splitlines()[-2:]] == ["error", "hint"]
        assert "docker" not in message
        assert not any(call["changes"] for call in mock.calls)
        assert not (mock.folder / "store").exists()
        return message

    return run


def admit(run_id="abc123"):
    return guards.admit(KUBECTL, ATTACH, run_id, [Pod(build_pod("etcd-0"))])


@pytest.mark.parametrize("command", ["run", "look", "fault partition", "diff etcd", "heal", "doctor"])
def test_the_current_context_and_namespace_are_never_used(mock, refuse, command):
    assert "--namespace requires --context" in refuse(f"{command} --namespace shop")
    assert "--context requires --namespace" in refuse(f"{command} --context mock")
    assert not mock.calls


@pytest.mark.parametrize(
    ("line", "says"),
    [
        ("run --context prod --namespace shop", "no context 'prod'. Nothing was touched.\nhint: available: mock, other"),
        ("look --context mock --namespace shoe", "has no namespace shoe"),
        ("look --context mock --namespace ../shop", "is not a namespace's name"),
        (f"look {SHOP} --service web", "has no workload or pod web. Nothing was touched.\nhint: available: etcd"),
        (f"run {SHOP} --compose shop", "--namespace and --compose cannot be combined"),
        (f"run {SHOP} --ssh-hosts h1.invalid", "--namespace and --ssh-hosts cannot be combined"),
        (f"run {SHOP} --agent-namespace shop", "cannot run in the tested namespace"),
        ("run etcd --agent-image python", "--agent-image applies only to running pods"),
        ("run etcd --cluster kubernetes", "--cluster kubernetes applies only to running pods"),
        ("doctor --rbac", "no namespace is given"),
    ],
)
def test_wrong_options(refuse, line, says):
    assert says in refuse(line)


def test_no_kubectl(mock, refuse, monkeypatch):
    monkeypatch.setenv("PATH", str(mock.folder / "empty"))
    assert "kubectl is not on PATH" in refuse(f"run {SHOP}")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("stderr", "says"),
    [
        (f"E1226 21:00:00.0 1 memcache.go:265] noise\n{EXPIRED}", "has expired or is not accepted (You must be logged in"),
        ("Unable to connect to the server: getting credentials: exec: executable aws failed with exit code 255", "has expired"),
        ("The connection to the server mock.invalid:6443 was refused - did you specify the right host or port?", "does not answer"),
        ('Error from server (Forbidden): namespaces "shop" is forbidden: User "kim" cannot get resource "namespaces"', "--rbac` prints"),
    ],
)
def test_a_cluster_that_refuses(mock, refuse, stderr, says):
    mock.state["failures"] = {"get": stderr}
    assert says in refuse(f"run {SHOP}")


@pytest.mark.smoke
@pytest.mark.slow
@pytest.mark.parametrize("labels", [{}, {"splitbrain/allow": "false"}])
@pytest.mark.parametrize("command", ["run etcd --yes --allow-code --nemesis kill", "fault partition"])
def test_a_namespace_without_the_label(mock, refuse, command, labels):
    mock.state["namespaces"]["shop"]["labels"] = labels
    assert f"kubectl --context mock label {'--overwrite ' * bool(labels)}namespace shop splitbrain/allow=true`" in refuse(
        f"{command} {SHOP}"
    )


def test_missing_permissions_are_all_named(mock, refuse):
    mock.state["denied"] = ["create pods", "list events", "get secrets"]  # the last is optional
    assert "may not list events (in shop); create pods (in splitbrain). " in refuse(f"run {SHOP}")
    assert all("--context=mock" in call["words"] for call in mock.calls)


def test_pods_that_are_not_ready(mock, refuse):
    mock.state["pods"].append(pod := build_pod("web-0"))
    pod["status"] |= {"conditions": [], "containerStatuses": [{"name": "main", "state": {"waiting": {"reason": "CrashLoopBackOff"}}}]}
    message = refuse(f"run {SHOP}")
    assert "not ready: web-0 (CrashLoopBackOff)" in message and "describe pod web-0`" in message and "`--service etcd`" in message
    narrowed = selection.select_pods(KUBECTL, Attach(services=("etcd",)))
    assert [each[:2] for each in narrowed.left_out] == [("web-0", "excluded by --service")]


def test_pods_in_the_network_of_their_node(mock, refuse):
    mock.state["pods"].append(build_pod("exporter-x", hostNetwork=True))
    message = refuse(f"fault partition {SHOP}")
    assert "hostNetwork is set for exporter-x" in message and "`--service etcd`" in message


@pytest.mark.slow
def test_a_named_target_that_is_not_there(mock):
    done = subprocess.run([sys.executable, "-P", "-m", "splitbrain", "run", "redis", *SHOP.split()], capture_output=True, text=True)
    assert done.returncode == 254 and "redis was not detected in etcd-0, etcd-1, etcd-2" in done.stderr
    assert not any(call["changes"] for call in mock.calls)


def test_pod_security_in_the_agent_namespace(mock, refuse):
    mock.state["refusal"] = 'violates PodSecurity "baseline:latest": host namespaces (hostPID=true)'
    assert "namespace splitbrain pod-security.kubernetes.io/enforce=privileged`" in refuse(f"fault partition {SHOP}")


def test_a_new_agent_namespace_is_removed_if_it_refuses_the_pod(mock):
    del mock.state["namespaces"]["splitbrain"]
    mock.state["refusal"] = "a webhook denies hostPID"
    mock.save()
    with pytest.raises(SetupError, match="a webhook denies hostPID"):
        admit()
    assert list(mock.load()["namespaces"]) == ["shop"]


@pytest.mark.parametrize(
    ("stderr", "says"), [(EXPIRED, "has expired"), ("The connection to the server mock.invalid:6443 was refused", "does not answer")]
)
def test_a_lost_connection_is_not_taken_for_a_refusal_of_the_agent_pod(mock, stderr, says):
    mock.state["failures"] = {"--dry-run": stderr}
    mock.save()
    with pytest.raises(KubectlError, match=says):
        admit()


@pytest.mark.costly
@pytest.mark.parametrize(("field", "says"), [("api_server", "was made on before, but"), ("namespace_uid", "another namespace called shop")])
def test_a_stored_run_is_replayed_only_where_it_was_made(mock, refuse, field, says):
    origin = {"api_server": mock.state["server"], "namespace_uid": "uid-1", field: "before"}
    write_plan(Plan("etcd", "kubernetes", context="mock", namespace="shop", **origin), mock.folder / "old.toml")
    mock.state["denied"] = ["list events"]  # the guard after this one
    assert says in refuse("run old.toml")
    assert "may not list events" in refuse(f"run old.toml {SHOP}")


def test_a_foreign_run_chooses_neither_the_namespace_nor_the_image(mock, refuse):
    (folder := mock.folder / "theirs").mkdir()
    (folder / "events.jsonl").touch()
    write_plan(Plan("etcd", "kubernetes", context="mock", namespace="shop", agent_image="their/image"), folder / "plan.toml")
    assert "inject faults into the pods of the namespace shop in the context mock" in refuse("run theirs")
    message = refuse("run theirs --context other --namespace shop")
    assert "execute the image their/image as root" in message and "inject faults" not in message
    assert not mock.calls


@pytest.mark.costly
def test_two_runs_cannot_share_a_namespace(mock):
    first = admit("aaa111")
    with pytest.raises(SetupError, match="in use by run aaa111"):
        admit("bbb222")
    first.release()
    assert mock.load()["objects"] == {}


@pytest.mark.costly_after(1)
@pytest.mark.parametrize(("age_s", "has_pod", "is_alive"), [(5, False, True), (900, True, True), (900, False, False)])
def test_the_lock_of_another_machine_lasts_as_long_as_its_run(mock, age_s, has_pod, is_alive):
    data = {"run": "ccc333", "host": "laptop", "since": str(int(time.time()) - age_s)}
    mock.state["objects"]["configmap/lock-shop"] = {"metadata": {"resourceVersion": "7"}, "data": data}
    mock.state["agent_pods"] = [{"metadata": {"labels": {"splitbrain/run": "ccc333"}}, "status": {"phase": "Running"}}] * has_pod
    mock.save()
    if is_alive:
        with pytest.raises(SetupError, match="in use by run ccc333, started on laptop"):
            admit()
    else:
        admit().release()
        assert mock.load()["objects"] == {}


def test_heal_contacts_only_the_namespaces_of_dead_runs(mock):
    from splitbrain.harness.clusters.kubernetes.cluster import KubernetesCluster

    record = admit()
    calls = len(mock.calls)
    assert KubernetesCluster.heal_leftovers(False, print) == (0, 0) and len(mock.calls) == calls
    record._close(keep=True)  # as if its process had died
    assert KubernetesCluster.heal_leftovers(False, print) == (1, 0) and mock.load()["objects"] == {}
    calls = len(mock.calls)
    assert KubernetesCluster.heal_leftovers(False, print) == (0, 0) and len(mock.calls) == calls


def test_an_image_without_a_shell_is_recognised_from_its_spec(mock):
    container = {
        "image": "registry.example:5000/library/redis@sha256:00",
        "args": ["--port", "$(DB_PORT)", "--requirepass", "$(LOGIN)"],
        "envFrom": [{"configMapRef": {"name": "settings"}, "prefix": "DB_"}, {"secretRef": {"name": "absent"}}],
        "env": [
            {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}},
            {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            {"name": "LOGIN", "value": "$(KEY)-$(POD)"},
            {"name": "TOKEN_FILE", "value": "/run/secrets/token"},
        ],
        "volumeMounts": [{"name": "secret", "mountPath": "/run/secrets"}],
    }
    volume = {"name": "secret", "secret": {"secretName": "db", "items": [{"key": "password", "path": "token"}]}}
    mock.state["pods"] = [build_pod("cache-0", container, volumes=[volume])]
    mock.state["objects"] = {
        "configmap/settings": {"data": {"PORT": "7000"}},
        "secret/db": {"data": {"password": base64.b64encode(b"s3cret").decode(), "binary": "/w=="}},
    }
    mock.save()
    facts = inspect_pods(KUBECTL, selection.select_pods(KUBECTL, ATTACH))["n1"].facts
    (system,) = detect_systems({"n1": facts})
    instance = system.instances["n1"]
    assert (system.target, instance.ports, instance.options) == ("redis", {"client": 7000}, {"password": "s3cret-cache-0"})
    assert facts.env["TOKEN"] == "s3cret" and "has no volume for its data" in facts.no_restart
    assert "s3cret" not in str(mock.calls)


def test_references_are_expanded_as_by_the_kubelet():
    assert expand_references("$(A) $$(A) $(B) $A $$$(A)", {"A": "1"}) == "1 $(A) $(B) $A $1"


def test_a_port_that_is_bound_only_to_the_pods_address_cannot_be_forwarded():
    bound = {1: "00000000", 2: "0100007F", 3: "0501F40A", 4: "0" * 32, 5: "0000000000000000FFFF00000501F40A"}
    sockets = "".join(f"0: {address}:{port:04X} 00000000:0000 0A\n" for port, address in bound.items())
    assert [port for port in range(1, 7) if not is_reachable_on_loopback(sockets, port)] == [3, 5]
