"""`--via` without Docker: finding entry points, routing clients, the check before the load, and the proxies' side of a partition."""

import asyncio
import itertools
import time
from collections import ChainMap
from random import Random
from types import MappingProxyType, SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.clusters.survey import entry_points
from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.clusters.survey.entry_points import parse_via
from splitbrain.harness.core import generators as gen
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite, SetupError, SplitbrainError, UsageError
from splitbrain.harness.core.generators.simulate import simulate
from splitbrain.harness.core.nemesis.fault import Running, View
from splitbrain.harness.core.protocols.cluster import ExcludedContainer
from splitbrain.harness.core.protocols.containers import Container, Instance
from splitbrain.harness.core.protocols.entry_point import VIA, EntryPoint, may_share_sessions
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.run.clients.client_routes import EntryRoutes
from splitbrain.harness.run.preflight.entry_check import EntryCheck
from splitbrain.harness.run.preflight.markers import KINDS
from splitbrain.harness.run.preparation.startup import _list_late_members
from splitbrain.harness.run.preparation.survey import ProjectReport
from splitbrain.harness.store.plan import Plan
from splitbrain.nemeses.partition import Partition
from splitbrain.targets.postgres import Postgres


def make_container(name, command, ports=(), calls=(), **facts):
    processes = (("docker-init", "--"), tuple(command.split()))
    return Container(name=name, service=name.partition("_")[0], processes=processes, ports=ports, calls=calls, **facts)


PROJECT = {
    "n1": make_container("pg1", "postgres", (5432,)),
    "n2": make_container("pg2", "postgres", (5432,)),
    "n3": make_container("lb_1", "haproxy", (5000, 5001), ("pg1",)),
    "n4": make_container("lb_2", "haproxy", (5000, 5001)),
    "n5": make_container("pool", "pgbouncer", (6432, 9127), ("lb_1",)),
    "n6": make_container("edge", "haproxy", (80,), ("app",)),
    "n7": make_container("app", "python3 app.py", (8000,), ("pool",)),
    "n8": make_container("web", "nginx: master", (80,)),
    "n9": make_container("sql", "proxysql", (6033,)),
}
NODES = [Node(name, index, each.service, each.name) for index, (name, each) in enumerate(PROJECT.items())]
SERVERS = ["n1", "n2"]
ENTRY = EntryPoint("lb", 5000, ("n3", "n4"), {"n3": "haproxy", "n4": "haproxy"}, servers=2)


def resolve(text):
    via = parse_via(text)
    names = entry_points.select_entry_nodes(via, NODES, PROJECT, [ExcludedContainer("db_old_1", "excluded by --service", ("old",))])
    entry_points.refuse_servers(via, [node for node in NODES if node.name in names], set(SERVERS) - set(names), PROJECT)
    return names, entry_points.choose_port(via, PROJECT[names[0]], {5432})


def test_look_offers_only_proxies_that_may_lead_to_the_system():
    (system,) = detect_systems(PROJECT)
    rows = entry_points.list_entry_points(system, PROJECT, 5432)
    assert [(row.service, row.containers, row.ports) for row in rows] == [
        ("lb", ["lb_1", "lb_2"], [5000, 5001]),
        ("pool", ["pool"], [6432]),
    ]


def test_via_names_a_service_or_a_container():
    assert resolve("lb:5000") == (["n3", "n4"], 5000)
    assert resolve("lb_2:5001") == (["n4"], 5001)
    assert resolve("pool") == (["n5"], 6432)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        *((text, "a port from 1 to 65535") for text in ("lb:0", "lb:65536", "lb:", ":5000", "lb,pool", "lb:x")),
        ("nope", "names none of the selected"),
        ("old", "excluded by --service"),
        ("pg1", "names a server"),
        ("lb", "--via lb:5000 or --via lb:5001"),
        ("lb:45000", "does not listen on port 45000"),
    ],
)
def test_bad_via_is_refused(text, message):
    with pytest.raises(SplitbrainError, match=message):
        resolve(text)


def test_detected_server_is_no_entry_point():
    with pytest.raises(UsageError, match="names a server"):
        entry_points.refuse_servers(parse_via("pg1"), [Node("n1", 0, instance=Instance("PostgreSQL"))], [], PROJECT)


def test_proxies_behind_the_entry_point_are_traced():
    assert entry_points.trace_proxies(["n5"], SERVERS, PROJECT) == {"n5": "pgbouncer", "n3": "haproxy", "n4": "haproxy"}


@pytest.mark.parametrize(
    ("programs", "shared"), [(["pgbouncer"], True), (["haproxy"], True), (["haproxy", "pgpool"], False), (["pgbouncer", "pgpool"], True)]
)
def test_sessions_count_as_shared_unless_pgpool_owns_them(programs, shared):
    assert may_share_sessions({VIA: ENTRY._replace(proxies=dict(enumerate(programs)))}) is shared


def test_run_waits_for_a_server_that_patroni_has_not_started():
    now = time.time()
    starting = make_container("pg3", "/usr/bin/python3 /usr/bin/patroni patroni.yml", started=now)
    ((reason, limit_s),) = _list_late_members(Plan(""), ProjectReport([], {}, unknown=[starting, PROJECT["n7"]]), now)
    assert "pg3" in reason and limit_s >= 60


