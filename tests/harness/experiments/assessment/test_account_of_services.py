"""The verdict accounts for each service that holds data: it is tested, is a cache, stores nothing, or is named as not tested."""

from pathlib import Path
from unittest.mock import AsyncMock

import msgspec
import pytest
from msgspec.structs import replace

from splitbrain import Container, Node, Survey
from splitbrain.harness.cli.main import main
from splitbrain.harness.core.protocols.copies import Copy
from splitbrain.harness.experiments.assessment.caches import find_cache_setting
from splitbrain.harness.report.assessment.headline import write_headline
from splitbrain.harness.run.preparation.facts import Facts
from splitbrain.harness.run.preparation.survey import NodeRow, ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.targets.nats import preflight as nats_preflight
from splitbrain.targets.redis import Redis
from splitbrain.targets.redis.preflight import has_default_persistence
from splitbrain.targets.redis.reach import ServerFacts
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import COPY, LOSS, RUNNING, read_results

project = imitated_assessment.project
ONE_ROW = ["--nemesis", "assess,primary-kill"]
ANONYMOUS = "0f" * 32
DEFAULTS = Survey(has_default_persistence=True, data_folders={"n4": ("/data",)})


def add_service(project, name, *argv, mounts=None, ports=(9000,), **facts):
    node, mounts = f"n{len(project.nodes) + 1}", mounts or {}
    container = Container(name=f"shop_{name}_1", service=name, processes=(argv,), ports=ports, **facts)
    project.seen[node] = replace(container, volumes=tuple(mounts), mount_sources=mounts)
    project.nodes.append(Node(node, len(project.nodes), label=container.name))


def remove_etcd(project):
    for node in ("n1", "n2", "n3"):
        project.seen[node] = Container(name=f"shop_{node}", processes=(("sleep", "infinity"),))


def read_untested():
    return {each["name"]: each.get("holds_data", True) for each in read_results()["assessed"]["untested"]}


def read_headline():
    return write_headline(msgspec.convert(read_results(), Results))


@pytest.fixture
def add_redis(project, monkeypatch):
    def add(mounts=None, backings=None):
        add_service(project, "queue", "redis-server", ports=(6379,), mounts=mounts)
        project.disks = {"backings": {"queue": backings or {}}}

    monkeypatch.setattr(Redis, "survey", lambda *_: DEFAULTS)
    project.outcomes["redis", "primary-kill"] = LOSS
    return add


@pytest.fixture
def core_nats(monkeypatch):
    monkeypatch.setattr(nats_preflight, "serving_nodes", lambda site: [Node("n4", 3, label="bus")])
    monkeypatch.setattr(nats_preflight, "_inspect_server", AsyncMock(return_value={"server_id": "A"}))


@pytest.mark.parametrize(
    ("mounts", "backings", "is_cache"),
    [
        ({}, {}, True),
        ({"/data": "sb-1-disk0"}, {"/data": "image-volume"}, True),
        ({"/data": "sb-1-disk0"}, {"/data": "layer"}, True),
        ({"/data": ANONYMOUS}, {}, True),
        ({"/healthchecks": "sb-1_sb-bind0"}, {"/healthchecks": "bind-mount"}, True),
        ({"/usr/local/etc/redis": "sb-1_conf"}, {"/usr/local/etc/redis": "named-volume"}, True),
        ({"/data": "sb-1_data"}, {"/data": "named-volume"}, False),
        ({"/data": "sb-1_sb-bind0"}, {"/data": "bind-mount"}, False),
        ({"/data": "sb-1-disk0"}, {"/data": "anonymous-volume"}, False),
        ({"/data": "sb-1_lent"}, {}, False),
        ({"/var/lib/redis": "sb-1_sb-bind0"}, {"/var/lib/redis": "bind-mount"}, False),
        ({"/redis": "sb-1_data"}, {"/redis": "named-volume"}, False),
        ({"/root/redis": "sb-1_sb-bind0"}, {"/root/redis": "bind-mount"}, False),
    ],
)
def test_a_redis_with_default_settings_is_a_cache_unless_it_has_a_mount(add_redis, mounts, backings, is_cache):
    add_redis(mounts, backings)
    assert main(["run", *COPY, *ONE_ROW]) == (0 if is_cache else 1)
    assert [row["lost"] for row in read_results()["assessment"]] == [0, 7]
    assert ("jobs" in read_headline()) is not is_cache


@pytest.mark.parametrize("words", [["--max-loss", "0s"], ["redis"], ["--service", "queue,etcd"]])
def test_the_user_can_make_its_losses_count(add_redis, words):
    add_redis()
    assert main(["run", *words, *COPY, *ONE_ROW]) == 1


@pytest.mark.parametrize(("neighbour", "code"), [("sleep", 1), ("memcached", 1), ("nats-server", 1), ("qdrant", 0)])
def test_it_is_a_cache_only_beside_a_store(project, add_redis, core_nats, neighbour, code):
    remove_etcd(project)
    add_redis()
    add_service(project, "other", neighbour)
    assert main(["run", *COPY, *ONE_ROW]) == code


