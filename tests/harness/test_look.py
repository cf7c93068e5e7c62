"""Tests detecting the systems in a project from recorded container facts. No Engine and no cluster."""

import io
import tarfile
from types import SimpleNamespace

import msgspec
import pytest
from docker.errors import APIError

from splitbrain.harness.by_hand.look import Found, Looked, Row, _survey, _tell, only_one
from splitbrain.harness.cli.look_command import command, risky
from splitbrain.harness.clusters.docker.facts import _in_files, listening
from splitbrain.harness.clusters.recognised import adopt, carried, instances_of, no_instance, systems
from splitbrain.harness.errors import Definite, SetupError, UsageError
from splitbrain.harness.registry import find
from splitbrain.harness.setup import check_fit, fits, make_target, served
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.systems.draft import write
from splitbrain.harness.systems.facts import Container, Instance, Survey
from splitbrain.harness.target import Node
from splitbrain.harness.target_loading import target_options
from splitbrain.targets.redis import Redis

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


def test_a_project_is_taken_apart_by_what_runs():
    (found,) = systems(STALL)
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
def test_an_etcd_is_known_by_its_flags_or_variables(process, env, port, options):
    (found,) = systems({"n1": container("store", process, **env)})
    expected = {"user": "root", "password": SECRET} if options == "root" else options
    assert found.target == "etcd" and found.instances["n1"].ports == {"client": port} and found.instances["n1"].options == expected


def test_the_store_of_a_patroni_is_a_part_of_its_cluster_and_no_system_of_its_own():
    server = container("pg", "python3 /usr/bin/patroni p.yml", "postgres -D /data", PATRONI_SUPERUSER_PASSWORD=SECRET)
    store = container("store", "etcd --listen-client-urls=http://0.0.0.0:2379")
    (found,) = systems({"n1": store, "n2": server})
    assert found.target == "postgres" and found.title == "PostgreSQL" and found.instances["n2"].options["password"] == SECRET
    assert (found.instances["n1"].role, found.instances["n1"].serves) == ("etcd, for failovers", False)
    assert [each.target for each in systems({"n1": store, "n2": container("pg", "postgres -D /data")})] == ["etcd", "postgres"]


def test_an_images_name_and_sentinels_alone_are_no_system():
    named = msgspec.structs.replace(container("redis", "busybox httpd -p 6379", ports=(6379,)), image="redis:7")
    assert systems({"n1": named, "n2": STALL["n4"]}) == []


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
def test_port_and_password_are_found_where_people_write_them(seen, system, port, password):
    found = Redis.recognise(seen)
    assert (found.system, found.ports["client"], found.options["password"]) == (system, port, password)


def test_credentials_reach_the_target_and_stay_out_of_its_nodes():
    target = make_target(Plan(target="redis"))
    instances = instances_of(target, STALL)
    adopt(target, instances)
    assert target.opt["password"] == SECRET
    seen = msgspec.structs.replace(STALL["n2"], networks={"back": "10.0.0.2", "front": "10.1.0.2"})
    node = Node("n2", 1, instance=carried(instances["n2"], seen))
    assert SECRET not in repr(node) and node.instance.addresses == ("10.0.0.2", "10.1.0.2")
    given = Redis({**target_options(Redis, {}), "password": "given"})
    adopt(given, instances)
    assert given.opt["password"] == "given"
    with pytest.raises(UsageError, match="would be stored") as refused:
        make_target(Plan(target="redis", target_options={"password": SECRET}))
    assert SECRET not in str(refused.value)


def test_a_proxy_is_named_as_one():
    seen = container("front", "haproxy -f /h.cfg", ports=(5000,))
    assert no_instance(seen) == "is a proxy, haproxy, listening on 5000: a run's clients go past it"
    assert no_instance(container("web", "nginx -g x", ports=(80,))) == "runs nginx, listening on 80"


def test_a_recognised_node_can_be_a_key():
    node = Node("n2", 1, instance=carried(instances_of(Redis, STALL)["n2"], STALL["n2"]))
    assert node.instance.ports and {node: 1}[node] == 1


def test_an_option_that_the_target_does_not_declare_is_named():
    with pytest.raises(UsageError, match="'token', which it does not have"):
        adopt(make_target(Plan(target="redis")), {"n1": Instance("Redis", options={"token": "x"})})


async def test_a_survey_that_gets_no_answer_is_no_bug(monkeypatch):
    async def survey(self, site):
        raise Definite("55P03 a table is locked")

    async def silent(self, site):
        raise ConnectionResetError  # which has no words

    async def site(*_):
        return None

    monkeypatch.setattr(Redis, "survey", survey)
    (system,) = systems(STALL)
    there = SimpleNamespace(nodes=[Node(name, 0, label=each.name) for name, each in STALL.items()], site=site)
    found = await _survey(there, system, {})
    assert "55P03 a table is locked" in found.wrong and found.way_out
    monkeypatch.setattr(Redis, "survey", silent)
    assert (await _survey(there, system, {})).wrong.endswith("ConnectionResetError")


def found(**more):
    return Found("redis", "Redis", [Row("n1", "redis", "primary")], workload="set", **more)


