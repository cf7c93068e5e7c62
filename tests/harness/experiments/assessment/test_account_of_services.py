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
from splitbrain.harness.run.preparation.survey import ProjectReport, SystemReport
from splitbrain.harness.store.plan import Plan
from splitbrain.harness.store.results import Results
from splitbrain.targets.nats import preflight as nats_preflight
from splitbrain.targets.redis import Redis
from tests.harness.experiments.assessment import imitated_assessment
from tests.harness.experiments.assessment.imitated_assessment import COPY, LOSS, RUNNING, read_results

project = imitated_assessment.project
ONE_ROW = ["--nemesis", "assess,primary-kill"]
NO_PERSISTENCE = 'save ""'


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
    def add(cache=NO_PERSISTENCE, mounts=None):
        add_service(project, "queue", "redis-server", ports=(6379,), mounts=mounts)
        monkeypatch.setattr(Redis, "survey", lambda *_: Survey(cache=cache, data_folders={"n4": ("/data",)}))

    project.outcomes["redis", "primary-kill"] = LOSS
    return add


@pytest.fixture
def core_nats(monkeypatch):
    monkeypatch.setattr(nats_preflight, "serving_nodes", lambda site: [Node("n4", 3, label="bus")])
    monkeypatch.setattr(nats_preflight, "_inspect_server", AsyncMock(return_value={"server_id": "A"}))


@pytest.mark.costly
@pytest.mark.parametrize("mounts", [{}, {"/data": "shop_data"}])
@pytest.mark.parametrize(("cache", "code"), [("", 1), (NO_PERSISTENCE, 0)])
def test_only_its_settings_make_a_redis_a_cache(add_redis, cache, code, mounts):
    add_redis(cache, mounts)
    assert main(["run", *COPY, *ONE_ROW]) == code
    assert [row["lost"] for row in read_results()["assessment"]] == [0, 7]


@pytest.mark.costly
@pytest.mark.parametrize("words", [["--max-loss", "0s"], ["redis"], ["--service", "queue,etcd"]])
def test_the_user_can_make_its_losses_count(add_redis, words):
    add_redis()
    assert main(["run", *words, *COPY, *ONE_ROW]) == 1


@pytest.mark.costly
@pytest.mark.parametrize(
    ("neighbour", "data_folders", "is_cache"),
    [
        ("sleep", (), False),
        ("memcached", (), False),
        ("nats-server", (), False),
        ("dragonfly", (), False),
        ("prometheus", ("/data",), False),
        ("qdrant", ("/data",), True),
    ],
)
def test_it_is_a_cache_only_beside_a_store(project, add_redis, core_nats, neighbour, data_folders, is_cache):
    remove_etcd(project)
    add_redis()
    add_service(project, "other", neighbour, data_folders=data_folders)
    main(["run", *COPY, *ONE_ROW])
    assert [row["valid"] for row in read_results()["assessment"]] == [is_cache]


@pytest.mark.parametrize(("other_setting", "is_cache"), [("", True), ("maxmemory-policy allkeys-lru", False)])
def test_two_caches_do_not_excuse_each_other(other_setting, is_cache):
    systems = [SystemReport("redis", "Redis", [], cache=setting) for setting in (NO_PERSISTENCE, other_setting)]
    assert bool(find_cache_setting(systems[0], Plan(""), Facts(Plan(""), ProjectReport(systems, {})))) is is_cache


@pytest.mark.costly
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
        (["indexer"], {"mounts": {"/index": "shop_index"}, "open_data_files": ("/index/1.seg",), "ports": ()}),
    ],
)
def test_a_store_without_a_target_is_named(project, add_redis, argv, facts, has_second_system):
    if has_second_system:
        add_redis()
    add_service(project, "metrics", *argv, **facts)
    add_service(project, "web", "gunicorn", mounts={"/app": "/shop"})
    assert main(["run", *COPY, *ONE_ROW]) == 2
    assert read_untested() == {"metrics": True}
    assert "metrics" in read_headline()
    assert "any-system.md" in Path("store/latest/report.md").read_text()


def test_the_files_of_a_worker_are_named_but_are_no_store(project):
    add_service(project, "pages", "indexer", mounts={"/index": "shop_index"}, data_folders=("/index",), ports=())
    assert main(["run", *COPY, *ONE_ROW]) == 0
    assert "pages" in read_headline()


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


@pytest.mark.costly_after(1)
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
