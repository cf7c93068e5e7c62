"""A further copy gets another subnet than the fixed one, unless the project names an address in that."""

import contextlib
import json
import subprocess
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Network

import pytest

from splitbrain.harness.clusters.docker.copies.isolation.subnet_move import renumber
from splitbrain.harness.clusters.docker.copies.isolation.subnet_ties import describe_fixed_subnets, find_subnet_tie
from splitbrain.harness.clusters.docker.copies.lifecycle import CopySettings, open_copy
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.core.protocols.copies import Copy, CopySource, FixedSubnets, SettingsFolder
from testkit.harness.copies import COMPOSE_VERSIONS, REDIS, assert_nothing_remains, prepare_image, use_compose, write_compose
from tests.harness.clusters.docker.copies.isolated import isolate

SUBNET, PINNED, OTHER = "198.19.231.0/24", "198.19.231.10", "198.19.231.11"
NETWORKS = {"default": {"ipam": {"config": [{"subnet": SUBNET}]}}}
PINNED_SERVICE = {"networks": {"default": {"ipv4_address": PINNED}}}


def describe(service, set_up="", networks=NETWORKS, **sections):
    return describe_fixed_subnets(isolate({"db": {"image": "redis"} | PINNED_SERVICE | service}, networks=networks, **sections), set_up)


def test_a_fixed_address_alone_is_no_tie():
    assert describe({}) == FixedSubnets((SUBNET,), images=("redis",))


def test_the_image_of_a_hook_is_searched_too():
    assert describe({"pre_start": [{"image": "migrations", "command": ["migrate"]}]}).images == ("migrations", "redis")


def test_a_project_without_a_fixed_subnet_needs_no_search():
    assert describe({"networks": {"default": {}}}, networks={"default": {}}) is None


@pytest.mark.parametrize(
    "service",
    [
        {"command": ["redis-server", "--replicaof", OTHER, "6379"]},
        {"environment": {"TRUSTED": "198.18.0.0/15"}},
        {"extra_hosts": [f"primary:{OTHER}"]},
        {"dns": [OTHER]},
        {"healthcheck": {"test": ["CMD", "ping", PINNED]}},
    ],
)
def test_a_setting_that_names_an_address_is_a_tie(service):
    assert "db" in describe(service).tie


def test_what_cannot_be_read_or_moved_is_a_tie():
    assert describe({}, set_up="./form-cluster").tie
    assert describe({"networks": {"default": {}}}, networks={"default": {"ipam": {"config": [{"subnet": "173.20.0.0/16"}]}}}).tie
    assert describe({}, networks={"default": {"ipam": {"config": [{"subnet": SUBNET}, {"subnet": "fd00:1::/64"}]}}}).tie


def test_a_setting_in_the_data_of_the_original_is_a_tie():
    blueprint = isolate({"db": {"image": "postgres"} | PINNED_SERVICE}, networks=NETWORKS)
    blueprint.original_folders = [SettingsFolder("db", "/data", {"postgresql.auto.conf": f"primary_conninfo = 'host={OTHER}'"})]
    assert "postgresql.auto.conf" in describe_fixed_subnets(blueprint, "").tie


def test_an_option_that_names_an_address_is_a_tie():
    assert OTHER in find_subnet_tie(Copy("1", "sb-1", "", fixed_subnets=FixedSubnets((SUBNET,))), [f"{OTHER}:6379"])


def make_model(pool, address):
    services = {"db": {"networks": {"net": {"ipv4_address": address}}}, "app": {"networks": {"net": {}}}, "job": {"network_mode": "none"}}
    return {"networks": {"net": {"ipam": {"config": [pool]}}}, "services": services}


def test_each_address_keeps_its_position():
    def make(start):
        pool = {"subnet": f"{start}.0/24", "ip_range": f"{start}.128/25", "gateway": f"{start}.254", "aux_addresses": {"a": f"{start}.5"}}
        return make_model(pool, f"{start}.10")

    assert renumber(make("10.5.7"), "net", IPv4Network("172.20.0.0/16")) == make("172.20.0")


def test_a_smaller_subnet_suffices_if_it_has_all_positions():
    free = IPv4Network("192.168.16.0/20")
    assert renumber(make_model({"subnet": "10.5.0.0/16"}, "10.5.3.7"), "net", free) == make_model({"subnet": str(free)}, "192.168.19.7")
    for pool, address in [({}, "10.5.16.7"), ({"ip_range": "10.5.0.0/17"}, "10.5.3.7")]:
        with pytest.raises(SetupError):
            renumber(make_model({"subnet": "10.5.0.0/16"} | pool, address), "net", free)


def open_project(folder, service=None, **settings):
    db = {"image": prepare_image(), "command": REDIS, "tmpfs": ["/data"]} | PINNED_SERVICE | (service or {})
    write_compose(folder, {"db": db}, networks=NETWORKS)
    return open_copy(CopySource((str(folder / "compose.yaml"),)), print, CopySettings(disks=None, offline=True, **settings))


def read_fixed_address(copy):
    listed = subprocess.check_output(["docker", "ps", "-q", "-f", f"label=com.docker.compose.project={copy.project}"], text=True)
    (container,) = json.loads(subprocess.check_output(["docker", "inspect", *listed.split()]))
    (endpoint,) = container["NetworkSettings"]["Networks"].values()
    return IPv4Address(endpoint["IPAMConfig"]["IPv4Address"])


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.parametrize("version", COMPOSE_VERSIONS)
def test_further_copies_run_beside_the_one_with_the_fixed_subnet(tmp_path, monkeypatch, version):
    use_compose(version, monkeypatch)
    with assert_nothing_remains(), contextlib.ExitStack() as copies:
        first = copies.enter_context(open_project(tmp_path))
        assert find_subnet_tie(first, []) == ""
        openings = [open_project(tmp_path, moves_subnets=True) for _ in range(3)]
        with ThreadPoolExecutor() as pool:
            further = list(pool.map(copies.enter_context, openings))
        addresses = [read_fixed_address(copy) for copy in (first, *further)]
    assert str(addresses[0]) == PINNED
    assert len(set(addresses)) == 4
    assert {address.packed[-1] for address in addresses} == {10}


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.parametrize("mount", ["./conf:/conf:ro", "./conf:/conf", "./conf/peers:/peers"])
def test_a_mounted_file_that_names_an_address_is_a_tie(tmp_path, mount):
    (tmp_path / "conf").mkdir()
    (tmp_path / "conf/peers").write_text(OTHER)
    with assert_nothing_remains(), open_project(tmp_path, {"volumes": [mount]}) as copy:
        assert find_subnet_tie(copy, []) == f"{tmp_path}/conf/peers names {OTHER}"


@pytest.mark.docker
@pytest.mark.slow
@pytest.mark.parametrize("line", [f"RUN echo {OTHER} > /bin/peers", f"ENV PEER={OTHER}"])
def test_an_image_that_names_an_address_is_a_tie(line):
    recipe = f"FROM {prepare_image()}\n{line}\n"
    image = subprocess.check_output(["docker", "build", "-q", "-"], input=recipe, text=True).strip()
    try:
        with assert_nothing_remains():
            assert OTHER in find_subnet_tie(Copy("0a1b2c", "sb-0a1b2c", "", fixed_subnets=FixedSubnets((SUBNET,), images=(image,))), [])
    finally:
        subprocess.run(["docker", "rmi", image], check=True, capture_output=True)
