"""The OpenSearch target without a server: its error table and version conflicts against a scripted server, its URLs, and detection."""

import contextlib
import json
import re
import secrets
import socket
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from splitbrain.harness.core.decisions.target_loading import create_target_for_urls
from splitbrain.harness.core.errors import Definite, Indefinite, SetupError, UsageError
from splitbrain.harness.core.protocols.containers import Container
from splitbrain.targets.opensearch import Opensearch, index_settings, topology
from splitbrain.targets.opensearch.client import MAX_ATTEMPTS, MAX_WRITERS
from tests.targets.loopback_nodes import scripted_server
from tests.targets.tls_servers import NODE, get_refusal, make_site, make_target

OK = (200, "{}")


def error(status, kind):
    return status, json.dumps({"error": {"type": kind, "reason": "because"}})


def document(sequence_number, value, changes, *writers):
    """The answer to a get, and to an update."""
    source = {"_source": {"value": value, "changes": changes, "writers": writers}}
    return 200, json.dumps({"found": True, "_seq_no": sequence_number, "_primary_term": 1, "get": source, **source})


STORED, CONFLICT = document(7, 1, 1, "other"), error(409, "version_conflict_engine_exception")


@contextlib.asynccontextmanager
async def scripted_client(*answers):
    with scripted_server(OK, *answers) as (port, requests):
        target = make_target("opensearch")
        client = target.client(target.access(NODE, make_site(port), 20))
        await client.open()
        requests.clear()
        try:
            yield client, requests
        finally:
            await client.close()


@pytest.fixture(autouse=True)
def known_writer(monkeypatch):
    monkeypatch.setattr(secrets, "token_hex", lambda count: "mine")


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        ((401, "Unauthorized"), Definite),
        (error(403, "security_exception"), Definite),
        (error(403, "cluster_block_exception"), Indefinite),
        (error(429, "rejected_execution_exception"), Indefinite),
        (error(503, "unavailable_shards_exception"), Indefinite),
        ((200, "<html>"), Indefinite),
        ((302, ""), Indefinite),
        ((307, ""), Indefinite),
        (None, Indefinite),
    ],
)
async def test_a_write_is_sent_once_and_fails_only_if_denied(answer, outcome):
    async with scripted_client(STORED, answer) as (client, requests):
        with pytest.raises(outcome):
            await client.cas("k", 1, 2)
    assert [each.method for each in requests] == ["GET", "POST"] and "if_seq_no=7&if_primary_term=1" in requests[1].path


async def test_a_conflict_with_the_writes_own_first_attempt_is_a_success():
    async with scripted_client(STORED, CONFLICT, document(10, 5, 3, "other", "mine", "later")) as (client, requests):
        assert await client.increment("k") == 2
    assert len(requests) == 3


async def test_a_write_is_repeated_only_after_it_certainly_lost():
    async with scripted_client(STORED, CONFLICT, document(9, 5, 2, "other", "rival"), OK) as (client, requests):
        assert await client.increment("k") == 6
    assert "if_seq_no=9" in requests[3].path
    async with scripted_client(STORED, *[CONFLICT, STORED] * MAX_ATTEMPTS) as (client, _):
        with pytest.raises(Definite):
            await client.write("k", 2)


@pytest.mark.parametrize("answer", [None, (401, "Unauthorized"), CONFLICT, document(99, 5, MAX_WRITERS + 2, "rival")])
async def test_a_conflict_that_cannot_be_resolved_is_indefinite(answer):
    async with scripted_client(STORED, CONFLICT, answer) as (client, _):
        with pytest.raises(Indefinite):
            await client.write("k", 2)


async def test_a_missing_document_is_unwritten_but_a_missing_index_is_an_error():
    async with scripted_client((404, '{"found": false}'), OK, error(404, "index_not_found_exception")) as (client, requests):
        assert await client.cas("k", None, 1) and "op_type=create" in requests[1].path
        with pytest.raises(Definite, match="index_not_found"):
            await client.cas("k", None, 1)


async def test_a_partial_search_result_is_not_a_read():
    refreshed, settings = (200, '{"_shards": {"failed": 0, "successful": 1}}'), (200, '{"splitbrain-r1": {"settings": {}}}')
    async with scripted_client(refreshed, settings, (200, '{"timed_out": true, "_shards": {"successful": 1}}')) as (client, _):
        with pytest.raises(Definite, match="incomplete"):
            await client.elements("s")


async def test_a_refused_connection_is_definite():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        target = make_target("opensearch")
        client = target.client(target.access(NODE, make_site(closed.getsockname()[1])))
        with pytest.raises(client.errors.definite):
            await client.open()
        await client.close()


@pytest.mark.parametrize(
    ("answers", "message"),
    [
        ([(401, "Unauthorized")], "requires a login"),
        ([OK], "not an OpenSearch node"),
        (
            [
                (200, '{"name": "a", "cluster_uuid": "u", "version": {"number": "3"}}'),
                (200, '{"cluster_manager_node": "i", "nodes": {"i": {"name": "a"}}}'),
                error(403, "security_exception"),
            ],
            "lacks a permission",
        ),
    ],
)
async def test_the_preflight_refuses_what_cannot_be_tested(answers, message):
    with scripted_server(*answers) as (port, _):
        assert message in (await get_refusal("opensearch", make_site(port))).seen