def test_the_command_that_is_shown_says_all_that_a_run_without_a_target_would_choose():
    one = found()
    _tell(one, Survey(roles={"n1": "replica"}, failover_s=7.0, holds="7 keys", losing={"kill": "why"}, schedule="abandoned-primary"))
    assert one.nodes[0].role == "replica" and set(one.losing) >= {"kill", "bit_flip"}
    plan = Plan(target="", compose="my shop", time_limit=60, target_options={"password": "env:PW"})
    shows = "--workload set --schedule abandoned-primary -o password=env:PW -o T=7 --time-limit 60"
    assert command(plan, one) == f"splitbrain run redis --compose 'my shop' {shows}"
    assert plan.target == "" and plan.target_options == {"password": "env:PW"}
    drawn = found(faults=["partition", "pause"])
    assert "--nemesis partition,pause " in command(plan, drawn)
    assert risky(plan, one, ["kill"]) == f"splitbrain run redis --compose 'my shop' {shows}".replace(
        "--schedule abandoned-primary", "--nemesis kill"
    )


def test_a_lock_that_expires_is_offered_as_no_mutex():
    redis, postgres = (find("targets", name)({}).client_class() for name in ("redis", "postgres"))
    assert fits(redis, "lock") and not fits(redis, "mutex") and fits(postgres, "mutex")
    assert "lock" in served(redis) and "fenced-mutex" not in served(redis)
    both = find("targets", "zookeeper")({}).client_class()  # locks that expire, and others that do not
    assert {"lock", "mutex", "fenced-mutex"} <= set(served(both))


def test_a_command_has_no_secret_and_no_option_of_another_system():
    given = {"password": SECRET, "sentinel_password": "env:PW", "database": "stock"}
    shown = command(Plan(target="", compose="shop", target_options=given), found())
    assert "-o password=env:NAME -o sentinel_password=env:PW " in shown and SECRET not in shown and "stock" not in shown


def test_a_mix_of_all_faults_spares_data_and_what_is_named_does_not():
    holds = found(holds="7 keys", losing={"kill": "why"}, faults=["partition", "pause"])
    assert "--nemesis partition,pause " in command(Plan(target="", compose="shop", nemesis=["default"]), holds)
    assert "--nemesis kill,partition,pause " in command(Plan(target="", compose="shop", nemesis=["all", "kill"]), holds)
    assert "--nemesis default " in command(Plan(target="", compose="shop", nemesis=["default"]), found(faults=["partition"]))


@pytest.mark.parametrize(
    ("looked", "seen", "way_out"),
    [
        (Looked([], {"web": "runs nginx"}), r"web \(runs nginx\)", "docs/write-a-target.md"),
        (Looked([found(), found()], {}), "Redis and Redis", "test one: a; or b"),
        (Looked([found(wrong="it is broken already", way_out="mend it")], {}), "broken already", "mend it"),
    ],
)
def test_without_one_whole_system_nothing_begins(looked, seen, way_out):
    with pytest.raises(SetupError, match=seen) as refused:
        only_one(looked, ["a", "b"])
    assert way_out in refused.value.way_out


def test_listening_ports_are_those_that_others_reach():
    rows = ["0100007F:1F90 00000000:0000 0A", "00000000:18EB 00000000:0000 0A", "020014AC:18EB 030014AC:A0F2 01"]
    assert listening("\n".join(f"   {i}: {row} rest" for i, row in enumerate(rows))) == (6379,)


def test_a_secret_is_found_in_the_file_that_the_image_reads_it_from():
    files = {"/run/secrets/db": b"s3cret \n", "/etc/ssl/all.pem": b"x" * 5000}

    def get_archive(container, path):
        if path not in files:
            raise APIError("no such file")
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w") as tar:
            entry = tarfile.TarInfo("file")
            entry.size = len(files[path])
            tar.addfile(entry, io.BytesIO(files[path]))
        return [buffer.getvalue()], {"size": len(files[path])}

    env = {
        "DB_PASSWORD_FILE": "/run/secrets/db",
        "SSL_CERT_FILE": "/etc/ssl/all.pem",
        "USER_FILE": "/none",
        "A_FILE": "/run/secrets/db",
        "A": "1",
    }
    engine = SimpleNamespace(api=SimpleNamespace(get_archive=get_archive))
    assert _in_files(engine, "id", env) == {"DB_PASSWORD": "s3cret"}


def test_for_what_is_unknown_a_target_is_begun_that_loads(tmp_path):
    file = tmp_path / "mydb.py"
    seen = [container("web", "busybox httpd", ports=(80,)), *(container(f"db{i}", "/opt/my-dbd -x", ports=(5000, 5001)) for i in (1, 2))]
    write(file, seen)
    target = make_target(Plan(target=str(file)))
    assert (target.name, target.ports) == ("my_dbd", {"client": 5000})
    assert target.recognise(seen[1]).system == "my-dbd" and target.recognise(seen[0]) is None
    check_fit(target, find("workloads", "set"), {})
    with pytest.raises(UsageError, match="there already"):
        write(file, seen)
    with pytest.raises(UsageError, match="listens"):
        write(tmp_path / "other.py", [container("job", "sleep 1")])


@pytest.mark.parametrize("trouble", ["", "store has no leader", None])
async def test_a_system_is_broken_if_what_it_needs_for_failovers_says_so(monkeypatch, trouble):
    async def whole(*_):
        return Survey()

    async def of_store(*_):
        if trouble is None:
            raise UsageError("store refuses the login")
        return Survey(trouble=trouble)

    monkeypatch.setattr(find("targets", "postgres"), "survey", whole)
    monkeypatch.setattr(find("targets", "etcd"), "survey", of_store)
    (system,) = systems({"n1": container("db", "postgres", "python3 patroni"), "n2": container("store", "etcd")})
    found = await _survey(SimpleNamespace(nodes=[], site=whole), system, {})
    assert found.wrong == (f"it is broken already: it needs etcd for failovers, and {trouble}" if trouble else "")
