"""Tests detecting the systems in a project from recorded container facts. No Engine and no cluster."""

from types import SimpleNamespace

import msgspec
import pytest

from splitbrain.harness.cli.commands import look_command
from splitbrain.harness.cli.diagnostics.draft import write_draft
from splitbrain.harness.clusters.attached.facts import _read_file_variables
from splitbrain.harness.clusters.attached.sockets import find_called_ports, parse_listening_ports
from splitbrain.harness.clusters.docker.engine.container_files import read_small_file
from splitbrain.harness.clusters.survey.detection import (
    adopt_instance_options,
    describe_undetected,
    detect_instances,
    detect_systems,
    instance_for_node,
)
from splitbrain.harness.core.decisions.target_loading import read_target_options
from splitbrain.harness.core.errors import Definite, SetupError, UsageError
from splitbrain.harness.core.protocols.containers import Container, Instance, Survey
from splitbrain.harness.core.protocols.site import Node
from splitbrain.harness.core.settings.registry import find
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.run_commands import format_risky_command, format_run_command
from splitbrain.harness.run.preparation.selection import select_system
from splitbrain.harness.run.preparation.survey import (
    NodeRow,
    ProjectReport,
    SystemReport,
    _apply_survey,
    _inspect_system,
)
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.resolve import check_fit, list_supported_workloads, make_target, supports_workload
from splitbrain.targets.redis import Redis
from tests.harness.clusters.docker.made_up_files import FileEngine

SECRET = "s3cret of the stall"
SENTINEL = """printf '%s\\n' 'port 26379' "sentinel auth-pass stall \\"$REDIS_PASSWORD\\"" > /data/sentinel.conf
exec redis-server /data/sentinel.conf --sentinel"""


def container(name, *processes, command=(), ports=(), **env):
    seen = tuple(tuple(each.split()) for each in processes)
    return Container(name=name, image="stall", command=command or seen[0], processes=seen, ports=ports, env=env)


STALL = {
    "n1": container("exporter", "busybox httpd -p 9121", ports=(9121,), REDIS_PASSWORD=SECRET),
    "n2": container(
        "redis", "redis-server *:6379", "redis-cli ping", command=("redis-server", "--requirepass", SECRET, "--appendonly", "yes")
    ),
    "n3": container("replica", "redis-server *:6380", command=("redis-server", "--port", "6380", "--replicaof", "redis", "6379")),
    "n4": container("sentinel", "redis-server *:26379 [sentinel]", command=("sh", "-c", SENTINEL), REDIS_PASSWORD=SECRET),
}


def test_systems_are_detected_from_running_processes():
    (found,) = detect_systems(STALL)
    assert found.target == "redis" and found.title == "Redis"
    assert {name: (each.role, each.serves, each.ports) for name, each in found.instances.items()} == {
        "n2": ("", True, {"client": 6379}),
        "n3": ("", True, {"client": 6380}),
        "n4": ("sentinel", False, {"sentinel": 26379}),
    }
    assert found.instances["n2"].options["password"] == SECRET


@pytest.mark.parametrize(
    ("process", "env", "port", "options"),
    [
        ("etcd --listen-client-urls=http://0.0.0.0:2479,http://127.0.0.1:4001", {}, 2479, {}),
        ("etcd --listen-client-urls https://0.0.0.0:2379", {}, 2379, {"tls": True}),
        ("/usr/local/bin/etcd", {"ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2380", "ETCD_ROOT_PASSWORD": SECRET}, 2380, "root"),
        ("etcd", {}, 2379, {}),
    ],
)
def test_etcd_is_detected_from_flags_or_variables(process, env, port, options):
    (found,) = detect_systems({"n1": container("store", process, **env)})
    expected = {"user": "root", "password": SECRET} if options == "root" else options
    assert found.target == "etcd" and found.instances["n1"].ports == {"client": port} and found.instances["n1"].options == expected


