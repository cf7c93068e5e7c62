"""A side service gets no verdict in place of an unknown cluster, and replicas of an application are no such cluster."""

import json
import shlex

import pytest

from splitbrain import Container
from splitbrain.harness.clusters.survey.detection import detect_systems
from splitbrain.harness.core.errors import SetupError
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.request import Request
from splitbrain.harness.run.preparation.selection import select_system
from splitbrain.harness.run.preparation.subject import name_system
from splitbrain.harness.run.preparation.survey import NodeRow, ProjectReport, SystemReport
from splitbrain.harness.run.preparation.unknown_services import find_unknown_services
from splitbrain.harness.store.plan import Plan
from testkit.harness.copies import REDIS, prepare_image, run_splitbrain, use_compose, write_compose


def make_container(name, command, port=9092, own=(), shared=(), **facts):
    sources = {path: f"{name}{path}" for path in own} | {path: path for path in shared}
    facts = {"service": name, "image": command.split()[0], **facts}
    ports = (port,) if port else ()
    return Container(name=name, processes=(tuple(command.split()),), ports=ports, volumes=tuple(sources), mount_sources=sources, **facts)


def make_three(command, port=9092, prefix="node", **facts):
    return [make_container(f"{prefix}{number}", command, port, **facts) for number in (1, 2, 3)]


CACHE, ETCD = make_container("cache", "redis-server *:6379", 6379), make_container("etcd", "etcd", 2379)
USES_CACHE, PEERS = {"REDIS_URL": "redis://cache:6379"}, {"PEERS": "node1:9092,node2:9092,node3:9092"}


def select(*containers, target=""):
    seen = {container.name: container for container in containers}
    systems, reports = detect_systems(seen), []
    for system in systems:
        rows = [NodeRow(node, node, "") for node in system.instances]
        reports.append(SystemReport(system.target, system.title, rows, serving=len(rows)))
    plan = Plan(target, compose="shop")
    return select_system(Request(plan), Facts(plan, ProjectReport(reports, {}, unknown_services=find_unknown_services(seen, systems))))


CLUSTERS = {
    "a volume each, and a coordinator": [*make_three("httpd -f", own=["/var/lib/kafka"], env={"ETCD": "etcd:2379"}), ETCD],
    "a volume each, beside a cache": [*make_three("ledgerd", own=["/data"]), CACHE],
    "peers in memory": [*make_three("ledgerd", env=PEERS), CACHE],
    "peers in a file": [*make_three("ledgerd", own=["/node.yaml"], files={"/node.yaml": "seed: node1:9092"}), CACHE],
    "connected peers": [*make_three("ledgerd", calls=("node1",)), CACHE],
    "peers with volumes that use a cache": [*make_three("ledgerd", own=["/data"], env=PEERS | USES_CACHE), CACHE],
    "writers that use a cache": [*make_three("ledgerd", own=["/data"], data_folders=("/data/wal",), env=USES_CACHE), CACHE],
    "brokers without volumes": [*make_three("java kafka.Kafka", data_folders=("/tmp/logs",)), ETCD],
    "an image each": [*(make_container(f"node{n}", "ledgerd", 9000 + n, own=["/data"], image=f"x-node{n}") for n in (1, 2)), CACHE],
    "a replicated coordinator": [*make_three("ledgerd", own=["/data"], calls=("etcd2",)), *make_three("etcd", 2379, "etcd")],
    "members that do not listen yet": [*make_three("ledgerd", None, own=["/data"], env=PEERS), CACHE],
    "members beside their client": [*make_three("ledgerd", own=["/data"]), make_container("load", "ledgerd", None, env=PEERS), CACHE],
    "data beside shared code": [*make_three("python3 raft.py", shared=["/app"], own=["/app/data"], env=PEERS | USES_CACHE), CACHE],
    "a log in a temporary folder": [*make_three("ledgerd", own=["/tmp/wal"], data_folders=("/tmp/wal",)), CACHE],
}
NO_CLUSTERS = {
    "Spring services": [
        make_container("orders", "java -jar app.jar", own=["/tmp"], image="orders", env=USES_CACHE),
        make_container("gateway", "java -jar app.jar", own=["/tmp"], image="gateway", calls=("orders",)),
    ],
    "front ends with their source": [make_container(name, "npm start", own=["/app", "/app/node_modules"]) for name in ("web", "admin")],
    "source under any name": [make_container(name, f"node /{name}/node_modules/.bin/vite", own=[f"/{name}"]) for name in ("web", "admin")],
    "settings and logs for each replica": make_three("api", own=["/settings.yaml", "/config.json", "/var/log/api"]),
    "workers with a volume each": make_three("celery", None, own=["/data"], data_folders=("/data",), env=USES_CACHE),
    "stateless replicas": make_three("python3 app.py", env=USES_CACHE),
    "replicas that have not connected yet": make_three("python3 app.py", shared=["/code"]),
    "shared uploads": make_three("python3 app.py", shared=["/uploads"], data_folders=("/uploads",)),
    "node_modules": make_three("node app.js", shared=["/app"], own=["/app/node_modules"]),
    "an unused volume each": make_three("java -jar app.jar", own=["/cache"], env=USES_CACHE),
    "gossiping replicas": make_three("beam.smp", env=PEERS | USES_CACHE),
    "replicas that know their service": make_three("node app.js", service="web", env={"BASE_URL": "http://web:9092"}),
    "different scripts": [make_container("a", "python3 a.py", calls=("b",)), make_container("b", "python3 b.py")],
    "caches": make_three("memcached"),
    "one unknown database": [make_container("metrics", "influxd", own=["/data"], data_folders=("/data",))],
}