async def test_a_survey_only_reads_and_names_what_the_user_may_not_see():
    shards = {"active_shards": 0, "initializing_shards": 0, "unassigned_shards": 0}
    health = {"status": "green", "number_of_nodes": 1, "number_of_data_nodes": 1, **shards}
    answers = [{"name": "a", "cluster_uuid": "u", "version": {"number": "3"}}, {"cluster_manager_node": "i", "nodes": {"i": {"name": "a"}}}]
    script = [(200, json.dumps(each)) for each in (*answers, health, {})]
    script.insert(len(answers), error(403, "security_exception"))  # for the data folders
    with scripted_server(*script, error(403, "security_exception")) as (port, requests):
        found = await make_target("opensearch").survey(make_site(port))
    assert {each.method for each in requests} == {"GET"} and not found.unsafe
    assert "cluster_manage_index_templates" in found.hidden[0] and "watermarks" in found.hidden[1]


async def test_no_index_is_created_that_the_user_could_not_delete():
    with scripted_server(error(403, "security_exception")) as (port, requests), pytest.raises(SetupError, match="may not delete"):
        await make_target("opensearch").set_up(make_site(port))
    assert [each.method for each in requests] == ["DELETE"]


def test_https_urls_verify_the_server_unless_they_say_otherwise():
    urls = ["opensearch://a", "opensearch+https://admin:p@a:443", "opensearch+https://a?verify_certs=false"]
    targets = [create_target_for_urls(Opensearch, {}, [url]) for url in urls]
    assert [(each.run_facts.servers[0].label, each.opt.get("verify") or None) for each in targets] == [
        ("a:9200", None),
        ("a:443", "full"),
        ("a:9200", "none"),
    ]
    for url in ("opensearch://a/index", "opensearch://a?verify_certs=false", "opensearch+https://a?verify_certs=maybe"):
        with pytest.raises(UsageError):
            create_target_for_urls(Opensearch, {}, [url])


def test_detection_finds_the_server_but_not_its_tools():
    server = ("/usr/share/opensearch/jdk/bin/java", "-cp", "lib/*", "org.opensearch.bootstrap.OpenSearch", "-Ehttp.port=9201")
    instance = Opensearch.recognise(Container(name="db", processes=(("bash",), server), env={"OPENSEARCH_INITIAL_ADMIN_PASSWORD": "p"}))
    assert (instance.ports["client"], instance.options) == (9201, {"user": "admin", "password": "p"})
    assert Opensearch.recognise(Container(name="db", processes=(("java", "org.opensearch.tools.launchers.TempDirectory"),))) is None


@pytest.mark.parametrize(("nodes", "assumed"), [(1, []), (2, ["number_of_replicas=1"]), (4, ["number_of_replicas=2"])])
async def test_the_verdict_hears_how_many_replicas_the_index_has(monkeypatch, nodes, assumed):
    monkeypatch.setattr(topology, "list_copies", AsyncMock(return_value=[{"primary": True, "state": "STARTED"}]))
    target = make_target("opensearch")
    with scripted_server(OK, (200, json.dumps({"number_of_data_nodes": nodes})), OK, OK) as (port, _):
        await target.set_up(make_site(port))
    assert re.findall(r"number_of_replicas=\d", str(target.report_settings().assumptions)) == assumed


def describe_index(**settings):
    return {"settings": {"index": settings}}


ASYNC = {"translog": {"durability": "ASYNC"}}
COMPOSED = {"name": "t", "index_template": {"index_patterns": ["logs-*"], "composed_of": ["fast"]}}


@pytest.mark.parametrize(
    ("answers", "options", "expected"),
    [
        ({}, {}, (1, "request")),
        ({}, {"replicas": 2, "durability": "async"}, (2, "async")),
        ({"/_cluster/settings": {"persistent": {index_settings.DEFAULT_REPLICAS: "0"}, "transient": {}}}, {}, (0, "request")),
        ({"/*/_settings": {"a": describe_index(number_of_replicas="2"), ".b": describe_index(number_of_replicas="0")}}, {}, (2, "request")),
        ({"/*/_settings": {"a": describe_index(number_of_replicas="2"), "b": describe_index(**ASYNC)}}, {}, (1, "async")),
        ({"/_template": {"t": {"index_patterns": ["a*"], **describe_index(auto_expand_replicas="0-all")}}}, {}, (2, "request")),
        ({"/_template": {"t": {"index_patterns": [".kibana*"], **describe_index(number_of_replicas="0")}}}, {}, (1, "request")),
        ({"/_index_template": {"index_templates": [COMPOSED]}}, {}, (0, "async")),
    ],
)
async def test_the_index_of_a_run_on_a_project_is_as_weak_as_the_projects_weakest(answers, options, expected):
    component = {"name": "fast", "component_template": {"template": describe_index(number_of_replicas="0", **ASYNC)}}
    usual = {
        "/_cluster/health": {"number_of_data_nodes": 4},
        "/_cluster/settings": {"persistent": {}, "transient": {}},
        "/_index_template": {"index_templates": []},
        "/_component_template": {"component_templates": [component]},
    }
    ask = AsyncMock(side_effect=lambda method, path, **_: (usual | answers).get(path, {}))
    connection = SimpleNamespace(options={"replicas": "", "durability": ""} | options, ask=ask)
    assert await index_settings.choose_settings(connection) == expected
