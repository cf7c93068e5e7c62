"""Runs beside an owner's index on two real OpenSearch nodes: templates, aliases, pipelines, the shard limit and disk watermarks."""

import asyncio
import contextlib

import pytest
import requests

from splitbrain.harness.core.errors import SetupError
from testkit.owner import beside_owner
from testkit.url_servers import wait_until
from tests.targets.loopback_nodes import needs_micromamba, start_nodes
from tests.targets.owners import assert_valid_run, attach, survey
from tests.targets.tls_servers import make_target

pytestmark = [pytest.mark.cluster, pytest.mark.slow, pytest.mark.timing, needs_micromamba]
ALLOCATION = "cluster.routing.allocation"


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    """The cluster's URL. The application writes to the index `orders-1` through the alias `orders`; the pipeline `drop` drops documents."""
    with start_nodes(make_target("opensearch", heap_mb=256), 2, tmp_path_factory.mktemp("opensearch")) as site:
        url = f"opensearch://{site.address(site.nodes[0])}:9200"
        call(url, "PUT", "orders-1?wait_for_active_shards=all", {"aliases": {"orders": {}}})
        call(url, "PUT", "_ingest/pipeline/drop", {"processors": [{"drop": {}}]})
        yield url


def call(url, method, path, body=None):
    with requests.Session() as session:
        session.trust_env = False
        response = session.request(method, f"{url.replace('opensearch://', 'http://')}/{path}", json=body, timeout=60)
    assert response.ok, response.text
    return response.json()


@contextlib.contextmanager
def creating(url, path, body):
    call(url, "PUT", path, body)
    try:
        yield
    finally:
        call(url, "DELETE", path)


def list_indexes(url):
    return sorted(call(url, "GET", "_alias?expand_wildcards=all").items())


def test_the_owners_index_replica_alias_and_writer_work_as_before(url, tmp_path):
    def write(number):
        call(url, "PUT", f"orders/_doc/{number}", {"number": number})  # this fails once the alias has a second index
        assert call(url, "GET", "_count?q=NOT number:*")["count"] == 0, "a search of all indexes finds the run's documents"

    def read(copy):
        call(url, "POST", "orders/_refresh")
        return [int(hit["_id"]) for hit in call(url, "GET", f"orders/_search?size=10000&preference={copy}")["hits"]["hits"]]

    def snapshot():
        return list_indexes(url), call(url, "GET", "_cluster/health")["status"], call(url, "GET", "_cluster/settings")

    template = {"index_patterns": ["*"], "aliases": {"orders": {}}, "settings": {"translog.durability": "async"}}
    readers = {copy: lambda copy=copy: read(copy) for copy in ("_primary", "_replica")}
    with creating(url, "_template/all", template), beside_owner(write, readers, snapshot):
        assert "durability=request" in assert_valid_run(tmp_path, "opensearch", url)


def test_an_index_that_follows_the_project_is_no_safer_than_its_templates(url):
    async def create():
        target, site = attach("opensearch", url, replicas="", durability="")
        unreplicated = (await target.survey(site)).replicas == 1
        await target.set_up(site)
        (index,) = call(url, "GET", "splitbrain-abc123/_settings").values()
        await target.tidy(site, "abc123-")
        return index["settings"]["index"]["number_of_replicas"], index["settings"]["index"]["translog"]["durability"], unreplicated

    assert asyncio.run(create()) == ("1", "request", False)
    template = {"settings": {"number_of_replicas": 0, "translog.durability": "async"}}
    with creating(url, "_index_template/logs", {"index_patterns": ["logs-*"], "template": template}):
        assert asyncio.run(create()) == ("0", "async", True)


def test_a_templates_pipelines_do_not_see_the_runs_documents(url):
    async def add_and_read():
        target, site = attach("opensearch", url)
        assert "the index template wide gives" in (await target.survey(site)).reaches[0]
        await target.set_up(site)
        client = target.client(target.access(site.nodes[0], site, 30))
        try:
            await client.open()
            await client.add("s", 7)
            return await client.elements("s"), await target.find_runs(site)
        finally:
            await client.close()
            await target.tidy(site, "abc123-")

    template = {"settings": {"default_pipeline": "drop", "final_pipeline": "drop"}}
    with creating(url, "_index_template/wide", {"index_patterns": ["*-*"], "template": template}):
        assert asyncio.run(add_and_read()) == ([7], ["abc123"])


@pytest.mark.parametrize(
    ("kind", "template", "says"),
    [
        ("_template", {"aliases": {"orders": {}}}, "the alias orders"),
        ("_index_template", {"composed_of": ["part"]}, "the alias recent"),
        ("_index_template", {"data_stream": {}}, "only data streams"),
        ("_index_template", {"template": {"mappings": {"_source": {"excludes": ["value"]}}}}, "_source"),
        ("_template", {"settings": {"blocks.write": True}}, "would block"),
    ],
)
def test_a_harmful_template_is_refused_and_the_hint_works(url, kind, template, says):
    with (
        creating(url, "_component_template/part", {"template": {"aliases": {"recent": {}}}}),
        creating(url, f"{kind}/wide", {"index_patterns": ["*-*"], **template}),
    ):
        assert says in survey("opensearch", url).unsafe
        with creating(url, "_index_template/empty", {"index_patterns": ["splitbrain-*"], "priority": 9}):
            assert not survey("opensearch", url).unsafe


def test_an_alias_that_the_survey_could_not_see_is_undone_at_once(url):
    target, site = attach("opensearch", url)
    before = list_indexes(url)
    template = {"index_patterns": ["s*"], "aliases": {"recent": {}}}
    with creating(url, "_template/wide", template), pytest.raises(SetupError, match="the alias recent"):
        asyncio.run(target.set_up(site))
    assert list_indexes(url) == before


def set_watermarks(*values):
    marks = {f"{ALLOCATION}.disk.watermark.{name}": value for name, value in zip(("low", "high", "flood_stage"), values, strict=True)}
    return {f"{ALLOCATION}.disk.threshold_enabled": True, **marks}


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        ({"cluster.max_shards_per_node": 2}, "2 of at most 4 shards"),
        ({"cluster.max_shards_per_node": 3}, ""),
        ({f"{ALLOCATION}.enable": "primaries"}, "no longer be green"),
        ({"cluster.blocks.create_index": True}, "cannot be created"),
        (set_watermarks("900tb", "2b", "1b"), "beyond its low disk watermark"),
        (set_watermarks("0.001%", "100%", "100%"), "beyond its low disk watermark"),
        (set_watermarks("3b", "2b", "1b"), ""),
    ],
)
def test_a_cluster_without_room_for_an_index_is_refused(url, settings, says):
    call(url, "PUT", "_cluster/settings", {"persistent": settings})
    try:
        wait_until(lambda: all(each["disk.total"] for each in call(url, "GET", "_cat/allocation?format=json")))
        unsafe = survey("opensearch", url).unsafe
    finally:
        call(url, "PUT", "_cluster/settings", {"persistent": dict.fromkeys(settings)})
    assert says in unsafe and bool(says) == bool(unsafe), unsafe
