"""Tests how Kubernetes' reactions are read from pods, and what they do to a verdict. No cluster is needed."""

import asyncio
import copy
import socket
import sys
import threading

import pytest

from splitbrain.harness.clusters.kubernetes.declared import list_secret_values
from splitbrain.harness.clusters.kubernetes.faults.agent_pod import NODE_PROGRAMS
from splitbrain.harness.clusters.kubernetes.faults.members import Member, find_successor
from splitbrain.harness.clusters.kubernetes.faults.reactions import PodReactions
from splitbrain.harness.clusters.kubernetes.faults.relay import Destination, PodRelay
from splitbrain.harness.clusters.kubernetes.faults.restarts import explain_data_loss, has_pod_bound_files, predict_back_off, read_back_off
from splitbrain.harness.clusters.kubernetes.faults.services import list_addresses_within, match_services
from splitbrain.harness.clusters.kubernetes.pods import Pod
from splitbrain.harness.core.op import Op
from splitbrain.harness.core.secrets.secret_search import Settings, register_settings
from splitbrain.harness.core.verdicts.verdict import Anomaly, Verdict
from splitbrain.harness.history.history import History
from splitbrain.harness.report.panel import RunData
from splitbrain.harness.report.panels.kubernetes import panel
from splitbrain.harness.store.results import Results
from testkit.harness.decisions import decide_on
from tests.harness.mock_pods import CLAIM, CONFIG, EMPTY, make_pod

SECOND = 10**9


def with_status(pod, **fields):
    raw = copy.deepcopy(pod.raw)
    raw["status"]["containerStatuses"][0].update(fields)
    return Pod(raw)


@pytest.mark.parametrize(
    ("mounts", "on_restart", "on_deletion"),
    [
        ({"/data": CLAIM, "/tmp": EMPTY}, False, False),
        ({"/state": EMPTY}, False, True),
        ({"/backup": CLAIM, "/var/lib/db": EMPTY}, False, True),
        ({"/etc/db": CONFIG}, True, True),
        ({"/tmp": EMPTY, "/var/run/db": EMPTY}, True, True),
        ({"/state": EMPTY, "/var/log": CLAIM}, False, True),
    ],
)
def test_data_is_lost_unless_a_volume_outlives_the_container_or_pod(mounts, on_restart, on_deletion):
    pod = make_pod(mounts=mounts)
    assert [bool(explain_data_loss(pod, "db", deleted)) for deleted in (False, True)] == [on_restart, on_deletion]


@pytest.mark.parametrize(("path", "kept"), [("/tmp", False), ("/wal", True), ("/etc/sentinel", True)])
def test_a_pod_whose_own_volume_has_more_than_temporary_files_is_not_deleted_to_end_a_back_off(path, kept):
    assert has_pod_bound_files(make_pod(mounts={"/data": CLAIM, path: EMPTY})) is kept


def test_values_from_secrets_are_masked_whatever_their_names():
    env = {"REDIS_AUTH": "hunter22", "DB_USER": "shop", "MODE": "cluster"}
    declared = [{"name": name, "valueFrom": {"secretKeyRef": {}}} for name in ("REDIS_AUTH", "DB_USER", "UNSET")]
    assert list_secret_values({"env": [*declared, {"name": "MODE", "value": "cluster"}]}, env) == ["hunter22"]
    register_settings([Settings(declared=["hunter22"])])
    said, failed = [], {"type": "Warning", "reason": "Unhealthy", "message": "probe failed: AUTH hunter22"}
    PodReactions("n1", "db", True, lambda event: said.append(event.says)).note_event(make_pod(), failed)
    assert said == ["n1: probe failed: AUTH ***"]


def test_back_off_is_read_and_predicted():
    waiting = {"reason": "CrashLoopBackOff", "message": "back-off 2m40s restarting failed container=db pod=db-0"}
    assert read_back_off(with_status(make_pod(), state={"waiting": waiting}), "db") == 160
    assert [predict_back_off(restarts) for restarts in (0, 1, 2, 3, 4, 5, 6, 99)] == [0, 10, 20, 40, 80, 160, 300, 300]


KILLING = {"reason": "Killing", "message": "failed liveness probe", "involvedObject": {"fieldPath": "spec.containers{db}"}}


@pytest.mark.parametrize(
    ("container", "state", "event", "ours", "blamed"),
    [
        ({}, {"exitCode": 2}, None, False, ["unexpected-exit"]),
        ({}, {"exitCode": 137}, None, True, []),
        ({"livenessProbe": {}}, {"exitCode": 2}, None, False, ["unexpected-exit"]),
        ({"livenessProbe": {}}, {"exitCode": 1}, KILLING, False, ["exit-by-others"]),
        ({"livenessProbe": {}}, {"exitCode": 137}, None, False, ["exit-by-others"]),
        ({"livenessProbe": {}}, {"exitCode": 137, "reason": "OOMKilled"}, None, False, ["unexpected-exit"]),
    ],
)
def test_only_a_services_own_exit_is_a_finding(container, state, event, ours, blamed):
    kinds, old = [], make_pod(**container)
    reactions = PodReactions("n1", "db", True, lambda event: kinds.append(event.tag))
    reactions.ended_by_us |= {"a"} if ours else set()
    if event:
        reactions.note_event(old, event)
    new = with_status(old, containerID="containerd://b", lastState={"terminated": {**state, "containerID": "containerd://a"}})
    (ended,) = reactions.compare(old, new)
    reactions.classify_exit(new, ended, [])
    assert [kind for kind in kinds if kind != "kubernetes"] == ([] if ours else ["restarted-unasked", *blamed])
    assert reactions.compare(new, new) == []


