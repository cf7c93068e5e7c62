"""On a real Engine, an endpoint leads to its container or nowhere, and the forwarder opens nothing on the Engine's host."""

import asyncio
import contextlib
import ipaddress
import secrets
import select
import socket
import time

import docker
import pytest

from splitbrain.harness.clusters.docker.engine.engine import RUN, Engine
from splitbrain.harness.clusters.docker.engine.images import ensure_images, helper_tag
from splitbrain.harness.clusters.docker.facts.facts import inspect_containers
from splitbrain.harness.clusters.docker.network.endpoints import Endpoints
from splitbrain.harness.clusters.docker.network.inspector import Inspector
from splitbrain.harness.clusters.docker.network.locality import is_routed_to_bridge
from splitbrain.harness.core.protocols.site import Node
from testkit.harness.docker_clusters import docker_unavailable_reason, until
from testkit.remote_engine import imitate_remote_engine, remote_engine_unavailable_reason

UNAVAILABLE = docker_unavailable_reason() or remote_engine_unavailable_reason()
pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.skipif(bool(UNAVAILABLE), reason=UNAVAILABLE)]
PORT = 4100
GREET = f"""import socket, sys
server = socket.create_server(("", {PORT})); print("listening")
while True:
    try: server.accept()[0].sendall(sys.argv[1].encode())
    except OSError: pass"""


class Lab:
    """An internal network, with servers that greet each caller with their name."""

    def __init__(self, resources):
        self.resources, self.run_id = resources, secrets.token_hex(3)
        self.client = resources.enter_context(contextlib.closing(docker.from_env()))
        self.engine = resources.enter_context(contextlib.closing(Engine()))
        ensure_images(self.engine, None, False, print)
        self.network = self.client.networks.create(f"routes{self.run_id}", internal=True)
        resources.callback(self.network.remove)
        self.endpoints = resources.enter_context(contextlib.closing(Endpoints(self.engine, self.run_id, 0)))

    def start(self, name):
        command = ["python3", "-uc", GREET, name]
        container = self.client.containers.run(helper_tag(), command, name=f"{name}{self.run_id}", network=self.network.name, detach=True)
        self.resources.callback(container.remove, force=True)
        next(container.logs(stream=True))
        return container

    def inspect(self, container):
        return Inspector(self.engine).inspect(container.name)

    def locate(self, container):
        asyncio.run(self.endpoints.choose({"n1": self.inspect(container)}, [PORT]))
        return self.endpoints.endpoint("n1", PORT)

    def find_forwarders(self):
        return self.client.containers.list(all=True, filters={"label": f"{RUN}={self.run_id}"})


@pytest.fixture
def lab():
    with contextlib.ExitStack() as resources:
        yield Lab(resources)


@pytest.fixture
def laptop():
    with imitate_remote_engine() as laptop:
        called = laptop.start_bystander(PORT)
        yield laptop
    assert called == []


def greet(address):
    with socket.create_connection(address, 60) as connection:
        return connection.recv(100).decode()


def test_the_address_of_a_killed_container_is_not_used_since_another_may_get_it(lab):
    db = lab.start("db")
    direct = lab.locate(db)
    assert direct == (lab.inspect(db).address, PORT) and not lab.find_forwarders()
    db.kill()
    db.wait()
    lab.endpoints.follow("n1", lab.inspect(db))
    assert lab.inspect(lab.start("stranger")).address == direct[0]
    while_down = lab.endpoints.endpoint("n1", PORT)
    for address in (direct, while_down):
        with pytest.raises(ConnectionRefusedError):
            greet(address)
    db.start()
    lab.endpoints.follow("n1", lab.inspect(db))
    asyncio.run(until(lambda: greet(lab.endpoints.endpoint("n1", PORT)) == "db", 60))
    assert [greet(direct), greet(while_down)] == ["db", "db"]  # clients may have kept either


def test_announced_addresses_lead_to_the_container_although_its_bridge_has_a_twin_here(lab, laptop):
    db = lab.start("db")
    snapshot = lab.inspect(db)
    (bridge,), subnet = snapshot.bridges.values(), ipaddress.ip_network(snapshot.subnets[0], strict=False)
    assert not laptop.call(is_routed_to_bridge, snapshot)
    laptop.configure(f"link add {bridge} type bridge", f"link set {bridge} up", f"address add {subnet[1]}/{subnet.prefixlen} dev {bridge}")
    assert laptop.call(is_routed_to_bridge, snapshot)
    laptop.call(lab.endpoints.follow, "n1", snapshot)
    laptop.configure(f"link delete {bridge}")  # the bystander has these addresses again
    for address in (laptop.call(lab.locate, db), (snapshot.address, PORT), (db.name, str(PORT))):
        assert laptop.call(greet, address) == "db"
    with pytest.raises(ConnectionRefusedError):
        laptop.call(greet, (str(subnet[99]), PORT))


def test_the_forwarder_opens_no_port_keeps_no_log_and_is_replaced(lab, laptop):
    stalls = []
    lab.engine.on_stall = stalls.append
    address = laptop.call(lab.locate, lab.start("db"))
    (forwarder,) = lab.find_forwarders()
    assert not forwarder.ports and forwarder.attrs["HostConfig"]["LogConfig"]["Type"] == "none"
    assert f"pid={forwarder.attrs['State']['Pid']}," not in forwarder.exec_run("ss -ltnp").output.decode()
    forwarder.kill()
    asyncio.run(until(lambda: laptop.call(greet, address) == "db", 60))
    lab.endpoints.close()
    assert stalls and not lab.find_forwarders()


def test_a_containers_age_does_not_depend_on_our_clock(lab, monkeypatch):
    db, real_time = lab.start("db"), time.time
    monkeypatch.setattr(time, "time", lambda: real_time() + 3600)
    started = inspect_containers(lab.engine, [Node("n1", 0, label=db.name)])["n1"].started
    assert abs(time.time() - started) < 60


def test_on_the_hosts_network_only_the_containers_own_ports_are_reached(lab):
    script = "import socket, time; own = socket.create_server(('127.0.0.1', 0)); print(own.getsockname()[1], flush=True); time.sleep(300)"
    db = lab.client.containers.run(helper_tag(), ["python3", "-c", script], network_mode="host", detach=True)
    lab.resources.callback(db.remove, force=True)
    with socket.create_server(("127.0.0.1", 0)) as bystander:
        ports = [int(next(db.logs(stream=True))), bystander.getsockname()[1]]
        asyncio.run(lab.endpoints.choose({"n1": lab.inspect(db)}, ports))
        assert [asyncio.run(lab.endpoints.is_listening("n1", port)) for port in ports] == [True, False]
        assert not select.select([bystander], [], [], 0)[0]