@pytest.mark.parametrize("containers", CLUSTERS.values(), ids=CLUSTERS)
def test_a_side_service_is_tested_only_if_it_is_named(containers):
    with pytest.raises(SetupError, match="node1") as refusal:
        select(*containers)
    target = refusal.value.way_out.partition("splitbrain run ")[2].split()[0]
    assert "any-system.md" in refusal.value.way_out and select(*containers, target=target).target == target


@pytest.mark.parametrize("containers", NO_CLUSTERS.values(), ids=NO_CLUSTERS)
def test_other_services_do_not_keep_the_only_system_from_being_tested(containers):
    assert select(*containers, CACHE).target == "redis"


def test_a_known_cluster_is_no_side_service_of_one_that_does_not_use_it():
    assert select(*make_three("ledgerd", own=["/data"]), *make_three("etcd", 2379, "etcd")).target == "etcd"


def test_a_single_unknown_database_is_listed():
    (service,) = find_unknown_services({"n1": NO_CLUSTERS["one unknown database"][0]}, [])
    assert (service.services, service.data_folders, service.is_cluster) == (["metrics"], ["/data"], False)


@pytest.mark.parametrize("target", ["", "redis"])
def test_two_systems_of_one_product_are_offered_by_their_services(target):
    plan = Plan(target, compose="shop")
    reports = [SystemReport("redis", "Redis", [NodeRow(name, name, "", service=name)]) for name in ("cache", "queue")]
    with pytest.raises(SetupError, match=r"(?s)--service cache.*--service queue"):
        select_system(Request(plan), Facts(plan, ProjectReport(reports, {})))
    assert "cache" in name_system(reports[0]) and "queue" in name_system(reports[1])


@pytest.mark.docker
def test_real_copy_refuses_a_bare_run_and_the_verdict_of_its_hint_names_the_side_service(tmp_path, monkeypatch):
    use_compose("current", monkeypatch)
    image = prepare_image()
    listen = "my $$socket = IO::Socket::INET->new(LocalPort => 9092, Listen => 9); 1 while $$socket->accept"
    broker = {"image": image, "entrypoint": ["perl", "-MIO::Socket::INET", "-e", listen], "volumes": ["/var/lib/broker"]}
    write_compose(tmp_path, {"side": {"image": image, "entrypoint": REDIS, "volumes": ["/data"]}, "broker1": broker, "broker2": broker})
    refused = run_splitbrain(tmp_path, "run", "--nemesis", "pause", "--time-limit", "6")
    assert refused.returncode == 254 and "broker1" in refused.stderr.partition("error: ")[2]
    assert 'services = ["broker1", "broker2"]' in run_splitbrain(tmp_path, "look").stdout
    hinted = refused.stderr.rpartition("splitbrain run ")[2].strip().removesuffix(".")
    headline = run_splitbrain(tmp_path, "run", *shlex.split(hinted)).stdout
    subject = json.loads((tmp_path / "store/latest/results.json").read_text())["tested"]["subject"]
    assert "side" in subject and "Redis" in subject and f"VALID    {subject}" in headline
