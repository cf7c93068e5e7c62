"""The nats target without a server: detection, error classification, server configuration, and the preflight check."""

import contextlib
import json
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.errors import Definite, Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import get_declared_options
from splitbrain.harness.core.settings.options import read_options
from splitbrain.harness.core.util.install import install_hint
from splitbrain.targets.nats import Nats, connection, preflight, start, streams, topology
from splitbrain.targets.nats.connection import classify_error


def container(*argv, command=(), ports=(4222, 6222, 8222), **env):
    return Container(name="queue", command=command or argv, processes=(argv,), ports=ports, env=env)


@pytest.mark.parametrize(
    ("seen", "ports", "login"),
    [
        (
            container("nats-server", "--config", "nats.conf", NATS_USER="ann", NATS_PASSWORD="p q"),
            {"client": 4222, "monitor": 8222},
            ("ann", "p q", ""),
        ),
        (container("/nats-server", "-js", "-p", "4300", "--auth", "t0ken", ports=(4300,)), {"client": 4300}, ("", "", "t0ken")),
        (
            container("nats-server", "--cluster=nats://a:b@0.0.0.0:7000", "--user", "ann", "--pass=x", ports=(4222, 7000)),
            {"client": 4222, "routes": 7000},
            ("ann", "x", ""),
        ),
        (container("nats-server", "-c", "/etc/nats.conf", ports=(5222,)), {"client": 5222}, ("", "", "")),
    ],
)
def test_server_and_login_are_detected(seen, ports, login):
    found = Nats.recognise(seen)
    assert (found.system, found.ports) == ("NATS", ports)
    assert tuple(found.options[name] for name in ("user", "password", "token")) == login


def test_client_container_is_not_detected_as_server():
    for program in ("nats", "prometheus-nats-exporter", "nats-box"):
        assert Nats.recognise(Container(name="nats", image="nats:2", processes=((program, "x"),), ports=(4222,))) is None


@pytest.mark.parametrize(
    ("code", "proves"),
    [
        (10071, Definite),
        (10059, Definite),
        (10008, Definite),
        (10077, Indefinite),
        (10023, Indefinite),
        (99999, Indefinite),
        (None, Indefinite),
    ],
)
def test_only_errors_that_stored_nothing_are_definite(code, proves):
    assert isinstance(classify_error({"code": 503, "description": "why", **({"err_code": code} if code else {})}), proves)


def make_site(count):
    made = SimpleNamespace(nodes=[Node(f"n{i}", i) for i in range(count)], run_id="r")
    made.listen = made.address = lambda node: f"10.0.0.{node.index}"
    made.data = made.conf = lambda node: f"/{node.name}"
    made.program = lambda name: name
    return made


def make_options(**given):
    return read_options(get_declared_options(Nats), given, "target")


def test_server_configuration_follows_options():
    three = make_site(3)
    settings = json.loads(start.build_service(three.nodes[1], three, make_options(sync="always")).files["nats.conf"])
    assert settings["jetstream"]["sync_interval"] == "always" and settings["cluster"]["routes"] == [
        "nats://10.0.0.0:6222",
        "nats://10.0.0.2:6222",
    ]
    assert "cluster" not in json.loads(start.build_service(make_site(1).nodes[0], make_site(1), make_options()).files["nats.conf"])
    with pytest.raises(UsageError, match=r"2\.9\.10 does not support sync_interval") as refused:
        start.build_service(three.nodes[0], three, make_options(sync="always", version="2.9.10"))
    assert "-o version=2" in refused.value.way_out


@pytest.mark.parametrize(
    ("theirs", "meets"),
    [(">", True), ("*.>", True), ("*.*.new", True), ("$KV.*.*", True), ("*.letters.>", False), ("*", False), ("letters.>", False)],
)
def test_stream_overlapping_run_subjects_is_detected(theirs, meets):
    assert streams.overlaps_run_subjects(theirs) is meets


