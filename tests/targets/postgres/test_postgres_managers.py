"""pg_auto_failover and repmgr without servers. The process titles are those of the projects in bench/failover."""

import contextlib
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.attached.facts import add_named_files
from splitbrain.harness.core.errors import Definite
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.site import Node
from splitbrain.targets.postgres import Postgres, topology
from splitbrain.targets.postgres.managers import inspect_manager
from tests.targets.tls_servers import make_target

SERVER = "/usr/lib/postgresql/15/bin/postgres -D /data -p 5432"
REPMGRD = (SERVER, "postgres: checkpointer", "repmgrd -f /opt/repmgr.conf --daemonize=false")
NO_ENTRY = Definite("not sent: FATAL: no pg_hba.conf entry for host")


def make_container(*titles, name="db", **facts):
    processes = tuple(tuple(title.split()) for title in titles)
    return Container(name=name, command=processes[0], processes=processes, **facts)


def make_site(monkeypatch, *servers):
    """Return a site of imitated servers, each a role with {part of a query: its only value}, or with the error of its login."""
    nodes = [
        Node(f"n{index + 1}", index, instance=Instance("PostgreSQL", role, serves=role not in ("monitor", "witness")))
        for index, (role, _) in enumerate(servers)
    ]

    @contextlib.asynccontextmanager
    async def connect(access):
        answers = servers[access.node.index][1]
        if isinstance(answers, Exception):
            raise answers

        async def ask(statement):
            return [(value,) for part, value in answers.items() if part in statement]

        yield SimpleNamespace(ask=ask)

    monkeypatch.setattr(topology, "connect", connect)
    return SimpleNamespace(nodes=nodes)


def make_primary(timeline, read_only="off"):
    return {"select pg_is_in_recovery": False, "select not": True, "pg_walfile_name": f"{timeline:08X}", "read_only": read_only}


@pytest.mark.parametrize("command", ["pg_autoctl create monitor --auth trust --run", "pg_autoctl run"])
def test_the_monitor_is_a_node_without_clients_or_login(command):
    monitor = make_container(command, "pg_autoctl: monitor listener", SERVER, env={"PGUSER": "autoctl"})
    instance = Postgres.recognise(monitor)
    assert (instance.role, instance.serves, instance.options) == ("monitor", False, {})


@pytest.mark.parametrize("server", [SERVER, "pg_basebackup -w"])
def test_a_data_node_has_the_login_of_its_command(server):
    command = "pg_autoctl create postgres --username app --dbname shop --monitor postgresql://autoctl_node@monitor/pg_auto_failover"
    instance = Postgres.recognise(make_container(command, "pg_autoctl: node active", server))
    assert instance.serves and (instance.options["user"], instance.options["database"]) == ("app", "shop")


@pytest.mark.parametrize(("error", "is_ready"), [(NO_ENTRY, True), (Definite("not sent: Connection refused"), False)])
async def test_a_monitor_that_refuses_the_login_is_ready(monkeypatch, error, is_ready):
    site, target = make_site(monkeypatch, ("monitor", error)), make_target("postgres")
    assert (await target.ready(target.access(site.nodes[0], site)) is None) == is_ready


@pytest.mark.parametrize(("monitor", "failover_s", "is_assumed"), [({"pg_settings": 11_000}, 16, False), (NO_ENTRY, 55, True)])
async def test_the_failover_time_is_read_or_said_to_be_assumed(monkeypatch, monitor, failover_s, is_assumed):
    manager = await inspect_manager(make_site(monkeypatch, ("monitor", monitor), ("pg_autoctl", {})), {})
    assert (manager.failover_s, bool(manager.hidden), manager.rejoins) == (failover_s, is_assumed, True)


async def test_a_promoted_standby_that_is_still_read_only_is_no_primary(monkeypatch):
    site = make_site(monkeypatch, ("pg_autoctl", make_primary(1)), ("pg_autoctl", make_primary(2, read_only="on")))
    assert await make_target("postgres").primaries(site) == ["n1"]


@pytest.mark.parametrize(
    ("container", "role"),
    [
        (make_container(*REPMGRD, calls=("pg1",)), "witness"),
        (make_container(*REPMGRD, name="pg-witness-0"), "witness"),
        (make_container(*REPMGRD, env={"REPMGR_NODE_TYPE": "witness"}), "witness"),
        (make_container(*REPMGRD), "repmgrd"),  # a primary without standbys
        (make_container(*REPMGRD, name="witness_pg1_1", service="pg1"), "repmgrd"),
        (make_container(*REPMGRD, "postgres: 15/main: walsender repmgr streaming", calls=("pg2",)), "repmgrd"),
        (make_container(*REPMGRD, "postgres: startup recovering 0001", calls=("pg1",)), "repmgrd"),
    ],
)
def test_a_witness_gets_no_clients(container, role):
    instance = Postgres.recognise(container)
    assert (instance.role, instance.serves) == (role, role != "witness")


def test_the_failover_time_follows_repmgr_conf():
    config = "conninfo='host=pg-0 connect_timeout=5'\nreconnect_attempts='3'\nreconnect_interval = 4\n#reconnect_interval=99\n"
    container = add_named_files(make_container(*REPMGRD), lambda path, limit: {"/opt/repmgr.conf": config}[path])
    assert Postgres.recognise(container).failover_s == (2 + 5) + 3 * (4 + 5) + 3


async def test_a_former_primary_that_returns_is_not_ready(monkeypatch):
    site, target = make_site(monkeypatch, ("repmgrd", make_primary(9)), ("repmgrd", make_primary(10))), make_target("postgres")
    assert await target.primaries(site) == ["n2", "n1"]
    assert "second primary" in await target.ready(target.access(site.nodes[0], site))
    assert await target.ready(target.access(site.nodes[1], site)) is None


async def test_data_is_removed_from_a_former_primary_that_looks_like_a_witness(monkeypatch):
    copy, witness = {"system_identifier": 7}, {"system_identifier": 8}
    site = make_site(monkeypatch, ("repmgrd", make_primary(2) | copy), ("witness", copy), ("witness", witness), ("witness", NO_ENTRY))
    target, cleaned = make_target("postgres"), []

    async def remove_run(access, prefix):
        cleaned.append(access.node.name)
        return 1

    monkeypatch.setattr(target, "remove_run", remove_run)
    assert await target.tidy(site, "abc123-") == 2 and cleaned == ["n1", "n2"]


async def test_a_killed_container_is_not_mistaken_for_this_machine(monkeypatch):
    monkeypatch.setattr("psycopg.AsyncConnection.connect", lambda **settings: pytest.fail("libpq would use its default host"))
    with pytest.raises(Definite, match="no address"):
        await topology.PostgresConnection(("", 5432), {}, 1).open()


@pytest.mark.parametrize(("libraries", "is_missed"), [("pgaudit, repmgr", True), ("pgaudit", False)])
async def test_a_manager_that_is_set_up_but_not_found_is_reported(monkeypatch, libraries, is_missed):
    manager = await inspect_manager(make_site(monkeypatch, ("", {"shared_preload_libraries": libraries})), {})
    assert (manager.name, bool(manager.warnings)) == ("", is_missed)
