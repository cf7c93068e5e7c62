"""Runs beside an owner's znodes on real ZooKeeper servers: observers, sessions, ACLs and the limit on connections."""

import asyncio
import contextlib
import socket

import pytest
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from splitbrain.harness.core.errors import SetupError, UsageError
from splitbrain.targets.zookeeper import preflight
from testkit.owner import beside_owner
from testkit.programs import needs_programs
from testkit.url_servers import wait_until
from tests.targets.judged_surveys import withheld
from tests.targets.loopback_nodes import start_nodes
from tests.targets.owners import assert_valid_run, survey
from tests.targets.tls_servers import make_target

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.slow,
    pytest.mark.timing,
    needs_programs("java", "/usr/share/java/zookeeper.jar"),
]
MAX_CONNECTIONS = 14


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    """The addresses of two voters and an observer. The observer does not answer `conf`."""

    def configure(service):
        lines = service.files["zoo.cfg"].replace("maxClientCnxns=0", f"maxClientCnxns={MAX_CONNECTIONS}").splitlines()
        text = "".join(f"{line}{':observer' * line.startswith('server.3')}\n" for line in lines)
        is_observer = "3" in service.argv
        text = text.replace("srvr, conf", "srvr") + "peerType=observer\n" if is_observer else text
        return service._replace(files={"zoo.cfg": text}, env={"PATH": "/usr/bin:/bin"})

    with start_nodes(make_target("zookeeper", fsync=False), 3, tmp_path_factory.mktemp("zookeeper"), configure) as site:
        yield [site.address(node) for node in site.nodes]


@contextlib.contextmanager
def connect(host):
    client = KazooClient(host, timeout=10)
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def list_urls(hosts):
    return [f"zookeeper://{host}:2181" for host in hosts]


def test_the_owners_znodes_session_observer_and_writer_work_as_before(hosts, tmp_path):
    def write(number):
        with connect(hosts[0]) as client:
            client.create(f"/orders/{number}")

    def read(host):
        with connect(host) as client:
            return [int(name) for name in client.get_children("/orders")]

    with connect(hosts[1]) as owner:
        owner.create("/orders")
        owner.create("/leader", ephemeral=True)
        readers = {host: lambda host=host: read(host) for host in hosts}
        with beside_owner(write, readers, lambda: (sorted(owner.get_children("/")), owner.get("/leader"))):
            assert_valid_run(tmp_path, "zookeeper", *list_urls(hosts), "--concurrency", 6)
        owner.delete("/orders", recursive=True)


def test_an_observer_does_not_stand_in_for_a_missing_voter(hosts):
    found = survey("zookeeper", *list_urls(hosts))
    assert found.roles["n3"] == "observer" and not found.trouble and preflight.LIMIT_UNKNOWN in found.hidden
    assert "lists 2 servers, but 1 of them run here" in survey("zookeeper", *list_urls(hosts[1:])).trouble


def test_connections_from_this_machine_count_against_the_limit(hosts):
    def count_free():
        return survey("zookeeper", *list_urls(hosts[:2])).free_connections

    wait_until(lambda: count_free() == MAX_CONNECTIONS)
    with contextlib.ExitStack() as sessions:
        for _ in range(5):
            sessions.enter_context(connect(hosts[0]))
        wait_until(lambda: count_free() == MAX_CONNECTIONS - 5)
        for _ in range(MAX_CONNECTIONS):
            sessions.enter_context(socket.create_connection((hosts[0], 2181)))
        with pytest.raises(SetupError) as refused:
            count_free()
        assert "maxClientCnxns" in refused.value.way_out


def test_the_limit_is_named_if_it_is_reached_during_the_survey(hosts, monkeypatch):
    read_status = preflight.read_status

    async def read_status_and_fill(access):
        status = await read_status(access)
        for _ in range(2 * MAX_CONNECTIONS):
            connections.enter_context(socket.create_connection((hosts[0], 2181)))
            await asyncio.sleep(0.02)  # the server counts and releases connections in other threads
        return status

    monkeypatch.setattr(preflight, "read_status", read_status_and_fill)
    with contextlib.ExitStack() as connections, pytest.raises(SetupError) as refused:
        survey("zookeeper", *list_urls(hosts[:1]))
    assert "maxClientCnxns" in refused.value.way_out


def test_a_user_who_could_not_clean_up_is_refused(hosts):
    with connect(hosts[1]) as owner:
        owner.set_acls("/", [make_acl("world", "anyone", read=True, write=True, create=True, admin=True)])
        try:
            with pytest.raises(UsageError, match="may not delete a znode under /"):
                survey("zookeeper", *list_urls(hosts[1:]))
            assert owner.get_children("/") == ["zookeeper"]
        finally:
            owner.set_acls("/", OPEN_ACL_UNSAFE)


def test_znodes_that_were_not_inspected_may_be_ephemeral(hosts, monkeypatch):
    with connect(hosts[1]) as owner:
        try:
            for path in ("/menu", "/menu/a", "/menu/b", "/menu/c"):
                owner.create(path)
            assert not survey("zookeeper", *list_urls(hosts[1:])).endangered_by
            monkeypatch.setattr(preflight, "MAX_ZNODES_INSPECTED", 2)
            assert "beyond the first 2 may be ephemeral" in withheld(survey("zookeeper", *list_urls(hosts[1:])))["pause"]
            monkeypatch.undo()
            owner.set_acls("/menu/c", [make_acl("world", "anyone", admin=True)])
            assert "may not read may be ephemeral" in withheld(survey("zookeeper", *list_urls(hosts[1:])))["pause"]
        finally:
            owner.set_acls("/menu/c", OPEN_ACL_UNSAFE)
            owner.delete("/menu", recursive=True)


def test_the_surveys_failing_writes_change_no_znode_and_fire_no_watch(hosts):
    with connect(hosts[1]) as owner:
        owner.sync("/")
        events = []
        before = owner.get_children("/", events.append, include_data=True), owner.exists("/splitbrain-check", events.append)
        survey("zookeeper", *list_urls(hosts[1:]))
        owner.sync("/")
        assert (owner.get_children("/", include_data=True), owner.exists("/splitbrain-check")) == before and not events