def test_stream_names_identify_run_and_tokens_are_escaped():
    for kind in streams.STREAM_KINDS:
        assert streams.run_of_stream(streams.stream("a1", kind)) == "a1"
    assert [streams.run_of_stream(name) for name in ("ORDERS", "KV_prices")] == [None, None]
    assert len({streams.to_subject_token(name) for name in ("a.b", "a b", "a*", "a>", "a", "")}) == 6
    assert not any(set(".*> ") & set(streams.to_subject_token(name)) for name in ("a.b", "a b", "a*", "a>", ""))


@pytest.mark.parametrize(
    ("greetings", "says"),
    [
        (({"server_id": "A", "jetstream": True}, {"server_id": "B", "jetstream": True}), "a, b belong to different clusters"),
        (({"server_id": "A", "cluster": "c", "jetstream": True}, {"server_id": "B", "cluster": "c"}), "b does not have JetStream enabled"),
    ],
)
async def test_several_systems_and_servers_without_jetstream_are_refused(monkeypatch, greetings, says):
    async def greeted(access):
        return greetings[access.node.index]

    monkeypatch.setattr(preflight, "read_server_info", greeted)
    nodes = SimpleNamespace(nodes=[Node("n1", 0, label="a"), Node("n2", 1, label="b")])
    with pytest.raises(UsageError, match=says) as refused:
        await preflight.inspect_nats(nodes, make_options())
    assert "--service" in refused.value.way_out


@pytest.mark.parametrize(
    ("cluster", "says"),
    [
        ({"leader": "n1", "replicas": [{"name": "n2", "offline": True}]}, "n2 of the stream ORDERS is offline"),
        ({"replicas": []}, "ORDERS has no leader"),
        ({"leader": "n1", "replicas": [{"name": "n2"}]}, ""),
        ({"leader": "n1", "replicas": [{"name": "n3"}]}, "n3 of the stream ORDERS is offline"),  # it has just ended
    ],
)
def test_stream_without_leader_or_replica_is_reported(cluster, says):
    found = preflight._find_problem([{"config": {"name": "ORDERS"}, "cluster": cluster}], ("n1", "n2"))
    assert says in found and bool(says) == bool(found)


def test_missing_library_error_names_install_command(monkeypatch):
    def missing(name):
        raise ImportError(name)

    monkeypatch.setattr(connection.importlib, "import_module", missing)
    with pytest.raises(UsageError) as refused:
        Nats({})
    assert refused.value.way_out.endswith(install_hint("nats-py"))


@pytest.mark.parametrize(
    ("copies", "described", "is_leader"),
    [
        (1, {}, True),
        (1, {"cluster": {"leader": "n1"}}, True),
        (3, {"cluster": {"leader": "n1", "replicas": [{"name": "n2"}]}}, True),
        (3, {"cluster": {"leader": "n2", "replicas": [{"name": "n1"}]}}, False),
        pytest.param(3, {"cluster": {"replicas": [{"name": "n2"}]}}, False, id="in an election"),
        pytest.param(3, {"cluster": {"leader": "n1"}}, False, id="before it has joined the group"),
    ],
)
def test_a_stream_without_an_elected_leader_has_no_primary(copies, described, is_leader):
    assert topology.leads_stream("n1", {"config": {"num_replicas": copies}, **described}) == is_leader


@pytest.mark.parametrize(("name", "has_jetstream", "is_ready"), [("js2", True, True), ("js2", False, False), ("core", False, True)])
async def test_a_server_whose_jetstream_has_shut_down_is_not_ready(monkeypatch, name, has_jetstream, is_ready):
    stream = {"config": {"num_replicas": 2}, "cluster": {"leader": "js1", "replicas": [{"name": "js2"}]}}
    monkeypatch.setattr(topology, "connect", lambda access: contextlib.nullcontext(AsyncMock()))
    monkeypatch.setattr(topology, "describe_run_streams", AsyncMock(return_value=([stream], [])))
    monkeypatch.setattr(topology, "read_server_info", AsyncMock(return_value={"server_name": name, "jetstream": has_jetstream}))
    access = SimpleNamespace(site=SimpleNamespace(run_id="1"))
    assert (await Nats.check_ready(None, access) is None) == is_ready
