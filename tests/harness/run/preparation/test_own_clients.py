"""Which addresses a copy advertises, and what becomes of the clients that could follow them."""

import socket
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.clients.original_addresses import OriginalAddresses, get_program_route
from splitbrain.harness.clusters.docker.copies.isolation.advertised import list_advertised
from splitbrain.harness.core.errors import UsageError
from splitbrain.harness.core.protocols.copies import AdvertisedAddress, Copy, PublishedPort
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.run.preparation.own_clients import has_own_clients, keep_from_original
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import make_target

SITE = SimpleNamespace(nodes=[Node("n1", 0, "a"), Node("n2", 1, "b")], endpoint=lambda node, port: (node.name, port))


def find_advertised(service, set_up=""):
    model = {"services": {"a": {"ports": [{"published": "7001"}], **service}}, "configs": {}}
    return [f"{each.host}:{each.port}" for each in list_advertised(model, set_up)]


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({"environment": {"KAFKA_ADVERTISED_LISTENERS": "IN://a:19092, HOST://localhost:9094"}}, ["a:19092", "localhost:9094"]),
        ({"command": ["redis-server", "--cluster-announce-ip", "127.0.0.1", "--cluster-announce-port", "7001"]}, ["127.0.0.1:7001"]),
        ({"command": "nats-server --client_advertise [::1]:4223"}, ["::1:4223"]),
        ({"healthcheck": {"test": ["CMD", "rs.initiate({members: [\n{_id:0,host:'localhost:27017'}]})"]}}, ["localhost:27017"]),
        ({"environment": {"API_URL": "http://localhost:7001", "ADVERTISE": None, "X": "localhost:1"}}, []),
        ({"command": "--advertise 10.5.0.2:7001", "networks": {"own": {"ipv4_address": "10.5.0.2"}}}, []),
        ({"command": "--advertise localhost:99999"}, []),
    ],
)
def test_advertised_addresses_in_settings(service, expected):
    assert find_advertised(service) == expected


def test_advertised_addresses_in_files(tmp_path):
    file = tmp_path / "sentinel.conf"
    file.write_bytes(b"# \xff sentinel announce-ip 127.0.0.9\r\nsentinel announce-hostnames yes\r\nsentinel monitor m 127.0.0.1 6380 2\r\n")
    for source in (file, tmp_path):
        assert find_advertised({"volumes": [{"type": "bind", "source": str(source)}]}) == ["127.0.0.1:6380"]
    assert find_advertised({}, f"sh {file} {'x' * 5000}") == ["127.0.0.1:6380"]


def test_only_the_addresses_of_the_original_are_changed():
    ports = (PublishedPort(9094, "a", 9092), PublishedPort(9095, "b", 9092), PublishedPort(8080, "no node", 80))
    addresses = OriginalAddresses(Copy("", "", "", original_ports=ports, advertised=(AdvertisedAddress("a", "127.0.0.1", 7000),)), [9092])
    assert addresses.route(SITE, "127.0.0.1", 9094) == ("n1", 9092)
    assert addresses.route(SITE, "::1", 9095) == ("n2", 9092)
    assert addresses.route(SITE, "127.0.0.1", 8200) == ("127.0.0.1", 8200)
    for port in (8080, 7000, 9092):
        with pytest.raises(ConnectionRefusedError):
            addresses.route(SITE, "127.0.0.1", port)


@pytest.mark.parametrize(
    ("code", "expected"),
    [("import asyncio, redis.asyncio", False), ("from confluent_kafka import Producer", True), ("asyncio.create_subprocess_exec", True)],
)
def test_targets_that_may_connect_outside_python(tmp_path, code, expected):
    file = tmp_path / "own.py"
    file.write_text(f"import splitbrain as sb\nclass Own(sb.Target):\n    name = 'own'\n    def client_class(self):\n        {code}\n")
    assert has_own_clients(str(file)) == expected


@pytest.mark.parametrize("is_in_the_files", [True, False])
def test_program_without_a_gate_is_refused_only_while_the_port_is_open(is_in_the_files, tmp_path, monkeypatch):
    program = tmp_path / "client"
    program.write_text("""#!/bin/sh\necho '{"id": 1, "ok": ["Set"]}'\n""")
    program.chmod(0o755)
    target = make_target(Plan("program", target_options={"client": str(program), "port": 9092}))
    monkeypatch.setattr("platform.machine", lambda: "riscv64")
    with socket.socket() as original:
        original.bind(("127.0.0.1", 0))
        port = original.getsockname()[1]
        copy = Copy("", "", "", advertised=(AdvertisedAddress("a", "127.0.0.1", port),))
        if not is_in_the_files:
            copy = Copy("", "", "", original_ports=(PublishedPort(port, "a", 9092),))
        with keep_from_original(target, copy, print):
            assert get_program_route(SITE) is None
        original.listen()
        with pytest.raises(UsageError, match=str(port)), keep_from_original(target, copy, print):
            pass


def test_a_port_that_several_nodes_may_have_is_refused():
    ports = (PublishedPort(9094, "a", 9092), PublishedPort(9094, "b", 9092))
    with pytest.raises(ConnectionRefusedError):
        OriginalAddresses(Copy("", "", "", original_ports=ports)).route(SITE, "127.0.0.1", 9094)