@pytest.mark.parametrize("may_exit", [True, False])
@pytest.mark.promise(name="restarts-end-faults")
def test_a_restart_is_unasked_unless_a_fault_allowed_the_exit(may_exit):
    kinds, old = [], make_pod()
    reactions = PodReactions("n1", "db", True, lambda event: kinds.append(event.tag))
    ended = {"terminated": {"exitCode": 137, "containerID": "containerd://a"}}
    reactions.may_exit = {"7"} if may_exit else set()
    reactions.compare(old, down := with_status(old, state=ended))
    assert "restarted-unasked" not in kinds
    reactions.may_exit = set()
    reactions.compare(down, with_status(old, containerID="containerd://b", lastState=ended))
    assert ("restarted-unasked" in kinds) is not may_exit


def test_only_a_new_pod_of_the_same_workload_takes_a_nodes_place():
    member = Member("n1", "db", make_pod(), None)
    pods = {"u2": make_pod("db-1", "u2"), "u3": make_pod("db-0", "u3")}
    assert find_successor(member, pods, {"u1"}).uid == "u3"
    member = Member("n1", "db", make_pod("web-a", owner=("ReplicaSet", "web")), None)
    pods = {uid: make_pod(f"x-{uid}", uid, ("ReplicaSet", owner)) for uid, owner in (("old", "web"), ("other", "api"), ("new", "web"))}
    assert find_successor(member, pods, {"u1", "old"}).uid == "new"


def test_a_service_is_blocked_whole_only_if_all_its_pods_are():
    pods = [make_pod(f"db-{i}", f"u{i}", labels={"app": "db", "index": str(i), "half": str(i > 1)}) for i in (1, 2, 3)]
    selectors = {"1": {"index": "1"}, "2": {"app": "db"}, "3": {"half": "True"}, "None": {"index": "1"}, "5": {}}
    raw = [{"metadata": {"name": address}, "spec": {"clusterIPs": [address], "selector": each}} for address, each in selectors.items()]
    services = match_services(raw, pods, {"u1": "n1", "u2": "n2"})  # the third pod is not a node
    assert list_addresses_within(services, ["n1"]) == list_addresses_within(services, ["n1", "n2"]) == ["1"]


@pytest.mark.parametrize(
    ("anomaly", "valid"),
    [
        (Anomaly("lost", "", [0, 1]), False),
        (Anomaly("lost", "", [0, 3]), "unknown"),
        (Anomaly("lost", "", [2]), "unknown"),  # invoked before the loss, but completed after it
        (Anomaly("unexpected-exit", "", witness={"time": 9 * SECOND}), False),
        (Anomaly("unexpected-exit", "", witness={"time": 11 * SECOND}), "unknown"),
        (Anomaly("not-recovered", ""), "unknown"),
    ],
)
def test_a_violation_counts_only_if_it_precedes_discarded_data(anomaly, valid):
    history = History(
        [Op(i, at * SECOND, 0, kind, "read") for i, (at, kind) in enumerate([(1, "invoke"), (2, "ok"), (3, "invoke"), (12, "ok")])]
    )
    verdicts = {"main": Verdict(False, anomalies=[anomaly], counts={anomaly.type: 1}), "other": Verdict(True)}
    assert decide_on(verdicts, history=history).valid is False
    after = decide_on(
        verdicts, [{"event": "data-discarded", "time": 10 * SECOND, "node": "n1", "says": "n1 lost its emptyDir"}], history=history
    )
    assert (after.valid, after.checkers["main"]["valid"], after.checkers["other"]["valid"]) == (valid, valid, True)
    assert valid is False or ("n1 lost its emptyDir" in after.reason and anomaly.type in after.reason)


def test_panel_lists_reactions_as_text():
    events = [{"event": "kubernetes", "time": 2 * SECOND, "node": "n1", "reason": "Unhealthy", "says": "n1: probe failed: \x1b[2J"}]
    (shown,) = panel(RunData(Results(1, "", True), events))
    assert shown.short == ["Kubernetes reacted: Unhealthy 1"] and "2.0 s" in shown.full[0] and "\x1b" not in shown.full[0]
    assert not list(panel(RunData(Results(1, "", True), [])))


# The node's end of the relay, but in this network namespace.
LOCAL_RELAY = (
    "import sys; sys.path.insert(0, sys.argv[1]); from node import relay; relay.open_network = lambda *_: 0; "
    "relay.enter_network = lambda _: None; relay.main()"
)


def echo_after_end(server):
    with server, server.accept()[0] as connection:
        connection.sendall(b"".join(iter(lambda: connection.recv(1 << 16), b"")))


@pytest.mark.slow
def test_relay_carries_data_half_closes_and_refusals():
    argv = ("sh", "-c", 'cat | "$@" | cat', "sh", sys.executable, "-I", "-c", LOCAL_RELAY, str(NODE_PROGRAMS.parent))
    relay, server = PodRelay(lambda node: Destination(argv, "", "", "127.0.0.1")), socket.create_server(("127.0.0.1", 0))
    address, payload = relay.endpoint("n1", server.getsockname()[1]), bytes(range(256)) * 20_000
    echo = threading.Thread(target=echo_after_end, args=(server,))
    echo.start()
    try:
        with socket.create_connection(address, 60) as client:
            client.sendall(payload)
            client.shutdown(socket.SHUT_WR)
            assert b"".join(iter(lambda: client.recv(1 << 16), b"")) == payload
        echo.join()
        with pytest.raises(ConnectionResetError), socket.create_connection(address, 60) as client:  # nothing listens any more
            client.recv(1)
        relay.refuse("n1", True)
        assert asyncio.run(relay.connect("n1"))  # also waits for the relay's thread
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address, 60)
    finally:
        asyncio.run(relay.close())
