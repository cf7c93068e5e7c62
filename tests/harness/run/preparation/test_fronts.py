"""The trial of a copy's proxies, the choice of the load's way, and the wait for restarted proxies. Ports are lists of fake backends."""

import asyncio
import itertools
from types import SimpleNamespace

import pytest

from splitbrain.harness.clusters.survey.client_site import ClientSite
from splitbrain.harness.clusters.survey.entry_points import EntryPointRow
from splitbrain.harness.core.errors import AccessError, Definite, SetupError
from splitbrain.harness.core.failures import find_failure
from splitbrain.harness.core.failures.layout import Layout
from splitbrain.harness.core.failures.steps import await_service
from splitbrain.harness.core.nemesis.fault import Running
from splitbrain.harness.core.protocols import capabilities
from splitbrain.harness.core.protocols.cluster import Status
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.protocols.target import Target
from splitbrain.harness.core.records.fronts import Front, ProxyContainer, Way
from splitbrain.harness.run.load import restarted_proxies
from splitbrain.harness.run.preflight.markers import choose_marker_kind
from splitbrain.harness.run.preflight.proxy_probe import ProxyProbe
from splitbrain.harness.run.preparation import fronts
from splitbrain.harness.run.preparation.run_commands import list_other_options
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.run.preparation.way_in import WayIn, choose_way_in

PRIMARY, REPLICA, FOREIGN, CLOSED, LOCKED = "primary", "replica", "foreign", "closed", "locked"
SERVER = Node("db", 0, label="db")


class SetClient:
    def __init__(self, store, backend):
        self.store = store
        self.backend, self.data = backend, store.foreign if backend == FOREIGN else store.own

    async def open(self):
        self.store.sessions += 1
        if self.store.sessions > self.store.most_sessions:
            raise Definite("not sent: the pool is full")
        if self.backend in (CLOSED, LOCKED):
            raise Definite("not sent: connection closed")

    async def close(self):
        self.store.sessions -= 1

    async def add(self, key, element, ext=None):
        if self.backend == REPLICA:
            raise Definite("read-only")
        self.data.setdefault(key, []).append(element)

    async def elements(self, key, ext=None):
        return self.data.get(key, [])


class Store(Target):
    """Each new connection to a port gets the next of its backends."""

    name = "store"
    sessions, most_sessions = 0, 100

    def __init__(self, ports):
        super().__init__({"ready_timeout": 0.02})
        self.own, self.foreign, self.ports_of = {}, {}, {}
        for label, backends in {"db:1": [PRIMARY], **ports}.items():
            self.route(label, backends)

    def route(self, label, backends):
        host, port = label.split(":")
        self.ports_of[host, int(port)] = itertools.cycle(backends)

    def client_class(self):
        return SetClient

    def client(self, access):
        return SetClient(self, next(self.ports_of[access.endpoint(1)]))

    async def check_login(self, access, port):
        if self.client(access).backend == LOCKED:
            raise AccessError("no such user")


@pytest.fixture(autouse=True)
def _hurry(monkeypatch):
    monkeypatch.setattr(fronts, "PATIENCE_S", 0.02)
    monkeypatch.setattr(fronts, "ROUND_PAUSE_S", 0.001)
    monkeypatch.setattr(restarted_proxies, "RETRY_INTERVAL_S", 0.001)
    monkeypatch.setattr("splitbrain.harness.run.preflight.proxy_probe.RETRY_INTERVAL_S", 0.001)


def list_proxies(store):
    names = dict.fromkeys(host for host, _ in store.ports_of if host != "db")
    return {name: tuple(port for host, port in store.ports_of if host == name) for name in names}


def make_site(store, nodes):
    return ClientSite(nodes, store.opt, lambda node, port: (node.name, port), "abc123")