def test_patronis_etcd_is_a_helper_and_not_a_separate_system():
    server = container("pg", "python3 /usr/bin/patroni p.yml", "postgres -D /data", PATRONI_SUPERUSER_PASSWORD=SECRET)
    store = container("store", "etcd --listen-client-urls=http://0.0.0.0:2379")
    (found,) = detect_systems({"n1": store, "n2": server})
    assert found.target == "postgres" and found.title == "PostgreSQL" and found.instances["n2"].options["password"] == SECRET
    assert (found.instances["n1"].role, found.instances["n1"].serves) == ("etcd, for failovers", False)
    assert [each.target for each in detect_systems({"n1": store, "n2": container("pg", "postgres -D /data")})] == ["etcd", "postgres"]


def test_image_name_or_sentinels_alone_are_not_a_system():
    named = msgspec.structs.replace(container("redis", "busybox httpd -p 6379", ports=(6379,)), image="redis:7")
    assert detect_systems({"n1": named, "n2": STALL["n4"]}) == []


@pytest.mark.parametrize(
    ("seen", "system", "port", "password"),
    [
        (container("a", "valkey-server *:6379", VALKEY_PASSWORD="p"), "Valkey", 6379, "p"),
        (container("a", "redis-server 0.0.0.0:7000", command=("/run.sh",), REDIS_PASSWORD="p q"), "Redis", 7000, "p q"),
        (container("a", "redis-server *:1", command=("sh", "-c", 'redis-server --requirepass "$PW"'), PW="it's"), "Redis", 1, "it's"),
        (container("a", "redis-server *:1", command=("sh", "-ec", "redis-server --requirepass ${PW:-none}")), "Redis", 1, "none"),
        (container("a", "/usr/bin/redis-server --port 7001", ports=(7001,)), "Redis", 7001, ""),  # it may not change its title
        (container("a", "redis-server x", command=("sh", "-c", "redis-server --port 7002;"), ports=(7002,)), "Redis", 7002, ""),
        (container("a", "redis-server *:1", REDIS_ARGS="--requirepass it's"), "Redis", 1, "it's"),
    ],
)
def test_port_and_password_are_found_in_their_usual_places(seen, system, port, password):
    found = Redis.recognise(seen)
    assert (found.system, found.ports["client"], found.options["password"]) == (system, port, password)


def test_credentials_reach_the_target_but_are_not_stored_on_nodes():
    target = make_target(Plan(target="redis"))
    instances = detect_instances(target, STALL)
    adopt_instance_options(target, instances)
    assert target.opt["password"] == SECRET
    seen = msgspec.structs.replace(STALL["n2"], networks={"back": "10.0.0.2", "front": "10.1.0.2"})
    node = Node("n2", 1, instance=instance_for_node(instances["n2"], seen))
    assert SECRET not in repr(node) and node.instance.addresses == ("10.0.0.2", "10.1.0.2")
    given = Redis({**read_target_options(Redis, {}), "password": "given"})
    adopt_instance_options(given, instances)
    assert given.opt["password"] == "given"
    with pytest.raises(UsageError, match="would be stored") as refused:
        make_target(Plan(target="redis", target_options={"password": SECRET}))
    assert SECRET not in str(refused.value)


def test_proxy_is_described_as_a_proxy():
    seen = container("front", "haproxy -f /h.cfg", ports=(5000,))
    assert describe_undetected(seen) == "is a proxy, haproxy, listening on 5000: the run's clients bypass it unless --via names it"
    assert describe_undetected(container("web", "nginx -g x", ports=(80,))) == "runs nginx, listening on 80"


def test_detected_node_is_hashable():
    node = Node("n2", 1, instance=instance_for_node(detect_instances(Redis, STALL)["n2"], STALL["n2"]))
    assert node.instance.ports and {node: 1}[node] == 1


def test_undeclared_option_is_named_in_the_error():
    with pytest.raises(UsageError, match="'token', which it does not declare"):
        adopt_instance_options(make_target(Plan(target="redis")), {"n1": Instance("Redis", options={"token": "x"})})


async def test_failed_preflight_check_is_reported_and_not_raised(monkeypatch):
    async def survey(self, site):
        raise Definite("55P03 a table is locked")

    async def silent(self, site):
        raise ConnectionResetError  # which has no words

    async def site(*_):
        return SimpleNamespace(nodes=[])

    monkeypatch.setattr(Redis, "survey", survey)
    (system,) = detect_systems(STALL)
    there = SimpleNamespace(nodes=[Node(name, 0, label=each.name) for name, each in STALL.items()], seen=STALL, site=site)
    found = await _inspect_system(there, system, {})
    assert "55P03 a table is locked" in found.wrong and found.way_out
    monkeypatch.setattr(Redis, "survey", silent)
    assert (await _inspect_system(there, system, {})).wrong.endswith("the connection was reset")