class StoreClient:
    def __init__(self, data):
        self.data = data

    def open(self):
        if self.data is None:
            raise Definite("not sent: connection closed")

    def close(self):
        self.data = None

    def read(self, key, ext=None):
        return self.data.get(key)

    def write(self, key, value, ext=None):
        self.data[key] = value


class Store(Target):
    """Servers with one dictionary, behind a proxy that gives each connection the next of its backends."""

    name = "store"

    def __init__(self, own, backends):
        super().__init__({"ready_timeout": 0.1})
        self.own, self.backends = own, itertools.cycle(backends)

    def client_class(self):
        return StoreClient

    def client(self, access):
        host, _ = access.endpoint(5432)
        return StoreClient(self.own if host in SERVERS else next(self.backends))

    async def tidy(self, site, prefix):
        next(self.backends).clear()


def make_routes(target):
    site = ClientSite(NODES[:2], target.opt, lambda node, port: (node.name, port), "abc123")
    accesses = {node.name: target.access(node, site) for node in NODES}
    return EntryRoutes(Running(target, None, accesses.get), SERVERS, ENTRY)


def check_entry(own, *backends):
    target = Store(own, backends)
    asyncio.run(EntryCheck(target, KINDS[0], make_routes(target)).run())


def test_client_of_the_entry_point_finds_no_server():
    routes = make_routes(Store({}, []))
    site = routes.make_access(routes.choose_node(1)).site
    assert [node.name for node in site.nodes] == ["n4"]
    assert {site.endpoint(node, 5432) for node in NODES} == {("n4", 5000)}
    assert routes.make_access("n2").endpoint(5432) == ("n2", 5432)


def test_load_that_names_a_server_goes_to_the_entry_point():
    load = gen.clients([{"f": "read", "node": node} for node in SERVERS])
    assert {op.node for op in simulate(make_routes(Store({}, [])).route_load(load))} == {"n3", "n4"}


def test_each_node_of_the_entry_point_is_checked():
    own = {}
    check_entry(own, own)
    assert sorted(own) == ["abc123-via-1", "abc123-via-n3-1", "abc123-via-n4-1"]


class Untouchable(dict):
    def __setitem__(self, key, value):
        pytest.fail("a foreign cluster was written to")


def test_foreign_cluster_is_refused_without_a_write():
    with pytest.raises(SetupError, match="--via lb:5000 leads to another cluster"):
        check_entry({}, Untouchable())


@pytest.mark.parametrize("foreign", [Untouchable(), None], ids=["answers nothing", "answers with an error"])
@pytest.mark.parametrize("seed", range(3))
def test_one_foreign_backend_of_a_random_balancer_is_refused(foreign, seed):
    own = {}
    with pytest.raises(SetupError, match="has a backend that is foreign"):
        check_entry(own, own, *Random(seed).choices([own, own, foreign], k=500))


def test_entry_point_without_backends_is_refused():
    with pytest.raises(SetupError, match=r"does not lead to this cluster: .* \(connection closed\)"):
        check_entry({}, None)


def test_read_only_entry_point_is_refused():
    own = {}
    with pytest.raises(SetupError, match="accepts no writes"):
        check_entry(own, MappingProxyType(own))


def test_writable_copy_is_refused_and_cleaned():
    own, copy = {}, {}
    with pytest.raises(SetupError, match="does not write to these servers"):
        check_entry(own, ChainMap(copy, own))
    assert not copy


@pytest.mark.parametrize(
    ("targets", "clients_with", "links"),
    [
        (["n1"], "all", {"n1-n2"}),
        (["n1"], "others", {"n1-n2", "n1-n3", "n1-n4"}),
        (["n1"], "target", {"n1-n2", "n2-n3", "n2-n4"}),
        (["n1", "n3"], "all", {"n1-n2", "n1-n4", "n2-n3", "n3-n4"}),
    ],
)
def test_proxies_take_the_clients_side_of_a_partition(targets, clients_with, links):
    view = View(["n1", "n2", "n3", "n4"], {}, None, Random(1), 1.0, cluster=SimpleNamespace(entry_point=ENTRY))
    pairs = asyncio.run(Partition()._pairs(targets, {"shape": "split", "clients_with": clients_with}, view))
    assert {"-".join(sorted(pair)) for pair in pairs} == links


@pytest.mark.parametrize(
    ("on_replica", "writes", "reads", "model"),
    [(False, True, "primary", "serializable"), (True, False, "any", "snapshot-isolation"), (True, True, "any", "read-committed")],
)
def test_promise_follows_the_balancing_of_reads(monkeypatch, on_replica, writes, reads, model):
    async def ask(statement, *values):
        if statement.startswith("update") and not writes:
            raise Definite("25006 read-only transaction")
        return [(on_replica,)]

    monkeypatch.setattr(Postgres.client_type, "_get_connection", AsyncMock(return_value=SimpleNamespace(ask=ask)))
    target = Postgres(read_target_options(Postgres, {"isolation": "serializable"}))
    warning = asyncio.run(target.adapt_to_entry_point(make_routes(target).make_access("n3")))
    assert (bool(warning), target.opt["reads"], target.model()) == (on_replica, reads, model)