@pytest.mark.parametrize(
    ("aof", "config", "is_default"),
    [
        ("0", {"save": "3600 1 300 100 60 10000"}, True),
        ("0", {"save": "60 1"}, False),
        ("0", {"save": ""}, False),
        ("0", {"save": "900 1 300 10 60 10000"}, False),
        ("0", {"save": "3600 1 300 100 60 10000", "appendfsync": "always"}, False),
        ("0", None, False),
        ("1", {"save": "3600 1 300 100 60 10000"}, False),
    ],
)
def test_any_persistence_setting_shows_an_intent(aof, config, is_default):
    assert has_default_persistence(ServerFacts("a", {"aof_enabled": aof, "redis_version": "7.0.15"}, config, [], [])) is is_default


@pytest.mark.parametrize("save", ["", "900 1 300 10 60 10000"])
def test_an_old_redis_has_other_defaults(save):
    assert has_default_persistence(ServerFacts("a", {"aof_enabled": "0", "redis_version": "6.0.9"}, {"save": save}, [], []))


@pytest.mark.parametrize("has_second_system", [False, True])
@pytest.mark.parametrize(
    ("argv", "facts"),
    [
        (["influxd"], {}),
        (["meilisearch"], {}),
        (["qdrant"], {}),
        (["redpanda"], {}),
        (["dragonfly"], {}),
        (["keydb-server"], {}),
        (["beam.smp", "-progname", "couchdb"], {}),
        (["java", "org.neo4j.server.CommunityEntryPoint"], {}),
        (["ledgerd"], {"mounts": {"/var/lib/ledger": "shop_ledger"}}),
        (["indexer"], {"mounts": {"/index": "shop_index"}, "data_folders": ("/index",), "ports": ()}),
    ],
)
def test_a_store_without_a_target_is_named(project, add_redis, argv, facts, has_second_system):
    if has_second_system:
        add_redis()
    add_service(project, "metrics", *argv, **facts)
    add_service(project, "web", "gunicorn", mounts={"/app": "/shop"})
    assert main(["run", *COPY, *ONE_ROW]) == 0
    assert read_untested() == {"metrics": True}
    assert "metrics" in read_headline()
    assert "any-system.md" in Path("store/latest/report.md").read_text()


def test_a_known_store_that_is_not_selected_is_named(add_redis):
    add_redis()
    assert main(["run", "etcd", *COPY, *ONE_ROW]) == 0
    assert read_untested() == {"queue": True}


def test_the_stores_that_a_copy_lacks_or_hides_are_named(project, monkeypatch):
    known = {"absent_stores": {"search": "it is left out"}, "data_services": ("search", "orders", "init"), "jobs": ("init",)}
    monkeypatch.setattr(imitated_assessment, "Copy", lambda *fields, **_: Copy(*fields, **known))
    assert main(["run", *COPY, "--service", "etcd", *ONE_ROW]) == 0
    assert read_untested() == {"search": True, "orders": True}


def test_a_store_that_has_failed_since_its_start_is_named(project, monkeypatch):
    add_service(project, "bus", "memcached")
    known = {"data_services": ("bus", "orders", "init"), "jobs": ("init",)}
    monkeypatch.setattr(imitated_assessment, "Copy", lambda *fields, **_: Copy(*fields, **known))
    main(["run", *COPY, *ONE_ROW])
    assert read_untested() == {"bus": False, "orders": True}
    assert "orders" in read_headline()


@pytest.mark.parametrize("selection", [COPY, RUNNING])
@pytest.mark.parametrize("program", ["nats-server", "memcached"])
def test_a_service_that_stores_nothing_withholds_no_verdict(project, core_nats, program, selection):
    add_service(project, "bus", program)
    assert main(["run", *selection, *ONE_ROW]) == 0
    assert read_untested() == {"bus": False}
    assert "bus" not in read_headline()


def test_a_nats_without_jetstream_alone_cannot_be_tested(project, core_nats, capsys):
    remove_etcd(project)
    add_service(project, "bus", "nats-server")
    assert main(["run", *COPY, *ONE_ROW]) == 254
    assert "JetStream" in capsys.readouterr().err


def list_caches(plan, *groups):
    """Return the first node of each cache. Each group is a Redis. Only `db` has persistence settings, and `with_volume` a volume."""
    rows = [[NodeRow(name, name, "", service=name) for name in group] for group in groups]
    systems = [
        SystemReport("redis", "Redis", nodes, has_default_persistence=group != ["db"]) for nodes, group in zip(rows, groups, strict=True)
    ]
    containers = {name: Container(name=name) for group in groups for name in group}
    containers["with_volume"] = Container(name="with_volume", mount_sources={"/data": "shop_data"})
    facts = Facts(plan, ProjectReport(systems, {}, containers=containers))
    return [system.nodes[0].name for system in systems if find_cache_setting(system, plan, facts)]


@pytest.mark.parametrize(
    ("groups", "caches"),
    [
        ([["queue"], ["db"]], ["queue"]),
        ([["queue"], ["sessions"]], []),
        ([["queue", "with_volume"], ["db"]], []),
    ],
)
def test_a_cache_needs_a_lasting_store_beside_it_and_no_volume_on_any_node(groups, caches):
    assert list_caches(Plan("", compose="shop"), *groups) == caches


def test_a_redis_whose_mounts_are_unknown_is_no_cache():
    assert not list_caches(Plan("", namespace="shop"), ["queue"], ["db"])