def found(**more):
    return SystemReport("redis", "Redis", [NodeRow("n1", "redis", "primary")], workload="set", **more)


def test_suggested_command_spells_out_all_automatic_choices():
    one = found()
    _apply_survey(
        one, Survey(roles={"n1": "replica"}, failover_s=7.0, holds="7 keys", losing={"kill": "why"}, schedule="abandoned-primary")
    )
    assert one.nodes[0].role == "replica"
    plan = Plan(target="", compose="my shop", time_limit=60, target_options={"password": "env:PW"})
    shows = "--workload set --nemesis default -o password=env:PW -o T=7 --time-limit 60"
    assert format_run_command(plan, one) == f"splitbrain run redis --compose 'my shop' {shows}"
    assert plan.target == "" and plan.target_options == {"password": "env:PW"}
    assert "--time-limit" not in format_run_command(Plan(target="", compose="shop", round_limit=300), one)
    assert format_risky_command(plan, one, ["kill"]) == f"splitbrain run redis --compose 'my shop' {shows}".replace(
        "--nemesis default", "--nemesis kill"
    )


def test_expiring_lock_is_not_offered_as_a_mutex():
    redis, postgres = (find("targets", name)({}).client_class() for name in ("redis", "postgres"))
    assert supports_workload(redis, "lock") and not supports_workload(redis, "mutex") and supports_workload(postgres, "mutex")
    assert "lock" in list_supported_workloads(redis) and "fenced-mutex" not in list_supported_workloads(redis)
    both = find("targets", "zookeeper")({}).client_class()  # locks that expire, and others that do not
    assert {"lock", "mutex", "fenced-mutex"} <= set(list_supported_workloads(both))


def test_suggested_command_has_no_secrets_or_foreign_options():
    given = {"password": SECRET, "sentinel_password": "env:PW", "database": "stock"}
    shown = format_run_command(Plan(target="", compose="shop", target_options=given), found())
    assert "-o password=env:NAME -o sentinel_password=env:PW " in shown and SECRET not in shown and "stock" not in shown


def test_suggested_command_names_no_fault_that_was_withheld():
    plan, suggested = Plan(target="", compose="shop"), ["partition", "kill"]
    assert "--nemesis default " in format_run_command(plan, found(suggested=suggested, faults=["partition"]))
    assert "--nemesis default " in format_run_command(plan, found(suggested=suggested, faults=[]))


@pytest.mark.parametrize(
    ("looked", "seen", "way_out"),
    [
        (ProjectReport([], {"web": "runs nginx"}), r"web \(runs nginx\)", "docs/guides/write-a-target.md"),
        (ProjectReport([found(), found()], {}), "Redis.* and Redis", "; or splitbrain run redis"),
        (ProjectReport([found(wrong="it is broken already", way_out="mend it")], {}), "broken already", "mend it"),
    ],
)
def test_run_is_refused_without_exactly_one_complete_system(looked, seen, way_out):
    plan = Plan("", compose="shop")
    with pytest.raises(SetupError, match=seen) as refused:
        select_system(Request(plan), Facts(plan, looked))
    assert way_out in refused.value.way_out


@pytest.mark.parametrize(("target", "seen"), [("", "no supported system was detected"), ("redis", "redis was not detected")])
def test_error_for_empty_hosts_has_no_empty_list(monkeypatch, target, seen):
    monkeypatch.setattr(look_command, "inspect_selection", lambda plan: ProjectReport([], {}))
    with pytest.raises(SetupError) as refused:
        look_command.look_command(Plan(target, ssh_hosts=["h1", "h2"]), as_json=False)
    assert refused.value.seen == seen


