"""A copy's lookups of absent names end at once, with the answer that the name does not exist."""

import contextlib
import struct
import subprocess
from unittest.mock import MagicMock

import pytest

from splitbrain.harness.clusters.docker.compose.program import Compose
from splitbrain.harness.clusters.docker.copies.isolation.networks import NO_RESOLVER, UNPINNED_LABEL, has_fixed_subnet
from splitbrain.harness.clusters.docker.copies.isolation.resolver import MASQUERADE, choose_spare_addresses, start_resolver, use_resolver
from splitbrain.harness.clusters.docker.copies.isolation.resolver_program import answer_query
from splitbrain.harness.clusters.docker.copies.lifecycle import open_copy
from splitbrain.harness.clusters.docker.engine.engine import Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images, helper_tag
from splitbrain.harness.core.protocols.copies import CopySource
from testkit.harness.copies import COMPOSE_VERSIONS, use_compose, write_compose
from testkit.harness.docker_clusters import docker_unavailable_reason
from tests.harness.clusters.docker.copies.isolated import POOL, isolate

QUESTION = b"\x06redis1\x04shop\0\0\x1c\0\x01"
EDNS_RECORD = b"\0\0\x29\x04\xd0\0\0\0\0\0\0"
NXDOMAIN, RESPONSE, AUTHORITATIVE = 3, 0x8000, 0x400
# Prints the response code of each name.
LOOK_UP = """
import socket, sys
for name in sys.argv[1:]:
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
        client.sendto(bytes.fromhex("0001 0100 0001 0000 0000 0000") + labels + bytes.fromhex("00 0001 0001"), ("127.0.0.11", 53))
        print(client.recv(512)[3] & 15)
"""


@pytest.mark.parametrize("records", [[], [EDNS_RECORD]])
def test_the_answer_is_that_the_name_does_not_exist(records):
    answer = answer_query(struct.pack(">6H", 7, 0x100, 1, 0, 0, len(records)) + QUESTION + b"".join(records))
    identifier, flags, *counts = struct.unpack(">6H", answer[:12])
    assert (identifier, flags & 15, counts, answer[12:]) == (7, NXDOMAIN, [1, 0, 0, 0], QUESTION)
    assert flags & RESPONSE and flags & AUTHORITATIVE


def serve(*forms, version="28.0.1"):
    """Start the resolver on an imitated Engine. It gets the address 198.51.100.N on the Nth network."""
    names = [network["name"] for network in forms[0].model["networks"].values()]
    engine = MagicMock(is_podman=False)
    engine.api.version.return_value = {"Version": version}
    endpoints = {name: {"IPAddress": f"198.51.100.{number}"} for number, name in enumerate(names, 1)}
    engine.api.inspect_container.return_value = {"NetworkSettings": {"Networks": endpoints}}
    addresses = start_resolver(engine, forms)
    for form in forms:
        use_resolver(form, addresses)
    return engine.api


def test_each_service_asks_the_resolver_on_an_internal_network_of_its_own():
    services = {"a": {"networks": {"back": {}}}, "b": {"dns": "203.0.113.8"}, "own": {"dns": ["203.0.113.8", "192.0.2.53"]}}
    blueprint = isolate(services, networks={"back": {}, "default": POOL})
    api = serve(blueprint)
    assert [service["dns"] for service in blueprint.model["services"].values()] == [["198.51.100.1"], ["198.51.100.2"], ["192.0.2.53"]]
    assert [call.kwargs["internal"] for call in api.create_network.call_args_list] == [True, True]
    assert has_fixed_subnet(blueprint.model)
    assert not blueprint.notes


@pytest.mark.parametrize(
    ("subnets", "wished"),
    [(["0.0.0.0/24"], {}), (["0.0.0.0/24", "::/56"], {}), (["192.0.2.0/24", "::/56"], {"ipv4_address": "192.0.2.243"})],
)
def test_a_subnet_that_only_gives_a_size_is_left_to_the_engine(subnets, wished):
    blueprint = isolate({"db": {}}, networks={"default": {"ipam": {"config": [{"subnet": subnet} for subnet in subnets]}}})
    api = serve(blueprint, version="29.0.0")
    created = api.create_network.call_args.kwargs
    assert api.create_endpoint_config.call_args.kwargs == wished
    assert [pool["Subnet"] for pool in created["ipam"]["Config"]] == subnets
    assert (has_fixed_subnet(blueprint.model), UNPINNED_LABEL in created["labels"]) == (bool(wished), not wished)


@pytest.mark.parametrize(("version", "is_internal"), [("20.10.24+dfsg1", False), ("26.1.0", False), ("26.1.5+dfsg1", True), ("dev", True)])
@pytest.mark.promise(name="nothing-leaves")
def test_a_network_is_internal_or_else_has_no_nat(version, is_internal):
    settings = serve(isolate({"db": {}}), version=version).create_network.call_args.kwargs
    assert (settings["internal"], settings["options"].get(MASQUERADE)) == (is_internal, None if is_internal else "false")


def test_a_network_that_an_override_redefines_is_left_to_compose():
    before, after = isolate({"db": {}}), isolate({"db": {}}, networks={"default": POOL})
    serve(before, after).create_network.assert_not_called()
    assert after.model["services"]["db"]["dns"] == [NO_RESOLVER]
    assert "db" in before.notes[0]


@pytest.mark.parametrize(
    ("subnet", "service", "expected"),
    [
        ("192.0.2.0/24", {}, {"ipv4_address": "192.0.2.243"}),
        ("192.0.2.0/24", {"networks": {"n": {"ipv4_address": "192.0.2.243"}}}, {"ipv4_address": "192.0.2.242"}),
        ("192.0.2.0/24", {"environment": {"VIP": "192.0.2.243/24"}}, {"ipv4_address": "192.0.2.242"}),
        ("2001:db8::/64", {}, {"ipv6_address": "2001:db8::ffff:ffff:ffff:fff3"}),
        ("192.0.2.0/29", {"scale": 4}, {"ipv4_address": "192.0.2.6"}),
        ("192.0.2.0/29", {"scale": 5}, None),
    ],
)
def test_the_resolver_takes_no_address_that_the_project_needs(subnet, service, expected):
    assert choose_spare_addresses([{"subnet": subnet}], [service]) == expected


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_a_stopped_peer_does_not_exist_also_after_down_and_up(version, tmp_path, monkeypatch):
    if why := docker_unavailable_reason():
        pytest.skip(why)
    use_compose(version, monkeypatch)
    with contextlib.closing(Engine()) as engine:
        ensure_images(engine, None, False, print)
    listener = {"image": helper_tag(), "command": ["python3", "-m", "http.server"], "stop_grace_period": "0s"}
    services = {
        "peer": listener | {"networks": {"default": {}, "fixed": {"ipv4_address": "198.19.251.2"}}},
        "plain": listener,
        "public": listener | {"networks": ["fixed"], "dns": "198.19.250.8", "depends_on": ["peer"]},
    }
    file = write_compose(tmp_path, services, networks={"fixed": {"ipam": {"config": [{"subnet": "198.19.251.0/24"}]}}})
    with open_copy(CopySource((str(file),)), print) as copy:

        def compose(*words):
            command = [*Compose().program, "-p", copy.project, "-f", copy.file, *words]
            return subprocess.run(command, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True, check=True).stdout

        compose("down")
        compose("up", "--detach")
        compose("stop", "peer")
        for name in ("plain", "public"):
            codes = compose("exec", "-T", name, "python3", "-c", LOOK_UP, name, "peer", "peer.shop_default")
            assert list(map(int, codes.split())) == [0, NXDOMAIN, NXDOMAIN]