def try_front(store, calls=None):
    async def locate_ports(name, ports, avoid):
        return {port: (name, port) for port in ports}, []

    seen = {name: Container(name=name, service=name, ports=ports) for name, ports in list_proxies(store).items()}
    nodes = [Node(name, 1, label=name) for name in seen]
    project = SimpleNamespace(nodes=nodes, seen=seen, locate_ports=locate_ports, read_calls=lambda: calls or {})
    system = SystemReport("store", "Store", [], entry_points=[EntryPointRow(name, "haproxy", [name], []) for name in seen])
    trial = fronts.FrontTrial(project, system, store, make_site(store, [SERVER]), choose_marker_kind(SetClient, capabilities.Set), 5)
    return asyncio.run(trial.run(list(seen.values())))


@pytest.mark.parametrize(
    ("ports", "via", "named"),
    [
        ({"lb:7000": [CLOSED], "lb:5001": [REPLICA], "lb:5000": [PRIMARY]}, "lb:5000", "lb:5000"),
        ({"lb:5000": [REPLICA]}, "", "lb:5000 accepts no writes"),
        ({"lb:5000": [PRIMARY, PRIMARY, REPLICA]}, "", "lb:5000 accepts"),
        ({"lb:80": [CLOSED], "lb:5000": [LOCKED]}, "", "lb:5000 refuses"),
        ({"a:5000": [PRIMARY], "b:6432": [PRIMARY]}, "", "a:5000 and b:6432"),
        ({"a:5000": [PRIMARY], "b:6432": [LOCKED]}, "a:5000", "a:5000"),
    ],
)
def test_the_load_takes_the_only_port_that_accepts_writes(ports, via, named):
    way_in = choose_way_in(try_front(Store(ports)), fails_over=True)
    assert way_in.via == via
    assert named in way_in.says


def test_nothing_is_written_to_another_system():
    store = Store({"lb:5000": [FOREIGN]})
    assert try_front(store).ways == ()
    assert store.foreign == {}


def test_a_proxy_gets_time_for_its_health_checks(monkeypatch):
    monkeypatch.setattr(fronts, "PATIENCE_S", 10.0)
    store = Store({"lb:5000": [CLOSED]})
    store.ports_of["lb", 5000] = itertools.chain([CLOSED] * 4, [REPLICA] * 2, itertools.repeat(PRIMARY))
    assert try_front(store).ways == (Way("lb", 5000),)


def test_a_pool_that_is_too_small_for_the_load_is_no_way_in(monkeypatch):
    monkeypatch.setattr("splitbrain.harness.run.preflight.markers.REQUESTS_PER_CALL", 0.01)  # the other clients wait until their timeout
    store = Store({"pool:6432": [PRIMARY]})
    store.most_sessions = 4
    assert choose_way_in(try_front(store), fails_over=False).via == ""


def test_a_chain_is_entered_at_its_outer_end():
    front = try_front(Store({"lb:5000": [PRIMARY], "pool:6432": [PRIMARY]}), calls={"pool": {"lb"}})
    assert front.ways == (Way("pool", 6432), Way("lb", 5000, is_inner=True))
    assert choose_way_in(front, fails_over=True).via == "pool:6432"


def test_the_pooler_of_todays_primary_is_no_way_in():
    front = try_front(Store({"pool1:6432": [PRIMARY], "pool2:6432": [REPLICA]}))
    assert choose_way_in(front, fails_over=True).via == ""
    assert choose_way_in(front, fails_over=False).via == "pool1:6432"


def test_a_project_without_proxies_gets_no_note():
    assert choose_way_in(Front(), fails_over=True) == WayIn()


def test_an_unknown_program_on_the_servers_port_is_tried():
    programs = {"relay": ("socat", 5432), "app": ("node", 3000), "pool": ("pgbouncer", 6432), "sql": ("proxysql", 6033)}
    others = [Container(name=name, service=name, processes=((program,),), ports=(port,)) for name, (program, port) in programs.items()]
    candidates = fronts.list_candidates(SystemReport("postgres", "PostgreSQL", []), ProjectReport([], {}, unknown=others))
    assert [each.name for each in candidates] == ["relay", "pool"]


def test_suggested_commands_keep_the_load_direct():
    assert list_other_options({"via": "none"}, {"via"}) == ["--via", "none"]
    assert list_other_options({"via": "lb"}, {"via"}) == []