def test_listening_ports_exclude_loopback():
    rows = ["0100007F:1F90 00000000:0000 0A", "00000000:18EB 00000000:0000 0A", "020014AC:18EB 030014AC:A0F2 01"]
    rows += [f"{address}:1F91 {'0' * 32}:0000 0A" for address in (f"{'0' * 24}01000000", f"{'0' * 16}FFFF00000100007F")]  # ::1, and Java's
    assert parse_listening_ports("\n".join(f"   {i}: {row} rest" for i, row in enumerate(rows))) == (6379,)


def test_only_an_open_connection_from_the_caller_makes_a_port_called():
    rows = [f"00000000:{port:04X} 00000000:0000 0A" for port in (7000, 8000, 9000)]
    rows += ["020014AC:1B58 030014AC:A0F2 01", "020014AC:1F40 030014AC:A0F3 06", "020014AC:2328 010014AC:A0F4 01"]
    rows += ["020014AC:A0F5 030014AC:1F40 01"]  # its own call
    assert find_called_ports("\n".join(f"   {i}: {row} rest" for i, row in enumerate(rows)), ["172.20.0.3"]) == (7000,)


def test_secret_is_read_from_its_file_variable():
    files = {"/run/secrets/db": b"s3cret \n", "/etc/ssl/all.pem": b"x" * 5000}

    env = {
        "DB_PASSWORD_FILE": "/run/secrets/db",
        "SSL_CERT_FILE": "/etc/ssl/all.pem",
        "USER_FILE": "/none",
        "A_FILE": "/run/secrets/db",
        "A": "1",
    }
    engine = FileEngine(files)
    assert _read_file_variables(lambda path, limit: read_small_file(engine, "id", path, limit), env) == {"DB_PASSWORD": "s3cret"}


def test_drafted_target_for_an_unknown_system_loads(tmp_path):
    file = tmp_path / "mydb.py"
    seen = [container("web", "busybox httpd", ports=(80,)), *(container(f"db{i}", "/opt/my-dbd -x", ports=(5000, 5001)) for i in (1, 2))]
    write_draft(file, seen)
    target = make_target(Plan(target=str(file)))
    assert (target.name, target.ports) == ("my_dbd", {"client": 5000})
    assert target.recognise(seen[1]).system == "my-dbd" and target.recognise(seen[0]) is None
    check_fit(target, find("workloads", "set"), {})
    with pytest.raises(UsageError, match="already exists"):
        write_draft(file, seen)
    with pytest.raises(UsageError, match="listens"):
        write_draft(tmp_path / "other.py", [container("job", "sleep 1")])


@pytest.mark.parametrize("trouble", ["", "store has no leader", None])
async def test_system_is_broken_if_its_failover_helper_is(monkeypatch, trouble):
    async def whole(*_):
        return Survey()

    async def site(*_):
        return SimpleNamespace(nodes=[])

    async def of_store(*_):
        if trouble is None:
            raise UsageError("store refuses the login")
        return Survey(trouble=trouble)

    monkeypatch.setattr(find("targets", "postgres"), "survey", whole)
    monkeypatch.setattr(find("targets", "etcd"), "survey", of_store)
    seen = {"n1": container("db", "postgres", "python3 patroni"), "n2": container("store", "etcd")}
    (system,) = detect_systems(seen)
    found = await _inspect_system(SimpleNamespace(nodes=[], seen=seen, site=site), system, {})
    assert found.wrong == (f"it is already unhealthy: it needs etcd for failovers, and {trouble}" if trouble else "")


def test_look_does_not_advise_itself(monkeypatch):
    monkeypatch.setattr(look_command, "inspect_selection", lambda plan: ProjectReport([], {}))
    with pytest.raises(SetupError) as refused:
        look_command.look_command(Plan("", ssh_hosts=["h1"]), as_json=False)
    assert "`splitbrain look`" not in refused.value.way_out


def test_no_system_file_is_suggested_for_ssh_hosts(monkeypatch):
    monkeypatch.setattr("splitbrain.harness.run.preparation.facts.inspect_hosts", lambda *_: ProjectReport([], {}))
    with pytest.raises(SetupError) as raised:
        look_command.look_command(Plan("", ssh_hosts=["n1"]), as_json=False)
    assert "TOML" not in raised.value.way_out and "--ssh-hosts" in raised.value.way_out
