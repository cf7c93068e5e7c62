"""The HTTP of system files: encodings, TLS names, redirects to host names, and a port for each node."""

import asyncio
import gzip
import ssl
import subprocess

import msgspec
import pytest

from splitbrain.harness.core.errors import Indefinite, UsageError
from splitbrain.harness.core.protocols.containers import Container
from tests.targets.system_files import load_target, open_store

BODY = b'{"rows": [{"n": 7}]}'


def connect(target, store):
    return target.client(target.access(store.site.nodes[0], store.site, 10))


def encode_response(body, encoding):
    return f"HTTP/1.1 200 OK\r\nContent-Encoding: {encoding}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def detect_nodes(target, store):
    def detect(node):
        container = Container(name=node.label, service=node.role, ports=(80,), host_names=(f"Host-{node.role}.example", "all"))
        return msgspec.structs.replace(node, instance=target.recognise(container))

    store.site.nodes = list(map(detect, store.site.nodes))


@pytest.mark.parametrize(("body", "encoding"), [(gzip.compress(BODY), "gzip"), (b"\xef\xbb\xbf" + BODY, "identity")], ids=["gzip", "bom"])
async def test_an_encoded_body_is_read(tmp_path, body, encoding):
    async with open_store() as store:
        store.override = lambda request: encode_response(body, encoding)
        assert await connect(load_target(tmp_path, headers='{ Accept-Encoding = "gzip, br" }'), store).read("k") == 7
        assert store.requests[0].headers["Accept-Encoding"] == "identity"


@pytest.mark.parametrize(("body", "encoding"), [(gzip.compress(BODY)[:-9], "gzip"), (b"x" * 9, "gzip"), (b"x", "zstd")], ids=list("abc"))
async def test_an_unreadable_encoding_is_named(tmp_path, body, encoding):
    async with open_store() as store:
        store.override = lambda request: encode_response(body, encoding)
        with pytest.raises(Indefinite, match=encoding):
            await connect(load_target(tmp_path), store).read("k")


@pytest.mark.parametrize("changed", [{"tls": '{ name = "db.example" }'}, {"tls": "true", "headers": '{ Host = "db.example:443" }'}])
async def test_the_handshake_has_a_server_name(tmp_path, changed):
    command = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=db -keyout key.pem -out cert.pem"
    await asyncio.to_thread(subprocess.run, command.split(), cwd=tmp_path, check=True, capture_output=True)
    context, names = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), []
    context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    context.sni_callback = lambda connection, name, context: names.append(name)
    async with open_store(context) as store:
        await connect(load_target(tmp_path, **changed), store).write("k", 1)
    assert names == ["db.example"]


async def test_a_step_can_use_a_plain_port(tmp_path):
    primary = """{ http = 'GET /role', port = 81, tls = false, ok = { status = 200, json.id = "db2" } }"""
    async with open_store() as store:
        assert await load_target(tmp_path, tls="true", primary=primary).primaries(store.site) == ["n2"]


async def test_a_redirect_is_followed_to_a_host_name_of_one_node(tmp_path):
    async with open_store() as store:
        target = load_target(tmp_path)
        detect_nodes(target, store)
        hosts = {"1": "host-db2.example", "2": "all"}
        store.override = lambda request: request.node == "db1" and (307, "", {"Location": f"http://{hosts[request.body]}/kv/k"})
        await connect(target, store).write("k", 1)
        with pytest.raises(Indefinite):
            await connect(target, store).write("k", 2)
        assert [each.node for each in store.requests] == ["db1", "db2", "db1"]


async def test_each_node_can_have_its_own_port(tmp_path):
    async with open_store() as store:
        target = load_target(tmp_path, port="{ db1 = 8001, db2 = 8002, db3 = 8003 }")
        detect_nodes(target, store)
        endpoint, asked = store.site.endpoint, []
        store.site.endpoint = lambda node, port: asked.append(port) or endpoint(node, port)
        store.override = lambda request: request.node == "db1" and (307, "", {"Location": "http://db3:8003/kv/k"})
        await connect(target, store).write("k", 1)
        assert asked == [8001, 8003]
        assert store.site.nodes[1].own_ports(target.ports) == [8002]
        with pytest.raises(UsageError, match="no entry for db2"):
            await load_target(tmp_path, services='"db*"', port="{ db1 = 8001 }").preflight(store.site)


async def test_a_graphql_selection_is_no_placeholder(tmp_path):
    write = """{ http = 'PUT /kv/{key} {"query": "mutation {put(n: {value}) {id}}"}', ok = 204 }"""
    async with open_store() as store:
        await connect(load_target(tmp_path, write=write), store).write("k", 1)
        assert "{id}" in store.data["k"]


async def test_the_hint_for_a_refused_host_name_works(tmp_path):
    async with open_store() as store:
        store.override = lambda request: request.headers["Host"] != "localhost" and (400, "Bad Request", {})
        with pytest.raises(UsageError) as refusal:
            await load_target(tmp_path).set_up(store.site)
        key, _, value = refusal.value.way_out.rpartition(": ")[2].partition(" = ")
        await load_target(tmp_path, **{key: value}).set_up(store.site)