def test_each_service_is_restarted_in_turn():
    proxies = tuple(ProxyContainer(name, name[:-1], (1,)) for name in ("pool1", "pool2", "lb1"))
    layout = Layout(3, 1, True, 10.0)
    design = find_failure("proxy-restart").design(layout._replace(proxies=proxies), 50)
    assert [line["target"] for line in design.lines] == [["pool1", "pool2"], ["lb1"]]
    assert not design.inapplicable
    assert find_failure("proxy-restart").design(layout, 50).inapplicable


def test_a_takeover_leaves_a_proxy_the_time_to_follow():
    layout = Layout(3, 1, True, 10.0, proxies=(ProxyContainer("lb", "lb", (1,)),))
    direct_s, routed_s = (float(await_service(layout._replace(has_front=each)).partition("s")[0]) for each in (False, True))
    assert routed_s > direct_s + 15


def restart_proxies(logs, before, after, exited=(), limit_s=0.02):
    """Return the events for the proxies whose ports change like this. "lb" is behind the others."""
    store, events = Store(before), []
    proxies = [ProxyContainer(name, name, ports, is_inner=name == "lb") for name, ports in list_proxies(store).items()]
    nodes = {node.name: node for node in [SERVER, *(Node(proxy.name, 1, label=proxy.name) for proxy in proxies)]}

    async def status(node):
        return Status(False, exit_code=1) if node in exited else Status(True)

    site = make_site(store, [SERVER])
    running = Running(store, SimpleNamespace(nodes=nodes.values(), status=status), lambda name: store.access(nodes[name], site))

    async def play():
        probe = ProxyProbe(running, ["db"], proxies)
        await probe.learn()
        store.opt = {"ready_timeout": limit_s}
        for label, backends in after.items():
            store.route(label, backends)
        sink = SimpleNamespace(emit=events.append)
        assert await restarted_proxies.RestartedProxies(probe, running, sink, logs, print, asyncio.Event()).wait() == events

    asyncio.run(play())
    return events


@pytest.mark.parametrize(
    ("before", "after", "broken"),
    [
        ({"pool:1": [PRIMARY], "ro:1": [REPLICA]}, {}, []),
        ({"pool:1": [PRIMARY]}, {"pool:1": [CLOSED, CLOSED, PRIMARY]}, []),
        ({"pool:1": [PRIMARY]}, {"pool:1": [REPLICA]}, ["pool"]),
        ({"pool:1": [PRIMARY], "ro:1": [REPLICA]}, {"ro:1": [CLOSED]}, ["ro"]),
        ({"pool:1": [PRIMARY], "lb:1": [PRIMARY]}, {"pool:1": [CLOSED], "lb:1": [CLOSED]}, ["lb"]),
    ],
)
def test_a_proxy_must_serve_as_it_did(tmp_path, before, after, broken):
    events = restart_proxies(tmp_path, before, after, limit_s=0.02 if broken else 10.0)
    assert [(event.node, event.doubt) for event in events] == [(node, "") for node in broken]


def test_a_proxy_that_has_exited_is_quoted(tmp_path):
    (tmp_path / "pool").mkdir()
    (tmp_path / "pool/service.log").write_text("FATAL pidfile exists\n")
    (event,) = restart_proxies(tmp_path, {"pool:1": [PRIMARY]}, {"pool:1": [CLOSED]}, exited=["pool"])
    assert event.is_stuck
    assert "FATAL pidfile exists" in event.says


def test_a_proxy_is_not_blamed_for_its_servers(tmp_path):
    (event,) = restart_proxies(tmp_path, {"pool:1": [PRIMARY]}, {"pool:1": [REPLICA], "db:1": [REPLICA]})
    assert event.doubt


def test_a_proxy_that_never_served_is_not_restarted(tmp_path):
    with pytest.raises(SetupError, match="pool does not serve"):
        restart_proxies(tmp_path, {"pool:1": [CLOSED]}, {})
